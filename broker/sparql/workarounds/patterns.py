"""Helpers for the workarounds that rewrite graph patterns: group contexts, and formatting of triple patterns."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from triplewire.broker.sparql.parser import SparqlTextRewriter
from triplewire.broker.sparql.tree import (
    AlternativePath,
    Constant,
    Exists,
    Filter,
    GroupGraphPattern,
    InversePath,
    Lateral,
    NamedGraphPattern,
    NegatedPropertySet,
    PredicatePath,
    PropertyPath,
    RepeatedPath,
    Select,
    SequencePath,
    Service,
    SubjectOrObject,
    TreeNode,
    Triple,
    TriplesBlock,
    TripleTerm,
    children_of,
    path_always_matches_quad,
    variables_in_scope,
    walk,
)


class GroupContext(NamedTuple):
    """The context in which a group is evaluated.

    Attributes:
        graph_name: The name after the innermost enclosing GRAPH, or None in the default graph.
        lateral_variables: The variables before an enclosing LATERAL. Oxigraph refuses AS and VALUES for them.
        graph_nodes: The variables and constants that every solution has as the subject or object of a triple.
        has_outer_row: Whether the group is inside EXISTS, LATERAL or `GRAPH ?g`, where Oxigraph adds the variables from
            outside to all solutions.
    """

    graph_name: str | Constant | None = None
    lateral_variables: frozenset[str] = frozenset()
    graph_nodes: frozenset[SubjectOrObject] = frozenset()
    has_outer_row: bool = False


def find_group_contexts(query: Select) -> dict[int, GroupContext]:
    """Return the context of each group, by the group's offset. Of a SERVICE, only the outermost group is listed."""
    contexts: dict[int, GroupContext] = {}
    pending: list[tuple[TreeNode, GroupContext]] = [(query, GroupContext())]
    while pending:
        node, context = pending.pop()
        if isinstance(node, GroupGraphPattern):
            context = context._replace(graph_nodes=context.graph_nodes.union(find_nodes_of_group(node)))
            contexts[node.start_offset] = context
            pending += _enter_elements(node, context)
        elif isinstance(node, Service):
            contexts[node.group_pattern.start_offset] = context
        else:
            if isinstance(node, NamedGraphPattern):
                has_outer_row = context.has_outer_row or isinstance(node.graph_name, str)
                context = context._replace(graph_name=node.graph_name, has_outer_row=has_outer_row)
            elif isinstance(node, Exists):
                context = context._replace(lateral_variables=frozenset(), has_outer_row=True)
            pending += [(child, context) for child in children_of(node)]
    return contexts


def _enter_elements(group: GroupGraphPattern, context: GroupContext) -> Iterator[tuple[TreeNode, GroupContext]]:
    has_lateral = any(isinstance(element, Lateral) for element in group.elements)
    variables = context.lateral_variables
    for element in group.elements:
        if isinstance(element, Lateral):
            yield element, context._replace(lateral_variables=variables, has_outer_row=True)
        else:
            yield element, context._replace(graph_nodes=frozenset())
        if has_lateral:
            variables |= variables_in_scope(element)


def find_graph_nodes(triples: Iterable[Triple]) -> set[SubjectOrObject]:
    """Return the variables and constants that each solution of the patterns has as the subject or object of a quad."""
    return {end for subject, path, object_ in triples if path_always_matches_quad(path) for end in (subject, object_)}


def find_nodes_of_group(group: GroupGraphPattern) -> Iterator[SubjectOrObject]:
    """Yield the result of `find_graph_nodes` for a group's own triple patterns."""
    for element in group.elements:
        if isinstance(element, TriplesBlock):
            yield from find_graph_nodes(element.triple_patterns)
        elif isinstance(element, Lateral):
            yield from find_nodes_of_group(element.group_pattern)


def list_basic_graph_patterns(group: GroupGraphPattern) -> list[list[TriplesBlock]]:
    """List a group's basic graph patterns, each of which is the blocks of triples that only FILTERs separate."""
    elements = (element for element in group.elements if not isinstance(element, Filter))
    return [
        [block for block in run if isinstance(block, TriplesBlock)]
        for is_triples, run in groupby(elements, lambda element: isinstance(element, TriplesBlock))
        if is_triples
    ]


def reuses_blank_node_label(query: Select) -> bool:
    """Check whether two basic graph patterns share a blank node label, which SPARQL forbids."""
    labels = [
        name
        for node in walk(query)
        if isinstance(node, GroupGraphPattern)
        for blocks in list_basic_graph_patterns(node)
        for name in set[str]().union(*map(variables_in_scope, blocks))
        if name.startswith("_:")
    ]
    return len(labels) > len(set(labels))


def replace_basic_graph_pattern(blocks: Sequence[TriplesBlock], text: str, rewriter: SparqlTextRewriter) -> None:
    """Put a text in the place of the first block of triples, and remove the other blocks."""
    for block in blocks:
        rewriter.replace(block.start_offset, block.end_offset, text if block is blocks[0] else "")


def format_triple(triple: Triple, format_blank_node: Callable[[str], str]) -> str:
    """Write a triple pattern, without a dot."""

    def format_node(node: SubjectOrObject) -> str:
        if isinstance(node, TripleTerm):
            return f"<<( {format_triple(node.triple, format_blank_node)} )>>"
        if isinstance(node, Constant):
            return node.text
        return format_blank_node(node) if node.startswith("_:") else f"?{node}"

    subject, path, object_ = triple
    return f"{format_node(subject)} {format_path(path)} {format_node(object_)}"


def format_path(path: PropertyPath, format_iri: Callable[[Constant], str] = attrgetter("text")) -> str:
    """Write a property path, in brackets unless it is one predicate."""
    format_part = partial(format_path, format_iri=format_iri)
    match path:
        case PredicatePath(predicate):
            return f"?{predicate}" if isinstance(predicate, str) else format_iri(predicate)
        case InversePath(inner):
            return f"( ^ {format_part(inner)} )"
        case SequencePath(steps):
            return f"( {' / '.join(map(format_part, steps))} )"
        case AlternativePath(paths):
            return f"( {' | '.join(map(format_part, paths))} )"
        case RepeatedPath(inner, allows_zero_length, is_transitive):
            return f"( {format_part(inner)} {('*' if allows_zero_length else '+') if is_transitive else '?'} )"
        case NegatedPropertySet(forward, inverse):
            members = [*map(format_iri, forward), *(f"^ {format_iri(predicate)}" for predicate in inverse)]
            return f"( ! ( {' | '.join(members)} ) )"
