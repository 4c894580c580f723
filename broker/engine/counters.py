"""Counters that the scheduler and its parts share, for `/health` and `/metrics`."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True)
class SchedulerStatistics:
    """Numbers of requests and notifications since the broker started."""

    update_count: int = 0
    query_count: int = 0
    subscribe_count: int = 0
    refused_request_count: int = 0
    failed_request_count: int = 0
    notification_count: int = 0
