"""Health of the broker: which components are failing, since when, and why.

`/health`, the log and the alert rules (through `/metrics`) use the same facts. The components are polled each time,
so no component has to report its own recovery.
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

# The components that can fail. Each is a value of the metric's label, and is exported from the start.
HEALTH_COMPONENTS = (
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
# Only restarting the process recovers from a failure of this component.
_FATAL_COMPONENT = "core"


@dataclass(frozen=True, slots=True)
class ComponentFailure:
    """Failure of one of `HEALTH_COMPONENTS`. `since` is in seconds since the epoch."""

    since: float
    reason: str


class HealthMonitor:
    """Tracker of which components are failing and since when. Not thread-safe."""

    def __init__(self, poll_failures: Callable[[], Mapping[str, str]]) -> None:
        """Create a monitor. `poll_failures` returns the reason for each component that is failing now."""
        self._poll_failures = poll_failures
        self._problems: dict[str, ComponentFailure] = {}

    def problems(self) -> dict[str, ComponentFailure]:
        """Poll and return the current failures, and log new failures and recoveries."""
        previous, now = self._problems, time.time()
        reasons = self._poll_failures()
        assert reasons.keys() <= set(HEALTH_COMPONENTS), reasons
        self._problems = {
            component: ComponentFailure(
                previous[component].since if component in previous else now, reasons[component]
            )
            for component in HEALTH_COMPONENTS
            if component in reasons
        }
        for component in self._problems.keys() - previous.keys():
            log.error("%s: %s", component, reasons[component])
        for component in previous.keys() - self._problems.keys():
            log.warning("%s: recovered after %.0f s", component, now - previous[component].since)
        return self._problems

    def report(self) -> dict[str, Any]:
        """Return the overall `status` and the current `problems`, as they appear in `/health`."""
        problems = self.problems()
        return {
            "status": "stuck" if _FATAL_COMPONENT in problems else "degraded" if problems else "ok",
            "problems": {
                component: {
                    "since": datetime.fromtimestamp(problem.since, UTC).isoformat(timespec="seconds"),
                    "reason": problem.reason,
                }
                for component, problem in problems.items()
            },
        }


def check_file_descriptors() -> str:
    """Return an error message if the process cannot open files or accept connections, or else an empty string."""
    try:
        os.close(os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC))
    except OSError as error:
        return f"no file can be opened, and no connection accepted: {error.strerror}"
    return ""
