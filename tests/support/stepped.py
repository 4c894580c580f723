"""Manually stepped event loop and stream helpers, so that tests of batching windows never sleep."""

from __future__ import annotations

import heapq
from itertools import count

from triplewire.broker.config import StreamConfig
from triplewire.broker.wire.items import Item
from triplewire.gates.stream.replay.buffer import ReplayBuffer
from triplewire.gates.stream.requests import ReplayParameters
from triplewire.gates.stream.stream import Stream

SINCE_1970 = 1_767_225_600.0  # 2026-01-01T00:00:00Z
_MAX_STEPS_TO_SETTLE = 100_000


class Handle:
    """Scheduled callback, like `asyncio.Handle`."""

    def __init__(self, callback, args):
        self.callback, self.args = callback, args
        self.cancelled = False

    def cancel(self):
        self.cancelled = True


class SteppedLoop:
    """The subset of an event loop that streams use. `step` runs the ready callbacks, and `advance` moves the clock."""

    def __init__(self):
        self.now = 100.0
        self._order = count()
        self._ready = []
        self._timers = []

    def time(self):
        return self.now

    def wall(self):
        """Return the simulated wall-clock time in seconds since the epoch."""
        return SINCE_1970 + self.now - 100.0

    def call_soon(self, callback, *args):
        self._ready.append(Handle(callback, args))
        return self._ready[-1]

    def call_later(self, delay, callback, *args):
        assert delay >= 0
        handle = Handle(callback, args)
        heapq.heappush(self._timers, (self.now + delay, next(self._order), handle))
        return handle

    def step(self):
        """Run the callbacks that are ready now, but not those that they schedule."""
        ready, self._ready = self._ready, []
        while self._timers and self._timers[0][0] <= self.now:
            ready.append(heapq.heappop(self._timers)[2])
        for handle in ready:
            if not handle.cancelled:
                handle.callback(*handle.args)

    def settle(self):
        """Run callbacks until none is ready at the current time, or fail if they never stop.

        A test's timeout does not replace this check: Hypothesis runs the example again, and the timeout fires only
        once.
        """
        for _ in range(_MAX_STEPS_TO_SETTLE):
            if not (self._ready or (self._timers and self._timers[0][0] <= self.now)):
                return
            self.step()
        raise AssertionError(f"callbacks keep scheduling others at the time {self.now}")

    def advance(self, seconds):
        """Advance the clock, running each callback at its due time."""
        end = self.now + seconds
        self.settle()
        while self._timers and self._timers[0][0] <= end:
            self.now = self._timers[0][0]
            self.settle()
        self.now = end
        self.settle()


def item(event_id, body=b"<a> <b> <c> .", **fields):
    """Build a stream item from an ordinary source."""
    return Item(event_id=event_id, **{"source_id": "src-1", "syntax": "text/turtle", "body": body, **fields})


def ids(batch):
    """Return the event IDs in a batch or a list of entries."""
    return [entry.event.event_id for entry in getattr(batch, "entries", batch)]


class BatchRecorder:
    """Stream listener that records every batch with its arrival time."""

    def __init__(self, stream, loop):
        self.batches, self.now, self.times = [], [], {}
        self.closed = 0
        self._loop = loop
        self.ends = [
            stream.add_batch_listener(self._hear),
            stream.add_event_listener(self.now.append),
            stream.add_close_listener(self._close),
        ]

    def _hear(self, batch):
        self.batches.append(batch)
        for entry in batch.entries:
            self.times[entry.event_number] = self._loop.time()

    def _close(self):
        self.closed += 1

    @property
    def heard(self):
        return [event_id for batch in self.batches for event_id in ids(batch)]

    @property
    def heard_now(self):
        return [event_id for batch in self.now for event_id in ids(batch)]


def stream_of(loop, *, history=None, source_id="stream-1", silence_s=0.0, **settings):
    """Create a stream on the given loop, without heartbeats by default."""
    config = StreamConfig(**settings)
    if history is None:
        history = ReplayBuffer("events", config, loop.wall)
    stream = Stream(config, history, loop, source_id=source_id, idle_before_heartbeat_s=silence_s)
    stream.perf_counter_clock = loop.time
    return stream


def filter_past_events(view, loop):
    """Make a filtered view search the whole history of its stream, and return the view."""
    view.start_replay(ReplayParameters("unknown", None))
    loop.settle()
    return view


def join(feed, last_seen, limit):
    """Return the backlog for a new consumer of batches, and the entry number after which it continues."""
    position = max(
        feed.last_sent_event_number,
        (last_seen is not None and feed.history.find_last_seen_event_number(last_seen)) or 0,
    )
    return feed.history.select_events_to_replay(last_seen, limit, up_to=feed.last_sent_event_number), position


def join_now(feed, last_seen, limit):
    """Return the backlog, including the open window, and the position for a consumer that uses `add_event_listener`."""
    return feed.history.select_events_to_replay(last_seen, limit), feed.history.last_event_number
