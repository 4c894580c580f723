"""The rules that can give the roots of a plan's paths.

In these queries, only the pairs of `:link*` that start at a few terms can be part of a solution:

    :grid :link* ?node
    ?source a :Source ; :at ?start . ?start :link* ?node

A *root rule* finds those terms. It has the conditions that are linked to one end of the path, from the path's own body
and from the bodies around it. A condition that a root rule cannot evaluate is weakened or left out. So the rule can
find too many roots, but never too few. Each end can have a rule with all conditions, one without filters, which
readings would change, and one without other paths too, which can reach far. The data chooses among them (`loading`).

If the rest of the query does not read the variables of those conditions, it does not matter which root reaches a term.
The roots can then be the *sources* of one *merged* search, which stores each term once. That search loses the number of
solutions, so it needs EXISTS or DISTINCT around the path, or else at most one source. For a merged search, the plan has
a union in place of the path and those conditions. Its first branch looks a term up in the merged search. Its second
has the original items, for the instances without such a search.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from typing import Any, NamedTuple

from triplewire.spu.dataflow.paths.table import END, START
from triplewire.spu.dataflow.rules import (
    UNBOUND,
    AggregateStage,
    Body,
    Call,
    Distinct,
    Equal,
    Filter,
    Item,
    Link,
    Lookup,
    MergedSource,
    OperatorSource,
    Path,
    PathSource,
    Plan,
    QuadSource,
    Repetition,
    Rule,
    Slot,
    TimedCompute,
    TimeTest,
    Union,
    list_inner_bodies,
    list_links,
    list_slots,
    replace_inner_bodies,
    walk_items,
)


@dataclass(frozen=True, slots=True, eq=False)
class RootRule:
    """One way to get the roots of a path.

    Attributes:
        path: The lookup of the path.
        column: The end of the path that has the roots.
        conditions: The items of the query that give the roots.
        plan: A plan with only this rule and its parameters. A row has the root, and its graph if the path has one.
        inner_rules: The root rules for the other paths that this rule reads. Each reads only earlier ones.
        is_merged: Whether the roots are the sources of a merged search.
        max_solutions: The number of solutions up to which the merged search is right, or None for any.
    """

    path: Lookup
    column: int
    conditions: Body
    plan: Plan
    inner_rules: tuple[RootRule, ...] = ()
    is_merged: bool = False
    max_solutions: int | None = None

    @property
    def merged_lookups(self) -> tuple[Lookup, Lookup]:
        """The lookup in the merged search, and the test that an instance has none."""
        source, parameters = MergedSource(self.path), self.plan.parameters
        lookup = Lookup(source, (self.path.slots[1 - self.column], *parameters))
        return lookup, Lookup(replace(source, tests_absence=True), parameters)

    def identify_sources(self, constants: Mapping[Slot, object]) -> Hashable:
        """Return a key that the rules of other plans have too, if they differ only in the numbers of their slots."""
        numbers: dict[Slot, int] = {}

        def convert(part: Any) -> Hashable:
            if isinstance(part, int):
                return (constants[part],) if part < 0 else numbers.setdefault(part, len(numbers))
            if isinstance(part, tuple):
                return tuple(map(convert, part))
            if isinstance(part, Rule | Item | Call):
                return type(part).__name__, *(convert(getattr(part, field.name)) for field in fields(part))
            return part  # type: ignore[no-any-return]  # a source or a name

        return convert(self.plan.output)


class _Place(NamedTuple):
    """An occurrence of a path.

    Attributes:
        body: The body that has the path.
        conditions: The weakened items that hold wherever the path matters.
        outputs: The slots of the body that are read outside it.
        counts_solutions: Whether the number of the body's solutions matters.
    """

    body: Body
    conditions: Sequence[Item]
    outputs: Sequence[Slot]
    counts_solutions: bool


class RootRuleFinder:
    """A finder of the root rules of one plan.

    Attributes:
        rules_by_path: The root rules of each path with `*` or `+`, which may be none. The likely best comes first.
        plan: The plan with a union for each merged search.
    """

    def __init__(self, plan: Plan) -> None:
        self.plan = self._original_plan = plan
        self._rules: dict[tuple[Lookup, int, Body], RootRule] = {}
        self._merged_items: dict[Item, RootRule] = {}
        places_by_path: dict[Lookup, list[_Place]] = {}
        for rule in plan.rules if any(map(_is_transitive_lookup, plan.list_lookups())) else ():
            for path, place in self._walk_paths(_Place(rule.body, (), rule.head, counts_solutions=True)):
                places_by_path.setdefault(path, []).append(place)
        # Other rules read a path with a constant, so its search should exist when they are tried.
        paths = sorted(places_by_path, key=lambda path: min(path.slots[:2]) >= 0)
        self.rules_by_path = {path: self._list_rules(path, places_by_path[path]) for path in paths}
        if self._merged_items:
            stages = tuple(replace(stage, rule=self._add_merged_lookups(stage.rule)) for stage in plan.stages)
            self.plan = replace(plan, stages=stages, output=self._add_merged_lookups(plan.output))

    def _walk_paths(self, place: _Place) -> Iterator[tuple[Lookup, _Place]]:
        place = place._replace(conditions=[*place.conditions, *self._weaken(place.body)])
        for item in place.body:
            if isinstance(item, Lookup) and _is_transitive_lookup(item):
                yield item, place
            counts_solutions = place.counts_solutions and isinstance(item, Union)
            for inner in list_inner_bodies(item):
                yield from self._walk_paths(_Place(inner, place.conditions, [*list_slots(item)], counts_solutions))

    def _weaken(self, body: Body) -> Iterator[Item]:
        """Yield items that hold in each solution of a body, and that read no operator, negation or time."""
        for item in body:
            match item:
                case Lookup(OperatorSource(number), slots):
                    stage = self._original_plan.stages[number]
                    yield from self._weaken(stage.rule.body)
                    columns = slots[: stage.key_count] if isinstance(stage, AggregateStage) else slots
                    yield from map(Equal, columns, stage.rule.head)
                case Lookup(source, slots):
                    yield Lookup(source, slots)  # without its window
                case Equal() | Filter():
                    yield item
                case Distinct(inner):
                    yield from self._weaken(inner)
                case Union(branches, slots):
                    weakened = (filter(_needs_no_roots, self._weaken(branch)) for branch in branches)
                    bodies = tuple(map(_keep_runnable, weakened))
                    bound = [{slot for part in inner for slot in list_slots(part)} for inner in bodies]
                    if variables := [slot for slot in slots if slot >= 0 and all(slot in each for each in bound)]:
                        yield Union(bodies, (*variables, *sorted(slot for slot in set().union(*bound) if slot < 0)))

    def _list_rules(self, path: Lookup, places: Sequence[_Place]) -> list[RootRule]:
        # The planner repeats some items, as for OPTIONAL. The roots must suffice for each copy.
        conditions = [item for item in places[0].conditions if all(item in place.conditions for place in places)]
        conditions = [item for item in dict.fromkeys(conditions) if item != path]
        unfiltered = [item for item in conditions if not isinstance(item, Filter)]
        patterns = [item for item in unfiltered if not _has_transitive_path(item)]
        columns = sorted((START, END), key=lambda column: path.slots[column] >= 0)
        variants = (unfiltered, conditions, patterns)
        rules = [self._find_rule(path, column, items) for items in variants for column in columns]
        if not any(rules):
            return []
        # A whole predicate can be small too, like that of the faults. But alone it does not justify an index.
        for column in columns:
            if not any(rule and rule.column == column for rule in rules):
                body = _keep_runnable(_select_linked(path.slots[column], patterns))
                rules.append(self._create_rule(path, column, body, ()))
        merged = next(filter(None, (self._find_merged_rule(path, column, places) for column in columns)), None)
        return list(dict.fromkeys(filter(None, (merged, *rules))))

    def _find_rule(self, path: Lookup, column: int, conditions: Sequence[Item]) -> RootRule | None:
        """Return the rule with the conditions that lead from one end of a path to constants or filters, if any do."""
        root = path.slots[column]
        if root < 0:
            return self._create_rule(path, column, (), ())
        linked = _select_linked(root, filter(_needs_no_roots, conditions))
        near_slots = {root, *(slot for item in linked for slot in _list_ends(item))}
        # Any other path is searched toward the root, from the roots that the conditions beyond it give.
        inner_rules: list[RootRule] = []
        for other in [item for item in conditions if isinstance(item, Lookup) and not _needs_no_roots(item)]:
            far_columns = [far for far in (START, END) if other.slots[far] not in near_slots]
            beyond = [item for item in conditions if item != other and item not in linked]
            if len(far_columns) == 1 and (inner := self._find_rule(other, far_columns[0], beyond)) is not None:
                inner_rules += [*inner.inner_rules, inner]
        further = [item for inner in inner_rules for item in (inner.path, *inner.conditions)]
        items = _select_linked(root, _keep_runnable(dict.fromkeys([*linked, *further])))
        body = _remove_dead_ends(root, items, further)
        has_constant = any(slot < 0 for item in body for slot in _list_ends(item))
        return self._create_rule(path, column, body, inner_rules) if has_constant else None

    def _create_rule(self, path: Lookup, column: int, body: Body, inner_rules: Iterable[RootRule]) -> RootRule | None:
        """Return the rule with a body, or None if that gives the root no value. Equal rules are one object."""
        root, graph_slots = path.slots[column], path.slots[2:]
        if root >= 0 and not any(root in list_slots(item) for item in body):
            return None
        if (path, column, body) not in self._rules:
            items = (*body, *self._plan_graphs_of_root(path, root)) if graph_slots and graph_slots[0] >= 0 else body
            plan = self._wrap_rule(Rule(items, (root, *graph_slots)))
            inner_rules = self._add_constant_rules(body, inner_rules)
            self._rules[path, column, body] = RootRule(path, column, body, plan, inner_rules)
        return self._rules[path, column, body]

    def _add_constant_rules(self, body: Body, inner_rules: Iterable[RootRule]) -> tuple[RootRule, ...]:
        """Return the inner rules for a body, with one for each of its paths that has a constant end."""
        paths = [item for item in walk_items(body) if isinstance(item, Lookup) and _is_transitive_lookup(item)]
        constant_paths = filter(_needs_no_roots, paths)
        rules = (self._create_rule(path, START if path.slots[START] < 0 else END, (), ()) for path in constant_paths)
        return tuple(dict.fromkeys([*filter(None, rules), *inner_rules]))

    def _wrap_rule(self, rule: Rule) -> Plan:
        slots = {*rule.head, *(slot for item in walk_items(rule.body) for slot in list_slots(item))}
        parameters = tuple(slot for slot in self._original_plan.parameters if slot in slots)
        return replace(self._original_plan, stages=(), output=rule, parameters=parameters)

    def _plan_graphs_of_root(self, path: Lookup, root: Slot) -> Body:
        """Return the items that find the graphs in which a root has a link, for a path under `GRAPH ?g`."""
        assert isinstance(path.source, PathSource)
        items = (item for rule in self._original_plan.rules for item in walk_items(rule.body))
        free_slot, graph = 1 + max(slot for item in items for slot in list_slots(item)), path.slots[2]
        branches: list[Body] = []
        for source in dict.fromkeys(link.source for link in list_links(path.source.path)):
            predicate = (free_slot + 1,) if source.predicate is None else ()
            directions = ((root, free_slot), (free_slot, root))
            branches += [(Lookup(source, (*ends, *predicate, graph)),) for ends in directions]
        return (Union(tuple(branches), (root, graph)),)

    # --- merged searches ----------------------------------------------------------------------------------------

    def _find_merged_rule(self, path: Lookup, column: int, places: Sequence[_Place]) -> RootRule | None:
        """Return the rule for a merged search from one end of a path, if the query allows one."""
        root = path.slots[column]
        body, *copies = ([item for item in place.body if item != path] for place in places)
        body = _select_linked(root, body, list_slots)
        variables = {slot for item in body for slot in list_slots(item) if slot >= 0}
        read_slots = {path.slots[1 - column], *(slot for place in places for slot in place.outputs)}
        if root < 0 or root not in variables or variables & read_slots or max(path.slots[2:], default=-1) >= 0:
            return None
        if any(_select_linked(root, copy, list_slots) != body for copy in copies):
            return None
        if any(item in self._merged_items or _needs_plan(item) for item in walk_items([path, *body])):
            return None
        weakened = self._find_rule(path, column, list(self._weaken(tuple(body))))
        rule = RootRule(
            path,
            column,
            tuple(body),
            self._wrap_rule(Rule(tuple(body), (root, *path.slots[2:]))),
            self._add_constant_rules(tuple(body), weakened.inner_rules if weakened else ()),
            is_merged=True,
            max_solutions=1 if any(place.counts_solutions for place in places) else None,
        )
        self._merged_items |= dict.fromkeys(walk_items([path, *body]), rule)
        return rule

    def _add_merged_lookups(self, rule: Rule) -> Rule:
        def convert(body: Body) -> Body:
            for item in body:
                if (merged := self._merged_items.get(item)) is not None and merged.path == item:
                    lookup, absence = merged.merged_lookups
                    originals = (absence, *merged.conditions, item)
                    constants = (slot for original in originals for slot in list_slots(original) if slot < 0)
                    union = Union(((lookup,), originals), tuple(dict.fromkeys([lookup.slots[0], *constants])))
                    return (*convert(tuple(other for other in body if other not in originals)), union)
            return tuple(replace_inner_bodies(item, convert) for item in body)

        return Rule(convert(rule.body), rule.head)


def is_answered_by_one_search(body: Body, variables: set[Slot]) -> bool:
    """Check whether the distinct values of some variables are just the terms that a merged search reaches."""
    items = [item for item in body if not variables.isdisjoint(list_slots(item))]
    if len(variables) != 1 or len(items) != 1 or any(map(_needs_plan, walk_items(body))):
        return False
    (path,) = items
    return isinstance(path, Lookup) and _is_transitive_lookup(path) and max(path.slots[2:], default=-1) < 0


def _is_transitive(path: Path) -> bool:
    """Check whether a path has `*` or `+`. The search of DESCRIBE through blank nodes is short, and does not count."""
    if isinstance(path, Link):
        return False
    if isinstance(path, Repetition):
        is_describe = list_links(path)[0].source.has_only_blank_objects
        return not is_describe if path.is_transitive else _is_transitive(path.path)
    return any(map(_is_transitive, path.paths))


def _is_transitive_lookup(item: Item) -> bool:
    return isinstance(item, Lookup) and isinstance(item.source, PathSource) and _is_transitive(item.source.path)


def _has_transitive_path(item: Item) -> bool:
    return any(map(_is_transitive_lookup, walk_items([item])))


def _needs_no_roots(item: Item) -> bool:
    """Check that an item is no transitive path, or has a constant end as in `?source a/rdfs:subClassOf* :Source`."""
    return not _is_transitive_lookup(item) or min(_list_ends(item)) < 0


def _needs_plan(item: Item) -> bool:
    """Check whether an item reads an operator or the time, which only the plan's own rules can."""
    reads_operator = isinstance(item, Lookup) and isinstance(item.source, OperatorSource)
    return reads_operator or isinstance(item, TimeTest | TimedCompute)


def _list_ends(item: Item) -> Sequence[Slot]:
    """List the slots that an item links. Those are not its predicate and its graph, which many patterns share."""
    if isinstance(item, Lookup) and isinstance(item.source, QuadSource | PathSource):
        return item.slots[:2]
    slots = [slot for slot in dict.fromkeys(list_slots(item)) if slot != UNBOUND]
    return [*slots, UNBOUND] if isinstance(item, Filter) else slots  # a filter restricts like a link to a constant


def _select_linked(
    slot: Slot, items: Iterable[Item], list_linked_slots: Callable[[Item], Iterable[Slot]] = _list_ends
) -> list[Item]:
    """Return the items that shared variables link to a slot, in their original order."""
    variables_by_item = [(item, {each for each in list_linked_slots(item) if each >= 0}) for item in items]
    variables, count = {slot}, 0
    while count < len(variables):
        count = len(variables)
        variables.update(*[own for _, own in variables_by_item if own & variables])
    return [item for item, own in variables_by_item if own & variables]


def _keep_runnable(items: Iterable[Item]) -> Body:
    """Return the weakened items whose inputs the other items give."""
    pending, kept, known = list(items), list[Item](), set[Slot]()

    def can_run(item: Item) -> bool:
        is_known = [slot < 0 or slot in known for slot in list_slots(item)]
        if isinstance(item, Lookup) and isinstance(item.source, PathSource) and item.source.can_be_empty:
            return any(is_known[:2]) and all(is_known[2:])
        return all(is_known) if isinstance(item, Filter) else any(is_known) or not isinstance(item, Equal)

    while runnable := list(filter(can_run, pending)):
        pending = [item for item in pending if item not in runnable]
        kept += runnable
        known.update(slot for item in runnable for slot in list_slots(item))
    return tuple(kept)


def _remove_dead_ends(root: Slot, items: Sequence[Item], required: Sequence[Item]) -> Body:
    """Remove the items that lead nowhere, such as `?source :power ?power`, which would make each reading run a rule."""
    while True:
        counts = Counter(slot for item in items for slot in _list_ends(item))
        kept = []
        for item in items:
            live_ends = [slot for slot in _list_ends(item) if slot < 0 or slot == root or counts[slot] > 1]
            if len(live_ends) > 1 or item in required:
                kept.append(item)
        if len(kept) == len(items):
            return _keep_runnable(kept)
        items = kept
