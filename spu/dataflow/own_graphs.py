"""A shared plan for the queries of users who may each read a graph of their own.

The tables under GRAPH hold only the graphs that a client may read, so each such user would have a plan of their own. A
change of the shared data would then run all those plans, even if it concerns one user.

So `share_plan` makes the readable graphs a parameter. The tables get all named graphs, and each body that reads one
also joins the graph's name with the instance's list, as if it had `VALUES ?g { … }`. That join is in the same body as
the lookup, so no row of another graph reaches an EXISTS, an operator or the results.

The table of a path keeps its graphs, because it is computed from its links without a rule.
"""

from __future__ import annotations

from dataclasses import replace

from triplewire.broker.rights import CALLER_NAMESPACE
from triplewire.spu.analysis.occurrence import GraphSet
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.watch_list import WatchList

from .rules import (
    UNBOUND,
    Body,
    Distinct,
    Exists,
    GraphMode,
    Item,
    Lookup,
    Plan,
    QuadSource,
    Rule,
    Slot,
    Union,
    ValuesSource,
    replace_inner_bodies,
    walk_items,
)

_ALL_NAMED_GRAPHS = GraphSet(None)


def share_plan(plan: Plan, instance: QueryTemplateInstance) -> tuple[Plan, QueryTemplateInstance]:
    """Return an equivalent plan that does not name a user's own graph, and the instance for that plan.

    A plan that reads no such graph is returned unchanged. The query must not use NOW(), because the clock of a plan
    watches only the graphs of its first query.
    """
    graph_sets = {source.graphs for source in map(_find_named_source, plan.list_lookups()) if source is not None}
    if len(graph_sets) != 1:
        return plan, instance
    graphs = graph_sets.pop().named_graphs or ()
    if not any(graph.value.startswith(CALLER_NAMESPACE) for graph in graphs):
        return plan, instance
    list_slot = min(UNBOUND, *plan.parameters, *dict(plan.constants)) - 1

    def convert(rule: Rule) -> Rule:
        return Rule(_convert_body(rule.body, list_slot), rule.head)

    shared_plan = replace(
        plan,
        stages=tuple(replace(stage, rule=convert(stage.rule)) for stage in plan.stages),
        output=convert(plan.output),
        parameters=(*plan.parameters, list_slot),
    )
    graph_list = WatchList.intern((graph,) for graph in sorted(graphs, key=str))
    return shared_plan, QueryTemplateInstance((*instance.parameter_values, graph_list), instance.column_names)


def _find_named_source(item: Item) -> QuadSource | None:
    """Return the table of a lookup under GRAPH, or None for any other item."""
    if isinstance(item, Lookup) and isinstance(item.source, QuadSource) and item.source.mode is GraphMode.EACH:
        return item.source
    return None


def _convert_body(body: Body, list_slot: Slot) -> Body:
    items: list[Item] = []
    graph_slots: set[Slot] = set()
    for item in body:
        if isinstance(item, Lookup) and (source := _find_named_source(item)):
            items.append(Lookup(replace(source, graphs=_ALL_NAMED_GRAPHS), item.slots))
            graph_slots.add(item.slots[-1])
        elif isinstance(item, Union | Exists | Distinct) and any(map(_find_named_source, walk_items([item]))):
            nested = replace(item, slots=(*item.slots, list_slot))
            items.append(replace_inner_bodies(nested, lambda inner: _convert_body(inner, list_slot)))
        else:
            items.append(item)
    items += (Lookup(ValuesSource(), (list_slot, slot)) for slot in sorted(graph_slots))
    return tuple(items)
