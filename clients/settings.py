"""`ClientSettings`: the timeouts, limits and TLS options of all clients."""

from __future__ import annotations

from dataclasses import dataclass
from random import Random, SystemRandom

from triplewire.broker.runtime.backoff import Backoff

_SYSTEM_RANDOM = SystemRandom()  # each request has a backoff, and seeding a generator for it would be slow


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientSettings:
    """The timeouts, limits and TLS options of a client. Names that end in `_s` are seconds.

    Attributes:
        timeout_s: The time limit for one request, one attempt to connect, or a subscription's initial results. The
            response to an update may take a quarter longer.
        retries: How often to retry a request that the broker was too busy for (429 or 503), or a read after a proxy's
            502 or 504.
        retry_after_max_s: The longest delay that a broker's Retry-After header can impose.
        reconnect: Whether to reopen a lost WebSocket and resume its subscriptions.
        backoff_first_s: The shortest delay between two attempts to connect.
        backoff_factor: The growth of that delay from one attempt to the next.
        backoff_longest_s: The longest delay between two attempts to connect.
        urgency: The priority of writes (RFC 9218). At 5 or more, the broker serves all other requests first.
        check_after_s: How long a response may be missing before the client checks its connections, and how long a
            check may take. A WebSocket is also checked after twice this time without data.
        ping_interval_s: The interval between WebSocket pings that keep the connection open.
        ping_timeout_s: The time limit for their pongs. It is generous because a slow callback delays reading.
        max_message_bytes: The size limit of a WebSocket message. Initial results are one message, however large.
        outbox_bytes: The size limit of all updates that wait for an unavailable broker.
        ca_file: A PEM file of trusted certificate authorities, instead of the system's.
        verify: Whether to verify the server's certificate. Without this, anyone on the network path can read
            and alter the traffic.
    """

    timeout_s: float = 30.0
    retries: int = 3
    retry_after_max_s: float = 30.0
    reconnect: bool = True
    backoff_first_s: float = 0.1
    backoff_factor: float = 2.0
    backoff_longest_s: float = 30.0
    urgency: int | None = None
    check_after_s: float = 5.0
    ping_interval_s: float = 20.0
    ping_timeout_s: float = 120.0
    max_message_bytes: int = 64 * 1024 * 1024
    outbox_bytes: int = 64 * 1024 * 1024
    ca_file: str | None = None
    verify: bool = True


def create_reconnect_backoff(settings: ClientSettings, rng: Random | None = None) -> Backoff:
    """Create the growing delays between attempts to connect, from the `backoff_*` settings."""
    rng = rng or _SYSTEM_RANDOM
    return Backoff(settings.backoff_first_s, settings.backoff_longest_s, factor=settings.backoff_factor, rng=rng)
