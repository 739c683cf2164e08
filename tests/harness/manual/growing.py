"""Reads the steps that ``e2d scale`` prints on a single node."""

from __future__ import annotations

import re

from attrs import frozen

__all__ = ["Steps"]


@frozen
class Steps:
    """
    What the operator is to type.

    :param keys: the lines for the configuration file.
    :param restart: the commands on the first machine.
    :param start: the command on each new machine.
    :param check: the command that shows the result.
    """

    keys: list[str]
    restart: list[str]
    start: str
    check: str

    @classmethod
    def read(cls, printed: str, network: str | None) -> Steps:
        """
        Find the indented lines of each step.

        :param network: an address without its last number, to fill in the blanks.
        """
        if network is not None:
            printed = re.sub(r"<address (\d)>", rf"{network}\1", printed)
            printed = printed.replace("<their subnet>", f"{network}0/24")
        _before, *steps = re.split(r"(?m)^\d\. ", printed)
        keys, restart, [start], [check] = (
            re.findall(r"(?m)^ {5}(.*)", step) for step in steps
        )
        return cls(keys, restart, start, check)

    def edited(self, text: str) -> str:
        """A configuration with the keys set, and only the ports of its addresses."""
        for line in self.keys:
            key = line.partition(":")[0]
            text = re.sub(rf"(?m)^{key}:.*\n", "", text) + f"{line}\n"
        return re.sub(r"(?m)^((?:client|peer)Addr): .*(:\d+)$", r'\1: "\2"', text)
