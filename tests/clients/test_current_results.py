"""Tests of how a subscription's current results are maintained from deltas."""

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal

from triplewire.broker.model import Bindings, BindingsDelta
from triplewire.broker.wire.results import SORT_KEY_COLUMN
from triplewire.clients.current_results import CurrentResults
from triplewire.clients.rows import Row

terms = st.one_of(st.none(), st.integers(0, 3).map(Literal), st.sampled_from("ab").map(BlankNode))
rows = st.tuples(terms, terms)
bags = st.lists(rows, max_size=6).map(Counter)
ONE, TWO = Literal(1), Literal(2)


def initial_results(variables, *rows):
    return BindingsDelta.first(Bindings(variables, rows))


@given(bags, st.lists(bags, max_size=5))
def test_applied_deltas_give_the_expected_rows(start, answers):
    results = CurrentResults()
    results.apply_delta(BindingsDelta(("x", "y"), start, Counter()))
    before = start
    for after in answers:
        results.apply_delta(BindingsDelta.between(("x", "y"), before, after))
        before = after

        assert results.rows == after


@given(bags, bags)
def test_replace_returns_difference_from_previous_rows(before, after):
    results = CurrentResults()
    results.apply_delta(BindingsDelta(("x", "y"), before, Counter()))

    difference = results.replace_all_rows(BindingsDelta(("x", "y"), after, Counter()))

    assert difference == BindingsDelta.between(("x", "y"), before, after)
    assert results.rows == after


@given(bags, bags)
def test_replace_accepts_variables_in_another_order(before, after):
    """Another version of the broker may order them differently."""
    results = CurrentResults()
    results.apply_delta(BindingsDelta(("x", "y"), before, Counter()))
    swapped = Counter({(y, x): count for (x, y), count in after.items()})

    results.replace_all_rows(BindingsDelta(("y", "x"), swapped, Counter()))

    assert results.rows == (after if before else swapped)
    assert results.vars == (("x", "y") if before else ("y", "x"))


def test_variable_names_missing_from_empty_initial_results_are_taken_from_the_first_change():
    """Older brokers send an empty object for empty results."""
    results = CurrentResults()
    results.apply_delta(initial_results(()))

    change = results.apply_delta(BindingsDelta(("x",), Counter([(ONE,)]), Counter()))

    assert results.vars == change.vars == ("x",)
    assert results.rows == Counter([(ONE,)])


def test_variable_names_are_kept_when_results_are_replaced_by_empty_ones_without_names():
    results = CurrentResults()
    results.apply_delta(initial_results(("x",), (ONE,)))

    difference = results.replace_all_rows(initial_results(()))

    assert difference == BindingsDelta(("x",), Counter(), Counter([(ONE,)]))
    assert results.vars == ("x",)


def test_new_variable_is_unbound_in_existing_rows():
    results = CurrentResults()
    results.apply_delta(initial_results(("x",), (ONE,)))

    results.apply_delta(BindingsDelta(("x", "y"), Counter([(TWO, ONE)]), Counter()))

    assert results.rows == Counter([(ONE, None), (TWO, ONE)])


def test_blank_nodes_are_compared_by_label():
    """A broker keeps the identity of its blank nodes, so another label is another node."""
    results = CurrentResults()
    results.apply_delta(initial_results(("x",), (BlankNode("a"),), (BlankNode("b"),)))

    difference = results.replace_all_rows(initial_results(("x",), (BlankNode("a"),), (BlankNode("c"),)))

    assert difference.added == Counter([(BlankNode("c"),)])
    assert difference.removed == Counter([(BlankNode("b"),)])


def test_later_deltas_do_not_mutate_earlier_notification():
    results = CurrentResults()
    notification = initial_results(("x",), (ONE,))
    results.apply_delta(initial_results(("x",)))
    results.replace_all_rows(notification)

    results.apply_delta(BindingsDelta(("x",), Counter([(ONE,)]), Counter()))

    assert notification.added == Counter([(ONE,)])


def test_removing_unknown_row_leaves_no_negative_count():
    results = CurrentResults()
    results.apply_delta(initial_results(("x",)))

    results.apply_delta(BindingsDelta(("x",), Counter(), Counter([(ONE,)])))

    assert results.rows == Counter()


@given(st.sampled_from(["b", SORT_KEY_COLUMN]), st.lists(st.tuples(bags, st.booleans()), max_size=6))
def test_cached_value_rows_equal_new_ones(second_column, steps):
    variables = ("a", second_column)
    results, previous = CurrentResults(), Counter()
    for bag, starts_over in steps:
        if starts_over:
            results.replace_all_rows(BindingsDelta(variables, bag, Counter()))
        else:
            results.apply_delta(BindingsDelta.between(variables, previous, bag))
        previous = bag
        assert results.list_value_rows() == [Row(results.vars, terms) for terms in results.list_rows()]
        results.list_value_rows().clear()  # the list belongs to the program
