"""The count of the room that deleted terms take in an on-disk store, and the file `dead-terms.json` that keeps it.

Oxigraph stores the text of each IRI and of each long literal once, and never deletes it. Only a rewrite frees it
(rewrite.py). A lookup for each deleted term would slow updates down, so a term counts as dead unless its own delta uses
it again. The count can thus be too high. That costs at most one rewrite for each store's worth of deleted text.

The file names the store's random ID, so a store that has been rebuilt starts at zero.
"""

from __future__ import annotations

import contextlib
import json
from pathlib import Path

from pyoxigraph import Literal, NamedNode

from triplewire.broker.dataset.disk.store_files import measure_tables
from triplewire.broker.dataset.disk.store_inventory import read_store_identity
from triplewire.broker.model import QuadDelta
from triplewire.broker.model.quad_sets import measure_text
from triplewire.broker.runtime.files import write_atomically
from triplewire.broker.values.namespaces import XSD

_DEAD_TERMS_FILE_NAME = "dead-terms.json"
# Less is not worth the fixed cost of a rewrite, which includes new reader processes.
MIN_DEAD_BYTES_FOR_REWRITE = 4 * 1024 * 1024
_MAX_UNSAVED_BYTES = 64 * 1024  # what a kill can take from the count
_BYTES_PER_KEY = 20
# Oxigraph puts a short literal into the indexes themselves, and likewise a number or a time of an ordinary length.
_MAX_INLINE_TEXT_BYTES = 15
_MAX_INLINE_VALUE_BYTES = 40
_INLINE_DATATYPES = frozenset(
    NamedNode(f"{XSD}{name}") for name in ("dateTime", "time", "date", "duration", "double", "decimal", "integer")
)
# For a store without a count: more than a live quad takes, unless it has a long text.
_MAX_BYTES_PER_ORDINARY_QUAD = 1000


class DeadTermCounter:
    """The counter for the store in `DIRECTORY/store`. The caller holds the write lock to change the count.

    Attributes:
        dead_bytes: The estimated size of the terms that no quad uses any more.
    """

    def __init__(self, directory: Path) -> None:
        self.dead_bytes = self._saved_bytes = 0
        self._path = directory / _DEAD_TERMS_FILE_NAME
        self._store_path = directory / "store"
        if not self._store_path.exists():
            self.save()

    def resume(self, quad_count: int, added_bytes: int = 0) -> None:
        """Continue with the saved count, plus `added_bytes`. If version 2.0.0 has left none, estimate it."""
        try:
            saved = json.loads(self._path.read_bytes())
            self.dead_bytes = int(saved["bytes"]) if saved["store"] == self._read_identity() else 0
        except (OSError, ValueError, KeyError, TypeError):
            self.dead_bytes = max(0, measure_tables(self._store_path) - quad_count * _MAX_BYTES_PER_ORDINARY_QUAD)
        self.dead_bytes += added_bytes
        self.save()

    def record_write(self, delta: QuadDelta) -> None:
        """Count the terms that a written delta may have left unused."""
        if delta.is_large:  # Its terms would have to be parsed.
            self.dead_bytes += measure_text(delta.deleted)
        elif delta.deleted or delta.dropped_graphs:
            terms: set[object] = set(delta.dropped_graphs)
            for quad in delta.deleted:
                terms.update(quad)
            for quad in delta.inserted:
                terms.difference_update(quad)
            for term in terms:
                self.dead_bytes += _measure_stored_text(term)

    @property
    def may_outweigh_live_data(self) -> bool:
        """Whether `outweighs_live_data` is worth calling."""
        return self.dead_bytes > MIN_DEAD_BYTES_FOR_REWRITE

    def outweighs_live_data(self) -> bool:
        """Return whether the dead terms take more than half of the store's files, so that a rewrite is due."""
        return self.may_outweigh_live_data and 2 * self.dead_bytes > measure_tables(self._store_path)

    @property
    def is_save_due(self) -> bool:
        """Whether the saved count is too far behind."""
        return abs(self.dead_bytes - self._saved_bytes) > _MAX_UNSAVED_BYTES

    def save_if_changed(self) -> None:
        """Call `save`, unless the saved count is current."""
        if self.dead_bytes != self._saved_bytes:
            self.save()

    def save(self) -> None:
        """Store the count. A failure, like a power loss, only means that the next rewrite may come later."""
        self._saved_bytes = self.dead_bytes
        content = {"store": self._read_identity(), "bytes": self._saved_bytes}
        with contextlib.suppress(OSError):
            write_atomically(self._path, json.dumps(content).encode(), sync=False)

    def _read_identity(self) -> str:
        try:
            return read_store_identity(self._store_path)
        except (OSError, ValueError):
            return ""


def _measure_stored_text(term: object) -> int:
    if term is None:  # the default graph
        return 0
    if not isinstance(term, Literal):
        return len(str(term)) + _BYTES_PER_KEY
    size = len(term.value.encode())
    if size <= _MAX_INLINE_TEXT_BYTES or (size <= _MAX_INLINE_VALUE_BYTES and term.datatype in _INLINE_DATATYPES):
        return 0
    return size + _BYTES_PER_KEY
