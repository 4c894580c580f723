"""Tests of the sequencer: when batches are delivered, which gaps are requested, and which are given up."""

from __future__ import annotations

from random import Random

import pytest
from support.signed_batches import CHAIN, make_chain_id, numbered_events, placeholder_batch, signed_batch

from triplewire.gates.relay.chains.gaps import BatchSlice, LostEventsMarker
from triplewire.gates.relay.chains.sequencer import EventSequencer, EventSequencerLimits
from triplewire.gates.relay.protocol.signed_batches import unpack_events

PATIENCE_S = 0.6  # three times the p99 below
SOON_S = 0.06


def make_sequencer(**limits):
    """Return a sequencer with a p99 delay of 200 ms."""
    return EventSequencer(Random(1), EventSequencerLimits(**limits), p99_ms=200.0)


def add_batches(into, *sequence_numbers, now=0.0):
    """Add one single-event batch for each sequence number, and return the numbers that are delivered."""
    return delivered_numbers(
        [delivery for first in sequence_numbers for delivery in into.add_batch(placeholder_batch(first), now)]
    )


def delivered_numbers(deliveries):
    """Return the delivered sequence numbers, with a (first, last) pair for each gap marker."""
    result = []
    for delivery in deliveries:
        if isinstance(delivery, LostEventsMarker):
            result.append((delivery.first_event_number, delivery.last_event_number))
        else:
            assert delivery.first_event_number <= delivery.batch.last_event_number
            result += range(delivery.first_event_number, delivery.batch.last_event_number + 1)
    return result


def requested_ranges(into, now):
    """Return the ranges of the resend requests that are due."""
    return [(want.first_event_number, want.last_event_number) for want in into.pop_due_resend_requests(now)]


def run_until(into, now):
    """Advance to `now` without answering any request, and return the numbers that are delivered."""
    deliveries = []
    while (due := into.next_deadline()) is not None and due <= now:
        deliveries += into.pop_ready_deliveries(due)
        into.pop_due_resend_requests(due)
    return delivered_numbers(deliveries)


def test_batches_in_order_are_delivered_at_once():
    into = make_sequencer()

    assert add_batches(into, 1, 2, 3) == [1, 2, 3]
    assert into.next_deadline() is None
    assert into.get_next_event_number(CHAIN) == 4


def test_out_of_order_batches_are_buffered_until_the_missing_event_arrives():
    into = make_sequencer()

    assert add_batches(into, 1, 3, 4) == [1]
    assert (into.buffered_batch_count, into.buffered_bytes) == (2, 200)
    assert add_batches(into, 2) == [2, 3, 4]
    assert (into.buffered_batch_count, into.buffered_bytes, into.next_deadline()) == (0, 0, None)
    assert into.pop_due_resend_requests(10.0) == []


def test_missing_event_that_arrives_in_time_is_never_requested():
    into = make_sequencer()
    add_batches(into, 1, 3)

    assert into.pop_due_resend_requests(PATIENCE_S - 0.01) == []
    assert add_batches(into, 2, now=PATIENCE_S - 0.01) == [2, 3]
    assert into.pop_due_resend_requests(PATIENCE_S) == []


def test_missing_events_are_requested_after_three_times_the_p99_delivery_delay():
    into = make_sequencer()
    add_batches(into, 1, 4, now=5.0)

    assert into.next_deadline() == pytest.approx(5.0 + PATIENCE_S)
    (want,) = into.pop_due_resend_requests(5.0 + PATIENCE_S)
    assert (
        want.chain_id,
        want.first_event_number,
        want.last_event_number,
        want.failed_attempt_count,
        want.are_events_known_to_exist,
    ) == (CHAIN, 2, 3, 0, True)
    assert into.pop_due_resend_requests(5.0 + PATIENCE_S) == []


@pytest.mark.parametrize(("p99_ms", "patience_s"), [(1.0, 0.15), (100.0, 0.3), (1e9, 9.0)])
def test_wait_before_a_resend_request_is_clamped_for_extreme_p99_delays(p99_ms, patience_s):
    into = make_sequencer()
    into.delivery_delay_p99_ms = p99_ms
    add_batches(into, 1, 3)

    assert into.delivery_delay_p99_ms == p99_ms
    assert into.next_deadline() == pytest.approx(patience_s)


def test_missing_events_are_requested_sooner_when_a_neighbor_announces_it_has_them():
    into = make_sequencer()
    add_batches(into, 1, 4)
    into.record_peer_event_range(CHAIN, 1, 4, "near", 0.1)

    assert 0.1 <= into.next_deadline() <= 0.1 + SOON_S
    (want,) = into.pop_due_resend_requests(0.1 + SOON_S)
    assert (want.first_event_number, want.last_event_number, want.peers_with_events) == (2, 3, {"near"})


def test_announcement_of_unrelated_events_does_not_hasten_a_resend_request():
    into = make_sequencer()
    add_batches(into, 1, 4)

    into.record_peer_event_range(CHAIN, 4, 4, "near", 0.1)
    into.record_peer_event_range(CHAIN, 3, 2, "empty", 0.1)

    assert into.next_deadline() == pytest.approx(PATIENCE_S)


def test_events_announced_beyond_the_last_received_one_are_requested():
    into = make_sequencer()
    add_batches(into, 1)
    into.record_peer_event_range(CHAIN, 1, 1, "a", 1.0)
    assert into.next_deadline() is None

    into.record_peer_event_range(CHAIN, 1, 3, "b", 1.0)
    (want,) = into.pop_due_resend_requests(1.0 + SOON_S)

    assert (
        want.first_event_number,
        want.last_event_number,
        want.peers_with_events,
        want.are_events_known_to_exist,
    ) == (2, 3, {"b"}, False)
    assert add_batches(into, 2, 3, now=1.2) == [2, 3]
    assert into.next_deadline() is None


def test_delivery_after_rejoining_resumes_where_it_stopped_or_reports_the_skipped_events():
    into = make_sequencer()
    add_batches(into, 1, 2, 5)
    into.record_peer_event_range(CHAIN, 1, 9, "a", 0.0)
    into.reset_keeping_positions()
    assert (into.buffered_batch_count, into.buffered_bytes, into.next_deadline()) == (0, 0, None)
    assert into.get_next_event_number(CHAIN) is None
    into.record_peer_event_range(CHAIN, 2, 7, "b", 1.0, 7)
    assert add_batches(into, 8, now=1.0) == []
    assert add_batches(into, 3, 4, 5, 6, 7, now=1.0) == [3, 4, 5, 6, 7, 8]

    into.reset_keeping_positions()
    into.reset_keeping_positions()
    into.record_peer_event_range(CHAIN, 20, 29, "b", 2.0, 25)
    assert add_batches(into, 20, now=2.0) == [(9, 19), 20]
    assert (into.counters.markers, into.counters.lost) == (1, 11)
    assert requested_ranges(into, 3.0) == [(21, 29)]


def test_reset_sequencer_remembers_next_event_numbers_for_a_limited_number_of_publishers():
    into = make_sequencer(max_publisher_chains=2)
    for number in range(5):
        add_batches(into, 1)
        into.add_batch(placeholder_batch(1, chain=make_chain_id(number)), 0.0)
        into.reset_keeping_positions()
    assert len(into._next_numbers_when_stream_left) == 2


def test_unseen_publishers_events_are_requested_from_the_oldest_number_any_peer_announces():
    into = make_sequencer()
    into.record_peer_event_range(CHAIN, 5, 6, "a", 0.0)
    into.record_peer_event_range(CHAIN, 4, 7, "b", 0.0)
    assert into.get_next_event_number(CHAIN) is None

    (want,) = into.pop_due_resend_requests(SOON_S)
    assert (want.first_event_number, want.last_event_number, want.peers_with_events) == (4, 7, {"a", "b"})
    assert add_batches(into, 5, now=0.1) == []
    assert add_batches(into, 4, 6, 7, now=0.1) == [4, 5, 6, 7]
    assert into.next_deadline() is None


def test_later_batch_does_not_repeat_a_pending_resend_request():
    into = make_sequencer()
    into.record_peer_event_range(CHAIN, 1, 3, "a", 0.0)
    into.pop_due_resend_requests(SOON_S)

    assert add_batches(into, 5, now=0.1) == []
    into.record_peer_event_range(CHAIN, 1, 5, "a", 0.1)
    assert requested_ranges(into, 0.2) == []
    assert add_batches(into, 1, 2, 3, 4, now=0.3) == [1, 2, 3, 4, 5]


def test_later_batch_does_not_postpone_the_retry_of_a_pending_resend_request():
    into = make_sequencer()
    into.record_peer_event_range(CHAIN, 1, 3, "a", 0.0)
    into.pop_due_resend_requests(SOON_S)
    add_batches(into, 5, now=0.5)

    assert 1.0 * PATIENCE_S <= into.next_deadline() <= 1.1 * PATIENCE_S + SOON_S


def test_announced_events_that_never_arrive_are_abandoned_without_a_loss_notice():
    into = make_sequencer(max_resend_attempts=2)
    add_batches(into, 1)
    for now in (0.0, 100.0):
        into.record_peer_event_range(CHAIN, 1, 3, "a", now)
        assert requested_ranges(into, now + SOON_S) == [(2, 3)]
        assert run_until(into, now + 100.0) == []
        assert (into.next_deadline(), into.counters.markers) == (None, 0)
    assert into.counters.forgotten == 2


def test_batch_numbered_below_the_announced_start_is_still_delivered():
    into = make_sequencer()
    into.start_after_event_number(CHAIN, 50, 0.0)

    assert add_batches(into, 5, 6) == [5, 6]


def test_announced_events_before_the_configured_start_number_are_not_requested():
    into = make_sequencer()
    into.record_peer_event_range(CHAIN, 1, 9, "a", 0.0)
    into.start_after_event_number(CHAIN, 7, 0.0)

    assert requested_ranges(into, SOON_S) == [(8, 9)]
    assert add_batches(into, 9, 8) == [8, 9]
    into.start_after_event_number(CHAIN, 0, 0.0)
    assert into.get_next_event_number(CHAIN) == 10


def test_new_publishers_first_two_batches_are_delivered_in_order_when_they_arrive_swapped():
    into = make_sequencer()
    into.start_after_event_number(CHAIN, 0, 0.0)

    assert add_batches(into, 2) == []
    assert add_batches(into, 1) == [1, 2]


def test_new_publishers_events_are_requested_from_the_lowest_start_that_peers_suggest():
    into = make_sequencer()
    into.record_peer_event_range(CHAIN, 1, 9, "a", 0.0, backfill_start=8)
    into.record_peer_event_range(CHAIN, 1, 9, "b", 0.0, backfill_start=7)
    (want,) = into.pop_due_resend_requests(SOON_S)
    assert (want.first_event_number, want.last_event_number) == (7, 9)
    into.record_peer_event_range(CHAIN, 1, 10, "a", 0.1, backfill_start=11)

    assert add_batches(into, 8, now=0.2) == []
    assert add_batches(into, 7, 9, 10, now=0.2) == [7, 8, 9, 10]
    into.record_peer_event_range(CHAIN, 1, 12, "a", 0.3, backfill_start=13)
    assert requested_ranges(into, 0.3 + SOON_S) == [(11, 12)]


def test_later_announcement_does_not_raise_the_first_event_number_to_request():
    into = make_sequencer()
    into.record_peer_event_range(CHAIN, 1, 9, "a", 0.0, backfill_start=10)
    assert into.next_deadline() is None
    into.remove_peer("a", 1.0)
    into.record_peer_event_range(CHAIN, 1, 12, "a", 100.0, backfill_start=13)

    assert requested_ranges(into, 100.0 + SOON_S) == [(10, 12)]


def test_events_known_to_exist_are_reported_as_lost_if_they_never_arrive():
    into = make_sequencer(max_resend_attempts=1)
    add_batches(into, 1, 4)
    assert into.has_missing_events(CHAIN, 2, 2) and into.has_missing_events(CHAIN, 5, 5)
    assert not into.has_missing_events(CHAIN, 4, 4) and not into.has_missing_events(make_chain_id(1), 1, 1)
    into.mark_events_known_to_exist(CHAIN, 3, 6, 0.0)
    into.mark_events_known_to_exist(CHAIN, 1, 5, 0.0)

    assert run_until(into, 100.0) == [(2, 3), 4, (5, 6)]
    into.mark_events_known_to_exist(make_chain_id(1), 3, 4, 100.0)
    assert run_until(into, 200.0) == [(3, 4)]
    assert (
        into.get_next_event_number(CHAIN),
        into.get_next_event_number(make_chain_id(1)),
        into.counters.lost,
    ) == (7, 5, 6)


def test_peer_announcing_no_cached_events_still_sets_the_next_expected_event_number():
    into = make_sequencer()
    into.record_peer_event_range(CHAIN, 8, 7, "a", 0.0)

    assert into.next_deadline() is None
    assert add_batches(into, 9) == []
    assert add_batches(into, 8) == [8, 9]


def test_delivery_without_a_known_start_begins_at_the_first_batch_and_drops_earlier_ones():
    into = make_sequencer()

    assert add_batches(into, 7, 8) == [7, 8]
    assert add_batches(into, 6) == []
    assert into.counters.late == 1


def test_missing_events_are_reported_as_lost_after_the_last_resend_attempt():
    into = make_sequencer(max_resend_attempts=3)
    add_batches(into, 1, 4, 5, 7)
    asked = []
    now = 0.0
    given = []
    while (due := into.next_deadline()) is not None:
        now = due
        given += into.pop_ready_deliveries(now)
        asked += [(want.first_event_number, want.failed_attempt_count) for want in into.pop_due_resend_requests(now)]

    assert delivered_numbers(given) == [(2, 3), 4, 5, (6, 6), 7]
    assert sorted(asked) == [(2, 0), (2, 1), (2, 2), (6, 0), (6, 1), (6, 2)]
    assert now <= into.max_wait_for_missing_events_s
    assert (into.counters.markers, into.counters.lost, into.buffered_batch_count) == (2, 3, 0)


def test_delay_between_repeated_resend_requests_grows():
    into = make_sequencer()
    add_batches(into, 1, 3)
    times = []
    while (due := into.next_deadline()) is not None:
        times.append(due)
        into.pop_ready_deliveries(due)
        into.pop_due_resend_requests(due)
    waits = [after - before for before, after in zip([0.0, *times], times, strict=False)]

    # The initial wait comes first, then five retry delays. The last is long enough for any reply.
    expected = [PATIENCE_S, *[PATIENCE_S * 1.5**tried for tried in range(4)], 5.0]
    assert [0 <= found / wait - 1 <= 0.1 for found, wait in zip(waits, expected, strict=True)] == [True] * 6


def test_event_arriving_after_it_was_reported_lost_is_dropped_and_counted_as_late():
    into = make_sequencer()
    add_batches(into, 1, 3)
    assert run_until(into, 100.0) == [(2, 2), 3]

    assert add_batches(into, 2, now=100.0) == []
    assert into.counters.late == 1
    assert add_batches(into, 4, now=100.0) == [4]


def test_given_up_event_is_still_delivered_if_it_arrives_before_its_loss_is_reported():
    into = make_sequencer(max_resend_attempts=1)
    add_batches(into, 1, 3)
    add_batches(into, 5, now=0.01)
    into.record_peer_event_range(CHAIN, 4, 4, "a", 0.02)  # The later gap is requested and given up first.
    assert run_until(into, PATIENCE_S) == []
    assert run_until(into, 0.1 + 1.1 * PATIENCE_S) == []

    assert add_batches(into, 4, now=1.0) == []
    assert run_until(into, 100.0) == [(2, 2), 3, 4, 5]


def test_missing_event_of_one_publisher_does_not_block_delivery_for_another():
    into = make_sequencer()
    into.add_batch(placeholder_batch(1, chain=make_chain_id(1)), 0.0)
    into.add_batch(placeholder_batch(3, chain=make_chain_id(1)), 0.0)

    assert delivered_numbers(into.add_batch(placeholder_batch(1, chain=make_chain_id(2)), 0.0)) == [1]
    assert delivered_numbers(into.add_batch(placeholder_batch(2, chain=make_chain_id(2)), 0.0)) == [2]


def test_events_unavailable_reply_triggers_a_new_request_without_counting_as_a_retry():
    into = make_sequencer()
    add_batches(into, 1, 3)
    (want,) = into.pop_due_resend_requests(PATIENCE_S)
    assert want.peers_without_events == frozenset()

    into.record_peer_lacks_events(CHAIN, 2, 2, "a", 0.7)
    assert into.next_deadline() == 0.7
    (want,) = into.pop_due_resend_requests(0.7)
    assert (want.first_event_number, want.failed_attempt_count, want.peers_without_events) == (2, 0, {"a"})

    into.record_peer_lacks_events(CHAIN, 2, 2, "a", 0.8)
    assert into.pop_due_resend_requests(0.8) == []
    into.record_peer_lacks_events(CHAIN, 1, 9, "b", 0.8)
    (want,) = into.pop_due_resend_requests(0.8)
    assert want.peers_without_events == {"a", "b"}

    (want,) = into.pop_due_resend_requests(PATIENCE_S * 2.2)
    assert (want.failed_attempt_count, want.peers_without_events) == (1, frozenset())


def test_events_unavailable_reply_for_unrequested_events_is_ignored():
    into = make_sequencer()
    add_batches(into, 1, 3)

    into.record_peer_lacks_events(CHAIN, 2, 2, "a", 0.1)
    into.record_peer_lacks_events(make_chain_id(5), 2, 2, "a", 0.1)

    assert into.pop_due_resend_requests(0.1) == []


def test_events_known_only_from_announcements_are_requested_only_from_the_announcing_peers():
    into = make_sequencer()
    add_batches(into, 1)
    into.record_peer_event_range(CHAIN, 1, 5, "a", 0.0)
    into.record_peer_event_range(CHAIN, 3, 9, "b", 0.0)
    (want,) = into.pop_due_resend_requests(SOON_S)
    assert (
        want.first_event_number,
        want.last_event_number,
        want.peers_with_events,
        want.are_events_known_to_exist,
    ) == (2, 9, {"a", "b"}, False)

    into.record_peer_lacks_events(CHAIN, 2, 9, "a", 0.1)
    (want,) = into.pop_due_resend_requests(0.1)
    assert (want.first_event_number, want.last_event_number, want.peers_with_events) == (3, 9, {"b"})
    into.record_peer_lacks_events(CHAIN, 3, 9, "b", 0.2)

    assert into.pop_due_resend_requests(0.2) == []
    assert into.next_deadline() is None
    assert into.counters.markers == 0


def test_false_range_announcements_cannot_make_the_sequencer_skip_future_events():
    into = make_sequencer()
    into.record_peer_event_range(CHAIN, 2**62, 2**62 + 5, "liar", 0.0)
    now = 0.0
    for first in range(1, 20):
        assert add_batches(into, first, now=now) == [first]
        into.record_peer_event_range(CHAIN, 1, 2**62, "liar", now)
        now += 1.0
        assert run_until(into, now) == []
    assert run_until(into, 1_000.0) == []
    assert (into.next_deadline(), into.counters.markers, into.counters.late) == (None, 0, 0)


def test_false_range_announcements_do_not_use_up_the_retries_for_really_missing_events():
    into = make_sequencer(max_resend_attempts=2)
    add_batches(into, 1)
    into.record_peer_event_range(CHAIN, 1, 50, "liar", 0.0)
    run_until(into, 1.5)
    assert add_batches(into, 5, now=1.5) == []

    (want,) = [want for want in into.pop_due_resend_requests(1.5 + PATIENCE_S) if want.are_events_known_to_exist]
    assert (want.first_event_number, want.last_event_number, want.failed_attempt_count) == (2, 4, 0)


def test_long_range_of_missing_events_is_requested_in_parts():
    into = make_sequencer(max_events_per_request=10, max_resend_attempts=2)
    into.record_peer_event_range(CHAIN, 1, 25, "a", 0.0)
    now, asked, found = 0.0, [], []
    while (due := into.next_deadline()) is not None:
        now = due
        for want in into.pop_due_resend_requests(now):
            asked.append((want.first_event_number, want.last_event_number))
            for first in range(want.first_event_number, want.last_event_number + 1):
                now += 0.05
                found += delivered_numbers(into.add_batch(placeholder_batch(first), now))

    assert asked == [(1, 10), (11, 20), (21, 25)]
    assert found == list(range(1, 26))
    assert now < 25 * 0.05 + 2 * SOON_S


def test_missing_events_are_not_requested_again_while_the_reply_is_still_arriving():
    into = make_sequencer()
    add_batches(into, 1, 100)
    (want,) = into.pop_due_resend_requests(PATIENCE_S)
    assert (want.first_event_number, want.last_event_number) == (2, 99)
    for first in range(2, 20):
        now = PATIENCE_S + (first - 1) * 0.5 * PATIENCE_S
        assert add_batches(into, first, now=now) == [first]
        assert into.pop_due_resend_requests(now) == []


def test_part_of_a_missing_range_that_a_peer_has_is_recovered_and_the_rest_reported_lost():
    into = make_sequencer(max_events_per_request=10, max_resend_attempts=1)
    add_batches(into, 1)
    into.add_batch(placeholder_batch(61), 0.0)
    into.record_peer_event_range(CHAIN, 31, 61, "a", 0.0)

    found = []
    while (due := into.next_deadline()) is not None:
        found += into.pop_ready_deliveries(due)
        for want in into.pop_due_resend_requests(due):
            for first in range(want.first_event_number, want.last_event_number + 1):
                if "a" in want.peers_with_events:
                    found += into.add_batch(placeholder_batch(first), due)

    assert delivered_numbers(found) == [(2, 30), *range(31, 62)]


def test_adjacent_ranges_of_lost_events_are_reported_in_one_loss_notice():
    into = make_sequencer(max_resend_attempts=1)
    add_batches(into, 1, 61)
    into.record_peer_event_range(CHAIN, 31, 61, "a", 0.0)

    assert run_until(into, 100.0) == [(2, 60), 61]
    assert (into.counters.markers, into.counters.lost) == (1, 59)


def test_missing_events_that_a_peer_already_announced_are_requested_before_the_others():
    into = make_sequencer(max_events_per_request=10)
    into.start_after_event_number(CHAIN, 0, 0.0)
    into.record_peer_event_range(CHAIN, 31, 60, "a", 0.0)
    into.add_batch(placeholder_batch(61), 0.0)

    assert requested_ranges(into, SOON_S) == [(31, 40)]
    assert (1, 10) in requested_ranges(into, PATIENCE_S)


def test_overlapping_batch_delivers_only_its_new_events():
    into = make_sequencer()
    into.start_after_event_number(CHAIN, 5, 0.0)
    into.add_batch(signed_batch(6, 1), 0.0)
    parcel = signed_batch(4, 5)

    (piece,) = into.add_batch(parcel, 0.0)

    assert piece == BatchSlice(parcel, 7)
    assert piece.select_undelivered_events(unpack_events(parcel)) == numbered_events(7, 2)
    assert into.get_next_event_number(CHAIN) == 9


def test_duplicate_batch_is_not_buffered_twice():
    into = make_sequencer()
    add_batches(into, 1, 3)

    assert add_batches(into, 3, 3) == []
    assert into.buffered_batch_count == 1
    assert add_batches(into, 2) == [2, 3]


def test_buffered_batch_inside_a_larger_one_is_delivered_once():
    into = make_sequencer()
    add_batches(into, 1, 5)
    into.add_batch(placeholder_batch(4, 3), 0.0)
    assert into.buffered_batch_count == 2

    assert add_batches(into, 2, 3) == [2, 3, 4, 5, 6]
    assert (into.buffered_batch_count, into.buffered_bytes) == (0, 0)


@pytest.mark.parametrize("limits", [{"max_buffered_batches": 3}, {"max_buffered_bytes": 300}])
def test_full_reorder_buffer_reports_the_oldest_missing_event_as_lost_early(limits):
    into = make_sequencer(**limits)
    add_batches(into, 1, 3, 5, 7)

    assert add_batches(into, 9) == [(2, 2), 3]
    assert (into.buffered_batch_count, into.buffered_bytes, into.counters.early, into.counters.markers) == (
        3,
        300,
        1,
        1,
    )
    assert add_batches(into, 2) == []
    assert add_batches(into, 4, 6, 8) == [4, 5, 6, 7, 8, 9]


def test_full_reorder_buffer_gives_up_first_on_the_publisher_with_most_buffered_batches():
    into = make_sequencer(max_buffered_batches=5)
    add_batches(into, 1, 3)
    for first in (1, 3, 5, 7, 9):
        found = into.add_batch(placeholder_batch(first, chain=make_chain_id(9)), 0.0)
    assert found == []

    found = into.add_batch(placeholder_batch(11, chain=make_chain_id(9)), 0.0)

    assert delivered_numbers(found) == [(2, 2), 3]
    assert found[0].chain_id == make_chain_id(9)
    assert add_batches(into, 2) == [2, 3]


def test_least_recently_used_publisher_is_evicted_but_keeps_its_next_event_number():
    into = make_sequencer(max_publisher_chains=2)
    add_batches(into, 1, 3)
    for number in (1, 2):
        found = into.add_batch(placeholder_batch(1, chain=make_chain_id(number)), float(number))

    assert delivered_numbers(found) == [(2, 2), 3, 1]
    assert len(into) == 2
    assert into.get_next_event_number(CHAIN) == 4
    assert into.buffered_batch_count == 0
    assert add_batches(into, 2, now=3.0) == []
    assert add_batches(into, 4, now=3.0) == [4]


def test_evicting_a_publisher_delivers_its_buffered_batches_and_reports_its_missing_events():
    into = make_sequencer(max_publisher_chains=1)
    add_batches(into, 1, 3)
    into.start_after_event_number(make_chain_id(1), 0, 1.0)

    assert into.next_deadline() == 1.0
    assert delivered_numbers(into.pop_ready_deliveries(1.0)) == [(2, 2), 3]
    assert into.next_deadline() is None


def test_delivered_events_of_an_evicted_publisher_are_not_requested_again():
    into = make_sequencer(chain_idle_timeout_s=600.0)
    add_batches(into, 1, 2)
    into.start_after_event_number(make_chain_id(1), 0, 601.0)
    assert len(into) == 1

    into.record_peer_event_range(CHAIN, 1, 2, "a", 602.0)
    assert (into.next_deadline(), len(into)) == (None, 1)
    into.record_peer_event_range(CHAIN, 1, 3, "a", 602.0)
    assert requested_ranges(into, 603.0) == [(3, 3)]


def test_announcements_from_hundreds_of_peers_cause_a_bounded_number_of_resend_requests():
    into = make_sequencer()
    add_batches(into, 1, 1_000)
    for number in range(2, 900):
        into.record_peer_event_range(CHAIN, number, 1_000, f"peer {number}", 0.0)
        into.record_peer_event_range(CHAIN, number, 1_000, "peer 2", 0.0)

    wants = into.pop_due_resend_requests(SOON_S)
    assert len(wants) <= 40
    assert max(len(want.peers_with_events) for want in wants) <= 32
    assert add_batches(into, *range(2, 1_000)) == list(range(2, 1_001))
    assert into.next_deadline() is None
