"""Tests of `UpdateOutbox`."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import ClientError, OutboxFull
from triplewire.broker.model import Update
from triplewire.clients.application import OperationWithEndpoint
from triplewire.clients.connections.outbox import UpdateOutbox
from triplewire.clients.protocol.flows import Method


def update(text, **graphs):
    return OperationWithEndpoint(Update(text, **graphs), "http://b/update", Method.URL_ENCODED_POST)


@pytest.mark.parametrize("is_file", [True, False])
def test_queued_updates_come_out_in_order_with_ascending_idempotency_keys(tmp_path, is_file):
    outbox = UpdateOutbox(tmp_path / "out" if is_file else None, 100)
    updates = [update("a", using_graphs=("urn:g",)), update("b"), update("c")]
    update_numbers = [outbox.put(request).sequence_number for request in updates]
    outbox.remove(update_numbers[1])
    update_numbers.append(outbox.put(updates[1]).sequence_number)
    queued_updates = []
    while (queued := outbox.peek_oldest_update()) is not None:
        queued_updates.append(queued)
        outbox.remove(queued.sequence_number)
    outbox.close()

    assert [queued.update.operation.sparql for queued in queued_updates] == ["a", "c", "b"]
    assert queued_updates[0].update.operation.using_graphs == ("urn:g",)
    assert (queued_updates[0].update.url, queued_updates[0].update.http_method) == (
        updates[0].url,
        updates[0].http_method,
    )
    numbers = [int(queued.update.operation.idempotency_key.rpartition(":")[2]) for queued in queued_updates]
    assert numbers == sorted(set(numbers)) == update_numbers[:1] + update_numbers[2:]


def test_reopened_outbox_keeps_idempotency_keys_and_gives_new_updates_a_new_key_prefix(tmp_path):
    outbox = UpdateOutbox(tmp_path / "out", 100)
    outbox.put(update("a"))
    queued = outbox.peek_oldest_update()
    outbox.close()

    outbox = UpdateOutbox(tmp_path / "out", 100)
    assert len(outbox) == 1
    assert outbox.peek_oldest_update() == queued
    outbox.put(update("b"))
    outbox.remove(queued.sequence_number)
    assert (
        outbox.peek_oldest_update().update.operation.idempotency_key.partition(":")[0]
        != queued.update.operation.idempotency_key.partition(":")[0]
    )
    outbox.close()


def test_full_outbox_raises_until_an_update_is_removed(tmp_path):
    outbox = UpdateOutbox(None, 100)
    outbox.put(update("x" * 60))
    with pytest.raises(OutboxFull, match="outbox_bytes"):
        outbox.put(update("y" * 41))
    outbox.put(update("y" * 40))
    outbox.remove(outbox.peek_oldest_update().sequence_number)
    outbox.put(update("z" * 60))
    assert len(outbox) == 2
    outbox.close()


def test_locked_invalid_or_unreachable_file_raises_with_its_name(tmp_path):
    outbox = UpdateOutbox(tmp_path / "out", 100)
    with pytest.raises(ClientError, match=r"/out .*another program"):
        UpdateOutbox(tmp_path / "out", 100)
    outbox.close()
    (tmp_path / "text").write_text("no database" * 100)
    with pytest.raises(ClientError, match=r"/text .*not a database"):
        UpdateOutbox(tmp_path / "text", 100)
    with pytest.raises(ClientError, match="none/out"):
        UpdateOutbox(tmp_path / "none" / "out", 100)
