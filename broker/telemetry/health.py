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

# The components that can fail, besides those of the parts. Each is a value of the metric's label.
HEALTH_COMPONENTS = (
    "core",
    "updates",
    "syncing",
    "queries",
    "endpoint",
    "files",
    "storage",
    "disk",
    "memory",
    "flushes",
    "snapshots",
    "renewals",
    "rewrites",
    "clock",
    "deletions",
    "certificate",
    "reload",
    "settings",
    "leader",
    "streams",
    "trackers",
    "tasks",
    "monitoring",
    "geometries",
)
# Only restarting the process recovers from a failure of this component.
_COMPONENT_REQUIRING_RESTART = "core"


@dataclass(frozen=True, slots=True)
class ComponentFailure:
    """The reason why a component of the broker is failing, and since when, in seconds since the epoch."""

    failing_since: float
    reason: str


class HealthMonitor:
    """Tracker of which components are failing and since when. Not thread-safe."""

    def __init__(self, get_failure_reasons: Callable[[], Mapping[str, str]]) -> None:
        """Create a monitor. `get_failure_reasons` returns the reason for each component that is failing now."""
        self._get_failure_reasons = get_failure_reasons
        self._failures_by_component: dict[str, ComponentFailure] = {}

    def poll_component_failures(self) -> dict[str, ComponentFailure]:
        """Poll and return the current failures, and log new failures and recoveries."""
        previous = self._failures_by_component
        now = time.time()
        reasons = self._get_failure_reasons()
        self._failures_by_component = {
            component: ComponentFailure(previous[component].failing_since if component in previous else now, reason)
            for component, reason in reasons.items()
        }
        for component in self._failures_by_component.keys() - previous.keys():
            log.error("%s: %s", component, reasons[component])
        for component in previous.keys() - self._failures_by_component.keys():
            log.warning("%s: recovered after %.0f s", component, now - previous[component].failing_since)
        return self._failures_by_component

    def report(self) -> dict[str, Any]:
        """Return the overall `status` (ok, degraded or stuck) and the failing components, as in `/health`."""
        problems = self.poll_component_failures()
        return {
            "status": "stuck" if _COMPONENT_REQUIRING_RESTART in problems else "degraded" if problems else "ok",
            "problems": {
                component: {
                    "since": datetime.fromtimestamp(problem.failing_since, UTC).isoformat(timespec="seconds"),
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
