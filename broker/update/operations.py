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
from triplewire.broker.sparql.shapes import Shape, shape
from triplewire.broker.sparql.texts import named_node_of

from .lookups import Lookup
from .prepared import PreparedUpdate
from .templates import GraphRef, Template, constant_node


class All(Enum):
    """The targets NAMED and ALL of CLEAR and DROP, which stand for several graphs."""

    NAMED = "NAMED"
    ALL = "ALL"


@dataclass(frozen=True, slots=True)
class Data:
    """An INSERT DATA or DELETE DATA operation."""

    insert: bool
    template: Template


class Seen(NamedTuple):
    """The graphs that a WHERE clause may see when the client's read rights are restricted."""

    default: tuple[GraphRef, ...]
    named: tuple[NamedNode, ...]


@dataclass(frozen=True, slots=True)
class Modify:
    """A DELETE/INSERT operation, which fills its templates with the solutions of a WHERE clause.

    `where` is the clause's group, with its braces, in normal spelling. `base_declaration` is the request's
    BASE declaration, if it has one. `visible_graphs`, if set, replaces the dataset that WITH and USING
    specify.
    """

    delete: Template | None
    insert: Template | None
    where: str
    with_graph: NamedNode | None = None
    using: tuple[NamedNode, ...] = ()
    using_named: tuple[NamedNode, ...] = ()
    prologue: str = ""
    seen: Seen | None = None
    lookup: Lookup | None = None  # set if the WHERE clause is a single pattern

    @property
    def templates(self) -> list[Template]:
        """The operation's DELETE and INSERT templates, as far as it has them."""
        return [template for template in (self.delete, self.insert) if template is not None]

    @property
    def variables(self) -> tuple[str, ...]:
        """The variables whose values the templates need."""
        return tuple(dict.fromkeys(name for template in self.templates for name in template.variables))

    @property
    def names_dataset(self) -> bool:
        """Whether the operation has a WITH or USING clause."""
        return self.with_graph is not None or bool(self.using or self.using_named)


@dataclass(frozen=True, slots=True)
class Clear:
    """A CLEAR or DROP operation."""

    target: GraphRef | All
    drop: bool
    silent: bool


@dataclass(frozen=True, slots=True)
class Create:
    """A CREATE GRAPH operation."""

    graph: NamedNode
    silent: bool


@dataclass(frozen=True, slots=True)
class Transfer:
    """An ADD, COPY or MOVE operation between two graphs."""

    kind: str
    source: GraphRef
    target: GraphRef
    silent: bool


@dataclass(frozen=True, slots=True)
class Load:
    """A LOAD operation, which inserts the triples of a document from the web."""

    source: NamedNode
    target: GraphRef
    silent: bool


Operation: TypeAlias = Data | Modify | Clear | Create | Transfer | Load


def read_operations(sparql: str, prefixes: Mapping[str, str], base_iri: str) -> tuple[Operation, ...]:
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
        return Data(node.insert, Template.read(node.data, base_iri))
    if isinstance(node, tree.GraphUpdate):
        return _build_graph_operation(node)
    return Modify(
        None if node.delete is None else Template.read(node.delete, base_iri),
        None if node.insert is None else Template.read(node.insert, base_iri),
        rewriter.spelling(node.where.start, node.where.end),
        None if node.with_graph is None else named_node_of(node.with_graph.text),
        tuple([named_node_of(graph.text) for graph in node.using]),
        tuple([named_node_of(graph.text) for graph in node.using_named]),
        node.base_declaration,
    )


def _build_graph_operation(node: tree.GraphUpdate) -> Operation:
    if node.keyword in {"CLEAR", "DROP"}:
        target = All(node.target) if node.target in {"NAMED", "ALL"} else _build_graph_ref(node.target)
        return Clear(target, node.keyword == "DROP", node.silent)
    source, graph = _build_graph_ref(node.source), _build_graph_ref(node.target)
    if node.keyword == "CREATE" and isinstance(graph, NamedNode):
        return Create(graph, node.silent)
    if node.keyword == "LOAD" and isinstance(source, NamedNode):
        return Load(source, graph, node.silent)
    return Transfer(node.keyword, source, graph, node.silent)


def _build_graph_ref(graph: tree.Constant | str | None) -> GraphRef:
    return named_node_of(graph.text) if isinstance(graph, tree.Constant) else DefaultGraph()


# Applications have a few dozen updates. Only short texts have a shape, so the memory is bounded.
_MAX_CACHED_SHAPES = 512


class OperationReader:
    """A parser from update text to operations, which caches the shapes of short updates. It is not thread-safe."""

    def __init__(self, prefixes: Mapping[str, str], base_iri: str) -> None:
        self._default_prologue = Prologue.shared(base_iri, prefixes)
        self._base_iri = base_iri
        self._shape_cache: OrderedDict[Shape, _CachedShape | None] = OrderedDict()

    def read(self, sparql: str) -> tuple[Operation, ...]:
        """Parse an update into operations. Raise `SparqlSyntaxError` or Oxigraph's `SyntaxError` if it is invalid."""
        shaped = shape(sparql, self._default_prologue)
        if shaped is not None and (cached := self._form(shaped[0])) is not None:
            try:
                return cached.operations(shaped[1])
            except ValueError:
                pass  # a constant needs Oxigraph's parser
        return read_operations(sparql, self._default_prologue.prefixes, self._base_iri)

    def prepared(self, sparql: str) -> tuple[PreparedUpdate, tuple[str, ...]] | None:
        """Return the prepared update for a text and the text's constants, or None if its shape has none in the cache."""
        shaped = shape(sparql, self._default_prologue)
        cached = None if shaped is None else self._shape_cache.get(shaped[0])
        if shaped is None or cached is None or cached.prepared is None:
            return None
        self._shape_cache.move_to_end(shaped[0])
        return cached.prepared, shaped[1]

    def _form(self, update_shape: Shape) -> _CachedShape | None:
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
        parts: list[tuple[Data | Modify, placeholders.TextParts]] = []
        for node, operation in zip(parsed.root, operations, strict=True):
            if isinstance(operation, Data):
                parts.append((operation, ()))
            elif isinstance(operation, Modify) and isinstance(node, tree.ModifyUpdate):
                lookup = Lookup.read(node.where, self._base_iri)
                parts.append(
                    (replace(operation, lookup=lookup), placeholders.split_at_constants(operation.where))
                )
            else:
                return None
        return _CachedShape(tuple(parts), _prepare_operation(parts[0][0]) if len(parts) == 1 else None)


@dataclass(frozen=True, slots=True)
class _CachedShape:
    """The parsed operations of a shape, each with its WHERE clause split at the constants."""

    parts: tuple[tuple[Data | Modify, placeholders.TextParts], ...]
    prepared: PreparedUpdate | None

    def operations(self, constants: Sequence[str]) -> tuple[Operation, ...]:
        """Build the operations of the text that has these constants.

        Raises:
            ValueError: A constant needs Oxigraph's parser.
        """
        if any(constant[0] == "<" and not has_scheme(constant) for constant in constants):
            raise ValueError("a relative IRI")
        return tuple([_bind_operation(operation, where, constants) for operation, where in self.parts])


def _prepare_operation(operation: Data | Modify) -> PreparedUpdate | None:
    """Compile an operation to a prepared update, if it qualifies. Data operations do not, because parsing them is faster."""
    if isinstance(operation, Data) or operation.lookup is None or operation.using or operation.using_named:
        return None
    return PreparedUpdate.compile(operation.lookup, operation.delete, operation.insert, operation.with_graph)


def _bind_operation(
    operation: Data | Modify, where: placeholders.TextParts, constants: Sequence[str]
) -> Operation:
    if isinstance(operation, Data):
        return Data(operation.insert, operation.template.bind(constants))
    delete, insert = operation.delete, operation.insert
    return Modify(
        delete.bind(constants) if delete is not None else None,
        insert.bind(constants) if insert is not None else None,
        placeholders.fill(where, constants),
        None if operation.with_graph is None else _node(operation.with_graph, constants),
        tuple([_node(graph, constants) for graph in operation.using]),
        tuple([_node(graph, constants) for graph in operation.using_named]),
        operation.prologue,
        lookup=None if operation.lookup is None else operation.lookup.bind(constants),
    )


def _node(node: NamedNode, constants: Sequence[str]) -> NamedNode:
    placeholder = constant_node(node)
    if isinstance(placeholder, NamedNode):
        return placeholder
    term = placeholder.term(constants[placeholder.number])
    assert isinstance(term, NamedNode), "the placeholder stands for an IRI"
    return term
