"""Tests of one chain's gaps, buffered batches and claims."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from support.signed_batches import CHAIN, placeholder_batch

from triplewire.gates.relay.chains.gaps import BatchSlice, ChainGap, ChainState, GapMarker


def make_chain(*gaps, newest=100):
    """Return a chain whose next event is 1, with the given gaps."""
    state = ChainState(CHAIN, 0.0)
    state.resume_at(1)
    state.newest = newest
    state.gaps = [ChainGap(state, first, last, 1.0, is_proven=True) for first, last in gaps]
    return state


def gap_ranges(state):
    """Return the first and last number of each of the chain's gaps."""
    return [(gap.first, gap.last) for gap in state.gaps]


def test_gap_can_be_filled_at_either_end_in_the_middle_or_entirely():
    made = make_chain((1, 9), (20, 29))

    assert made.fill(1, 2) == (True, None)
    assert made.fill(8, 19) == (True, None)
    fresh, rest = made.fill(24, 25)
    assert fresh
    assert (rest.first, rest.last) == (26, 29)
    assert gap_ranges(made) == [(3, 7), (20, 23), (26, 29)]
    assert made.fill(8, 19) == (False, None)
    assert made.fill(1, 24) == (True, None)
    assert gap_ranges(made) == [(26, 29)]
    assert made.gaps == [rest]


@given(st.lists(st.tuples(st.integers(1, 40), st.integers(1, 10)), max_size=20))
def test_gaps_agree_with_a_set_of_missing_numbers(parts):
    made, missing = make_chain((1, 50)), set(range(1, 51))
    for first, count in parts:
        numbers = set(range(first, first + count))
        fresh, _ = made.fill(first, first + count - 1)
        assert fresh == bool(numbers & missing)
        missing -= numbers
        assert [number for begin, end in gap_ranges(made) for number in range(begin, end + 1)] == sorted(
            missing
        )


def test_gap_is_split_only_at_an_inner_number():
    made = make_chain((3, 9))

    assert made.split_gap(3) is None
    assert made.split_gap(10) is None
    assert made.split_gap(9).first == 9
    assert made.split_gap(5).first == 5
    assert gap_ranges(made) == [(3, 4), (5, 8), (9, 9)]


def test_lost_gap_is_reported_only_when_its_turn_comes():
    made = make_chain((1, 2), (4, 4))
    for first in (5, 3):
        made.buffer_batch(placeholder_batch(first))
    made.gaps[1].is_lost = True
    assert made.pop_deliverable() == []

    made.fill(1, 2)
    made.next_number = 3

    assert made.pop_deliverable() == [
        BatchSlice(placeholder_batch(3), 3),
        GapMarker(CHAIN, 4, 4),
        BatchSlice(placeholder_batch(5), 5),
    ]
    assert (made.next_number, made.buffered_bytes, made.buffered, made.gaps) == (6, 0, [], [])


def test_holders_are_the_peers_whose_claims_overlap_the_range():
    made = make_chain()
    made.claims = {"a": (1, 10), "b": (8, 20), "none": (9, 8)}

    assert made.find_holders(5, 7) == {"a"}
    assert made.find_holders(8, 9) == {"a", "b"}
    assert made.find_holders(21, 30) == frozenset()


def test_absent_range_shrinks_the_claim():
    made = make_chain(newest=0)
    made.claims = {"a": (1, 10)}

    assert not made.shrink_claim("b", 1, 10)
    assert not made.shrink_claim("a", 11, 20)
    assert made.shrink_claim("a", 1, 4)
    assert made.claims == {"a": (5, 10)}
    assert made.shrink_claim("a", 8, 8)
    assert made.claims == {"a": (5, 7)}
    assert made.shrink_claim("a", 2, 7)
    assert made.claims == {}


def test_claimed_tail_spans_all_claims_beyond_the_newest_event():
    made = make_chain(newest=10)
    assert made.get_claimed_tail() is None

    made.claims = {"a": (1, 10), "none": (21, 20)}
    assert made.get_claimed_tail() is None
    made.claims |= {"b": (5, 15), "c": (18, 30)}
    assert made.get_claimed_tail() == (11, 30)
    made.claims.pop("b")
    assert made.get_claimed_tail() == (18, 30)
