"""Types the console blocks of a page of the manual, and compares what is printed."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from tests.docs.pages import Command, blocks, commands
from tests.harness.cases import SynchronousTestCase
from tests.harness.machines.network import Machine
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import RESEATING
from tests.harness.watching import until

__all__ = ["Reader", "Shell", "shell_at", "shell_of", "steps_in", "type_block"]

Shell = Callable[[str], subprocess.CompletedProcess[str]]
"""Runs a command line somewhere. All that it prints is in ``stdout``."""

_LOOKS = re.compile(
    r"e2d status|patronictl .* list|etcdctl (.* )?(get|endpoint health)\b"
)
"""Commands that a person repeats until they show what the page says."""


class Reader:
    """
    Follows a page from top to bottom. The test fails if it leaves a block out.

    :param part: which of its blocks, if the page describes several cases.
    :ivar blanks: words of the page, and what is typed in their place.
    """

    def __init__(
        self, case: SynchronousTestCase, page: str, part: slice = slice(None)
    ) -> None:
        self.blanks: dict[str, str] = {}
        self._blocks = blocks(page, "console")[part]
        self._typed = 0
        case.addCleanup(lambda: case.assertEqual(self._blocks[self._typed :], []))

    def type_next(self, *shells: Shell) -> None:
        """Type the next block, into one shell after the other."""
        self._typed += 1
        self.type_again(self._typed, *shells)

    def type_only(self, numbers: Iterable[int], *shells: Shell) -> None:
        """Take one of the ways that a page offers; other tests take the others."""
        self._typed = len(self._blocks)
        for number in numbers:
            self.type_again(number, *shells)

    def type_again(self, number: int, *shells: Shell) -> None:
        """The same with an earlier block; the first has the number 1."""
        type_block(self._blocks[number - 1], self.blanks, *shells)


def type_block(block: str, blanks: Mapping[str, str], *shells: Shell) -> None:
    """Fill in a block's blanks, and type it into one shell after the other."""
    for word, value in blanks.items():
        block = block.replace(word, value)
    for shell in shells:
        for command in commands(block):
            _type(shell, command)


def _type(shell: Shell, command: Command) -> None:
    """It has to succeed, and to print what is shown, if anything is."""
    printed = ""

    def as_shown() -> bool:
        nonlocal printed
        done = shell(command.line)
        printed = done.stdout
        return done.returncode == 0 and (not command.shown or command.matches(printed))

    seconds = RESEATING if _LOOKS.match(command.line) else 0.0
    try:
        until(command.line, as_shown, seconds, 2.0)
    except AssertionError:
        raise AssertionError(f"{command} printed:\n{printed}") from None


def steps_in(printed: str) -> list[list[str]]:
    """The commands of each numbered step that ``e2d init`` has printed."""
    steps = re.split(r"(?m)^\d\. ", printed)[1:]
    return [re.findall(r"(?m)^ {5}(.*)", step) for step in steps]


def shell_at(machine: Machine, directory: Path, variables: Mapping[str, str]) -> Shell:
    """A shell with this e2d, and a terminal at which a question gets a yes."""
    path = f"{Path(sys.executable).parent}:{variables['PATH']}"
    environment = {**variables, "PATH": path}
    environment.pop("ETCDCTL_API", None)  # 3.6 warns of it

    def run(line: str) -> subprocess.CompletedProcess[str]:
        keyboard, terminal = os.openpty()
        try:
            os.write(keyboard, b"y\n")
            done = subprocess.run(
                machine.command("bash", "-o", "pipefail", "-c", line),
                cwd=directory,
                env=environment,
                stdin=terminal,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                timeout=RESEATING,
                check=False,
            )
        finally:
            os.close(keyboard)
            os.close(terminal)
        # The echo of the answer went to the terminal.
        done.stdout = done.stdout.replace("[y/N]: ", "[y/N]: y\n")
        return done

    return run


def shell_of(node: Node) -> Shell:
    """A shell on a node, whose paths and port stand for those of the package."""
    # By this file the commands choose among the daemons of this host.
    if not (link := node.root / "config.yaml").exists():
        link.symlink_to(node.config)
    shell = shell_at(node.places.machine, node.root, node.environment())
    own = {
        r"/etc/e2d/e2d\.yaml": str(node.config),
        r"/var/lib/e2d": str(node.data),
        r"(?<!e2d )etcdctl(?! --endpoints)": f"etcdctl --endpoints {node.endpoint}",
        r"--data-dir ": f"--data-dir {node.data}-",  # so that it ends with the node
    }

    def run(line: str) -> subprocess.CompletedProcess[str]:
        for pattern, value in own.items():
            line = re.sub(pattern, value, line)
        return shell(line)

    return run
