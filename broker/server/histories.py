"""The histories of a broker, with their gate. A broker without histories does not import this module."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable
from typing import TYPE_CHECKING

from triplewire.broker.config import Config
from triplewire.broker.history.catch_up import RecordSource
from triplewire.broker.history.definition import HistoryDefinition
from triplewire.broker.history.recorder import HistoryRecorder
from triplewire.broker.model import Query
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.gates.history.gate import HistoryGate
from triplewire.spu.analysis.analysis import QueryAnalysis

if TYPE_CHECKING:
    from triplewire.broker.replication.follower import Follower
    from triplewire.broker.replication.replica import KafkaReplica


class BrokerHistories:
    """The recorder and the gate of a broker's histories. Raises `InvalidSetting` if one of them is invalid."""

    def __init__(self, config: Config, store: EmbeddedStore, analyze_query: Callable[[Query], QueryAnalysis]) -> None:
        self._definitions = [
            HistoryDefinition(name, config, analyze_query)
            for name, settings in config.history.items()
            if settings.is_enabled
        ]
        self.recorder = HistoryRecorder(config.store, store)
        self.gate = HistoryGate(lambda: self.recorder.histories, config.scheduler, config.limits)

    @contextlib.asynccontextmanager
    async def record(self, follower: Follower | KafkaReplica | None) -> AsyncIterator[None]:
        """Catch up with the loaded dataset, and record its changes while the block runs.

        Raises:
            InvalidSetting, StoreError: A file does not fit the settings, or cannot be used.
        """
        source = None
        if follower is not None:
            last_record_time_ms = follower.replication_state.last_applied_record_time_ms
            source = RecordSource(follower.read_past_records, last_record_time_ms, is_shared=True)
        with contextlib.closing(self.recorder), contextlib.closing(self.gate):
            for definition in self._definitions:
                await self.recorder.open_history(definition, source)
            yield
