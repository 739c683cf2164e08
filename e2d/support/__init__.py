"""What the adaptors are built from: services, jobs, files, programs and HTTP."""
