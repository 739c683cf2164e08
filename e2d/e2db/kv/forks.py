"""
Keeps gRPC running so that a program can fork, or warns that a fork is unsafe.

Note [Forks]
------------
gRPC shuts down in the background after its last channel is closed. A fork at that
moment can hang or crash the parent or the child. A gRPC that still runs stops its
threads before a fork and restarts them afterwards, but only if its fork support works.
Otherwise the child would inherit a gRPC without threads, even long after the last
``close()``. So gRPC is kept running only where its fork support works.

A server that is never started keeps it running, and has no port. A TLS session cache is
not enough: gRPC 1.71 still destroys its event engine, and hangs when it makes the next.
An idle channel would occupy a thread of gevent's pool for ever.
"""

from __future__ import annotations

import inspect
import os
import traceback
import warnings
from functools import cache, partial
from importlib import import_module
from pathlib import Path

_VARIABLE = "GRPC_ENABLE_FORK_SUPPORT"

_OFF = frozenset({"0", "f", "false", "n", "no"})
"""
The values that turn off the fork support of gRPC's core. Any other leaves the default,
``GRPC_ENABLE_FORK_SUPPORT_DEFAULT``. See ``gprpp/fork.cc`` and ``gpr_parse_bool_value``
in gRPC 1.51, and ``config_vars.cc`` and ``LoadConfigFromEnv`` in 1.86.
"""

_ON_IN_PYTHON = frozenset({"1", "true", "yes"})
"""
The values that add the fork handlers of gRPC's Python layer. Before gRPC 1.82, these
end the child if gRPC still runs: see ``__postfork_child`` in ``fork_posix.pyx.pxi``.
"""

_SUBPROCESS = frozenset({"subprocess", "gevent.subprocess"})
"""
The modules whose child runs another program. Their forks are safe if gRPC has no fork
handlers. Python reports them only with ``preexec_fn``, or under gevent.
"""

_LAST_SAFE_SUBPROCESS = (1, 78)
"""
Later versions of gRPC start polling in the child at once, and can abort it when
``subprocess`` closes their descriptors: https://github.com/grpc/grpc/issues/43055
"""


@cache
def prepare_for_forks() -> object:
    """
    Keep gRPC running, or warn at each later fork. See Note [Forks].

    :return: the object that keeps gRPC running, if any. The cache holds it.
    """
    if not hasattr(os, "register_at_fork"):  # Windows
        return None
    grpc = import_module("grpc")
    version = tuple(map(int, grpc.__version__.split(".")[:2]))
    setting = os.environ.get(_VARIABLE, "").lower()
    if setting in _OFF:
        warn = partial(_warn, f"{_VARIABLE} is {setting}", _SUBPROCESS)
    elif not _has_own_core():
        warn = partial(_warn, "this gRPC may lack fork support", _SUBPROCESS)
    elif version < (1, 53):  # its fork handlers can hang, with or without a channel
        warn = partial(_warn, "gRPC is older than 1.53")
    elif setting in _ON_IN_PYTHON and version < (1, 82):
        warn = partial(_warn, f"{_VARIABLE} is set, and gRPC is older than 1.82")
    else:
        if version > _LAST_SAFE_SUBPROCESS:
            os.register_at_fork(before=_warn_of_subprocess)
        return grpc.server(None)
    os.register_at_fork(before=warn)
    return None


def _has_own_core() -> bool:
    """
    Whether gRPC's core is known to be compiled into its Python package.

    gRPC's ``setup.py`` defines ``GRPC_ENABLE_FORK_SUPPORT`` for that core. A separate
    library, such as conda-forge's, lacks the fork handlers, and gRPC does not tell.
    """
    try:
        return b"/libgrpc.so" not in Path("/proc/self/maps").read_bytes()
    except OSError:
        return False


def _is_called_from(modules: frozenset[str]) -> bool:
    stack = traceback.walk_stack(inspect.currentframe())
    return any(frame.f_globals.get("__name__") in modules for frame, _ in stack)


def _warn_of_subprocess() -> None:
    if _is_called_from(_SUBPROCESS):
        warnings.warn(
            "gRPC can abort a subprocess that is started with preexec_fn or under"
            f" gevent, after e2db has connected: set {_VARIABLE}=0",
            RuntimeWarning,
            stacklevel=2,
        )


def _warn(reason: str, safe_modules: frozenset[str] = frozenset()) -> None:
    if _is_called_from(safe_modules):
        return
    warnings.warn(
        f"a fork after e2db has connected can hang or crash, because {reason}: fork"
        " before the first connection, or use the spawn method of multiprocessing",
        RuntimeWarning,
        stacklevel=2,
    )
