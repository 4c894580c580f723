"""Building the queries for `sh:sparql` and `sh:target` from the shapes graph."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import TermTooLong
from triplewire.broker.model import Term
from triplewire.broker.sparql.geometry.calls import UNSUPPORTED_REASON_FUNCTION
from triplewire.broker.sparql.geometry.problem_patterns import PROBLEM_VARIABLE, list_problem_patterns
from triplewire.broker.sparql.parser import ParsedSparql, parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.tree import Select
from triplewire.broker.values.namespaces import OWL

from .components import Parameter
from .omissions import Cause, Omissions
from .paths import Hop
from .prebinding import (
    UnsupportedFeature,
    bind_focus_nodes,
    check_evaluation,
    check_prebinding,
    format_as_pattern,
    parse_select,
    substitute_path,
)
from .reachability import find_reachable
from .recursion import MAX_SHAPE_DEPTH, list_references
from .shape_queries import ConstraintQuery, GeometrySearch, ShapeQuery, TargetQuery
from .shapes import Shape
from .shapes_graph import MalformedValue, ShapesGraph
from .vocabulary import SUBCLASS_OF, sh

_IMPORTS = NamedNode(f"{OWL}imports")
_MAX_FOCUS_PATTERN_CHARS = 1_000_000


class _SparqlConstraint(NamedTuple):
    """A value of `sh:sparql`. `description` is a copy of `shape` with the severity and the messages of the results."""

    shape: Shape
    description: Shape
    source: Term
    query: ParsedSparql[Select]


class QueryReader:
    """The builder of the queries. Call `read_constraint` and `read_target` while the shapes are read, then `build`."""

    def __init__(self, graph: ShapesGraph, omissions: Omissions, limits: LimitsConfig) -> None:
        self._graph = graph
        self._omissions = omissions
        self._limits = limits
        self._constraints: list[_SparqlConstraint] = []
        self._target_patterns: dict[Shape, list[str]] = {}
        self._parents: dict[Shape, list[Shape]] = {}  # by `sh:property`
        self._focus_patterns: dict[Shape, str] = {}
        self._key_counts: Counter[str] = Counter()

    def read_constraint(self, shape: Shape, constraint: Parameter) -> None:
        """Read one value of `sh:sparql`."""
        with self._skip_on_error(shape, "sparql"):
            if (switch := self._find_property(constraint, "deactivated")) and switch.to_boolean():
                return
            self._omissions.mark_incomplete(shape)  # the interpreter does not know this constraint
            query = self._parse(constraint, shape)
            check_prebinding(query)
            severity = self._find_property(constraint, "severity")
            messages = self._graph.get_values(constraint.value, sh("message"))
            description = replace(
                shape,
                severity=shape.severity if severity is None else severity.to_iri(),
                messages=[replace(constraint, value=text).to_literal() for text in messages] or shape.messages,
            )
            source = self._graph.to_stored_term(constraint.value)
            self._constraints.append(_SparqlConstraint(shape, description, source, query))

    def read_target(self, shape: Shape, target: Parameter) -> None:
        """Read one value of `sh:target`."""
        with self._skip_on_error(shape, "target"):
            if not self._graph.get_values(target.value, sh("select")):
                raise UnsupportedFeature("a target without sh:select")
            pattern = format_as_pattern(self._parse(target, None))
            check_evaluation(f"SELECT ?this {pattern}", self._limits)
            # A solution without a value would be compatible with every node.
            self._target_patterns.setdefault(shape, []).append(f"{{ SELECT ?this {pattern} }} FILTER BOUND(?this)")

    @contextlib.contextmanager
    def _skip_on_error(self, shape: Shape, name: str) -> Iterator[None]:
        try:
            yield
        except (MalformedValue, TermTooLong, UnsupportedFeature) as error:
            cause = Cause.UNSUPPORTED if isinstance(error, UnsupportedFeature) else Cause.MALFORMED
            description = f"{shape.location}, sh:{name}: {' '.join(str(error).split())}"
            self._omissions.add(cause, description, weakens=shape if name == "sparql" else None)

    def _find_property(self, owner: Parameter, name: str) -> Parameter | None:
        return replace(owner, shape_node=owner.value).find_other(name)

    def _parse(self, owner: Parameter, shape: Shape | None) -> ParsedSparql[Select]:
        if (select := self._find_property(owner, "select")) is None:
            raise MalformedValue("expected a node with sh:select")
        text = select.to_string()
        if shape is not None and shape.path is not None:
            text = substitute_path(text, shape.path.sparql)
        return parse_select(text, Prologue.get_cached(None, read_prefixes(self._graph, owner.value)), self._limits)

    def list_target_patterns(self, shape: Shape) -> list[str]:
        """Return a pattern for each SPARQL target of a shape, which binds `?this`."""
        return self._target_patterns.get(shape, [])

    def discard(self, shape: Shape) -> None:
        """Leave out the constraints and targets of a shape that is skipped."""
        self._constraints = [sparql for sparql in self._constraints if sparql.shape is not shape]
        self._target_patterns.pop(shape, None)

    def record_nested_uses(self, shapes: Sequence[Shape]) -> None:
        """Record as unsupported each SPARQL constraint that is used under `sh:node` or a logical constraint."""
        constraints = (constraint for shape in shapes for constraint in shape.constraints)
        conditions = [constraint.condition for constraint in constraints if constraint.property_shape is None]
        operands = [shape for each in conditions for shape in (*each.required_shapes, *each.negated_shapes)]
        tested_shapes = find_reachable(operands, list_references)
        for sparql in self._constraints:
            if sparql.shape in tested_shapes:
                description = f"{sparql.shape.location}, sh:sparql: its use under sh:node or a logical constraint"
                self._omissions.add(Cause.UNSUPPORTED, description, weakens=sparql.shape)

    def build(self, shapes: Sequence[Shape]) -> list[ShapeQuery]:
        """Return the queries that can have results. The constraints of `shapes` must be final."""
        for constraint in (constraint for shape in shapes for constraint in shape.constraints):
            if constraint.property_shape is not None:
                self._parents.setdefault(constraint.property_shape, []).append(constraint.shape)
        queries: list[ShapeQuery] = []
        for sparql in self._constraints:
            with self._skip_on_error(sparql.shape, "sparql"):
                if focus_pattern := self._build_focus_pattern(sparql.shape):
                    queries.append(self._build_constraint_query(sparql, focus_pattern))
        for shape, patterns in self._target_patterns.items():
            if shape.constraints:
                with self._skip_on_error(shape, "target"):
                    text = f"SELECT ?this {unite_patterns(patterns)}"
                    check_evaluation(text, self._limits)
                    queries.append(TargetQuery(text, shape, self._make_key(f"{shape.name} target")))
        return [*queries, *(search for query in queries for search in self._build_geometry_searches(query))]

    def _build_geometry_searches(self, query: ShapeQuery) -> Iterator[ShapeQuery]:
        """Yield queries for the rows that `query` cannot evaluate, which would otherwise seem to conform."""
        for pattern in list_problem_patterns(parse_query(query.text), UNSUPPORTED_REASON_FUNCTION):
            text = f"SELECT ?this ?{PROBLEM_VARIABLE} {{ {pattern} FILTER BOUND(?this) }}"
            yield GeometrySearch(text, replace(query.constraint, key=self._make_key(query.constraint.key)), [])

    def _build_constraint_query(self, sparql: _SparqlConstraint, focus_pattern: str) -> ConstraintQuery:
        text = bind_focus_nodes(sparql.query, focus_pattern)
        check_evaluation(text, self._limits)
        targeted_shapes = find_reachable(
            [sparql.shape], lambda shape: [parent for parent in self._parents.get(shape, ()) if parent.path is None]
        )
        key = self._make_key(f"{sparql.shape.name} sparql {sparql.source}")
        return ConstraintQuery(text, sparql.description, sparql.source, key, list(targeted_shapes))

    def _make_key(self, name: str) -> str:
        """Return a unique key. Blank nodes with the same content have the same label, so a number tells them apart."""
        self._key_counts[name] += 1
        return f"{name} {self._key_counts[name]}"

    def _build_focus_pattern(self, shape: Shape, children: frozenset[Shape] = frozenset()) -> str:
        """Return a pattern that binds `?this` once to each focus node of a shape, or "" if it can have none."""
        if shape in children or len(children) > MAX_SHAPE_DEPTH:  # only a cycle can be that deep
            raise UnsupportedFeature("its use under a recursive sh:property")
        if shape not in self._focus_patterns:
            patterns = [*list_core_target_patterns(shape), *self._target_patterns.get(shape, ())]
            for parent in self._parents.get(shape, ()):
                pattern = self._build_focus_pattern(parent, children | {shape})
                if pattern and parent.path is not None:
                    pattern = f"{{ SELECT (?this AS ?parent) {pattern} }} ?parent {parent.path.sparql} ?this"
                patterns += [pattern] if pattern else []
            if sum(map(len, patterns)) > _MAX_FOCUS_PATTERN_CHARS:
                raise UnsupportedFeature("too many targets")
            is_inherited = len(patterns) == 1 and patterns[0] in self._focus_patterns.values()
            self._focus_patterns[shape] = (
                "".join(patterns) if is_inherited or not patterns else unite_patterns(patterns)
            )
        return self._focus_patterns[shape]


def read_prefixes(graph: ShapesGraph, node: Term) -> dict[str, str]:
    """Return the prefixes at the end of the path `sh:prefixes/owl:imports*/sh:declare` (5.2.1)."""
    prefixes: dict[str, str] = {}
    owners = find_reachable(graph.get_values(node, sh("prefixes")), lambda owner: graph.get_values(owner, _IMPORTS))
    for declaration in (value for owner in owners for value in graph.get_values(owner, sh("declare"))):
        prefix, namespace = (graph.get_value(declaration, sh(name)) for name in ("prefix", "namespace"))
        if not isinstance(prefix, Literal) or not isinstance(namespace, Literal | NamedNode):
            raise MalformedValue("expected sh:prefix and sh:namespace in each sh:declare")
        if prefixes.setdefault(prefix.value, namespace.value) != namespace.value:
            raise MalformedValue(f"sh:declare gives the prefix {prefix.value}: two namespaces")
    return prefixes


def unite_patterns(patterns: Sequence[str]) -> str:
    """Return a pattern that binds `?this` once to each value that any of some patterns gives it."""
    branches = " UNION ".join(f"{{ {pattern} }}" for pattern in dict.fromkeys(patterns))
    return f"{{ SELECT DISTINCT ?this {{ {branches} }} }}"


def format_hop_target(hop: Hop) -> str:
    """Return a pattern that binds `?this` to the nodes at which a hop starts."""
    return f"[] {hop.predicate} ?this" if hop.is_inverse else f"?this {hop.predicate} []"


def list_core_target_patterns(shape: Shape) -> Iterator[str]:
    """Yield patterns that bind `?this` to the targets of a shape, apart from its SPARQL targets."""
    # A blank node of a shapes file is not a node of the data.
    if nodes := sorted(str(node) for node in shape.target_nodes if not isinstance(node, BlankNode)):
        yield f"VALUES ?this {{ {' '.join(nodes)} }}"
    for lookup in shape.target_lookups:
        if isinstance(lookup, Hop):
            yield format_hop_target(lookup)
        else:
            yield f"?this a/{SUBCLASS_OF}* {lookup}"
