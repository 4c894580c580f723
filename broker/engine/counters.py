"""Counters that the scheduler and its parts share, for `/health` and `/metrics`."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True)
class SchedulerStatistics:
    """Numbers of requests and notifications since the broker started."""

    updates: int = 0
    queries: int = 0
    subscribes: int = 0
    refused: int = 0
    failed: int = 0
    notifications: int = 0
