"""A queue for control messages whose tokens are signed with a tracker key that this node does not know yet.

A JOIN or certificate means nothing until its signature is verified, and later messages about a chain depend
on its certificate. So all later control messages of the same link wait too, in order.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from triplewire.broker.telemetry.logs import FAILED_REQUEST_LOG_EXTRA
from triplewire.gates.relay.protocol.messages import LinkMessage

from .link import RelayLink

log = logging.getLogger("triplewire.gates.relay")

_MAX_QUEUED_MESSAGES: Final = 1_000  # for all links together


class UnverifiedMessageQueue:
    """Holds messages until `refresh_keys` has fetched the trackers' keys, and then passes each to `handle_message`."""

    def __init__(
        self,
        refresh_keys: Callable[[], Awaitable[None]],
        handle_message: Callable[[RelayLink, LinkMessage], None],
    ) -> None:
        self._refresh_keys = refresh_keys
        self._handle_message = handle_message
        self._queue: list[tuple[RelayLink, LinkMessage]] = []
        self._key_refresh_task: asyncio.Task[None] | None = None

    def __len__(self) -> int:
        return len(self._queue)

    def has_messages_from(self, link: RelayLink) -> bool:
        """Return whether any message from `link` is queued."""
        return any(queued_link is link for queued_link, _ in self._queue)

    def put(self, link: RelayLink, message: LinkMessage) -> None:
        """Queue a message until the keys are refreshed.

        If the queue is full, abort the link; the peer resends later.
        """
        if len(self._queue) >= _MAX_QUEUED_MESSAGES:
            log.info(
                "too many messages await unknown tracker keys; aborting the link to %s",
                link.peer_id,
                extra=FAILED_REQUEST_LOG_EXTRA,
            )
            link.abort()
            return
        self._queue.append((link, message))
        if self._key_refresh_task is None:
            self._key_refresh_task = asyncio.create_task(self._refresh_keys_and_replay_messages())

    async def _refresh_keys_and_replay_messages(self) -> None:
        try:
            await self._refresh_keys()
        except Exception:  # Tokens whose keys stay unknown are refused.
            log.exception("cannot fetch the trackers' keys")
        self._key_refresh_task = None
        messages = self._queue
        self._queue = []
        for link, message in messages:
            link.run_or_close_on_error(partial(self._handle_message, link, message))

    async def close(self) -> None:
        """Discard the queued messages, and cancel the key refresh."""
        self._queue.clear()
        if self._key_refresh_task is not None:
            self._key_refresh_task.cancel()
            await asyncio.gather(self._key_refresh_task, return_exceptions=True)
