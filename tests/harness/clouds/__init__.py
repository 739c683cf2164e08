"""Mock clouds, and the modules of ``deploy`` that are applied to them."""
