"""Whether the broker is well: what does not work now, since when, and why.

`/health`, the log, and the alert rules by way of `/metrics`, go by the same facts.  They are looked at anew each time, so that
nobody has to remember to say that something works again.
"""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

log = logging.getLogger("triplewire.broker.health")

# What can fail: each is a value of the metric's label, and shown from the start.
PARTS = (
    "core",
    "updates",
    "syncing",
    "queries",
    "endpoint",
    "files",
    "flushes",
    "snapshots",
    "renewals",
    "clock",
    "leader",
    "streams",
    "trackers",
    "outputs",
    "inputs",
)
# Where this fails, nothing but the process' end helps.
_STUCK = "core"


@dataclass(frozen=True, slots=True)
class Problem:
    """One of `PARTS` that does not work; `since` is in seconds since 1970."""

    since: float
    reason: str


class Health:
    """Remembers since when; for one thread."""

    def __init__(self, look: Callable[[], Mapping[str, str]]) -> None:
        """`look` says what does not work at this moment, and why."""
        self._look = look
        self._problems: dict[str, Problem] = {}

    def problems(self) -> dict[str, Problem]:
        """What does not work now; what is new, and what works again, is logged."""
        before, now = self._problems, time.time()
        found = self._look()
        assert found.keys() <= set(PARTS), found
        self._problems = {
            part: Problem(before[part].since if part in before else now, found[part])
            for part in PARTS
            if part in found
        }
        for part in self._problems.keys() - before.keys():
            log.error("! %s: %s", part, found[part])
        for part in before.keys() - self._problems.keys():
            log.warning("= %s: well again, after %.0f s", part, now - before[part].since)
        return self._problems

    def told(self) -> dict[str, Any]:
        """The same for operators: a `status`, and the `problems`."""
        problems = self.problems()
        return {
            "status": "stuck" if _STUCK in problems else "degraded" if problems else "ok",
            "problems": {
                part: {
                    "since": datetime.fromtimestamp(problem.since, UTC).isoformat(timespec="seconds"),
                    "reason": problem.reason,
                }
                for part, problem in problems.items()
            },
        }


def files() -> str:
    """Why no file can be opened and no connection taken; empty where they can."""
    try:
        os.close(os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC))
    except OSError as error:
        return f"no file can be opened, and no connection taken: {error.strerror}"
    return ""
