"""Helpers that drive a stream consumer's flow with scripted server responses and a manual clock."""

from __future__ import annotations

import random
from datetime import UTC, datetime

from triplewire.broker.wire.items import encode_event
from triplewire.clients.protocol.flows import HttpReply
from triplewire.clients.streams.following import ConsumerHooks, ConsumerSession
from triplewire.clients.streams.settings import StreamSettings

URL = "http://host/events/stream"
TRACKER = "http://tracker/consume/events/compressed"
ONE, TWO = "http://one/events/compressed", "http://two/events/compressed"
OK = HttpReply(200)
KNOWN = HttpReply(200, {"triplewire-overlap": "10.000"})
AGAIN = (("last-seen", "e58"), ("overlap", "10"))  # query for an immediate reconnection to the same relay
EARLIER = (*AGAIN, ("away", "2"))  # query for a reconnection to another relay


def make_direct_flow(hooks=None, settings=None, **options):
    """Create a consumer flow that reads from a single server."""
    return ConsumerSession(
        [URL], settings or StreamSettings(), hooks=hooks or ConsumerHooks(), rng=random.Random(1), **options
    )


def serialize_items(*items):
    """Serialize items in their wire format."""
    return b"".join(map(encode_event, items))


class ManualFlowClock:
    """Manual clock that starts at 1000 seconds."""

    def __init__(self):
        self.now = 1000.0

    def __call__(self):
        return self.now


def tracker_assignment(url, node=""):
    """Build a tracker response that directs the consumer to a relay."""
    return HttpReply(307, {"location": url, **({"triplewire-node": node} if node else {})})


def make_tracked_flow(*others, hooks=None, settings=None, url=TRACKER, **options):
    """Create a consumer flow that uses a tracker, and return the flow with its clock."""
    clock = options.pop("clock", None) or ManualFlowClock()
    settings = settings or StreamSettings()
    made = ConsumerSession(
        [url, *others],
        settings,
        hooks=hooks or ConsumerHooks(),
        rng=random.Random(1),
        clock=clock,
        wall_clock=lambda: clock.now + 1e9,
        **options,
    )
    return made, clock


def format_timestamp(clock, ahead_s=0.0):
    """Return the Timestamp header of an item published now, by a publisher whose clock is `ahead_s` ahead."""
    return datetime.fromtimestamp(clock.now + 1e9 + ahead_s, UTC).isoformat(timespec="milliseconds")


def consume_for(seconds, flow, clock, item, node=""):
    """Feed the flow one item per second from a relay without delay, leaving the flow at its next read."""
    step = next(flow)
    assert step.url == TRACKER
    step = flow.send(tracker_assignment(ONE, node))
    assert step.url == ONE
    flow.send(OK)
    for number in range(1, seconds + 1):
        clock.now += 1.0
        made = item(number, timestamp=format_timestamp(clock))
        assert flow.send(serialize_items(made)) == (made,)
        flow.send(None)
    return step
