"""The totals over all sections of one kind, such as all triggers, which outlast the sections."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from triplewire.broker.runtime.problems import join_problems


class SectionTotals:
    """A registry of the running sections of one kind. Any thread may use it.

    Prometheus takes a counter that falls for a restart, and counts its whole value again. So the totals of `counters`
    include the sections that have been removed or replaced, while those of `gauges` cover only the running ones.
    """

    def __init__(self, *, counters: Iterable[str], gauges: Iterable[str] = ()) -> None:
        self._final_counts = dict.fromkeys(counters, 0)
        self._gauges = tuple(gauges)
        self._readers: dict[str, Callable[[], Mapping[str, Any]]] = {}
        self._lock = threading.RLock()

    def add(self, name: str, read_state: Callable[[], Mapping[str, Any]]) -> None:
        """Register a section, in place of any with the same name. `read_state` returns its entry in `/health`."""
        with self._lock:
            self.remove(name)
            self._readers[name] = read_state

    def continue_with(self, name: str, read_state: Callable[[], Mapping[str, Any]]) -> None:
        """Register a section whose counters include those of the running section with the same name, if any."""
        with self._lock:
            self._readers[name] = read_state

    def remove(self, name: str) -> None:
        """Read a section's counters for the last time, and keep them in the totals. Ignore an unknown name."""
        with self._lock:
            if (read_state := self._readers.pop(name, None)) is not None:
                state = read_state()
                for counter in self._final_counts:
                    self._final_counts[counter] += state[counter]

    def report(self) -> dict[str, Any]:
        """Return the totals, and under `of` the entry of each running section."""
        with self._lock:
            states = {name: read_state() for name, read_state in self._readers.items()}
            bases = self._final_counts | dict.fromkeys(self._gauges, 0)
        totals = {key: base + sum(state[key] for state in states.values()) for key, base in bases.items()}
        return {**totals, "of": states}


def describe_troubles(report: Mapping[str, Any]) -> str:
    """Name the sections in a `SectionTotals.report` that have a `trouble`, each with that text."""
    return join_problems(f"{name}: {state['trouble']}" for name, state in report["of"].items() if state["trouble"])
