"""The parts of ``footprint.py``, each for this e2d and for a release."""
