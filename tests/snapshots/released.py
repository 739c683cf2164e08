"""Snapshots in the form in which the first release stored them."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.pki.samples import ca_key

__all__ = ["PASSPHRASE", "REVISIONS", "unpack"]

FIXTURE = Path(__file__).parents[1] / "fixtures/released/snapshots-1.tar.xz"
"""
Format 1, of etcd 3.5.16: one as etcd sent it, one by gzip, one by zstd, and one that is
sealed for the CA's key of the original's fixtures and for a passphrase.
"""

REVISIONS = [4, 6, 8, 10]

PASSPHRASE = "correct horse"


def unpack(directory: Path) -> dict[str, object]:
    """
    Put the store and its keys into an empty directory.

    :return: a configuration for them.
    """
    store = directory / "store"
    shutil.unpack_archive(FIXTURE, store, filter="data")
    (directory / "ca.key").write_bytes(ca_key())
    (directory / "phrase").write_text(f"{PASSPHRASE}\n")
    return {
        "apiVersion": "e2d.crit.sh/v1beta1",
        "dataDir": str(directory / "data"),
        "snapshot": {
            "file": f"file://{store}/",
            "encryption": True,
            "keyFiles": str(directory / "ca.key"),
            "passphraseFile": str(directory / "phrase"),
        },
    }
