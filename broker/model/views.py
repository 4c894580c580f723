"""The read-only view of a store that SPUs use."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from enum import Enum
from typing import Protocol, TypeAlias

from pyoxigraph import BlankNode, NamedNode, Quad

from .queries import Bindings, Query
from .terms import GraphName, Term, VariableValues

# Finds the quads with the given subject, predicate, object and graph. None matches anything.
QuadMatcher: TypeAlias = (
    "Callable[[NamedNode | BlankNode | None, NamedNode | None, Term | None, GraphName | None], Iterable[Quad]]"
)


class SnapshotPurpose(Enum):
    """The work for which a snapshot of the dataset is taken."""

    FIRST_RESULTS = "first results"
    TRIAL = "trial"  # the same, but a query that is not short raises EvaluationTooSlow
    REEVALUATION = "reevaluation"  # can repeat without end, and so runs at a low priority


class DatasetView(Protocol):
    """The read-only view of the store against which the queries of subscriptions are evaluated.

    `now_ns` is the value of NOW() in nanoseconds since 1970. If it is 0, the system clock is used.
    """

    now_ns: int

    @property
    def match_quads(self) -> QuadMatcher:
        """A function that finds quads by subject, predicate, object and graph. It is valid until the next write.

        Only stores that report the exact quads of each write have one.
        """

    def try_check_query(self, query: Query) -> bool:
        """Return True if the store accepts a query, or False if only an evaluation can tell. Raises RequestError."""

    def evaluate(self, query: Query, given: Sequence[VariableValues] | None = None) -> Bindings:
        """Evaluate `query` and return all its results, or only the rows that agree with one of the mappings in `given`.

        All mappings in `given` bind the same variables. The store plans its joins from those variables.

        Raises:
            RequestError: The query cannot be evaluated.
            EngineError: The store failed.
        """
