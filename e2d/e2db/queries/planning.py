"""
Chooses the etcd keys that a query reads, by a fixed ranking of the ways to find rows.
It uses no statistics about the data.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import IntEnum
from typing import NamedTuple

from attrs import frozen

from e2d.e2db.kv.ranges import Range, Ranges, intersection, prefixed, union
from e2d.e2db.models.layout import Layout
from e2d.e2db.models.model import Field
from e2d.e2db.models.ordering import NONE, TERMINATOR
from e2d.e2db.models.results import also_dataclass
from e2d.e2db.queries.conditions import All, AnyOf, Condition, InRanges, Order


class Rank(IntEnum):
    """Ranks the ways to run a query by how many rows they may read. Lowest is best."""

    UNIQUE_VALUES = 1
    VALUES = 2
    RANGES = 3
    EVERYTHING = 4


class Access(NamedTuple):
    """
    A way to run a query: the index ranges that contain all matching rows.

    It is ``exact`` if they hold no other rows.
    """

    fields: tuple[Field, ...]
    ranges: Ranges
    rank: Rank
    exact: bool

    def has_order(self, order: Sequence[Order], primary: Field) -> bool:
        """
        Whether reading these index ranges, forwards or backwards, yields the rows in
        the given sort order.
        """
        if not order:
            return True
        wanted = [term.field for term in order]
        if (
            len(self.fields) > 1
            or len({term.descending for term in order}) > 1
            or any(field.encrypted for field in wanted)
        ):
            return False
        if wanted == [primary] and self.rank <= Rank.VALUES and len(self.ranges) == 1:
            return True
        return wanted in ([*self.fields], [*self.fields, primary])


@also_dataclass
@frozen(kw_only=True)
class Plan:
    """
    How a query runs. Its ``str`` is a line for people.

    :param indexes: the fields whose indexes are used, the primary key included.
    :param filters: whether rows are read that may not match.
    :param sorts: whether the program may have to read all matching rows, and sort them.
    """

    table: str
    indexes: tuple[str, ...]
    filters: bool
    sorts: bool

    def __str__(self) -> str:
        used = " and ".join(f"index {self.table}.{name}" for name in self.indexes)
        steps = [used or f"full scan of {self.table}"]
        if self.filters:
            steps.append("filter")
        if self.sorts:
            steps.append("sort")
        return ", then ".join(steps)


def choose_access(layout: Layout, condition: All, order: Sequence[Order]) -> Access:
    """Choose the best index ranges to read for a query, or else a full scan."""
    found = _access(layout, condition, order)
    if found is not None:
        return found
    primary = layout.model.primary

    def everything(field: Field) -> Access:
        return Access(
            (field,),
            [prefixed(layout.prefixes[field])],
            Rank.EVERYTHING,
            not condition.parts,
        )

    if (
        order
        and order[0].field.indexed
        and everything(order[0].field).has_order(order, primary)
    ):
        return everything(order[0].field)
    return everything(primary)


def access_in_order(
    layout: Layout, condition: All, order: Sequence[Order]
) -> Access | None:
    """Choose index ranges that have a query's rows in its order, among other rows."""
    bounds = [
        part
        for part in condition.parts
        if isinstance(part, InRanges) and part.field == order[0].field
    ]
    access = choose_access(layout, All(bounds), order)._replace(exact=False)
    return access if access.has_order(order, layout.model.primary) else None


def explain(layout: Layout, condition: All, order: Sequence[Order]) -> Plan:
    """Describe how a query would run: its indexes, and whether it filters or sorts."""
    access = choose_access(layout, condition, order)
    sorts = not access.has_order(order, layout.model.primary)
    is_full_scan = access.rank is Rank.EVERYTHING and (sorts or not order)
    indexes = () if is_full_scan else tuple(field.name for field in access.fields)
    return Plan(
        table=layout.keys.name, indexes=indexes, filters=not access.exact, sorts=sorts
    )


def _access(
    layout: Layout, condition: Condition, order: Sequence[Order]
) -> Access | None:
    if isinstance(condition, InRanges):
        return _by_index(layout, condition)
    if not isinstance(condition, All | AnyOf):
        return None
    parts = [_access(layout, part, order) for part in condition.parts]
    if len(parts) == 1:
        return parts[0]
    found = [part for part in parts if part is not None]
    if not found:
        return None
    if isinstance(condition, AnyOf):
        return _union(found) if len(found) == len(parts) else None
    candidates = _intersections(found)
    best = min(
        candidates,
        key=lambda access: (
            access.rank,
            not access.has_order(order, layout.model.primary),
        ),
    )
    return best._replace(
        exact=best.exact and len(candidates) == 1 and len(found) == len(parts)
    )


def _is_one_value(keys: Range) -> bool:
    return keys[0].endswith(TERMINATOR) and keys == prefixed(keys[0])


def _by_index(layout: Layout, condition: InRanges) -> Access | None:
    field = condition.field
    ranges = condition.ranges
    are_values = all(map(_is_one_value, ranges))
    if not field.indexed or (field.encrypted and not are_values):
        return None
    rank = Rank.VALUES if are_values else Rank.RANGES
    if are_values and field.unique and not (ranges and ranges[0][0] == NONE):
        rank = Rank.UNIQUE_VALUES
    if field.encrypted:
        ranges = sorted(prefixed(layout.key_part(field, value)) for value, _ in ranges)
    prefix = layout.prefixes[field]
    return Access(
        (field,),
        [(prefix + start, prefix + end) for start, end in ranges],
        rank,
        exact=True,
    )


def _union(parts: Sequence[Access]) -> Access:
    return Access(
        tuple(dict.fromkeys(field for part in parts for field in part.fields)),
        union(keys for part in parts for keys in part.ranges),
        max(part.rank for part in parts),
        all(part.exact for part in parts),
    )


def _intersections(parts: Sequence[Access]) -> list[Access]:
    """
    Merge the candidate ways to run a query that read the same single index, by
    intersecting their key ranges.
    """
    merged: dict[object, Access] = {}
    for place, part in enumerate(parts):
        name = part.fields if len(part.fields) == 1 else place
        other = merged.get(name)
        merged[name] = (
            part
            if other is None
            else Access(
                part.fields,
                intersection(part.ranges, other.ranges),
                min(part.rank, other.rank),
                part.exact and other.exact,
            )
        )
    return list(merged.values())
