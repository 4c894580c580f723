"""Mirroring of a connector's SQLite tables in the state that brokers on Kafka share.

Each row is one entry. Its key is the JSON array of the table's name and the row's primary key, and its value is the
JSON object of the other columns. Temporary triggers note the rows that a transaction changes.
"""
# ruff: noqa: S608 - the names of tables and columns come from the connectors' own schemas

from __future__ import annotations

import base64
import json
import sqlite3
from collections.abc import Mapping
from typing import Any

from triplewire.broker.runtime.shared_state import StateChanges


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
        for table in self._columns:
            self._database.execute(f"DELETE FROM {table}")
        for entry_key, text in entries.items():
            (table, row_key), row = json.loads(entry_key), json.loads(text)
            columns = self._columns[table]
            self._database.execute(
                f"INSERT INTO {table} ({', '.join(columns)}) VALUES ({', '.join('?' * len(columns))})",
                (row_key, *(_decode_value(row.get(column)) for column in columns[1:])),
            )


def _encode_blob(value: bytes) -> dict[str, str]:
    return {"base64": base64.b64encode(value).decode()}


def _decode_value(value: Any) -> Any:
    return base64.b64decode(value["base64"]) if isinstance(value, dict) else value
