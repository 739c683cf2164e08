"""Reads the values of the configuration keys from a parsed YAML document."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress

from attrs import define, field, frozen

from e2d.advice.masking import MASK
from e2d.config.configuration import KEYS, SECTIONS
from e2d.config.document import Entry, MapNode, Node, Scalar, is_null
from e2d.config.endpoints import CLIENT_PORT, WrittenEndpoint, is_unspecified, read_peer
from e2d.config.keys import AGENT_KIND, ALPHA, API_GROUP, BETA, KIND, Key, agent_takes
from e2d.config.kinds import Integer, shape_of, shown
from e2d.config.problems import Place, ProblemLog, nearest, quoted

ALIASES = {
    f"{key.parent}.{key.alias}".lstrip("."): key for key in KEYS.values() if key.alias
}
"""The configuration keys that were renamed, by their old dotted paths."""

_HEAD = ("apiVersion", "kind")


type Given = Mapping[str, Node]
"""
The values from flags and environment variables, by the path of their configuration key.

Each is a YAML node, whose source location names the flag or variable.
"""


@frozen(kw_only=True)
class Settings:
    """
    The values in a configuration file, key by key. Only `read_settings` fills it.

    :param version: the version whose defaults apply.
    """

    version: str
    is_agent: bool
    values: dict[str, object] = field(factory=dict)
    places: dict[str, Place] = field(factory=dict)
    with_errors: set[str] = field(factory=set)

    def get(self, path: str) -> object:
        """
        The value of a configuration key, or its default for the file's ``apiVersion``.
        """
        if path in self.values:
            return self.values[path]
        return KEYS[path].default_for(self.version)

    def given(self, path: str) -> bool:
        """Whether the configuration gives a value for the key with this dotted path."""
        assert path in KEYS
        return path in self.values

    def place(self, path: str) -> Place | None:
        """
        The position in the configuration file of a key's value, or of a section's first
        value. None if the file gives none.
        """
        assert path in KEYS or path in SECTIONS
        inside = (key for key in self.places if f"{key}.".startswith(f"{path}."))
        return min((self.places[key] for key in inside), default=None)

    def broken(self, *paths: str) -> bool:
        """
        Whether the configuration gives an invalid value for any of these keys.

        The error is reported already; what follows from it needs no report.
        """
        assert KEYS.keys() >= set(paths)
        return not self.with_errors.isdisjoint(paths)


def read_settings(root: MapNode, findings: ProblemLog, given: Given) -> Settings:
    """
    Read the value of every key in a document, and report invalid and unknown keys.

    :param root: the whole document.
    :param given: values from elsewhere, for keys that the document does not give.
    """
    settings = Settings(version=_version(root, findings), is_agent=is_for_agent(root))
    reader = _Reader(findings, settings)
    reader.read_section(root, "")
    for path, node in given.items():
        if not settings.given(path) and not settings.broken(path):
            reader.read_value(KEYS[path], node, path)
    return settings


def is_for_agent(root: MapNode) -> bool:
    """Whether a document has ``kind: BackupAgent``."""
    kinds = (entry.node for entry in root.entries if entry.key == "kind")
    return any(isinstance(kind, Scalar) and kind.text == AGENT_KIND for kind in kinds)


def _version(root: MapNode, findings: ProblemLog) -> str:
    """
    Check a document's ``apiVersion`` and ``kind``, and return the version.

    If it is missing or empty, it is the first version that had this kind.
    """
    versions = [BETA] if is_for_agent(root) else [ALPHA, BETA]
    version = versions[0]
    for entry in root.entries:
        known = {"apiVersion": versions, "kind": [KIND, AGENT_KIND]}.get(entry.key)
        text = entry.node.text if isinstance(entry.node, Scalar) else ""
        blank = isinstance(entry.node, Scalar) and entry.node.value in (None, "")
        if known is None or blank:
            continue
        if text not in known:
            words = " or ".join(f"`{word}`" for word in known)
            findings.error(
                entry.node.place,
                entry.key,
                f"`{entry.key}` must be {words}, not {shown(entry.node)}",
                "this file is for another program"
                if API_GROUP not in text and entry.key == "apiVersion"
                else "",
            )
        elif entry.key == "apiVersion":
            version = text
    return version


@define(eq=False)
class _Reader:
    _findings: ProblemLog
    _settings: Settings
    _names: dict[str, str] = field(factory=dict, init=False)

    def read_section(self, node: MapNode, section: str) -> None:
        for entry in node.entries:
            path = f"{section}.{entry.key}" if section else entry.key
            key = KEYS.get(path) or ALIASES.get(path)
            is_known = key is not None or path in SECTIONS
            if self._settings.is_agent and is_known and not agent_takes(path):
                message = f"`{path}` does not apply to `kind: {AGENT_KIND}`"
                self._findings.error(entry.place, path, message, "remove it")
            elif key is not None:
                self._read_key(key, entry, path)
            elif path in SECTIONS and path:
                self._enter(entry, path)
            elif path not in _HEAD:
                self._unknown(entry, section, path)

    def _enter(self, entry: Entry, path: str) -> None:
        if isinstance(entry.node, MapNode):
            self.read_section(entry.node, path)
        elif not is_null(entry.node):
            self._findings.error(
                entry.node.place,
                path,
                f"`{path}` must be a mapping of keys to values, "
                f"not {shape_of(entry.node)}",
            )

    def _read_key(self, key: Key[object], entry: Entry, path: str) -> None:
        other = self._names.setdefault(key.path, path)
        if other != path:
            self._findings.error(
                entry.place,
                path,
                f"`{path}` is another name for `{other}`: give only one of them",
            )
            return
        self.read_value(key, entry.node, path)

    def read_value(self, key: Key[object], node: Node, path: str) -> None:
        if _is_absent(key, node):
            return
        if self._settings.is_agent and path == "clientAddr":
            value: object = self._member_address(node)
        else:
            kind = key.kind_for(self._settings.version)
            value = kind.read(node, path, self._findings)
        if value is None and self._settings.version == ALPHA and key.since == ALPHA:
            value = self._closest(key, node)
        if value is None:
            self._settings.with_errors.add(key.path)
        if value is None or (key.zero_is_default and not value):
            return
        self._settings.values[key.path] = value
        self._settings.places[key.path] = node.place

    def _member_address(self, node: Node) -> WrittenEndpoint | None:
        """
        Parse the address of the etcd member that a backup agent connects to.

        The error does not quote the value: a URL may be secret.
        """
        message = "`clientAddr` must be an address at which one etcd member is reached"
        hint = "write `host:port`, not a list or a URL; for TLS, give `caCert`"
        if isinstance(node, Scalar) and isinstance(node.value, str):
            with suppress(ValueError):
                address = read_peer(node.value, CLIENT_PORT)
                right = f'"{address}"' if ":" in address.host else str(address)
                if is_unspecified(address.host):
                    message += f", but `{address.host}` is only for listening"
                    right = f"127.0.0.1:{address.port}"  # Go listens on both families
                elif "://" in node.value:
                    message += ", not a URL"
                else:
                    return WrittenEndpoint(host=address.host, port=address.port)
                hint = f"write `{right}`"
                if node.value.startswith("https:"):
                    hint += ", and give `caCert`"
        self._findings.error(node.place, "clientAddr", message, hint)
        return None

    def _closest(self, key: Key[object], node: Node) -> object | None:
        """
        Replace an invalid value by the closest valid one, if any, with a warning.

        Go e2d did not check many values, so its files may have any.
        """
        kind = key.kind_for(self._settings.version)
        value = kind.closest(node)
        if value is not None:
            value = value or key.default_for(self._settings.version)
            self._findings.turn_into_warnings(node.place, str(kind.write(value)))
        return value

    def _unknown(self, entry: Entry, section: str, path: str) -> None:
        # In braces, `password:secret` without a space is read as one key.
        path = re.sub("(?s)([:=]).+", rf"\1{MASK}", path)
        message = f"unknown key {quoted(path)}"
        if self._findings.is_full:
            # Finding the key that was meant takes 10 ms. Without it, any command may
            # need this one, so the error is about the whole file.
            self._findings.error(entry.place, "", message)
            return
        meant = nearest(entry.key, _names_in(section))
        if meant is not None:
            lacking = f"{section}.{meant}".lstrip(".")
        else:
            meant = _path_like(entry.key)
            lacking = meant or path
        self._settings.with_errors.add(lacking)
        hint = f"did you mean `{meant}`?" if meant else ""
        self._findings.error(entry.place, path, message, hint, about=(path, lacking))


def _names_in(section: str) -> list[str]:
    """
    The names that are valid in a section of the configuration file. The section "" is
    the top level.
    """
    paths = [*KEYS, *ALIASES, *SECTIONS]
    inside = [path for path in paths if path and path.rpartition(".")[0] == section]
    names = [path.rpartition(".")[2] for path in inside]
    return names if section else [*_HEAD, *names]


def _path_like(name: str) -> str | None:
    """
    The dotted configuration path whose last part is closest to a misspelt name; None if
    none is close.
    """
    ends = {path.rpartition(".")[2]: path for path in reversed(list(KEYS))}
    meant = nearest(name, ends)
    return None if meant is None else ends[meant]


def _is_absent(key: Key[object], node: Node) -> bool:
    if not isinstance(node, Scalar):
        return False
    if node.value is None or (key.none_word and node.text == key.none_word):
        return True
    return key.zero_is_default and (node.value == "" or _is_zero(key, node))


def _is_zero(key: Key[object], node: Scalar) -> bool:
    """
    Whether a configuration key takes an integer, and its YAML value is 0.

    Keys of other types do not count, since a 0 is a mistake there, as in
    ``overrideName: 0``.
    """
    return isinstance(key.kind, Integer) and node.whole_number == 0
