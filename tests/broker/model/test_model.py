"""Deltas of results and of the dataset."""

from __future__ import annotations

from collections import Counter
from dataclasses import FrozenInstanceError

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import Literal, NamedNode, Quad

from triplewire.broker.model import Bindings, BindingsDelta, QuadDelta, Query, QueryForm

VARS = ("x",)
rows = st.lists(st.tuples(st.none() | st.integers(0, 3).map(Literal)), max_size=8)
bags = rows.map(Counter)
QUAD = Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(1))


@given(bags, bags)
def test_delta_turns_old_results_into_new_without_mutating_them(before, after):
    kept = Counter(before), Counter(after)
    delta = BindingsDelta.between(VARS, before, after)
    assert delta.apply(before) == after
    assert (before, after) == kept


@given(bags, bags)
def test_added_and_removed_rows_are_disjoint(before, after):
    delta = BindingsDelta.between(VARS, before, after)
    assert not delta.added.keys() & delta.removed.keys()
    assert delta.added <= after
    assert delta.removed <= before
    assert all(count > 0 for count in (*delta.added.values(), *delta.removed.values()))


@given(bags, bags)
def test_delta_is_true_only_if_results_changed(before, after):
    assert bool(BindingsDelta.between(VARS, before, after)) == (before != after)


@given(bags, bags)
def test_reverse_delta_swaps_added_and_removed(before, after):
    there, back = BindingsDelta.between(VARS, before, after), BindingsDelta.between(VARS, after, before)
    assert (there.added, there.removed) == (back.removed, back.added)


@given(bags, bags, bags)
def test_two_consecutive_deltas_equal_one_combined_delta(first, second, third):
    one, two = BindingsDelta.between(VARS, first, second), BindingsDelta.between(VARS, second, third)
    assert two.apply(one.apply(first)) == BindingsDelta.between(VARS, first, third).apply(first)


@given(rows)
def test_initial_delta_adds_all_rows_in_order(found):
    answer = Bindings(VARS, tuple(found))
    first = BindingsDelta.first(answer)
    assert first.apply(Counter()) == answer.bag() == Counter(found)
    assert list(first.added) == list(dict.fromkeys(found))
    assert not first.removed
    assert bool(first) == bool(found)


def test_cached_encoding_does_not_affect_delta_equality():
    one, two = (BindingsDelta(VARS, Counter([(None,)]), Counter()) for _ in range(2))
    one.encoded.append(b"x")
    assert one == two
    assert "encoded" not in repr(one)
    assert two.encoded == []


@pytest.mark.parametrize(
    ("delta", "true"),
    [
        (QuadDelta(frozenset(), frozenset()), False),
        (QuadDelta(frozenset([QUAD]), frozenset()), True),
        (QuadDelta(frozenset(), frozenset([QUAD])), True),
        (QuadDelta(frozenset(), frozenset(), created_graphs=frozenset([NamedNode("urn:g")])), True),
        (QuadDelta(frozenset(), frozenset(), dropped_graphs=frozenset([NamedNode("urn:g")])), True),
    ],
)
def test_quad_delta_is_true_if_quads_or_graphs_changed(delta, true):
    assert bool(delta) is true


def test_queries_are_immutable_and_equal_by_text_and_dataset():
    assert Query("ASK {}", ("urn:g",)) == Query("ASK {}", ("urn:g",))
    assert hash(Query("ASK {}")) == hash(Query("ASK {}"))
    assert len({Query("ASK {}"), Query("ASK {} "), Query("ASK {}", ("urn:g",)), Query("ASK {}", (), ("urn:g",))}) == 4
    with pytest.raises(FrozenInstanceError):
        Query("ASK {}").sparql = "x"


@pytest.mark.parametrize(
    ("form", "graph"), [("SELECT", False), ("ASK", False), ("CONSTRUCT", True), ("DESCRIBE", True)]
)
def test_only_construct_and_describe_return_graphs(form, graph):
    assert QueryForm(form).returns_triples is graph
