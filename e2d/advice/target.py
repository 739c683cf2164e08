"""Adds ``-c`` or ``--socket`` to advised commands, so that they find their daemon."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from attrs import field, frozen

from e2d.advice import HERE, Advice, Command

PACKAGED_SOCKET = "/run/e2d/e2d.sock"
"""The control socket of the packaged service, which commands find without an option."""

PACKAGED_FILE = "/etc/e2d/e2d.yaml"
"""The configuration file of the packaged services and of the image."""

_IN_IMAGE = ("/tmp/e2d.sock", PACKAGED_FILE)  # noqa: S108 - the container's own
"""The daemon of the image, whose environment leads commands to its socket."""

LOAD_VARIABLES = "set -a; . /etc/e2d.conf; set +a"
"""Gives the commands of root's shell the variables of the packaged service."""

VARIABLES_ADVICE = (
    "e2d reads variables when it starts, from a container's environment or from"
    " NAME='value' lines in /etc/e2d.conf. To use that file in a shell, run"
    f" `{LOAD_VARIABLES}`"
)
"""
For missing credentials. It must be true in a daemon and in a command, and short enough
for the status line that systemd shows.
"""

UNKNOWN_CONFIG = ("-c", "CONFIG")
"""
The placeholder option for a command that needs a configuration file whose path is not
known yet.
"""

_TAKE_SOCKET = {
    "certs migration",
    "certs rotate",
    "defrag",
    "etcdctl",
    "gossip",
    "member",
    "pause",
    "recover",
    "reexec",
    "restart",
    "resume",
    "scale",
    "status",
    "wait",
    "why",
}
_TAKE_NO_CONFIG = {"completion", "config schema", "explain", "init", "version"}
_FIND_CONFIG = {
    "config",
    "discover",
    "endpoints",
    "keys",
    "snapshot copy",
    "snapshot fetch",
    "snapshot list",
    "snapshot save",
    "snapshot show",
    "snapshot verify",
    *_TAKE_SOCKET,
}
"""The commands that find the default file. The others can destroy data or keys."""


@frozen(kw_only=True)
class Target:
    """
    The daemon that recommended commands should address; see Note [Advice] in
    `e2d.advice`.

    :param socket: its control socket; None if commands are to use the file.
    :param config: its configuration file; None if it has none, or that is not known.
    :param sockets: the control sockets of nodes, by name.
    :param default_socket: the socket that a command finds without an option, if any.
    :param default_config: the file that a command finds without an option, if any.
    """

    socket: str | None = None
    config: str | None = None
    sockets: Mapping[str, str | None] = field(factory=dict)
    default_socket: str | None = field()
    default_config: str | None = PACKAGED_FILE

    @default_socket.default
    def _packaged_socket(self) -> str | None:
        is_image = (self.socket, self.config) == _IN_IMAGE
        return self.socket if is_image else PACKAGED_SOCKET

    def complete(self, message: str) -> str:
        """
        Add ``-c`` or ``--socket`` to those commands in a message that would not reach
        this daemon otherwise.
        """
        if not isinstance(message, Advice):
            return message
        return Advice(*map(self._complete_part, message.parts))

    def complete_all(self, document: Mapping[str, Any]) -> dict[str, Any]:
        """
        Add ``-c`` or ``--socket`` to the commands in all messages of a JSON object.
        """
        return dict(map_texts(document, self.complete))

    def _complete_part(self, part: str | Command) -> str | Command:
        if isinstance(part, str):
            return part
        selector = self._selector(part)
        if not all(word.isprintable() for word in selector):
            return part  # another node may have chosen that path
        return Command("", *part.argv, where=part.where, selector=selector)

    def _selector(self, command: Command) -> tuple[str, ...]:
        program, *words = command.argv
        names = {" ".join(words[:1]), " ".join(words[:2])}
        if program != "e2d" or names & _TAKE_NO_CONFIG:
            return ()
        socket = self.socket if command.where is HERE else None
        defaults = {self.default_socket}
        if isinstance(command.where, str):
            socket = self.sockets.get(command.where)
            defaults.add(PACKAGED_SOCKET)
        if socket is not None and names & _TAKE_SOCKET:
            return () if socket in defaults else ("--socket", socket)
        if command.where is HERE and self.config is not None:
            is_found = self.config == self.default_config and names & _FIND_CONFIG
            return () if is_found else ("-c", self.config)
        return command.selector


def map_texts(value: Any, convert: Callable[[str], str]) -> Any:  # noqa: ANN401 - JSON
    """Convert each string in a value of JSON, except the keys of objects."""
    match value:
        case str():
            return convert(value)
        case list() | tuple():
            return [map_texts(item, convert) for item in value]
        case dict():
            return {key: map_texts(item, convert) for key, item in value.items()}
        case _:
            return value
