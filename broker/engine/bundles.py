"""Applying the updates of a bundle (`broker/wire/bundles.py`) as a few pipelines (`pipeline.py`).

Other clients have their turn between two pipelines, and each pipeline is durable before the next one starts.
"""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

from triplewire.broker.errors import BrokerError
from triplewire.broker.model import Update, UpdateResult

from .pipeline import UpdatePipeline

# No further pipeline starts after this time, so that slow updates do not add up to a client's time limit.
MAX_BUNDLE_S = 1.0


@dataclass(slots=True)
class BundleOutcome:
    """The outcome of a bundle, which can end early even without an error.

    Attributes:
        results: The results of the first updates, all of which were applied now or earlier.
        error: The error of the next update, if it has failed.
        unconfirmed_count: The number of updates after `results` that may have been applied despite `error`, as when a
            sync has failed. No later update has had any effect.
    """

    results: list[UpdateResult] = field(default_factory=list)
    error: BrokerError | None = None
    unconfirmed_count: int = 0


async def apply_bundle(
    updates: Sequence[Update], submit_pipeline: Callable[[UpdatePipeline], Awaitable[None]]
) -> BundleOutcome:
    """Pass updates to `submit_pipeline` until all are applied, one fails, or `MAX_BUNDLE_S` is over."""
    results: list[UpdateResult] = []
    deadline = time.monotonic() + MAX_BUNDLE_S
    while len(results) < len(updates):
        pipeline = UpdatePipeline(updates[len(results) :])
        try:
            await submit_pipeline(pipeline)
        except BrokerError as error:
            # The whole job has failed, as in a failed sync. Its results are in the store, but may not be durable.
            return BundleOutcome(results, error, len(pipeline.results))
        results += pipeline.results
        if pipeline.failure is not None:
            assert isinstance(pipeline.failure, BrokerError), "only the update of an input can be deferred"
            return BundleOutcome(results, pipeline.failure)
        if time.monotonic() >= deadline:
            break
    return BundleOutcome(results)
