"""Inspects and strips programs and libraries of either architecture. See elf(5)."""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator
from pathlib import Path

from .stages import GLIBC, files, run

_MACHINES = {"amd64": "X86-64", "arm64": "AArch64"}
_OF_GLIBC = re.compile(r"(lib(c|dl|m|pthread|rt|util)|ld-linux-[\w-]+)\.so\.\d")
_SECTION = struct.Struct("<IIQQQQIIQQ")
_SHF_ALLOC = 2


def binaries(tree: Path) -> Iterator[Path]:
    """The ELF files below a directory."""
    for path in files(tree):
        with path.open("rb") as file:
            if file.read(4) == b"\x7fELF":
                yield path


def needed(path: Path) -> list[str]:
    """The libraries that a file needs, except glibc's."""
    names = re.findall(r"\(NEEDED\).*\[(.*)\]", run("readelf", "-dW", path))
    return [name for name in names if not _OF_GLIBC.fullmatch(name)]


def strip(path: Path) -> None:
    """
    Drop the debugging data behind the last byte that is ever loaded.

    The strip of binutils knows only the architecture of the machine that builds.
    """
    data = bytearray(path.read_bytes())
    segments_at, sections_at = struct.unpack_from("<QQ", data, 32)
    step, segments, _, count, names_index = struct.unpack_from("<5H", data, 54)
    end = max(
        sum(struct.unpack_from("<8xQ16xQ", data, segments_at + index * step))
        for index in range(segments)
    )
    kept, table = data[:end], b""
    headers = data[sections_at : sections_at + count * _SECTION.size]
    for index, header in enumerate(_SECTION.iter_unpack(headers)):
        flags, _, offset, size = header[2:6]
        if index == names_index:
            table += _SECTION.pack(*header[:4], len(kept), *header[5:])
            kept += data[offset : offset + size]
        elif flags & _SHF_ALLOC:
            table += _SECTION.pack(*header)
        else:
            table += bytes(_SECTION.size)
    if table:
        kept += bytes(-len(kept) % 8)
        struct.pack_into("<Q", kept, 40, len(kept))
        path.write_bytes(kept + table)


def _too_new(described: str) -> Iterator[str]:
    needs = described.partition("Version needs section")[2]
    for version in sorted(set(re.findall(r"Name: GLIBC_(\S+)", needs))):
        # GLIBC_ABI_DT_RELR and its like are younger than 2.28.
        if not version[0].isdigit() or tuple(map(int, version.split("."))) > GLIBC:
            yield version


def faults(path: Path, runtime: Path, arch: str) -> Iterator[str]:
    """The reasons why a file needs more than the runtime and the oldest glibc."""
    described = run("readelf", "-hdVW", path)
    if not re.search(f"Machine:.*{_MACHINES[arch]}", described):
        yield f"is not for {arch}"
    for version in _too_new(described):
        yield f"needs glibc {version}"
    # Python's RPATH serves each library that has no RUNPATH: see ld.so(8).
    searched = [] if "(RUNPATH)" in described else [runtime / "lib"]
    for listed in re.findall(r"\(R(?:UN)?PATH\).*\[(.*)\]", described):
        for entry in listed.split(":"):
            directory = Path(entry.replace("$ORIGIN", str(path.parent))).resolve()
            inside = directory.is_relative_to(runtime.resolve())
            if not (inside and entry.startswith("$ORIGIN")):
                yield f"looks for libraries outside the bundle, in '{entry}'"
            searched.append(directory)
    for name in needed(path):
        if not any((directory / name).exists() for directory in searched):
            yield f"needs {name}, which is not in the bundle"
