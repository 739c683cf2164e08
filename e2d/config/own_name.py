"""The key ``advertise``: the name at which others reach this node."""

from __future__ import annotations

import re
from collections.abc import Iterable

from attrs import frozen

from e2d.config.document import MapNode, Node
from e2d.config.endpoints import HOST, is_ip
from e2d.config.kinds import Kind, Text
from e2d.config.problems import ProblemLog

_LABEL = r"[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?"
_NAME = re.compile(rf"(?=.{{1,253}}$)(?![0-9.]+$){_LABEL}(\.{_LABEL})*")
"""The limits are those of RFC 1035, 2.3.4. Resolvers take digits for an address."""


@frozen
class AdvertiseKind(Kind[str]):
    """`LISTED`, or a DNS name that may contain `HOST`."""

    words: str = '`listed`, or a DNS name such as `"{host}.etcd.shop.svc"`'

    def parse(self, node: Node, key: str, findings: ProblemLog) -> str:
        """Parse the value. YAML reads an unquoted ``{host}`` as a mapping."""
        if isinstance(node, MapNode):
            raise self.refusal(node, key, "put the name in quotes")
        text = Text(words=self.words).parse(node, key, findings)
        if is_ip(text) or ":" in text:
            hint = "addresses and ports belong in `clientAddr` and `peerAddr`"
            raise self.refusal(node, key, hint)
        if expand_name(text, "host") is None:
            raise self.refusal(node, key)
        return text

    def schema(self) -> dict[str, object]:
        """The JSON Schema: a string."""
        return {"type": "string"}


def expand_name(template: str, host_name: str) -> str | None:
    """Fill in the host's short name; None if the result is not a DNS name."""
    name = template.replace(HOST, host_name.partition(".")[0].lower())
    return name if _NAME.fullmatch(name) else None


def peer_named(host_name: str, peers: Iterable[str]) -> str | None:
    """The only peer that has the host's name. Either may leave the domain out."""
    own = _dotted(host_name)
    found = {
        peer
        for peer in peers
        if not is_ip(peer)
        and (_dotted(peer).startswith(own) or own.startswith(_dotted(peer)))
    }
    return found.pop() if len(found) == 1 else None


def _dotted(name: str) -> str:
    return name.lower().removesuffix(".") + "."
