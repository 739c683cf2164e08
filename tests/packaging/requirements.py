"""Reads the names of requirements."""

from __future__ import annotations

import re


def name_of(requirement: str) -> str:
    """The name of a distribution, as pip compares it."""
    return re.sub(r"[._]", "-", re.split(r"[^\w.-]", requirement)[0]).lower()
