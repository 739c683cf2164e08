"""
Bytecode for the methods that attrs generates. The bundle has this file inside attrs.

Compiling them at each import takes a fifth of e2d's start. Bytecode is only used for
exactly the source that it was made from; any other source is compiled as usual.
"""

import marshal
import os
import sys
from types import CodeType
from zlib import crc32

_DIRECTORY = os.path.join(os.path.dirname(__file__), "compiled")


def name_hash(name: str) -> int:
    """Unlike ``hash``, it is the same in each process. attrs writes it into sources."""
    return crc32(name.encode())


def compiled(source: str, filename: str) -> CodeType:
    """The bytecode of a source. The build saves it, with ``-X save_methods``."""
    path = f"{_DIRECTORY}/{name_hash(filename):08x}"
    code: CodeType
    try:
        with open(path, "rb", buffering=0) as file:
            made_from, code = marshal.loads(file.read())  # noqa: S302 - as a .pyc
        if (made_from, code.co_filename) == (source, filename):
            return code
    except (OSError, EOFError, TypeError, ValueError):  # missing or damaged
        pass
    code = compile(source, filename, "exec")
    if "save_methods" in sys._xoptions:  # noqa: SLF001 - it is documented
        os.makedirs(_DIRECTORY, exist_ok=True)
        with open(path, "wb") as output:
            marshal.dump((source, code), output)
    return code
