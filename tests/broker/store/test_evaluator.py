"""Where the core's queries are evaluated, and which limits apply to them."""

from __future__ import annotations

import time
from dataclasses import replace
from unittest.mock import patch

import pytest
from pyoxigraph import NamedNode, Quad

from triplewire.broker.config import Config
from triplewire.broker.errors import DeadlineExceeded, RequestTooLarge
from triplewire.broker.model import JournalReplayRequest, QuadDelta, Query, Update
from triplewire.broker.server.stores import open_store

HUNDRED_ROWS_QUERY = f"SELECT ?x {{ VALUES ?x {{ {' '.join(map(str, range(100)))} }} }}"


EX = "http://example.org/"
JOIN_QUERY = Query(f"SELECT ?a ?c {{ ?a <{EX}p> ?b . ?c <{EX}p> ?d }}")


@pytest.fixture
def store():
    config = Config()
    # With this budget, every query counts as short.
    config = replace(config, limits=replace(config.limits, result_bytes=10_000))
    embedded_store = open_store(replace(config, scheduler=replace(config.scheduler, evaluation_s=100.0)))
    with embedded_store.store_lock:
        yield embedded_store
    embedded_store.close()


def test_all_where_evaluations_of_one_update_share_a_single_time_limit(store):
    """A huge VALUES block is solved in parts, which must not get the full limit each."""
    solve = store.query_evaluator.make_where_clause_solver("form")
    assert len(list(solve(HUNDRED_ROWS_QUERY, {}))) == 100
    later = time.perf_counter() + Config().limits.update_s + 1
    with patch.object(time, "perf_counter", lambda: later), pytest.raises(DeadlineExceeded, match="update_s"):
        solve(HUNDRED_ROWS_QUERY, {})


def test_update_with_too_many_where_solutions_is_rejected_naming_the_answer_bytes_setting(store):
    store.apply_update(Update(f"INSERT DATA {{ {' '.join(f'<{EX}{n}> <{EX}p> {n} .' for n in range(1000))} }}"))
    with pytest.raises(RequestTooLarge, match=r"limits\.result_bytes"):
        store.apply_update(Update("DELETE { ?s ?p ?o } WHERE { ?s ?p ?o . ?s ?p ?q }"))


def test_snapshot_can_show_the_state_before_a_replicated_change_without_its_new_graph(store):
    graph, term = NamedNode(f"{EX}graph"), NamedNode(EX)
    changes = []
    delta = QuadDelta(frozenset([Quad(term, term, term, graph)]), frozenset())
    store.apply_replicated_delta(JournalReplayRequest(delta, store.dataset.last_sequence_number + 1), changes.append)
    for undo, graphs in ((changes[0], 0), (None, 1)):
        view = store.take_snapshot(lambda: None, undo)
        assert len(view.evaluate(Query("SELECT ?g { GRAPH ?g {} }")).rows) == graphs
        view.close()
