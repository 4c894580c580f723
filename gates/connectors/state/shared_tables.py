"""Mirroring of a connector's SQLite tables in the state that brokers on Kafka share.

Each row is one entry. Its key is the JSON array of the table's name and the row's primary key, and its value is the
JSON object of the other columns. Temporary triggers note the rows that a transaction changes.

The tables that were added after version 0.3.0 have a second namespace, under which existing topics have their entries.
"""
# ruff: noqa: S608 - the names of tables and columns come from the connectors' own schemas

from __future__ import annotations

import base64
import json
import sqlite3
from collections.abc import Mapping
from typing import Any

from triplewire.broker.model.shared_state import SharedState, StateChanges

_NEWER_ENTRY_PREFIXES = ('["set_aside', '["losses"', '["positions"', '["seen_values"')


class ConnectorSession:
    """The `StateSession` of a connector, which spans its two namespaces.

    Only the changes to one of the namespaces are committed atomically.
    """

    def __init__(self, shared_state: SharedState, namespace: str) -> None:
        self._main = shared_state.open_session(namespace)
        self._newer = shared_state.open_session(f"{namespace}/set-aside")
        self.initial_entries: Mapping[str, str] = {**self._main.initial_entries, **self._newer.initial_entries}

    def put(self, changes: StateChanges) -> None:
        """Queue changes, each in the namespace of its table."""
        newer = {key: value for key, value in changes.items() if key.startswith(_NEWER_ENTRY_PREFIXES)}
        self._main.put({key: value for key, value in changes.items() if key not in newer})
        self._newer.put(newer)

    async def flush(self) -> None:
        """Wait until the queued changes are committed. Raise `Overloaded` if this broker is no longer the writer."""
        await self._main.flush()  # one commit takes the changes of all namespaces


class SharedTables:
    """A tracker of the changed rows in all tables of a database. Create and use it inside transactions."""

    def __init__(self, database: sqlite3.Connection, entries: Mapping[str, str]) -> None:
        """Replace the rows with `entries`. If there are no entries yet, the existing rows count as changed instead."""
        self._database = database
        self._columns: dict[str, list[str]] = {}  # by table, with the key first
        tables = "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%'"
        for (table,) in database.execute(tables).fetchall():
            columns = database.execute("SELECT name, pk FROM pragma_table_info(?)", (table,)).fetchall()
            key = next((name for name, is_key in columns if is_key), "rowid")
            self._columns[table] = [key, *(name for name, _ in columns if name != key)]
        if entries:
            self._load(entries)
        database.execute("PRAGMA recursive_triggers = ON")  # for the rows that INSERT OR REPLACE deletes
        database.execute("CREATE TEMP TABLE changed (name, key)")
        for table, (key, *_) in self._columns.items():
            for event, row in (("INSERT", "new"), ("UPDATE", "new"), ("DELETE", "old")):
                database.execute(
                    f"CREATE TEMP TRIGGER {table}_{event} AFTER {event} ON {table} "
                    f"BEGIN INSERT INTO changed VALUES ('{table}', {row}.{key}); END"
                )
            if not entries:
                database.execute(f"INSERT INTO changed SELECT '{table}', {key} FROM {table}")

    def take_changes(self) -> StateChanges:
        """Return the entries of the rows that have changed since the last call."""
        changes: dict[str, str | None] = {}
        for table, (key, *columns) in self._columns.items():
            rows = self._database.execute(
                f"SELECT c.key, t.{key} IS NULL, {', '.join(f't.{column}' for column in columns)} "
                f"FROM (SELECT DISTINCT key FROM changed WHERE name = ?) c LEFT JOIN {table} t ON t.{key} = c.key",
                (table,),
            )
            for row_key, is_deleted, *values in rows:
                row = dict(zip(columns, values, strict=True))
                changes[json.dumps([table, row_key])] = None if is_deleted else json.dumps(row, default=_encode_blob)
        self._database.execute("DELETE FROM changed")
        return changes

    def _load(self, entries: Mapping[str, str]) -> None:
        rows_by_table: dict[str, list[tuple[Any, ...]]] = {table: [] for table in self._columns}
        for entry_key, text in entries.items():
            table, row_key = json.loads(entry_key)
            if table in self._columns:  # a later version may have more tables
                row = json.loads(text)
                values = (_decode_value(row.get(column)) for column in self._columns[table][1:])
                rows_by_table[table].append((row_key, *values))
        for table, columns in self._columns.items():
            self._database.execute(f"DELETE FROM {table}")
            self._database.executemany(
                f"INSERT INTO {table} ({', '.join(columns)}) VALUES ({', '.join('?' * len(columns))})",
                rows_by_table[table],
            )


def _encode_blob(value: bytes) -> dict[str, str]:
    return {"base64": base64.b64encode(value).decode()}


def _decode_value(value: Any) -> Any:
    return base64.b64decode(value["base64"]) if isinstance(value, dict) else value
