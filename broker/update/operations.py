"""The operations of an update (SPARQL 1.1 Update, 3), built from the parser's tree.

Applications send the same update again and again with other constants. `UpdateOperationParser` parses their shape once,
with placeholders for the constants, and caches the operations. For each text it then only puts in the constants.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple, TypeAlias

from pyoxigraph import DefaultGraph, NamedNode

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.sparql import placeholders, tree
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, parse_update
from triplewire.broker.sparql.prologue import Prologue, has_scheme
from triplewire.broker.sparql.shapes import SparqlTextShape, split_into_shape_and_constants
from triplewire.broker.sparql.texts import parse_named_node

from .templates import GraphRef, QuadTemplate, decode_constant_placeholder


class GraphWildcard(Enum):
    """The targets NAMED and ALL of CLEAR and DROP, which stand for several graphs."""

    NAMED = "NAMED"
    ALL = "ALL"


@dataclass(frozen=True, slots=True)
class InsertOrDeleteDataOperation:
    """An INSERT DATA or DELETE DATA operation."""

    is_insert: bool
    quad_template: QuadTemplate


class VisibleGraphs(NamedTuple):
    """The graphs that a WHERE clause may see when the client's read rights are restricted."""

    default_graphs: tuple[GraphRef, ...]
    named_graphs: tuple[NamedNode, ...]


@dataclass(frozen=True, slots=True)
class ModifyOperation:
    """A DELETE/INSERT operation, which fills its templates with the solutions of a WHERE clause.

    `where_text` is the clause's group, with its braces, in normal spelling. `base_declaration` is the request's
    BASE declaration, if it has one. `visible_graphs`, if set, replaces the dataset that WITH and USING
    specify.
    """

    delete_template: QuadTemplate | None
    insert_template: QuadTemplate | None
    where_text: str
    with_graph: NamedNode | None = None
    using_graphs: tuple[NamedNode, ...] = ()
    using_named_graphs: tuple[NamedNode, ...] = ()
    base_declaration: str = ""
    visible_graphs: VisibleGraphs | None = None

    @property
    def templates(self) -> list[QuadTemplate]:
        """The operation's DELETE and INSERT templates, as far as it has them."""
        return [template for template in (self.delete_template, self.insert_template) if template is not None]

    @property
    def template_variables(self) -> tuple[str, ...]:
        """The names of the variables that occur in the DELETE and INSERT templates."""
        return tuple(dict.fromkeys(name for template in self.templates for name in template.variables))

    @property
    def has_dataset_clause(self) -> bool:
        """Whether the operation has a WITH or USING clause."""
        return self.with_graph is not None or bool(self.using_graphs or self.using_named_graphs)


@dataclass(frozen=True, slots=True)
class ClearOperation:
    """A CLEAR or DROP operation."""

    target_graph: GraphRef | GraphWildcard
    is_drop: bool
    silent: bool


@dataclass(frozen=True, slots=True)
class CreateOperation:
    """A CREATE GRAPH operation."""

    graph: NamedNode
    silent: bool


@dataclass(frozen=True, slots=True)
class GraphTransferOperation:
    """An ADD, COPY or MOVE operation between two graphs."""

    sparql_keyword: str
    source: GraphRef
    target: GraphRef
    silent: bool


@dataclass(frozen=True, slots=True)
class LoadOperation:
    """A LOAD operation, which inserts the triples of a document from the web."""

    document_iri: NamedNode
    target_graph: GraphRef
    silent: bool


Operation: TypeAlias = (
    InsertOrDeleteDataOperation
    | ModifyOperation
    | ClearOperation
    | CreateOperation
    | GraphTransferOperation
    | LoadOperation
)


def parse_operations(sparql: str, prefixes: Mapping[str, str], base_iri: str) -> tuple[Operation, ...]:
    """Parse the text of a SPARQL update into its operations, without using a cache.

    Raises:
        SparqlSyntaxError: The text is not an update.
        SyntaxError: Oxigraph rejects one of its terms.
    """
    return _build_operations(parse_update(sparql, Prologue(base_iri, prefixes)), base_iri)


def _build_operations(parsed: ParsedSparql[list[tree.UpdateOperation]], base_iri: str) -> tuple[Operation, ...]:
    rewriter = SparqlTextRewriter(parsed)
    return tuple([_build_operation(node, rewriter, base_iri) for node in parsed.syntax_tree])


def _build_operation(node: tree.UpdateOperation, rewriter: SparqlTextRewriter, base_iri: str) -> Operation:
    if isinstance(node, tree.DataUpdate):
        return InsertOrDeleteDataOperation(node.is_insert, QuadTemplate.from_quad_block(node.data, base_iri))
    if isinstance(node, tree.GraphUpdate):
        return _build_graph_operation(node)
    return ModifyOperation(
        delete_template=None
        if node.delete_template is None
        else QuadTemplate.from_quad_block(node.delete_template, base_iri),
        insert_template=None
        if node.insert_template is None
        else QuadTemplate.from_quad_block(node.insert_template, base_iri),
        where_text=rewriter.text_between(node.where.start_offset, node.where.end_offset),
        with_graph=None if node.with_graph is None else parse_named_node(node.with_graph.text),
        using_graphs=tuple([parse_named_node(graph.text) for graph in node.using_graphs]),
        using_named_graphs=tuple([parse_named_node(graph.text) for graph in node.using_named_graphs]),
        base_declaration=node.base_declaration,
    )


def _build_graph_operation(node: tree.GraphUpdate) -> Operation:
    if node.operation_keyword in {"CLEAR", "DROP"}:
        target = (
            GraphWildcard(node.target_graph)
            if node.target_graph in {"NAMED", "ALL"}
            else _build_graph_ref(node.target_graph)
        )
        return ClearOperation(target, node.operation_keyword == "DROP", node.silent)
    source = _build_graph_ref(node.source_graph)
    graph = _build_graph_ref(node.target_graph)
    if node.operation_keyword == "CREATE" and isinstance(graph, NamedNode):
        return CreateOperation(graph, node.silent)
    if node.operation_keyword == "LOAD" and isinstance(source, NamedNode):
        return LoadOperation(source, graph, node.silent)
    return GraphTransferOperation(node.operation_keyword, source, graph, node.silent)


def _build_graph_ref(graph: tree.Constant | str | None) -> GraphRef:
    return parse_named_node(graph.text) if isinstance(graph, tree.Constant) else DefaultGraph()


# Applications have a few dozen updates. Only short texts have a shape, so the memory is bounded.
_MAX_CACHED_UPDATE_SHAPES = 512


class UpdateOperationParser:
    """A parser of SPARQL updates that reuses its result for short texts that differ only in their constants.

    It is not thread-safe.
    """

    def __init__(self, prefixes: Mapping[str, str], base_iri: str) -> None:
        self._default_prologue = Prologue.get_cached(base_iri, prefixes)
        self._base_iri = base_iri
        self._parsed_updates_by_shape: OrderedDict[SparqlTextShape, _ParameterizedUpdate | None] = OrderedDict()

    def parse(self, sparql: str) -> tuple[Operation, ...]:
        """Parse an update into operations. Raise `SparqlSyntaxError` or Oxigraph's `SyntaxError` if it is invalid."""
        shaped = split_into_shape_and_constants(sparql, self._default_prologue)
        if shaped is not None and (cached := self._get_or_parse_update_shape(shaped[0])) is not None:
            try:
                return cached.bind_constants(shaped[1])
            except ValueError:
                pass  # a constant needs Oxigraph's parser
        return parse_operations(sparql, self._default_prologue.prefixes, self._base_iri)

    def _get_or_parse_update_shape(self, update_shape: SparqlTextShape) -> _ParameterizedUpdate | None:
        if update_shape in self._parsed_updates_by_shape:
            self._parsed_updates_by_shape.move_to_end(update_shape)
            return self._parsed_updates_by_shape[update_shape]
        cached = self._parsed_updates_by_shape[update_shape] = self._parse_update_shape(update_shape)
        if len(self._parsed_updates_by_shape) > _MAX_CACHED_UPDATE_SHAPES:
            self._parsed_updates_by_shape.popitem(last=False)
        return cached

    def _parse_update_shape(self, update_shape: SparqlTextShape) -> _ParameterizedUpdate | None:
        """Parse an update with placeholders for its constants. Return None if the result can't be cached.

        That is the case for an operation on whole graphs, and for an error, which must be located in the client's
        text.
        """
        try:
            parsed = parse_update(
                update_shape.build_example_text(),
                self._default_prologue,
                update_shape.constant_indexes_by_offset(),
            )
            operations = _build_operations(parsed, self._base_iri)
        except (SparqlSyntaxError, SyntaxError):
            return None
        parts: list[tuple[InsertOrDeleteDataOperation | ModifyOperation, placeholders.TextsAndConstantIndexes]] = []
        for operation in operations:
            if isinstance(operation, InsertOrDeleteDataOperation):
                parts.append((operation, ()))
            elif isinstance(operation, ModifyOperation):
                parts.append((operation, placeholders.split_at_constants(operation.where_text)))
            else:
                return None
        return _ParameterizedUpdate(tuple(parts))


@dataclass(frozen=True, slots=True)
class _ParameterizedUpdate:
    """An update that was parsed with placeholders for its constants, so that similar texts can reuse it.

    Each operation is paired with the text of its WHERE clause, split at the placeholders.
    """

    operations_and_where_texts: tuple[
        tuple[InsertOrDeleteDataOperation | ModifyOperation, placeholders.TextsAndConstantIndexes], ...
    ]

    def bind_constants(self, constants: Sequence[str]) -> tuple[Operation, ...]:
        """Return the update's operations with their placeholders replaced by the IRIs and literals in `constants`.

        Raises:
            ValueError: A constant needs Oxigraph's parser.
        """
        if any(constant[0] == "<" and not has_scheme(constant) for constant in constants):
            raise ValueError("a relative IRI")
        return tuple(
            [
                _bind_operation_constants(operation, where, constants)
                for operation, where in self.operations_and_where_texts
            ]
        )


def _bind_operation_constants(
    operation: InsertOrDeleteDataOperation | ModifyOperation,
    where: placeholders.TextsAndConstantIndexes,
    constants: Sequence[str],
) -> Operation:
    if isinstance(operation, InsertOrDeleteDataOperation):
        return InsertOrDeleteDataOperation(operation.is_insert, operation.quad_template.bind_constants(constants))
    delete, insert = operation.delete_template, operation.insert_template
    return ModifyOperation(
        delete_template=delete.bind_constants(constants) if delete is not None else None,
        insert_template=insert.bind_constants(constants) if insert is not None else None,
        where_text=placeholders.fill_in_constants(where, constants),
        with_graph=None
        if operation.with_graph is None
        else _resolve_graph_placeholder(operation.with_graph, constants),
        using_graphs=tuple([_resolve_graph_placeholder(graph, constants) for graph in operation.using_graphs]),
        using_named_graphs=tuple(
            [_resolve_graph_placeholder(graph, constants) for graph in operation.using_named_graphs]
        ),
        base_declaration=operation.base_declaration,
    )


def _resolve_graph_placeholder(node: NamedNode, constants: Sequence[str]) -> NamedNode:
    placeholder = decode_constant_placeholder(node)
    if isinstance(placeholder, NamedNode):
        return placeholder
    term = placeholder.parse_term(constants[placeholder.constant_index])
    assert isinstance(term, NamedNode), "the placeholder stands for an IRI"
    return term
