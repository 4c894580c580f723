"""The jobs that pass from the write queue to the core thread and back."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TypeAlias

from triplewire.broker.errors import BrokerError
from triplewire.broker.model import CoreRequest, CoreRequestOutcome, SubscriberId, UpdateResult
from triplewire.broker.telemetry.tracing import Trace

from .pipeline import UpdatePipeline


@dataclass(frozen=True, slots=True)
class CoreCall:
    """A function that the core thread runs between two requests. Its outcome is delivered like that of a request."""

    run: Callable[[], CoreRequestOutcome]


JobRequest: TypeAlias = CoreRequest | CoreCall | UpdatePipeline


@dataclass(slots=True)
class CoreJob:
    """A request for the core, with the future through which its sender receives the result."""

    request: JobRequest
    result_future: asyncio.Future[UpdateResult | None]
    enqueued_at: float
    trace: Trace | None = None
    # The lost connection whose subscription the request resumes.
    resumed_subscriber_id: SubscriberId | None = None
    disk_sync_error: BrokerError | None = None  # fails the sender; subscribers are notified regardless
    _claim: threading.Lock = field(default_factory=threading.Lock)

    def try_claim(self) -> bool:
        """Return True for the first caller, who then either runs or refuses the job."""
        return self._claim.acquire(blocking=False)

    @property
    def is_claimed(self) -> bool:
        """Whether `try_claim` has been called."""
        return self._claim.locked()

    def fail(self, error: BrokerError) -> None:
        """Give the sender an error, unless it has an outcome already or has stopped waiting."""
        if not self.result_future.done():
            self.result_future.set_exception(error)
            self.result_future.exception()  # prevents asyncio's warning if the sender has disconnected


FinishedJob: TypeAlias = tuple[CoreJob, CoreRequestOutcome | BrokerError]
