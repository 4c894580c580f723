"""Analysis of a named update's text: which variables name graphs, and which constructs are refused as unsafe."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from pyoxigraph import DefaultGraph, Literal, NamedNode

from triplewire.broker.config import SparqlConfig
from triplewire.broker.rights import GraphSet, graph_name_for_rights
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.parser import parse_group_pattern
from triplewire.broker.sparql.texts import parse_named_node
from triplewire.broker.update.operations import (
    ClearOperation,
    CreateOperation,
    GraphTransferOperation,
    GraphWildcard,
    InsertOrDeleteDataOperation,
    LoadOperation,
    ModifyOperation,
    Operation,
    parse_operations,
)
from triplewire.broker.update.templates import QuadTemplate, TemplateVariable
from triplewire.gates.connectors.conversion.configured_update import ConfiguredUpdate
from triplewire.jsap.variable_scan import VariableRole, VariableScanResult, scan_variables

from .value_uses import MARKER_PREFIX, check_absent_values, check_list_positions


class TextUsage(NamedTuple):
    """How an update uses graphs and values.

    Attributes:
        read_variables: The variables whose values name graphs that the update reads.
        written_variables: The variables whose values name graphs that the update changes.
        deleting_variables: The variables whose values name graphs from which the update deletes.
        graphs_with_deletions: The constant graphs from which the update deletes, or None for a wildcard such as ALL.
        where_clauses: The WHERE clauses, with a marker IRI in place of each value.
        replaces_default_graph: Whether an operation has WITH or USING.
    """

    read_variables: frozenset[str]
    written_variables: frozenset[str]
    deleting_variables: frozenset[str]
    graphs_with_deletions: GraphSet
    where_clauses: list[tree.GroupGraphPattern]
    replaces_default_graph: bool


def restore_variables(message: str) -> str:
    """Replace the marker IRIs in a message by the variables for which they stand."""
    return re.sub(f"<{re.escape(MARKER_PREFIX)}([^>]*)>", r"?\1", message)


def check_text(configured: ConfiguredUpdate, config: SparqlConfig, optional_names: Collection[str]) -> TextUsage:
    """Check that each graph in an update is a constant or a declared variable, and return how the graphs are used.

    The text is parsed with a marker IRI in place of each declared variable, which shows where the values will go.
    `optional_names` are the variables for which a call may give no value, or a list.

    Raises:
        ValueError: The text gives a caller another way to choose a graph or an address, or to evade a condition.
        ProfileError, RequestError, SyntaxError: The text is invalid.
    """
    entry = configured.profile.updates[configured.id]
    scan = scan_variables(entry.sparql)
    check_list_positions(scan, optional_names)
    markers: dict[str, object] = {name: NamedNode(MARKER_PREFIX + name) for name in entry.forced_bindings}
    for use in scan.variable_uses:
        if _is_address(scan, use.token_index):
            raise ValueError(f"?{use.name} is the address of LOAD, SERVICE, BASE or PREFIX, which must be a constant")
        if use.role is VariableRole.LIMIT_OR_OFFSET and use.name in markers:
            markers[use.name] = Literal("1")
    example = configured.profile.update(configured.id, markers)
    read_variables: set[str] = set()
    written_variables: set[str] = set()
    where_clauses = []
    operations = parse_operations(example.sparql, config.prefixes, config.base_iri)
    for operation in operations:
        if isinstance(operation, ModifyOperation):
            where = parse_group_pattern(operation.where_text).syntax_tree
            _check_minus_patterns(where, operation.where_text)
            check_absent_values(where, optional_names)
            where_clauses.append(where)
        read_variables.update(_select_variable_names(_list_read_graphs(operation)))
        written_variables.update(_select_variable_names(_list_written_graphs(operation)))
    graphs = [graph for operation in operations for graph in _list_graphs_with_deletions(operation)]
    return TextUsage(
        frozenset(read_variables),
        frozenset(written_variables),
        frozenset(_select_variable_names(graphs)),
        _select_constant_graphs(graphs),
        where_clauses,
        any(each.with_graph or each.using_graphs for each in operations if isinstance(each, ModifyOperation)),
    )


def _is_address(scan: VariableScanResult, index: int) -> bool:
    if scan.has_keyword_at(index - 1, "SILENT"):
        index -= 1
    return scan.has_keyword_at(index - 1, "LOAD", "SERVICE", "BASE") or scan.has_keyword_at(index - 2, "PREFIX")


def _check_minus_patterns(where: tree.GroupGraphPattern, where_text: str) -> None:
    """Refuse a value inside MINUS, which removes nothing without a shared variable (SPARQL 1.1 Query, 8.3.2)."""
    for node in tree.walk(where):
        if isinstance(node, tree.Minus):
            text = where_text[node.group_pattern.start_offset : node.group_pattern.end_offset]
            if name := text.partition(MARKER_PREFIX)[2].partition(">")[0]:
                raise ValueError(f"?{name} becomes a constant, which MINUS does not compare; use FILTER NOT EXISTS")


def _list_read_graphs(operation: Operation) -> Iterator[object]:
    if isinstance(operation, GraphTransferOperation):
        yield operation.source
    elif isinstance(operation, ModifyOperation):
        yield from (operation.with_graph, *operation.using_graphs, *operation.using_named_graphs)
        for node in tree.walk(parse_group_pattern(operation.where_text).syntax_tree):
            if isinstance(node, tree.NamedGraphPattern):
                name = node.graph_name
                yield TemplateVariable(name) if isinstance(name, str) else parse_named_node(name.text)


def _list_written_graphs(operation: Operation) -> list[object]:
    match operation:
        case InsertOrDeleteDataOperation():
            return [graph for *_, graph in operation.quad_template.quads]
        case ModifyOperation():
            return [operation.with_graph, *(graph for template in operation.templates for *_, graph in template.quads)]
        case ClearOperation() | LoadOperation():
            return [operation.target_graph]
        case CreateOperation():
            return [operation.graph]
        case GraphTransferOperation():
            return [operation.target, operation.source] if operation.sparql_keyword == "MOVE" else [operation.target]


def _list_graphs_with_deletions(operation: Operation) -> list[object]:
    match operation:
        case InsertOrDeleteDataOperation(is_insert=False, quad_template=template):
            return [graph for *_, graph in template.quads]
        case ModifyOperation(delete_template=QuadTemplate(quads=quads)):
            default_graph = operation.with_graph or DefaultGraph()
            return [default_graph if isinstance(graph, DefaultGraph) else graph for *_, graph in quads]
        case ClearOperation():
            return [operation.target_graph]
        case GraphTransferOperation(sparql_keyword="COPY" | "MOVE"):
            return _list_written_graphs(operation)
    return []


def _select_constant_graphs(graphs: list[object]) -> GraphSet:
    if any(isinstance(graph, GraphWildcard) for graph in graphs):
        return None
    names = (graph_name_for_rights(graph) for graph in graphs if isinstance(graph, NamedNode | DefaultGraph))
    return frozenset(name for name in names if not name.startswith(MARKER_PREFIX))


def _select_variable_names(graphs: Iterable[object]) -> Iterator[str]:
    for graph in graphs:
        # BIND, FILTER or a triple pattern would let a value choose this graph, after the gate has checked the rights.
        if isinstance(graph, TemplateVariable):
            raise ValueError(f"?{graph.name} is a graph, so it must be in `types` or be the `caller`")  # noqa: TRY004 - it is the text that is wrong
        if isinstance(graph, NamedNode) and graph.value.startswith(MARKER_PREFIX):
            yield graph.value.removeprefix(MARKER_PREFIX)
