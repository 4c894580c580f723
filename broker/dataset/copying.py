"""A copy of an Oxigraph store in memory, as it was when the copying began, without what is dead in it.

Blank nodes keep their labels.  Oxigraph's dump and its loader work without Python's lock for nearly all of the time,
so the broker goes on beside it.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import IO

import pyoxigraph
from pyoxigraph import BlankNode, NamedNode, RdfFormat

from triplewire.broker.errors import StoreError
from triplewire.broker.journal.quad_lines import by_blank_nodes, load_labeled, load_plain
from triplewire.broker.model import QuadDelta

from .delta_writer import write_delta

# Loaded at once: each load is a transaction, small enough that its log does not matter.
_BLOCK_BYTES = 4 * 1024 * 1024


def copy_of(store: pyoxigraph.Store, check: Callable[[], None]) -> pyoxigraph.Store:
    """The copy.  `check` is called now and then, and stops the copying by raising.

    Raises:
        StoreError: Oxigraph failed.
    """
    with _loading(check) as loader:
        graphs = list(store.named_graphs())
        store.dump(loader, format=RdfFormat.N_QUADS)  # type: ignore[arg-type]  # write() and flush() are enough
        return loader.finish(graphs)


def copy_from(
    file: IO[bytes], graphs: Iterable[NamedNode | BlankNode], check: Callable[[], None]
) -> pyoxigraph.Store:
    """A store with the quads of a file of N-Quads, blank nodes by their labels, and these graphs.

    Raises:
        StoreError: Oxigraph failed.
    """
    with _loading(check) as loader:
        shutil.copyfileobj(file, loader, _BLOCK_BYTES)
        return loader.finish(graphs)


@contextmanager
def _loading(check: Callable[[], None]) -> Iterator[_Loader]:
    try:
        yield _Loader(check)
    except (OSError, RuntimeError, SyntaxError, ValueError) as error:
        raise StoreError(f"the store could not be copied: {error!s:.300}") from error


def bring_forward(store: pyoxigraph.Store, deltas: Iterable[QuadDelta]) -> int:
    """Carry out changes in a store that nobody else has yet; how many quads came, less those that went.

    Raises:
        StoreError: Oxigraph failed.
    """
    more = 0
    for delta in deltas:
        write_delta(store, delta)
        more += len(delta.inserted) - len(delta.deleted)
    return more


def difference(old: pyoxigraph.Store, new: pyoxigraph.Store) -> QuadDelta:
    """What makes the old one be the new one."""
    inserted = frozenset(quad for quad in new if quad not in old)
    deleted = frozenset(quad for quad in old if quad not in new)
    before, after = set(old.named_graphs()), set(new.named_graphs())
    created = after - before - {quad.graph_name for quad in inserted}
    return QuadDelta(inserted, deleted, frozenset(created), frozenset(before - after))  # type: ignore[arg-type]


class _Loader:
    """A binary file to Oxigraph, that loads what is written into a new store."""

    def __init__(self, check: Callable[[], None]) -> None:
        self._store = pyoxigraph.Store()
        self._check = check
        self._parts: list[bytes] = []
        self._size = 0

    def write(self, data: bytes) -> int:
        """Take some bytes."""
        self._parts.append(data)
        self._size += len(data)
        if self._size >= _BLOCK_BYTES:
            self._load()
        return len(data)

    def flush(self) -> None:
        """Nothing: `finish` does it."""

    def finish(self, graphs: Iterable[NamedNode | BlankNode]) -> pyoxigraph.Store:
        """The store, with what is left to load, and with these graphs: those without a quad are in no line."""
        self._load()
        for graph in graphs:
            self._store.add_graph(graph)
        return self._store

    def _load(self) -> None:
        self._check()
        text = b"".join(self._parts)
        end = text.rfind(b"\n") + 1
        whole, rest = text[:end], text[end:]
        self._parts, self._size = [rest], len(rest)
        plain, labeled = by_blank_nodes(whole)
        load_plain(self._store, plain)
        load_labeled(self._store, labeled)
