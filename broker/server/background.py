"""What the broker does by itself, again and again: whatever becomes of it once, it is tried again."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

from triplewire.broker.errors import StoreError

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from triplewire.broker.store.embedded import Store

log = logging.getLogger("triplewire.broker.background")

_KEEP_S = 0.25  # how often is looked whether a snapshot or a renewal is due
_LOOK_S = 1.0


@contextlib.asynccontextmanager
async def background(store: Store, fsync_s: float, look: Callable[[], object]) -> AsyncIterator[None]:
    """Until the block ends, have `store` synced and kept, and `look` called on the event loop every second.

    What was written is safe from a loss of power within `fsync_s`.
    """
    # Threads of its own: a sync must not wait for what else is done beside the event loop.
    pool = ThreadPoolExecutor(2, "background")
    tasks = [
        # What comes as one sync begins waits for the next.
        asyncio.create_task(_every(fsync_s / 2, store.sync, store.is_sync_due, pool)),
        asyncio.create_task(_every(_KEEP_S, store.keep, store.is_keep_due, pool)),
        asyncio.create_task(_every(_LOOK_S, look)),
    ]
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()
        pool.shutdown(wait=False)


async def _every(
    seconds: float,
    work: Callable[[], object],
    is_due: Callable[[], bool] = lambda: True,
    pool: ThreadPoolExecutor | None = None,
) -> None:
    said = ""
    while True:
        await asyncio.sleep(seconds)
        try:
            if not is_due():
                continue
            if pool is None:
                work()
            else:
                await asyncio.get_running_loop().run_in_executor(pool, work)
            said = ""
        except Exception as error:  # the next time comes
            if said != (said := repr(error)):  # once, and not every second
                log.log(
                    logging.ERROR,
                    "! in the background: %s",
                    error,
                    exc_info=not isinstance(error, StoreError | OSError),
                )
