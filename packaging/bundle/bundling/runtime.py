"""Makes Python with e2d's libraries, without running code of that architecture."""

from __future__ import annotations

import re
from functools import cache, partial
from pathlib import Path
from zipfile import ZipFile

from . import elf
from .contents import record_conda, record_wheels
from .locks import (
    LOCKS,
    PYTHON,
    build_python,
    install_conda,
    locked_conda,
    pip,
    wheel_options,
)
from .stages import BUNDLE, CODE, Failed, copy, files, remove, run, stage

STDLIB = f"runtime/lib/python{PYTHON}"
SITE = f"{STDLIB}/site-packages"

PREFIX = "/usr/lib/e2d"
"""
Takes the place of the build directory in compiled-in paths, such as those of OpenSSL's
configuration, modules and CAs. They do not exist, and only root can create them.
"""

_UNUSED_STDLIB = """
    **/__pycache__ *.orig _sysconfigdata_*conda* __phello__ config-* curses ensurepip
    idlelib pydoc_data site-packages/* test tkinter turtle* venv
    lib-dynload/*test* lib-dynload/_curses* lib-dynload/_tkinter* lib-dynload/_uuid*
    lib-dynload/readline* lib-dynload/xx* lib-dynload/_zstd* compression/zstd
    lib-dynload/_remote_debugging* profiling/sampling
"""
_UNUSED_LIBRARIES = """
    **/*.c **/*.cc **/*.h **/*.pxd **/*.pxi **/*.pyi **/*.pyx **/test **/tests
    botocore/data/*/*/examples-1.json boto*/data/ec2/201[45]-* boto*/data/ec2/2016-0*
    zstandard/*_cffi* twisted/pair twisted/positioning
    twisted/conch twisted/mail twisted/words twisted/plugins/cred_sshkeys.py
    twisted/plugins/*_conch.py twisted/plugins/*_mail.py twisted/plugins/*_words.py
"""
_SERVICES = {"autoscaling", "ec2", "s3", "signin", "sso", "sso-oidc", "sts"}
"""The APIs of AWS that e2d calls, or that botocore calls for credentials."""


def install_wheels(site: Path, *arguments: str | Path) -> None:
    """Install into a directory, without the files that name the build directory."""
    options = ("--no-compile", "--no-build-isolation", "--target", site)
    pip(build_python(), "install", *options, *arguments)
    remove(site, "bin", "*.dist-info/RECORD", "*.dist-info/direct_url.json")


def compile_bytecode(tree: Path) -> None:
    """Compile all modules. The result is valid whatever the times of the files are."""
    run(
        *(build_python(), "-I", "-m", "compileall", "-q"),
        *("--invalidation-mode=unchecked-hash", "-s", tree / "runtime", "-p", PREFIX),
        tree / STDLIB,
    )


def _replace(path: Path, pattern: str, replacement: str) -> None:
    text, count = re.subn(pattern, replacement, path.read_text())
    if count != 1:
        raise Failed(f"{path.name} has changed: adapt '{pattern}' in {__file__}")
    path.write_text(text)


def _forget_sources(python: Path) -> None:
    """Overwrite VPATH, where Python can look for its library: see its getpath.py."""
    content = re.sub(
        rb"/home/conda/[^\0]*/work(?=\0)",
        lambda found: PREFIX.encode().ljust(len(found[0]) - 4, b"/") + b"work",
        python.read_bytes(),
    )
    python.write_bytes(content)


def _take_python(conda: Path, tree: Path) -> None:
    for directory in ("bin", "lib"):
        (tree / "runtime" / directory).mkdir(parents=True)
    (conda / f"bin/python{PYTHON}").rename(tree / "runtime/bin/python3")
    (conda / f"lib/python{PYTHON}").rename(tree / STDLIB)
    _forget_sources(tree / "runtime/bin/python3")
    remove(tree / STDLIB, *_UNUSED_STDLIB.split())
    # Python takes the nearest parent directory with this file as its prefix, even /tmp,
    # before it looks for os.py: see ZIP_LANDMARK in its Modules/getpath.py.
    ZipFile(tree / f"{STDLIB.replace('.', '')}.zip", "w").close()
    [settings] = (tree / STDLIB).glob("_sysconfigdata_*.py")
    _replace(settings, "'TZPATH': '.*',", "'TZPATH': '/usr/share/zoneinfo',")


def _add_wheels(arch: str, site: Path) -> None:
    locked = ("--require-hashes", "-r", LOCKS / "wheels.txt")
    install_wheels(site, *wheel_options(arch), *locked)
    for model in list(site.glob("boto*/data/*")):
        if model.is_dir() and model.name not in _SERVICES:
            remove(model.parent, model.name)
    remove(site, *_UNUSED_LIBRARIES.split())
    # Packages and copies change these times. Twisted would then import all plugins at
    # each start, and write to the release or log that it cannot.
    is_newer = r"pluginModule\.filePath\.getModificationTime\(\) >= lastCached"
    _replace(site / "twisted/plugin.py", is_newer, "False  # changed for e2d's bundle")


def _use_compiled_methods(attrs: Path) -> None:
    copy(BUNDLE / "compiled_methods.py", attrs / "_e2d.py")
    for pattern, replacement in (
        (r"from \. import _compat, _config,", r"\g<0> _e2d,"),
        (r'= compile\(script, filename, "exec"\)', "= _e2d.compiled(script, filename)"),
        (r"type_hash = hash\(", "type_hash = _e2d.name_hash("),
    ):
        _replace(attrs / "_make.py", pattern, replacement)


def _take_libraries(conda: Path, runtime: Path) -> None:
    waiting = list(elf.binaries(runtime))
    while waiting:
        for name in elf.needed(waiting.pop()):
            source = conda / "lib" / name
            if source.exists():
                waiting.append(source.resolve().rename(runtime / "lib" / name))


def check_binaries(runtime: Path, arch: str) -> None:
    """Fail unless each ELF file runs with only the bundle and the oldest glibc."""
    for path in elf.binaries(runtime):
        if faults := list(elf.faults(path, runtime, arch)):
            name = path.relative_to(runtime)
            raise Failed(f"{name} {' and '.join(faults)}: lock another version")


def _fill(arch: str, tree: Path) -> None:
    conda, runtime = tree / "conda", tree / "runtime"
    packages = [p for p in locked_conda(arch) if not p.startswith("noarch/pip-")]
    install_conda(arch, packages, conda, "--no-pyc", f"--relocate-prefix={PREFIX}")
    record_conda(tree, conda)
    _take_python(conda, tree)
    _add_wheels(arch, tree / SITE)
    _use_compiled_methods(tree / SITE / "attr")
    record_wheels(tree, tree / SITE)
    _take_libraries(conda, runtime)
    remove(tree, "conda")
    # No script can be started by its first line.
    for path in files(runtime):
        path.chmod(0o644)
    for path in elf.binaries(runtime):
        elf.strip(path)
        path.chmod(0o755)
    check_binaries(runtime, arch)
    compile_bytecode(tree)


@cache
def make_runtime(arch: str) -> Path:
    """A tree with runtime/ and licenses/."""
    code = [CODE / f"{name}.py" for name in ("contents", "elf", "locks", "runtime")]
    inputs = [*code, LOCKS, BUNDLE / "licenses", BUNDLE / "compiled_methods.py"]
    return stage(f"runtime-{arch}", inputs, partial(_fill, arch))
