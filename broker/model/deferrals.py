"""The reasons why the store has not yet written an input's update, and what its sender must do about them."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple, TypeAlias

from .deltas import QuadDelta


class Splitting(StrEnum):
    """The condition under which a message with several readings of a sensor is applied in portions."""

    NEVER = "never"  # for a portion itself
    FOR_RULES = "for_rules"
    ALWAYS = "always"


@dataclass(eq=False)
class Claim:
    """The place of one update among those of the same sensors. While it is deferred, later ones wait for it.

    Attributes:
        is_registered: Whether the store has deferred the update. The core thread sets it.
        is_released: Whether the update has ended, in any way. The event loop sets it.
    """

    is_registered: bool = False
    is_released: bool = False


class Wait(NamedTuple):
    """An instruction to submit the update again, after the `earlier` updates have ended."""

    earlier: Collection[Claim]


class BatchCuts(NamedTuple):
    """An instruction to submit the messages of a batch as several batches, with these numbers of messages.

    With `may_reorder`, the order of the messages within each of those batches does not matter.
    """

    sizes: Sequence[int]
    may_reorder: bool = False


class Portions(NamedTuple):
    """An instruction to submit the elements of a message, or of a batch of uploads, in portions.

    Attributes:
        indexes: The indexes of each portion's elements. Those that an earlier delivery has applied are left out.
        outdated: The indexes of the elements that are only for the histories.
        delta: The expected net change of all portions, or an example with the same subjects and properties.
        last_number: The number in the key of the last portion that an earlier delivery has applied.
    """

    indexes: Sequence[Sequence[int]]
    outdated: AbstractSet[int]
    delta: QuadDelta
    last_number: int = 0


Deferral: TypeAlias = Wait | BatchCuts | Portions


class WriteDeferred(Exception):
    """The store has written nothing. The core passes `deferral` on to the sender, in the update's result."""

    def __init__(self, deferral: Deferral) -> None:
        super().__init__()
        self.deferral = deferral
