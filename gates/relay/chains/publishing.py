"""A node's own chain in one stream: locally published events are numbered, batched and signed.

After a pause, events are sent at once. Events that arrive within `relay.batch_s` of a batch share the next
batch, up to `relay.batch_bytes`. So a burst needs few signatures, and a lone event is not delayed.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import EngineError
from triplewire.broker.wire.items import Item, encode_event
from triplewire.gates.relay.protocol.signed_batches import (
    DEFAULT_BATCH_LIMITS,
    SignedBatch,
    create_key_possession_proof,
    derive_chain_id,
    sign_batch,
)
from triplewire.gates.relay.protocol.tickets import encode_base64url

from .counts import RelayNodeCounters

log = logging.getLogger("triplewire.gates.relay")


class LocalPublisherChain:
    """The sequence of events that this node publishes in a stream, which it numbers, batches and signs.

    Each chain signs with a new key, and passes every batch to `send_batch`.

    Attributes:
        public_key: The chain's Ed25519 public key, in base64url.
        key_possession_proof: Proof for the tracker that this node holds the private key, in base64url.
        certificate_token: The newest certificate; empty until the tracker has issued one.
        certificate_expires_at: Unix time at which that certificate expires.
    """

    def __init__(
        self,
        stream: str,
        node: str,
        config: RelayConfig,
        counters: RelayNodeCounters,
        send_batch: Callable[[SignedBatch], None],
    ) -> None:
        self._private_key = Ed25519PrivateKey.generate()
        raw_public_key = self._private_key.public_key().public_bytes_raw()
        self.public_key = encode_base64url(raw_public_key)
        self.chain_id = derive_chain_id(stream, node, raw_public_key)
        self.key_possession_proof = encode_base64url(create_key_possession_proof(stream, node, self._private_key))
        self.certificate_token = ""
        self.certificate_expires_at = 0.0
        self._config = config
        self._counters = counters
        self._send_batch = send_batch
        self._loop = asyncio.get_running_loop()
        self._next_event_number = 1
        self._pending_events: list[Item] = []
        self._pending_bytes = 0
        # Resolved when the pending events are sent.
        self._pending_events_sent_future: asyncio.Future[None] | None = None
        self._last_sent_at = 0.0
        self._flush_timer: asyncio.TimerHandle | None = None

    def append_events(self, events: Sequence[Item]) -> list[asyncio.Future[None]]:
        """Queue events for the next batches, and return futures that resolve when those batches have been sent."""
        sent_futures: list[asyncio.Future[None]] = []
        for event in events:
            size = len(encode_event(event))
            if self._pending_events and self._pending_bytes + size > self._config.batch_bytes:
                self.flush()
            self._pending_events.append(event)
            self._pending_bytes += size
            if self._pending_events_sent_future is None:
                self._pending_events_sent_future = self._loop.create_future()
            if not sent_futures or sent_futures[-1] is not self._pending_events_sent_future:
                sent_futures.append(self._pending_events_sent_future)
            if len(self._pending_events) >= DEFAULT_BATCH_LIMITS.max_events:
                self.flush()
        if self._pending_events and self._flush_timer is None:
            wait_s = self._last_sent_at + self._config.batch_s - self._loop.time()
            if wait_s <= 0:
                self.flush()
            else:
                self._flush_timer = self._loop.call_later(wait_s, self.flush)
        return sent_futures

    def flush(self) -> None:
        """Sign and send the pending events now."""
        if self._flush_timer is not None:
            self._flush_timer.cancel()
            self._flush_timer = None
        events, sent = self._pending_events, self._pending_events_sent_future
        if not events or sent is None:
            return
        self._pending_events = []
        self._pending_bytes = 0
        self._pending_events_sent_future = None
        self._last_sent_at = self._loop.time()
        try:
            batch = sign_batch(self.chain_id, self._next_event_number, events, self._private_key)
        except ValueError as error:  # An event exceeds the maximum size for publishing.
            sent.set_exception(EngineError(f"cannot send {len(events)} events: {error}"))
            sent.exception()  # Mark it as retrieved, because the publisher may have stopped waiting.
            return
        self._next_event_number = batch.last_event_number + 1
        self._counters.published += 1
        self._counters.published_items += batch.event_count
        try:
            self._send_batch(batch)
        except Exception as error:
            log.exception("failed to send %d events", len(events))
            sent.set_exception(EngineError(f"failed to send {len(events)} events: {error!r:.200}"))
            sent.exception()
        else:
            sent.set_result(None)


async def wait_until_sent(sent_futures: Sequence[asyncio.Future[None]]) -> None:
    """Wait until the batches behind the futures from `LocalPublisherChain.append_events` have been sent.

    Cancellation does not affect other callers that wait.

    Raises:
        BrokerError: A batch could not be sent.
    """
    for sent in sent_futures:
        await asyncio.shield(sent)
