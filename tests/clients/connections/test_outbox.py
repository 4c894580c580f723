"""Tests of `UpdateOutbox`."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import ClientError, OutboxFull
from triplewire.broker.model import Update
from triplewire.clients.application import Addressed
from triplewire.clients.connections.outbox import Outbox
from triplewire.clients.protocol.flows import Method


def update(text, **graphs):
    return Addressed(Update(text, **graphs), "http://b/update", Method.URL_ENCODED_POST)


@pytest.mark.parametrize("is_file", [True, False])
def test_updates_come_out_in_order_with_ascending_keys(tmp_path, is_file):
    outbox = Outbox(tmp_path / "out" if is_file else None, 100)
    updates = [update("a", using_graphs=("urn:g",)), update("b"), update("c")]
    update_numbers = [outbox.put(request) for request in updates]
    outbox.drop(update_numbers[1])
    update_numbers.append(outbox.put(updates[1]))
    queued_updates = []
    while (queued := outbox.first()) is not None:
        queued_updates.append(queued)
        outbox.drop(queued.place)
    outbox.close()

    assert [queued.update.operation.sparql for queued in queued_updates] == ["a", "c", "b"]
    assert queued_updates[0].update.operation.using_graphs == ("urn:g",)
    assert (queued_updates[0].update.url, queued_updates[0].update.method) == (
        updates[0].url,
        updates[0].method,
    )
    numbers = [int(queued.update.operation.key.rpartition(":")[2]) for queued in queued_updates]
    assert numbers == sorted(set(numbers)) == update_numbers[:1] + update_numbers[2:]


def test_file_keeps_keys_across_runs_and_new_updates_get_new_run_id(tmp_path):
    outbox = Outbox(tmp_path / "out", 100)
    outbox.put(update("a"))
    queued = outbox.first()
    outbox.close()

    outbox = Outbox(tmp_path / "out", 100)
    assert len(outbox) == 1
    assert outbox.first() == queued
    outbox.put(update("b"))
    outbox.drop(queued.place)
    assert (
        outbox.first().update.operation.key.partition(":")[0] != queued.update.operation.key.partition(":")[0]
    )
    outbox.close()


def test_full_outbox_raises_until_an_update_is_removed(tmp_path):
    outbox = Outbox(None, 100)
    outbox.put(update("x" * 60))
    with pytest.raises(OutboxFull, match="outbox_bytes"):
        outbox.put(update("y" * 41))
    outbox.put(update("y" * 40))
    outbox.drop(outbox.first().place)
    outbox.put(update("z" * 60))
    assert len(outbox) == 2
    outbox.close()


def test_locked_invalid_or_unreachable_file_raises_with_its_name(tmp_path):
    outbox = Outbox(tmp_path / "out", 100)
    with pytest.raises(ClientError, match=r"/out .*another program"):
        Outbox(tmp_path / "out", 100)
    outbox.close()
    (tmp_path / "text").write_text("no database" * 100)
    with pytest.raises(ClientError, match=r"/text .*not a database"):
        Outbox(tmp_path / "text", 100)
    with pytest.raises(ClientError, match="none/out"):
        Outbox(tmp_path / "none" / "out", 100)
