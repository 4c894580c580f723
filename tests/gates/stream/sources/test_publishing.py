"""Publishing from inside the broker, with retries."""

from __future__ import annotations

import asyncio
import errno
import os

from support.loop_control import run_ready_tasks
from support.stepped import item
from support.streams import history_ids, open_memory_stream

from triplewire.broker.config import StreamConfig
from triplewire.broker.errors import Overloaded, StoreError
from triplewire.gates.stream.replay import file
from triplewire.gates.stream.sources import publishing as joined_source
from triplewire.gates.stream.sources.publishing import publish_with_retry
from triplewire.gates.stream.stream import open_stream


async def test_publishing_retries_while_the_stream_is_overloaded_and_skips_an_invalid_event():
    target, busy = open_memory_stream(), [3]

    class Behind:
        name, closed = "events", False

        async def publish(self, items, publisher):
            if busy[0]:
                busy[0] -= 1
                raise Overloaded("later")
            return target.accept_events(items, publisher)

    finished = item("e2", b"Stream-Finished", syntax="ztreamy-command")
    await asyncio.wait_for(publish_with_retry(Behind(), [item("e1"), finished, item("e3")], "us"), 30)
    assert history_ids(target) == ["e1", "e3"]


async def test_publishing_is_retried_while_the_disk_is_full_and_the_error_is_logged_once(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(joined_source, "_STORE_ERROR_RETRY_S", 0.001)
    write, left = os.write, [20]

    def full(fd, data):
        left[0] -= 1
        if left[0] > 0:
            raise OSError(errno.ENOSPC, "No space left on device")
        return write(fd, data)

    config = StreamConfig(keep=True)
    target = open_stream("events", config, asyncio.get_running_loop(), folder=tmp_path, heartbeat_after_s=0.0)
    monkeypatch.setattr(file.os, "write", full)
    await asyncio.wait_for(publish_with_retry(target, [item("e1"), item("e2")], "us"), 30)
    assert (history_ids(target), target.event_counters.taken, left) == (["e1", "e2"], 2, [0])
    assert caplog.text.count("events from us") == 1
    target.close()


async def test_retrying_a_failed_publish_stops_when_the_stream_closes(tmp_path, monkeypatch):
    monkeypatch.setattr(joined_source, "_STORE_ERROR_RETRY_S", 0.001)
    config = StreamConfig(keep=True)
    target = open_stream("events", config, asyncio.get_running_loop(), folder=tmp_path, heartbeat_after_s=0.0)

    def broken(*_):
        raise StoreError("the disk failed")

    monkeypatch.setattr(file.ReplayFile, "append", broken)
    waiting = asyncio.create_task(publish_with_retry(target, [item("e1")], "us"))
    await run_ready_tasks()
    assert not waiting.done()
    target.close()
    await asyncio.wait_for(waiting, 30)
    assert history_ids(target) == []
