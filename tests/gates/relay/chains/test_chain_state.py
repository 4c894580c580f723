"""Tests of one chain's gaps, buffered batches and claims."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from support.signed_batches import CHAIN, placeholder_batch

from triplewire.gates.relay.chains.gaps import BatchSlice, EventGap, LostEventsMarker, PublisherChainState


def make_chain(*gaps, newest=100):
    """Return a chain whose next event is 1, with the given gaps."""
    state = PublisherChainState(CHAIN, 0.0)
    state.resume_at_event_number(1)
    state.newest_event_number = newest
    state.missing_event_ranges = [
        EventGap(state, first, last, 1.0, are_events_known_to_exist=True) for first, last in gaps
    ]
    return state


def gap_ranges(state):
    """Return the first and last number of each of the chain's gaps."""
    return [(gap.first_event_number, gap.last_event_number) for gap in state.missing_event_ranges]


def test_received_events_shrink_split_or_remove_a_range_of_missing_events():
    made = make_chain((1, 9), (20, 29))

    assert made.mark_events_received(1, 2) == (True, None)
    assert made.mark_events_received(8, 19) == (True, None)
    fresh, rest = made.mark_events_received(24, 25)
    assert fresh
    assert (rest.first_event_number, rest.last_event_number) == (26, 29)
    assert gap_ranges(made) == [(3, 7), (20, 23), (26, 29)]
    assert made.mark_events_received(8, 19) == (False, None)
    assert made.mark_events_received(1, 24) == (True, None)
    assert gap_ranges(made) == [(26, 29)]
    assert made.missing_event_ranges == [rest]


@given(st.lists(st.tuples(st.integers(1, 40), st.integers(1, 10)), max_size=20))
def test_gaps_agree_with_a_set_of_missing_numbers(parts):
    made, missing = make_chain((1, 50)), set(range(1, 51))
    for first, count in parts:
        numbers = set(range(first, first + count))
        fresh, _ = made.mark_events_received(first, first + count - 1)
        assert fresh == bool(numbers & missing)
        missing -= numbers
        assert [number for begin, end in gap_ranges(made) for number in range(begin, end + 1)] == sorted(missing)


def test_missing_event_range_can_be_split_only_at_a_number_inside_it():
    made = make_chain((3, 9))

    assert made.split_gap_at_event_number(3) is None
    assert made.split_gap_at_event_number(10) is None
    assert made.split_gap_at_event_number(9).first_event_number == 9
    assert made.split_gap_at_event_number(5).first_event_number == 5
    assert gap_ranges(made) == [(3, 4), (5, 8), (9, 9)]


def test_lost_events_are_reported_only_after_all_earlier_events_are_delivered():
    made = make_chain((1, 2), (4, 4))
    for first in (5, 3):
        made.buffer_batch(placeholder_batch(first))
    made.missing_event_ranges[1].is_given_up = True
    assert made.pop_in_order_deliveries() == []

    made.mark_events_received(1, 2)
    made.next_number_to_deliver = 3

    assert made.pop_in_order_deliveries() == [
        BatchSlice(placeholder_batch(3), 3),
        LostEventsMarker(CHAIN, 4, 4),
        BatchSlice(placeholder_batch(5), 5),
    ]
    assert (
        made.next_number_to_deliver,
        made.buffered_bytes,
        made.buffered_batches,
        made.missing_event_ranges,
    ) == (6, 0, [], [])


def test_peer_lookup_returns_peers_whose_announced_range_overlaps_the_wanted_events():
    made = make_chain()
    made.announced_ranges_by_peer = {"a": (1, 10), "b": (8, 20), "none": (9, 8)}

    assert made.find_peers_with_events(5, 7) == {"a"}
    assert made.find_peers_with_events(8, 9) == {"a", "b"}
    assert made.find_peers_with_events(21, 30) == frozenset()


def test_peers_announced_range_shrinks_when_it_reports_events_as_unavailable():
    made = make_chain(newest=0)
    made.announced_ranges_by_peer = {"a": (1, 10)}

    assert not made.shrink_announced_range("b", 1, 10)
    assert not made.shrink_announced_range("a", 11, 20)
    assert made.shrink_announced_range("a", 1, 4)
    assert made.announced_ranges_by_peer == {"a": (5, 10)}
    assert made.shrink_announced_range("a", 8, 8)
    assert made.announced_ranges_by_peer == {"a": (5, 7)}
    assert made.shrink_announced_range("a", 2, 7)
    assert made.announced_ranges_by_peer == {}


def test_unreceived_range_spans_all_peer_announcements_beyond_the_newest_received_event():
    made = make_chain(newest=10)
    assert made.get_announced_unreceived_range() is None

    made.announced_ranges_by_peer = {"a": (1, 10), "none": (21, 20)}
    assert made.get_announced_unreceived_range() is None
    made.announced_ranges_by_peer |= {"b": (5, 15), "c": (18, 30)}
    assert made.get_announced_unreceived_range() == (11, 30)
    made.announced_ranges_by_peer.pop("b")
    assert made.get_announced_unreceived_range() == (18, 30)
