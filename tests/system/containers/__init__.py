"""The image, the Compose file and the chart, in podman."""
