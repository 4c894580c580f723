"""Walks a query's algebra to find its triple patterns, its certainly bound variables, and the keys of each pattern.

A *key* of a pattern is a variable on which a changed quad that matches the pattern agrees with every row that it
changes. Keys are found from the inside out. The changed solutions of the pattern's own group contain the quad, so they
agree with it on all variables of the pattern. Each enclosing operator then restricts the keys:

    A B, A UNION B     No restriction: a changed solution of A is part of the combined solution.
    A OPTIONAL B       A change in B changes solutions of A, so only the variables that A certainly binds remain.
    A MINUS B          Likewise. For both, A is only what precedes the keyword. In
                       `{ ?a :p ?b OPTIONAL { ?c :q ?b } ?c :r ?d }`, the only key of the :q pattern is ?b.
    A FILTER EXISTS B  Likewise, but A is the whole group.
    SELECT             The projected variables remain; with GROUP BY the group keys; with LIMIT or OFFSET none.

Triggers use the keys to find the runs that cannot affect each other. The dataflow does not use them.

A value is passed to the store as a substitution, which replaces a variable everywhere. So a variable is
*unsubstitutable* if its name also denotes something else, or if a part of the query in which it may be unbound would
then see it bound. Such a variable is never a key, and the dataflow cannot select an aggregate's groups by it.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import TypeAlias

from triplewire.broker.sparql.tree import (
    VOLATILE_FUNCTIONS,
    AlternativePath,
    Bind,
    Constant,
    Expression,
    Filter,
    GroupElement,
    GroupGraphPattern,
    InversePath,
    Minus,
    NamedGraphPattern,
    NegatedPropertySet,
    OptionalPattern,
    PredicatePath,
    PropertyPath,
    RepeatedPath,
    Select,
    SequencePath,
    Service,
    SubjectOrObject,
    SubSelect,
    Triple,
    TriplesBlock,
    TripleTerm,
    UnionPattern,
    Values,
    path_always_matches_quad,
    split_sequence_path,
    unused_blank_nodes,
)

from .join_paths import GraphContext, JoinEdge, JoinScope, property_path_to_join_edges
from .reasons import FullEvaluationReason

PatternTerm: TypeAlias = "str | Constant | None"
_ORDER_DEPENDENT_AGGREGATES = {
    "GROUP_CONCAT": FullEvaluationReason.GROUP_CONCAT,
    "SAMPLE": FullEvaluationReason.SAMPLE,
}


_DEFAULT_GRAPH = GraphContext()


@dataclass(slots=True)
class PlaceholderTriplePattern:
    """A triple pattern whose constants are placeholders, shared by queries that differ only in constants.

    With one query's constants filled in, it becomes an `AnalyzedTriplePattern`.
    """

    subject: PatternTerm
    predicate: PatternTerm
    object: PatternTerm
    graph_context: GraphContext
    key_variables: set[str] = field(default_factory=set)
    depends_on_graph_existence: bool = False
    has_blank_subject: bool = False
    variable_names: tuple[str | None, ...] = ()  # of subject, predicate and object, including blank nodes
    enclosing_join_scopes: list[JoinScope] = field(default_factory=list)

    @property
    def names_resource(self) -> bool:
        """Whether the subject is a constant, so that few quads match."""
        return isinstance(self.subject, Constant)


@dataclass(slots=True)
class GroupPatternAnalysis:
    """The patterns and variables of a group graph pattern, accumulated element by element."""

    triple_patterns: list[PlaceholderTriplePattern] = field(default_factory=list)
    always_bound_variables: set[str] = field(default_factory=set)
    in_scope_variables: set[str] = field(default_factory=set)
    mentioned_variables: set[str] = field(default_factory=set)
    unsubstitutable_variables: set[str] = field(default_factory=set)
    filter_variables: set[str] = field(default_factory=set)  # used in the group's own filters
    every_solution_matches_quad: bool = False  # every solution uses a quad of the active graph
    # The subjects and objects of the group's own triples that match a quad. They are nodes of the active graph.
    node_variables: set[str] = field(default_factory=set)
    zero_length_path_ends: list[tuple[SubjectOrObject, SubjectOrObject]] = field(default_factory=list)
    join_edges: list[JoinEdge] = field(default_factory=list)  # from the triples that every solution matches
    full_evaluation_reasons: dict[FullEvaluationReason, None] = field(default_factory=dict)
    nondeterminism_reasons: dict[FullEvaluationReason, None] = field(default_factory=dict)
    has_sub_select: bool = False

    def merge(self, part: GroupPatternAnalysis, keys: set[str] | None = None) -> None:
        """Add the triple patterns and variables of a nested graph pattern to this analysis.

        If `keys` is given, only those variables remain keys of the nested patterns, which identify their changed
        rows.
        """
        if keys is not None:
            part.restrict_key_variables(keys)
        for pattern in part.triple_patterns:
            pattern.enclosing_join_scopes.append(JoinScope(None, self.join_edges))
        self.triple_patterns += part.triple_patterns
        self.mentioned_variables |= part.mentioned_variables
        self.unsubstitutable_variables |= part.unsubstitutable_variables
        self.full_evaluation_reasons.update(part.full_evaluation_reasons)
        self.nondeterminism_reasons.update(part.nondeterminism_reasons)
        self.has_sub_select |= part.has_sub_select

    def restrict_key_variables(self, keys: set[str]) -> None:
        """Allow only the variables in `keys` to identify the changed rows of each triple pattern collected so far."""
        scope = JoinScope(frozenset(keys), ())
        for pattern in self.triple_patterns:
            pattern.key_variables &= keys
            pattern.enclosing_join_scopes.append(scope)

    def exclude_unbound_filter_variables(self, outer_variables: Iterable[str] = ()) -> None:
        """Record that the FILTER variables which may be unbound must not be substituted with values.

        Variables that the group or `outer_variables` certainly binds are exempt.
        """
        self.unsubstitutable_variables |= self.filter_variables - self.always_bound_variables - set(outer_variables)
        self.filter_variables = set()


class TriplePatternCollector:
    """Visitor that collects a query's triple patterns, each with the variables that identify the rows it affects."""

    def __init__(self) -> None:
        self._blank_nodes = unused_blank_nodes()

    def analyze_query(self, select: Select) -> GroupPatternAnalysis:
        """Collect the triple patterns and variables of a whole query.

        The keys of its patterns need not be projected.
        """
        result = self._analyze_select(select, _DEFAULT_GRAPH, set(), is_sub_select=False)
        if select.form == "DESCRIBE":
            self._add_describe_patterns(select, result)
        return result

    @staticmethod
    def _add_describe_patterns(select: Select, result: GroupPatternAnalysis) -> None:
        result.full_evaluation_reasons[FullEvaluationReason.DESCRIBE] = None
        if select.star_text_span is not None:
            result.triple_patterns.append(PlaceholderTriplePattern(None, None, None, _DEFAULT_GRAPH))
            return
        for target in select.describe_targets:
            pattern = PlaceholderTriplePattern(target, None, None, _DEFAULT_GRAPH)
            if isinstance(target, str) and not select.is_aggregate:
                pattern.variable_names = (target, None, None)
                pattern.enclosing_join_scopes = [JoinScope(None, result.join_edges)]
            result.triple_patterns.append(pattern)
        # Oxigraph also describes objects that are blank nodes, and those cannot be known in advance.
        result.triple_patterns.append(
            PlaceholderTriplePattern(None, None, None, _DEFAULT_GRAPH, has_blank_subject=True)
        )

    def _analyze_select(
        self, select: Select, context: GraphContext, outer_variables: set[str], *, is_sub_select: bool
    ) -> GroupPatternAnalysis:
        """Analyze the WHERE clause and the solution modifiers of a query or sub-SELECT, but not its projection."""
        result = self._analyze_group_pattern(select.where, context, outer_variables)
        result.exclude_unbound_filter_variables()
        functions, is_aggregate, keys = (
            select.functions_outside_where,
            select.is_aggregate,
            set(select.group_by_variables),
        )
        # After grouping, an EXISTS sees only the group keys of a solution.
        bound_variables = result.always_bound_variables & keys if is_aggregate else result.always_bound_variables
        for expression in select.expressions_outside_where:
            self._visit_expression(expression, result, context, outer_variables, bound_variables)
            result.exclude_unbound_filter_variables()
        aliases = {item.variable for item in select.columns_and_named_group_keys if item.expression is not None}
        result.unsubstitutable_variables |= aliases
        result.mentioned_variables |= aliases
        if select.reduced:
            result.full_evaluation_reasons[FullEvaluationReason.REDUCED] = None
        if select.has_limit_or_offset:
            result.full_evaluation_reasons[FullEvaluationReason.SLICE] = None
        for function, reason in _ORDER_DEPENDENT_AGGREGATES.items():
            if function in functions:
                result.full_evaluation_reasons[reason] = None
        if is_aggregate:
            if select.has_trailing_values:
                result.full_evaluation_reasons[FullEvaluationReason.VALUES_AFTER_AGGREGATE] = None
            if not keys and not is_sub_select:
                result.full_evaluation_reasons[FullEvaluationReason.UNGROUPED_AGGREGATE] = None
            result.restrict_key_variables(keys)
            result.always_bound_variables &= keys
            result.every_solution_matches_quad = result.every_solution_matches_quad and select.has_group_by
        if select.has_limit_or_offset:
            result.restrict_key_variables(set())
        result.has_sub_select |= is_sub_select
        return result

    # --- groups -------------------------------------------------------------------------------------------------

    def _analyze_group_pattern(
        self, group: GroupGraphPattern, context: GraphContext, outer_variables: set[str]
    ) -> GroupPatternAnalysis:
        """Analyze a group graph pattern.

        `outer_variables` holds the variable of an enclosing GRAPH, which is always bound.
        """
        result = GroupPatternAnalysis(always_bound_variables=set(outer_variables))
        filters: list[Expression] = []
        for element in group.elements:
            if isinstance(element, Filter):
                filters.append(element.expression)
            else:
                self._visit_group_element(element, result, context, outer_variables)
        for ends in result.zero_length_path_ends:
            # If another triple makes an end a node of the graph, the match comes and goes with that triple.
            if result.node_variables.isdisjoint(ends):
                self._add_zero_length_path_patterns(*ends, result, context)
        for expression in filters:
            self._visit_expression(expression, result, context, outer_variables)
        return result

    def _visit_expression(
        self,
        expression: Expression,
        result: GroupPatternAnalysis,
        context: GraphContext,
        outer_variables: set[str],
        bound_variables: set[str] | None = None,
    ) -> None:
        """Add an expression's variables, and the triple patterns inside its EXISTS, to `result`.

        Those patterns join on `bound_variables`, which default to all variables that the group always binds.
        """
        bound_variables = result.always_bound_variables if bound_variables is None else bound_variables
        result.mentioned_variables |= expression.variables
        result.filter_variables |= expression.variables
        result.nondeterminism_reasons.update(
            {
                FullEvaluationReason[function]: None
                for function in sorted(expression.called_function_names & VOLATILE_FUNCTIONS)
            }
        )
        for group in expression.exists_patterns:
            part = self._analyze_group_pattern(group, context, outer_variables)
            part.exclude_unbound_filter_variables(bound_variables)
            result.unsubstitutable_variables |= part.mentioned_variables - bound_variables
            result.merge(part, bound_variables)

    def _visit_group_element(  # noqa: C901 - one case for each kind of element
        self,
        element: GroupElement,
        result: GroupPatternAnalysis,
        context: GraphContext,
        outer_variables: set[str],
    ) -> None:
        match element:
            case TriplesBlock(items):
                for subject, path, object_ in items:
                    self._visit_triple(subject, path, object_, result, context)
            case Bind(expression, variable):
                self._visit_expression(expression, result, context, outer_variables)
                result.exclude_unbound_filter_variables()
                result.in_scope_variables.add(variable)
                result.mentioned_variables.add(variable)
                result.unsubstitutable_variables.add(variable)
            case OptionalPattern(group):
                part = self._analyze_group_pattern(group, context, outer_variables)
                part.exclude_unbound_filter_variables(result.always_bound_variables)
                result.unsubstitutable_variables |= part.mentioned_variables - result.always_bound_variables
                result.merge(part, result.always_bound_variables)
                result.in_scope_variables |= part.in_scope_variables
            case Minus(group):
                part = self._analyze_group_pattern(group, context, outer_variables)
                part.exclude_unbound_filter_variables()
                result.unsubstitutable_variables |= part.mentioned_variables - (
                    result.always_bound_variables & part.always_bound_variables
                )
                if not (result.always_bound_variables & part.always_bound_variables) - outer_variables:
                    # With a key substituted on both sides, the store would remove rows that share no other
                    # variable.
                    result.full_evaluation_reasons[FullEvaluationReason.DISJOINT_MINUS] = None
                result.merge(part, result.always_bound_variables)
            case UnionPattern(groups):
                self._visit_union(groups, result, context, outer_variables)
            case NamedGraphPattern():
                self._visit_graph(element, result)
            case Values(variables, certain):
                result.in_scope_variables |= variables
                result.mentioned_variables |= variables
                result.always_bound_variables |= certain
            case Service(variables):
                result.nondeterminism_reasons[FullEvaluationReason.SERVICE] = None
                result.in_scope_variables |= variables
                result.mentioned_variables |= variables
                result.unsubstitutable_variables |= variables
            case SubSelect(select):
                self._visit_sub_select(select, result, context, outer_variables)
            case _:
                raise AssertionError("FILTER is handled at the end of its group, and LATERAL is not analyzed")

    def _visit_union(
        self,
        groups: list[GroupGraphPattern],
        result: GroupPatternAnalysis,
        context: GraphContext,
        outer_variables: set[str],
    ) -> None:
        parts = [self._analyze_group_pattern(group, context, outer_variables) for group in groups]
        for part in parts:
            part.exclude_unbound_filter_variables()
            result.merge(part)
            result.in_scope_variables |= part.in_scope_variables
        if len(parts) == 1:
            result.join_edges += parts[0].join_edges
        result.always_bound_variables |= set.intersection(*(part.always_bound_variables for part in parts))
        result.every_solution_matches_quad |= all(part.every_solution_matches_quad for part in parts)

    def _visit_graph(self, element: NamedGraphPattern, result: GroupPatternAnalysis) -> None:
        name = element.graph_name
        if isinstance(name, Constant):
            context, outer_variables = GraphContext("one", name), set[str]()
        else:
            context, outer_variables = GraphContext("each", None, name), {name}
        part = self._analyze_group_pattern(element.group_pattern, context, outer_variables)
        if isinstance(name, str) and (name in part.mentioned_variables or part.has_sub_select):
            # Either the name is also used inside, and the two are only joined at the end of the group, or there is
            # a sub-SELECT, into which a value for the variable cannot be substituted.
            context, outer_variables = GraphContext("each"), set()
            part = self._analyze_group_pattern(element.group_pattern, context, outer_variables)
            part.unsubstitutable_variables.add(name)
        part.exclude_unbound_filter_variables()
        if not part.every_solution_matches_quad:
            part.triple_patterns.append(
                PlaceholderTriplePattern(
                    None, None, None, context, set(outer_variables), depends_on_graph_existence=True
                )
            )
            if isinstance(name, str):
                # If a graph name is substituted, the store does not check that the graph exists.
                part.unsubstitutable_variables.add(name)
        result.merge(part)
        result.join_edges += part.join_edges
        result.always_bound_variables |= part.always_bound_variables
        result.in_scope_variables |= part.in_scope_variables
        if isinstance(name, str):
            if not part.has_sub_select:
                result.always_bound_variables.add(name)
            result.in_scope_variables.add(name)
            result.mentioned_variables.add(name)

    def _visit_sub_select(
        self, select: Select, result: GroupPatternAnalysis, context: GraphContext, outer_variables: set[str]
    ) -> None:
        part = self._analyze_select(select, context, outer_variables, is_sub_select=True)
        projected = {item.variable for item in select.columns if item.expression is None}
        columns = {item.variable for item in select.columns}
        if select.star_text_span is not None:
            projected = columns = {name for name in part.in_scope_variables if not name.startswith("_:")}
        # Substituting a variable that may be unbound inside would change the grouping or the removal of duplicates.
        part.unsubstitutable_variables |= part.mentioned_variables - (projected & part.always_bound_variables)
        if select.has_limit_or_offset:
            part.unsubstitutable_variables |= columns
        result.merge(part, projected)
        # Each row that binds one of these variables comes from a solution with the same value.
        exported, prefix = projected & part.always_bound_variables, next(self._blank_nodes)
        for edge in part.join_edges:
            source, target = (
                f"{prefix}/{end}" if isinstance(end, str) and end not in exported else end
                for end in (edge.source, edge.target)
            )
            result.join_edges.append(edge._replace(source=source, target=target))
        result.always_bound_variables |= part.always_bound_variables & projected
        result.in_scope_variables |= columns
        result.mentioned_variables |= columns
        result.every_solution_matches_quad |= part.every_solution_matches_quad

    # --- triples and paths --------------------------------------------------------------------------------------

    def _visit_triple(
        self,
        subject: SubjectOrObject,
        path: PropertyPath,
        object_: SubjectOrObject,
        result: GroupPatternAnalysis,
        context: GraphContext,
    ) -> None:
        names = _node_variables(subject) | _node_variables(object_)
        if isinstance(path, PredicatePath) and isinstance(path.predicate, str):
            names.add(path.predicate)
        result.always_bound_variables |= names
        result.in_scope_variables |= names
        result.mentioned_variables |= names
        result.every_solution_matches_quad |= path_always_matches_quad(path)
        for end in (subject, object_):
            # Substituting a literal as the subject of a triple term makes the store fail, not return no rows.
            if isinstance(end, TripleTerm):
                result.unsubstitutable_variables |= end.variables
        for first, step, last in split_sequence_path((subject, path, object_), self._blank_nodes):
            result.join_edges += property_path_to_join_edges(first, step, last, context)
            self._visit_property_path(step, first, last, result, context)
            if path_always_matches_quad(step):
                result.node_variables |= {end for end in (first, last) if isinstance(end, str)}

    def _visit_property_path(
        self,
        path: PropertyPath,
        subject: SubjectOrObject,
        object_: SubjectOrObject,
        result: GroupPatternAnalysis,
        context: GraphContext,
    ) -> None:
        match path:
            case PredicatePath(predicate):
                self._add_pattern(subject, predicate, object_, result, context)
            case InversePath() | SequencePath():
                self._visit_nested_sequence((subject, path, object_), result, context)
            case AlternativePath(paths):
                for inner in paths:
                    self._visit_property_path(inner, subject, object_, result, context)
            case NegatedPropertySet(forward, backward):
                if forward:
                    self._add_pattern(subject, None, object_, result, context)
                if backward:
                    self._add_pattern(object_, None, subject, result, context)
            case RepeatedPath(inner, zero):
                self._visit_repeated_path(inner, subject, object_, result, context)
                if zero:
                    result.zero_length_path_ends.append((subject, object_))

    def _visit_nested_sequence(self, triple: Triple, result: GroupPatternAnalysis, context: GraphContext) -> None:
        """Add the steps of a sequence inside another path. Only the solutions that take this route join them."""
        first_new_pattern, edges = len(result.triple_patterns), []
        for first, step, last in split_sequence_path(triple, self._blank_nodes):
            edges += property_path_to_join_edges(first, step, last, context)
            self._visit_property_path(step, first, last, result, context)
        for pattern in result.triple_patterns[first_new_pattern:]:
            pattern.enclosing_join_scopes.insert(-1, JoinScope(None, edges))

    def _visit_repeated_path(
        self,
        inner: PropertyPath,
        subject: SubjectOrObject,
        object_: SubjectOrObject,
        result: GroupPatternAnalysis,
        context: GraphContext,
    ) -> None:
        """Add the triple patterns inside a `*`, `+` or `?` path to `result`.

        The ends of a changed match are reached by repeating the path from the changed quad.
        """
        part = GroupPatternAnalysis()
        first, last = next(self._blank_nodes), next(self._blank_nodes)
        self._visit_property_path(inner, first, last, part, context)
        repetition = RepeatedPath(inner, allows_zero_length=True)
        edges = [
            *property_path_to_join_edges(subject, repetition, first, context),
            *property_path_to_join_edges(last, repetition, object_, context),
        ]
        for pattern in part.triple_patterns:
            pattern.key_variables = set()
            pattern.enclosing_join_scopes = [JoinScope(None, edges), JoinScope(None, result.join_edges)]
        result.triple_patterns += part.triple_patterns
        result.zero_length_path_ends += part.zero_length_path_ends

    @staticmethod
    def _add_zero_length_path_patterns(
        subject: SubjectOrObject,
        object_: SubjectOrObject,
        result: GroupPatternAnalysis,
        context: GraphContext,
    ) -> None:
        """Add patterns for the quads that decide whether a path matches with length zero.

        Such a path matches every node of the graph. As a step of a longer path, or at a remote endpoint, it may match
        a constant only if some quad has that as subject or object.
        """
        ends = [end for end in (subject, object_) if isinstance(end, Constant)]
        if not ends:
            result.triple_patterns.append(PlaceholderTriplePattern(None, None, None, context))
        for end in ends:
            result.triple_patterns.append(PlaceholderTriplePattern(end, None, None, context))
            result.triple_patterns.append(PlaceholderTriplePattern(None, None, end, context))

    @staticmethod
    def _add_pattern(
        subject: SubjectOrObject,
        predicate: PatternTerm,
        object_: SubjectOrObject,
        result: GroupPatternAnalysis,
        context: GraphContext,
    ) -> None:
        first, last = _path_end_to_pattern_term(subject), _path_end_to_pattern_term(object_)
        keys = {term for term in (first, predicate, last) if isinstance(term, str)}
        if context.graph_variable is not None:
            keys.add(context.graph_variable)
        names = tuple(end if isinstance(end, str) else None for end in (subject, predicate, object_))
        scopes = [JoinScope(None, result.join_edges)]
        result.triple_patterns.append(
            PlaceholderTriplePattern(
                first, predicate, last, context, keys, variable_names=names, enclosing_join_scopes=scopes
            )
        )


def _node_variables(node: SubjectOrObject) -> set[str]:
    if isinstance(node, TripleTerm):
        return set(node.variables)
    return {node} if isinstance(node, str) else set()


def _path_end_to_pattern_term(end: SubjectOrObject) -> PatternTerm:
    return None if isinstance(end, TripleTerm) or (isinstance(end, str) and end.startswith("_:")) else end
