"""Distinguishing the new violations of an update from old ones whose blank nodes it replaces.

A document that is sent again has new blank nodes, so its results get new IRIs. Such a result is an old one if the
update also removes a result that is the same except for blank nodes at the same *place*: the IRIs and properties
through which the data reaches them most directly. Each removed result stands for one added result.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator
from typing import NamedTuple, TypeAlias

from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad, Triple

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.model import GraphName, QuadDelta, Term
from triplewire.broker.model.derived_graphs import SourceGraph, is_derived_graph

from .counts import find_report_source
from .vocabulary import PATH_TEXT, sh

_Link: TypeAlias = tuple[Term, NamedNode]  # an IRI, and a property of it

_SEVERITY, _VIOLATION, _PATH = sh("resultSeverity"), sh("Violation"), sh("resultPath")
_DATA_PROPERTIES = frozenset({sh("focusNode"), sh("value")})
_SHAPE_PROPERTIES = frozenset(
    {_PATH, PATH_TEXT, sh("sourceShape"), sh("sourceConstraintComponent"), sh("resultMessage")}
)


class Violation(NamedTuple):
    """A result with the severity `sh:Violation`, its report, and the graph that it is about."""

    result: Term
    report: GraphName
    source: SourceGraph


def find_new_violations(delta: QuadDelta, dataset: Dataset) -> list[Violation]:
    """Return the violations that an unwritten delta adds to the reports, except for those that replace old ones."""
    severities = delta.narrow(_SEVERITY.__eq__)
    added = _list_violations(severities.inserted)
    if not added or not (removed := _list_violations(severities.deleted)):
        return added

    def is_new_node(node: BlankNode, source: SourceGraph) -> bool:
        match = dataset.match_quads
        return not any(
            any(match(node, None, None, graph)) or any(match(None, None, node, graph))
            for graph in {source, DefaultGraph()}
        )

    old_counts = Counter(_describe_violations(removed, delta.deleted, lambda _node, _source: True).values())
    new_violations = []
    for violation, description in _describe_violations(added, delta.inserted, is_new_node).items():
        if old_counts[description]:
            old_counts[description] -= 1
        else:
            new_violations.append(violation)
    return new_violations


def _list_violations(quads: Iterable[Quad]) -> list[Violation]:
    return [
        Violation(quad.subject, quad.graph_name, source)
        for quad in quads
        if quad.predicate == _SEVERITY
        and quad.object == _VIOLATION
        and (source := find_report_source(quad.graph_name)) is not None
    ]


def _describe_violations(
    violations: Iterable[Violation], quads: Iterable[Quad], is_replaceable: Callable[[BlankNode, SourceGraph], bool]
) -> dict[Violation, Hashable]:
    """Return the content of each violation in `quads`, with a place instead of each blank node that is replaceable."""
    places = _find_places(quads)

    def mask(term: Term, source: SourceGraph) -> Hashable:
        if isinstance(term, Triple):
            return mask(term.subject, source), term.predicate, mask(term.object, source)
        return places[term] if isinstance(term, BlankNode) and term in places and is_replaceable(term, source) else term

    violations_by_node = {(violation.result, violation.report): violation for violation in violations}
    contents: dict[Violation, set[Hashable]] = {each: {each.report} for each in violations_by_node.values()}
    for quad in quads:
        if (violation := violations_by_node.get((quad.subject, quad.graph_name))) is None:
            continue
        predicate, value = quad.predicate, quad.object
        if predicate in _DATA_PROPERTIES:
            contents[violation].add((predicate, mask(value, violation.source)))
        elif predicate in _SHAPE_PROPERTIES and not (predicate == _PATH and isinstance(value, BlankNode)):
            contents[violation].add((predicate, value))
    return {violation: frozenset(content) for violation, content in contents.items()}


def _find_places(quads: Iterable[Quad]) -> dict[BlankNode, frozenset[_Link]]:
    """Return for each blank node of the data the links that start the shortest paths to that node, if any."""
    children, level = _index_blank_nodes(quad for quad in quads if not is_derived_graph(quad.graph_name))
    places: dict[BlankNode, frozenset[_Link]] = {}
    while level:
        places.update((node, frozenset(links)) for node, links in level.items())
        parents, level = level, defaultdict(set)
        for parent, links in parents.items():
            for child in children[parent]:
                if child not in places:
                    level[child] |= links
    return dict.fromkeys(children, frozenset()) | places


def _index_blank_nodes(quads: Iterable[Quad]) -> tuple[dict[BlankNode, list[BlankNode]], dict[BlankNode, set[_Link]]]:
    """Return the blank objects of each blank node, and the links to those that an IRI refers to."""
    children: dict[BlankNode, list[BlankNode]] = {}
    links: dict[BlankNode, set[_Link]] = defaultdict(set)
    for quad in quads:
        subject = quad.subject
        if isinstance(subject, BlankNode):
            children.setdefault(subject, [])
        for node in _list_blank_nodes(quad.object):
            children.setdefault(node, [])
            if isinstance(subject, BlankNode):
                children[subject].append(node)
            else:
                links[node].add((subject, quad.predicate))
    return children, links


def _list_blank_nodes(term: Term) -> Iterator[BlankNode]:
    if isinstance(term, BlankNode):
        yield term
    elif isinstance(term, Triple):
        yield from _list_blank_nodes(term.subject)
        yield from _list_blank_nodes(term.object)
