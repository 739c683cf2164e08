"""
The reference page of the configuration keys.

``python -m docs.tools.config_reference > docs/reference/configuration.rst`` writes the
page anew.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator

from e2d.config.configuration import KEYS, SECTIONS
from e2d.config.etcd_flags import OWNED_FLAGS
from e2d.config.keys import (
    AGENT_KEYS,
    ALPHA,
    BETA,
    Applies,
    Key,
    Shared,
)
from e2d.config.quantities import Duration
from e2d.config.reference import written_default
from e2d.config.secret import Secret

_INTRODUCTION = f"""\
Configuration
=============

.. This file is generated:
   ``python -m docs.tools.config_reference > docs/reference/configuration.rst``

e2d reads one YAML file: ``-c FILE``, ``-c -`` for standard input, or else
``config.yaml`` in the working directory. Without a file, it runs a single node on
loopback. ``e2d config check`` lists up to 100 errors, and ``e2d config schema`` prints
a JSON Schema. ``e2d config show`` prints the effective values without secrets; its
``--json`` shows an unset ``snapshot.interval`` as ``1m``.

Commands fall back to ``/etc/e2d/e2d.yaml``, except for ``e2d run``, ``certs init`` and
``generate``, and ``snapshot restore``, ``prune`` and ``rekey``. Most only warn of
errors in keys that they do not use. An unknown key stops those that write certificates
or change the store.

A change takes effect when e2d next starts, unless the key's entry says that a reload is
enough. Nodes compare the keys that are marked as shared, and ``e2d status --full``
names :doc:`those that differ </runbook/E2D-W78>`.

.. code-block:: yaml

   apiVersion: e2d.crit.sh/v1beta1
   kind: Configuration
   requiredClusterSize: 3
   discovery:
     initialPeers: ["10.0.2.15:7980", "10.0.2.17:7980"]

Versions
--------

``apiVersion`` is ``e2d.crit.sh/v1beta1``, or ``e2d.crit.sh/v1alpha1`` for files of
:doc:`Go e2d </guide/migrating/from-the-original>`; without it, a file is v1alpha1.
Every key may be used in both, and is new in v1beta1 unless noted. A v1alpha1 file keeps
the old default where the new one would change data or membership.

A file with ``kind: BackupAgent`` is v1beta1, needs ``snapshot.file``, and takes only
{", ".join(f"``{path}``" for path in AGENT_KEYS)}.
Its ``clientAddr`` is the ``host:port`` of one member, by default ``127.0.0.1:2379``.
``certs.client`` has no default, and ``dataDir`` holds none of etcd's data.
``etcd.binary`` runs drills, and ``etcd.quotaBackendBytes`` states etcd's quota.

Values
------

*Durations*, such as ``1h30m`` or ``1.5s``, have the units ns, us, ms, s, m, h and d.
*Sizes* are bytes, or have a unit: ``1.5GiB``, ``2G``. An *endpoint* is ``host:port`` or
a mapping of ``host``, ``port`` and ``advertise``, the host (or ``host:port``) that
others connect to; an IPv6 address needs brackets. For ``0.0.0.0`` or ``::``
without ``advertise``, e2d listens on one :doc:`address of this host
</reference/network/addresses>`, and advertises it. Numbers and booleans may be quoted.
A value of ``null`` counts as not given; so do ``0`` and an empty text for the keys that
Go e2d has.

Anchors, aliases and merge keys (``<<``) work. A file is UTF-8, UTF-16 or UTF-32. It may
have 1 MiB and 10,000 values. Only its first document that holds something is read.
After 100 errors, an unknown key gets no suggestion, and stops every command.
Files that it names cannot be pipes or devices; those of ``-c`` and ``--key`` can.
"""

_FLAGS = """\
Flags of etcd that are refused
------------------------------

``etcd.extraArgs`` takes any other flag of etcd.

.. list-table::
   :header-rows: 1

   * - flag
     - instead, or why
"""


def reference() -> str:
    """The manual's configuration reference, in reStructuredText."""
    parts = [_INTRODUCTION]
    for path, about in SECTIONS.items():
        keys = [key for key in KEYS.values() if key.parent == path]
        if keys:
            parts.append(_section(path, about, keys))
    parts.append(_FLAGS + "".join(_flag_rows()))
    return "\n".join(parts)


def _flag_rows() -> Iterator[str]:
    flags_by_reason: dict[str, list[str]] = {}
    for flag, reason in OWNED_FLAGS.items():
        flags_by_reason.setdefault(reason, []).append(f"``--{flag}``")
    for reason, flags in flags_by_reason.items():
        yield f"   * - {', '.join(flags)}\n     - {_rst(reason)}\n"


def _section(path: str, about: str, keys: list[Key[object]]) -> str:
    title = f"``{path}``" if path else "The node"
    lines = [title, "-" * len(title), ""]
    if path:
        lines += [_rst(about), ""]
    for key in keys:
        lines += [*_entry(key), ""]
    return "\n".join(lines)


def _entry(key: Key[object]) -> Iterator[str]:
    yield f"``{key.path}``"
    yield f"   {_rst(key.about)}"
    yield ""
    is_duration = isinstance(key.kind, Duration)  # the introduction explains these
    yield f"   :value: {'a duration' if is_duration else _rst(key.kind.words)}"
    yield f"   :default: {_rst(_default_text(key, BETA))}"
    old = _default_text(key, ALPHA)
    if old != _default_text(key, BETA):
        yield f"   :default in v1alpha1: {_rst(old)}"
    if key.applies is not Applies.E2D_START:
        yield f"   :after a reload: {key.applies.value}"
    if key.shared is not Shared.NO:
        yield "   :shared: yes"
    yield from _rare_facts(key)


def _rare_facts(key: Key[object]) -> Iterator[str]:
    if key.kind.unit and not isinstance(key.kind, Duration):
        yield f"   :unit: {key.kind.unit}"
    if key.none_word:
        yield f"   :not given: ``{key.none_word}``"
    if key.alias:
        yield f"   :also: ``{key.parent}.{key.alias}``".replace("``.", "``")
    if key.since != BETA:
        yield f"   :since: {key.since.rpartition('/')[2]}"


def _rst(text: str) -> str:
    return text.replace("`", "``")


def _default_text(key: Key[object], version: str) -> str:
    """A key's default for the manual: a value in back quotes, or a description."""
    value = written_default(key, version)
    differs = key.default_for(version) != key.default_for(BETA)
    words = key.old_words if differs else key.default_words
    if words:
        return words
    if value is None:
        return "none"
    assert not isinstance(value, Secret)
    shown = str(value).lower() if isinstance(value, bool) else str(value)
    return f"`{shown}`"


if __name__ == "__main__":
    sys.stdout.write(reference())
