"""Networks, disks and users of the machines that tests make."""
