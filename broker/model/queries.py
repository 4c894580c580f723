"""Queries, their results, and changes of those results."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from itertools import filterfalse

from triplewire.broker.rights import GraphSet

from .terms import Row, Term

_ROWS_COUNTED_AT_ONCE = 2000

# Creates an empty bag of rows ten times faster than `Counter()`.
new_row_counter: Callable[[], Counter[Row]] = partial(Counter.__new__, Counter)


class QueryForm(Enum):
    """The four forms of a SPARQL query (SPARQL 1.1 Query, 16)."""

    SELECT = "SELECT"
    ASK = "ASK"
    CONSTRUCT = "CONSTRUCT"
    DESCRIBE = "DESCRIBE"

    @property
    def returns_triples(self) -> bool:
        """Whether the results are triples instead of rows."""
        return self in {QueryForm.CONSTRUCT, QueryForm.DESCRIBE}


@dataclass(frozen=True, slots=True)
class QueryTables:
    """The rows that have been read from histories for one evaluation of a query (`sparql/tables.py`).

    Attributes:
        rows: For each placeholder in the query, the rows of a VALUES block.
        keys: The keys that were read, by the text of the SELECT that chose them. The rows are valid as long as no
            such SELECT returns an additional key.
        now_ns: The value of NOW(), from which relative times were counted too.
        started_at: The monotonic time from which `limits.query_s` counts.
    """

    rows: Sequence[str]
    keys: Mapping[str, set[Term]]
    now_ns: int
    started_at: float


@dataclass(frozen=True, slots=True)
class QuadDump:
    """All quads of some graphs as N-Quads, which a store can write without evaluating a query."""

    graphs: GraphSet = None

    def restrict_to(self, readable_graphs: GraphSet) -> QuadDump:
        """Return the dump without the graphs that a client may not read."""
        if readable_graphs is None:
            return self
        return QuadDump(readable_graphs if self.graphs is None else self.graphs & readable_graphs)


@dataclass(frozen=True, slots=True)
class Query:
    """A query operation (SPARQL 1.1 Protocol, 2.1).

    If `default_graphs` or `named_graphs` is given, the two define the dataset and override FROM (2.1.4). The
    query sees only the part of that dataset that is in `readable_graphs`; None means all graphs. If the broker has
    added sort columns or `tables`, `original_sparql` is the client's text. A query that `has_own_clock` shares its
    NOW() with no client's subscription (`engine/clock_hold.py`). In a query that `sees_internal_graphs`, a variable
    also matches the graphs of inferred triples and of triggers' marks. A subscription to a query that `is_awaited` gets
    the change of each write, however slow that query is (`engine/awaited_queries.py`).

    Exports use three further fields. With `ignores_union`, the embedded store reads its own default graph despite
    `sparql.union_default_graph`. A query that `is_unlimited` may exceed `limits.query_s` and `limits.result_bytes`.
    If the query selects the quads of `dump`, the store may return those instead, as the results of a CONSTRUCT.

    A query that `is_download` reads graphs for the Graph Store. It may exceed `limits.query_s` while it makes
    progress, and the default of `limits.result_bytes`.

    A query that `is_request` has come from a client, and fails if one of its rows has an unsupported geometry. The
    broker's own queries go on without a value for that row.
    """

    sparql: str
    default_graphs: tuple[str, ...] = ()
    named_graphs: tuple[str, ...] = ()
    readable_graphs: GraphSet = None
    original_sparql: str = field(default="", compare=False, repr=False)
    has_own_clock: bool = field(default=False, repr=False)
    sees_internal_graphs: bool = field(default=False, repr=False)
    ignores_union: bool = field(default=False, repr=False)
    is_unlimited: bool = field(default=False, repr=False)
    is_download: bool = field(default=False, repr=False, kw_only=True)
    is_awaited: bool = field(default=False, repr=False, kw_only=True)
    is_request: bool = field(default=False, repr=False, kw_only=True)
    dump: QuadDump | None = field(default=None, repr=False)
    tables: QueryTables | None = field(default=None, compare=False, repr=False)


@dataclass(frozen=True, slots=True)
class Bindings:
    """The results of a query: ordered rows over the variables `vars`.

    ASK gives one row over `boolean`. CONSTRUCT and DESCRIBE give distinct rows over `subject, predicate, object`.
    """

    vars: tuple[str, ...]
    rows: tuple[Row, ...]

    def bag(self) -> Counter[Row]:
        """Return the rows with their multiplicities."""
        counts = new_row_counter()
        for start in range(0, len(self.rows), _ROWS_COUNTED_AT_ONCE):  # one call for all rows would hold the GIL
            counts.update(self.rows[start : start + _ROWS_COUNTED_AT_ONCE])
        return counts


@dataclass(slots=True)  # not frozen, like `Notification`
class BindingsDelta:
    """A change in the results of one query: the added and the removed rows, as two disjoint bags."""

    vars: tuple[str, ...]
    added: Counter[Row]
    removed: Counter[Row]
    # The codec's cache. One delta goes to many subscribers, and is encoded once.
    encoded: list[bytes] = field(default_factory=list, repr=False, compare=False)
    compressed: bytes | None = field(default=None, repr=False, compare=False)  # the WebSocket gate's cache

    @classmethod
    def between(cls, vars: tuple[str, ...], before: Counter[Row], after: Counter[Row]) -> BindingsDelta:  # noqa: A002 - head.vars is the format's own name
        """Return the delta that turns the bag `before` into the bag `after`."""
        added, removed = new_row_counter(), new_row_counter()
        # Most rows are usually equal, and `filterfalse` skips those much faster than `Counter.__sub__` does.
        for surplus, more, fewer in ((added, after, before), (removed, before, after)):
            for row, count in filterfalse(fewer.items().__contains__, more.items()):
                if count > fewer[row]:
                    surplus[row] = count - fewer[row]
        return cls(vars, added, removed)

    @classmethod
    def first(cls, answer: Bindings) -> BindingsDelta:
        """Return the delta that adds all rows of the initial results `answer`, in their order."""
        return cls(answer.vars, answer.bag(), Counter())

    def apply(self, before: Counter[Row]) -> Counter[Row]:
        """Return the bag that results from applying this delta to `before`."""
        after = before.copy()
        self.apply_in_place(after)
        return after

    def signed_counts(self) -> dict[Row, int]:
        """Return the change in each row's multiplicity, which is negative for removed rows."""
        return {row: -count for row, count in self.removed.items()} | self.added

    def apply_in_place(self, rows: Counter[Row]) -> None:
        """Add the added rows to the bag `rows`, and delete the removed ones from it."""
        rows.update(self.added)
        for row, count in self.removed.items():
            rows[row] -= count
            if rows[row] <= 0:
                del rows[row]

    def __bool__(self) -> bool:
        return bool(self.added or self.removed)
