"""Builds the bundled etcds, and collects the licences of their modules."""

from __future__ import annotations

import json
import os
import re
import runpy
from functools import partial
from pathlib import Path

from .contents import record, texts_in
from .runtime import check_binaries
from .stages import BUNDLE, CODE, ROOT, files, merge, run, stage

LINES = ("3.5", "3.6", "3.7")
RELEASES: dict[str, str] = runpy.run_path(str(ROOT / "scripts/fetch-etcd"))["RELEASES"]
ETCDS = "runtime/libexec/e2d/etcd"


def _build(arch: str, line: str) -> Path:
    script, release = ROOT / "scripts/build-etcd", RELEASES[line]
    # The builder's own settings could ask for a newer processor.
    target = {"GOOS": "linux", "GOARCH": arch, "GOAMD64": "v1", "GOARM64": "v8.0"}
    return stage(
        f"etcd-{line}-{arch}",
        [script, release, run("go", "version"), str(target)],
        lambda tree: run(script, release, tree, **target),
    )


def _record_modules(tree: Path) -> None:
    described = run("go", "version", "-m", *files(tree / ETCDS))
    modules = set(re.findall(r"(?m)^\t(?:mod|dep)\t(\S+)\t(\S+)", described))
    names = [f"{name}@{version}" for name, version in sorted(modules)]
    cache = os.environ.get("GOMODCACHE") or str(ROOT / "build/go")
    listed = run("go", "mod", "download", "-json", *names, GOMODCACHE=cache)
    for module in json.loads("[" + listed.replace("}\n{", "},{") + "]"):
        texts = texts_in(Path(module["Dir"]))
        record(tree, "go", module["Path"], module["Version"], texts)
        # Go has the same texts, but distributions move them out of GOROOT.
        if module["Path"] == "golang.org/x/sys":
            for version in set(re.findall(r": (go1\S+)", described)):
                record(tree, "go", "std", version, texts)


def _fill(arch: str, built: dict[str, Path], tree: Path) -> None:
    for line, programs in built.items():
        merge(programs / "usr/bin", tree / ETCDS / line)
    check_binaries(tree / "runtime", arch)
    _record_modules(tree)
    (tree / "bin").mkdir()
    for name in ("etcdctl", "etcdutl"):
        (tree / "bin" / name).symlink_to(f"../{ETCDS}/{list(built)[-1]}/{name}")


def make_etcds(arch: str, lines: tuple[str, ...]) -> Path:
    """A tree with these lines, of which the last is the newest."""
    built = {line: _build(arch, line) for line in lines}
    return stage(
        f"etcds-{'-'.join(lines)}-{arch}",
        [CODE, BUNDLE / "licenses", *(path.name for path in built.values())],
        partial(_fill, arch, built),
    )
