"""
A connection's cached state of a table, and the checks that it is still up to date.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import define, field

from e2d.e2db.errors import Conflict, Error, SchemaError
from e2d.e2db.kv.client import Client
from e2d.e2db.kv.ranges import prefixed, single
from e2d.e2db.kv.restores import Seen
from e2d.e2db.kv.stm import Entry, Expectation
from e2d.e2db.models.layout import Layout, TableKeys
from e2d.e2db.models.model import Model
from e2d.e2db.models.schema import RowFormat, Schema
from e2d.e2db.tables.numbering import least_key
from e2d.rpc import methods


def not_migrating(keys: TableKeys) -> Expectation:
    """The commit condition that nobody holds or awaits a table's migration lock."""
    return Expectation(
        prefixed(keys.migration),
        0,
        lambda: Conflict(
            f"table {keys.name} is being migrated: write when that is done"
        ),
    )


@define(eq=False)
class TableState:
    """
    A table as the program declares it, with the connection's cached copy of its stored
    schema.

    :param encryption_keys: the keys for the rows. The first is used when the table is
        created or migrated.
    :ivar last_id: the greatest automatic primary key that this connection has stored,
        and when.
    """

    client: Client
    keys: TableKeys
    model: Model
    version: int
    encryption_keys: Sequence[bytes] = field(repr=False)
    last_id: tuple[int, Seen] = field(default=(0, Seen()), init=False)
    _restores: int = field(default=0, init=False)
    _layout: Layout | None = field(default=None, init=False)
    _was_stored: bool = field(default=False, init=False)

    async def layout(self) -> Layout:
        """
        The mapping of the table's rows to etcd keys under its current schema, cached if
        possible.
        """
        layout = self._layout
        if layout is None or self._restores != self.client.restores.count:
            self._layout = layout = self.layout_of(await self.read_schema())
            self._restores = self.client.restores.count
            if self.model.primary.auto:
                await least_key(self.client)  # so that no insert has to ask
        return layout

    def layout_of(self, stored: Entry) -> Layout:
        """
        Build the mapping of rows to etcd keys for a table's stored schema, which must
        match this program's model.
        """
        schema = Schema.decode(self.keys.name, stored.value)
        schema.check(self.keys.name, self.model, self.version)
        return Layout(
            self.keys, self.model, schema, stored.mod_revision, self.row_format(schema)
        )

    def row_format(self, schema: Schema) -> RowFormat:
        """
        The serializer for this table's rows under the given schema, which may be an old
        one.
        """
        return RowFormat(self.keys.name, schema, self.encryption_keys)

    def new_schema(self) -> Schema:
        """
        Make a schema for this table with a new random ``generation``: the ID in its
        rows' keys, not the cluster's generation.
        """
        generation = self.client.random.randbytes(6).hex()
        return Schema.of(self.model, self.version, generation, self.encryption_keys)

    async def read_schema(self) -> Entry:
        """Read the table's schema entry. The first call creates a missing table."""
        key = self.keys.schema
        found = (await self.client.call(methods.RANGE, {"key": key})).kvs
        if not found and self._was_stored:
            raise self.dropped()
        stored: Entry = (
            found[0]
            if found
            else await self.client.create(key, self.new_schema().encode())
        )
        self._was_stored = True
        return stored

    def dropped(self) -> Error:
        """The error to raise when this table turns out to have been dropped."""
        return SchemaError(
            f"table {self.keys.name} was dropped: db.table() creates it again"
        )

    def forget(self) -> None:
        """
        Drop the table's cached schema, so that it is read from etcd at the next use.
        """
        self._layout = None
        self.last_id = (0, Seen())

    def outdated(self) -> Error:
        """Forget the cached schema, and return the conflict that causes a retry."""
        self.forget()
        return Conflict(
            f"the schema or the key of table {self.keys.name} has changed: begin again"
        )

    def is_current(self, layout: Layout) -> Expectation:
        """The commit condition that the table still has the schema of this layout."""
        return Expectation(single(self.keys.schema), layout.revision, self.outdated)

    def writable(self, layout: Layout) -> tuple[Expectation, ...]:
        """
        The commit conditions that the table's schema is unchanged, and that no
        migration is running.
        """
        return (
            self.is_current(layout),
            not_migrating(self.keys),
        )
