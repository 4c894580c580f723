"""Tests of the schedule of resend requests."""

from __future__ import annotations

from random import Random

import pytest
from support.signed_batches import CHAIN

from triplewire.gates.relay.chains.gaps import EventGap, PublisherChainState, ResendRequestSchedule


def make_gap(due, first=2, last=3):
    """Return a proven gap that is due at the given time."""
    return EventGap(PublisherChainState(CHAIN, 0.0), first, last, due, are_events_known_to_exist=True)


def make_schedule(tries=5):
    """Return a schedule with a p99 delay of 100 ms."""
    return ResendRequestSchedule(Random(1), tries, 100.0)


def test_resend_schedule_returns_requests_in_order_of_due_time():
    times = make_schedule()
    gaps = [make_gap(due) for due in (3.0, 1.0, 2.0)]
    for each in gaps:
        times.schedule_gap(each)

    assert times.next_deadline() == 1.0
    assert times.pop_due_gap(0.9) is None
    assert [times.pop_due_gap(3.0) for _ in range(4)] == [gaps[1], gaps[2], gaps[0], None]


def test_postponed_resend_request_becomes_due_at_its_new_time_without_rescheduling():
    times, later = make_schedule(), make_gap(1.0)
    times.schedule_gap(later)
    later.next_attempt_at = 5.0

    assert times.next_deadline() == 5.0
    assert times.pop_due_gap(4.9) is None
    assert times.pop_due_gap(5.0) is later


def test_resend_request_rescheduled_earlier_becomes_due_once_at_the_new_time():
    times, sooner = make_schedule(), make_gap(5.0)
    times.schedule_gap(sooner)
    sooner.next_attempt_at = 1.0
    times.schedule_gap(sooner)

    assert times.pop_due_gap(1.0) is sooner
    sooner.next_attempt_at = 9.0
    times.schedule_gap(sooner)
    assert times.pop_due_gap(8.0) is None
    assert times.pop_due_gap(9.0) is sooner


def test_no_resend_request_is_due_for_events_that_arrived_or_were_given_up():
    times = make_schedule()
    closed, lost = make_gap(1.0), make_gap(2.0)
    times.schedule_gap(closed)
    times.schedule_gap(lost)
    closed.mark_empty()
    lost.is_given_up = True

    assert times.next_deadline() is None
    assert times.pop_due_gap(10.0) is None


def test_resend_schedule_stays_small_after_many_satisfied_requests():
    times = make_schedule()
    still = make_gap(50.0)
    times.schedule_gap(still)
    for _ in range(20_000):
        filled = make_gap(100.0)
        times.schedule_gap(filled)
        filled.mark_empty()

    assert len(times._gaps_by_due_time) <= 1_024
    assert times.next_deadline() == 50.0


@pytest.mark.parametrize("tries", [1, 5, 10_000])
def test_retry_delays_grow_up_to_a_limit(tries):
    times = make_schedule(tries)

    waits = [times.pick_retry_time(tried, 0.0) for tried in range(1, tries + 1)]

    assert max(waits) <= 11.0
    assert 0.3 <= waits[0] <= 0.33 or tries == 1
    assert waits[-1] >= 5.0
    assert times.first_request_delay_s + sum(waits) <= times.max_wait_before_giving_up_s


def test_splitting_a_missing_event_range_copies_its_retry_state_to_the_second_part():
    whole = make_gap(1.0, 2, 9)
    whole.resend_request_count, whole.peers_without_events, whole.last_requested_event_number = 2, {"a"}, 8

    rest = whole.copy_starting_at(6)
    whole.peers_without_events.clear()

    assert (
        rest.first_event_number,
        rest.last_event_number,
        rest.resend_request_count,
        rest.peers_without_events,
        rest.last_requested_event_number,
        rest.are_events_known_to_exist,
    ) == (
        6,
        9,
        2,
        {"a"},
        8,
        True,
    )
