"""The comparison of a new definition with its history's file and with the dataset, which changes neither."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from triplewire.broker.errors import InvalidSetting, RequestError, StoreError
from triplewire.broker.history.definition import HistoryDefinition
from triplewire.broker.history.meaning import Meaning
from triplewire.broker.history.storage.schema import check_format, connect_for_reading
from triplewire.broker.runtime.sqlite import translate_sqlite_errors
from triplewire.broker.store.embedded import EmbeddedStore

from .row_scan import count_rows

_MIN_SUSPICIOUS_ROW_COUNT = 10_000


class FileSummary(NamedTuple):
    """The fingerprint of a history's file, and the number of terms in its keys, or None if it has no key."""

    fingerprint: str = ""
    key_column_count: int | None = None


class Findings(NamedTuple):
    """The signs of a mistake in a query. A `danger` can store false points, so it needs a confirmation.

    The `warning` is that the query has lost its rows.
    """

    danger: str = ""
    warning: str = ""


def check_file(definition: HistoryDefinition, path: Path) -> FileSummary:
    """Read a history's file, which may be in use or missing.

    Raises:
        InvalidSetting: The stored keys have another number of columns than the definition's.
        StoreError: The file is damaged, or is no history.
    """
    if not path.exists():
        return FileSummary()
    with translate_sqlite_errors(StoreError, str(path)), contextlib.closing(connect_for_reading(path)) as connection:
        if connection.execute("SELECT 1 FROM sqlite_master").fetchone() is None:
            return FileSummary()
        check_format(connection, path)
        fingerprint, key = connection.execute("SELECT definition, (SELECT key FROM series) FROM state").fetchone()
    column_count = None if key is None else key.count("\t") + 1
    if column_count not in {None, len(definition.key_indexes)}:
        raise InvalidSetting(
            f"history.{definition.name}.key",
            f"the keys in {path} have {column_count} columns; rename the history, or delete that file",
        )
    return FileSummary(fingerprint, column_count)


def check_key_names(definition: HistoryDefinition, file: FileSummary) -> None:
    """Raise `InvalidSetting` if a file has points whose key variables differ from those of the definition."""
    meaning = Meaning.from_fingerprint(file.fingerprint)
    if file.key_column_count is not None and meaning is not None and meaning.key != definition.key_variables:
        raise InvalidSetting(
            f"history.{definition.name}.key",
            f"the stored points have the key {', '.join(meaning.key)}, but an input's readings need "
            f"{', '.join(definition.key_variables)}; give that input's `history` a new name",
        )


def check_query(definition: HistoryDefinition, store: EmbeddedStore) -> None:
    """Raise `InvalidSetting` if a history's query cannot be evaluated."""
    try:  # on no graph at all, Oxigraph only checks the query, as for functions that it lacks
        with store.store_lock:
            store.queries.scan_query(replace(definition.query, readable_graphs=frozenset()), lambda _: None)
    except RequestError as error:
        raise InvalidSetting(f"history.{definition.name}.query", error.description) from error


def inspect_rows(
    definition: HistoryDefinition, file: FileSummary, store: EmbeddedStore, check_canceled: Callable[[], None]
) -> Findings:
    """Look for signs that a new or changed query has a typo. Raise `BrokerError` if the query fails."""
    setting = f"history.{definition.name}.query"
    if definition.is_cross_product():
        return Findings(f"{setting} has patterns that no variable links, and records every combination of their rows")
    max_count = max(store.dataset.deleted_quad_tracker.current_quad_count + 1, _MIN_SUSPICIOUS_ROW_COUNT)
    count = count_rows(store, definition.query, max_count, check_canceled)
    if count == max_count:
        return Findings(f"{setting} has more rows than the dataset has triples, and records them all")
    if not count and file.key_column_count is not None:
        return Findings(warning=f"{setting} has no rows, although the history has points; check its spelling")
    return Findings()
