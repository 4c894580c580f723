"""The quads that each operation of an update names, which a planner logs on request."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol, TypeAlias

from pyoxigraph import Quad

from triplewire.broker.model import QuadDelta, Update
from triplewire.broker.sparql.oxigraph.store import OxigraphStore


class Effect(NamedTuple):
    """The canonical quads that an operation deletes and then inserts, whether or not that changes the store."""

    deleted: set[Quad]
    inserted: set[Quad]


PlanFunction: TypeAlias = Callable[[Update], tuple[QuadDelta, list[Effect]]]


class LoggingPlanner(Protocol):
    """An `UpdatePlanner` that can report the effect of each operation."""

    def compute_delta(
        self, store: OxigraphStore, update: Update, effects: list[Effect] | None = None
    ) -> QuadDelta | None:
        """Return an update's delta and fill the empty list `effects`, or return None and leave that list undefined."""


def merge_effects(effects: Sequence[Effect]) -> Effect:
    """Return the effect of consecutive operations."""
    merged = Effect(set(), set())
    for deleted, inserted in effects:
        merged.deleted.update(deleted)
        merged.inserted.difference_update(deleted)
        merged.inserted.update(inserted)
    return merged
