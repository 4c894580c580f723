"""The clock by which a server measures the age of everything that it deletes.

Theory of operation. A system clock that is suddenly a year ahead looks exactly like a machine that was off for a year.
The server can tell the two apart only by waiting, because a wrong clock is corrected in time. So the server keeps an
*expected time*, which advances with its running time and is saved across restarts.

While the system clock is within `MIN_STEP_S` of the expected time, the expected time follows the system clock. A larger
difference is a *step*. The server accepts a step after it has run for a tenth of the step's size, but at most
`_MAX_WAIT_S`, or at once if the operator has confirmed the date. It forgets the step as soon as the system clock
returns. Until then, ages are measured by the earlier of the two times, so a step forward *holds* deletions.

A step back has to wait too. Otherwise its correction would be a step forward, and hold deletions for no reason.
"""

from __future__ import annotations

import json
import logging
import math
import threading
import time
from collections.abc import Callable
from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from typing import NamedTuple

from .clock import seconds_since_boot
from .files import write_atomically

log = logging.getLogger("triplewire.broker.clock")

CLOCK_FILE_NAME = "clock.json"
# A smaller difference is an adjustment or a restart.
MIN_STEP_S = 15 * 60.0
# Well below `MIN_STEP_S`, so that a restart after a crash is no step.
SAVE_INTERVAL_S = 5 * 60.0
_WAIT_PER_STEP = 0.1
_MAX_WAIT_S = 14 * 86_400.0
# A machine that was off for a night or a weekend has no problem, although its deletions wait too.
_MAX_UNREPORTED_STEP_S = 3 * 86_400.0
# A date lasts this long before and after its noon in UTC, in one time zone or another.
_DATE_RADIUS_S = 26 * 3600.0
_NS_PER_SECOND = 10**9
_save_lock = threading.Lock()


class ClockState(NamedTuple):
    """The state of a `DeletionClock`, in seconds.

    Attributes:
        expected_s: The expected time, since 1970.
        step_s: How far the system clock is ahead of the expected time. A step back is negative, and no step is 0.
        wait_s: The running time that remains until the step is accepted.
        reached_s: The system time that triggers and outputs have reached (`server/catch_up.py`), or 0 if it is unknown.
    """

    expected_s: float
    step_s: float = 0.0
    wait_s: float = 0.0
    reached_s: float = 0.0

    def encode(self) -> str:
        """Return the state as JSON."""
        return json.dumps(self._asdict())

    @classmethod
    def decode(cls, text: str | bytes) -> ClockState:
        """Parse the result of `encode`. Raise `ValueError` if it is invalid."""
        try:
            fields = {"reached_s": 0, **json.loads(text)}
            state = cls(*(float(fields[name]) for name in cls._fields))
        except (KeyError, TypeError, OverflowError) as error:
            raise ValueError(f"expected the numbers {', '.join(cls._fields)}") from error
        if not all(map(math.isfinite, state)):
            raise ValueError("a number is not finite")
        return state


class DeletionClock:
    """The system clock, without the steps forward that may still be corrected. Any thread may call its methods.

    Args:
        confirmed_date: An ISO date or an empty string. A system clock that shows this date is accepted at once.
        wall_clock: Returns the system time, in nanoseconds since 1970.
        monotonic_clock: Returns the running time in seconds.

    Attributes:
        reached_s: A part of the state that the clock only carries, so that it is saved with the rest.
        resumed_from_s: The system time of the state from which the clock has resumed, or 0.
    """

    def __init__(
        self,
        confirmed_date: str = "",
        wall_clock: Callable[[], int] = time.time_ns,
        monotonic_clock: Callable[[], float] = seconds_since_boot,
    ) -> None:
        self.wall_clock = wall_clock
        self._monotonic_clock = monotonic_clock
        self._confirmed_noon_s = math.inf
        if confirmed_date:
            self._confirmed_noon_s = (date.fromisoformat(confirmed_date) - date(1970, 1, 1)).days * 86_400 + 43_200
        self.reached_s = self.resumed_from_s = 0.0
        self._lock = threading.Lock()
        self._state = ClockState(wall_clock() / _NS_PER_SECOND)
        self._updated_at = monotonic_clock()

    def resume(self, state: ClockState) -> None:
        """Continue from an earlier run, or from the time at which the stored data was last written."""
        with self._lock:
            self._state = state
            self.reached_s = state.reached_s
            self.resumed_from_s = state.expected_s + state.step_s
            self._updated_at = self._monotonic_clock()

    def read_state(self) -> ClockState:
        """Return the current state."""
        return self._update()[1]._replace(reached_s=self.reached_s)

    def read_ns(self) -> int:
        """Return the time by which ages are measured, in nanoseconds since 1970."""
        wall_ns, state = self._update()
        return int(state.expected_s * _NS_PER_SECOND) if state.step_s > 0 else wall_ns

    def read_s(self) -> float:
        """Return the time by which ages are measured, in seconds since 1970."""
        return self.read_ns() / _NS_PER_SECOND

    def read_latest_s(self) -> float:
        """Return the later of the system time and the expected time. A time after that is in the future by both."""
        state = self.read_state()
        return state.expected_s + max(state.step_s, 0.0)

    def convert_deadline_ns(self, deadline_ns: int) -> int:
        """Return the system time at which `read_ns` will reach `deadline_ns`, unless the system clock is set."""
        wall_ns, state = self._update()
        if state.step_s <= 0:
            return deadline_ns
        accepted_at_ns = wall_ns + int(state.wait_s * _NS_PER_SECOND)
        return min(deadline_ns + int(state.step_s * _NS_PER_SECOND), max(deadline_ns, accepted_at_ns))

    def health(self) -> dict[str, int]:
        """Return the section `deletions` of the health report."""
        state = self.read_state()
        is_held = state.step_s > 0
        return {"behind_s": round(state.step_s) * is_held, "held_for_s": math.ceil(state.wait_s) * is_held}

    def describe_hold(self) -> str:
        """Say why and until when deletions are held. Return an empty string unless the step is unusually large."""
        state = self.read_state()
        if state.step_s <= _MAX_UNREPORTED_STEP_S:
            return ""
        now_s = state.expected_s + state.step_s
        return (
            f"the clock is {timedelta(seconds=round(state.step_s))} ahead of the server's running time, so whatever "
            f"would expire in that period is kept until {_format_time(now_s + state.wait_s)}. Correct the clock if it "
            f'is wrong. If it is right, wait, or restart with store.confirmed_date = "{_format_time(now_s)[:10]}"'
        )

    def _update(self) -> tuple[int, ClockState]:
        """Advance the state, and return it with the system time."""
        with self._lock:
            wall_ns, now = self.wall_clock(), self._monotonic_clock()
            wall_s, elapsed_s, previous = wall_ns / _NS_PER_SECOND, now - self._updated_at, self._state
            expected_s = previous.expected_s + elapsed_s
            step_s = wall_s - expected_s
            # A further step adds its own wait, so that it does not profit from the time that the first has waited.
            added_wait_s = abs(step_s - previous.step_s) * _WAIT_PER_STEP
            wait_s = min(max(previous.wait_s - elapsed_s, 0) + added_wait_s, abs(step_s) * _WAIT_PER_STEP, _MAX_WAIT_S)
            is_confirmed = abs(wall_s - self._confirmed_noon_s) <= _DATE_RADIUS_S
            # Less than a second is only the jitter between the readings of the two clocks.
            is_accepted = abs(step_s) <= MIN_STEP_S or wait_s < 1 or is_confirmed
            self._state = ClockState(wall_s) if is_accepted else ClockState(expected_s, step_s, wait_s)
            self._updated_at = now
            return wall_ns, self._state


def _format_time(time_s: float) -> str:
    return datetime.fromtimestamp(time_s, UTC).isoformat(timespec="seconds")


def load_clock_state(directory: Path) -> ClockState | None:
    """Return the state that is saved in a directory, or None if there is no valid one."""
    path = directory / CLOCK_FILE_NAME
    try:
        return ClockState.decode(path.read_bytes())
    except FileNotFoundError:
        return None
    except (OSError, ValueError) as error:
        log.warning("ignoring %s: %s", path, error)
        return None


def save_clock_state(directory: Path, clock: DeletionClock) -> None:
    """Save a clock's state in a directory. A failure is only logged, because an older state deletes less."""
    path = directory / CLOCK_FILE_NAME
    try:
        with _save_lock:
            write_atomically(path, clock.read_state().encode().encode())
    except OSError as error:
        log.warning("cannot write %s: %s", path, error.strerror)
