"""Functions that list, count, weigh and group the quads of any set, without parsing the set of a large delta."""

from __future__ import annotations

from abc import abstractmethod
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from typing import TypeVar

from pyoxigraph import NamedNode, Quad

from .terms import GraphName

BYTES_PER_QUAD = 400  # the memory that a quad with short terms takes in the store

_T = TypeVar("_T")


class CountedQuads(Collection[Quad]):
    """The interface of a collection that knows the graphs of its quads without parsing them."""

    @abstractmethod
    def count_by_graph(self) -> Mapping[GraphName, int]:
        """Return the number of quads in each graph that has any."""


class LargeQuadSet(CountedQuads, AbstractSet[Quad]):
    """The interface of a set that holds its quads as text. `QuadLines` in `broker/journal` implements it.

    Iterating over such a set parses it. Use the functions of this module where they suffice.
    """

    @classmethod
    def _from_iterable(cls, items: Iterable[_T]) -> frozenset[_T]:
        """Build the result of a set operator as a frozenset."""
        return frozenset(items)

    @abstractmethod
    def group_by_predicate(self) -> Mapping[NamedNode, Collection[Quad]]:
        """Return the quads of each predicate. A group is parsed only if the caller iterates over it."""

    @abstractmethod
    def iter_nquads(self) -> Iterator[bytes]:
        """Yield the quads as blocks of N-Quads, which have passed the check of `serialize_quads`."""

    @abstractmethod
    def measure_nquads(self) -> int:
        """Return the number of bytes that `iter_nquads` yields."""


def list_graphs(quads: Iterable[Quad]) -> set[GraphName]:
    """Return the graphs in which `quads` occur."""
    if isinstance(quads, LargeQuadSet):
        return set(quads.count_by_graph())
    return {quad.graph_name for quad in quads}


def count_by_graph(quads: Iterable[Quad]) -> Mapping[GraphName, int]:
    """Return how many of `quads` are in each graph that has any."""
    if isinstance(quads, CountedQuads):
        return quads.count_by_graph()
    return Counter(quad.graph_name for quad in quads)


def weigh_quads(quads: Collection[Quad]) -> int:
    """Return the number of `quads`, or the number of ordinary quads that are as large as their text, if that is more.

    A limit on memory counts this *weight*, because a literal or an IRI can have any length.
    """
    return max(len(quads), measure_text(quads) // BYTES_PER_QUAD)


def measure_text(quads: Collection[Quad]) -> int:
    """Return about how long `quads` are as N-Quads."""
    if not isinstance(quads, (set, frozenset)) and isinstance(quads, LargeQuadSet):  # the second test is slow
        return quads.measure_nquads()
    size = 0
    for quad in quads:  # unlike `sum` with `map`, a loop lets other threads run
        size += len(str(quad))
    return size


def group_by_predicate(quads: Iterable[Quad]) -> Mapping[NamedNode, Collection[Quad]]:
    """Return `quads` by their predicate."""
    if isinstance(quads, LargeQuadSet):
        return quads.group_by_predicate()
    groups: dict[NamedNode, list[Quad]] = {}
    for quad in quads:
        groups.setdefault(quad.predicate, []).append(quad)
    return groups
