"""The wrappers around every gate that accepts writes."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from triplewire.broker.config import TracingConfig
from triplewire.broker.errors import ConfigError
from triplewire.broker.replication.peer_gate import PeerGate
from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.gates.http.router import HttpPathHandler, TracedGate

if TYPE_CHECKING:
    from triplewire.broker.telemetry.trace_export import Tracer


class GateWrappers:
    """The owner of a broker's tracer. `store` is None for a remote one."""

    def __init__(self, config: TracingConfig, store: EmbeddedStore | None) -> None:
        self._tracer = _create_tracer(config)
        self._store = store

    def wrap_write_gate(self, gate: HttpPathHandler) -> HttpPathHandler:
        """Add tracing to a gate for clients that write, and with a journal the checks for requests of other brokers."""
        if self._store is not None and self._store.last_sequence_number is not None:
            gate = PeerGate(gate, self._store.dataset, serves_clients=True)
        return self.add_tracing(gate)

    def wrap_peer_gate(self, gate: HttpPathHandler) -> PeerGate:
        """Add the checks and headers of a gate that only other brokers use. The store must be embedded."""
        assert self._store is not None
        return PeerGate(gate, self._store.dataset)

    def add_tracing(self, gate: HttpPathHandler) -> HttpPathHandler:
        """Trace the requests of a gate, if tracing is on."""
        return gate if self._tracer is None else TracedGate(gate, self._tracer)

    async def close(self) -> None:
        """Export the remaining traces."""
        if self._tracer is not None:
            await asyncio.to_thread(self._tracer.close)


def _create_tracer(config: TracingConfig) -> Tracer | None:
    if not config.endpoint:
        return None
    try:
        from triplewire.broker.telemetry.trace_export import Tracer
    except ModuleNotFoundError as error:
        raise ConfigError(describe_missing_extra("tracing.endpoint", "tracing")) from error
    return Tracer(config)
