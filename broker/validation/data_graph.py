"""A graph of the dataset as the shapes see it: the stored triples, with the changes of an unwritten update.

The default graph is validated by itself. A named graph G is validated as follows:

1. Targets, paths and constraints all see the *union* of G and the default graph, each with its inferred triples. A
   triple that both have counts once. No other graph is visible, and the graphs that mark inferred triples add nothing.
2. G's report has the results of that union, except for those that the default graph also has by itself, whether or not
   the default graph is validated. Results are the same if they agree in focus node, constraint, path and value.
3. That exception does not apply to G's *own* focus nodes, which keep all their results. A focus node is G's own if
   - it is the subject of a triple in G, or
   - a triple in G makes it a target of the shape, through `sh:targetObjectsOf`, or
   - the shape names it with `sh:targetNode`, and it is not the subject of a triple in the default graph.

So if the default graph is valid, G has exactly the results that its triples would have in the default graph. A fault of
the schema is not repeated for each graph that uses the schema, and a triple in the default graph cannot hide a result
on a node that G describes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import islice
from typing import Any, TypeAlias

from pyoxigraph import BlankNode, NamedNode, Quad

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.model import GraphName, Term
from triplewire.broker.store.computation import STEPS_PER_CHECKPOINT

from .paths import Step
from .reachability import find_reachable
from .vocabulary import SUBCLASS_OF, TYPE

# For a node and a step from it, the nodes at the other end.
_Links: TypeAlias = dict[Term, dict[Step, set[Term]]]

TO_TYPE = Step(TYPE)
_TO_SUPERCLASS = Step(SUBCLASS_OF)
_FIRST_PAGE_QUADS = 64
_PAGE_GROWTH_FACTOR = 8
_MAX_CACHED_LOOKUPS = 100_000
_NO_LINKS: dict[Step, set[Term]] = {}


class StoreReader:
    """The lookups of one validation. It counts the steps of all work, and calls `checkpoint`, which may raise.

    Attributes:
        shape_location: The shape that was checked last, which `checkpoint` can name in an error.
    """

    def __init__(self, dataset: Dataset, checkpoint: Callable[[str], None]) -> None:
        self.shape_location = ""
        self._dataset = dataset
        self._checkpoint = checkpoint
        self._steps_until_checkpoint = STEPS_PER_CHECKPOINT

    def count_steps(self, count: int = 1) -> None:
        """Count units of work, each of a few microseconds."""
        self._steps_until_checkpoint -= count
        while self._steps_until_checkpoint <= 0:
            self._steps_until_checkpoint += STEPS_PER_CHECKPOINT
            self._checkpoint(self.shape_location)

    def match(self, subject: Any, predicate: Any, object_: Any, graph: GraphName, limit: int = -1) -> list[Quad]:
        """Return the stored quads that match a pattern. With `limit`, the search may end when it has that many."""
        if not (subject is None or isinstance(subject, NamedNode | BlankNode)):
            return []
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
        moved_classes: The classes that gain or lose a direct superclass.
    """

    def __init__(self, *, hides_stored: bool = False) -> None:
        self.hides_stored = hides_stored
        self.added: _Links = {}
        self.removed: _Links = {}
        self.moved_classes: set[Term] = set()

    def record(self, quad: Quad, *, is_added: bool) -> None:
        """Record that a triple is added or removed."""
        subject, predicate, object_ = quad.subject, quad.predicate, quad.object
        if is_added or not self.hides_stored:
            links = self.added if is_added else self.removed
            links.setdefault(subject, {}).setdefault(Step(predicate), set()).add(object_)
            links.setdefault(object_, {}).setdefault(Step(predicate, is_inverse=True), set()).add(subject)
        if predicate == SUBCLASS_OF:
            self.moved_classes.add(subject)

    def list_steps(self) -> Iterable[tuple[Term, Step]]:
        """Yield each node with each step from it whose end has changed."""
        return ((node, step) for links in (self.added, self.removed) for node, steps in links.items() for step in steps)


class DataGraph:
    """One graph after some changes, with a cache of its lookups. The store must not change while it is in use.

    The class hierarchy is that of the graph itself together with that of `schema`.
    """

    def __init__(
        self, reader: StoreReader, name: GraphName, changes: GraphChanges, schema: DataGraph | None = None
    ) -> None:
        self.changes = changes
        self.schema = schema
        self.count_steps = reader.count_steps
        self.reader = reader
        self._name = name
        self._ends: dict[tuple[Term, Step], frozenset[Term]] = {}
        self._classes_by_types: dict[frozenset[Term], set[Term]] = {}

    def view_before_changes(self) -> DataGraph:
        """Return the graph as it is stored."""
        schema = None if self.schema is None else self.schema.view_before_changes()
        return DataGraph(self.reader, self._name, GraphChanges(), schema)

    def _match_stored(self, node: Term | None, step: Step, limit: int = -1) -> list[Quad]:
        if self.changes.hides_stored:
            return []
        subject, object_ = (None, node) if step.is_inverse else (node, None)
        return self.reader.match(subject, step.predicate, object_, self._name, limit)

    def follow(self, node: Term, step: Step) -> frozenset[Term]:
        """Return the nodes to which one step leads from a node."""
        ends = self._ends.get((node, step))
        if ends is not None:
            self.count_steps(1 + len(ends))
            return ends
        quads = self._match_stored(node, step)
        ends = frozenset([quad.subject for quad in quads] if step.is_inverse else [quad.object for quad in quads])
        if removed := self.changes.removed.get(node, _NO_LINKS).get(step):
            ends -= removed
        if added := self.changes.added.get(node, _NO_LINKS).get(step):
            ends |= added
        if len(self._ends) > _MAX_CACHED_LOOKUPS:
            self._ends.clear()
        self._ends[node, step] = ends
        return ends

    def can_follow(self, node: Term, step: Step) -> bool:
        """Return whether a step leads anywhere from a node, without reading all its ends."""
        if step in self.changes.added.get(node, _NO_LINKS):
            return True
        removed_count = len(self.changes.removed.get(node, _NO_LINKS).get(step, ()))
        return len(self._match_stored(node, step, removed_count + 1)) > removed_count

    def list_starts(self, step: Step) -> set[Term]:
        """Return all nodes from which a step leads anywhere, and possibly some from which it did before the changes."""
        starts: set[Term] = {
            quad.object if step.is_inverse else quad.subject for quad in self._match_stored(None, step)
        }
        self.count_steps(len(self.changes.added))
        return starts | {node for node, steps in self.changes.added.items() if step in steps}

    def list_predicates(self, node: Term) -> set[NamedNode]:
        """Return the properties of a node, and possibly some that it had before the changes."""
        stored = [] if self.changes.hides_stored else self.reader.match(node, None, None, self._name)
        added = self.changes.added.get(node, _NO_LINKS)
        return {quad.predicate for quad in stored} | {step.predicate for step in added if not step.is_inverse}

    def find_classes(self, node: Term) -> set[Term]:
        """Return the types of a node, and all their superclasses."""
        types = self.follow(node, TO_TYPE)
        classes = self._classes_by_types.get(types)
        if classes is None:
            classes = self._classes_by_types[types] = self._follow_hierarchy(types, _TO_SUPERCLASS)
        return classes

    def find_instances(self, classes: Iterable[Term]) -> set[Term]:
        """Return the instances of some classes and of their subclasses."""
        subclasses = self._follow_hierarchy(classes, _TO_SUPERCLASS.reverse())
        return {instance for subclass in subclasses for instance in self.follow(subclass, TO_TYPE.reverse())}

    def _follow_hierarchy(self, classes: Iterable[Term], step: Step) -> set[Term]:
        schema = self.schema
        if schema is None:
            return find_reachable(classes, lambda node: self.follow(node, step))
        return find_reachable(classes, lambda node: self.follow(node, step) | schema.follow(node, step))
