"""The dataset as it will be: what is stored, with the changes that a request has worked out and not yet written."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any

import pyoxigraph
from pyoxigraph import BlankNode, Literal, NamedNode, Quad

from triplewire.broker.errors import Forbidden
from triplewire.broker.model import GraphName, QuadDelta
from triplewire.broker.rights import ALL, Rights, name_of

from .canonical import canonical
from .quad_sets import PackedQuads, ShardedQuads
from .templates import GraphRef

_AT_ONCE = 1024
_MANY = 50_000  # quads, which take 25 MB
_ANY = NamedNode("urn:any")


class StagedChanges:
    """Net changes over a store; a quad that goes and comes back is no change.

    Quads that whoever has these `rights` may not add or take away are refused, whether or not that would change
    anything: what is in a graph is not to be told by what is refused.  `insert` and `delete` raise Forbidden.
    """

    def __init__(
        self, store: pyoxigraph.Store, rights: Rights = ALL, pause: Callable[[], None] | None = None
    ) -> None:
        """`pause` is called now and then where there is much to do, and lets others go on."""
        self._store = store
        self._rights = rights
        self._pause = pause
        self._inserted: set[Quad] | PackedQuads = set()
        self._deleted: set[Quad] | ShardedQuads = set()
        self._created: set[NamedNode] = set()
        self._dropped: set[NamedNode] = set()
        self._emptied: set[GraphName] = set()

    @property
    def is_empty(self) -> bool:
        """Whether nothing would change."""
        return not (self._inserted or self._deleted or self._created or self._dropped)

    def insert(self, quads: Iterable[Quad]) -> None:
        """Add quads, and the graphs that they are the first of."""
        for some in self._in_parts(quads):
            stored = canonical(some)
            if self._rights is not ALL:
                _check(stored, self._rights.may_append, "added to")
            self._inserted.update([quad for quad in stored if quad not in self._store])
            if self._deleted:
                self._deleted.difference_update(stored)
            graphs = {quad.graph_name for quad in stored}
            self._emptied -= graphs
            for graph in graphs:
                if isinstance(graph, NamedNode):
                    self.create(graph)
            if isinstance(self._inserted, set) and len(self._inserted) > _MANY:
                loose, self._inserted = self._inserted, PackedQuads()
                for part in self._in_parts(loose.pop() for _ in range(len(loose))):
                    self._inserted.update(part)

    def delete(self, quads: Iterable[Quad]) -> None:
        """Take quads away; their graphs stay, as Oxigraph keeps them."""
        for some in self._in_parts(quads):
            stored = canonical(some)
            if self._rights is not ALL:
                _check(stored, self._rights.may_write, "taken from")
            self._take([quad for quad in stored if quad in self._store])
            if self._inserted:
                self._inserted.difference_update(stored)

    def clear(self, graph: GraphName) -> None:
        """Take all quads of a graph."""
        there = self._store.quads_for_pattern(None, None, None, graph)
        for some in self._in_parts(there):
            if self._rights is not ALL:
                _check(some, self._rights.may_write, "taken from")
            self._take(some)
        if self._inserted:
            self._inserted.difference_update([quad for quad in self._inserted if quad.graph_name == graph])
        if not isinstance(graph, BlankNode):
            self._emptied.add(graph)

    def _take(self, stored: list[Quad]) -> None:
        self._deleted.update(stored)
        if isinstance(self._deleted, set) and len(self._deleted) > _MANY:
            loose, self._deleted = self._deleted, ShardedQuads()
            self._deleted.update(loose)

    def quads(self, graph: GraphName) -> list[Quad]:
        """The quads of one graph."""
        found: list[Quad] = []
        for some in self._in_parts(self._store.quads_for_pattern(None, None, None, graph)):
            found += [quad for quad in some if quad not in self._deleted] if self._deleted else some
        return found + [quad for quad in self._inserted if quad.graph_name == graph]

    def matching(
        self, subject: Any, predicate: Any, object_: Any, graph: GraphName, most: int
    ) -> list[Quad] | None:
        """The quads of a pattern, None being anything; None where there are more than `most`, or many changes."""
        if len(self._inserted) > most:
            return None
        found = list(islice(self._store.quads_for_pattern(subject, predicate, object_, graph), most + 1))
        if len(found) > most:
            return None
        if self._deleted:
            found = [quad for quad in found if quad not in self._deleted]
        if self._inserted:
            if isinstance(object_, Literal):
                ((_, _, object_, _),) = canonical([Quad(subject, predicate or _ANY, object_)])
            wanted = (subject, predicate, object_, graph)
            found += [
                quad
                for quad in self._inserted
                if all(want is None or want == part for want, part in zip(wanted, quad, strict=True))
            ]
        return found

    def _in_parts(self, quads: Iterable[Quad]) -> Iterator[list[Quad]]:
        """Some at a time.  Other threads get Python's lock between a generator's items, not within `list` or `update`."""
        rest = (quad for quad in quads)
        while some := list(islice(rest, _AT_ONCE)):
            yield some
            if len(some) < _AT_ONCE:
                return
            if self._pause is not None:
                self._pause()

    def has_graph(self, graph: GraphRef) -> bool:
        """Whether a graph is there; the default graph always is."""
        if not isinstance(graph, NamedNode) or graph in self._created:
            return True
        return graph not in self._dropped and self._store.contains_named_graph(graph)

    def create(self, graph: NamedNode) -> None:
        """Make a graph be there."""
        if graph in self._dropped:
            self._dropped.discard(graph)
        elif graph not in self._created and not self._store.contains_named_graph(graph):
            self._created.add(graph)

    def drop(self, graph: GraphRef) -> None:
        """Take all quads of a graph, and the graph."""
        self.clear(graph)
        if not isinstance(graph, NamedNode):
            return
        if graph in self._created:
            self._created.discard(graph)
        elif self._store.contains_named_graph(graph):
            self._dropped.add(graph)

    def named_graphs(self) -> list[NamedNode | BlankNode]:
        """All named graphs."""
        stored = [graph for graph in self._store.named_graphs() if graph not in self._dropped]
        return stored + list(self._created)

    def delta(self) -> QuadDelta:
        """The net change, after which nothing more is staged; graphs that come with their first quad are not named apart."""
        implied = {quad.graph_name for quad in self._inserted} if self._created else set()
        return QuadDelta(
            self._inserted,
            self._deleted,
            frozenset(self._created - implied),
            frozenset(self._dropped),
            frozenset(self._emptied),
            frozenset(self._created & implied),
        )


def _check(quads: Iterable[Quad], may: Callable[[str], bool], what: str) -> None:
    for graph in {quad.graph_name for quad in quads}:
        name = name_of(graph)
        if not may(name):
            where = f"the graph <{name}>" if name else "the default graph"
            raise Forbidden(f"nothing may be {what} {where} by this client")
