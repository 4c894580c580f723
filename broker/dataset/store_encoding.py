"""The migration of an on-disk store that pyoxigraph 0.5.13 or an earlier version has written.

Those versions stored the `xsd:gMonthDay` of 29 February as text, and later ones look for a value. A store can list a
quad with the old encoding, but can neither find nor delete it. So its quads are copied into new files.
"""

from __future__ import annotations

import logging
from pathlib import Path

from pyoxigraph import Quad, QuerySolutions, Store

from triplewire.broker.values.namespaces import XSD

from .own_files import LOADING_FOLDER, check_store_folder, move_store, remove_store
from .store_files import open_store, read_journal_position

log = logging.getLogger("triplewire.broker.dataset")


def open_migrated_store(directory: Path) -> Store:
    """Open the store of a data directory, and migrate it if necessary. Do this before any record is replayed.

    Raises:
        StoreError, OSError: The store can't be opened or copied.
    """
    path, draft = directory / "store", directory / LOADING_FOLDER
    position = read_journal_position(directory)
    store = open_store(path)
    if (position is not None and position.current_encoding) or not _has_outdated_literals(store):
        return store
    log.info("store at %s has literals in an outdated encoding; copying it", path)
    check_store_folder(draft)
    try:
        _copy_store(store, draft)
        del store  # closes the files
        move_store(draft, path)
    finally:
        remove_store(draft)
    return open_store(path)


def _has_outdated_literals(store: Store) -> bool:
    rows = store.query(
        "SELECT * { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } "
        f"FILTER(isTRIPLE(?o) || DATATYPE(?o) = <{XSD}gMonthDay>) }}"
    )
    assert isinstance(rows, QuerySolutions)
    return any(Quad(row["s"], row["p"], row["o"], row["g"]) not in store for row in rows)


def _copy_store(store: Store, path: Path) -> None:
    copy = open_store(path)
    copy.bulk_extend(store)
    for graph in store.named_graphs():
        copy.add_graph(graph)
    copy.flush()
