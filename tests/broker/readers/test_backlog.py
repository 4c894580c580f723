"""Collecting and merging the deltas that a reader process has missed."""

from __future__ import annotations

import pyoxigraph
import pytest
from hypothesis import given
from support.deltas import ModelDataset, examples, histories
from support.readers import odd_iri, quad

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.model import QuadDelta
from triplewire.broker.readers.backlog import UnsentDeltaBacklog, apply_encoded_deltas, encode_deltas


@examples(100)
@given(histories())
def test_merged_deltas_give_the_final_state_even_if_applied_twice(history):
    for start in range(len(history.deltas)):
        store = pyoxigraph.Store()
        store.extend(history.worlds[start].quads)
        for graph in history.worlds[start].graphs:
            store.add_graph(graph)
        change = encode_deltas(history.deltas[start:])
        for _ in range(2):
            apply_encoded_deltas(store, change)
            assert ModelDataset.of(store) == history.worlds[-1]


def test_backlog_keeps_unsent_changes_in_order_and_drops_them_all_on_overflow():
    deltas = [QuadDelta(frozenset([quad("a", str(n))]), frozenset()) for n in range(4)]
    backlog = UnsentDeltaBacklog(6)
    assert [backlog.add(delta) for delta in deltas] == [True, True, True, False]
    assert backlog.drain() == []
    assert backlog.add(deltas[0]) and backlog.add(deltas[1])
    assert backlog.drain() == deltas[:2]
    assert backlog.drain() == []
    unlimited_backlog = UnsentDeltaBacklog(None)
    assert all(unlimited_backlog.add(delta) for delta in deltas)
    assert len(unlimited_backlog.drain()) == 1
    assert unlimited_backlog.drain() == []


def test_encoding_a_change_with_an_invalid_iri_raises_malformed_request():
    with pytest.raises(MalformedRequest):
        encode_deltas([QuadDelta(frozenset([quad("a", odd_iri())]), frozenset())])


def test_backlog_overflows_with_a_few_long_values():
    backlog = UnsentDeltaBacklog(1000)
    delta = QuadDelta(frozenset([quad("a", "x" * 150_000)]), frozenset())
    assert [backlog.add(delta) for _ in range(3)] == [True, True, False]
