"""Property paths (2.3.1), as automata that can be run in both directions and need no recursion."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from itertools import count, pairwise
from typing import NamedTuple, TypeAlias

from pyoxigraph import BlankNode, NamedNode

from triplewire.broker.model import Term

from .reachability import find_reachable
from .shapes_graph import MalformedValue, ShapesGraph
from .vocabulary import FIRST, NIL, REST, sh

START_STATE, END_STATE = 0, 1
_MAX_PATH_DEPTH = 50
_MAX_PATH_NODES = 1000
_SEQUENCE = "sequence"
_SUFFIXES = {"zeroOrMorePath": "*", "oneOrMorePath": "+", "zeroOrOnePath": "?"}
_OPERATORS = ("inversePath", "alternativePath", *_SUFFIXES)


class Hop(NamedTuple):
    """One move along a property: from a subject to its objects, or the inverse."""

    predicate: NamedNode
    is_inverse: bool = False

    def reverse(self) -> Hop:
        """Return the hop that leads back."""
        return Hop(self.predicate, not self.is_inverse)


class _Operation(NamedTuple):
    operator: str  # `_SEQUENCE`, or one of `_OPERATORS`
    operands: tuple[_Expression, ...]


_Expression: TypeAlias = NamedNode | _Operation
_Triples: TypeAlias = list[tuple[BlankNode, NamedNode, Term]]


class PropertyPath:
    """The path of a property shape.

    Attributes:
        predicate: The property, if the path is nothing more.
        text: The path in SPARQL's syntax, with the prefixes of the shapes files.
        sparql: The same with full IRIs.
        transitions: For each state of the automaton, the next states, each with its hop or None for no move.

    Raises:
        MalformedValue: The node is not a path.
    """

    def __init__(self, graph: ShapesGraph, node: Term) -> None:
        self._expression = _parse(graph, node, 0, count())
        self.predicate = node if isinstance(node, NamedNode) else None
        self.text = _format(graph.format_term, self._expression)
        self.sparql = _format(str, self._expression)
        self.transitions: list[list[tuple[Hop | None, int]]] = [[], []]
        self._connect(self._expression, START_STATE, END_STATE, is_inverse=False)

    def _connect(self, expression: _Expression, start: int, end: int, *, is_inverse: bool) -> None:
        """Add the states that lead from `start` to `end` along a path, by Thompson's construction."""
        if isinstance(expression, NamedNode):
            self.transitions[start].append((Hop(expression, is_inverse), end))
            return
        operator, operands = expression
        if operator == _SEQUENCE:
            states = [start, *(self._add_state() for _ in operands[1:]), end]
            for operand, ends in zip(operands[::-1] if is_inverse else operands, pairwise(states), strict=True):
                self._connect(operand, *ends, is_inverse=is_inverse)
            return
        if operator in {"zeroOrMorePath", "zeroOrOnePath"}:
            self.transitions[start].append((None, end))
        if operator in {"zeroOrMorePath", "oneOrMorePath"}:
            loop_start, loop_end = self._add_state(), self._add_state()
            self.transitions[start].append((None, loop_start))
            self.transitions[loop_end] += [(None, loop_start), (None, end)]
            start, end = loop_start, loop_end
        for operand in operands:
            self._connect(operand, start, end, is_inverse=is_inverse != (operator == "inversePath"))

    def _add_state(self) -> int:
        self.transitions.append([])
        return len(self.transitions) - 1

    def find_values(self, focus: Term, follow: Callable[[Term, Hop], Collection[Term]]) -> Collection[Term]:
        """Return the nodes to which the path leads from a node. `follow` takes one hop in the data."""
        if self.predicate is not None:
            return follow(focus, Hop(self.predicate))

        def advance(position: tuple[Term, int]) -> Iterator[tuple[Term, int]]:
            node, state = position
            for hop, next_state in self.transitions[state]:
                for next_node in (node,) if hop is None else follow(node, hop):
                    yield next_node, next_state

        return {node for node, state in find_reachable([(focus, START_STATE)], advance) if state == END_STATE}

    def to_rdf(self, label_prefix: str) -> tuple[Term, _Triples]:
        """Return a copy of the path for a result: its node, and its triples. Its blank nodes share a prefix."""
        triples: _Triples = []
        blank_nodes = (BlankNode(f"{label_prefix}{number}") for number in count())

        def write_list(members: tuple[_Expression, ...]) -> Term:
            head: Term = NIL
            for member in reversed(members):
                cell = next(blank_nodes)
                triples.extend([(cell, FIRST, write(member)), (cell, REST, head)])
                head = cell
            return head

        def write(expression: _Expression) -> Term:
            if isinstance(expression, NamedNode):
                return expression
            operator, operands = expression
            if operator == _SEQUENCE:
                return write_list(operands)
            node = next(blank_nodes)
            value = write_list(operands) if operator == "alternativePath" else write(operands[0])
            triples.append((node, sh(operator), value))
            return node

        return write(self._expression), triples


def _parse(graph: ShapesGraph, node: Term, depth: int, part_numbers: Iterator[int]) -> _Expression:
    if depth > _MAX_PATH_DEPTH or next(part_numbers) > _MAX_PATH_NODES:
        raise MalformedValue(
            f"the path contains itself, or has more than {_MAX_PATH_DEPTH} levels or {_MAX_PATH_NODES} parts"
        )
    if isinstance(node, NamedNode) and node != NIL:
        return node
    operands: list[Term] = []
    operator = _SEQUENCE
    values = {name: value for name in _OPERATORS if (value := graph.get_value(node, sh(name))) is not None}
    if graph.get_values(node, FIRST):
        operands = graph.read_list(node)
    elif len(values) == 1:
        operator, value = values.popitem()
        operands = graph.read_list(value) if operator == "alternativePath" else [value]
    if not operands:
        raise MalformedValue(f"expected an IRI, a list of paths, or a node with one of sh:{', sh:'.join(_OPERATORS)}")
    return _Operation(operator, tuple(_parse(graph, operand, depth + 1, part_numbers) for operand in operands))


def _format(format_iri: Callable[[NamedNode], str], expression: _Expression) -> str:
    if isinstance(expression, NamedNode):
        return format_iri(expression)
    operator, operands = expression
    texts = [
        format_iri(operand) if isinstance(operand, NamedNode) else f"({_format(format_iri, operand)})"
        for operand in operands
    ]
    if operator == "inversePath":
        return f"^{texts[0]}"
    return ("/" if operator == _SEQUENCE else "|").join(texts) + _SUFFIXES.get(operator, "")
