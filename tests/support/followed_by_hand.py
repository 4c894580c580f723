"""Helpers that drive a stream consumer's flow with scripted server responses and a manual clock."""

from __future__ import annotations

import random
from datetime import UTC, datetime

from triplewire.broker.wire.items import encode_item
from triplewire.clients.protocol.flows import Reply
from triplewire.clients.streams.following import Following, Told
from triplewire.clients.streams.settings import StreamSettings

URL = "http://host/events/stream"
TRACKER = "http://tracker/consume/events/compressed"
ONE, TWO = "http://one/events/compressed", "http://two/events/compressed"
OK = Reply(200)
KNOWN = Reply(200, {"triplewire-overlap": "10.000"})
AGAIN = (("last-seen", "e58"), ("overlap", "10"))  # query for an immediate reconnection to the same relay
EARLIER = (*AGAIN, ("away", "2"))  # query for a reconnection to another relay


def following(told=None, settings=None, **options):
    """Create a consumer flow that reads from a single server."""
    return Following(
        [URL], settings or StreamSettings(), told=told or Told(), rng=random.Random(1), **options
    )


def wire(*items):
    """Serialize items in their wire format."""
    return b"".join(map(encode_item, items))


class ManualFlowClock:
    """Manual clock that starts at 1000 seconds."""

    def __init__(self):
        self.now = 1000.0

    def __call__(self):
        return self.now


def sent_to(url, node=""):
    """Build a tracker response that directs the consumer to a relay."""
    return Reply(307, {"location": url, **({"triplewire-node": node} if node else {})})


def tracked(*others, told=None, settings=None, url=TRACKER, **options):
    """Create a consumer flow that uses a tracker, and return the flow with its clock."""
    clock = options.pop("clock", None) or ManualFlowClock()
    settings = settings or StreamSettings()
    made = Following(
        [url, *others],
        settings,
        told=told or Told(),
        rng=random.Random(1),
        clock=clock,
        wall_clock=lambda: clock.now + 1e9,
        **options,
    )
    return made, clock


def stamp(clock, ahead_s=0.0):
    """Return the Timestamp header of an item published now, by a publisher whose clock is `ahead_s` ahead."""
    return datetime.fromtimestamp(clock.now + 1e9 + ahead_s, UTC).isoformat(timespec="milliseconds")


def followed_for(seconds, flow, clock, item, node=""):
    """Feed the flow one item per second from a relay without delay, leaving the flow at its next read."""
    step = next(flow)
    assert step.url == TRACKER
    step = flow.send(sent_to(ONE, node))
    assert step.url == ONE
    flow.send(OK)
    for number in range(1, seconds + 1):
        clock.now += 1.0
        made = item(number, timestamp=stamp(clock))
        assert flow.send(wire(made)) == (made,)
        flow.send(None)
    return step
