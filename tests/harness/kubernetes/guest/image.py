"""Unpacks a container image on behalf of the guest."""

import io
import json
import subprocess
import tarfile
import tempfile
from hashlib import sha256


def move_files(image, disk):
    """Make a file system of an archive's layers; return the archive without them."""
    with tarfile.open(image) as archive, tempfile.TemporaryDirectory() as root:
        (manifest,) = json.load(archive.extractfile("manifest.json"))
        config = json.load(archive.extractfile(manifest["Config"]))
        for name in manifest["Layers"]:
            layer = archive.extractfile(name).read()
            subprocess.run(
                ["tar", "--numeric-owner", "-xC", root], input=layer, check=True
            )
        subprocess.run(["mke2fs", "-qF", "-t", "ext4", "-d", root, disk], check=True)
    empty = _archive({"empty": b""})
    config["rootfs"]["diff_ids"] = [f"sha256:{sha256(empty).hexdigest()}"]
    del config["history"]
    manifest.update(Config="config.json", Layers=["layer.tar"])
    return _archive(
        {
            "manifest.json": json.dumps([manifest]).encode(),
            "config.json": json.dumps(config).encode(),
            "layer.tar": empty,
        }
    )


def _archive(files):
    result = io.BytesIO()
    with tarfile.open(fileobj=result, mode="w") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return result.getvalue()
