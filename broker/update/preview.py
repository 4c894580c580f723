"""Translation of an update into read-only queries for the quads that it would remove. Nothing here touches a store.

Each operation becomes *writes*: graph patterns whose solutions are the quads that it deletes or inserts. A quad is
removed if it exists now and its last write is a deletion. All patterns read the present dataset, so the result is only
an estimate if an operation reads what an earlier one may have changed.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

from pyoxigraph import DefaultGraph, NamedNode

from triplewire.broker.errors import QueryTooComplex
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.outline import split_triples
from triplewire.broker.sparql.parser import SparqlTextRewriter, parse_group_pattern

from .operations import (
    ClearOperation,
    GraphTransferOperation,
    GraphWildcard,
    InsertOrDeleteDataOperation,
    LoadOperation,
    ModifyOperation,
    Operation,
)
from .templates import GraphRef, QuadTemplate, TemplateTerm, serialize_template_term

_MAX_PATTERN_CHARS = 1_000_000
# The names must differ from the update's own variables. The default graph is the empty string.
_COLUMNS = _S, _P, _O, _G = "?_quad_s", "?_quad_p", "?_quad_o", "?_quad_g"
_TRIPLE = f"{_S} {_P} {_O}"
_QUAD = f"{_TRIPLE} {_G}"
_BLANK_NODE_PREFIX = "_quad_blank"
_QUAD_EXISTS = (
    f"FILTER({' && '.join(f'BOUND({column})' for column in _COLUMNS)}) "
    f'FILTER(IF(sameTerm({_G}, ""), EXISTS {{ {_TRIPLE} }}, EXISTS {{ GRAPH {_G} {{ {_TRIPLE} }} }}))'
)


class Caveat(StrEnum):
    """A reason why the count may differ from what the update removes. Each value is the explanation for the user."""

    SEQUENCE = "Later operations can depend on earlier ones, but all were counted on the present data."
    VOLATILE = "The update depends on the time, on chance, on the order of rows, or on another server."
    MERGED_GRAPHS = "Paths that cross from one USING graph into another were not followed."
    RIGHTS = "Triples in graphs that you may not read were not counted."
    INFERENCE = "Inferred triples stay or go with the triples that they follow from."
    DEFAULT_GRAPH = "Queries may see another default graph than updates do."


@dataclass(frozen=True, slots=True)
class RemovalPreview:
    """The queries for what an update would remove. The field names are keys in the JSON of `/explain/removals`."""

    count_query: str
    quads_query: str
    caveats: list[Caveat]
    replaces: int


class _Write(NamedTuple):
    is_insert: bool
    pattern: str


def preview_removals(operations: Sequence[Operation]) -> RemovalPreview | None:
    """Build the queries for the quads that an update would remove, or return None if it can't remove any.

    Raises:
        QueryTooComplex: The queries would be too long.
    """
    writes: list[_Write] = []
    size = 0
    for operation in operations:
        for write in _find_writes(operation):
            writes.append(write)
            _check_size(size := size + len(write.pattern))
    deletions = [str(index) for index, write in enumerate(writes) if not write.is_insert]
    if not deletions:
        return None
    union = " UNION ".join(f"{{ {{ {write.pattern} }} BIND({index} AS ?write) }}" for index, write in enumerate(writes))
    deleted = f"SELECT DISTINCT {_QUAD} {{ {union} }}"
    if len(deletions) < len(writes):
        deleted += f" GROUP BY {_QUAD} HAVING(MAX(?write) IN ({', '.join(deletions)}))"
    where = f"{{ {{ {deleted} }} {_QUAD_EXISTS} }}"
    base = next((item.base_declaration for item in operations if isinstance(item, ModifyOperation)), "")
    return RemovalPreview(
        f"{base} SELECT (COUNT(*) AS ?count) {where}".lstrip(),
        f"{base} SELECT ({_S} AS ?subject) ({_P} AS ?predicate) ({_O} AS ?object) ({_G} AS ?graph) {where}".lstrip(),
        list(dict.fromkeys(_find_caveats(operations))),
        _count_replacements(operations),
    )


def _check_size(characters: int) -> None:
    if characters > _MAX_PATTERN_CHARS:
        raise QueryTooComplex("the update is too long for a preview")


def _list_templates(operation: Operation) -> list[tuple[bool, QuadTemplate]]:
    """List an operation's templates in the order in which they apply, each with whether it inserts."""
    match operation:
        case InsertOrDeleteDataOperation(is_insert, data):
            return [(is_insert, data)]
        case ModifyOperation(delete, insert):
            return [(inserts, template) for inserts, template in ((False, delete), (True, insert)) if template]
    return []


def _find_writes(operation: Operation) -> Iterator[_Write]:
    match operation:
        case InsertOrDeleteDataOperation(is_insert, data):
            rows = (" ".join(_serialize_quad(quad, None)) for quad in data.quads)
            # A quad with a new blank node can't restore a deleted one.
            values = " ".join(f"({row})" for row in rows if not (is_insert and f"?{_BLANK_NODE_PREFIX}" in row))
            yield _Write(is_insert, f"VALUES ({_QUAD}) {{ {values} }}")
        case ModifyOperation():
            yield from _find_template_writes(operation)
        case ClearOperation(target):
            if isinstance(target, GraphWildcard):
                yield _Write(False, f"GRAPH {_G} {{ {_TRIPLE} }}")
            else:
                yield _Write(False, _match_graph(target, target))
            if target is GraphWildcard.ALL:
                yield _Write(False, _match_graph(DefaultGraph(), DefaultGraph()))
        case GraphTransferOperation(keyword, source, destination) if source != destination:
            if keyword != "ADD":
                existence = f"GRAPH {source} {{ }}" if isinstance(source, NamedNode) else ""
                yield _Write(False, f"{existence} {_match_graph(destination, destination)}")
            yield _Write(True, _match_graph(source, destination))
            if keyword == "MOVE":
                yield _Write(False, _match_graph(source, source))


def _find_template_writes(operation: ModifyOperation) -> Iterator[_Write]:
    where = _rewrite_for_whole_dataset(operation)
    for is_insert, template in _list_templates(operation):
        for quad in template.quads:
            terms = zip(_serialize_quad(quad, operation.with_graph), _COLUMNS, strict=True)
            columns = " ".join(f"({term} AS {column})" for term, column in terms)
            yield _Write(is_insert, f"SELECT {columns} {where}")


def _serialize_quad(quad: Sequence[TemplateTerm], with_graph: NamedNode | None) -> list[str]:
    return [
        str(with_graph or '""') if isinstance(term, DefaultGraph) else serialize_template_term(term, _BLANK_NODE_PREFIX)
        for term in quad
    ]


def _match_graph(source: GraphRef, target: GraphRef) -> str:
    """Build the pattern for the triples of `source` as quads of `target`."""
    triples = _TRIPLE if isinstance(source, DefaultGraph) else f"GRAPH {source} {{ {_TRIPLE} }}"
    name = '""' if isinstance(target, DefaultGraph) else target
    return f"{triples} BIND({name} AS {_G})"


def _rewrite_for_whole_dataset(operation: ModifyOperation) -> str:
    """Express WITH and USING by GRAPH patterns. FROM would hide the graphs from which the operation deletes."""
    parsed = parse_group_pattern(operation.where_text)
    rewriter = SparqlTextRewriter(parsed)
    has_using = bool(operation.using_graphs or operation.using_named_graphs)
    graphs = operation.using_graphs if has_using else (operation.with_graph,)
    _check_size(len(operation.where_text) * (len(graphs) + len(operation.using_named_graphs)))

    def rewrite(node: tree.TreeNode, *, needs_graph: bool) -> None:
        if isinstance(node, tree.Service):
            return
        for child in tree.children_of(node):
            rewrite(child, needs_graph=needs_graph and not isinstance(node, tree.NamedGraphPattern))
        if isinstance(node, tree.TriplesBlock):
            # Splitting also replaces blank nodes, whose labels can't be repeated in copies of the clause.
            span = node.start_offset, node.end_offset
            patterns = [f"{' '.join(term.text for term in terms)} ." for terms in split_triples(node) or []]
            patterns = patterns or [rewriter.text_between(*span)]
            if needs_graph:
                patterns = [
                    " UNION ".join(f"{{ GRAPH {graph} {{ {pattern} }} }}" for graph in graphs) or "VALUES ?_none { }"
                    for pattern in patterns
                ]
            rewriter.replace(*span, " ".join(patterns))
        elif isinstance(node, tree.NamedGraphPattern) and has_using:
            span = node.keyword_offset, node.group_pattern.end_offset
            name = f"?{node.graph_name}" if isinstance(node.graph_name, str) else node.graph_name.text
            names = ", ".join(map(str, operation.using_named_graphs))
            rewriter.replace(*span, f"{{ {rewriter.text_between(*span)} FILTER({name} IN ({names})) }}")

    rewrite(parsed.syntax_tree, needs_graph=operation.has_dataset_clause)
    return rewriter.text()


def _find_caveats(operations: Sequence[Operation]) -> Iterator[Caveat]:
    for index, operation in enumerate(operations):
        if index > 0 and isinstance(operation, ModifyOperation | GraphTransferOperation):
            yield Caveat.SEQUENCE
        if isinstance(operation, LoadOperation):
            yield Caveat.VOLATILE
        if not isinstance(operation, ModifyOperation):
            continue
        for node in tree.walk(parse_group_pattern(operation.where_text).syntax_tree):
            match node:
                case tree.Service() | tree.Select(has_limit_or_offset=True):
                    yield Caveat.VOLATILE
                case tree.FunctionCall(name) if name in {*tree.VOLATILE_FUNCTIONS, "NOW", "SAMPLE"}:
                    yield Caveat.VOLATILE
                case tree.TriplesBlock(triples) if len(operation.using_graphs) > 1:
                    if not all(map(tree.is_plain_triple_pattern, triples)):
                        yield Caveat.MERGED_GRAPHS


def _count_replacements(operations: Sequence[Operation]) -> int:
    """Count the properties that an update deletes and then sets again. Return 0 if it deletes anything else."""
    is_set_again: dict[tuple[str, str, str], bool] = {}
    for index, operation in enumerate(operations):
        if isinstance(operation, ClearOperation | GraphTransferOperation):
            return 0
        with_graph = operation.with_graph if isinstance(operation, ModifyOperation) else None
        for is_insert, template in _list_templates(operation):
            for quad in template.quads:
                subject, predicate, _, graph = _serialize_quad(quad, with_graph)
                if index > 0 and not is_insert and subject.startswith("?"):
                    return 0  # after an earlier operation, it may match far more resources than were counted
                if not is_insert or (subject, predicate, graph) in is_set_again:
                    is_set_again[subject, predicate, graph] = is_insert
    return len(is_set_again) if all(is_set_again.values()) else 0
