"""What is evaluated for the core, and within which limits."""

from __future__ import annotations

import time
from dataclasses import replace
from unittest.mock import patch

import pytest
from pyoxigraph import NamedNode, Quad, Variable

from triplewire.broker.config import Config
from triplewire.broker.errors import DeadlineExceeded, RequestTooLarge
from triplewire.broker.model import QuadDelta, Query, Replay, Update
from triplewire.broker.server.app import open_store

ROWS = f"SELECT ?x {{ VALUES ?x {{ {' '.join(map(str, range(100)))} }} }}"


EX = "http://example.org/"
JOIN = Query(f"SELECT ?a ?c {{ ?a <{EX}p> ?b . ?c <{EX}p> ?d }}")


@pytest.fixture
def store():
    config = Config()
    # Whatever is asked is short
    config = replace(config, limits=replace(config.limits, answer_bytes=10_000))
    found = open_store(replace(config, scheduler=replace(config.scheduler, evaluation_s=100.0)))
    with found.quiet:
        yield found
    found.close()


def test_the_patterns_of_an_update_share_its_time(store):
    """A pattern with very many rows is solved in parts: they must not have the limit each."""
    solve = store.evaluators.make_solver("form")
    assert len(list(solve(ROWS, {}))) == 100
    later = time.perf_counter() + Config().limits.update_s + 1
    with patch.object(time, "perf_counter", lambda: later), pytest.raises(DeadlineExceeded, match="update_s"):
        solve(ROWS, {})


def test_what_finds_nothing_yet_says_nothing_of_what_it_will_find(store):
    """Before an insertion the answer for its subject is empty, and there at once; after it, it is a large join."""
    store.apply(Update(f"INSERT DATA {{ {' '.join(f'<{EX}{n}> <{EX}p> {n} .' for n in range(100))} }}"))
    answer = store.evaluators.pool.answer
    found = []

    def evaluate(_=None):
        with patch.object(store.evaluators.pool, "answer", side_effect=answer) as asked:
            rows = store.evaluate(JOIN, [{Variable("a"): NamedNode(f"{EX}new")}]).rows
        found.append((len(rows), asked.called))

    for number in range(2):
        store.apply(Update(f"INSERT DATA {{ <{EX}new> <{EX}p> {number} }}"), evaluate)
        evaluate()
        store.apply(Update(f"DELETE DATA {{ <{EX}new> <{EX}p> {number} }}"))
    in_a_process, here = True, False
    assert found == [(0, in_a_process), (101, in_a_process), (0, here), (101, here)]


def test_an_update_with_too_many_solutions_is_told_by_which_setting(store):
    """Whoever sets another one would wonder."""
    store.apply(Update(f"INSERT DATA {{ {' '.join(f'<{EX}{n}> <{EX}p> {n} .' for n in range(1000))} }}"))
    with pytest.raises(RequestTooLarge, match=r"limits\.answer_bytes"):
        store.apply(Update("DELETE { ?s ?p ?o } WHERE { ?s ?p ?o . ?s ?p ?q }"))


def test_a_copy_looks_back_before_a_change_of_elsewhere(store):
    """To where its graph was not there yet."""
    graph, term = NamedNode(f"{EX}graph"), NamedNode(EX)
    changes = []
    delta = QuadDelta(frozenset([Quad(term, term, term, graph)]), frozenset())
    store.replay(Replay(delta, store.dataset.sequence + 1), changes.append)
    for undo, graphs in ((changes[0], 0), (None, 1)):
        copy = store.copy(lambda: None, undo)
        assert len(copy.evaluate(Query("SELECT ?g { GRAPH ?g {} }")).rows) == graphs
        copy.close()
