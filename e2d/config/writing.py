"""Writes a configuration in the newest format, with every value spelled out."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from hashlib import sha256
from typing import Any

import yaml
from attrs import AttrsInstance, evolve, fields, has

from e2d.advice.masking import MASK, SECRET_DIGITS, without_query
from e2d.config.configuration import KEYS, Configuration
from e2d.config.document import PlainScalars
from e2d.config.keys import (
    AGENT_KIND,
    ALPHA,
    BETA,
    KIND,
    Key,
    Shared,
    agent_takes,
    keys_of,
)
from e2d.config.kinds import PATH, Written
from e2d.config.secret import Secret
from e2d.config.sections.discovery import DISCOVERY_TYPES
from e2d.config.sections.snapshot import StoreUrl
from e2d.model.summary import BACKUP_KEYS, MAX_SETTING_TEXT, NOT_SET, Cautious, Setting

_SECRET = "a secret"  # noqa: S105 - it stands for one, in gossip too


def show(configuration: Configuration) -> str:
    """
    The configuration as YAML, secrets as ``***``.

    Loaded on any host it means the same, but for the secrets.
    """
    return as_yaml(as_document(configuration))


def as_json_document(configuration: Configuration) -> dict[str, object]:
    """
    The configuration as values for JSON. Unlike `as_document`, it always has
    ``snapshot.interval``, which scripts read.
    """
    snapshot = configuration.snapshot
    snapshot = evolve(snapshot, interval=snapshot.shortest_interval)
    return as_document(evolve(configuration, snapshot=snapshot))


def as_document(configuration: Configuration) -> dict[str, object]:
    """The configuration as values for JSON, secrets as ``***``."""
    snapshot = configuration.snapshot
    is_old = configuration.api_version == ALPHA
    if is_old and snapshot.file and snapshot.encryption is None:
        # In the newest form, the missing key would allow no first backup.
        snapshot = evolve(snapshot, encryption=False)
    discovery = configuration.discovery
    if discovery.type not in {None, *DISCOVERY_TYPES}:  # a plugin may expect a token
        matches = tuple((name, MASK) for name, _ in discovery.matches)
        discovery = evolve(discovery, matches=matches)
    document = _document(evolve(configuration, snapshot=snapshot, discovery=discovery))
    if discovery.type is not None and not discovery.is_asked:
        # The newest form refuses a provider without its key. To leave the provider out
        # would allow a new cluster, which this configuration does not.
        document["apiVersion"] = ALPHA
    return _masked(document)


class _Dumper(yaml.SafeDumper):
    """Puts quotes around text that PyYAML or our reader would take for a number."""

    def resolve(self, kind: Any, value: Any, implicit: Any) -> str:  # noqa: ANN401 - overloaded
        """
        The YAML tag that a scalar would have without quotes, which decides whether it
        is written with quotes.
        """
        tag = str(super().resolve(kind, value, implicit))
        if tag != self.DEFAULT_SCALAR_TAG:
            return tag
        return str(PlainScalars().resolve(kind, value, implicit))


def in_one_line(values: Iterable[tuple[str, object]]) -> str:
    """
    Format configuration keys and their values as one line of YAML for a log message,
    with secrets as ``***``.

    :param values: by path, as `e2d.config.settings.Settings` has them.
    """
    document: dict[str, Written] = {}
    for path, value in values:
        _place(document, KEYS[path], KEYS[path].kind.write(value))
    return as_yaml(_masked(document), flow=True).strip()


def revealed(path: str, value: object) -> object:
    """The value of a key as a file has it, with its secrets."""
    return _with_secrets(KEYS[path].kind.write(value), Secret.reveal)


def as_yaml(document: Mapping[str, object], *, flow: bool = False) -> str:
    """YAML that e2d reads back as the same values."""
    text = yaml.dump(
        document,
        Dumper=_Dumper,
        sort_keys=False,
        allow_unicode=True,
        default_flow_style=flow,
        width=float("inf"),
    )
    assert isinstance(text, str)
    return text


def _masked(document: Mapping[str, Written]) -> dict[str, object]:
    return {name: _with_secrets(value, str) for name, value in document.items()}


def _with_secrets(value: Written, as_text: Callable[[Secret], str]) -> object:
    match value:
        case Secret():
            return as_text(value)
        case dict():
            return {name: _with_secrets(item, as_text) for name, item in value.items()}
        case list():
            return [_with_secrets(item, as_text) for item in value]
        case _:
            return value


def _document(configuration: Configuration) -> dict[str, Written]:
    """The configuration as nested dicts, in the order of `KEYS`, without unset keys."""
    kind = AGENT_KIND if configuration.is_agent else KIND
    document: dict[str, Written] = {"apiVersion": BETA, "kind": kind}
    values = dict(_values_of(configuration))
    for path in _unwritten(configuration):
        values.pop(path, None)
    for path, key in KEYS.items():
        value = values.get(path, ())
        if value is None and key.none_word:
            _place(document, key, key.none_word)
        elif value is not None and value != ():
            _place(document, key, key.kind.write(value))
    return document


def _values_of(section: AttrsInstance) -> Iterator[tuple[str, object]]:
    """
    Yield the dotted path and value of each key in a configuration section and its
    subsections.
    """
    keys = keys_of(type(section))
    for attribute in fields(type(section)):
        value = getattr(section, attribute.name)
        if attribute.name in keys:
            yield keys[attribute.name].path, value
        elif has(type(value)):
            yield from _values_of(value)


def _unwritten(configuration: Configuration) -> Iterator[str]:
    """
    The settings to omit when writing a configuration file, since spelling them out
    would change the file's meaning, or make e2d refuse it.
    """
    if not configuration.gossip_ring.enabled:
        yield "gossipAddr"  # given, it makes a node gossip
    if configuration.is_agent:
        yield from (path for path in KEYS if not agent_takes(path))
    if not configuration.tls:
        yield from (path for path in KEYS if path.startswith("certs."))


def _place(document: dict[str, Written], key: Key[object], value: Written) -> None:
    section = document
    for name in key.path.split(".")[:-1]:
        inner = section.setdefault(name, {})
        assert isinstance(inner, dict)
        section = inner
    section[key.name] = value


def shared_settings(configuration: Configuration) -> tuple[Setting, ...]:
    """The values on which all nodes should agree, as the nodes tell each other."""
    values = dict(_values_of(configuration))
    # Only whether a node encrypts is compared. e2d 1.6 also tells false for no value.
    values["snapshot.encryption"] = bool(configuration.snapshot.encryption)
    has_copy = configuration.snapshot.copy.file is not None
    return tuple(
        _setting(key, values.get(path, key.default))
        for path, key in KEYS.items()
        if key.shared is not Shared.NO
        and (has_copy or not path.startswith("snapshot.copy.retention."))
    )


def cautious_keys() -> tuple[tuple[Cautious, str], ...]:
    """The keys that rank a node for the backups, from first to last."""
    declared = {path: key.cautious for path, key in KEYS.items()}
    return tuple(
        (cautious, path)
        for cautious in Cautious
        for path, kind in ({BACKUP_KEYS: Cautious.SAME_KEY} | declared).items()
        if kind is cautious and cautious is not Cautious.SLOWER_RESTORE
    )


def agent_settings(configuration: Configuration) -> tuple[Setting, ...]:
    """
    The values that agents tell each other. Any client of etcd may read them, so they
    are digests, and of a secret only that it is set.
    """

    def masked(setting: Setting) -> Setting:
        text = "set" if setting.text.startswith(_SECRET) else setting.text
        digest = sha256(text.encode()).hexdigest()[:8]
        return setting._replace(text=digest) if setting.is_on else setting

    paths = {path for _, path in cautious_keys()}
    return tuple(
        masked(one) for one in shared_settings(configuration) if one.key in paths
    )


def _setting(key: Key[object], value: object) -> Setting:
    # A node without the change log deletes the logs of others.
    keeps_log = key.path == "snapshot.continuous.enabled"
    keeps = value if keeps_log or key.cautious is Cautious.LONGER else 0
    assert isinstance(keeps, int | float)
    return Setting(key.path, _shared_text(key, value), int(keeps))


def _shared_text(key: Key[object], value: object) -> str:
    if value is None or value == ():
        return NOT_SET
    if PATH in (key.kind, getattr(key.kind, "item", None)):  # the paths may differ
        count = len(value) if isinstance(value, tuple) else 1
        return "a file" if count == 1 else f"{count} files"
    written = revealed(key.path, value)
    if isinstance(written, dict):
        written = [f"{name}={text}" for name, text in written.items()]
    if isinstance(written, list):
        written = " ".join(sorted(map(str, written)))
    text = str(written)
    digest = sha256(text.encode(errors="replace")).hexdigest()
    has_query = isinstance(key.kind, StoreUrl) and text != without_query(text)
    if key.shared is Shared.SECRET or has_query:  # a plugin's URL may carry a token
        return f"{_SECRET} ({digest[:SECRET_DIGITS]})"
    if len(text) > MAX_SETTING_TEXT or not (text.isascii() and text.isprintable()):
        return f"a long value ({digest[:16]})"
    return text.lower() if isinstance(written, bool) else text


def declared_key(path: str) -> Key[object] | None:
    """The key to which a path from `changed_keys` belongs, such as ``etcd.env.TZ``."""
    while path and path not in KEYS:
        path = path.rpartition(".")[0]
    return KEYS.get(path)


def changed_keys(before: Configuration, after: Configuration) -> tuple[str, ...]:
    """
    The configuration keys whose values differ between two configurations, spelled as in
    a file: ``compactionInterval``.

    :return: nothing for two configurations that are equal.
    """
    if before == after:
        return ()
    old = _flat(_document(before))
    new = _flat(_document(after))
    changed = {key for key in old | new if old.get(key) != new.get(key)}
    return tuple(sorted(changed))


def _flat(document: Mapping[str, object], above: str = "") -> dict[str, object]:
    found: dict[str, object] = {}
    for name, value in document.items():
        if isinstance(value, Mapping):
            found.update(_flat(value, f"{above}{name}."))
        else:
            found[f"{above}{name}"] = value
    return found
