"""Applying an `UndoPlan` on a dataset that keeps changing.

A person confirms a plan that ends at some record, and more records arrive until the core writes the undo. Each of them
is tracked here: the first ones from the journal, and the rest as the core writes them. Just before its own write, the
core takes out of the plan whatever those records have touched. So the undo does at most what the plan showed, and no
update can come between that decision and the write.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice

from pyoxigraph import NamedNode, Quad

from triplewire.broker.errors import Overloaded
from triplewire.broker.journal.asserted_lines import select_asserted_lines
from triplewire.broker.journal.quad_lines import parse_quads, serialize_quads
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.journal.undo_plan import Property, UndoPlan
from triplewire.broker.model import QuadCounts, QuadDelta
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .staged import PendingQuadChanges

_LINES_PER_BATCH = 1024


class PendingUndo:
    """A confirmed plan that waits for the core to apply it.

    Attributes:
        counts: The numbers of asserted quads that the undo adds and removes, once the core has planned it.
        skipped_restorations, skipped_removals: The lines that the core has taken out of the plan.
    """

    def __init__(self, plan: UndoPlan) -> None:
        self.counts = QuadCounts(0, 0)
        self.skipped_restorations: set[bytes] = set()
        self.skipped_removals: set[bytes] = set()
        self._plan = plan
        self._is_open = True
        self._listeners: set[Callable[[QuadDelta], None]] = set()
        self._lock = threading.Lock()  # because the event loop can call `close` while the core calls `listen`
        # The core and the thread that reads the journal both add to this, using only atomic operations.
        self._changed_lines: dict[Property, set[bytes]] = {}

    def track_records(self, records: Iterable[JournalRecord]) -> None:
        """Track the changes of journal records that follow the plan's last record."""
        for record in records:
            self._track_lines(chain(*self._plan.select_lines(record)))

    def listen(self, listeners: set[Callable[[QuadDelta], None]]) -> None:
        """Track all further writes through a dataset's `pre_write_listeners`. Call this on the core thread."""
        with self._lock:
            if self._is_open:
                self._listeners = listeners
                listeners.add(self._track_delta)

    def close(self) -> None:
        """Stop tracking writes. If the core has not planned the undo yet, it will refuse to."""
        with self._lock:
            self._is_open = False
            self._listeners.discard(self._track_delta)

    def compute_delta(self, store: OxigraphStore, pause: Callable[[], None] | None) -> QuadDelta:
        """Implement `Update.planner`. All writes since the plan's last record must have been tracked.

        Raises:
            Overloaded: `close` was called.
        """
        if not self._is_open:
            raise Overloaded("the undo was abandoned before its turn; nothing has changed")
        self.close()
        plan = self._plan
        plan.skipped_restorations, plan.skipped_removals = self.skipped_restorations, self.skipped_removals
        for prop, lines in self._changed_lines.items():
            plan.skip_changed_property(prop, lines)
        staged = PendingQuadChanges(store, yield_gil=pause)
        staged.delete(_parse_lines(plan.removals))
        staged.insert(_parse_lines(plan.restorations))
        for graph in map(NamedNode, plan.created_graphs):
            staged.create_graph(graph)
        for graph in map(NamedNode, plan.dropped_graphs):
            if not staged.list_quads(graph, is_asserted_only=True):
                staged.drop_graph(graph)
        self.counts = QuadCounts(len(plan.restorations), len(plan.removals))
        return staged.build_delta()

    def _track_delta(self, delta: QuadDelta) -> None:
        lines = select_asserted_lines(self._select_lines(delta.deleted), self._select_lines(delta.inserted))
        self._track_lines(chain(*lines))

    def _select_lines(self, quads: Iterable[Quad]) -> Iterator[bytes]:
        for quad in quads:
            if self._plan.has_subject_and_predicate(str(quad.subject).encode(), str(quad.predicate).encode()):
                yield serialize_quads([quad])

    def _track_lines(self, lines: Iterable[bytes]) -> None:
        for line in lines:
            changed_lines = self._changed_lines.setdefault(Property.from_line(line), set())
            if self._plan.has_line(line):
                changed_lines.add(line)


def _parse_lines(lines: Iterable[bytes]) -> Iterator[Quad]:
    remaining = iter(lines)
    while text := b"".join(islice(remaining, _LINES_PER_BATCH)):
        yield from list(parse_quads(text))  # exhaust the parser before yielding
