"""Recording an input's idempotency keys in the journal, so that they survive a restart or a takeover."""

from __future__ import annotations

from dataclasses import replace

from triplewire.broker.engine.pipeline import PipelineExecutor, UpdatePipeline
from triplewire.broker.errors import IdempotencyKeyOutOfOrder
from triplewire.broker.model import CoreRequest, Update, UpdateResult
from triplewire.gates.sparql.idempotency import BROKER_REQUEST_FINGERPRINT
from triplewire.gates.sparql.update import WriteExecutor


class JournaledKeyExecutor:
    """A `WriteExecutor` that has the keys of an input written to the journal even if an update changes nothing."""

    def __init__(self, writes: WriteExecutor) -> None:
        self._writes = writes

    async def submit(self, request: CoreRequest, *, bulk: bool = False) -> UpdateResult | None:
        """Apply an update, or raise `BrokerError`."""
        assert isinstance(request, Update)
        try:
            return await self._writes.submit(_add_fingerprint(request), bulk=bulk)
        except IdempotencyKeyOutOfOrder:  # a later message of the same partition was applied, so this one was too
            return UpdateResult(was_already_applied=True)

    async def submit_pipeline(self, pipeline: UpdatePipeline) -> None:
        """Implement `PipelineExecutor`. Apply nothing if the wrapped executor has no pipelines."""
        if isinstance(self._writes, PipelineExecutor):
            pipeline.updates = list(map(_add_fingerprint, pipeline.updates))
            await self._writes.submit_pipeline(pipeline)


def _add_fingerprint(update: Update) -> Update:
    return replace(update, request_digest=update.request_digest or BROKER_REQUEST_FINGERPRINT)
