"""The operations of an update (SPARQL 1.1 Update, 3), built from the parser's tree.

Applications send the same update again and again with other constants. `OperationReader` parses their shape once, with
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
    """The targets of CLEAR and DROP that are no single graph."""

    NAMED = "NAMED"
    ALL = "ALL"


@dataclass(frozen=True, slots=True)
class Data:
    """INSERT DATA or DELETE DATA."""

    insert: bool
    template: Template


class Seen(NamedTuple):
    """The graphs that a pattern sees, where it is not to see more: those of its default graph, and the named ones."""

    default: tuple[GraphRef, ...]
    named: tuple[NamedNode, ...]


@dataclass(frozen=True, slots=True)
class Modify:
    """DELETE and INSERT by the solutions of a pattern; `where` is its group with the braces, in normal spelling.

    `prologue` is the request's BASE declaration, if it has one; `seen` stands for WITH and USING where it is set.
    """

    delete: Template | None
    insert: Template | None
    where: str
    with_graph: NamedNode | None = None
    using: tuple[NamedNode, ...] = ()
    using_named: tuple[NamedNode, ...] = ()
    prologue: str = ""
    seen: Seen | None = None
    lookup: Lookup | None = None  # what the pattern is, if it is so simple

    @property
    def templates(self) -> list[Template]:
        """Those of DELETE and INSERT that it has."""
        return [template for template in (self.delete, self.insert) if template is not None]

    @property
    def variables(self) -> tuple[str, ...]:
        """The variables whose values the templates need."""
        return tuple(dict.fromkeys(name for template in self.templates for name in template.variables))

    @property
    def names_dataset(self) -> bool:
        """Whether it has WITH or USING."""
        return self.with_graph is not None or bool(self.using or self.using_named)


@dataclass(frozen=True, slots=True)
class Clear:
    """CLEAR, or DROP where `drop`."""

    target: GraphRef | All
    drop: bool
    silent: bool


@dataclass(frozen=True, slots=True)
class Create:
    """CREATE GRAPH."""

    graph: NamedNode
    silent: bool


@dataclass(frozen=True, slots=True)
class Transfer:
    """ADD, COPY or MOVE."""

    kind: str
    source: GraphRef
    target: GraphRef
    silent: bool


@dataclass(frozen=True, slots=True)
class Load:
    """LOAD of a document."""

    source: NamedNode
    target: GraphRef
    silent: bool


Operation: TypeAlias = Data | Modify | Clear | Create | Transfer | Load


def read_operations(sparql: str, prefixes: Mapping[str, str], base_iri: str) -> tuple[Operation, ...]:
    """Read an update without the cache of shapes.

    Raises:
        SparqlSyntaxError: The text is not an update.
        SyntaxError: Oxigraph refuses one of its terms.
    """
    return _operations_of(parse_update(sparql, Prologue(base_iri, prefixes)), base_iri)


def _operations_of(parsed: Parsed[list[tree.UpdateOperation]], base_iri: str) -> tuple[Operation, ...]:
    rewriter = Rewriter(parsed)
    return tuple([_operation_of(node, rewriter, base_iri) for node in parsed.root])


def _operation_of(node: tree.UpdateOperation, rewriter: Rewriter, base_iri: str) -> Operation:
    if isinstance(node, tree.DataUpdate):
        return Data(node.insert, Template.read(node.data, base_iri))
    if isinstance(node, tree.GraphUpdate):
        return _graph_operation_of(node)
    return Modify(
        None if node.delete is None else Template.read(node.delete, base_iri),
        None if node.insert is None else Template.read(node.insert, base_iri),
        rewriter.spelling(node.where.start, node.where.end),
        None if node.with_graph is None else named_node_of(node.with_graph.text),
        tuple([named_node_of(graph.text) for graph in node.using]),
        tuple([named_node_of(graph.text) for graph in node.using_named]),
        node.base_declaration,
    )


def _graph_operation_of(node: tree.GraphUpdate) -> Operation:
    if node.keyword in {"CLEAR", "DROP"}:
        target = All(node.target) if node.target in {"NAMED", "ALL"} else _graph_of(node.target)
        return Clear(target, node.keyword == "DROP", node.silent)
    source, graph = _graph_of(node.source), _graph_of(node.target)
    if node.keyword == "CREATE" and isinstance(graph, NamedNode):
        return Create(graph, node.silent)
    if node.keyword == "LOAD" and isinstance(source, NamedNode):
        return Load(source, graph, node.silent)
    return Transfer(node.keyword, source, graph, node.silent)


def _graph_of(graph: tree.Constant | str | None) -> GraphRef:
    return named_node_of(graph.text) if isinstance(graph, tree.Constant) else DefaultGraph()


# Applications have a few dozen updates. Only short texts have a shape, so the memory is bounded.
_MAX_CACHED_SHAPES = 512


class OperationReader:
    """Reads updates, and caches the shapes of short ones. Not thread-safe."""

    def __init__(self, prefixes: Mapping[str, str], base_iri: str) -> None:
        self._defaults = Prologue.shared(base_iri, prefixes)
        self._base_iri = base_iri
        self._shapes: OrderedDict[Shape, _Form | None] = OrderedDict()

    def read(self, sparql: str) -> tuple[Operation, ...]:
        """Read an update. The errors are those of `read_operations`."""
        shaped = shape(sparql, self._defaults)
        if shaped is not None and (form := self._form(shaped[0])) is not None:
            try:
                return form.operations(shaped[1])
            except ValueError:
                pass  # only Oxigraph's reader can tell what one of the constants is
        return read_operations(sparql, self._defaults.prefixes, self._base_iri)

    def prepared(self, sparql: str) -> tuple[PreparedUpdate, tuple[str, ...]] | None:
        """Return the prepared form of an update and its constants, if its shape was read before and has one."""
        shaped = shape(sparql, self._defaults)
        form = None if shaped is None else self._shapes.get(shaped[0])
        if shaped is None or form is None or form.prepared is None:
            return None
        self._shapes.move_to_end(shaped[0])
        return form.prepared, shaped[1]

    def _form(self, update_shape: Shape) -> _Form | None:
        if update_shape in self._shapes:
            self._shapes.move_to_end(update_shape)
            return self._shapes[update_shape]
        form = self._shapes[update_shape] = self._read_shape(update_shape)
        if len(self._shapes) > _MAX_CACHED_SHAPES:
            self._shapes.popitem(last=False)
        return form

    def _read_shape(self, update_shape: Shape) -> _Form | None:
        """Return None for an error, which must be located in the client's text, and for operations on whole graphs."""
        try:
            parsed = parse_update(update_shape.example(), self._defaults, update_shape.slots())
            operations = _operations_of(parsed, self._base_iri)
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
        return _Form(tuple(parts), _prepared(parts[0][0]) if len(parts) == 1 else None)


@dataclass(frozen=True, slots=True)
class _Form:
    """The operations of a shape, each with the parts of its WHERE clause."""

    parts: tuple[tuple[Data | Modify, placeholders.TextParts], ...]
    prepared: PreparedUpdate | None

    def operations(self, constants: Sequence[str]) -> tuple[Operation, ...]:
        """Build the operations of the text that has these constants.

        Raises:
            ValueError: Only Oxigraph's reader can tell what one of the constants is.
        """
        if any(constant[0] == "<" and not has_scheme(constant) for constant in constants):
            raise ValueError("a relative IRI")
        return tuple([_bound(operation, where, constants) for operation, where in self.parts])


def _prepared(operation: Data | Modify) -> PreparedUpdate | None:
    """None for data, too: to have that parsed takes less time."""
    if isinstance(operation, Data) or operation.lookup is None or operation.using or operation.using_named:
        return None
    return PreparedUpdate.compile(operation.lookup, operation.delete, operation.insert, operation.with_graph)


def _bound(operation: Data | Modify, where: placeholders.TextParts, constants: Sequence[str]) -> Operation:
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
    place = constant_node(node)
    if isinstance(place, NamedNode):
        return place
    term = place.term(constants[place.number])
    assert isinstance(term, NamedNode), "it was marked as one"
    return term
