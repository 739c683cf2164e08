"""The tables that a connection has opened."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import define, field

from e2d.e2db.errors import UsageError
from e2d.e2db.kv.client import Client
from e2d.e2db.models.layout import TableKeys
from e2d.e2db.models.model import Model
from e2d.e2db.tables.state import TableState


@define(eq=False)
class Catalog:
    """Lets a transaction find a table by its model alone."""

    _client: Client
    _encryption_keys: Sequence[bytes] = field(repr=False)
    _tables: dict[tuple[type, str], TableState] = field(factory=dict, init=False)

    def declare(
        self, kind: type, name: str | None, version: int, *, encrypted: bool
    ) -> TableState:
        """Make the local state for a model's table, without contacting etcd."""
        model = Model(kind, encrypted=encrypted)
        keys = TableKeys(self._client.prefix, model.name if name is None else name)
        return TableState(self._client, keys, model, version, self._encryption_keys)

    def add(self, state: TableState) -> None:
        """
        Register an opened table, so that transactions can find it by its model class.
        """
        self._tables[state.model.kind, state.keys.name] = state

    def find(self, kind: type) -> TableState:
        """
        The opened table of a model class, or else a table with the default options.

        :raises UsageError: the class is the model of a table of another name, so the
            program may take one table for two.
        """
        found = [
            table for table in list(self._tables.values()) if table.model.kind is kind
        ]
        if len(found) > 1:
            raise UsageError(
                f"{kind.__name__} is the model of several tables: give tx.table() the"
                " table itself"
            )
        if found:
            [state] = found
            if state.keys.name != state.model.name:
                raise UsageError(
                    f"{kind.__name__} is the model of table {state.keys.name}, which"
                    " has another name: give tx.table() the table itself"
                )
            return state
        state = self.declare(kind, name=None, version=1, encrypted=False)
        self.add(state)
        return state
