"""The parts of the shapes that need a SPARQL query, and the validation results that follow from its solutions.

A `ConstraintQuery` is one `sh:sparql` of a shape (5), and each solution is a result. A `TargetQuery` selects the focus
nodes of a shape with `sh:target`, which the interpreter then checks against the shape's Core constraints.
"""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from typing import TypeAlias

from pyoxigraph import Literal, NamedNode, Quad

from triplewire.broker.model import Term
from triplewire.broker.update.canonical import canonicalize_quads

from .data_graph import DataGraph
from .dependencies import DependencyIndex
from .interpreter import Interpreter, Result
from .paths import Hop
from .reachability import find_reachable
from .recursion import list_references
from .report import make_query_tag
from .shapes import Check, Condition, Constraint, Failure, Shape
from .vocabulary import TYPE

Solution: TypeAlias = Mapping[str, Term]

_PLACEHOLDER_PATTERN = re.compile(r"\{[?$](\w+)\}")


class ShapeQuery(ABC):
    """A SELECT query that returns `?this`.

    Args:
        text: The query, with full IRIs.
        constraint: The constraint that names the checks of this query in a report.
        targeted_shapes: The shapes whose own targets are the focus nodes.

    Attributes:
        tag: The start of the digest of each result. It is the same after a restart.
    """

    def __init__(self, text: str, constraint: Constraint, targeted_shapes: Sequence[Shape]) -> None:
        self.text = text
        self.constraint = constraint
        self.location = constraint.shape.location
        self.tag = make_query_tag(constraint.key)
        self._target_nodes = {node for shape in targeted_shapes for node in shape.target_nodes}
        lookups = (lookup for shape in targeted_shapes for lookup in shape.target_lookups)
        self._object_targets = [lookup for lookup in lookups if isinstance(lookup, Hop) and lookup.is_inverse]

    @abstractmethod
    def find_results(
        self, solutions_by_focus: Mapping[Term, Iterable[Solution]], data: DataGraph, limit: int
    ) -> dict[Term, list[Result]]:
        """Return up to `limit` results for each of some nodes that have solutions."""

    def is_own_target(self, node: Term, named: DataGraph, default: DataGraph) -> bool:
        """Return whether a focus node is one of a named graph's own targets, as data_graph.py defines them."""
        return (
            named.describes(node)
            or any(named.can_follow(node, hop) for hop in self._object_targets)
            or (node in self._target_nodes and not default.describes(node))
        )


class ConstraintQuery(ShapeQuery):
    """A SPARQL constraint. `shape` has the severity and the messages of its results, and `source` is its node."""

    def __init__(self, text: str, shape: Shape, source: Term, key: str, targeted_shapes: Sequence[Shape]) -> None:
        condition = Condition("SPARQL", "no solution of the SPARQL constraint", lambda *_: ())
        super().__init__(text, Constraint(shape, condition, key, source), targeted_shapes)

    def find_results(
        self, solutions_by_focus: Mapping[Term, Iterable[Solution]], data: DataGraph, limit: int
    ) -> dict[Term, list[Result]]:
        """Return a result for each solution (5.3.2)."""
        results: dict[Term, list[Result]] = {}
        for focus, solutions in solutions_by_focus.items():
            results[focus] = []
            for solution in islice(solutions, limit):
                data.count_steps(5)
                results[focus].append(Result(focus, self.constraint, self._describe_failure(focus, solution)))
        return results

    def _describe_failure(self, focus: Term, solution: Solution) -> Failure:
        shape = self.constraint.shape
        value = solution.get("value", focus if shape.path is None else None)
        path, message = solution.get("path"), solution.get("message")
        messages = [message] if isinstance(message, Literal) else [_fill_in(text, solution) for text in shape.messages]
        return Failure(
            None if value is None else _canonicalize(value),
            path if isinstance(path, NamedNode) else None,
            tuple(map(_canonicalize, messages)),
        )


class GeometrySearch(ShapeQuery):
    """The search for the unsupported geometries of another query. Each solution is a failure, and none is a result."""

    def find_results(
        self, solutions_by_focus: Mapping[Term, Iterable[Solution]], data: DataGraph, limit: int
    ) -> dict[Term, list[Result]]:
        """Return no results."""
        return {}


def _canonicalize(term: Term) -> Term:
    """Return a computed term as the store would have it. Raise `TermTooLong` if it cannot be stored."""
    return canonicalize_quads([Quad(TYPE, TYPE, term)])[0].object


def _fill_in(message: Literal, solution: Solution) -> Literal:
    """Replace `{?name}` and `{$name}` in a message with the values of the variables that are bound."""

    def format_value(placeholder: re.Match[str]) -> str:
        term = solution.get(placeholder[1], placeholder[0])
        return term.value if isinstance(term, Literal | NamedNode) else str(term)

    text = _PLACEHOLDER_PATTERN.sub(format_value, message.value)
    return message if text == message.value else Literal(text, language=message.language)


class _SelectedShape(Shape):
    """A copy of a shape for which every node counts as a target, because a query decides which nodes are checked."""

    @property
    def has_targets(self) -> bool:
        return True

    def is_target(self, node: Term, data: DataGraph) -> bool:
        return True


class TargetQuery(ShapeQuery):
    """The union of the SPARQL targets of a shape. Nodes that are also Core targets of the shape are left to those."""

    def __init__(self, text: str, shape: Shape, key: str) -> None:
        super().__init__(text, Constraint(shape, Condition("SPARQL", "", lambda *_: ()), key), [shape])
        copy = self._copy = _SelectedShape(
            shape.name, shape.location, shape.severity, shape.messages, shape.path, target_lookups=shape.target_lookups
        )
        copy.constraints = [replace(constraint, shape=copy) for constraint in shape.constraints]
        roots: list[Shape] = [copy]
        self._dependencies = DependencyIndex(list(find_reachable(roots, list_references)))

    def find_results(
        self, solutions_by_focus: Mapping[Term, Iterable[Solution]], data: DataGraph, limit: int
    ) -> dict[Term, list[Result]]:
        """Return the results of the shape's Core constraints."""
        shape = self.constraint.shape
        results: dict[Term, list[Result]] = {node: [] for node in solutions_by_focus if not shape.is_target(node, data)}
        checks = [Check(node, constraint) for node in results for constraint in self._copy.constraints]
        for check, check_results in Interpreter(data, lambda _: None).run_checks(checks):
            results[check.node] += check_results[: limit - len(results[check.node])]
        return results

    def find_affected_nodes(self, data: DataGraph) -> set[Term]:
        """Return the nodes whose results can differ before and after the changes of a graph, if they are selected."""
        checks = self._dependencies.find_affected_checks(data)
        return {check.node for check in checks if check.constraint.shape is self._copy}
