"""Versions of large graphs, which stand in for their digests (digests.py) because those take a long scan.

A version is a random name for the present content of some graphs. The first reader makes it up, and the next write to
one of those graphs ends it. Nothing else does, so a version reveals nothing about other graphs. No name is used twice,
and none is stored, so none can match other content after a restart or a restore, or on another broker.
"""

from __future__ import annotations

import threading

from triplewire.broker.model import GraphName
from triplewire.broker.model.writes import create_version_name
from triplewire.broker.rights import GraphSet, graph_name_for_rights

MAX_VERSIONS = 1000


class GraphVersion:
    """The content of some graphs between two writes. It is used like a `DigestReading`, with its name as `digest`."""

    def __init__(self) -> None:
        self.digest = create_version_name()
        self.has_ended = False

    def is_current(self) -> bool:
        """Return whether the graphs still have this content. Any thread may call this."""
        return not self.has_ended


class GraphVersions:
    """The current versions of a dataset's graphs. Any thread may use them."""

    def __init__(self) -> None:
        self._versions: dict[GraphSet, GraphVersion] = {}  # oldest first
        self._lock = threading.Lock()

    def __bool__(self) -> bool:
        return bool(self._versions)

    def find(self, graphs: GraphSet) -> GraphVersion | None:
        """Return the current version of `graphs`, or None if no reader has asked for one since their last write."""
        return self._versions.get(graphs)

    def start(self, graphs: GraphSet) -> GraphVersion:
        """Return the current version of `graphs`, which may be new. No write may be in progress."""
        with self._lock:
            version = self._versions.setdefault(graphs, GraphVersion())
            if len(self._versions) > MAX_VERSIONS:
                self._versions.pop(next(iter(self._versions))).has_ended = True
            return version

    def end(self, changed_graphs: set[GraphName]) -> None:
        """End the versions that include any of the graphs that are about to be written."""
        if not changed_graphs:
            return
        names = set(map(graph_name_for_rights, changed_graphs))
        with self._lock:
            for graphs in list(self._versions):
                if graphs is None or not graphs.isdisjoint(names):
                    self._versions.pop(graphs).has_ended = True
