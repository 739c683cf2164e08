"""The container image, and the static pod that runs it."""

from __future__ import annotations

import shutil
from functools import cache

from tests.harness.manual.installing import script
from tests.harness.packaging.environments import source_copy
from tests.harness.packaging.installer import publish, real_tarball
from tests.harness.packaging.podman import build
from tests.packaging.tree import ROOT

POD = (ROOT / "packaging/agent/static-pod.yaml").read_text()


@cache
def build_image() -> None:
    """Build the image, once."""
    source = source_copy("image-source")
    shutil.copy(ROOT / ".dockerignore", source)
    (dist := source / "build/dist").mkdir(parents=True)
    shutil.copy(real_tarball(), dist)
    publish(dist)
    build(script("build-image"), source)
