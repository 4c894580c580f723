"""Fast path for the update of a feed that has `before`.

Theory of operation. `before` usually clears a graph, which only the general planner can do. As part of one request, it
would take thousands of elements to that planner with it. So `before` is planned alone, and the prepared planner runs
the elements on an overlay that starts with those changes. Neither step writes, so the update stays one transaction.
"""

from __future__ import annotations

from dataclasses import replace

from triplewire.broker.model import QuadDelta, Update
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .combined import SnapshotUpdateText
from .effects import Effect, PlanFunction, merge_effects
from .prepared import PreparedUpdatePlanner


def plan_snapshot(
    store: OxigraphStore, update: Update, plan: PlanFunction, prepared_planner: PreparedUpdatePlanner
) -> tuple[QuadDelta, list[Effect]] | None:
    """Return what `plan` would for a snapshot's update. Return None for any other, or if its elements need `plan`."""
    text = update.sparql
    if not isinstance(text, SnapshotUpdateText):
        return None
    before_delta, before_effects = plan(replace(update, sparql=text.before))
    if before_delta.created_graphs:
        return None
    # Only the effects have the inferred quads that `before` names, which the overlay must know of.
    deleted = {quad for quad in merge_effects(before_effects).deleted if quad not in store}
    start = replace(before_delta, deleted=deleted.union(before_delta.deleted))
    effects: list[Effect] = []
    delta = prepared_planner.compute_delta(store, replace(update, sparql=text.elements), effects, start)
    return None if delta is None else (delta, before_effects + effects)
