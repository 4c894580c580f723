"""The encoding of a notification's rows, which must neither block the event loop nor exhaust the memory."""

from __future__ import annotations

import asyncio

from triplewire.broker.errors import NotEnoughMemory
from triplewire.broker.model import BindingsDelta
from triplewire.broker.wire.results import encode_added_and_removed_rows, require_memory_to_send

from .missed_changes import count_changed_rows

# Encoding takes about 3 microseconds per row. Larger deltas are encoded in a thread.
MAX_ROWS_ENCODED_ON_EVENT_LOOP = 1000

_encoding_tasks_by_delta_id: dict[int, asyncio.Task[bytes]] = {}


def is_ready_to_send(delta: BindingsDelta) -> bool:
    """Return whether a change of results can be sent now, without `prepare_to_send`."""
    if not delta.encoded and count_changed_rows(delta) > MAX_ROWS_ENCODED_ON_EVENT_LOOP:
        return False
    try:
        require_memory_to_send(encode_added_and_removed_rows(delta))
    except NotEnoughMemory:
        return False
    return True


async def prepare_to_send(delta: BindingsDelta) -> None:
    """Encode a large change of results as JSON in a thread, once for all subscribers that receive it.

    Raises:
        NotEnoughMemory: The text does not fit, or its copies for one subscriber do not.
    """
    task = _encoding_tasks_by_delta_id.get(id(delta))
    if task is None:
        task = asyncio.create_task(asyncio.to_thread(encode_added_and_removed_rows, delta))
        _encoding_tasks_by_delta_id[id(delta)] = task
        task.add_done_callback(lambda _: _encoding_tasks_by_delta_id.pop(id(delta)))
    # Other subscribers wait for the same task, so a closing connection must not cancel it.
    require_memory_to_send(await asyncio.shield(task))
