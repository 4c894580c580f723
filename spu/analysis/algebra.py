"""Walks a query's algebra to find its triple patterns, its certainly bound variables, and the keys of each pattern.

A *key* of a pattern is a variable on which a changed quad that matches the pattern agrees with every row that
it changes.
Keys are found from the inside out. The changed solutions of the pattern's own group contain the quad, so they
agree with it on all variables of the pattern. Each enclosing operator then restricts the keys:

    A B, A UNION B     No restriction: a changed solution of A is part of the combined solution.
    A OPTIONAL B       A change in B changes solutions of A, so only the variables that A certainly binds remain.
    A MINUS B          Likewise. For both, A is only what precedes the keyword. In
                       `{ ?a :p ?b OPTIONAL { ?c :q ?b } ?c :r ?d }`, the only key of the :q pattern is ?b.
    A FILTER EXISTS B  Likewise, but A is the whole group.
    SELECT             The projected variables remain; with GROUP BY the group keys; with LIMIT or OFFSET none.

Keys are passed to the store as substitutions, which replace a variable everywhere. So a variable is *unsafe*
as a key if its name also denotes something else, or if a part of the query in which it may be unbound would then see
it bound.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import count, pairwise
from typing import TypeAlias

from triplewire.broker.sparql.tree import (
    VOLATILE_FUNCTIONS,
    Alternative,
    Bind,
    Closure,
    Constant,
    Element,
    Expression,
    Filter,
    Group,
    InGraph,
    Inverse,
    Link,
    Minus,
    Negated,
    Node,
    Optional,
    Path,
    Select,
    Sequence,
    Service,
    SubSelect,
    Triples,
    TripleTerm,
    Union,
    Values,
    has_binding_dependent_count,
    needs_quad,
)

from .join_paths import GraphContext, JoinEdge, JoinScope, path_to_edges
from .reasons import FullEvaluationReason

PathEnd: TypeAlias = "Node | None"
PatternTerm: TypeAlias = "str | Constant | None"
_ORDER_DEPENDENT_AGGREGATES = {
    "GROUP_CONCAT": FullEvaluationReason.GROUP_CONCAT,
    "SAMPLE": FullEvaluationReason.SAMPLE,
}
# For equal or rounded numbers the result depends on the order of evaluation, which differs with the keys.
_UNSTABLE_AGGREGATES = frozenset({"SUM", "AVG", "MIN", "MAX"})


_DEFAULT_GRAPH = GraphContext()


@dataclass(slots=True)
class ShapePattern:
    """A triple pattern of a query shape, whose constants are still placeholders. It becomes a `PatternOccurrence`."""

    subject: PatternTerm
    predicate: PatternTerm
    object: PatternTerm
    context: GraphContext
    keys: set[str] = field(default_factory=set)
    is_in_closure: bool = False
    depends_on_graph_existence: bool = False
    has_blank_subject: bool = False
    variable_names: tuple[str | None, ...] = ()  # of subject, predicate and object, including blank nodes
    enclosing_scopes: list[JoinScope] = field(default_factory=list)


@dataclass(slots=True)
class GroupAnalysis:
    """The patterns and variables of a group graph pattern, accumulated element by element."""

    patterns: list[ShapePattern] = field(default_factory=list)
    certain_variables: set[str] = field(default_factory=set)
    visible_variables: set[str] = field(default_factory=set)
    mentioned_variables: set[str] = field(default_factory=set)
    unsafe_variables: set[str] = field(default_factory=set)
    # Used in an OPTIONAL, and not certainly bound before it.
    optional_variables: set[str] = field(default_factory=set)
    filter_variables: set[str] = field(default_factory=set)  # used in the group's own filters
    needs_quad: bool = False  # every solution uses a quad of the active graph
    join_edges: list[JoinEdge] = field(default_factory=list)  # from the triples that every solution matches
    full_evaluation_reasons: dict[FullEvaluationReason, None] = field(default_factory=dict)
    volatility_reasons: dict[FullEvaluationReason, None] = field(default_factory=dict)
    has_sub_select: bool = False
    has_unstable_aggregates: bool = (
        False  # two evaluations of the same group can differ, so they must not be compared
    )
    has_unstable_sub_select: bool = (
        False  # the same holds for the rows, because a sub-SELECT has such aggregates
    )

    def merge(self, part: GroupAnalysis, keys: set[str] | None = None) -> None:
        """Add the patterns and properties of a nested part. If `keys` is given, only those keys of its patterns remain."""
        if keys is not None:
            part.restrict_keys(keys)
        for pattern in part.patterns:
            pattern.enclosing_scopes.append(JoinScope(None, self.join_edges))
        self.patterns += part.patterns
        self.mentioned_variables |= part.mentioned_variables
        self.unsafe_variables |= part.unsafe_variables
        self.optional_variables |= part.optional_variables
        self.full_evaluation_reasons.update(part.full_evaluation_reasons)
        self.volatility_reasons.update(part.volatility_reasons)
        self.has_sub_select |= part.has_sub_select
        self.has_unstable_sub_select |= part.has_unstable_sub_select

    def restrict_keys(self, keys: set[str]) -> None:
        """Remove all keys but `keys` from the patterns collected so far."""
        scope = JoinScope(frozenset(keys), ())
        for pattern in self.patterns:
            pattern.keys &= keys
            pattern.enclosing_scopes.append(scope)

    def close_filter_scope(self, outer_variables: Iterable[str] = ()) -> None:
        """Mark the variables of the group's filters as unsafe, unless the group or `outer_variables` certainly binds them."""
        self.unsafe_variables |= self.filter_variables - self.certain_variables - set(outer_variables)
        self.filter_variables = set()


class PatternCollector:
    """Visitor of a query's syntax tree that collects its triple patterns and their keys."""

    def __init__(self) -> None:
        self._blank_node_counter = count()

    def analyze_query(self, select: Select) -> GroupAnalysis:
        """Analyze a whole query. The keys of its patterns need not be projected."""
        result = self._analyze_select(select, _DEFAULT_GRAPH, set(), is_sub_select=False)
        if select.form == "DESCRIBE":
            self._add_describe_patterns(select, result)
        return result

    @staticmethod
    def _add_describe_patterns(select: Select, result: GroupAnalysis) -> None:
        result.full_evaluation_reasons[FullEvaluationReason.DESCRIBE] = None
        nodes = [node for node in select.describe_targets if isinstance(node, Constant)]
        if select.star_span is not None or len(nodes) < len(select.describe_targets):
            result.patterns.append(ShapePattern(None, None, None, _DEFAULT_GRAPH))
            return
        result.patterns += [ShapePattern(node, None, None, _DEFAULT_GRAPH) for node in nodes]
        # Oxigraph also describes objects that are blank nodes, and those cannot be known in advance.
        result.patterns.append(ShapePattern(None, None, None, _DEFAULT_GRAPH, has_blank_subject=True))

    def _analyze_select(
        self, select: Select, context: GraphContext, outer_variables: set[str], *, is_sub_select: bool
    ) -> GroupAnalysis:
        """Analyze the WHERE clause and the solution modifiers of a query or sub-SELECT, but not its projection."""
        result = self._analyze_group(select.where, context, outer_variables)
        result.close_filter_scope()
        functions, is_aggregate, keys = select.functions, select.is_aggregate, set(select.group_keys)
        # After grouping, an EXISTS sees only the group keys of a solution.
        bound_variables = result.certain_variables & keys if is_aggregate else result.certain_variables
        for expression in select.expressions:
            self._visit_expression(expression, result, context, outer_variables, bound_variables)
            result.close_filter_scope()
        aliases = {item.variable for item in select.named_columns if item.expression is not None}
        result.unsafe_variables |= aliases
        result.mentioned_variables |= aliases
        if select.reduced:
            result.full_evaluation_reasons[FullEvaluationReason.REDUCED] = None
        if select.has_limit_or_offset:
            result.full_evaluation_reasons[FullEvaluationReason.SLICE] = None
        for function, reason in _ORDER_DEPENDENT_AGGREGATES.items():
            if function in functions:
                result.full_evaluation_reasons[reason] = None
        result.has_unstable_aggregates = bool(functions & _UNSTABLE_AGGREGATES)
        result.has_unstable_sub_select |= result.has_unstable_aggregates and is_sub_select
        if is_aggregate:
            if select.has_trailing_values:
                result.full_evaluation_reasons[FullEvaluationReason.VALUES_AFTER_AGGREGATE] = None
            if not keys and not is_sub_select:
                result.full_evaluation_reasons[FullEvaluationReason.UNGROUPED_AGGREGATE] = None
            result.restrict_keys(keys)
            result.certain_variables &= keys
            result.needs_quad = result.needs_quad and select.has_group_by
        if select.has_limit_or_offset:
            result.restrict_keys(set())
        result.has_sub_select |= is_sub_select
        return result

    # --- groups -------------------------------------------------------------------------------------------------

    def _analyze_group(self, group: Group, context: GraphContext, outer_variables: set[str]) -> GroupAnalysis:
        """Analyze a group graph pattern. `outer_variables` holds the variable of an enclosing GRAPH, which is always bound."""
        result = GroupAnalysis(certain_variables=set(outer_variables))
        filters: list[Expression] = []
        for element in group.elements:
            if isinstance(element, Filter):
                filters.append(element.expression)
            else:
                self._visit_element(element, result, context, outer_variables)
        for expression in filters:
            self._visit_expression(expression, result, context, outer_variables)
        return result

    def _visit_expression(
        self,
        expression: Expression,
        result: GroupAnalysis,
        context: GraphContext,
        outer_variables: set[str],
        bound_variables: set[str] | None = None,
    ) -> None:
        """Add an expression's variables and EXISTS patterns, which join on `bound_variables` or all certain variables."""
        bound_variables = result.certain_variables if bound_variables is None else bound_variables
        result.mentioned_variables |= expression.variables
        result.filter_variables |= expression.variables
        result.volatility_reasons.update(
            {
                FullEvaluationReason[function]: None
                for function in sorted(expression.functions & VOLATILE_FUNCTIONS)
            }
        )
        for group in expression.exists_groups:
            part = self._analyze_group(group, context, outer_variables)
            part.close_filter_scope(bound_variables)
            result.unsafe_variables |= part.mentioned_variables - bound_variables
            result.merge(part, bound_variables)

    def _visit_element(  # noqa: C901 - one case for each kind of element
        self, element: Element, result: GroupAnalysis, context: GraphContext, outer_variables: set[str]
    ) -> None:
        match element:
            case Triples(items):
                for subject, path, object_ in items:
                    self._visit_triple(subject, path, object_, result, context)
            case Bind(expression, variable):
                self._visit_expression(expression, result, context, outer_variables)
                result.close_filter_scope()
                result.visible_variables.add(variable)
                result.mentioned_variables.add(variable)
                result.unsafe_variables.add(variable)
            case Optional(group):
                part = self._analyze_group(group, context, outer_variables)
                part.close_filter_scope(result.certain_variables)
                result.unsafe_variables |= part.mentioned_variables - result.certain_variables
                result.optional_variables |= (
                    part.mentioned_variables - result.visible_variables - result.certain_variables
                )
                result.merge(part, result.certain_variables)
                result.visible_variables |= part.visible_variables
            case Minus(group):
                part = self._analyze_group(group, context, outer_variables)
                part.close_filter_scope()
                result.unsafe_variables |= part.mentioned_variables - (
                    result.certain_variables & part.certain_variables
                )
                if not (result.certain_variables & part.certain_variables) - outer_variables:
                    # With a key substituted on both sides, the store would remove rows that share no other
                    # variable.
                    result.full_evaluation_reasons[FullEvaluationReason.DISJOINT_MINUS] = None
                result.merge(part, result.certain_variables)
            case Union(groups):
                self._visit_union(groups, result, context, outer_variables)
            case InGraph():
                self._visit_graph(element, result)
            case Values(variables, certain):
                result.visible_variables |= variables
                result.mentioned_variables |= variables
                result.certain_variables |= certain
            case Service(variables):
                result.volatility_reasons[FullEvaluationReason.SERVICE] = None
                result.visible_variables |= variables
                result.mentioned_variables |= variables
                result.unsafe_variables |= variables
            case SubSelect(select):
                self._visit_sub_select(select, result, context, outer_variables)
            case _:
                raise AssertionError("FILTER is handled at the end of its group, and LATERAL is not analyzed")

    def _visit_union(
        self, groups: list[Group], result: GroupAnalysis, context: GraphContext, outer_variables: set[str]
    ) -> None:
        parts = [self._analyze_group(group, context, outer_variables) for group in groups]
        for part in parts:
            part.close_filter_scope()
            result.merge(part)
            result.visible_variables |= part.visible_variables
        if len(parts) == 1:
            result.join_edges += parts[0].join_edges
        result.certain_variables |= set.intersection(*(part.certain_variables for part in parts))
        result.needs_quad |= all(part.needs_quad for part in parts)

    def _visit_graph(self, element: InGraph, result: GroupAnalysis) -> None:
        name = element.name
        if isinstance(name, Constant):
            context, outer_variables = GraphContext("one", name), set[str]()
        else:
            context, outer_variables = GraphContext("each", None, name), {name}
        part = self._analyze_group(element.group, context, outer_variables)
        if isinstance(name, str) and (name in part.mentioned_variables or part.has_sub_select):
            # Either the name is also used inside, and the two are only joined at the end of the group, or there is
            # a sub-SELECT, in whose rows Oxigraph leaves the variable unbound.
            context, outer_variables = GraphContext("each"), set()
            part = self._analyze_group(element.group, context, outer_variables)
            part.unsafe_variables.add(name)
        part.close_filter_scope()
        if not part.needs_quad:
            part.patterns.append(
                ShapePattern(None, None, None, context, set(outer_variables), depends_on_graph_existence=True)
            )
            if isinstance(name, str):
                # If a graph name is substituted, the store does not check that the graph exists.
                part.unsafe_variables.add(name)
        result.merge(part)
        result.join_edges += part.join_edges
        result.certain_variables |= part.certain_variables
        result.visible_variables |= part.visible_variables
        if isinstance(name, str):
            if not part.has_sub_select:
                result.certain_variables.add(name)
            result.visible_variables.add(name)
            result.mentioned_variables.add(name)

    def _visit_sub_select(
        self, select: Select, result: GroupAnalysis, context: GraphContext, outer_variables: set[str]
    ) -> None:
        part = self._analyze_select(select, context, outer_variables, is_sub_select=True)
        projected = {item.variable for item in select.columns if item.expression is None}
        columns = {item.variable for item in select.columns}
        if select.star_span is not None:
            projected = columns = {name for name in part.visible_variables if not name.startswith("_:")}
        # Substituting a variable that may be unbound inside would change the grouping or the removal of duplicates.
        part.unsafe_variables |= part.mentioned_variables - (projected & part.certain_variables)
        if select.has_limit_or_offset:
            part.unsafe_variables |= columns
        result.merge(part, projected)
        result.certain_variables |= part.certain_variables & projected
        result.visible_variables |= columns
        result.mentioned_variables |= columns
        result.needs_quad |= part.needs_quad

    # --- triples and paths --------------------------------------------------------------------------------------

    def _visit_triple(
        self, subject: Node, path: Path, object_: Node, result: GroupAnalysis, context: GraphContext
    ) -> None:
        names = _node_variables(subject) | _node_variables(object_)
        if isinstance(path, Link) and isinstance(path.predicate, str):
            names.add(path.predicate)
        result.certain_variables |= names
        result.visible_variables |= names
        result.mentioned_variables |= names
        result.needs_quad |= needs_quad(path)
        for end in (subject, object_):
            # Substituting a literal as the subject of a triple term makes the store fail, not return no rows.
            if isinstance(end, TripleTerm):
                result.unsafe_variables |= end.variables
        for first, step, last in self._split_path(path, subject, object_):
            result.join_edges += path_to_edges(first, step, last, context)
            self._visit_path(step, first, last, result, context)

    def _split_path(
        self, path: Path, subject: PathEnd, object_: PathEnd
    ) -> Iterator[tuple[PathEnd, Path, PathEnd]]:
        """Yield the steps of a sequence path in forward direction, with new blank nodes between them."""
        match path:
            case Inverse(inner):
                yield from self._split_path(inner, object_, subject)
            case Sequence(steps):
                nodes = [subject, *(self._new_blank_node() for _ in steps[1:]), object_]
                for step, (first, last) in zip(steps, pairwise(nodes), strict=True):
                    yield from self._split_path(step, first, last)
            case _:
                yield subject, path, object_

    def _new_blank_node(self) -> str:
        """Return a blank node label that cannot occur in a query."""
        return f"_:/{next(self._blank_node_counter)}"

    def _visit_path(  # noqa: C901 - one case for each kind of path
        self, path: Path, subject: PathEnd, object_: PathEnd, result: GroupAnalysis, context: GraphContext
    ) -> None:
        if has_binding_dependent_count(path):
            result.unsafe_variables |= {end for end in (subject, object_) if isinstance(end, str)}
        match path:
            case Link(predicate):
                self._add_pattern(subject, predicate, object_, result, context)
            case Inverse() | Sequence():
                for first, step, last in self._split_path(path, subject, object_):
                    self._visit_path(step, first, last, result, context)
            case Alternative(paths):
                for inner in paths:
                    self._visit_path(inner, subject, object_, result, context)
            case Negated(forward, backward):
                if forward:
                    self._add_pattern(subject, None, object_, result, context)
                if backward:
                    self._add_pattern(object_, None, subject, result, context)
            case Closure(inner, zero):
                self._visit_closure(inner, subject, object_, result, context)
                if zero:
                    self._add_zero_length_patterns(subject, object_, result, context)

    def _visit_closure(
        self, inner: Path, subject: PathEnd, object_: PathEnd, result: GroupAnalysis, context: GraphContext
    ) -> None:
        """Add the patterns of a repeated path. The ends of a changed match are reached by repeating the path from the quad."""
        part = GroupAnalysis()
        first, last = self._new_blank_node(), self._new_blank_node()
        self._visit_path(inner, first, last, part, context)
        repetition = Closure(inner, allows_zero_length=True)
        edges = [
            *path_to_edges(subject, repetition, first, context),
            *path_to_edges(last, repetition, object_, context),
        ]
        for pattern in part.patterns:
            pattern.keys, pattern.is_in_closure = set(), True
            pattern.enclosing_scopes = [JoinScope(None, edges), JoinScope(None, result.join_edges)]
        result.patterns += part.patterns

    @staticmethod
    def _add_zero_length_patterns(
        subject: PathEnd, object_: PathEnd, result: GroupAnalysis, context: GraphContext
    ) -> None:
        """Add patterns for a zero-length path, which matches every node of the graph, and a constant only if it is a node."""
        ends = [end for end in (subject, object_) if isinstance(end, Constant)]
        if not ends:
            result.patterns.append(ShapePattern(None, None, None, context, is_in_closure=True))
        for end in ends:
            result.patterns.append(ShapePattern(end, None, None, context, is_in_closure=True))
            result.patterns.append(ShapePattern(None, None, end, context, is_in_closure=True))

    @staticmethod
    def _add_pattern(
        subject: PathEnd,
        predicate: PatternTerm,
        object_: PathEnd,
        result: GroupAnalysis,
        context: GraphContext,
    ) -> None:
        first, last = _pattern_term(subject), _pattern_term(object_)
        keys = {term for term in (first, predicate, last) if isinstance(term, str)}
        if context.variable is not None:
            keys.add(context.variable)
        names = tuple(end if isinstance(end, str) else None for end in (subject, predicate, object_))
        scopes = [JoinScope(None, result.join_edges)]
        result.patterns.append(
            ShapePattern(first, predicate, last, context, keys, variable_names=names, enclosing_scopes=scopes)
        )


def _node_variables(node: Node) -> set[str]:
    if isinstance(node, TripleTerm):
        return set(node.variables)
    return {node} if isinstance(node, str) else set()


def _pattern_term(end: PathEnd) -> PatternTerm:
    return None if isinstance(end, TripleTerm) or (isinstance(end, str) and end.startswith("_:")) else end
