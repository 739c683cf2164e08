"""What a model says about its fields in ``Annotated``, with or without a call."""

from __future__ import annotations

from attrs import frozen


class Marker:
    """The base of the markers."""


@frozen(kw_only=True)
class PrimaryKey(Marker):
    """
    The field that identifies a row.

    :param auto: whether an insert replaces 0 or None by a new, greater number.
    """

    auto: bool = False


class Index(Marker):
    """Queries find rows by this field without reading the others."""


class Unique(Marker):
    """An index in which no two rows have the same value, except None."""


class Required(Marker):
    """The value is neither None nor empty. 0 and False are values."""


class Encrypted(Marker):
    """Etcd gets only the ciphertext of the value, and in an index its keyed hash."""


def as_marker(given: object) -> Marker | None:
    """The marker that an object or a class stands for, if any."""
    if isinstance(given, type) and issubclass(given, Marker):
        return given()
    return given if isinstance(given, Marker) else None
