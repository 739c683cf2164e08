"""What the original's e2db wrote. ``main.go`` beside the dump has the rows."""

from __future__ import annotations

import gzip
import json
from base64 import b64decode
from pathlib import Path

FIELD_SECRET = b"field secret"
TABLE_SECRETS = {"short": b"secret", "long": b"0123456789" * 4}
"""The secrets of the table ``Account``, by namespace."""

_DUMP = Path(__file__).parents[1] / "fixtures" / "original" / "e2db" / "keys.json.gz"


def original_keys() -> dict[bytes, bytes]:
    """All keys of the etcd in order, with their values."""
    dump = json.loads(gzip.decompress(_DUMP.read_bytes()))
    return {key.encode(): b64decode(value) for key, value in dump.items()}
