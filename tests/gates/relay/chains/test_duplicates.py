"""Tests of duplicate detection and its memory limits."""

from __future__ import annotations

from support.signed_batches import CHAIN, make_chain_id

from triplewire.gates.relay.chains.duplicates import DuplicateEventFilter


def test_event_numbers_are_reported_as_new_only_the_first_time_they_are_seen():
    duplicates = DuplicateEventFilter()

    assert duplicates.mark_seen(CHAIN, 1, 3, 0.0) == [(1, 3)]
    assert duplicates.mark_seen(CHAIN, 4, 4, 0.0) == [(4, 4)]
    assert duplicates.mark_seen(CHAIN, 1, 3, 0.0) == []
    assert duplicates.mark_seen(CHAIN, 4, 4, 0.0) == []
    assert duplicates.find_unseen_ranges(CHAIN, 1, 9) == [(5, 9)]


def test_skipped_event_numbers_count_as_new_in_any_order_of_arrival():
    duplicates = DuplicateEventFilter()
    duplicates.mark_seen(CHAIN, 1, 1, 0.0)
    duplicates.mark_seen(CHAIN, 10, 10, 0.0)

    assert duplicates.find_unseen_ranges(CHAIN, 1, 10) == [(2, 9)]
    assert duplicates.mark_seen(CHAIN, 5, 6, 0.0) == [(5, 6)]
    assert duplicates.find_unseen_ranges(CHAIN, 1, 10) == [(2, 4), (7, 9)]
    assert duplicates.mark_seen(CHAIN, 2, 2, 0.0) == [(2, 2)]
    assert duplicates.mark_seen(CHAIN, 9, 9, 0.0) == [(9, 9)]
    assert duplicates.find_unseen_ranges(CHAIN, 1, 10) == [(3, 4), (7, 8)]
    assert duplicates.mark_seen(CHAIN, 3, 12, 0.0) == [(3, 4), (7, 8), (11, 12)]
    assert duplicates.is_duplicate(CHAIN, 1, 12)


def test_checking_for_duplicates_records_nothing():
    """The batch may be forged, and must not hide the real one."""
    duplicates = DuplicateEventFilter()

    assert not duplicates.is_duplicate(CHAIN, 5, 6)
    assert duplicates.find_unseen_ranges(CHAIN, 5, 6) == [(5, 6)]
    assert duplicates.mark_seen(CHAIN, 5, 6, 0.0) == [(5, 6)]
    assert duplicates.is_duplicate(CHAIN, 5, 6)
    assert not duplicates.is_duplicate(CHAIN, 6, 7)
    assert duplicates.find_unseen_ranges(CHAIN, 6, 9) == [(7, 9)]


def test_events_before_the_first_batch_count_as_seen():
    duplicates = DuplicateEventFilter()
    duplicates.mark_seen(CHAIN, 100, 101, 0.0)

    assert duplicates.mark_seen(CHAIN, 98, 99, 0.0) == []


def test_only_events_after_the_configured_start_number_count_as_new():
    duplicates = DuplicateEventFilter()
    duplicates.start_after_event_number(CHAIN, 90, 0.0)

    assert duplicates.mark_seen(CHAIN, 100, 100, 0.0) == [(100, 100)]
    assert duplicates.find_unseen_ranges(CHAIN, 1, 100) == [(91, 99)]
    assert duplicates.mark_seen(CHAIN, 89, 92, 0.0) == [(91, 92)]
    duplicates.start_after_event_number(CHAIN, 0, 0.0)
    assert duplicates.mark_seen(CHAIN, 1, 1, 0.0) == []


def test_falsely_high_start_number_does_not_make_real_events_count_as_duplicates():
    duplicates = DuplicateEventFilter()
    duplicates.start_after_event_number(CHAIN, 2**62, 0.0)

    assert not duplicates.is_duplicate(CHAIN, 5, 5)
    assert duplicates.mark_seen(CHAIN, 5, 5, 0.0) == [(5, 5)]
    assert duplicates.mark_seen(CHAIN, 6, 6, 0.0) == [(6, 6)]


def test_duplicate_filter_uses_the_lowest_of_several_announced_start_numbers():
    duplicates = DuplicateEventFilter()
    duplicates.start_after_event_number(CHAIN, 50, 0.0)
    duplicates.start_after_event_number(CHAIN, 20, 0.0)
    duplicates.start_after_event_number(CHAIN, 70, 0.0)

    duplicates.mark_seen(CHAIN, 100, 100, 0.0)

    assert duplicates.find_unseen_ranges(CHAIN, 1, 100) == [(21, 99)]


def test_replayed_events_of_an_evicted_publisher_are_still_recognized_as_duplicates():
    duplicates = DuplicateEventFilter(max_chains=2)
    for number in range(3):
        duplicates.mark_seen(make_chain_id(number), 1, 5, float(number))

    duplicates.mark_seen(make_chain_id(1), 6, 6, 3.0)
    assert duplicates.find_unseen_ranges(make_chain_id(0), 1, 9) == [(6, 9)]
    assert duplicates.mark_seen(make_chain_id(0), 5, 7, 4.0) == [(6, 7)]
    duplicates.start_after_event_number(make_chain_id(2), 0, 4.0)
    assert duplicates.is_duplicate(make_chain_id(2), 1, 5)


def test_duplicate_filter_forgets_the_missing_events_of_idle_publishers():
    duplicates = DuplicateEventFilter(chain_idle_timeout_s=600.0)

    def has_gap_by_chain():
        """Return which chains still have their gap. An evicted chain counts everything as seen."""
        return [not duplicates.is_duplicate(make_chain_id(number), 1, 3) for number in range(3)]

    for number, now in ((0, 0.0), (1, 500.0)):
        duplicates.mark_seen(make_chain_id(number), 1, 1, now)
        duplicates.mark_seen(make_chain_id(number), 3, 3, now)
    assert has_gap_by_chain() == [True, True, True]
    for first in (1, 3):
        duplicates.mark_seen(make_chain_id(2), first, first, 600.0)
    assert has_gap_by_chain() == [False, True, True]

    duplicates.mark_seen(make_chain_id(1), 4, 4, 700.0)
    duplicates.evict_idle_chains(1_200.0)

    assert has_gap_by_chain() == [False, True, False]


def test_duplicate_filter_remembers_only_a_limited_number_of_evicted_publishers():
    duplicates = DuplicateEventFilter(max_chains=2)
    for number in range(5):
        duplicates.mark_seen(make_chain_id(number), 1, 5, float(number))

    assert [duplicates.is_duplicate(make_chain_id(number), 1, 5) for number in range(5)] == [
        False,
        True,
        True,
        True,
        True,
    ]


def test_filter_over_its_limit_drops_the_oldest_missing_ranges_of_the_publisher_with_most():
    duplicates = DuplicateEventFilter(max_unseen_ranges=10)
    duplicates.mark_seen(make_chain_id(1), 1, 1, 0.0)
    duplicates.mark_seen(make_chain_id(1), 3, 3, 0.0)
    for number in range(1, 101, 2):
        duplicates.mark_seen(make_chain_id(2), number, number, 0.0)

    assert duplicates.find_unseen_ranges(make_chain_id(1), 1, 3) == [(2, 2)]
    missing = duplicates.find_unseen_ranges(make_chain_id(2), 1, 99)
    assert len(missing) <= 9
    assert missing[-1] == (98, 98)
    assert duplicates.is_duplicate(make_chain_id(2), 2, 2)
    assert missing == [(number, number) for number in range(missing[0][0], 99, 2)]
