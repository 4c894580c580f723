"""Collecting and merging the deltas that a reader process has missed."""

from __future__ import annotations

import pyoxigraph
import pytest
from hypothesis import given
from support.deltas import World, examples, histories
from support.readers import odd_iri, quad

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.model import QuadDelta
from triplewire.broker.readers.backlog import Backlog, encode_change, write_change


@examples(100)
@given(histories())
def test_merged_deltas_give_the_final_state_even_if_applied_twice(history):
    for start in range(len(history.deltas)):
        store = pyoxigraph.Store()
        store.extend(history.worlds[start].quads)
        for graph in history.worlds[start].graphs:
            store.add_graph(graph)
        change = encode_change(history.deltas[start:])
        for _ in range(2):
            write_change(store, change)
            assert World.of(store) == history.worlds[-1]


def test_backlog_keeps_deltas_in_order_up_to_its_limit():
    deltas = [QuadDelta(frozenset([quad("a", str(n))]), frozenset()) for n in range(4)]
    backlog = Backlog(6)
    assert [backlog.add(delta) for delta in deltas] == [True, True, True, False]
    assert backlog.take() == []
    assert backlog.add(deltas[0]) and backlog.add(deltas[1])
    assert backlog.take() == deltas[:2]
    assert backlog.take() == []
    unlimited_backlog = Backlog(None)
    assert all(unlimited_backlog.add(delta) for delta in deltas)
    assert len(unlimited_backlog.take()) == 1
    assert unlimited_backlog.take() == []


def test_delta_with_an_invalid_iri_cannot_be_encoded():
    with pytest.raises(MalformedRequest):
        encode_change([QuadDelta(frozenset([quad("a", odd_iri())]), frozenset())])
