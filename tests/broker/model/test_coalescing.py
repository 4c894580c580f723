"""Coalescing consecutive deltas."""

from __future__ import annotations

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import Literal

from triplewire.broker.model import BindingsDelta
from triplewire.broker.model.coalescing import CoalescedDelta

VARS = ("x", "y")
terms = st.none() | st.integers(0, 2).map(Literal)
bags = st.lists(st.tuples(terms, terms), max_size=6).map(Counter)


@given(st.lists(bags, min_size=1, max_size=8))
def test_coalesced_delta_equals_delta_from_first_to_last_results(answers):
    composition = CoalescedDelta(VARS)
    now = answers[0]
    for answer in answers[1:]:
        delta = BindingsDelta.between(VARS, now, answer)
        composition.add(delta)
        now = delta.apply(now)
        assert now == answer

    composed = composition.net_delta()
    assert composed == BindingsDelta.between(VARS, answers[0], answers[-1])
    assert composed.apply(answers[0]) == answers[-1]
    assert len(composition) == len(composed.added) + len(composed.removed)


@given(bags, bags)
def test_delta_and_its_inverse_cancel_out(before, after):
    """A value that flips forever must take no memory."""
    composition = CoalescedDelta(VARS)
    for _ in range(3):
        composition.add(BindingsDelta.between(VARS, before, after))
        composition.add(BindingsDelta.between(VARS, after, before))

    assert len(composition) == 0
    assert not composition.net_delta()


def test_coalesced_delta_stays_at_two_rows_when_one_value_changes_repeatedly():
    composition = CoalescedDelta(("v",))
    for number in range(1000):
        before, after = Counter([(Literal(number),)]), Counter([(Literal(number + 1),)])
        composition.add(BindingsDelta.between(("v",), before, after))
        assert len(composition) == 2

    assert composition.net_delta() == BindingsDelta(("v",), Counter([(Literal(1000),)]), Counter([(Literal(0),)]))


def test_coalescing_does_not_mutate_its_input_deltas():
    """All subscribers of a query share its deltas."""
    delta = BindingsDelta(("v",), Counter([(Literal(1),)]), Counter())
    composition = CoalescedDelta(("v",))
    composition.add(delta)
    composition.net_delta().added.clear()
    composition.add(delta)

    assert delta.added == Counter([(Literal(1),)])
    assert composition.net_delta().added == Counter({(Literal(1),): 2})
