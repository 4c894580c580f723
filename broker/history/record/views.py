"""The views of the dataset that a history's dataflow reads: the present one, and that of an earlier record."""

from __future__ import annotations

import sqlite3
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import nullcontext

from pyoxigraph import BlankNode, NamedNode, Quad

from triplewire.broker.errors import Overloaded
from triplewire.broker.model import (
    Bindings,
    DatasetView,
    GraphName,
    QuadDelta,
    QuadMatcher,
    Query,
    Term,
    VariableValues,
)
from triplewire.broker.store.embedded import EmbeddedStore

_MAX_LATER_QUADS = 1_000_000


class PresentView:
    """A `DatasetView` of the store that, unlike the store itself, never gives up on an expression for lack of time."""

    now_ns = 0

    def __init__(self, store: EmbeddedStore) -> None:
        self._store = store

    @property
    def match_quads(self) -> QuadMatcher:
        """A function that finds quads by subject, predicate, object and graph."""
        return self._store.match_quads

    def try_check_query(self, query: Query) -> bool:
        """Return True if Oxigraph accepts a query, or False if only an evaluation can tell. Raises RequestError."""
        return self._store.try_check_query(query)

    def evaluate(self, query: Query, given: Sequence[VariableValues] | None = None) -> Bindings:
        """Evaluate an expression for the dataflow.

        `PastView` also uses the present store. That is safe because a history's plan has no operators, and so evaluates
        nothing that depends on the dataset.
        """
        return self._store.queries.evaluate_without_time_limit(query, given)


class PatchedView:
    """A `DatasetView` that shows another view with a small, exact delta applied."""

    now_ns = 0

    def __init__(self, view: DatasetView, delta: QuadDelta) -> None:
        self._view = view
        self._delta = delta
        self._inserted_by_term: dict[Term, set[Quad]] = defaultdict(set)  # by subject and by object
        for quad in delta.inserted:
            self._inserted_by_term[quad.subject].add(quad)
            self._inserted_by_term[quad.object].add(quad)

    def try_check_query(self, query: Query) -> bool:
        """Check a query as the other view does."""
        return self._view.try_check_query(query)

    def evaluate(self, query: Query, given: Sequence[VariableValues] | None = None) -> Bindings:
        """Evaluate an expression, which does not depend on the dataset."""
        return self._view.evaluate(query, given)

    @property
    def match_quads(self) -> QuadMatcher:
        """A function that finds the view's quads by subject, predicate, object and graph."""
        return self._match_quads

    def _match_quads(
        self,
        subject: NamedNode | BlankNode | None,
        predicate: NamedNode | None,
        object_: Term | None,
        graph: GraphName | None,
    ) -> Iterator[Quad]:
        pattern = (subject, predicate, object_, graph)
        quads = [quad for quad in self._view.match_quads(*pattern) if quad not in self._delta.deleted]
        known_term = object_ if subject is None else subject
        candidates = self._delta.inserted if known_term is None else self._inserted_by_term.get(known_term, ())
        return iter(quads + _select_matches(candidates, pattern))


def _select_matches(quads: Iterable[Quad], pattern: Sequence[object]) -> list[Quad]:
    matches = []
    for quad in quads:
        terms = (quad.subject, quad.predicate, quad.object, quad.graph_name)
        if all(wanted is None or wanted == term for wanted, term in zip(pattern, terms, strict=True)):
            matches.append(quad)
    return matches


class LaterWrites:
    """The deltas that the core thread has written since some record, and that a `PastView` has yet to revert."""

    def __init__(self) -> None:
        self._deltas: deque[QuadDelta] = deque()
        self._added_quad_count = self._taken_quad_count = 0  # each thread changes only one
        self._is_closed = False

    def add(self, delta: QuadDelta) -> None:
        """Append a delta, with the store's lock held. Raise `Overloaded` if too many quads are waiting."""
        if delta and not self._is_closed:
            self._deltas.append(delta)
            self._added_quad_count += len(delta.inserted) + len(delta.deleted)
            if self._added_quad_count - self._taken_quad_count > _MAX_LATER_QUADS:
                raise Overloaded("the dataset changes faster than the history catches up")

    def take(self) -> list[QuadDelta]:
        """Remove and return the deltas so far."""
        deltas = [self._deltas.popleft() for _ in range(len(self._deltas))]
        self._taken_quad_count += sum(len(delta.inserted) + len(delta.deleted) for delta in deltas)
        return deltas

    def close(self) -> None:
        """Stop collecting."""
        self._is_closed = True
        self._deltas.clear()


class PastView(PresentView):
    """The store with some deltas applied on top, which leave the store itself unchanged.

    For another thread than the core's, the view holds the store's lock only for single lookups, and reverts the
    `later_writes`, so that those do not show. The core thread passes None instead, because it has that lock already.

    The quads of a large load can outgrow the memory, so those that the view hides are in a temporary SQLite database.
    """

    def __init__(self, store: EmbeddedStore, later_writes: LaterWrites | None) -> None:
        super().__init__(store)
        self._later_writes = later_writes or LaterWrites()
        self._lock = nullcontext() if later_writes is None else store.store_lock
        self._hidden = sqlite3.connect("")  # in one transaction, which is never committed
        self._hidden.execute("CREATE TABLE quads (line TEXT PRIMARY KEY) WITHOUT ROWID")
        self._added: set[Quad] = set()
        self._added_by_term: dict[Term, set[Quad]] = {}  # by subject and by object

    def apply(self, delta: QuadDelta) -> None:
        """Apply an exact delta. The order of several deltas does not matter once all are applied."""
        for quad in delta.deleted:
            if quad in self._added:
                self._remove_added(quad)
            else:
                self._hidden.execute("INSERT OR IGNORE INTO quads VALUES (?)", (str(quad),))
        for quad in delta.inserted:
            if not self._hidden.execute("DELETE FROM quads WHERE line = ?", (str(quad),)).rowcount:
                self._added.add(quad)
                for term in (quad.subject, quad.object):
                    self._added_by_term.setdefault(term, set()).add(quad)

    def revert_later_writes(self) -> None:
        """Revert the writes so far, which a lookup would also do. The view must show the dataset after some record."""
        for delta in self._later_writes.take():
            self.apply(delta.inverse())

    def evaluate(self, query: Query, given: Sequence[VariableValues] | None = None) -> Bindings:
        """Evaluate an expression, while no reader process can be forked."""
        with self._lock:
            return super().evaluate(query, given)

    def _remove_added(self, quad: Quad) -> None:
        self._added.remove(quad)
        for term in {quad.subject, quad.object}:
            self._added_by_term[term].remove(quad)
            if not self._added_by_term[term]:
                del self._added_by_term[term]

    @property
    def match_quads(self) -> QuadMatcher:
        """A function that finds the view's quads by subject, predicate, object and graph."""
        return self._match_quads

    def _match_quads(
        self,
        subject: NamedNode | BlankNode | None,
        predicate: NamedNode | None,
        object_: Term | None,
        graph: GraphName | None,
    ) -> Iterator[Quad]:
        with self._lock:
            stored_quads = list(self._store.match_quads(subject, predicate, object_, graph))
            later_deltas = self._later_writes.take()
        for delta in later_deltas:
            self.apply(delta.inverse())
        # A list, because the caller's next lookup may revert further writes.
        sql = "SELECT 1 FROM quads WHERE line = ?"
        quads = [quad for quad in stored_quads if self._hidden.execute(sql, (str(quad),)).fetchone() is None]
        known_term = object_ if subject is None else subject
        candidates: Iterable[Quad] = self._added if known_term is None else self._added_by_term.get(known_term, ())
        return iter(quads + _select_matches(candidates, (subject, predicate, object_, graph)))

    def close(self) -> None:
        """Delete the temporary database."""
        self._hidden.close()
