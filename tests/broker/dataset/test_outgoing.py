"""Writes to a shared journal: no client is told of a success whose delta is then undone."""

from __future__ import annotations

import pytest
from pyoxigraph import Literal, NamedNode, Quad, Store

from triplewire.broker.dataset import outgoing as module
from triplewire.broker.dataset.churn import Churn
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.outgoing import Outgoing
from triplewire.broker.errors import NotTheWriter, OutcomeUnknown, RequestTooLarge
from triplewire.broker.journal.feed import FeedParser
from triplewire.broker.journal.record import decode
from triplewire.broker.model import QuadDelta

G = NamedNode("urn:g")


def make_insertion(text, graph=G):
    quad = Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(text), graph)
    return QuadDelta(frozenset([quad]), frozenset())


@pytest.fixture
def dataset():
    return Dataset(Store(), Churn(0), outgoing=Outgoing())


def test_writes_are_rejected_unless_this_broker_is_the_writer(dataset):
    with pytest.raises(NotTheWriter):
        dataset.write(make_insertion("a"))
    assert not len(dataset.store)
    dataset.outgoing.open(0)
    dataset.write(make_insertion("a"), "me:1")
    assert (len(dataset.store), dataset.sequence) == (1, 1)


def test_sync_sends_each_queued_record_to_the_journal_once(dataset):
    queue, sent = dataset.outgoing, []

    def send():
        sent.extend(queue.take())
        queue.confirm()

    queue.send = send
    queue.open(2**42)
    for text in "ab":
        dataset.write(make_insertion(text), f"me:{text}")
    dataset.sync()
    dataset.sync()
    records = [decode(frame) for change in sent for frame in FeedParser(10**6).feed(change.data)]
    assert [(record.sequence, record.client, record.time_ms) for record in records] == [
        (1, "me:a", 2**42),
        (2, "me:b", 2**42),
    ]
    assert records[1].delta() == make_insertion("b")


def test_losing_the_writer_role_undoes_writes_and_fails_sync_meanwhile(dataset):
    queue = dataset.outgoing
    queue.open(0)
    dataset.write(make_insertion("a"))
    dataset.write(make_insertion("b"))
    changes = dataset.take_back()
    assert [change.sequence for change in changes] == [2, 1]
    with pytest.raises(NotTheWriter):
        dataset.write(make_insertion("c"))
    for change in changes:
        dataset.replay(change.delta.undone(), change.sequence - 1, leap=True)
        queue.undone()
        with pytest.raises(OutcomeUnknown):
            dataset.sync()
    assert not len(dataset.store)
    assert not list(dataset.store.named_graphs())
    queue.settle()
    dataset.sync()
    assert dataset.sequence == 0


def test_record_over_the_size_limit_is_rejected_and_changes_nothing(dataset, monkeypatch):
    monkeypatch.setattr(module, "MOST_BYTES", 100)
    dataset.outgoing.open(0)
    with pytest.raises(RequestTooLarge, match="in parts"):
        dataset.write(make_insertion("a" * 200))
    assert (len(dataset.store), dataset.sequence) == (0, 0)
