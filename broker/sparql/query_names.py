"""The IRIs that a query expects in the data, which a client can look up to find a misspelled one.

Counting a pattern's matches does not reveal every such IRI. A path with `*` matches without its property, and an
OPTIONAL removes no rows. The names in a CONSTRUCT template are left out, because the query creates them, and so are
those in a SERVICE, whose data is elsewhere.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from enum import StrEnum

from . import tree

MAX_NAMES = 200  # a client sends a query for each


class Role(StrEnum):
    """The role of an IRI in a query."""

    PROPERTY = "property"
    CLASS = "class"
    RESOURCE = "resource"  # a subject or an object
    VALUE = "value"  # of a variable, which can be in any position or name a graph


@dataclass(frozen=True, slots=True)
class Name:
    """One use of an IRI. The field names are keys in the JSON of `/explain/patterns`."""

    text: str
    span: tuple[int, int] | None
    role: Role
    graph: str | None  # the IRI of the enclosing GRAPH
    is_required: bool  # false inside OPTIONAL and negations


@dataclass(frozen=True, slots=True)
class _Place:
    graph: str | None = None
    is_required: bool = True
    excludes_values: bool = False  # under `!`, where a comparison means the same as `!=`

    def name_iris(self, terms: Iterable[object], role: Role) -> Iterator[Name]:
        for term in terms:
            if isinstance(term, tree.Constant) and term.kind is tree.TermKind.IRI:
                span = (term.start_offset, term.end_offset) if term.start_offset >= 0 else None
                yield Name(term.text, span, role, self.graph, self.is_required)


def list_names(query: tree.Select) -> list[Name]:
    """Return at most `MAX_NAMES` distinct uses of IRIs. Values come last, because a query can list thousands."""
    uses = [*_Place().name_iris(query.describe_targets, Role.RESOURCE), *_find_names(query)]
    names: dict[tuple[str, Role, str | None], Name] = {}
    for name in sorted(uses, key=lambda name: (name.role is Role.VALUE, not name.is_required)):
        names.setdefault((name.text, name.role, name.graph), name)
    return list(names.values())[:MAX_NAMES]


def _find_names(query: tree.Select) -> Iterator[Name]:
    pending: list[tuple[tree.TreeNode, _Place]] = [(query, _Place())]
    while pending:
        node, place = pending.pop()
        if not isinstance(node, tree.Service):
            yield from _find_in_node(node, place)
            inner_place = _enter_node(node, place)
            pending += [(child, inner_place) for child in reversed(tree.children_of(node))]


def _enter_node(node: tree.TreeNode, place: _Place) -> _Place:
    """Return the place of a node's children."""
    match node:
        case tree.NamedGraphPattern(graph):
            return replace(place, graph=graph.text if isinstance(graph, tree.Constant) else None)
        case tree.UnaryOperation("!"):
            return replace(place, is_required=False, excludes_values=not place.excludes_values)
        case tree.OptionalPattern() | tree.Minus() | tree.Exists(is_negated=True):
            return replace(place, is_required=False)
    return place


def _find_in_node(node: tree.TreeNode, place: _Place) -> Iterator[Name]:
    match node:
        case tree.TriplesBlock(triples):
            for triple in triples:
                yield from _find_in_triple(triple, place)
        case tree.Values(rows=rows):
            yield from place.name_iris((term for row in rows or () for term in row.values()), Role.VALUE)
        case tree.BinaryOperationChain(("=",), operands) | tree.FunctionCall("IN" | "SAMETERM", operands):
            # An IRI that is compared with a function's result, such as a datatype, need not be in any triple.
            if not place.excludes_values and any(isinstance(operand, tree.Variable) for operand in operands):
                constants = (operand.constant for operand in operands if isinstance(operand, tree.Term))
                yield from place.name_iris(constants, Role.VALUE)


def _find_in_triple(triple: tree.Triple, place: _Place) -> Iterator[Name]:
    subject, path, object_ = triple
    predicates = list(tree.list_predicates(path))
    has_class = [predicate and predicate.text for predicate in predicates] == [tree.RDF_TYPE]
    yield from place.name_iris(predicates, Role.PROPERTY)
    yield from place.name_iris([object_], Role.CLASS if has_class else Role.RESOURCE)
    yield from place.name_iris([subject], Role.RESOURCE)
