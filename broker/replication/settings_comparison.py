"""The comparison of a broker's rules, shapes, triggers, retention and connectors with those of the writer on Kafka.

A broker that takes over as the writer applies its own settings at once, so the health report must show a difference
before then. The writer publishes a digest of each section in the shared state, together with its own URL. Until a new
writer has done so, the other brokers ignore the stored digests.
"""

from __future__ import annotations

import contextlib
import json
import logging
from collections.abc import AsyncIterator, Callable, Mapping

from triplewire.broker.errors import BrokerError
from triplewire.broker.model.shared_state import SharedState, StateChanges
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.broker.values.listings import shorten_listing

from .replica import KafkaReplica

log = logging.getLogger("triplewire.broker.replication")

_NAMESPACE = "settings"
_KEY = "digests"
_PUBLISH_INTERVAL_S = 0.25
_MAX_LISTED_SECTIONS = 20


class SettingsComparison:
    """One broker's part in the comparison. `get_digests` returns the digests of the sections that it has in force."""

    def __init__(self, replica: KafkaReplica, state: SharedState, get_digests: Callable[[], Mapping[str, str]]) -> None:
        self._replica = replica
        self._state = state
        self._get_digests = get_digests
        self._publisher_url = ""
        self._published_digests: Mapping[str, str] = {}

    @contextlib.asynccontextmanager
    async def running(self, supervisor: Supervisor) -> AsyncIterator[None]:
        """Follow the writer's digests while the block runs, and publish this broker's whenever it is the writer."""
        self._state.watch(_NAMESPACE, self._receive_changes)
        async with supervisor.repeating("publishing the settings", _PUBLISH_INTERVAL_S, self._publish_if_writer):
            yield

    def describe_problem(self) -> str:
        """Name the sections in which this broker differs from the writer, or return an empty string."""
        # Until the election has a result, the last writer is the best guess.
        is_current = self._replica.election.writer_url in {"", self._publisher_url}
        if self._replica.writer_role.is_writer or not is_current or not (differences := self._list_differences()):
            return ""
        return (
            f"these sections differ from those of the writer {self._publisher_url}, and would apply after a takeover: "
            f"{differences}"
        )

    def _list_differences(self) -> str:
        if not self._publisher_url:
            return ""
        own, published = self._get_digests(), self._published_digests
        names = [
            name + (" (missing here)" if name not in own else " (only here)" if name not in published else "")
            for name in sorted(own.keys() | published.keys())
            if own.get(name) != published.get(name)
        ]
        return ", ".join(shorten_listing(names, _MAX_LISTED_SECTIONS))

    def _receive_changes(self, changes: StateChanges) -> None:
        if _KEY in changes:
            entry = json.loads(changes[_KEY] or "{}")
            self._publisher_url = entry.get("writer", "")
            self._published_digests = entry.get("sections", {})

    async def _publish_if_writer(self) -> None:
        if self._replica.writer_role.is_writer:
            with contextlib.suppress(BrokerError):  # the term has ended
                await self._publish_if_changed()

    async def _publish_if_changed(self) -> None:
        own_url, digests = self._replica.election.own_url, self._get_digests()
        if (self._publisher_url, self._published_digests) == (own_url, digests):
            return
        if self._publisher_url != own_url and (differences := self._list_differences()):
            log.warning("this broker has taken over with other settings than %s: %s", self._publisher_url, differences)
        session = self._state.open_session(_NAMESPACE)
        session.put({_KEY: json.dumps({"writer": own_url, "sections": digests})})
        await session.flush()
