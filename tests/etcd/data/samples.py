"""Data that real etcds wrote."""

from __future__ import annotations

from pathlib import Path

FIXTURE = Path(__file__).parents[2] / "fixtures" / "etcd-data" / "promoted.tar.xz"
