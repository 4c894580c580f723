"""Rewrites that fix the order in which Oxigraph joins patterns.

Oxigraph plans no joins inside EXISTS: for each row it joins `{ ?o :by ?s ; :at ?t }` from the left, whatever the row has
bound. Its planner also ignores substitutions. But its LATERAL evaluates a pattern for each solution before it, with that
solution's terms filled in, and is never reordered. So patterns are chained by LATERAL, the most selective first:

    FILTER NOT EXISTS { ?o :by ?s ; :at ?t FILTER(?t > ?now) }
    FILTER NOT EXISTS { LATERAL { ?o :by ?s } LATERAL { ?o :at ?t } FILTER(?t > ?now) }

This is exact, because the solutions of a triple pattern that agree with a row are those found with the row's terms filled
in. Two kinds of path are exceptions, and keep their place: a path of length zero whose ends may not be nodes of the graph,
and a path whose number of matches depends on whether its ends are bound (`tree.has_binding_dependent_count`).

`OPTIONAL { P } FILTER(!BOUND(?x))`, the negation of SPARQL 1.0, becomes `FILTER NOT EXISTS { P }` where that means the same.
Oxigraph would otherwise compute all solutions of P for each row, only to drop the row.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from .join_order import TermBinding, path_score, pattern_score
from .parser import Parsed, Rewriter, unused_names
from .tree import (
    Bind,
    Call,
    Constant,
    Element,
    Exists,
    Expression,
    Feature,
    Filter,
    Group,
    InGraph,
    Link,
    Minus,
    Node,
    Optional,
    Path,
    Select,
    SubSelect,
    Triples,
    TripleTerm,
    Unary,
    Union,
    Values,
    Variable,
    has_binding_dependent_count,
    is_sequence,
    needs_quad,
    variables_of,
)

_MAX_CHAINED_PATTERNS = 24  # Oxigraph's time to plan a chain of LATERAL grows with the square of its length


class RestrictableQuery(NamedTuple):
    """A query that joins its patterns starting from some given variables.

    `accepts_values` says that their values can be given by a VALUES block at the start of the WHERE clause. Otherwise the
    query has VALUES of its own for one of them, and they must be given as substitutions.
    """

    sparql: str
    accepts_values: bool


def order_exists_patterns(parsed: Parsed[Select], rewriter: Rewriter) -> None:
    """Chain the patterns inside each EXISTS, starting from what the row has bound."""
    _reorder_joins(parsed, rewriter, None)


def make_restrictable(parsed: Parsed[Select], given: Collection[str]) -> RestrictableQuery | None:
    """Rewrite a query for evaluation with values for the `given` variables. Return None if it must stay as it is."""
    select, rewriter = parsed.root, Rewriter(parsed)
    assigned = _reorder_joins(parsed, rewriter, frozenset(given)) if select.where_end else None
    if assigned is None or select.is_construct_where:
        return None
    rewriter.insert_after(select.where_open - 1, "LATERAL {")
    rewriter.insert_before(select.where_end - 1, "}")
    return RestrictableQuery(rewriter.text(), assigned.isdisjoint(given))


def _reorder_joins(
    parsed: Parsed[Select], rewriter: Rewriter, given: frozenset[str] | None
) -> set[str] | None:
    """Apply the rewrites, and return the variables that VALUES assign. Return None if nothing may be reordered."""
    if parsed.features & {Feature.LATERAL, Feature.REIFIER}:
        return None
    planner = _JoinPlanner(parsed)
    try:
        planner.plan_select(parsed.root, given)
    except (_ReusedBlankNodeError, RecursionError):
        return None
    for change in planner.changes:
        rewriter.replace(*change)
    return planner.values_variables


class _ReusedBlankNodeError(Exception):
    """A blank node label occurs in two basic graph patterns. Oxigraph must see that, and refuse the query."""


class _Pattern(NamedTuple):
    """A triple pattern or a path, its text, and its variables."""

    subject: Node
    path: Path
    object: Node
    text: str
    names: frozenset[str]

    def score(self, bound: set[str]) -> float:
        """Estimate how selective the pattern is when these variables are bound."""
        if not needs_quad(self.path):
            return -1  # last, when its ends are known to be nodes of the graph
        subject, object_ = _position(self.subject, bound), _position(self.object, bound)
        if not is_sequence(self.path):
            return path_score(subject, object_)
        predicate = (
            _position(self.path.predicate, bound) if isinstance(self.path, Link) else TermBinding.CONSTANT
        )
        return pattern_score(subject, predicate, object_)


def _position(node: Node, bound: set[str]) -> TermBinding:
    if not isinstance(node, str):
        return TermBinding.CONSTANT
    return TermBinding.BOUND if node in bound else TermBinding.FREE


class _JoinPlanner:
    """One walk over a query's groups, which collects changes to its text.

    In its methods, `given` are the variables that are bound from outside the group. None leaves the order to Oxigraph.
    """

    def __init__(self, parsed: Parsed[Select]) -> None:
        self.changes: list[tuple[int, int, str]] = []
        self.values_variables: set[str] = set()  # by VALUES
        self._parsed = parsed
        self._unused_names = unused_names("blank", parsed.variable_names())
        self._variable_of_blank: dict[str, str] = {}
        self._run_of_blank: dict[str, list[Triples]] = {}
        self._in_variable_graph = False  # inside `GRAPH ?g`
        self._in_select_star = False  # where each new variable would become a column

    def plan_select(self, select: Select, given: frozenset[str] | None) -> set[str]:
        """Plan a query or a subquery, and return the variables that it binds."""
        outer, self._in_select_star = self._in_select_star, select.star_span is not None
        bound = self._plan_group(select.where, given)
        self._in_select_star = outer
        for expression in select.expressions:
            self._plan_expression(expression, bound)
        return {item.variable for item in select.columns} or bound

    def _plan_group(self, group: Group, given: frozenset[str] | None, *, exists: bool = False) -> set[str]:
        bound = set(given or ())
        elements = group.elements
        if not (self._in_select_star or self._in_variable_graph):
            elements = self._with_negations_as_filters(elements)
        run: list[Triples] = []
        for element in elements:
            if isinstance(element, Triples):
                run.append(element)
            elif not isinstance(element, Filter):
                bound |= self._plan_triple_run(run, given, bound, exists=exists)
                run = []
                bound |= self._plan_element(element, given, bound, exists=exists)
        bound |= self._plan_triple_run(run, given, bound, exists=exists)
        for element in elements:
            if isinstance(element, Filter):
                self._plan_expression(element.expression, bound)
        return bound

    def _with_negations_as_filters(self, elements: list[Element]) -> list[Element]:
        for optional, condition in list(_find_negations(elements, self._parsed)):
            self.changes += [
                (optional.start, optional.start + 1, "FILTER NOT EXISTS"),
                (condition.start, condition.end, "." if condition.after_triples else ""),
            ]
            elements = [
                Filter(Exists(optional.group)) if element is optional else element
                for element in elements
                if element is not condition
            ]
        return elements

    def _plan_expression(self, expression: Expression, bound: set[str]) -> None:
        for group in expression.exists_groups:
            self._plan_group(group, frozenset(bound), exists=True)

    def _plan_element(
        self, element: Element, given: frozenset[str] | None, bound: set[str], *, exists: bool
    ) -> set[str]:
        match element:
            case Optional(group):
                # Outside EXISTS, Oxigraph evaluates it for each solution before it, where that is exact.
                self._plan_group(group, given if exists or given is None else frozenset(bound), exists=exists)
            case Minus(group):
                self._plan_group(group, given, exists=exists)
            case Union(groups):
                return set.intersection(*[self._plan_group(group, given, exists=exists) for group in groups])
            case InGraph(name, group):
                # With a variable, Oxigraph would go through all graphs for each LATERAL inside.
                outer, self._in_variable_graph = self._in_variable_graph, isinstance(name, str)
                bound_inside = self._plan_group(
                    group, None if self._in_variable_graph else given, exists=exists
                )
                self._in_variable_graph = outer
                return bound_inside
            case SubSelect(select):
                plain_columns = {item.variable for item in select.columns if item.expression is None}
                return self.plan_select(
                    select, given if given is None or select.star_span else given & plain_columns
                )
            case Bind(expression, variable):
                self._plan_expression(expression, bound)
                return {variable}
            case Values(names, certain):
                self.values_variables |= names
                return set(certain)
        return set()

    def _plan_triple_run(
        self, run: list[Triples], given: frozenset[str] | None, bound: set[str], *, exists: bool
    ) -> set[str]:
        """Plan triples that have nothing but filters between them, and return their variables."""
        patterns = [
            _Pattern(
                *triple,
                f"{self._format_node(triple[0])} {verb} {self._format_node(triple[2])}",
                frozenset(variables_of(triple)),
            )
            for block in run
            for triple, verb in zip(block.items, block.verbs, strict=True)
        ]
        names = set[str]().union(*(pattern.names for pattern in patterns))
        blanks = [name for name in names if name.startswith("_:")]
        if any(self._run_of_blank.setdefault(blank, run) is not run for blank in blanks):
            raise _ReusedBlankNodeError
        if (
            given is None
            or not 1 < len(patterns) <= _MAX_CHAINED_PATTERNS
            or (self._in_select_star and not exists and blanks)
            or not _may_be_reordered(patterns, bound - given, exists=exists)
        ):
            return names
        components = _connected_components(patterns, given) if exists else [patterns]
        if len(components) < len(patterns):
            chains = [_format_lateral_chain(component, set(bound)) for component in components]
            text = chains[0] if len(chains) == 1 else " ".join(f"{{ {chain} }}" for chain in chains)
            self.changes += [(block.start, block.end, text if block is run[0] else "") for block in run]
        return names

    def _format_node(self, node: Node) -> str:
        if isinstance(node, Constant):
            return node.text
        if isinstance(node, TripleTerm):
            return ""  # such a pattern is never moved
        if node.startswith("_:"):  # a blank node cannot occur in two groups, but a variable can
            if node not in self._variable_of_blank:
                self._variable_of_blank[node] = next(self._unused_names)
            node = self._variable_of_blank[node]
        return f"?{node}"


def _may_be_reordered(patterns: Sequence[_Pattern], bound_elsewhere: set[str], *, exists: bool) -> bool:
    """Check that chaining is exact. `bound_elsewhere` are the variables that other elements of the group bind."""
    nodes = set[str]().union(*(pattern.names for pattern in patterns if needs_quad(pattern.path)))
    return not any(
        isinstance(pattern.subject, TripleTerm)
        or isinstance(pattern.object, TripleTerm)
        or (not needs_quad(pattern.path) and pattern.names & bound_elsewhere - nodes)
        or (not exists and has_binding_dependent_count(pattern.path))
        for pattern in patterns
    )


def _connected_components(patterns: Sequence[_Pattern], given: frozenset[str]) -> list[list[_Pattern]]:
    """Group the patterns that are connected by unbound variables. EXISTS can test each group separately."""
    components: list[list[_Pattern]] = []
    for pattern in patterns:
        names = pattern.names - given
        connected = [component for component in components if any(names & other.names for other in component)]
        components = [component for component in components if component not in connected]
        components.append([*(other for component in connected for other in component), pattern])
    return components


def _format_lateral_chain(patterns: list[_Pattern], bound: set[str]) -> str:
    """Write patterns as a chain of LATERAL, taking the most selective one at each step."""
    parts = []
    while patterns:
        best = max(patterns, key=lambda pattern: pattern.score(bound))
        patterns = [pattern for pattern in patterns if pattern is not best]
        parts.append(f"LATERAL {{ {best.text} }}")
        bound |= best.names
    return " ".join(parts)


def _find_negations(elements: Sequence[Element], parsed: Parsed[Select]) -> Iterator[tuple[Optional, Filter]]:
    """Find the pairs `OPTIONAL { P } FILTER(!BOUND(?x))` of a group that mean `FILTER NOT EXISTS { P }`."""
    for condition in elements:
        match condition:
            case Filter(Unary("!", Call("BOUND", [Variable(name)]))):
                bound_before: set[str] = set()
                for element in elements:
                    if isinstance(element, Triples):
                        bound_before.update(*map(variables_of, element.items))
                    elif isinstance(element, Optional) and _is_negation(
                        element, condition, name, bound_before, parsed
                    ):
                        yield element, condition
                        break


def _is_negation(
    optional: Optional, condition: Filter, name: str, bound_before: set[str], parsed: Parsed[Select]
) -> bool:
    """Check that `OPTIONAL { P } FILTER(!BOUND(?name))` is equivalent to `FILTER NOT EXISTS { P }` at the end of the group.

    Each variable of P, those of its filters included, must be bound by triples before P, or occur nowhere else.
    """
    bound_inside: set[str] = set()
    mentioned: set[str] = set()
    for element in optional.group.elements:
        if isinstance(element, Triples) and all(needs_quad(path) for _, path, _ in element.items):
            bound_inside.update(*map(variables_of, element.items))
        elif isinstance(element, Filter) and not element.expression.exists_groups:
            mentioned |= element.expression.variables
        else:
            return False
    private = (bound_inside | mentioned) - bound_before
    spans = ((optional.start, optional.group.end), (condition.start, condition.end))
    return name in bound_inside - bound_before and all(
        any(start <= token.start < end for start, end in spans)
        for token in parsed.variables
        if token.text[1:] in private
    )
