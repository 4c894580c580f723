"""A graph of the dataset as the shapes see it: the stored triples, with the changes of an unwritten update.

The default graph is validated by itself. A named graph G is validated as follows:

1. Targets, paths and constraints all see the *union* of G and the default graph, each with its inferred triples. A
   triple that both have counts once. No other graph is visible, and the graphs that mark inferred triples add nothing.
2. G's report has the results of that union, except for those that the default graph also has by itself, whether or not
   the default graph is validated. Results are the same if they agree in focus node, constraint, path and value.
3. That exception does not apply to G's *own* targets, which keep all their results. A target of a shape is G's own if
   - it is the subject of a triple in G, or
   - a triple in G makes it a target of the shape, through `sh:targetObjectsOf`, or
   - the shape names it with `sh:targetNode`, and it is not the subject of a triple in the default graph.

So if the default graph is valid, G has exactly the results that its triples would have in the default graph. A fault of
the schema is not repeated for each graph that uses the schema, and a triple in the default graph cannot hide a result
on a node that G describes. `MergedGraph` implements the first rule, and named_graphs.py the others.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import chain, islice
from typing import Any, TypeAlias

from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.model import GraphName, Term
from triplewire.broker.store.computation import STEPS_PER_CHECKPOINT

from .paths import Hop
from .reachability import find_reachable
from .vocabulary import SUBCLASS_OF, TYPE

# For a node and a hop from it, the nodes at the other end.
_Links: TypeAlias = dict[Term, dict[Hop, set[Term]]]
# A subject, a predicate and an object. None matches any term.
TriplePattern: TypeAlias = tuple[Term | None, NamedNode | None, Term | None]

TO_TYPE = Hop(TYPE)
TO_SUPERCLASS = Hop(SUBCLASS_OF)
_FIRST_PAGE_QUADS = 64
_PAGE_GROWTH_FACTOR = 8
_MAX_CACHED_LOOKUPS = 100_000
_NO_LINKS: dict[Hop, set[Term]] = {}


class StoreReader:
    """The lookups of one validation. It counts the steps of all work, and calls `checkpoint`, which may raise.

    Attributes:
        shape_location: The shape that was checked last, which `checkpoint` can name in an error.
        recorded_patterns: A set to which `match` adds each pattern that it looks up in the default graph, or None.
    """

    def __init__(self, dataset: Dataset, checkpoint: Callable[[str], None]) -> None:
        self.shape_location = ""
        self.recorded_patterns: set[TriplePattern] | None = None
        self._dataset = dataset
        self._checkpoint = checkpoint
        self._steps_until_checkpoint = STEPS_PER_CHECKPOINT

    def count_steps(self, count: int = 1) -> None:
        """Count units of work, each of a few microseconds."""
        self._steps_until_checkpoint -= count
        while self._steps_until_checkpoint <= 0:
            self._steps_until_checkpoint += STEPS_PER_CHECKPOINT
            self._checkpoint(self.shape_location)

    def match(self, subject: Any, predicate: Any, object_: Any, graph: GraphName | None, limit: int = -1) -> list[Quad]:
        """Return the stored quads that match a pattern. With `limit`, the search may end when it has that many."""
        if not (subject is None or isinstance(subject, NamedNode | BlankNode)):
            return []
        if self.recorded_patterns is not None and type(graph) is DefaultGraph:
            self.recorded_patterns.add((subject, predicate, object_))
        page_size = _FIRST_PAGE_QUADS
        while True:
            # Each page starts again, because a checkpoint must not find one of pyoxigraph's iterators open.
            quads = [quad for quad in islice(self._dataset.match_quads(subject, predicate, object_, graph), page_size)]  # noqa: C416 - releases the GIL
            self.count_steps(1 + len(quads))
            if len(quads) < page_size or 0 <= limit <= page_size:
                return quads
            page_size *= _PAGE_GROWTH_FACTOR


class GraphChanges:
    """The triples that an update adds to one graph and removes from it, indexed from both ends.

    Attributes:
        hides_stored: Whether the graph loses all its stored triples. `removed` then stays empty.
        growth_by_subject: The change in the number of triples, of any property, for the subjects that were counted.
    """

    def __init__(self, *, hides_stored: bool = False) -> None:
        self.hides_stored = hides_stored
        self.added: _Links = {}
        self.removed: _Links = {}
        self.growth_by_subject: dict[Term, int] = {}

    def count_subject(self, subject: Term, *, is_added: bool) -> None:
        """Count a triple that is added or removed, whether or not the shapes use its property."""
        if is_added or not self.hides_stored:
            self.growth_by_subject[subject] = self.growth_by_subject.get(subject, 0) + (1 if is_added else -1)

    def record(self, quad: Quad, *, is_added: bool) -> None:
        """Record that a triple is added or removed."""
        subject, predicate, object_ = quad.subject, quad.predicate, quad.object
        if is_added or not self.hides_stored:
            links = self.added if is_added else self.removed
            links.setdefault(subject, {}).setdefault(Hop(predicate), set()).add(object_)
            links.setdefault(object_, {}).setdefault(Hop(predicate, is_inverse=True), set()).add(subject)


class DataGraph:
    """One graph after some changes, with a cache of its lookups. The store must not change while it is in use."""

    def __init__(self, reader: StoreReader, name: GraphName, changes: GraphChanges) -> None:
        self.changes = changes
        self.count_steps = reader.count_steps
        self.reader = reader
        self.name = name
        self._ends: dict[tuple[Term, Hop], frozenset[Term]] = {}
        self._classes_by_types: dict[frozenset[Term], set[Term]] = {}

    def view_before_changes(self) -> DataGraph:
        """Return the graph as it is stored."""
        return DataGraph(self.reader, self.name, GraphChanges())

    def list_changed_hops(self) -> Iterable[tuple[Term, Hop]]:
        """Yield each node with each hop from it whose ends can differ from the stored ones."""
        changes = self.changes
        return (
            (node, hop) for links in (changes.added, changes.removed) for node, hops in links.items() for hop in hops
        )

    def _match_stored(self, node: Term | None, hop: Hop, limit: int = -1) -> list[Quad]:
        if self.changes.hides_stored:
            return []
        subject, object_ = (None, node) if hop.is_inverse else (node, None)
        return self.reader.match(subject, hop.predicate, object_, self.name, limit)

    def follow(self, node: Term, hop: Hop) -> frozenset[Term]:
        """Return the nodes to which one hop leads from a node."""
        ends = self._ends.get((node, hop))
        if ends is not None:
            self.count_steps(1 + len(ends))
            return ends
        quads = self._match_stored(node, hop)
        ends = frozenset([quad.subject for quad in quads] if hop.is_inverse else [quad.object for quad in quads])
        if removed := self.changes.removed.get(node, _NO_LINKS).get(hop):
            ends -= removed
        if added := self.changes.added.get(node, _NO_LINKS).get(hop):
            ends |= added
        if len(self._ends) > _MAX_CACHED_LOOKUPS:
            self._ends.clear()
        self._ends[node, hop] = ends
        return ends

    def can_follow(self, node: Term, hop: Hop) -> bool:
        """Return whether a hop leads anywhere from a node, without reading all its ends."""
        if hop in self.changes.added.get(node, _NO_LINKS):
            return True
        removed_count = len(self.changes.removed.get(node, _NO_LINKS).get(hop, ()))
        return len(self._match_stored(node, hop, removed_count + 1)) > removed_count

    def list_starts(self, hop: Hop) -> set[Term]:
        """Return all nodes from which a hop leads anywhere, and possibly some from which it did before the changes."""
        starts: set[Term] = {quad.object if hop.is_inverse else quad.subject for quad in self._match_stored(None, hop)}
        self.count_steps(len(self.changes.added))
        return starts | {node for node, hops in self.changes.added.items() if hop in hops}

    def list_predicates(self, node: Term) -> set[NamedNode]:
        """Return the properties of a node, and possibly some that it had before the changes."""
        stored = [] if self.changes.hides_stored else self.reader.match(node, None, None, self.name)
        added = self.changes.added.get(node, _NO_LINKS)
        return {quad.predicate for quad in stored} | {hop.predicate for hop in added if not hop.is_inverse}

    def find_classes(self, node: Term) -> set[Term]:
        """Return the types of a node, and all their superclasses."""
        types = self.follow(node, TO_TYPE)
        classes = self._classes_by_types.get(types)
        if classes is None:
            classes = self._classes_by_types[types] = self._follow_hierarchy(types, TO_SUPERCLASS)
        return classes

    def find_instances(self, classes: Iterable[Term]) -> set[Term]:
        """Return the instances of some classes and of their subclasses."""
        subclasses = self._follow_hierarchy(classes, TO_SUPERCLASS.reverse())
        return {instance for subclass in subclasses for instance in self.follow(subclass, TO_TYPE.reverse())}

    def _follow_hierarchy(self, classes: Iterable[Term], hop: Hop) -> set[Term]:
        return find_reachable(classes, lambda node: self.follow(node, hop))

    def describes(self, node: Term) -> bool:
        """Return whether a node is the subject of a triple. The changes must have counted its triples."""
        growth = self.changes.growth_by_subject.get(node, 0)
        if growth > 0 or self.changes.hides_stored:
            return growth > 0
        return len(self.reader.match(node, None, None, self.name, 1 - growth)) > -growth

    def may_mention(self, node: Term) -> bool:
        """Return False only if no triple that the shapes can notice has a node as its subject or object."""
        match = self.reader.match
        return node in self.changes.added or bool(
            match(node, None, None, self.name, 1) or match(None, None, node, self.name, 1)
        )

    def is_smaller_than(self, size: int) -> bool:
        """Return whether fewer than `size` triples are stored."""
        return len(self.reader.match(None, None, None, self.name, size)) < size

    def index_hops(self, can_notice: Callable[[NamedNode], bool]) -> dict[Term, set[Hop]]:
        """Return all subjects, and the objects of the properties that pass `can_notice`, with those hops from them.

        The result can include nodes and hops that the changes remove.
        """
        hops_by_node: dict[Term, set[Hop]] = {node: set() for node in self.changes.growth_by_subject}
        for quad in () if self.changes.hides_stored else self.reader.match(None, None, None, self.name):
            self.count_steps(1)
            hops = hops_by_node.setdefault(quad.subject, set())
            if can_notice(predicate := quad.predicate):
                hops.add(Hop(predicate))
                hops_by_node.setdefault(quad.object, set()).add(Hop(predicate, is_inverse=True))
        for node, added_hops in self.changes.added.items():
            self.count_steps(1)
            hops_by_node.setdefault(node, set()).update(added_hops)
        return hops_by_node


class MergedGraph(DataGraph):
    """The union of a named graph and the default graph, for the lookups of targets, paths and constraints."""

    def __init__(self, named: DataGraph, default: DataGraph) -> None:
        super().__init__(named.reader, named.name, named.changes)
        self._named = named
        self._default = default

    def view_before_changes(self) -> DataGraph:
        """Return the union as it is stored."""
        return MergedGraph(self._named.view_before_changes(), self._default.view_before_changes())

    def list_changed_hops(self) -> Iterable[tuple[Term, Hop]]:
        """Yield the changed hops of both graphs."""
        return chain(self._named.list_changed_hops(), self._default.list_changed_hops())

    def follow(self, node: Term, hop: Hop) -> frozenset[Term]:
        """Return the nodes to which one hop leads from a node in either graph."""
        named_ends, default_ends = self._named.follow(node, hop), self._default.follow(node, hop)
        return named_ends | default_ends if named_ends and default_ends else named_ends or default_ends

    def can_follow(self, node: Term, hop: Hop) -> bool:
        """Return whether a hop leads anywhere from a node in either graph."""
        return self._named.can_follow(node, hop) or self._default.can_follow(node, hop)

    def list_starts(self, hop: Hop) -> set[Term]:
        """Return the starts of a hop in both graphs."""
        return self._named.list_starts(hop) | self._default.list_starts(hop)

    def list_predicates(self, node: Term) -> set[NamedNode]:
        """Return the properties of a node in both graphs."""
        return self._named.list_predicates(node) | self._default.list_predicates(node)
