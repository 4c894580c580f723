"""The quads that expire with a subject: its own, and those of the *dependents* that nothing else refers to.

A dependent is a blank node, or one of the named nodes that the importer gives an observation. Those are recognized by
their property and their class together, because a result can also be a term of a vocabulary, which must stay.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any, TypeAlias

from pyoxigraph import BlankNode, NamedNode, Quad

from triplewire.broker.model import GraphName
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.values.namespaces import RDF

SubjectInGraph: TypeAlias = tuple[Any, GraphName]

_RDF_TYPE = NamedNode(f"{RDF}type")
_DEPENDENT_CLASS_BY_PROPERTY = {
    NamedNode("http://www.w3.org/ns/sosa/hasResult"): NamedNode("http://qudt.org/schema/qudt/QuantityValue"),
    NamedNode("http://www.w3.org/ns/sosa/phenomenonTime"): NamedNode("http://www.w3.org/2006/time#Instant"),
}


class DependentFinder:
    """A view of the asserted quads that knows the dependents of subjects. It is valid while the store lock is held.

    A node for which `has_own_time` is true is no dependent, because it expires by itself.
    If `has_dependents` is false, no node counts as a dependent.
    """

    def __init__(
        self, asserted: OxigraphStore, has_own_time: Callable[[SubjectInGraph], bool], *, has_dependents: bool
    ) -> None:
        self._has_dependents = has_dependents
        self._asserted = asserted
        self._has_own_time = has_own_time

    def collect_quads(self, subjects: set[SubjectInGraph]) -> set[Quad]:
        """Return the quads of the subjects, and of the dependents that can be reached only through them."""
        quads_by_node: dict[SubjectInGraph, list[Quad]] = {}
        unvisited = list(subjects)
        while unvisited:
            node = unvisited.pop()
            if node not in quads_by_node and (node in subjects or not self._has_own_time(node)):
                quads = quads_by_node[node] = list(self._match(node[0], None, node[1]))
                unvisited += self._find_dependents(quads)
        shared = [
            node
            for node in quads_by_node.keys() - subjects
            if any((quad.subject, quad.graph_name) not in quads_by_node for quad in self._match(None, node[0], None))
        ]
        while shared:
            if (node := shared.pop()) not in subjects:
                shared += ((quad.object, quad.graph_name) for quad in quads_by_node.pop(node, []))
        return {quad for quads in quads_by_node.values() for quad in quads}

    def has_quads(self, node: SubjectInGraph) -> bool:
        """Check whether a node is the subject of any quad in its graph."""
        return any(True for _ in self._match(node[0], None, node[1]))

    def find_adopted_node(self, quad: Quad) -> SubjectInGraph | None:
        """Return the stored node that a new quad could turn into a dependent of something that expires, or None."""
        if not self._has_dependents:
            return None
        if quad.predicate == _RDF_TYPE and quad.object in _DEPENDENT_CLASS_BY_PROPERTY.values():
            subject = (quad.subject, quad.graph_name)
            return subject if self.has_quads(subject) else None
        for dependent in self._find_dependents([quad]):
            if self.has_quads(dependent) and not self._has_own_time(dependent):
                # One more reference can only keep a node for longer.
                is_referenced = any(link.subject != dependent[0] for link in self._match(None, dependent[0], None))
                return None if is_referenced else dependent
        return None

    def _find_dependents(self, quads: Iterable[Quad]) -> Iterator[SubjectInGraph]:
        for quad in quads:
            if self._has_dependents and (isinstance(quad.object, BlankNode) or self._is_named_dependent(quad)):
                yield quad.object, quad.graph_name

    def _is_named_dependent(self, link: Quad) -> bool:
        dependent_class = _DEPENDENT_CLASS_BY_PROPERTY.get(link.predicate)
        return (
            dependent_class is not None
            and isinstance(node := link.object, NamedNode)
            and Quad(node, _RDF_TYPE, dependent_class, link.graph_name) in self._asserted
        )

    def _match(self, subject: Any, object_: Any, graph: GraphName | None) -> Iterator[Quad]:
        asserted = self._asserted
        return (quad for quad in asserted.quads_for_pattern(subject, None, object_, graph) if quad in asserted)
