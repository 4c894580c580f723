"""A pipeline: several updates of one sender that the core thread executes in one job.

Each update of a pipeline has its own journal record, triggers and notifications, as if it had been submitted alone. The
updates share only the handover between the threads, and the wait for the disk or for Kafka.

The updates of inputs and those of bundles (`bundles.py`) travel in pipelines.

A pipeline ends early in five cases, and its sender then submits the rest again:

- An update fails, is deferred, or has an element that must match and does not. The sender must handle that update
  first, because a later idempotency key would mark it as applied too.
- The pipeline has reached `MAX_PIPELINE_UPDATES`, or has run for `MAX_PIPELINE_S` and must let other clients have their
  turn.
- A subscriber has `_MAX_MESSAGES_PER_SUBSCRIBER` pending notifications. Its send queue might coalesce more.
- The triggers have yet to run for the last update (`held_updates.py`).
- An update leaves follow-up work for the event loop: replies to subscribe requests, or tasks to start.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from operator import itemgetter
from typing import Protocol, runtime_checkable

from triplewire.broker.errors import BrokerError
from triplewire.broker.model import (
    CoreOutputMessage,
    CoreRequestOutcome,
    ElementOutcome,
    SubscriberId,
    Update,
    UpdateResult,
)
from triplewire.broker.wire.bundles import MAX_BUNDLE_UPDATES

MAX_PIPELINE_S = 0.01
MAX_PIPELINE_UPDATES = MAX_BUNDLE_UPDATES  # the store's receipts allow for the rollback of so many updates
_MAX_MESSAGES_PER_SUBSCRIBER = 250  # well below the default of `limits.send_queue_messages`


@dataclass(slots=True)
class UpdatePipeline:
    """The updates of a pipeline, and their outcome. The sender reads the outcome once the job has finished.

    Attributes:
        results: The results of the first updates, all of which were applied now or earlier.
        failure: The error of the next update, or its result if it was not written. That update had no effect.
        last_duration_s: The time that the core has spent on the last update that it tried.
    """

    updates: Sequence[Update]
    results: list[UpdateResult] = field(default_factory=list)
    failure: BrokerError | UpdateResult | None = None
    last_duration_s: float = 0.0


@runtime_checkable
class PipelineExecutor(Protocol):
    """The interface for applying a pipeline of updates to this broker's embedded store."""

    async def submit_pipeline(self, pipeline: UpdatePipeline) -> None:
        """Apply the first updates of a pipeline, perhaps none, and record the outcome in `pipeline`.

        Raises:
            BrokerError: It is unknown which of the updates were applied.
        """


def execute_pipeline(
    pipeline: UpdatePipeline,
    execute: Callable[[Update], CoreRequestOutcome | BrokerError],
    must_hold: Callable[[], bool],
) -> CoreRequestOutcome:
    """Pass the updates of a pipeline to `execute` until the pipeline ends, and return their joint outcome."""
    messages: list[tuple[SubscriberId, CoreOutputMessage]] = []
    message_counts: Counter[SubscriberId] = Counter()
    follow_up = None
    now = time.monotonic()
    deadline = now + MAX_PIPELINE_S
    for update in pipeline.updates[:MAX_PIPELINE_UPDATES]:
        started_at = now
        outcome = execute(update)
        now = time.monotonic()
        pipeline.last_duration_s = now - started_at
        if isinstance(outcome, BrokerError):
            pipeline.failure = outcome
            break
        assert outcome.update_result is not None, "the embedded store completes every write before it returns"
        if is_written(update, outcome.update_result):
            pipeline.results.append(outcome.update_result)
        else:
            pipeline.failure = outcome.update_result
        messages += outcome.subscriber_messages
        if outcome.follow_up is not None:
            # Initial results must be delivered before the notifications of later updates.
            if outcome.follow_up.subscribe_replies or outcome.follow_up.tasks_to_start:
                follow_up = outcome.follow_up
                break
            messages += outcome.follow_up.subscriber_messages
        if pipeline.failure is not None or now >= deadline or must_hold():
            break
        if len(messages) >= _MAX_MESSAGES_PER_SUBSCRIBER:
            # No subscriber can have too many before the total does. Each call counts only the new messages.
            message_counts.update(map(itemgetter(0), messages[message_counts.total() :]))
            if max(message_counts.values()) >= _MAX_MESSAGES_PER_SUBSCRIBER:
                break
    last_result = pipeline.results[-1] if pipeline.results else None  # with a result, a failed sync fails the job
    return CoreRequestOutcome(last_result, tuple(messages), follow_up)


def is_written(update: Update, result: UpdateResult) -> bool:
    """Check whether the result of an update means that the update was applied, now or earlier."""
    if result.deferral is not None:
        return False
    if update.elements is None or not update.elements.must_match:
        return True
    return ElementOutcome.UNMATCHED not in (result.element_outcomes or ())
