"""The store in a bucket of S3, or of a service with the same API."""
