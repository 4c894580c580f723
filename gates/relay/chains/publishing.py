"""A node's own chain in one stream: locally published events are numbered, batched and signed.

After a pause, events are sent at once. Events that arrive within `relay.parcel_s` of a batch share the next
batch, up to
`relay.parcel_bytes`. So a burst needs few signatures, and a lone event is not delayed.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import EngineError
from triplewire.broker.wire.items import Item, encode_item
from triplewire.gates.relay.protocol.parcels import LIMITS, Parcel, chain_name, prove, seal
from triplewire.gates.relay.protocol.tickets import encoded

from .counts import NodeCounts

log = logging.getLogger("triplewire.gates.relay")


class PublishingChain:
    """This node's own chain in a stream, which signs events with a new key and passes each batch to `send_batch`.

    Attributes:
        public_key: The chain's Ed25519 public key, in base64url.
        key_proof: Proof for the tracker that this node holds the private key, in base64url.
        certificate_token: The newest certificate; empty until the tracker has issued one.
        certificate_expires: Unix time at which that certificate expires.
    """

    def __init__(
        self,
        stream: str,
        node: str,
        config: RelayConfig,
        counters: NodeCounts,
        send_batch: Callable[[Parcel], None],
    ) -> None:
        self._private_key = Ed25519PrivateKey.generate()
        raw_public_key = self._private_key.public_key().public_bytes_raw()
        self.key = encoded(raw_public_key)
        self.name = chain_name(stream, node, raw_public_key)
        self.proof = encoded(prove(stream, node, self._private_key))
        self.token = ""
        self.expires = 0.0
        self._config = config
        self._counters = counters
        self._send = send_batch
        self._loop = asyncio.get_running_loop()
        self._next = 1
        self._pending_events: list[Item] = []
        self._bytes = 0
        self._left: asyncio.Future[None] | None = None  # resolved when the pending events are sent
        self._last_sent_at = 0.0
        self._flush_timer: asyncio.TimerHandle | None = None

    def append(self, events: Sequence[Item]) -> list[asyncio.Future[None]]:
        """Queue events for the next batches, and return futures that resolve when those batches have been sent."""
        sent_futures: list[asyncio.Future[None]] = []
        for event in events:
            size = len(encode_item(event))
            if self._pending_events and self._bytes + size > self._config.parcel_bytes:
                self.flush()
            self._pending_events.append(event)
            self._bytes += size
            if self._left is None:
                self._left = self._loop.create_future()
            if not sent_futures or sent_futures[-1] is not self._left:
                sent_futures.append(self._left)
            if len(self._pending_events) >= LIMITS.items:
                self.flush()
        if self._pending_events and self._flush_timer is None:
            wait_s = self._last_sent_at + self._config.parcel_s - self._loop.time()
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
        events, sent = self._pending_events, self._left
        if not events or sent is None:
            return
        self._pending_events, self._bytes, self._left = [], 0, None
        self._last_sent_at = self._loop.time()
        try:
            batch = seal(self.name, self._next, events, self._private_key)
        except ValueError as error:  # An event exceeds the maximum size for publishing.
            sent.set_exception(EngineError(f"cannot send {len(events)} events: {error}"))
            sent.exception()  # Mark it as retrieved, because the publisher may have stopped waiting.
            return
        self._next = batch.last + 1
        self._counters.published += 1
        self._counters.published_items += batch.count
        try:
            self._send(batch)
        except Exception as error:
            log.exception("failed to send %d events", len(events))
            sent.set_exception(EngineError(f"failed to send {len(events)} events: {error!r:.200}"))
            sent.exception()
        else:
            sent.set_result(None)


async def all_left(sent_futures: Sequence[asyncio.Future[None]]) -> None:
    """Wait for the futures from `PublishingChain.append`. Cancellation does not affect other callers that wait.

    Raises:
        BrokerError: A batch could not be sent.
    """
    for sent in sent_futures:
        await asyncio.shield(sent)
