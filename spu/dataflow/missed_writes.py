"""The writes that an instance misses while its state is loaded from a snapshot."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from pyoxigraph import Quad

_MAX_MISSED_QUADS = 50_000  # applying these stops the core for about half a second


@dataclass(slots=True)
class MissedWrites:
    """The net change of the quads since the snapshot from which an instance's state is being loaded.

    `is_complete` becomes false if the quads are too many, or if NOW() has changed. The loaded state is then useless.
    """

    inserted: set[Quad] = field(default_factory=set)
    deleted: set[Quad] = field(default_factory=set)
    is_complete: bool = True

    def add(self, inserted: Iterable[Quad], deleted: Iterable[Quad]) -> None:
        """Add the changed quads of a write."""
        for quads, added, undone in ((inserted, self.inserted, self.deleted), (deleted, self.deleted, self.inserted)):
            for quad in quads if self.is_complete else ():
                if quad in undone:
                    undone.remove(quad)
                elif len(self.inserted) + len(self.deleted) < _MAX_MISSED_QUADS:
                    added.add(quad)
                else:
                    self.is_complete = False
                    break
