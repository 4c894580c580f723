"""Publishing from inside the broker, with retries."""

from __future__ import annotations

import asyncio
import errno
import os

from support.loop_control import run_ready_tasks
from support.stepped import item
from support.streams import kept, opened

from triplewire.broker.config import StreamConfig
from triplewire.broker.errors import Overloaded, StoreError
from triplewire.gates.stream.history import file
from triplewire.gates.stream.sources import joined as joined_source
from triplewire.gates.stream.sources.joined import publish_with_retry
from triplewire.gates.stream.stream import open_stream


async def test_a_stream_that_is_behind_is_waited_for():
    """And what it refuses is left out, one by one."""
    into, busy = opened(), [3]

    class Behind:
        name, closed = "events", False

        async def publish(self, items, publisher):
            if busy[0]:
                busy[0] -= 1
                raise Overloaded("later")
            return into.take(items, publisher)

    finished = item("e2", b"Stream-Finished", syntax="ztreamy-command")
    await asyncio.wait_for(publish_with_retry(Behind(), [item("e1"), finished, item("e3")], "us"), 30)
    assert kept(into) == ["e1", "e3"]


async def test_a_disk_that_is_full_is_waited_for(tmp_path, monkeypatch, caplog):
    """Nothing is left out of a kept stream, and one line of the log says so."""
    monkeypatch.setattr(joined_source, "_AGAIN_KEEPING_S", 0.001)
    write, left = os.write, [20]

    def full(fd, data):
        left[0] -= 1
        if left[0] > 0:
            raise OSError(errno.ENOSPC, "No space left on device")
        return write(fd, data)

    config = StreamConfig(keep=True)
    into = open_stream("events", config, asyncio.get_running_loop(), folder=tmp_path, silence_s=0.0)
    monkeypatch.setattr(file.os, "write", full)
    await asyncio.wait_for(publish_with_retry(into, [item("e1"), item("e2")], "us"), 30)
    assert (kept(into), into.counts.taken, left) == (["e1", "e2"], 2, [0])
    assert caplog.text.count("waits to take items of us") == 1
    into.close()


async def test_who_waits_for_a_disk_ends_with_the_stream(tmp_path, monkeypatch):
    """Whatever becomes of what waits."""
    monkeypatch.setattr(joined_source, "_AGAIN_KEEPING_S", 0.001)
    config = StreamConfig(keep=True)
    into = open_stream("events", config, asyncio.get_running_loop(), folder=tmp_path, silence_s=0.0)
    monkeypatch.setattr(into.history, "_failed", StoreError("the disk failed"))
    waiting = asyncio.create_task(publish_with_retry(into, [item("e1")], "us"))
    await run_ready_tasks()
    assert not waiting.done()
    into.close()
    await asyncio.wait_for(waiting, 30)
    assert kept(into) == []
