"""Wakes the core when time alone may have changed an answer."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

from triplewire.broker.model import Tick, Updated

# The clock may be set, and a machine may sleep: so it is looked at again at least so often.
_LONGEST_S = 1.0
_SET_BACK_NS = 5 * 10**9  # by less it is just being adjusted, and moments wait until it has caught up


class Alarm:
    """Lives on the event loop."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        next_tick: Callable[[], int | None],
        enqueue: Callable[[Tick], asyncio.Future[Updated | None]],
        clock: Callable[[], int] = time.time_ns,
    ) -> None:
        """`next_tick` tells the next moment, in ns since 1970; at that a Tick is enqueued."""
        self._loop = loop
        self._next_tick = next_tick
        self._enqueue = enqueue
        self._clock = clock
        self._set_for: int | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._rings = self._is_stopped = False
        self._latest = 0  # what the clock has told

    def set(self) -> None:
        """The core may have another moment to wait for."""
        if not self._rings and self._next_tick() != self._set_for:
            self._look()

    def stop(self) -> None:
        """Nobody is to be woken any more."""
        self._rings = self._is_stopped = True
        if self._timer is not None:
            self._timer.cancel()

    def _look(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        moment = self._set_for = self._next_tick()
        now = self._clock()
        set_back = now < self._latest - _SET_BACK_NS
        self._latest = now if set_back else max(now, self._latest)
        if set_back or (moment is not None and moment <= now):
            self._ring(Tick(set_back))
            return
        # Also where there is no moment: what has passed is to come again when the clock is set back
        wait_s = _LONGEST_S if moment is None else min((moment - now) / 1e9, _LONGEST_S)
        self._timer = self._loop.call_later(wait_s, self._look)

    def _ring(self, tick: Tick) -> None:
        self._rings = True
        began = self._loop.time()
        self._enqueue(tick).add_done_callback(lambda _: self._rest(self._loop.time() - began))

    def _rest(self, took_s: float) -> None:
        """The core has other work, too: half of its time at least."""
        if not self._is_stopped:
            self._timer = self._loop.call_later(min(took_s, _LONGEST_S), self._go_on)

    def _go_on(self) -> None:
        self._rings = False
        self._look()
