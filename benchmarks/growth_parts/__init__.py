"""The parts of ``growth.py``: the frame, and scenes with their tables of cases."""
