"""The steps of ``scripts/build-dist``. They need only the standard library."""
