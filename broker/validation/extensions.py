"""Finding the features of SHACL 1.2 and DASH that a reader of SHACL 1.0 would misread or overlook.

Most such features need no code here, because they are an unknown property in SHACL's namespace, or a malformed value of
a known one. The others are well-formed SHACL 1.0 with another meaning, and count as unsupported too.
"""

from __future__ import annotations

from collections.abc import Iterator

from pyoxigraph import BlankNode, Literal, NamedNode, Triple

from triplewire.broker.model import Term
from triplewire.broker.values.namespaces import OWL, RDF, RDFS, SHACL, XSD

from .shapes_graph import ShapesGraph
from .vocabulary import DESCRIPTIVE_PROPERTIES, REIFIES, sh

_DASH = "http://datashapes.org/dash#"
_IMPORTS, _VERSION_IRI = NamedNode(f"{OWL}imports"), NamedNode(f"{OWL}versionIRI")
# An import of these adds no shape that applies to the data by itself.
_KNOWN_VOCABULARIES = frozenset(namespace.rstrip("#") for namespace in (RDF, RDFS, OWL, XSD, SHACL, _DASH))
# Each instance is both a class and a node shape.
SHAPE_CLASSES = (sh("ShapeClass"), NamedNode(f"{_DASH}ShapeClass"))
# These name a shape at its focus node, the reverse of `sh:targetNode`.
REVERSE_TARGETS = (sh("shape"), NamedNode(f"{_DASH}shape"))
# The parameters of DASH's constraint components. Its other properties, such as `dash:editor`, validate nothing.
_DASH_PARAMETERS = frozenset(
    NamedNode(_DASH + name)
    for name in (
        *("closedByTypes", "coExistsWith", "hasValueIn", "hasValueWithClass", "indexed", "nonRecursive", "reifiableBy"),
        *("rootClass", "scriptConstraint", "singleLine", "stem", "subSetOf", "symmetric", "uniqueValueForClass"),
        "uriStart",
    )
)


def find_annotations(graph: ShapesGraph, node: Term, name: str, value: Term) -> list[tuple[NamedNode, Term]]:
    """Return the SHACL properties that `{| … |}` attaches to one value of a shape, except for descriptive ones."""
    assert isinstance(node, NamedNode | BlankNode)
    return [
        (predicate, annotation)
        for reifier in graph.find_subjects(REIFIES, Triple(node, sh(name), value))
        for predicate, annotations in graph.get_properties(reifier).items()
        if predicate.value.startswith(SHACL) and predicate.value.removeprefix(SHACL) not in DESCRIPTIVE_PROPERTIES
        for annotation in annotations
    ]


def list_dash_constraints(graph: ShapesGraph, node: Term) -> Iterator[NamedNode]:
    """Yield the parameter of each DASH constraint of a shape. The value `false` switches such a constraint off."""
    for predicate, values in graph.get_properties(node).items():
        if predicate in _DASH_PARAMETERS:
            yield from (predicate for value in values if value != Literal(False))


def is_undefined_dash_shape(graph: ShapesGraph, node: Term) -> bool:
    """Return whether a node is a shape such as `dash:ListShape`, whose definition is not in the files."""
    return isinstance(node, NamedNode) and node.value.startswith(_DASH) and not graph.get_properties(node)


def list_missing_imports(graph: ShapesGraph) -> Iterator[tuple[Term, Term]]:
    """Yield the subject and the object of each `owl:imports` whose ontology is in none of the files."""
    for node in graph.subjects:
        for ontology in graph.get_values(node, _IMPORTS):
            if isinstance(ontology, NamedNode):
                is_known = ontology.value.rstrip("#") in _KNOWN_VOCABULARIES or ontology.value in graph.document_iris
                if is_known or graph.find_subjects(_VERSION_IRI, ontology):
                    continue
            if not graph.get_properties(ontology):
                yield node, ontology


def is_node_expression(graph: ShapesGraph, value: Term) -> bool:
    """Return whether a value stands for nodes that are computed, as `[ sh:select "…" ]` does, and not for itself."""
    return isinstance(value, BlankNode) and bool(graph.get_properties(value))
