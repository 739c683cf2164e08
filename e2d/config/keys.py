"""
Declares configuration keys, each once, as an attribute of its section's class.

To add a key, add an attribute to the class of its section in `e2d.config.sections`, or
to `e2d.config.configuration.Configuration`::

    require_snapshot: bool = key(
        "recovery.requireSnapshot",
        Boolean(),
        default=False,
        about="Never found an empty cluster. Advised after the first day.",
    )

Say with ``applies`` whether a reload can change it, and with ``shared`` whether all
nodes should agree on it. Reading, reloading, the comparison of nodes, ``e2d config
show``, the JSON Schema and the reference follow from it; write
``docs/reference/configuration.rst`` anew with ``docs/tools/config_reference.py``. What
must hold between several keys is in `e2d.config.checks`. A row in
``tests/tap/settings_table.py`` shows that the key has its effect.

To add a section, add a class of such attributes, an attribute of that class to the
section above, and a line to `e2d.config.configuration.SECTIONS`.

Note [Two sets of defaults]
    A file without ``apiVersion``, or with ``v1alpha1``, was written for the original
    and keeps its meaning. So where a new default would change what is stored, deleted
    or which members exist, ``v1alpha1`` has a default of its own (``old``), and
    converting a file spells it out. Where the original had no choice because of a
    defect, both versions have the repaired behaviour.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from enum import Enum
from typing import Any, get_args, get_type_hints

from attrs import evolve, field, fields, frozen, has

from e2d.config.kinds import Kind
from e2d.model.summary import Cautious

API_GROUP = "e2d.crit.sh"
ALPHA = f"{API_GROUP}/v1alpha1"
"""The ``apiVersion`` of Go e2d's configuration files."""

BETA = f"{API_GROUP}/v1beta1"
"""The newest ``apiVersion`` of configuration files."""

KIND = "Configuration"
AGENT_KIND = "BackupAgent"
AGENT_KEYS = (
    *("dataDir", "overrideName", "cluster.name", "snapshot", "api", "hooks"),
    *("clientAddr", "caCert", "certs.client", "portable", "acknowledged"),
    *("etcd.auth.user", "etcd.auth.password", "etcd.auth.passwordFile"),
    *("etcd.binary", "etcd.quotaBackendBytes"),
)
"""The configuration keys and whole sections that a backup agent accepts."""


def agent_takes(path: str) -> bool:
    """Whether a backup agent accepts a configuration key, or any key of a section."""
    return any(
        f"{path}.".startswith(f"{taken}.") or taken.startswith(f"{path}.")
        for taken in AGENT_KEYS
    )


class Same(Enum):
    """
    A sentinel: a configuration key has the same default in ``v1alpha1`` files as in
    ``v1beta1``.
    """

    AS_BETA = "as in v1beta1"


class Applies(Enum):
    """When a reload brings a changed value into effect."""

    AT_ONCE = "at once"
    ETCD_START = "when etcd next starts"
    E2D_START = "when e2d next starts"


class Shared(Enum):
    """Whether all nodes should agree on a key, and so tell each other its value."""

    NO = "no"
    YES = "yes"
    SECRET = "secret"  # noqa: S105 - a name
    """The value may hold a secret, so only a digest is told."""


@frozen
class Key[T]:
    """
    The declaration of one configuration key: its path, type, default and help.

    :param path: dotted: ``discovery.initialPeers``.
    :param kind: reads, writes and describes values.
    :param default: in ``v1beta1``.
    :param old: the default in ``v1alpha1``, where that differs.
    :param default_words: the default in words, where its value does not say enough.
    :param old_words: the same for ``old``.
    :param old_kind: reads values in ``v1alpha1`` files, where that differs.
    :param about: what it does, in one or two sentences.
    :param since: the first version that knows the key.
    :param alias: an older name of the last part of the path.
    :param none_word: a word that means "not given".
    :param zero_is_default: 0 and "" count as "not given", as in the original, whose
        language can't tell them apart.
    :param applies: when a change takes effect.
    :param shared: whether one node with another value can harm the cluster.
    :param cautious: of a shared key that only one node acts on, the value that wins.
    :param derived: whether the attribute differs from what the file says; set by
        `derived_key`.
    """

    path: str
    kind: Kind[T]
    default: T
    about: str
    since: str = BETA
    old: T | Same = Same.AS_BETA
    default_words: str = ""
    old_words: str = ""
    old_kind: Kind[T] | None = None
    alias: str = ""
    none_word: str = ""
    zero_is_default: bool = False
    applies: Applies = Applies.E2D_START
    shared: Shared = Shared.NO
    cautious: Cautious | None = None
    derived: bool = False

    def default_for(self, version: str) -> T:
        """This configuration key's default in files of the given ``apiVersion``."""
        if version == ALPHA and not isinstance(self.old, Same):
            return self.old
        return self.default

    def kind_for(self, version: str) -> Kind[T]:
        """This configuration key's value type in files of the given ``apiVersion``."""
        if version == ALPHA:
            return self.old_kind or self.kind
        return self.kind

    @property
    def parent(self) -> str:
        """
        The dotted path of this configuration key's section; "" for a top-level key.
        """
        return self.path.rpartition(".")[0]

    @property
    def name(self) -> str:
        """The last part of this configuration key's dotted path."""
        return self.path.rpartition(".")[2]


_METADATA = "key"


def _as_written[**P, T](make: Callable[P, Key[T]]) -> Callable[P, T]:
    def attribute(*args: P.args, **kwargs: P.kwargs) -> T:
        declared = make(*args, **kwargs)
        return field(default=declared.default, metadata={_METADATA: declared})

    return attribute


def _derived[**P, T](make: Callable[P, Key[T]]) -> Callable[P, Any]:
    def attribute(*args: P.args, **kwargs: P.kwargs) -> object:
        return field(metadata={_METADATA: evolve(make(*args, **kwargs), derived=True)})

    return attribute


key = _as_written(Key)
"""
Declare a configuration key as an attribute of its section's class. The attribute holds
the value given in the file. The arguments are those of `Key`.
"""

derived_key = _derived(Key)
"""
Declare an attribute for a configuration key whose value also depends on other keys, or
on the host.

`e2d.config.building` works it out. The arguments are those of `Key`.
"""


def moved_to(parent: str) -> Callable[[type, list[Any]], list[Any]]:
    """
    Make an attrs ``field_transformer`` that moves a subclass's inherited configuration
    keys into the section ``parent``.
    """

    def moved(key: Key[object]) -> Key[object]:
        return evolve(
            key,
            path=f"{parent}.{key.name}",
            about=f"As `{key.path}`.",
            default_words=key.default_words.replace(key.parent, parent),
            old=Same.AS_BETA,
        )

    return lambda _section, attributes: [
        attribute.evolve(metadata={_METADATA: moved(attribute.metadata[_METADATA])})
        for attribute in attributes
    ]


def keys_of(section: type) -> dict[str, Key[object]]:
    """The configuration keys that a section's class declares, by attribute name."""
    return {
        attribute.name: attribute.metadata[_METADATA]
        for attribute in fields(section)
        if _METADATA in attribute.metadata
    }


def keys_below(section: type) -> Iterator[Key[object]]:
    """Yield the configuration keys of a section's class and of its subsections."""
    yield from keys_of(section).values()
    for below in sections_of(section).values():
        yield from keys_below(below)


def sections_of(section: type) -> dict[str, type]:
    """The classes of a configuration section's subsections, by attribute name."""
    return {
        name: candidate
        for name, hint in get_type_hints(section).items()
        for candidate in (hint, *get_args(hint))  # ``Metrics | None``, too
        if has(candidate) and keys_of(candidate)
    }
