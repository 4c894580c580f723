"""Writes to a shared journal: no client is told of a success whose delta is then undone."""

from __future__ import annotations

import time

import pytest
from pyoxigraph import Literal, NamedNode, Quad, Store

from triplewire.broker.dataset.costs.churn import DeletedQuadTracker
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.durability.shared_journal_queue import SharedJournalQueue
from triplewire.broker.errors import NotTheJournalWriter, RequestTooLarge, UpdateOutcomeUnknown
from triplewire.broker.journal.feed import JournalFeedParser
from triplewire.broker.journal.record import decode_record
from triplewire.broker.model import QuadDelta
from triplewire.broker.runtime.deletion_clock import ClockState, DeletionClock

G = NamedNode("urn:g")


def make_insertion(text, graph=G):
    quad = Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(text), graph)
    return QuadDelta(frozenset([quad]), frozenset())


@pytest.fixture
def dataset():
    return Dataset(Store(), DeletedQuadTracker(0), shared_journal_queue=SharedJournalQueue())


def test_writes_are_rejected_unless_this_broker_is_the_elected_journal_writer(dataset):
    with pytest.raises(NotTheJournalWriter):
        dataset.write_delta(make_insertion("a"))
    assert not len(dataset.store)
    dataset.shared_journal_queue.take_writer_role(0)
    dataset.write_delta(make_insertion("a"), "me:1")
    assert (len(dataset.store), dataset.last_sequence_number) == (1, 1)


def test_sync_sends_each_queued_record_to_the_journal_once(dataset):
    queue, sent = dataset.shared_journal_queue, []

    def send():
        sent.extend(queue.take_uncommitted_writes())
        queue.confirm_commit()

    queue.wait_for_commit = send
    last_ms = int(time.time() + 3600) * 1000
    queue.take_writer_role(last_ms)
    for text in "ab":
        dataset.write_delta(make_insertion(text), f"me:{text}")
    dataset.sync()
    dataset.sync()
    records = [
        decode_record(frame) for change in sent for frame in JournalFeedParser(10**6).feed(change.encoded_record)
    ]
    assert [(record.sequence_number, record.client, record.time_ms) for record in records] == [
        (1, "me:a", last_ms),
        (2, "me:b", last_ms),
    ]
    assert records[1].to_quad_delta() == make_insertion("b")


def test_sync_fails_while_a_former_journal_writer_rolls_back_its_uncommitted_writes(dataset):
    queue = dataset.shared_journal_queue
    queue.take_writer_role(0)
    dataset.write_delta(make_insertion("a"))
    dataset.write_delta(make_insertion("b"))
    changes = dataset.give_up_writer_role()
    assert [change.sequence_number for change in changes] == [2, 1]
    with pytest.raises(NotTheJournalWriter):
        dataset.write_delta(make_insertion("c"))
    for change in changes:
        dataset.apply_replicated_delta(change.delta.inverse(), change.sequence_number - 1, allow_gap=True)
        queue.discard_rolled_back_write()
        with pytest.raises(UpdateOutcomeUnknown):
            dataset.sync()
    assert not len(dataset.store)
    assert not list(dataset.store.named_graphs())
    queue.finish_rollback()
    dataset.sync()
    assert dataset.last_sequence_number == 0


def test_record_over_the_size_limit_is_rejected_and_changes_nothing(dataset):
    dataset.shared_journal_queue.max_record_bytes = 100
    dataset.shared_journal_queue.take_writer_role(0)
    with pytest.raises(RequestTooLarge, match="in parts"):
        dataset.write_delta(make_insertion("a" * 200))
    assert (len(dataset.store), dataset.last_sequence_number) == (0, 0)


@pytest.mark.parametrize("is_clock_behind", [False, True])
def test_records_continue_from_a_far_later_time_only_if_the_clock_is_behind(is_clock_behind):
    last_s, clock = int(time.time()) + 10**8, DeletionClock()
    if is_clock_behind:
        clock.resume(ClockState(last_s))
    queue = SharedJournalQueue(clock)
    queue.take_writer_role(last_s * 1000)
    queue.encode_write_as_record(make_insertion("a"), 1, "")
    assert (queue.last_record_time_ms == last_s * 1000) == is_clock_behind
