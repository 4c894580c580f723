"""The rules that give the roots of a plan's paths.

In these queries, only the pairs of `:link*` that start at a few terms can be part of a solution:

    :grid :link* ?node
    ?source a :Source ; :at ?start . ?start :link* ?node

A *root rule* finds those terms for each instance. It has the patterns that link one end of the path to constants, or
else to filters, from the path's own body and from the bodies around it. All of them hold in each solution that the path
contributes to, so the rule can find too many roots, but never too few. If both ends have a root rule, the data decides
(`path_state`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from typing import TypeAlias

from .paths import END, START
from .rules import (
    UNBOUND,
    Body,
    Equal,
    Filter,
    Item,
    Link,
    Lookup,
    Path,
    PathSource,
    Plan,
    QuadSource,
    Repetition,
    Rule,
    Slot,
    Union,
    ValuesSource,
    list_inner_bodies,
    list_links,
    list_slots,
    walk_items,
)

# The rule for each column that can have the roots. A row has the root, and its graph if the path has that column.
RootRules: TypeAlias = dict[int, Rule]


def find_root_rules(plan: Plan) -> dict[Lookup, RootRules]:
    """Return the root rules of each transitive path, which may be none. A rule reads only paths that come earlier."""
    conditions_by_path: dict[Lookup, Sequence[Item]] = {}
    for rule in plan.rules:
        for lookup, conditions in _walk_paths(rule.body, ()):
            # The planner repeats some items, as for OPTIONAL. The roots must suffice for each copy.
            earlier_conditions = conditions_by_path.get(lookup, conditions)
            conditions_by_path[lookup] = [item for item in earlier_conditions if item in conditions]
    if not conditions_by_path:
        return {}
    used_slots = (slot for rule in plan.rules for item in walk_items(rule.body) for slot in list_slots(item))
    free_slot = max(0, *used_slots) + 1
    rules_by_path: dict[Lookup, RootRules] = {}
    for lookup in sorted(conditions_by_path, key=lambda lookup: not _has_constant_end(lookup)):
        bodies = _find_root_bodies(lookup, conditions_by_path[lookup])
        rules_by_path[lookup] = {column: _create_rule(lookup, column, body, free_slot) for column, body in bodies}
    return rules_by_path


def _walk_paths(body: Body, outer_conditions: Sequence[Item]) -> Iterator[tuple[Lookup, Sequence[Item]]]:
    """Yield the transitive paths at any depth of a body, each with the conditions that hold wherever it matters."""
    conditions = [*outer_conditions, *map(_remove_window, filter(_can_restrict_roots, body))]
    for item in body:
        if isinstance(item, Lookup) and isinstance(item.source, PathSource) and _is_transitive(item.source.path):
            yield item, conditions
        for inner in list_inner_bodies(item):
            yield from _walk_paths(inner, conditions)


def _is_transitive(path: Path) -> bool:
    """Check whether a path has `*` or `+`. The search of DESCRIBE through blank nodes is short, and does not count."""
    if isinstance(path, Link):
        return False
    if isinstance(path, Repetition):
        is_describe = list_links(path)[0].source.has_only_blank_objects
        return not is_describe if path.is_transitive else _is_transitive(path.path)
    return any(map(_is_transitive, path.paths))


def _has_constant_end(lookup: Lookup) -> bool:
    return min(lookup.slots[:2]) < 0


def _can_restrict_roots(item: Item) -> bool:
    match item:
        case Lookup(QuadSource() | ValuesSource()):
            return True
        case Lookup(PathSource(), slots):  # as in `?source a/rdfs:subClassOf* :Source`
            return _has_constant_end(item) and all(slot < 0 for slot in slots[2:])
        case Equal(left, right):
            return UNBOUND not in {left, right}
        case Filter():
            return len({slot for slot in list_slots(item) if slot >= 0}) == 1
    return False


def _remove_window(item: Item) -> Item:
    """Return a lookup for all its rows, because a root rule lacks the test of the time."""
    return Lookup(item.source, item.slots) if isinstance(item, Lookup) else item


def _find_root_bodies(lookup: Lookup, conditions: Sequence[Item]) -> Iterator[tuple[int, Body]]:
    for column in (START, END):
        if lookup.slots[column] < 0:
            yield column, ()
            return
    patterns = [item for item in conditions if not isinstance(item, Filter)]
    for column in (START, END):
        select = partial(_select_links_to_constants, lookup.slots[column], lookup.slots[1 - column])
        # A filter usually tests a reading, and each of those would then run the rule. So constants come first.
        if body := select(patterns) or select(conditions):
            yield column, body


def _select_links_to_constants(root: Slot, other_end: Slot, conditions: Sequence[Item]) -> Body:
    """Return the conditions that lead from the root's slot to a constant, without passing the path's other end."""
    remaining = [item for item in dict.fromkeys(conditions) if other_end not in _list_ends(item)]
    items: list[Item] = []
    variables = {root}
    while linked := [item for item in remaining if not variables.isdisjoint(_list_ends(item))]:
        items += linked
        remaining = [item for item in remaining if item not in linked]
        variables.update(slot for item in linked for slot in _list_ends(item) if slot >= 0)
    # A pattern that leads nowhere, such as `?source :power ?power`, would only make each reading run the rule.
    while True:
        counts = Counter(slot for item in items for slot in _list_ends(item) if slot >= 0 and slot != root)
        kept = [item for item in items if _is_list(item) or all(counts[slot] != 1 for slot in _list_ends(item))]
        if len(kept) == len(items):
            break
        items = kept
    has_constant = any(slot < 0 for item in items for slot in _list_ends(item))
    can_run = not any(isinstance(item, Filter) for item in items) or any(isinstance(item, Lookup) for item in items)
    return tuple(items) if has_constant and can_run else ()


def _is_list(item: Item) -> bool:
    return isinstance(item, Lookup) and isinstance(item.source, ValuesSource)


def _list_ends(item: Item) -> Sequence[Slot]:
    """List the slots that an item links. Those are not its predicate and its graph, which many patterns share."""
    slots = tuple(list_slots(item))
    if isinstance(item, Filter):  # it restricts its variable like a link to a constant
        return max(slots), UNBOUND
    return slots if _is_list(item) else slots[:2]


def _create_rule(lookup: Lookup, column: int, body: Body, free_slot: Slot) -> Rule:
    assert isinstance(lookup.source, PathSource)
    root, graph_slots = lookup.slots[column], lookup.slots[2:]
    if graph_slots and graph_slots[0] >= 0:
        # Under `GRAPH ?g`, a root counts in each graph in which it has a link.
        branches: list[Body] = []
        for source in dict.fromkeys(link.source for link in list_links(lookup.source.path)):
            predicate = (free_slot + 1,) if source.predicate is None else ()
            directions = ((root, free_slot), (free_slot, root))
            branches += [(Lookup(source, (*ends, *predicate, *graph_slots)),) for ends in directions]
        body = (*body, Union(tuple(branches), (root, *graph_slots)))
    return Rule(body, (root, *graph_slots))
