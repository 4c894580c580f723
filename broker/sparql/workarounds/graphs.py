"""The workarounds for sub-SELECT and VALUES inside GRAPH.

The standard evaluates the pattern of `GRAPH ?g` in each named graph (SPARQL 1.1 Query, 18.5). Oxigraph instead adds
`?g` to each triple pattern inside. That goes wrong in two cases:

- A group without triples of its own does not bind `?g`, and does not check that the graph exists. But the empty pattern
  does both, and Oxigraph keeps it in front of a LATERAL. So such a group gets `MATCH_ACTIVE_GRAPH` at its start.
- A sub-SELECT hides `?g`, and so groups and limits the solutions of all graphs together. It is put into a LATERAL,
  which evaluates it for each graph, and gets the column `?g`, through which the graph's name reaches its patterns.
  If it has a `?g` of its own, that is renamed first.
"""

from __future__ import annotations

from triplewire.broker.sparql.lexer import replace_text_spans
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, unused_variable_names
from triplewire.broker.sparql.tree import (
    Filter,
    GroupElement,
    GroupGraphPattern,
    Minus,
    NamedGraphPattern,
    OptionalPattern,
    Select,
    Service,
    SubSelect,
    TriplesBlock,
    UnionPattern,
    Values,
    variables_in_scope,
    walk,
)

from .patterns import GroupContext, find_group_contexts

MATCH_ACTIVE_GRAPH = "LATERAL { }"


def rename_shadowing_variables(parsed: ParsedSparql[Select]) -> str | None:
    """Return the query with a new name for each sub-SELECT's own variable that is named like that of its GRAPH.

    Return None if there is no such variable.
    """
    if not any(isinstance(name, str) for name in parsed.graph_names):
        return None
    contexts = find_group_contexts(parsed.syntax_tree)
    new_names = unused_variable_names("triplewire_own", parsed.variable_names())
    names_by_span: dict[tuple[int, int], str] = {}
    for node in walk(parsed.syntax_tree, services=False):
        match node:
            case GroupGraphPattern([SubSelect(select)], start, end):
                name = contexts[start].graph_name
                if isinstance(name, str) and name not in variables_in_scope(select):
                    new_name = f"?{next(new_names)}"
                    for token in parsed.variable_tokens:
                        if token.text[1:] == name and start <= token.start_offset < end:
                            names_by_span.setdefault((token.start_offset, token.end_offset), new_name)
    changes = sorted((*span, name) for span, name in names_by_span.items())
    return replace_text_spans(parsed.text, changes) if changes else None


def rewrite_group_in_graph(group: GroupGraphPattern, context: GroupContext, rewriter: SparqlTextRewriter) -> None:
    """If a group is inside GRAPH, make Oxigraph evaluate it in each graph. Its parts must be rewritten already."""
    name = context.graph_name
    if name is None:
        return
    match [element for element in group.elements if not isinstance(element, Filter)]:
        case [SubSelect(select)] if isinstance(name, str) or not _starts_with_triples(group):
            if isinstance(name, str):
                _add_graph_column(select, name, context, rewriter)
            rewriter.enclose_content(group, "LATERAL {", "}")
        case [Values() | Service() | NamedGraphPattern(), *_] if not _starts_with_triples(group):
            rewriter.insert_after(group.start_offset, MATCH_ACTIVE_GRAPH)


def _starts_with_triples(group: GroupGraphPattern) -> bool:
    """Check whether each solution of a group has matched a triple pattern before its first OPTIONAL or MINUS."""
    for element in group.elements:
        if isinstance(element, OptionalPattern | Minus):
            break
        if _matches_triples(element):
            return True
    return False


def _matches_triples(element: GroupElement) -> bool:
    match element:
        case UnionPattern(branches):
            return all(map(_starts_with_triples, branches))
        case SubSelect(select):
            return (select.has_group_by or not select.has_grouping) and _starts_with_triples(select.where)
    return isinstance(element, TriplesBlock)


def _add_graph_column(select: Select, name: str, context: GroupContext, rewriter: SparqlTextRewriter) -> None:
    columns = {column for column in variables_in_scope(select) if not column.startswith("_:")}
    if name in columns:
        return
    if select.star_text_span is not None:
        if not select.has_grouping:  # which Oxigraph must refuse
            rewriter.replace(*select.star_text_span, " ".join(f"?{column}" for column in sorted({name, *columns})))
        return
    column = f"?{name}"
    if select.has_group_by:
        span = (select.where_end_offset, select.group_by_end_offset)
        rewriter.replace(*span, f"{rewriter.text_between(*span)} {column}")
    elif select.has_grouping and name in context.lateral_variables:
        rewriter.insert_after(select.where_end_offset - 1, f"GROUP BY {column}")
    elif select.has_grouping:
        # GROUP BY would lose the row of a graph without solutions. This column has no value, so ?g keeps its own.
        column = f"( COALESCE( ) AS {column} )"
    rewriter.insert_before(select.columns[0].start_offset, column)
