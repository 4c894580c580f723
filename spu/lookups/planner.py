"""Plans the evaluation of a query by index lookups, for given values of some of its variables.

A plan starts with the given values and extends them, one triple pattern at a time, along links from terms that are
already bound. A FILTER runs as soon as its variables are bound, so a value that fails it costs no lookup.

SPARQL defines results from the inside out: a group is evaluated by itself, and then joined. A plan instead passes
solutions into the group. That is the same unless an OPTIONAL, MINUS, BIND or FILTER in the group could see a variable
from outside which the group has not bound itself. The planner declines such a query. It also declines sub-SELECTs,
long VALUES, aggregates, variables as predicates or graph names, merged graphs, and repetitions inside paths.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from functools import partial
from itertools import chain, groupby, product

from pyoxigraph import NamedNode

from triplewire.broker.model import GraphName, Term
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.join_order import (
    TermBinding,
    binding_of_node,
    path_selectivity,
    pattern_selectivity,
)
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter
from triplewire.spu.analysis.join_paths import GraphContext
from triplewire.spu.analysis.occurrence import UnsupportedQuery
from triplewire.spu.analysis.resolution import ConstantResolver

from . import operators
from .expressions import ExpressionCompiler
from .neighbors import Link, LinkPath, reverse_links
from .operators import Operator

_MAX_PATH_ALTERNATIVES = 16


@dataclass(slots=True)
class _GroupPlan:
    """The operators for a group graph pattern so far, and the variables of the solutions that they produce."""

    graph_context: GraphContext
    outer_variables: AbstractSet[str]  # may be bound when the group is entered
    bound_variables: set[str]  # certainly bound by now, inside or outside the group
    own_variables: set[str] = field(default_factory=set)  # certainly bound by the group itself
    visible_variables: set[str] = field(default_factory=set)  # possibly bound by the group itself
    pending_filters: list[tree.Expression] = field(default_factory=list)
    steps: list[Operator] = field(default_factory=list)

    def enter_group(self) -> _GroupPlan:
        """Start the plan for a group that is nested at this point."""
        return _GroupPlan(self.graph_context, self.outer_variables | self.visible_variables, set(self.bound_variables))

    def add_step(self, step: Operator, certain: Iterable[str] = (), possible: Iterable[str] = ()) -> None:
        """Append an operator that binds the variables `certain`, and perhaps the variables `possible`."""
        self.steps.append(step)
        self.own_variables.update(certain)
        self.bound_variables |= self.own_variables
        self.visible_variables.update(self.own_variables, possible)

    def check_independent_of_outer_variables(self, names: Iterable[str]) -> None:
        """Raise UnsupportedQuery if one of these variables may have a value only because it was passed in."""
        if not (self.outer_variables - self.own_variables).isdisjoint(names):
            raise UnsupportedQuery("a variable from outside the group")


class LookupPlanner:
    """Planner for one parsed SELECT, whose constants and graphs `resolver` provides."""

    def __init__(self, parsed: ParsedSparql[tree.Select], resolver: ConstantResolver) -> None:
        self._parsed = parsed
        self._query_text = SparqlTextRewriter(parsed)
        self._resolver = resolver
        self._blank_nodes = tree.unused_blank_nodes()

    def plan_select(self, given: AbstractSet[str]) -> Operator:
        """Return an operator that extends values of the `given` variables to solutions with all columns of the query.

        Raises:
            UnsupportedQuery: Lookups cannot evaluate the query from these variables.
        """
        select = self._parsed.syntax_tree
        if select.is_aggregate or select.has_limit_or_offset or not select.columns:
            raise UnsupportedQuery("the rows do not correspond to solutions")
        plan = _GroupPlan(GraphContext(), given, set(given))
        self._plan_group(select.where, plan)
        for column in select.columns:
            if column.expression is not None:
                self._plan_element(tree.Bind(column.expression, column.variable), plan)
        return operators.pipeline(plan.steps)

    def _plan_group(
        self, group: tree.GroupGraphPattern, plan: _GroupPlan, *, filters_see_outside: bool = False
    ) -> Operator:
        filters = [element.expression for element in group.elements if isinstance(element, tree.Filter)]
        others = [element for element in group.elements if not isinstance(element, tree.Filter)]
        plan.pending_filters = [condition for expression in filters for condition in expression.conjuncts()]
        # Consecutive triples and VALUES can be joined in any order. VALUES come last, when they only filter.
        for _, run in groupby(others, lambda element: isinstance(element, tree.TriplesBlock | tree.Values)):
            elements = list(run)
            if blocks := [element for element in elements if isinstance(element, tree.TriplesBlock)]:
                self._plan_triples(blocks, plan)
            for element in elements:
                if not isinstance(element, tree.TriplesBlock):
                    self._plan_decidable_filters(plan)
                    self._plan_element(element, plan)
        for condition in sorted(plan.pending_filters, key=lambda condition: len(condition.exists_patterns)):
            plan.add_step(operators.keep_if(self._compiler_at(plan).compile_condition(condition)))
        if not filters_see_outside:
            for expression in filters:
                plan.check_independent_of_outer_variables(self._variables_in(expression))
        return operators.pipeline(tuple(plan.steps))

    def _plan_decidable_filters(self, plan: _GroupPlan) -> None:
        for condition in list(plan.pending_filters):
            if condition.variables <= plan.bound_variables and not condition.exists_patterns:
                plan.pending_filters.remove(condition)
                plan.add_step(operators.keep_if(self._compiler_at(plan).compile_condition(condition)))

    def _plan_element(self, element: tree.GroupElement, plan: _GroupPlan) -> None:
        inner = plan.enter_group()
        match element:
            case tree.Bind(expression, variable):
                plan.check_independent_of_outer_variables([variable, *self._variables_in(expression)])
                compute = self._compiler_at(plan).compile_value(expression)
                plan.add_step(operators.bind(variable, compute), possible=[variable])
            case tree.OptionalPattern(group):
                plan.check_independent_of_outer_variables(self._variables_in(group))
                pattern = self._plan_group(group, inner, filters_see_outside=True)
                plan.add_step(operators.left_join(pattern), possible=inner.visible_variables)
            case tree.Minus(group):
                plan.check_independent_of_outer_variables(self._variables_in(group))
                pattern = self._plan_group(group, inner)
                if plan.own_variables.isdisjoint(inner.own_variables):
                    raise UnsupportedQuery("MINUS whose two sides may share no variable")
                plan.add_step(operators.keep_if(operators.exists(pattern, is_negated=True)))
            case tree.UnionPattern(groups):
                branches = [plan.enter_group() for _ in groups]
                step = operators.union(list(map(self._plan_group, groups, branches)))
                certain = set.intersection(*(branch.own_variables for branch in branches))
                plan.add_step(step, certain, tree.variables_in_scope(element))
            case tree.Values(variables, always_bound, [*rows]):
                table = [{name: self._resolve_term(node) for name, node in row.items()} for row in rows]
                plan.add_step(operators.join_table(table), always_bound, variables)
            # Without a triple, the solutions would depend on whether the graph exists.
            case tree.NamedGraphPattern(tree.Constant() as name, tree.GroupGraphPattern([tree.TriplesBlock(), *_])):
                inner.graph_context = GraphContext("one", name)
                step = self._plan_group(element.group_pattern, inner)
                plan.add_step(step, inner.own_variables, inner.visible_variables)
            case _:
                raise UnsupportedQuery(type(element).__name__)

    def _plan_exists(self, plan: _GroupPlan, group: tree.GroupGraphPattern) -> Operator:
        if not all(isinstance(element, tree.TriplesBlock | tree.Filter) for element in group.elements):
            raise UnsupportedQuery("an EXISTS for which the standard leaves the scope of variables unclear")
        return self._plan_group(group, plan.enter_group(), filters_see_outside=True)

    def _compiler_at(self, plan: _GroupPlan) -> ExpressionCompiler:
        return ExpressionCompiler(self._query_text, self._resolver.resolve_constant, partial(self._plan_exists, plan))

    def _variables_in(self, node: tree.Expression | tree.GroupGraphPattern) -> list[str]:
        return self._parsed.variable_names(node.start_offset, node.end_offset)

    # --- triples and paths --------------------------------------------------------------------------------------

    def _plan_triples(self, blocks: list[tree.TriplesBlock], plan: _GroupPlan) -> None:
        graph = self._resolver.resolve_graphs(plan.graph_context).single_graph
        if graph is None:
            raise UnsupportedQuery("a pattern over several graphs")
        triples = [
            step
            for block in blocks
            for triple in block.triple_patterns
            for step in tree.split_sequence_path(triple, self._blank_nodes)
        ]
        nodes = {end for triple in triples if tree.path_always_matches_quad(triple[1]) for end in triple[::2]}
        while triples:
            self._plan_decidable_filters(plan)
            triple = max(triples, key=lambda candidate: _selectivity(candidate, plan.bound_variables))
            triples.remove(triple)
            subject, path, object_ = triple
            if subject not in nodes and object_ not in nodes:
                raise UnsupportedQuery("a path of length zero whose ends may not be nodes of the graph")
            start, link, end = (
                self._resolve_end(subject),
                self._resolve_path(path, graph),
                self._resolve_end(object_),
            )
            if binding_of_node(subject, plan.bound_variables) is TermBinding.FREE:
                start, link, end = end, link.reverse(), start
            if isinstance(start, str) and start not in plan.bound_variables:
                raise UnsupportedQuery("a pattern without a bound end")
            plan.add_step(operators.join_path(start, link, end), tree.variables_of_triple(triple))

    def _resolve_end(self, node: tree.SubjectOrObject) -> str | Term:
        return node if isinstance(node, str) else self._resolve_term(node)

    def _resolve_term(self, node: tree.SubjectOrObject) -> Term:
        if not isinstance(node, tree.Constant):
            raise UnsupportedQuery("a triple term")
        return self._resolver.resolve_constant(node)

    def _resolve_path(self, path: tree.PropertyPath, graph: GraphName) -> Link | LinkPath:
        if isinstance(path, tree.RepeatedPath):
            return LinkPath(self._resolve_links(path.path, graph), path.allows_zero_length, path.is_transitive)
        alternatives = self._resolve_links(path, graph)
        if isinstance(path, tree.PredicatePath):
            return alternatives[0][0]
        # Oxigraph matches each pair of ends once, even if several alternatives link them.
        return LinkPath(alternatives, allows_zero_length=False, is_transitive=False)

    def _resolve_links(self, path: tree.PropertyPath, graph: GraphName) -> tuple[tuple[Link, ...], ...]:
        """Return the sequences of links that a path without repetition can follow."""
        match path:
            case tree.PredicatePath(tree.Constant() as constant):
                predicate = self._resolver.resolve_constant(constant)
                assert isinstance(predicate, NamedNode), "the parser accepts only IRIs as predicates"
                return ((Link(predicate, graph, is_backwards=False),),)
            case tree.InversePath(inner):
                return tuple(map(reverse_links, self._resolve_links(inner, graph)))
            case tree.AlternativePath(paths):
                return tuple(links for inner in paths for links in self._resolve_links(inner, graph))
            case tree.SequencePath(steps):
                choices = [self._resolve_links(step, graph) for step in steps]
                if math.prod(map(len, choices)) <= _MAX_PATH_ALTERNATIVES:
                    return tuple(tuple(chain(*parts)) for parts in product(*choices))
        raise UnsupportedQuery("a complex path, or a predicate that is not fixed")


def _selectivity(triple: tree.Triple, bound: set[str]) -> tuple[bool, float]:
    """Score a pattern for the next place in a join. Patterns that continue from a bound variable come first."""
    subject, object_ = binding_of_node(triple[0], bound), binding_of_node(triple[2], bound)
    is_connected = TermBinding.BOUND in (subject, object_)
    if isinstance(triple[1], tree.PredicatePath):
        return is_connected, pattern_selectivity(subject, TermBinding.CONSTANT, object_)
    return is_connected, path_selectivity(subject, object_)
