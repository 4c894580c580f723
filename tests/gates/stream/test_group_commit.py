"""A persistent stream takes events only after their sync, in the order of their requests."""

from __future__ import annotations

import asyncio
import errno
from contextlib import closing

import pytest
from support.stepped import item
from support.waiting import until

from triplewire.broker.config import StreamConfig
from triplewire.broker.errors import StoreError
from triplewire.gates.stream.replay import file
from triplewire.gates.stream.stream import open_stream


def open_synced(folder):
    return open_stream("events", StreamConfig(keep=True), asyncio.get_running_loop(), folder=folder, syncs_events=True)


def list_entries(stream):
    return [(entry.event_number, entry.event.event_id) for entry in stream.history]


def start_publishing(stream, *requests):
    return [asyncio.ensure_future(stream.publish([item(name) for name in names], "test")) for names in requests]


async def test_concurrent_requests_are_numbered_in_order_and_drop_each_other_s_duplicates(tmp_path):
    with closing(open_synced(tmp_path)) as stream:
        receipts = await asyncio.gather(*start_publishing(stream, "a", "ab", "bcd", "d"))
        assert [(each.accepted_event_count, each.last_event_number) for each in receipts] == [
            (1, 1),
            (1, 2),
            (2, 4),
            (0, 0),
        ]
        assert list_entries(stream) == list(enumerate("abcd", 1))


async def test_waiting_requests_enter_the_stream_despite_a_cancellation_and_a_stop(tmp_path):
    stream = open_synced(tmp_path)
    sent = []
    stream.add_batch_listener(lambda batch: sent.extend(entry.event.event_id for entry in batch.entries))
    first, canceled, last = start_publishing(stream, "a", "b", "c")
    await asyncio.sleep(0)
    canceled.cancel()
    stream.close()
    await asyncio.gather(first, last)
    assert sent == ["a", "b", "c"]


async def test_event_whose_sync_fails_is_refused_and_can_be_sent_again(tmp_path, monkeypatch):
    def fail(_):
        raise OSError(errno.EIO, "Input/output error")

    with closing(open_synced(tmp_path)) as stream:
        await stream.publish([item("a")], "test")
        with monkeypatch.context() as patch:
            patch.setattr(file, "fsync_descriptor", fail)
            with pytest.raises(StoreError):
                await stream.publish([item("lost")], "test")
        with pytest.raises(StoreError):  # This starts the recovery.
            await stream.publish([item("b")], "test")
        await until(lambda: not stream.history.last_persistence_error)
        await stream.publish([item("b")], "test")
    with closing(open_synced(tmp_path)) as stream:
        assert list_entries(stream) == [(1, "a"), (2, "b")]
