"""The WHERE clause of a prepared update, compiled to stages that extend solutions by index lookups.

Every term and variable of an operation has a *slot*, which is an index into a list, and a solution is such a list. The
first slots are the operation's parameters. An unbound variable holds None, which is also Oxigraph's wildcard.

The stages run in the order of the clause, and each sees the bindings of the earlier ones. SPARQL instead evaluates an
inner group on its own, and joins it afterwards. The two agree if an OPTIONAL in that group uses no outer variable
that the group has not bound before it (a *well-designed* pattern), so other clauses are not compiled.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import replace
from functools import partial
from typing import Any, TypeAlias

from pyoxigraph import DefaultGraph, Literal, NamedNode

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.expressions.compiler import Slots, compile_condition, compile_value
from triplewire.broker.values.namespaces import RDF

from .canonical import canonicalize_literal
from .overlay import DEFAULT_GRAPH, NeedsGeneralPlannerError, StoreOverlay, TooManyMatchesError
from .templates import ConstantPlaceholder, QuadTemplate, TemplateTerm, TemplateVariable, parse_template_term

QuadSlots: TypeAlias = tuple[int, int, int, int]  # of a subject, predicate, object and graph
Stage: TypeAlias = Callable[[list[Slots], StoreOverlay], list[Slots]]

NOW = TemplateVariable("NOW()")  # no variable of a client has this name
MAX_SOLUTIONS = 100_000  # of one operation, which keeps them all in memory
_MAX_LOOKUP_ORDERS = 8
_RDF_TYPE = NamedNode(f"{RDF}type")


class SlotTable:
    """The slots of one operation, of which the first `parameter_count` are its parameters.

    Attributes:
        initial_values: The fixed term or None for each slot after the parameters.
        slot_by_term: The slots of the fixed terms and the variables.
    """

    def __init__(self, parameter_count: int) -> None:
        self._parameter_count = parameter_count
        self.initial_values: Slots = []
        self.slot_by_term: dict[TemplateTerm, int] = {}

    def add_slot(self, value: Any = None) -> int:
        """Return a new slot."""
        self.initial_values.append(value)
        return self._parameter_count + len(self.initial_values) - 1

    def find_slot(self, term: TemplateTerm) -> int:
        """Return the slot of a term, and add one if necessary. Raise `NeedsGeneralPlannerError` for a triple term."""
        if isinstance(term, ConstantPlaceholder):
            return term.constant_index
        if term not in self.slot_by_term:
            match term:
                case TemplateVariable():
                    self.slot_by_term[term] = self.add_slot()
                case DefaultGraph():
                    self.slot_by_term[term] = self.add_slot(DEFAULT_GRAPH)
                case NamedNode() | Literal():
                    self.slot_by_term[term] = self.add_slot(canonicalize_literal(term))
                case _:
                    raise NeedsGeneralPlannerError
        return self.slot_by_term[term]

    def find_quad_slots(self, quad: Sequence[TemplateTerm], default_graph: TemplateTerm) -> QuadSlots:
        """Return the slots of a quad, which is in `default_graph` unless it names another."""
        subject, predicate, object_, graph = quad
        find = self.find_slot
        return find(subject), find(predicate), find(object_), find(default_graph if graph == DEFAULT_GRAPH else graph)


class WhereClauseCompiler:
    """A compiler of one WHERE clause. It raises `NeedsGeneralPlannerError` or `UncertainError` for an unsupported one.

    Attributes:
        values_slots: The slots of the variables of the clause's VALUES block, which the caller fills for each row.
        lookups_by_object_slot: For the slot of an object, a pattern that has it and the slot of the matched quad.
    """

    def __init__(self, slots: SlotTable, base_iri: str) -> None:
        self._slots = slots
        self._base_iri = base_iri
        self.values_slots: list[int] = []
        self.lookups_by_object_slot: dict[int, tuple[QuadSlots, int]] = {}

    def compile(self, where: tree.GroupGraphPattern, default_graph: TemplateTerm) -> list[Stage]:
        """Compile a clause of a leading VALUES block, triple patterns, OPTIONAL, GRAPH, BIND and FILTER."""
        stages: list[Stage] = []
        filters: list[Stage] = []
        variables: set[str] = set()
        for element in _lift_binds_out_of_graph(where.elements):
            match element:
                case tree.Values(rows=[row]) if element is where.elements[0]:
                    self.values_slots = [self._slots.find_slot(TemplateVariable(name)) for name in row]
                case tree.Bind(expression, name) if name not in variables:
                    value = compile_value(expression, self._find_operand_slot)
                    slot = self._slots.find_slot(TemplateVariable(name))
                    stages.append(_create_bind_stage(slot, value, _count_operations(expression)))
                case tree.Filter(expression):
                    condition = compile_condition(expression, self._find_operand_slot)
                    filters.append(_create_filter_stage(condition, _count_operations(expression)))
                case _:
                    stages += self._compile_pattern(element, default_graph, variables)
            variables |= tree.variables_in_scope(element)
        return stages + filters

    def _find_operand_slot(self, operand: tree.Expression) -> int:
        if isinstance(operand, tree.Term):
            return self._slots.find_slot(parse_template_term(operand.constant, self._base_iri))
        return self._slots.find_slot(TemplateVariable(operand.name) if isinstance(operand, tree.Variable) else NOW)

    def _compile_pattern(self, element: tree.GroupElement, graph: TemplateTerm, earlier: set[str]) -> list[Stage]:
        """Compile an element of a group. `earlier` has the variables that the stages before it can bind."""
        match element:
            case tree.TriplesBlock():
                return self._compile_triples(element, graph, earlier)
            case tree.OptionalPattern(group) if any(
                isinstance(inner, tree.TriplesBlock | tree.NamedGraphPattern) for inner in group.elements[:1]
            ):  # so its first stage takes from the budget
                return [_create_optional_stage(self._compile_inner_group(group, graph, earlier))]
            case tree.NamedGraphPattern(name, group) if not isinstance(name, str) or name in earlier:
                graph = TemplateVariable(name) if isinstance(name, str) else parse_template_term(name, self._base_iri)
                stages = self._compile_inner_group(group, graph, earlier)
                if any(isinstance(inner, tree.TriplesBlock) for inner in group.elements):
                    return stages
                return [_create_graph_check_stage(self._slots.find_slot(graph)), *stages]
        raise NeedsGeneralPlannerError

    def _compile_inner_group(self, group: tree.GroupGraphPattern, graph: TemplateTerm, outer: set[str]) -> list[Stage]:
        stages: list[Stage] = []
        earlier = set(outer)
        only_outer = set(outer)
        for element in group.elements:
            variables = tree.variables_in_scope(element)
            if isinstance(element, tree.TriplesBlock):
                only_outer -= variables
            elif isinstance(element, tree.OptionalPattern) and not only_outer.isdisjoint(variables):
                raise NeedsGeneralPlannerError
            stages += self._compile_pattern(element, graph, earlier)
            earlier |= variables
        return stages

    def _compile_triples(self, block: tree.TriplesBlock, graph: TemplateTerm, earlier: set[str]) -> list[Stage]:
        template = QuadTemplate.from_pattern_group(tree.GroupGraphPattern([block]), self._base_iri)
        if template is None or template.blank_node_variables:
            raise NeedsGeneralPlannerError
        orders = _list_lookup_orders(template.quads, set(map(TemplateVariable, earlier)))
        stage_by_quad: dict[Sequence[TemplateTerm], Stage] = {}
        for quad in orders[0]:
            pattern = self._slots.find_quad_slots(quad, graph)
            variables = [term for term in quad if isinstance(term, TemplateVariable)]
            if len(set(variables)) < len(variables):
                raise NeedsGeneralPlannerError
            quad_slot = self._slots.add_slot()
            self.lookups_by_object_slot.setdefault(pattern[2], (pattern, quad_slot))
            stage_by_quad.setdefault(quad, _create_lookup_stage(pattern, quad_slot))
        plans = [[stage_by_quad[quad] for quad in order] for order in orders]
        return plans[0] if len(plans) == 1 else [_create_choice_stage(plans)]


def _lift_binds_out_of_graph(elements: list[tree.GroupElement]) -> list[tree.GroupElement]:
    """Turn a leading `GRAPH <g> { P BIND(...) }`, as SEPA's profiles write it, into `GRAPH <g> { P } BIND(...)`.

    After another element, the BIND would see that element's variables, and be evaluated for each of its solutions.
    """
    match elements:
        case [tree.NamedGraphPattern(_, group) as first, *others]:
            patterns = list(group.elements)
            while patterns and isinstance(patterns[-1], tree.Bind):
                others.insert(0, patterns.pop())
            return [replace(first, group_pattern=tree.GroupGraphPattern(patterns)), *others]
    return elements


def _list_lookup_orders(
    quads: Sequence[Sequence[TemplateTerm]], bound_variables: AbstractSet[TemplateTerm]
) -> list[list[Sequence[TemplateTerm]]]:
    """List the orders in which to try quad patterns, one for each pattern at which the lookups can start.

    Only the data can tell whether `?s :kind :meter` or `?s :id "m7"` has fewer matches.
    """
    best_order = [quad for quad, _ in order_patterns_for_lookup(quads, bound_variables)]
    orders = [best_order]
    for first in best_order[1:]:
        has_subject, _, has_object = [
            not isinstance(term, TemplateVariable) or term in bound_variables for term in first[:3]
        ]
        if has_object and not has_subject and len(orders) < _MAX_LOOKUP_ORDERS:
            others = [quad for quad in best_order if quad is not first]
            orders.append([first, *(quad for quad, _ in order_patterns_for_lookup(others, {*bound_variables, *first}))])
    return orders


def order_patterns_for_lookup(
    quads: Iterable[Sequence[TemplateTerm]], bound_variables: AbstractSet[TemplateTerm] = frozenset()
) -> Iterator[tuple[Sequence[TemplateTerm], AbstractSet[TemplateTerm]]]:
    """Yield quad patterns, the most selective first, each with the variables that are bound before it.

    Raises:
        NeedsGeneralPlannerError: A pattern would have to be looked up without a subject and without an object.
    """
    remaining = list(quads)
    while remaining:
        quad = max(remaining, key=partial(_score_pattern, bound_variables))
        if not _score_pattern(bound_variables, quad)[0]:
            raise NeedsGeneralPlannerError
        remaining.remove(quad)
        yield quad, bound_variables
        bound_variables = bound_variables | {term for term in quad if isinstance(term, TemplateVariable)}


def _score_pattern(bound_variables: Collection[TemplateTerm], quad: Sequence[TemplateTerm]) -> tuple[bool, ...]:
    """Rank a pattern for the next lookup. The first item says whether it can be looked up at all.

    The lookups have a budget, and a plan that exceeds it is replaced. So the rank needs no figures about the data.
    """
    has_subject, has_predicate, has_object = [
        not isinstance(term, TemplateVariable) or term in bound_variables for term in quad[:3]
    ]
    return (
        has_subject or has_object,
        has_subject or quad[1] != _RDF_TYPE,  # or else it lists a whole class
        has_subject,
        has_object,
        has_predicate,
        quad[2] in bound_variables,  # a constant object is more likely to have many subjects
    )


def _count_operations(expression: tree.Expression) -> int:
    return sum(1 for _ in expression.subexpressions())


def _create_lookup_stage(pattern: QuadSlots, quad_slot: int) -> Stage:
    subject, predicate, object_, graph = pattern

    def look_up(solutions: list[Slots], overlay: StoreOverlay) -> list[Slots]:
        results = []
        for slots in solutions:
            for quad in overlay.find_quads(slots[subject], slots[predicate], slots[object_], slots[graph]):
                result = slots.copy()
                if slots[subject] is None:
                    result[subject] = quad.subject
                if slots[predicate] is None:
                    result[predicate] = quad.predicate
                if slots[object_] is None:
                    result[object_] = quad.object
                result[quad_slot] = quad
                results.append(result)
            if len(results) > MAX_SOLUTIONS:
                raise NeedsGeneralPlannerError
        return results

    return look_up


def _create_choice_stage(plans: list[list[Stage]]) -> Stage:
    def run_first_selective_plan(solutions: list[Slots], overlay: StoreOverlay) -> list[Slots]:
        for _ in range(len(plans)):
            results = solutions
            try:
                for stage in plans[0]:
                    results = stage(results, overlay)
            except TooManyMatchesError:
                plans.append(plans.pop(0))  # the next operation of this shape starts with the plan that succeeds
            else:
                return results
        raise TooManyMatchesError

    return run_first_selective_plan


def _create_optional_stage(stages: Sequence[Stage]) -> Stage:
    def extend_if_possible(solutions: list[Slots], overlay: StoreOverlay) -> list[Slots]:
        results = []
        for slots in solutions:
            extended = [slots]
            for stage in stages:
                extended = stage(extended, overlay)
            results += extended or [slots]
            if len(results) > MAX_SOLUTIONS:
                raise NeedsGeneralPlannerError
        return results

    return extend_if_possible


def _create_graph_check_stage(graph_slot: int) -> Stage:
    def check_graph(solutions: list[Slots], overlay: StoreOverlay) -> list[Slots]:
        overlay.spend(len(solutions))
        for slots in solutions:
            overlay.require_graph(slots[graph_slot])
        return solutions

    return check_graph


def _create_bind_stage(slot: int, value: Callable[[Slots], Any], cost: int) -> Stage:
    def bind(solutions: list[Slots], overlay: StoreOverlay) -> list[Slots]:
        overlay.spend(cost * len(solutions))
        for slots in solutions:
            slots[slot] = value(slots)
        return solutions

    return bind


def _create_filter_stage(condition: Callable[[Slots], bool | None], cost: int) -> Stage:
    def filter_solutions(solutions: list[Slots], overlay: StoreOverlay) -> list[Slots]:
        overlay.spend(cost * len(solutions))
        return list(filter(condition, solutions))

    return filter_solutions
