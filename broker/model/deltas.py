"""Changes of the dataset: exact ones, and patterns for stores that report none."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import chain
from typing import Final, NamedTuple

from pyoxigraph import NamedNode, Quad

from triplewire.broker.rights import GraphSet, graph_name_for_rights

from .quad_sets import count_by_graph, group_by_predicate, list_graphs, weigh_quads
from .terms import GraphName, Term

_MAX_SMALL_DELTA_QUADS = 5000


class ElementOutcome(StrEnum):
    """The fate of one element of an input's message. The values are the names in responses and metrics."""

    CHANGED = "changed"
    UNCHANGED = "unchanged"  # its data was already there
    LATE = "late"  # it replaces nothing, because the dataset has a newer reading
    FUTURE = "future"  # only histories get it, because its time is implausible
    UNMATCHED = "unmatched"
    SKIPPED = "skipped"  # it lacks a value
    REFUSED = "refused"


class QuadCounts(NamedTuple):
    """The numbers of quads that an update has added and removed, in the graphs that its sender may read."""

    added: int
    removed: int


class ChangedQuads(NamedTuple):
    """Some of the quads that a delta inserts and deletes. They may be readable only once."""

    inserted: Iterable[Quad]
    deleted: Iterable[Quad]


class PredicateGroup(NamedTuple):
    """The quads with one predicate that a delta inserts and deletes."""

    inserted: Collection[Quad]
    deleted: Collection[Quad]


@dataclass(slots=True, unsafe_hash=True)
class QuadDelta:
    """The exact quads that an update adds to the dataset and removes from it. No quad is in both sets.

    Attributes:
        created_graphs: Graphs that are created without a quad.
        dropped_graphs: Graphs that cease to exist.
        emptied_graphs: Graphs that lose all their quads, if known. Clearing a graph is faster than deleting
            its quads.
        implicitly_created_graphs: Graphs that are created by their first quad, if known.
        is_append_only: Whether the client may not overwrite data, so that its quads replace no point of a history.
        displaced: For the histories, the readings of an input that the dataset does not get. Each is an alternative to
            this delta (`broker/readings/elements.py`).
        element_outcomes: The outcome of each of the update's `elements`, if it has those.
    """

    inserted: Final[AbstractSet[Quad]]
    deleted: Final[AbstractSet[Quad]]
    created_graphs: Final[frozenset[NamedNode]] = frozenset()
    dropped_graphs: Final[frozenset[NamedNode]] = frozenset()
    emptied_graphs: Final[frozenset[GraphName]] = field(default=frozenset(), compare=False)
    implicitly_created_graphs: Final[frozenset[NamedNode]] = field(default=frozenset(), compare=False)
    is_append_only: Final[bool] = field(default=False, compare=False)
    displaced: Final[Sequence[QuadDelta]] = field(default=(), compare=False)
    element_outcomes: Final[Sequence[ElementOutcome] | None] = field(default=None, compare=False)
    _groups: Mapping[NamedNode, PredicateGroup] | None = field(default=None, init=False, repr=False, compare=False)
    _deleted_weight: int | None = field(default=None, init=False, repr=False, compare=False)
    _inserted_weight: int | None = field(default=None, init=False, repr=False, compare=False)

    def __bool__(self) -> bool:
        return bool(self.inserted or self.deleted or self.created_graphs or self.dropped_graphs)

    @property
    def is_large(self) -> bool:
        """Whether the delta is so large that callers should read only the quads they need. Its sets may hold text."""
        return len(self.inserted) + len(self.deleted) > _MAX_SMALL_DELTA_QUADS

    def weigh_deleted(self) -> int:
        """Return the weight of the deleted quads, as `weigh_quads` defines it."""
        if self._deleted_weight is None:
            self._deleted_weight = weigh_quads(self.deleted)
        return self._deleted_weight

    def weigh_inserted(self) -> int:
        """Return the weight of the inserted quads."""
        if self._inserted_weight is None:
            self._inserted_weight = weigh_quads(self.inserted)
        return self._inserted_weight

    def weigh(self) -> int:
        """Return the weight of the inserted and the deleted quads."""
        return self.weigh_inserted() + self.weigh_deleted()

    def list_changed_graphs(self) -> set[GraphName]:
        """Return the graphs that gain or lose a quad."""
        return list_graphs(self.inserted) | list_graphs(self.deleted)

    def group_by_predicate(self) -> Mapping[NamedNode, PredicateGroup]:
        """Return the changed quads of each predicate. All callers share the groups, and may read them repeatedly."""
        if self._groups is None:
            inserted = group_by_predicate(self.inserted)
            deleted = group_by_predicate(self.deleted)
            self._groups = {
                predicate: PredicateGroup(inserted.get(predicate, ()), deleted.get(predicate, ()))
                for predicate in {**inserted, **deleted}
            }
        return self._groups

    def narrow(self, is_wanted: Callable[[NamedNode], bool]) -> QuadDelta | ChangedQuads:
        """Return the quads whose predicate `is_wanted`, and possibly others. The caller may iterate over them once.

        A small delta returns itself. A large delta returns only the wanted quads, so that the rest is not parsed.
        """
        if not self.is_large:
            return self
        groups = [group for predicate, group in self.group_by_predicate().items() if is_wanted(predicate)]
        return ChangedQuads(
            chain.from_iterable(group.inserted for group in groups),
            chain.from_iterable(group.deleted for group in groups),
        )

    def with_elements(self, outcomes: Sequence[ElementOutcome], displaced: Sequence[QuadDelta] = ()) -> QuadDelta:
        """Return the same change with `element_outcomes` and `displaced`, several times faster than `replace`."""
        graphs = (self.created_graphs, self.dropped_graphs, self.emptied_graphs, self.implicitly_created_graphs)
        return QuadDelta(self.inserted, self.deleted, *graphs, self.is_append_only, displaced, outcomes)

    def inverse(self) -> QuadDelta:
        """Return the delta that undoes this one."""
        return QuadDelta(
            self.deleted,
            self.inserted,
            self.dropped_graphs,
            self.created_graphs | self.implicitly_created_graphs,
        )

    def count_quads(self, readable_graphs: GraphSet) -> QuadCounts:
        """Count the inserted and the deleted quads in `readable_graphs`. None means all graphs."""
        if readable_graphs is None:
            return QuadCounts(len(self.inserted), len(self.deleted))
        return QuadCounts._make(
            sum(count for graph, count in counts.items() if graph_name_for_rights(graph) in readable_graphs)
            for counts in (count_by_graph(self.inserted), count_by_graph(self.deleted))
        )

    def restricted_to_graphs(self, readable_graphs: GraphSet) -> QuadDelta:
        """Return only the changes to the graphs in `readable_graphs`. None means all graphs."""
        if readable_graphs is None:
            return self
        return QuadDelta(
            frozenset(quad for quad in self.inserted if graph_name_for_rights(quad.graph_name) in readable_graphs),
            frozenset(quad for quad in self.deleted if graph_name_for_rights(quad.graph_name) in readable_graphs),
            frozenset(graph for graph in self.created_graphs if graph.value in readable_graphs),
            frozenset(graph for graph in self.dropped_graphs if graph.value in readable_graphs),
        )


class QuadPattern(NamedTuple):
    """A pattern of quads. None matches any term, or any graph including the default graph."""

    subject: Term | None
    predicate: Term | None
    object: Term | None
    graph: GraphName | None


@dataclass(frozen=True, slots=True)
class PossibleDatasetChanges:
    """Patterns that cover all quads an update may change, for stores that do not report the exact changes.

    They are never sent to clients.

    Every added or removed quad matches one of `quad_patterns`. `created_or_dropped_graphs` may be created or dropped
    without a quad.
    """

    quad_patterns: frozenset[QuadPattern]
    created_or_dropped_graphs: frozenset[NamedNode] = frozenset()

    def __or__(self, other: PossibleDatasetChanges) -> PossibleDatasetChanges:
        return PossibleDatasetChanges(
            self.quad_patterns | other.quad_patterns,
            self.created_or_dropped_graphs | other.created_or_dropped_graphs,
        )

    def __bool__(self) -> bool:
        return bool(self.quad_patterns or self.created_or_dropped_graphs)
