"""
A script that runs one of etcd's programs, and kills it on SIGTERM or when e2d dies.

Its arguments are e2d's pid, the working directory, the priority (``low`` or
``normal``), and the command. It imports nothing of e2d's, to start fast.

The script stays as the parent of the program. The kernel's parent-death signal reaches
only one process, and ``etcd.binary`` may be a wrapper that has etcd as its child.

Note [No connections]: an etcd on a copy of a member's data has that member's id, and
dials the old peers while it replays the log, even with ``--force-new-cluster``. No flag
prevents that. A seccomp filter makes each ``connect`` fail, and needs no privileges.
Where there is no such filter, a proxy that can't exist does the same for all peers that
are not on loopback.
"""

from __future__ import annotations

import ctypes
import errno
import os
import signal
import struct
import sys
from contextlib import suppress

# From <linux/prctl.h>, <linux/seccomp.h>, <linux/bpf_common.h> and <linux/ioprio.h>.
_PR_SET_PDEATHSIG = 1
_PR_SET_SECCOMP = 22
_PR_SET_CHILD_SUBREAPER = 36
_PR_SET_NO_NEW_PRIVS = 38
_SECCOMP_MODE_FILTER = 2
_SECCOMP_RET_ERRNO = 0x50000
_SECCOMP_RET_ALLOW = 0x7FFF0000
_BPF_LOAD = 0x20
_BPF_JUMP_IF_EQUAL = 0x15
_BPF_RETURN = 0x06
_IOPRIO_WHO_PROCESS = 1
_IOPRIO_IDLE = 3 << 13

# The numbers of two system calls, from each machine's <asm/unistd.h>.
_CONNECT = {"x86_64": 42, "aarch64": 203, "riscv64": 203}
_IOPRIO_SET = {"x86_64": 251, "aarch64": 30, "riscv64": 30}

_AWAITED = {signal.SIGTERM, signal.SIGCHLD}


def _prctl(option: int, first: int, second: int = 0) -> None:
    ctypes.CDLL(None).prctl(option, *map(ctypes.c_ulong, (first, second, 0, 0)))


def _signal_at_death_of(parent: int, number: signal.Signals) -> None:
    _prctl(_PR_SET_PDEATHSIG, number)
    if os.getppid() != parent:  # it has died already
        os._exit(1)


def _forbid_connections() -> None:
    """
    Keep this process and its children from making network connections.

    Without seccomp, only HTTP beyond loopback is stopped: see Note [No connections].
    """
    os.environ["HTTP_PROXY"] = os.environ["HTTPS_PROXY"] = "http://127.0.0.1:0"
    os.environ["NO_PROXY"] = os.environ["no_proxy"] = ""
    connect = _CONNECT.get(os.uname().machine)
    if connect is None:
        return
    instructions = (
        (_BPF_LOAD, 0, 0, 0),  # the number of the system call
        (_BPF_JUMP_IF_EQUAL, 0, 1, connect),
        (_BPF_RETURN, 0, 0, _SECCOMP_RET_ERRNO | errno.ENETUNREACH),
        (_BPF_RETURN, 0, 0, _SECCOMP_RET_ALLOW),
    )
    code = ctypes.create_string_buffer(
        b"".join(struct.pack("HBBI", *instruction) for instruction in instructions)
    )
    program = ctypes.create_string_buffer(
        struct.pack("HP", len(instructions), ctypes.addressof(code))
    )
    _prctl(_PR_SET_NO_NEW_PRIVS, 1)
    _prctl(_PR_SET_SECCOMP, _SECCOMP_MODE_FILTER, ctypes.addressof(program))


def _lower_priority() -> None:
    """Give this process the lowest CPU and I/O priority that the system allows."""
    with suppress(OSError):
        os.nice(19)
    ioprio_set = _IOPRIO_SET.get(os.uname().machine)
    if ioprio_set is not None:
        ctypes.CDLL(None).syscall(ioprio_set, _IOPRIO_WHO_PROCESS, 0, _IOPRIO_IDLE)


def _execute(parent: int, directory: str, command: list[str]) -> None:
    try:
        os.setpgid(0, 0)
        _signal_at_death_of(parent, signal.SIGKILL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, _AWAITED)
        os.chdir(directory)
        os.execv(command[0], command)  # noqa: S606 - the configured program
    except OSError as error:
        sys.stderr.write(f"Error: {error}\n")
        os._exit(127)


def main(arguments: list[str]) -> int:
    """
    Run one of etcd's programs as a confined child, and return its exit code as a shell
    does.
    """
    parent, directory, priority, *command = arguments
    os.setpgid(0, 0)  # Ctrl-C is for e2d, which then ends this process.
    signal.pthread_sigmask(signal.SIG_BLOCK, _AWAITED)
    _signal_at_death_of(int(parent), signal.SIGTERM)
    _forbid_connections()
    os.umask(0o077)  # etcd sets no mode for its sockets
    # Without memory, the kernel is to kill this program and not an etcd that serves.
    with suppress(OSError), open("/proc/self/oom_score_adj", "wb") as file:
        file.write(b"1000")
    if priority == "low":
        _lower_priority()
    _prctl(_PR_SET_CHILD_SUBREAPER, 1)
    own_pid = os.getpid()
    child = os.fork()
    if child == 0:
        _execute(own_pid, directory, command)
    while signal.sigwait(_AWAITED) == signal.SIGCHLD:
        # The child is not reaped yet, so that no other process gets its id.
        if os.waitid(os.P_PID, child, os.WEXITED | os.WNOHANG | os.WNOWAIT):
            break
    for kill in (os.kill, os.killpg):
        with suppress(ProcessLookupError):
            kill(child, signal.SIGKILL)
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    with suppress(ChildProcessError):  # a wrapper's etcd must have closed its files too
        while True:
            os.waitpid(-child, 0)
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
