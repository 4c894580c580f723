"""The operations of an update (SPARQL 1.1 Update, 3), built from the parser's tree.

Applications send the same update again and again with other constants. `OperationParser` parses their shape once, with
placeholders for the constants, and caches the operations. For each text it then only puts in the constants.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import NamedTuple, TypeAlias

from pyoxigraph import DefaultGraph, NamedNode

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.sparql import placeholders, tree
from triplewire.broker.sparql.parser import Parsed, Rewriter, parse_update
from triplewire.broker.sparql.prologue import Prologue, has_scheme
from triplewire.broker.sparql.shapes import Shape, split_shape
from triplewire.broker.sparql.texts import parse_named_node

from .lookups import LookupPattern
from .prepared import PreparedUpdate
from .templates import GraphRef, QuadTemplate, decode_constant_placeholder


class GraphWildcard(Enum):
    """The targets NAMED and ALL of CLEAR and DROP, which stand for several graphs."""

    NAMED = "NAMED"
    ALL = "ALL"


@dataclass(frozen=True, slots=True)
class DataOperation:
    """An INSERT DATA or DELETE DATA operation."""

    is_insert: bool
    template: QuadTemplate


class VisibleGraphs(NamedTuple):
    """The graphs that a WHERE clause may see when the client's read rights are restricted."""

    default_graphs: tuple[GraphRef, ...]
    named_graphs: tuple[NamedNode, ...]


@dataclass(frozen=True, slots=True)
class ModifyOperation:
    """A DELETE/INSERT operation, which fills its templates with the solutions of a WHERE clause.

    `where` is the clause's group, with its braces, in normal spelling. `base_declaration` is the request's
    BASE declaration, if it has one. `visible_graphs`, if set, replaces the dataset that WITH and USING
    specify.
    """

    delete: QuadTemplate | None
    insert: QuadTemplate | None
    where: str
    with_graph: NamedNode | None = None
    using: tuple[NamedNode, ...] = ()
    using_named: tuple[NamedNode, ...] = ()
    base_declaration: str = ""
    visible_graphs: VisibleGraphs | None = None
    lookup: LookupPattern | None = None  # set if the WHERE clause is a single pattern

    @property
    def templates(self) -> list[QuadTemplate]:
        """The operation's DELETE and INSERT templates, as far as it has them."""
        return [template for template in (self.delete, self.insert) if template is not None]

    @property
    def variables(self) -> tuple[str, ...]:
        """The variables whose values the templates need."""
        return tuple(dict.fromkeys(name for template in self.templates for name in template.variables))

    @property
    def has_dataset_clause(self) -> bool:
        """Whether the operation has a WITH or USING clause."""
        return self.with_graph is not None or bool(self.using or self.using_named)


@dataclass(frozen=True, slots=True)
class ClearOperation:
    """A CLEAR or DROP operation."""

    target: GraphRef | GraphWildcard
    is_drop: bool
    silent: bool


@dataclass(frozen=True, slots=True)
class CreateOperation:
    """A CREATE GRAPH operation."""

    graph: NamedNode
    silent: bool


@dataclass(frozen=True, slots=True)
class TransferOperation:
    """An ADD, COPY or MOVE operation between two graphs."""

    keyword: str
    source: GraphRef
    target: GraphRef
    silent: bool


@dataclass(frozen=True, slots=True)
class LoadOperation:
    """A LOAD operation, which inserts the triples of a document from the web."""

    source: NamedNode
    target: GraphRef
    silent: bool


Operation: TypeAlias = (
    DataOperation | ModifyOperation | ClearOperation | CreateOperation | TransferOperation | LoadOperation
)


def parse_operations(sparql: str, prefixes: Mapping[str, str], base_iri: str) -> tuple[Operation, ...]:
    """Parse an update into operations, without the cache of shapes.

    Raises:
        SparqlSyntaxError: The text is not an update.
        SyntaxError: Oxigraph rejects one of its terms.
    """
    return _build_operations(parse_update(sparql, Prologue(base_iri, prefixes)), base_iri)


def _build_operations(parsed: Parsed[list[tree.UpdateOperation]], base_iri: str) -> tuple[Operation, ...]:
    rewriter = Rewriter(parsed)
    return tuple([_build_operation(node, rewriter, base_iri) for node in parsed.root])


def _build_operation(node: tree.UpdateOperation, rewriter: Rewriter, base_iri: str) -> Operation:
    if isinstance(node, tree.DataUpdate):
        return DataOperation(node.insert, QuadTemplate.from_block(node.data, base_iri))
    if isinstance(node, tree.GraphUpdate):
        return _build_graph_operation(node)
    return ModifyOperation(
        None if node.delete is None else QuadTemplate.from_block(node.delete, base_iri),
        None if node.insert is None else QuadTemplate.from_block(node.insert, base_iri),
        rewriter.spelling(node.where.start, node.where.end),
        None if node.with_graph is None else parse_named_node(node.with_graph.text),
        tuple([parse_named_node(graph.text) for graph in node.using]),
        tuple([parse_named_node(graph.text) for graph in node.using_named]),
        node.base_declaration,
    )


def _build_graph_operation(node: tree.GraphUpdate) -> Operation:
    if node.keyword in {"CLEAR", "DROP"}:
        target = (
            GraphWildcard(node.target) if node.target in {"NAMED", "ALL"} else _build_graph_ref(node.target)
        )
        return ClearOperation(target, node.keyword == "DROP", node.silent)
    source, graph = _build_graph_ref(node.source), _build_graph_ref(node.target)
    if node.keyword == "CREATE" and isinstance(graph, NamedNode):
        return CreateOperation(graph, node.silent)
    if node.keyword == "LOAD" and isinstance(source, NamedNode):
        return LoadOperation(source, graph, node.silent)
    return TransferOperation(node.keyword, source, graph, node.silent)


def _build_graph_ref(graph: tree.Constant | str | None) -> GraphRef:
    return parse_named_node(graph.text) if isinstance(graph, tree.Constant) else DefaultGraph()


# Applications have a few dozen updates. Only short texts have a shape, so the memory is bounded.
_MAX_CACHED_SHAPES = 512


class OperationParser:
    """A parser from update text to operations, which caches the shapes of short updates. It is not thread-safe."""

    def __init__(self, prefixes: Mapping[str, str], base_iri: str) -> None:
        self._default_prologue = Prologue.shared(base_iri, prefixes)
        self._base_iri = base_iri
        self._shape_cache: OrderedDict[Shape, _CachedShape | None] = OrderedDict()

    def parse(self, sparql: str) -> tuple[Operation, ...]:
        """Parse an update into operations. Raise `SparqlSyntaxError` or Oxigraph's `SyntaxError` if it is invalid."""
        shaped = split_shape(sparql, self._default_prologue)
        if shaped is not None and (cached := self._get_or_parse_shape(shaped[0])) is not None:
            try:
                return cached.bind(shaped[1])
            except ValueError:
                pass  # a constant needs Oxigraph's parser
        return parse_operations(sparql, self._default_prologue.prefixes, self._base_iri)

    def find_prepared(self, sparql: str) -> tuple[PreparedUpdate, tuple[str, ...]] | None:
        """Return the prepared update for a text and the text's constants, or None if its shape has none in the cache."""
        shaped = split_shape(sparql, self._default_prologue)
        cached = None if shaped is None else self._shape_cache.get(shaped[0])
        if shaped is None or cached is None or cached.prepared is None:
            return None
        self._shape_cache.move_to_end(shaped[0])
        return cached.prepared, shaped[1]

    def _get_or_parse_shape(self, update_shape: Shape) -> _CachedShape | None:
        if update_shape in self._shape_cache:
            self._shape_cache.move_to_end(update_shape)
            return self._shape_cache[update_shape]
        cached = self._shape_cache[update_shape] = self._parse_shape(update_shape)
        if len(self._shape_cache) > _MAX_CACHED_SHAPES:
            self._shape_cache.popitem(last=False)
        return cached

    def _parse_shape(self, update_shape: Shape) -> _CachedShape | None:
        """Parse a shape. Return None if it has an operation on whole graphs, or an error to locate in the client's text."""
        try:
            parsed = parse_update(update_shape.example(), self._default_prologue, update_shape.slots())
            operations = _build_operations(parsed, self._base_iri)
        except (SparqlSyntaxError, SyntaxError):
            return None
        parts: list[tuple[DataOperation | ModifyOperation, placeholders.TextParts]] = []
        for node, operation in zip(parsed.root, operations, strict=True):
            if isinstance(operation, DataOperation):
                parts.append((operation, ()))
            elif isinstance(operation, ModifyOperation) and isinstance(node, tree.ModifyUpdate):
                lookup = LookupPattern.from_where_clause(node.where, self._base_iri)
                parts.append(
                    (replace(operation, lookup=lookup), placeholders.split_at_constants(operation.where))
                )
            else:
                return None
        return _CachedShape(tuple(parts), _prepare_operation(parts[0][0]) if len(parts) == 1 else None)


@dataclass(frozen=True, slots=True)
class _CachedShape:
    """The parsed operations of a shape, each with its WHERE clause split at the constants."""

    operations_with_where: tuple[tuple[DataOperation | ModifyOperation, placeholders.TextParts], ...]
    prepared: PreparedUpdate | None

    def bind(self, constants: Sequence[str]) -> tuple[Operation, ...]:
        """Build the operations of the text that has these constants.

        Raises:
            ValueError: A constant needs Oxigraph's parser.
        """
        if any(constant[0] == "<" and not has_scheme(constant) for constant in constants):
            raise ValueError("a relative IRI")
        return tuple(
            [_bind_operation(operation, where, constants) for operation, where in self.operations_with_where]
        )


def _prepare_operation(operation: DataOperation | ModifyOperation) -> PreparedUpdate | None:
    """Compile an operation to a prepared update, if it qualifies. Data operations do not, because parsing them is faster."""
    if (
        isinstance(operation, DataOperation)
        or operation.lookup is None
        or operation.using
        or operation.using_named
    ):
        return None
    return PreparedUpdate.compile(operation.lookup, operation.delete, operation.insert, operation.with_graph)


def _bind_operation(
    operation: DataOperation | ModifyOperation, where: placeholders.TextParts, constants: Sequence[str]
) -> Operation:
    if isinstance(operation, DataOperation):
        return DataOperation(operation.is_insert, operation.template.bind(constants))
    delete, insert = operation.delete, operation.insert
    return ModifyOperation(
        delete.bind(constants) if delete is not None else None,
        insert.bind(constants) if insert is not None else None,
        placeholders.fill(where, constants),
        None if operation.with_graph is None else _bind_graph_name(operation.with_graph, constants),
        tuple([_bind_graph_name(graph, constants) for graph in operation.using]),
        tuple([_bind_graph_name(graph, constants) for graph in operation.using_named]),
        operation.base_declaration,
        lookup=None if operation.lookup is None else operation.lookup.bind(constants),
    )


def _bind_graph_name(node: NamedNode, constants: Sequence[str]) -> NamedNode:
    placeholder = decode_constant_placeholder(node)
    if isinstance(placeholder, NamedNode):
        return placeholder
    term = placeholder.parse_term(constants[placeholder.index])
    assert isinstance(term, NamedNode), "the placeholder stands for an IRI"
    return term
