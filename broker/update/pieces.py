"""Planning an input's update in pieces, if it has more elements than the prepared planner takes at once.

Each piece runs on an overlay that starts with the changes of the earlier ones. Nothing is written in between.
"""

from __future__ import annotations

from dataclasses import replace

from pyoxigraph import Quad

from triplewire.broker.model import QuadDelta, Update
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .combined import combine_updates
from .effects import Effect
from .prepared import PreparedUpdatePlanner

MAX_PIECE_ELEMENTS = 4000


def plan_in_pieces(
    store: OxigraphStore, update: Update, planner: PreparedUpdatePlanner
) -> tuple[QuadDelta, list[Effect]] | None:
    """Return the delta and the effects of a large update. Return None for others, or if the planner declines."""
    elements = update.elements
    if elements is None or elements.before is not None or len(elements.updates) <= MAX_PIECE_ELEMENTS:
        return None
    delta = QuadDelta(frozenset(), frozenset())
    effects: list[Effect] = []
    unstored: set[Quad] = set()  # the deleted quads that a delta lacks, as it does inferred ones
    for index in range(0, len(elements.updates), MAX_PIECE_ELEMENTS):
        piece = replace(combine_updates(elements.updates[index : index + MAX_PIECE_ELEMENTS]), rights=update.rights)
        piece_effects: list[Effect] = []
        start = replace(delta, deleted=unstored.union(delta.deleted))
        result = planner.compute_delta(store, piece, piece_effects, start)
        if result is None or result.created_graphs:
            return None
        delta = result
        effects += piece_effects
        unstored.update(quad for effect in piece_effects for quad in effect.deleted if quad not in store)
    return delta, effects
