"""Whether a graph with `store_mode = "copy"` equals the results of its stream's query.

The graph is an exact copy if it has received the initial results of a subscription, and each of that subscription's
later changes. A stream cannot ask for the results again. So after a missed event, the stream reports a problem until
the next subscription starts.
"""

from __future__ import annotations

import contextlib
import logging
from pathlib import Path

from triplewire.broker.config import StreamConfig
from triplewire.broker.runtime.files import write_atomically

log = logging.getLogger("triplewire.gates.stream")


class CopyState:
    """A record of the subscription whose results a graph holds.

    A persistent stream saves the graph's IRI and the subscription's ID in the file `path`, separated by a space.
    """

    def __init__(self, config: StreamConfig, path: Path | None = None) -> None:
        self._graph = config.store_graph
        self._path = path
        self._subscription_id = ""  # empty if the copy may differ
        self._expects_results = config.kind == "subscription"  # such a stream gets initial results at each start
        if path is not None:
            with contextlib.suppress(OSError, ValueError):
                graph, subscription_id = path.read_text("utf-8").split(" ", 1)
                if graph == self._graph:
                    self._subscription_id = subscription_id

    @property
    def problem(self) -> str:
        """The reason why the graph may differ from the query's results, or "" if there is none."""
        if self._subscription_id or self._expects_results:
            return ""
        return (
            f"the copy <{self._graph}> lacks the initial results of its query, or a later change; "
            "restart the broker that has the query, so that it sends all results again"
        )

    def record_results(self, event_id: str) -> None:
        """Record that the graph was replaced with the initial results in the event `event_id`."""
        self._set_subscription(_get_subscription_id(event_id))

    def record_change(self, event_id: str) -> None:
        """Record that the change in the event `event_id` was applied to the graph."""
        if _get_subscription_id(event_id) != self._subscription_id:
            self.record_gap()

    def record_gap(self) -> None:
        """Record that an event has not reached the graph."""
        self._set_subscription("")

    def _set_subscription(self, subscription_id: str) -> None:
        self._expects_results = False
        if subscription_id == self._subscription_id:
            return
        self._subscription_id = subscription_id
        if self._path is None:
            return
        try:
            if subscription_id:
                write_atomically(self._path, f"{self._graph} {subscription_id}".encode(), sync=False)
            else:
                self._path.unlink(missing_ok=True)  # which also works on a full disk
        except OSError as error:
            log.warning("cannot write the state of a stream's copy: %s (%s)", error.strerror, self._path)


def _get_subscription_id(event_id: str) -> str:
    return event_id.rpartition("#")[0]
