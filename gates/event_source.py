"""Temporary refusals of a browser's EventSource, which gives up for good after any status but 200 (HTML, 9.2.3)."""

from __future__ import annotations

import random
from collections.abc import Mapping

from triplewire.broker.errors import BrokerError, EndpointTimedOut, EndpointUnavailable, WaitTimedOut
from triplewire.broker.wire.media import names_media_type

EVENT_STREAM_MEDIA_TYPE = "text/event-stream"
_RETRY_DELAYS_MS = range(2000, 6000)


def should_event_source_retry(error: BrokerError, method: str, headers: Mapping[str, str]) -> bool:
    """Return whether a request seems to come from a browser's EventSource, and may succeed later.

    Browsers send Sec-Fetch-Mode only to secure origins, but always have their traditional User-Agent. An EventSource
    bypasses the cache, which tells it from a script that calls `fetch` and can handle a status.
    """
    if isinstance(error, EndpointTimedOut):  # a forgotten tab would repeat the slow query forever
        return False
    is_temporary = error.status in {429, 503} or isinstance(error, EndpointUnavailable | WaitTimedOut)
    if not is_temporary or method != "GET" or "no-cache" not in headers.get("cache-control", ""):
        return False
    is_browser = "sec-fetch-mode" in headers or headers.get("user-agent", "").startswith("Mozilla/")
    return is_browser and names_media_type(headers.get("accept", ""), EVENT_STREAM_MEDIA_TYPE)


def encode_retry_delay() -> bytes:
    """Return a body that makes an EventSource connect again, after a random delay so that not all do so together."""
    return b"retry: %d\n\n" % random.choice(_RETRY_DELAYS_MS)  # noqa: S311 - jitter
