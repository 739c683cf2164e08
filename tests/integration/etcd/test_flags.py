"""The tables of etcd's flags agree with the flags of real etcds."""

from __future__ import annotations

import re
import subprocess
from functools import cache
from pathlib import Path

from e2d.config.etcd_flags import (
    EXPERIMENTAL,
    GATES,
    GRADUATED,
    OWNED_FLAGS,
    SWITCHES,
    known_as,
)
from tests.harness.cases import SynchronousTestCase
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import number, on_each_line
from tests.options import scaled

_RECORDED = Path(__file__).resolve().parents[2] / "fixtures" / "etcd-flags-3.7.txt"

_UNLISTED = {"experimental-snapshot-catchup-entries"}
"""Flags that 3.5 takes and its help leaves out."""

_ENDED = {"experimental-enable-v2v3"}
"""Flags that ended with what they were for."""


@cache
def _help(line: EtcdLine) -> str:
    command = [line.binary("etcd"), "--help"]
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=scaled(30), check=False
    )
    return done.stdout + done.stderr


def _is_boolean(line: EtcdLine, flag: str) -> bool:
    command = [line.binary("etcd"), f"--{flag}=maybe", "--version"]
    done = subprocess.run(command, capture_output=True, timeout=scaled(30), check=False)
    return b"invalid boolean value" in done.stderr


def _flags(text: str) -> set[str]:
    return set(re.findall(r"^\s*--([a-z0-9-]+)", text, re.MULTILINE))


def _given(flag: str, line: tuple[int, ...]) -> tuple[set[str], set[str]]:
    flags, gates = known_as([(flag, "true")], (line[0], line[1]))
    return set(flags), set(gates)


@on_each_line
class HelpTests(SynchronousTestCase):
    """What etcd says of its flags itself."""

    def test_every_name_is_known(self, line: EtcdLine) -> None:
        """A setting that a line has is given by a name that it has."""
        known = _flags(_help(line)) | _UNLISTED
        for name in GRADUATED:
            if known & {name, EXPERIMENTAL + name}:
                self.assertLessEqual(_given(name, number(line))[0], known)
        for flag, gate in GATES.items():
            flags, gates = _given(flag, number(line))
            self.assertTrue(flags or f"{gate}=true|false" in _help(line), gates)

    def test_nothing_is_missing(self, line: EtcdLine) -> None:
        """Each flag that is called experimental has another name by now."""
        experimental = {
            flag for flag in _flags(_help(line)) if flag.startswith(EXPERIMENTAL)
        }
        renamed = {EXPERIMENTAL + name for name in GRADUATED} | GATES.keys() | _ENDED
        self.assertLessEqual(experimental, renamed | OWNED_FLAGS.keys())

    def test_switches(self, line: EtcdLine) -> None:
        """The flags that e2d passes without a value are those that need none."""
        flags = _flags(_help(line)) - OWNED_FLAGS.keys()
        self.assertEqual(
            {flag for flag in flags if _is_boolean(line, flag)},
            {flag for flag in flags if flag.removeprefix(EXPERIMENTAL) in SWITCHES},
        )


class RecordedTests(SynchronousTestCase):
    """What the help of 3.7.4 names, for machines that cannot build it."""

    def test_every_name_is_known(self) -> None:
        """3.7 refuses a flag by its older name."""
        text = _RECORDED.read_text()
        known = _flags(text)
        self.assertEqual([flag for flag in known if flag.startswith(EXPERIMENTAL)], [])
        for name in GRADUATED:
            self.assertEqual(_given(EXPERIMENTAL + name, (3, 7)), ({name}, set()))
            self.assertIn(name, known)
        for flag, gate in GATES.items():
            self.assertEqual(_given(flag, (3, 7)), (set(), {gate}))
            self.assertIn(f"{gate}=true|false", text)
