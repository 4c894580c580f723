"""The migrations of an on-disk store that an earlier version has written.

Up to pyoxigraph 0.5.13, the `xsd:gMonthDay` of 29 February was stored as text, and later versions look for a value. A
store can list a quad with the old encoding, but can neither find nor delete it. So its quads are copied into new files.

Up to Triplewire 1.2.0, a store did not record whether it has long numbers. So it is scanned for them once. Up to
2.1.0, the same holds for the geometries whose spatial functions need a guard.
"""

from __future__ import annotations

import logging
from pathlib import Path

from pyoxigraph import Quad

from triplewire.broker.dataset.directory.own_files import LOADING_FOLDER, check_store_folder, move_store, remove_store
from triplewire.broker.runtime.progress import log_progress
from triplewire.broker.sparql.geometry.stored import find_geometry_kinds
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.values.namespaces import XSD

from .store_files import open_store, read_journal_position

log = logging.getLogger("triplewire.broker.dataset")


def open_migrated_store(directory: Path) -> OxigraphStore:
    """Open the store of a data directory, and migrate it if necessary. Do this before any record is replayed.

    Raises:
        StoreError, OSError: The store can't be opened or copied.
    """
    path, draft = directory / "store", directory / LOADING_FOLDER
    position = read_journal_position(directory)
    store = open_store(path)
    if position is None or not position.knows_long_numbers:
        with log_progress("checking the numbers of the store"):
            store.find_long_numbers()
    if position is None or not position.knows_geometries:
        with log_progress("checking the geometries of the store"):
            find_geometry_kinds(store)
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


def _has_outdated_literals(store: OxigraphStore) -> bool:
    rows = store.query(
        "SELECT ?s ?p ?o ?g { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } "
        f"FILTER(isTRIPLE(?o) || DATATYPE(?o) = <{XSD}gMonthDay>) }}"
    )
    assert isinstance(rows, Solutions)
    return any(Quad(*row) not in store for row in rows)


def _copy_store(store: OxigraphStore, path: Path) -> None:
    copy = open_store(path)
    copy.bulk_extend(store)
    for graph in store.named_graphs():
        copy.add_graph(graph)
    copy.flush()
