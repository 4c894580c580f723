"""The reference SPU, against which all others are tested."""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal
from support.stores import PROLOGUE, embedded

from triplewire.broker.errors import RequestError
from triplewire.broker.model import Bindings, BindingsDelta, Query, Update
from triplewire.spu.units.naive import NaiveSpu

SELECT = Query("SELECT ?o { ?s ?p ?o }")
rows = st.lists(
    st.tuples(st.none() | st.integers(0, 3).map(Literal) | st.sampled_from("ab").map(BlankNode)), max_size=6
)


class ScriptedDataset:
    """A dataset that returns prepared results in order, and records the queries."""

    def __init__(self, *answers):
        self.answers = list(answers)
        self.asked = []

    def evaluate(self, query):
        self.asked.append(query)
        answer = self.answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return Bindings(("o",), tuple(answer))


@given(rows, st.lists(rows, max_size=5))
def test_deltas_are_the_bag_differences_of_successive_results(first, later):
    dataset, spu = ScriptedDataset(first, *later), NaiveSpu(SELECT)
    bag = spu.current_results(dataset).bag()
    for answer in later:
        delta = spu.evaluate_in_full(None, dataset)
        assert delta == BindingsDelta.between(("o",), bag, Counter(answer))
        bag = delta.apply(bag)
    assert bag == Counter([first, *later][-1])
    assert dataset.asked == [SELECT] * (1 + len(later))


def test_initial_results_are_evaluated_once_for_all_subscribers():
    one, two = [(Literal(2),), (Literal(1),)], [(Literal(1),), (Literal(2),), (Literal(3),)]
    dataset, spu = ScriptedDataset(one, two), NaiveSpu(SELECT)
    assert spu.current_results(dataset).rows == spu.current_results(dataset).rows == tuple(one)
    spu.evaluate_in_full(None, dataset)
    assert spu.current_results(dataset).rows == tuple(two)
    assert len(dataset.asked) == 2


def test_reordered_results_are_stored_without_a_notification():
    one, two = [(Literal(1),), (Literal(2),)], [(Literal(2),), (Literal(1),)]
    dataset, spu = ScriptedDataset(one, two), NaiveSpu(SELECT)
    spu.current_results(dataset)
    assert not spu.evaluate_in_full(None, dataset)
    assert spu.current_results(dataset).rows == tuple(two)


def test_failed_evaluation_raises_and_keeps_the_previous_results():
    dataset, spu = (
        ScriptedDataset(RequestError("no"), [(Literal(1),)], RequestError("no"), [(Literal(2),)]),
        NaiveSpu(SELECT),
    )
    with pytest.raises(RequestError):
        spu.current_results(dataset)
    spu.current_results(dataset)
    with pytest.raises(RequestError):
        spu.evaluate_in_full(None, dataset)
    delta = spu.evaluate_in_full(None, dataset)
    assert (delta.added, delta.removed) == (Counter([(Literal(2),)]), Counter([(Literal(1),)]))


@pytest.mark.parametrize(
    ("text", "added", "removed"),
    [
        ("SELECT ?o { ?s :p ?o }", 1, 0),
        ("SELECT (COUNT(*) AS ?n) { ?s :p ?o }", 1, 1),
        ("ASK { ?s :p 2 }", 1, 1),
        ("ASK { ?s :p 1 }", 0, 0),
        ("CONSTRUCT { ?s :q ?o } WHERE { ?s :p ?o }", 1, 0),
        ("CONSTRUCT { ?s :q [ :r ?o ] } WHERE { ?s :p ?o }", 2, 0),
        ("DESCRIBE :s", 1, 0),
        ("SELECT ?o { ?s :p ?o } ORDER BY DESC(?o) LIMIT 1", 1, 1),
    ],
)
def test_every_query_form_reports_its_changed_rows(text, added, removed):
    store, spu = embedded(), NaiveSpu(Query(PROLOGUE + text))
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ :s :p 1 }}"))
    spu.current_results(store)
    assert not spu.evaluate_in_full(None, store)
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ :s :p 2 }}"))
    delta = spu.evaluate_in_full(None, store)
    assert (delta.added.total(), delta.removed.total()) == (added, removed)
    assert not spu.evaluate_in_full(None, store)
