"""A real kubelet in a virtual machine, and applications for it to run."""
