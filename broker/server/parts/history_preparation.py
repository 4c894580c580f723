"""Runs the slow work of a history's preparation on the proper threads."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from triplewire.broker.history.reload.preparation import Preparation
from triplewire.broker.runtime.tasks import run_in_worker
from triplewire.broker.runtime.threads import WorkerThreads
from triplewire.broker.server.engine import Engine


async def run_preparation(
    preparation: Preparation,
    engine: Engine,
    worker: WorkerThreads,
    check_canceled: Callable[[], None],
    *,
    create_scan_check: Callable[[], Callable[[], None]] | None,
) -> bool:
    """Replay the records, and scan the rows if the file must be reconciled. Return whether it must.

    `create_scan_check` returns the check that cancels the reader process of the scan. With None, as before the broker
    serves, the scan holds the store's lock instead.
    """
    needs_rows = await run_in_worker(worker, partial(preparation.replay_records, check_canceled))
    if needs_rows:
        if create_scan_check is not None and engine.require_embedded_store().query_evaluator is not None:
            await engine.compute_on_core(partial(preparation.take_snapshot, create_scan_check()))
        await run_in_worker(worker, partial(preparation.scan_rows, check_canceled))
    return needs_rows
