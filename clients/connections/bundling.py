"""Decides which queued updates travel in one request (`broker/wire/bundles.py`). This module does no I/O.

An update travels alone until a receipt has shown that the server is a broker that recognizes retries, and again after
each failure. So the rules of `clients/protocol/delivery.py` only ever judge the response to a single update.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterable, Sequence
from typing import Any

from triplewire.broker.wire.bundles import BUNDLE_MEDIA_TYPE, MAX_BUNDLE_UPDATES, encode_bundle
from triplewire.clients.protocol.delivery import UpdateDeliveryOutcome, read_confirmation
from triplewire.clients.protocol.failures import classify_status
from triplewire.clients.protocol.flows import HttpReply, HttpRequestAction, UpdateReceipt

from .queued_update import QueuedUpdate, get_update_text

_MAX_BUNDLE_CHARS = 200_000
_PAUSE_AFTER_REFUSAL_S = 60.0
# After a bundle has ended early, the next one has at most this many times as many updates as were answered.
_GROWTH_FACTOR = 4


class UpdateBundler:
    """The size of a sender's next bundle, and the responses from its last bundle that it has not handled yet."""

    def __init__(self) -> None:
        self._capable_url: str | None = None
        self._paused_until = 0.0
        self._max_count = MAX_BUNDLE_UPDATES
        self._replies_by_number: dict[int, UpdateReceipt | HttpReply] = {}

    def record_attempt(self, url: str, verdict: UpdateDeliveryOutcome, outcome: UpdateReceipt | Exception) -> None:
        """Note how the last attempt at an update has ended. A refusal says nothing about the other updates."""
        if verdict is not UpdateDeliveryOutcome.REFUSED:
            has_counts = isinstance(outcome, UpdateReceipt) and outcome.counts is not None
            self._capable_url = url if has_counts else None

    def recognizes_retries(self, url: str) -> bool:
        """Return whether the last attempt has shown that a broker which recognizes retries answers at `url`."""
        return url == self._capable_url

    def choose_bundle(self, oldest: QueuedUpdate, queue: Iterable[QueuedUpdate]) -> list[QueuedUpdate]:
        """Return the updates at the start of `queue` that can share a request with the oldest one."""
        url = oldest.update.url
        if not self.recognizes_retries(url) or time.monotonic() < self._paused_until:
            return [oldest]
        bundle: list[QueuedUpdate] = []
        char_count = 0
        for queued in queue:
            char_count += len(get_update_text(queued.update.operation))
            if queued.update.url != url or char_count > _MAX_BUNDLE_CHARS or len(bundle) == self._max_count:
                break
            bundle.append(queued)
        # The oldest update may exceed the size limit by itself.
        return bundle or [oldest]

    def split_response(self, bundle: Sequence[QueuedUpdate], reply: HttpReply) -> None:
        """Store the response to each update that has an outcome."""
        replies = _parse_outcomes(reply)
        if replies:
            numbers = (queued.sequence_number for queued in bundle)
            # A bundle that has ended early has fewer replies. The other updates are sent again.
            self._replies_by_number = dict(zip(numbers, replies, strict=False))
            self._max_count = MAX_BUNDLE_UPDATES
            if len(replies) < len(bundle):
                self._max_count = min(_GROWTH_FACTOR * len(replies), MAX_BUNDLE_UPDATES)
            return
        self._capable_url = None
        is_refused = reply.status >= 400 and not classify_status(reply.status).is_temporary
        if is_refused and reply.status != 401:  # an older broker, or a proxy's rule
            self._paused_until = time.monotonic() + _PAUSE_AFTER_REFUSAL_S

    def pop_reply(self, queued: QueuedUpdate) -> UpdateReceipt | HttpReply | None:
        """Remove and return the confirmation or the other response that an update has received in a bundle, if any."""
        return self._replies_by_number.pop(queued.sequence_number, None)


def build_bundle_request(url: str, bundle: Sequence[QueuedUpdate]) -> HttpRequestAction:
    """Build the HTTP request for several updates."""
    body = encode_bundle(queued.update.operation for queued in bundle)
    headers = {"content-type": BUNDLE_MEDIA_TYPE, "prefer": "receipt"}
    return HttpRequestAction("POST", url, (), headers, body, is_query_or_update=True)


def _parse_outcomes(reply: HttpReply) -> list[UpdateReceipt | HttpReply]:
    try:
        outcomes = json.loads(reply.body)["outcomes"] if reply.status == 200 else []
        return [_parse_outcome(item) for item in outcomes]
    except (ValueError, KeyError, TypeError, AttributeError, OverflowError, RecursionError):
        return []


def _parse_outcome(document: dict[str, Any]) -> UpdateReceipt | HttpReply:
    status = int(document.get("status_code", 200))
    return read_confirmation(status, document) or HttpReply(status, body=json.dumps(document).encode())
