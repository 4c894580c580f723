"""Warnings for plans that are incremental, but whose cost for one update can still grow with the data.

A rule is cheap if each of its lookups starts from a value that the changed quad leads to. This module follows the
terms of each rule (see `deltas`) in the order that `join_order` gives them, and looks for a *scan*: a lookup that has
no such value, and can match any number of rows. The items that wait for the scan show why the query needs it. A few
other shapes read all rows of one key, or all pairs of a path, and are recognized from the rule's items alone.

The warnings use no statistics. A join through a shared variable counts as cheap, however many rows have its value.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum, auto
from itertools import combinations, permutations
from typing import NamedTuple

from pyoxigraph import NamedNode

from triplewire.broker.sparql.mistakes import MistakeKind
from triplewire.broker.sparql.tree import COMPARISONS
from triplewire.spu.instances import ParameterValue
from triplewire.spu.watch_list import WatchList

from .description import RuleFormatter
from .join_order import MANY_ROWS, RDF_TYPE, JoinOrder
from .parameters import ParameterTable
from .planner.queries import PlannedQuery
from .roots.rules import RootRuleFinder
from .rules import (
    INSTANCE,
    UNBOUND,
    AggregateStage,
    Body,
    Call,
    Compute,
    DeadlineStage,
    Distinct,
    DistinctStage,
    Equal,
    Exists,
    Expression,
    Filter,
    Item,
    Lookup,
    OperatorSource,
    Plan,
    QuadSource,
    Rule,
    Slot,
    Source,
    Stage,
    TimeTest,
    Union,
    ValuesSource,
    group_equal_slots,
    list_expression_slots,
    list_inner_bodies,
    list_slots,
    walk_expression,
    walk_items,
)


class WarningKind(StrEnum):
    """A reason for which the cost of an update can grow with the data. The more specific reasons come first."""

    GLOBAL_AGGREGATE = auto()
    FILTER_EQUALITY = auto()
    COMPUTED_JOIN = auto()
    FILTER_JOIN = auto()
    OPTIONAL_JOIN = auto()
    CROSS_PRODUCT = auto()
    GROUP_AGGREGATE = auto()
    GROUP_COMPARISON = auto()
    OPEN_PATH = auto()
    UNRESTRICTED_AGGREGATE = auto()  # a cost that grows with the number of similar queries
    BACKGROUND = auto()  # not from the plan, but from a running subscription


# `{0}` is what changes, and `{1}` is what the change makes the rule read.
_MESSAGES = {
    WarningKind.GLOBAL_AGGREGATE: (
        "A change of {0}, an aggregate of all rows, reads every match of {1}. To find the rows with the highest or"
        " lowest value, use ORDER BY with LIMIT. Otherwise subscribe to the aggregate separately, and combine the two"
        " results in the client."
    ),
    WarningKind.FILTER_EQUALITY: (
        "A change of {0} reads every match of {1}, because an equality in a FILTER is not a join. Use the same variable"
        " in both patterns."
    ),
    WarningKind.COMPUTED_JOIN: (
        "A change of {0} reads every match of {1}, because they are joined on a computed value. Store that value as a"
        " triple, and match it with a pattern."
    ),
    WarningKind.FILTER_JOIN: (
        "A change of {0} reads every match of {1}, because only a FILTER relates them. Link them through a shared"
        " variable as well, or write the value into the FILTER as a constant."
    ),
    WarningKind.OPTIONAL_JOIN: (
        "A change of {0} reads every match of {1}, because they are joined on a variable that may be unbound, which"
        " matches everything. Move the pattern that uses the variable into the OPTIONAL or the branch that binds it."
    ),
    WarningKind.CROSS_PRODUCT: (
        "A change of {0} reads every match of {1}, because no variable links them. Add a pattern that links them, or"
        " use UNION or separate subscriptions."
    ),
    WarningKind.GROUP_AGGREGATE: (
        "A change of {0} reads every match of {1} in its group, such as the whole history of a sensor. To find the row"
        " with the MIN or MAX, use the aggregate's variable in the pattern instead of comparing the two."
    ),
    WarningKind.GROUP_COMPARISON: (
        "A change of {0} is compared with every match of {1} in its group, such as the whole history of a sensor. To"
        " find the latest row, compute the MAX for each group in a sub-SELECT, and use its variable in the pattern."
    ),
    WarningKind.OPEN_PATH: (
        "A change of a link in {0} searches from every term that leads to the link, and can change any number of"
        " pairs. Put a constant at one end of the path, or restrict that end to a few terms with a pattern that has a"
        " constant, such as `?start a :Source`."
    ),
    WarningKind.UNRESTRICTED_AGGREGATE: (
        "{0} has all groups, whatever {1} selects, so a change of any group costs every query that differs only in its"
        " constants. Move that restriction into the sub-SELECT."
    ),
}


@dataclass(frozen=True, slots=True)
class CostWarning:
    """A reason for which an update's cost can grow with the data. `message` also says which spelling avoids that."""

    kind: WarningKind | MistakeKind
    message: str


class _Cause(NamedTuple):
    kind: WarningKind
    changed: Item
    read: Item


def find_cost_warnings(planned: PlannedQuery) -> list[CostWarning]:
    """Return the warnings for a query: for each rule, at most one about its joins, and one for each path."""
    plan, formatter = planned.plan, RuleFormatter(planned)
    warnings = []
    # The rule of a `DeadlineStage` only repeats a part of another rule.
    rules = [stage.rule for stage in plan.stages if not isinstance(stage, DeadlineStage)]
    for rule in [*rules, plan.output]:
        shape = _RuleShape(planned, rule)
        scans = _ScanFinder(planned, rule, shape.aggregate_slots).find_scans(rule.body)
        join_causes = [*scans, *shape.find_group_aggregates(), *shape.find_group_comparisons()]
        join_causes += shape.find_unrestricted_aggregates()
        join_causes.sort(key=lambda cause: list(WarningKind).index(cause.kind))
        formatter.name_slots(rule)
        for kind, changed, read in (*join_causes[:1], *shape.find_open_paths()):
            texts = (f"`{formatter.format_item(item)}`" for item in (changed, read))
            warnings.append(CostWarning(kind, _MESSAGES[kind].format(*texts)))
    return list(dict.fromkeys(warnings))


class _RuleShape:
    """The lookups and comparisons of a rule, at any depth."""

    def __init__(self, planned: PlannedQuery, rule: Rule) -> None:
        self._plan = planned.plan
        self._parameters = _map_parameters(planned)
        items = list(dict.fromkeys(walk_items(rule.body)))
        self._lookups = [item for item in items if isinstance(item, Lookup)]
        self._patterns = [lookup for lookup in self._lookups if isinstance(lookup.source, QuadSource)]
        self._expressions = [item.expression for item in items if isinstance(item, Filter | Compute)]
        self._equal_slots = group_equal_slots(rule.body)
        self.aggregate_slots = {slot for _, _, slots in self._list_aggregates() for slot in slots}

    def _get_equal_slots(self, slot: Slot) -> set[Slot]:
        return self._equal_slots.get(slot, {slot})

    def _list_aggregates(self) -> Iterator[tuple[Lookup, AggregateStage, tuple[Slot, ...]]]:
        """Yield each lookup of an aggregate operator, with its stage and the slots of the aggregates' values."""
        for lookup in self._lookups:
            if isinstance(stage := _get_stage(self._plan, lookup), AggregateStage):
                yield lookup, stage, lookup.slots[stage.key_count :]

    def _list_patterns_with_objects(self, slots: Iterable[Slot]) -> list[Lookup]:
        objects = {other for slot in slots if slot >= 0 for other in self._get_equal_slots(slot)}
        return [pattern for pattern in self._patterns if pattern.slots[1] in objects]

    def find_group_aggregates(self) -> Iterator[_Cause]:
        """Yield the aggregates that an expression combines with the single values from which they are computed."""
        for lookup, stage, values in self._list_aggregates():
            sources = {item.source for item in walk_items(stage.rule.body) if isinstance(item, Lookup)}
            for slots in map(list_expression_slots, self._expressions):
                if not set(slots).isdisjoint(values):
                    others = [slot for slot in slots if self._get_equal_slots(slot).isdisjoint(values)]
                    for pattern in self._list_patterns_with_objects(others):
                        if pattern.source in sources:
                            yield _Cause(WarningKind.GROUP_AGGREGATE, lookup, pattern)

    def find_unrestricted_aggregates(self) -> Iterator[_Cause]:
        """Yield the grouped sub-SELECTs that name no resource and no list, although a pattern outside does."""
        for lookup, stage, _ in self._list_aggregates():
            is_restricted = stage.rule.reads(OperatorSource) or any(map(self._restricts, walk_items(stage.rule.body)))
            if stage.key_count and not is_restricted:
                for restriction in filter(self._restricts, self._lookups):
                    yield _Cause(WarningKind.UNRESTRICTED_AGGREGATE, lookup, restriction)

    def _restricts(self, item: Item) -> bool:
        """Check whether an item has a list, or an IRI other than a class."""
        if isinstance(item, Lookup) and _is_class_test(item):
            return False
        return any(isinstance(self._parameters.get(slot), NamedNode | WatchList) for slot in list_slots(item))

    def find_group_comparisons(self) -> Iterator[_Cause]:
        """Yield the patterns whose values are compared between siblings, such as the observations of one sensor."""
        for call in _list_comparisons(self._expressions):
            for first, second in combinations(self._list_patterns_with_objects(list_expression_slots(call)), 2):
                if first.source == second.source and self._are_siblings(first.slots[0], second.slots[0]):
                    yield _Cause(WarningKind.GROUP_COMPARISON, first, second)

    def _are_siblings(self, first: Slot, second: Slot) -> bool:
        """Check whether two different slots stand for things of one kind that one predicate links to the same term."""
        firsts, seconds = self._get_equal_slots(first), self._get_equal_slots(second)
        first_traits, second_traits = self._list_traits(firsts), self._list_traits(seconds)
        is_one_kind = first_traits <= second_traits or second_traits <= first_traits
        return (
            is_one_kind
            and firsts.isdisjoint(seconds)
            and any(
                one.source == other.source
                and one.slots[end] in firsts
                and other.slots[end] in seconds
                and other.slots[1 - end] in self._get_equal_slots(one.slots[1 - end])
                and not _is_class_test(one)
                for one, other in permutations(self._patterns, 2)
                for end in (0, 1)
            )
        )

    def _list_traits(self, subjects: set[Slot]) -> set[tuple[Source, ParameterValue]]:
        """Return the constant properties of a subject, such as its class."""
        patterns = (
            pattern
            for pattern in self._patterns
            if pattern.slots[0] in subjects and pattern.slots[1] in self._parameters
        )
        return {(pattern.source, self._parameters[pattern.slots[1]]) for pattern in patterns}

    def find_open_paths(self) -> Iterator[_Cause]:
        """Yield the transitive paths that have no roots, and so no index."""
        for lookup, root_rules in RootRuleFinder(self._plan).rules_by_path.items():
            if not root_rules and lookup in self._lookups:
                yield _Cause(WarningKind.OPEN_PATH, lookup, lookup)


class _ScanFinder:
    """A search for the scans in the terms of one rule."""

    def __init__(self, planned: PlannedQuery, rule: Rule, aggregate_slots: set[Slot]) -> None:
        self._plan = plan = planned.plan
        self._parameters = _map_parameters(planned)
        self._order = JoinOrder(plan, ParameterTable(planned.instance.parameter_values))
        self._rule = rule
        self._aggregate_slots = aggregate_slots
        self._fixed_slots = frozenset({INSTANCE, *plan.parameters, *dict(plan.constants)})
        self._visited: set[tuple[int, int, frozenset[Slot]]] = set()

    def find_scans(
        self, body: Body, required: Sequence[Item] = (), context: Sequence[Item] = (), wanted: Sequence[Slot] = ()
    ) -> Iterator[_Cause]:
        """Yield the scans of the terms that start in a body.

        The terms also join the `required` items, and as many of `context` as it takes to get the slots `wanted`.
        """
        for position, item in enumerate(body):
            others = [*body[:position], *body[position + 1 :], *required]
            if isinstance(item, Union):
                for branch in self._list_bodies(item):
                    yield from self.find_scans(branch, others, context, wanted)
                continue
            if isinstance(item, Exists | Distinct):
                yield from self.find_scans(item.body, (), [*others, *context], item.slots)
            if (start := _find_start(item)) is not None:
                known = {*self._fixed_slots, *self._order.get_slots(item)}
                yield from self._follow_join(start, known, others, context, wanted)

    def _list_bodies(self, item: Item) -> list[Body]:
        """List an item's bodies, except for the branch that runs only if an aggregate has no value."""
        return [body for body in list_inner_bodies(item) if _find_unbound_slot(body) not in self._aggregate_slots]

    def _follow_join(
        self, start: Item, known: set[Slot], required: Sequence[Item], context: Sequence[Item], wanted: Sequence[Slot]
    ) -> Iterator[_Cause]:
        """Yield the first scan of a join, and those of the nested items before it."""
        items, required_count = [*required, *context], len(required)
        while items and (required_count or not known.issuperset(wanted)):
            costs = [self._order.estimate(item, known) for item in items]
            runnable = sorted((at for at, cost in enumerate(costs) if cost < math.inf), key=costs.__getitem__)
            # The join order may prefer the rows of a constant to a large class. The patterns are linked all the same.
            linked = (at for at in runnable if costs[at] < MANY_ROWS or not self._is_scan(items[at], start, known))
            if (position := next(linked, None)) is None:
                yield from (_Cause(self._classify_scan(start, known), start, items[at]) for at in runnable[:1])
                return
            item = items.pop(position)
            required_count -= position < required_count
            if (key := (id(item), id(start), self._order.get_slots(item).intersection(known))) not in self._visited:
                self._visited.add(key)
                for body in () if _stops_at_first_match(item, known) else self._list_bodies(item):
                    yield from self._follow_join(start, set(known), body, (), ())
            known |= self._order.get_slots(item)

    def _is_scan(self, lookup: Item, start: Item, known: set[Slot]) -> bool:
        if not isinstance(lookup, Lookup):
            return False
        if isinstance(lookup.source, OperatorSource):
            is_unbounded = isinstance(_get_stage(self._plan, lookup), AggregateStage | DistinctStage)
        else:
            is_unbounded = not isinstance(lookup.source, ValuesSource)
        # A constant links two patterns like a variable, as in `:room :label ?label . ?sensor :in :room`.
        shares_constant = (
            isinstance(start, Lookup)
            and start.source != lookup.source
            and not self._list_constants(start).isdisjoint(self._list_constants(lookup))
        )
        return is_unbounded and not shares_constant and not any(slot >= 0 and slot in known for slot in lookup.slots)

    def _list_constants(self, lookup: Lookup) -> set[ParameterValue]:
        return {self._parameters[slot] for slot in lookup.slots[:2] if slot in self._parameters}

    def _classify_scan(self, start: Item, known: set[Slot]) -> WarningKind:
        """Find what relates the known variables to the others, if a shared variable does not."""
        if isinstance(stage := _get_stage(self._plan, start), AggregateStage) and not stage.key_count:
            return WarningKind.GLOBAL_AGGREGATE
        variables = known - self._fixed_slots

        def is_bridge(slots: Iterable[Slot]) -> bool:
            own_variables = set(slots) - self._fixed_slots
            return bool(own_variables & variables and own_variables - variables)

        items = list(walk_items(self._rule.body))
        filters = [item.expression for item in items if isinstance(item, Filter)]
        bridges = [expression for expression in filters if is_bridge(list_expression_slots(expression))]
        computed = [item for item in items if isinstance(item, Compute)]
        nullable = {_find_unbound_slot(body) for item in items for body in list_inner_bodies(item)}
        joined = {item.left for item in items if isinstance(item, Equal) and item.right in variables}
        if any(isinstance(bridge, Call) and bridge.name in {"=", "SAMETERM"} for bridge in bridges):
            return WarningKind.FILTER_EQUALITY
        if any(
            item.target in joined | variables and set(list_expression_slots(item.expression)) - known
            for item in computed
        ):
            return WarningKind.COMPUTED_JOIN
        if bridges:
            return WarningKind.FILTER_JOIN
        return WarningKind.OPTIONAL_JOIN if nullable & joined else WarningKind.CROSS_PRODUCT


def _map_parameters(planned: PlannedQuery) -> dict[Slot, ParameterValue]:
    return dict(zip(planned.plan.parameters, planned.instance.parameter_values, strict=True))


def _get_stage(plan: Plan, item: Item) -> Stage | None:
    match item:
        case Lookup(OperatorSource(number)):
            return plan.stages[number]
    return None


def _find_start(item: Item) -> Item | None:
    """Return the first item, in this one or nested in it, that an update or the time can change."""
    for part in walk_items([item]):
        if isinstance(part, TimeTest) or (isinstance(part, Lookup) and not isinstance(part.source, ValuesSource)):
            return part
    return None


def _find_unbound_slot(body: Body) -> Slot | None:
    """Return the slot that a branch of a join requires to be unbound, if it is such a branch."""
    match body:
        case [Equal(slot, right), _, *_] if right == UNBOUND:
            return slot
    return None


def _is_class_test(lookup: Lookup) -> bool:
    return isinstance(lookup.source, QuadSource) and lookup.source.predicate == RDF_TYPE


def _stops_at_first_match(item: Item, known: set[Slot]) -> bool:
    """Check whether an item only tests that a match exists, and any row of its lookups is one."""
    if not isinstance(item, Exists | Distinct) or len(item.body) != 1:
        return False
    if isinstance(item, Distinct) and not known.issuperset(item.slots):
        return False
    return all(len(body) == 1 for part in walk_items(item.body) for body in list_inner_bodies(part))


def _list_comparisons(expressions: Iterable[Expression]) -> Iterator[Call]:
    for expression in expressions:
        yield from (part for part in walk_expression(expression) if isinstance(part, Call) and part.name in COMPARISONS)
