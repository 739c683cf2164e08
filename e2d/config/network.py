"""The types of the keys ``network`` and ``listen``."""

from __future__ import annotations

import re
from enum import Enum
from ipaddress import ip_network

from attrs import frozen

from e2d.config.document import Node
from e2d.config.endpoints import is_ip
from e2d.config.host_addresses import Subnet
from e2d.config.kinds import Kind, Text
from e2d.config.problems import ProblemLog

_INTERFACE = re.compile(r"(?![0-9.]+$)[^\s/,]{1,15}")
"""Linux allows 15 bytes: ``IFNAMSIZ`` in netdevice(7). Digits alone are a typo."""


class Listen(Enum):
    """On how many of the host's addresses etcd and gossip listen."""

    ONE = "one"
    ALL = "all"


@frozen
class NetworkKind(Kind[Subnet | str]):
    """A subnet, or the name of an interface."""

    words: str = "a subnet such as `10.9.0.0/24`, or the name of an interface"

    def parse(self, node: Node, key: str, findings: ProblemLog) -> Subnet | str:
        """Parse the value. A subnet may have host bits, as ``ip address`` shows it."""
        text = Text(words=self.words).parse(node, key, findings)
        if is_ip(text):
            raise self.refusal(node, key, "add the length of the prefix")
        if _INTERFACE.fullmatch(text):
            return text
        try:
            return ip_network(text, strict=False)
        except ValueError:
            raise self.refusal(node, key) from None

    def schema(self) -> dict[str, object]:
        """The JSON Schema: a string."""
        return {"type": "string"}
