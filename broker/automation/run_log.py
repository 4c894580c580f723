"""The latest runs and errors of a trigger, for its administrators. They are kept in memory only."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Iterable
from collections.abc import Set as AbstractSet
from datetime import UTC, datetime
from typing import Any, NamedTuple

from pyoxigraph import Quad

from triplewire.broker.model import QuadDelta
from triplewire.broker.update.canonical import canonicalize_quads
from triplewire.broker.wire.results import encode_quads
from triplewire.spu.deadlines import NS_PER_SECOND

MAX_ENTRIES = 20
MAX_EXAMPLE_QUADS = 10
_MAX_EXAMPLE_CHARS = 2000
_MAX_ERROR_CHARS = 500


class _Changes(NamedTuple):
    """The number of quads that a run has added or removed, and some of those quads."""

    quad_count: int = 0
    examples: tuple[Quad, ...] = ()

    def describe(self) -> dict[str, Any]:
        return {"count": self.quad_count, "quads": json.loads(encode_quads(self.examples))}


class _Entry(NamedTuple):
    time_ns: int
    solution_count: int
    added: _Changes = _Changes()
    removed: _Changes = _Changes()
    error: str = ""
    attempt_count: int = 1


class RunLog:
    """A record of bounded size. The core thread writes it, and any thread may read it."""

    def __init__(self) -> None:
        self._entries: deque[_Entry] = deque(maxlen=MAX_ENTRIES)

    def record_run(
        self, now_ns: int, solution_count: int, deleted: Iterable[Quad], inserted: Iterable[Quad], delta: QuadDelta
    ) -> None:
        """Record those of a trigger's quads that are in the `delta` of its write, which also has their consequences."""
        added, removed = _summarize(inserted, delta.inserted), _summarize(deleted, delta.deleted)
        self._entries.append(_Entry(now_ns, solution_count, added, removed))

    def record_error(self, now_ns: int, solution_count: int, error: str) -> None:
        """Record a failure. Consecutive repeats share an entry, so that retries do not push out the last runs."""
        entry = _Entry(now_ns, solution_count, error=error[:_MAX_ERROR_CHARS])
        if self._entries and (last := self._entries[-1]).error == entry.error:
            self._entries[-1] = entry._replace(attempt_count=last.attempt_count + 1)
        else:
            self._entries.append(entry)

    def describe(self) -> list[dict[str, Any]]:
        """Return the entries as JSON objects, newest first."""
        return [
            {
                "time": datetime.fromtimestamp(entry.time_ns / NS_PER_SECOND, UTC).isoformat(timespec="milliseconds"),
                "solutions": entry.solution_count,
                "added": entry.added.describe(),
                "removed": entry.removed.describe(),
                "error": entry.error,
                "attempts": entry.attempt_count,
            }
            for entry in reversed(self._entries.copy())
        ]


def _summarize(requested: Iterable[Quad], changed: AbstractSet[Quad]) -> _Changes:
    quads = list(dict.fromkeys(requested))
    if not all(quad in changed for quad in quads):  # canonicalization is slow, and seldom needed
        quads = [quad for quad in dict.fromkeys(canonicalize_quads(quads)) if quad in changed]
    examples = tuple(quad for quad in quads[:MAX_EXAMPLE_QUADS] if len(str(quad)) <= _MAX_EXAMPLE_CHARS)
    return _Changes(len(quads), examples)
