"""In-process fake of the carrier that transports stream items between nodes."""

from __future__ import annotations


class InProcessOverlay:
    """Fake network that delivers each node's published items to the sinks of all other nodes, in order."""

    def __init__(self):
        self.nodes = []

    def node(self):
        node = FakeCarrier(self)
        self.nodes.append(node)
        return node


class FakeCarrier:
    """One node's end of an `InProcessOverlay`.

    `ready` raises `refuses`. Each `publish` call raises the next error in `fails`. `there` is the reported
    connection state.
    """

    def __init__(self, overlay=None):
        self.overlay = overlay
        self.sinks = {}
        self.places = {}
        self.consumer_counts = []  # reported consumer counts
        self.carried = []
        self.dropped = []
        self.refuses = None
        self.there = True
        self.fails = []
        self.hold = None  # optional event that `publish` waits for

    def add_stream(self, stream, sink, places=None):
        self.sinks[stream] = sink
        self.places[stream] = places

    async def remove_stream(self, stream):
        self.dropped.append(stream)

    def set_consumer_count(self, stream, followers):
        self.consumer_counts.append((stream, followers))

    async def wait_until_allowed_to_publish(self, _):
        if self.refuses is not None:
            raise self.refuses

    def is_stream_available(self, _):
        return self.there

    async def publish_events(self, stream, items):
        failure = self.fails.pop(0) if self.fails else None
        if failure is None:
            self.carried += items
        if self.hold is not None:
            await self.hold.wait()
        if failure is not None:
            raise failure
        for other in self.overlay.nodes if self.overlay else ():
            if other is not self and stream in other.sinks:
                await other.sinks[stream].accept_events(items, "p")

    def health(self):
        return {}
