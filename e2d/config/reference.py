"""Describes the configuration keys as a JSON Schema, for editors."""

from __future__ import annotations

from e2d.config.configuration import KEYS, SECTIONS
from e2d.config.keys import (
    AGENT_KIND,
    ALPHA,
    BETA,
    KIND,
    Key,
    agent_takes,
)
from e2d.config.kinds import Written
from e2d.config.settings import ALIASES

_DIALECT = "https://json-schema.org/draft/2020-12/schema"


def schema() -> dict[str, object]:
    """
    The JSON Schema (draft 2020-12) of configuration files of both API versions.

    It describes single values. Rules that involve several keys are checked only when a
    file is loaded. Each key has ``x-unit`` and ``x-since``, and ``x-default-v1alpha1``
    if its default differs in that version.
    """
    head: dict[str, object] = {
        "apiVersion": {"enum": [ALPHA, BETA, "", None], "default": ALPHA},
        "kind": {"enum": [KIND, AGENT_KIND, "", None], "default": KIND},
    }
    root = _schema_of_section("", head)
    root["if"] = {"properties": {"kind": {"const": AGENT_KIND}}, "required": ["kind"]}
    root["then"] = _agent_schema("")
    return {"$schema": _DIALECT, "title": "Configuration of e2d", **root}


def _agent_schema(section: str) -> dict[str, object]:
    """The part of the JSON Schema that forbids the keys that a backup agent rejects."""
    properties: dict[str, object] = {}
    for path in filter(None, (*KEYS, *ALIASES, *SECTIONS)):
        parent, _, name = path.rpartition(".")
        if parent == section:
            properties[name] = _agent_schema(path) if agent_takes(path) else False
    return {"properties": properties} if properties else {}


def _schema_of_section(path: str, head: dict[str, object]) -> dict[str, object]:
    properties: dict[str, object] = dict(head)
    for key in KEYS.values():
        if key.parent == path:
            properties[key.name] = _schema_of_key(key)
    for alias, key in ALIASES.items():
        if key.parent == path:
            name = alias.rpartition(".")[2]
            older = {"deprecated": True, "description": f"Older name of `{key.name}`."}
            properties[name] = {**_schema_of_key(key), **older}
    for inner, about in SECTIONS.items():
        if inner and inner.rpartition(".")[0] == path:
            nested = _schema_of_section(inner, {})
            nested["type"] = ["object", "null"]
            nested["description"] = about
            properties[inner.rpartition(".")[2]] = nested
    return {
        "type": "object",
        "properties": properties,
        "additionalProperties": False,
    }


def _schema_of_key(key: Key[object]) -> dict[str, object]:
    choices: list[dict[str, object]] = [key.kind.schema(), {"type": "null"}]
    if key.none_word:
        choices.append({"const": key.none_word})
    if key.zero_is_default:
        choices.append({"enum": ["", 0]})
    key_schema: dict[str, object] = {"description": key.about, "anyOf": choices}
    default = written_default(key, BETA)
    old = written_default(key, ALPHA)
    if default is not None:
        key_schema["default"] = default
    if old != default:
        key_schema["x-default-v1alpha1"] = old if old is not None else key.old_words
    if key.kind.unit:
        key_schema["x-unit"] = key.kind.unit
    key_schema["x-since"] = key.since.rpartition("/")[2]
    return key_schema


def written_default(key: Key[object], version: str) -> Written | None:
    """
    A configuration key's default, in the form in which a file would give it.

    :return: None if there is no default value to write, or it is an empty list.
    """
    value = key.default_for(version)
    if value is None:
        return key.none_word or None
    if value == ():
        return None
    return key.kind.write(value)
