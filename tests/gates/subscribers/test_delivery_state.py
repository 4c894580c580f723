"""The delivery state of one subscription in a send queue."""

from __future__ import annotations

import pytest
from support.lines import delta, make_line_notification

from triplewire.gates.subscribers.delivery_state import (
    ESTIMATED_ROW_BYTES,
    CoalescedNotification,
    SubscriptionDeliveryState,
)
from triplewire.gates.subscribers.missed_changes import MissedChanges, count_changed_rows


def test_count_of_changed_result_rows_counts_duplicate_rows_once():
    assert count_changed_rows(delta([1, 1, 2], [3])) == 3


def test_merging_into_a_pending_notification_does_not_modify_the_original_result_change():
    first = delta([1])
    pending = CoalescedNotification(make_line_notification(1, first))
    assert pending.combined_delta() is first
    assert pending.estimated_bytes == 2 * ESTIMATED_ROW_BYTES
    pending.merge_delta(delta([2], [1]))
    assert pending.combined_delta() == delta([2])
    assert pending.estimated_bytes == 2 * ESTIMATED_ROW_BYTES
    assert first == delta([1])
    pending.merge_delta(delta([], [2]))
    assert not pending.combined_delta()
    assert pending.estimated_bytes == ESTIMATED_ROW_BYTES


def test_sent_notifications_are_renumbered_consecutively():
    state = SubscriptionDeliveryState(make_line_notification(5), is_resumable=True)
    first = make_line_notification(5)
    assert state.assign_next_sequence_number(first) is first
    assert [state.assign_next_sequence_number(make_line_notification(number)).sequence for number in (9, 12)] == [6, 7]


@pytest.mark.parametrize(("sequence", "change"), [(4, delta([5, 6, 7])), (5, delta([6, 7])), (6, delta([7]))])
def test_replay_combines_sent_and_missed_changes_after_a_sequence_number(sequence, change):
    state = SubscriptionDeliveryState(make_line_notification(3), is_resumable=True)
    for number in (3, 4, 5, 6):
        state.assign_next_sequence_number(make_line_notification(number))
        if number > 4:
            state.sent_deltas.append(delta([number]))
    state.missed_changes = MissedChanges(state.vars)
    state.missed_changes.add(delta([7, 8]))
    state.missed_changes.add(delta([], [8]))

    assert [number for number in range(10) if state.can_replay_after_sequence(number)] == [4, 5, 6]
    assert state.combine_deltas_after_sequence(sequence) == change


def test_taking_back_an_unsent_notification_resets_the_last_sent_sequence_number_before_it():
    state = SubscriptionDeliveryState(make_line_notification(3), is_resumable=False)
    state.rewind_sequence_number(make_line_notification(1))
    state.rewind_sequence_number(make_line_notification(2))
    assert (state.last_sent_sequence_number, state.has_sent_first_notification) == (0, True)
    state.rewind_sequence_number(make_line_notification(0))

    assert (state.last_sent_sequence_number, state.has_sent_first_notification) == (-1, False)


def test_merged_result_change_is_cached_until_another_change_is_merged():
    pending = CoalescedNotification(make_line_notification(1))
    pending.merge_delta(delta([7]))
    sealed = pending.compute_and_cache_delta()
    assert pending.combined_delta() is sealed
    pending.merge_delta(delta([8]))

    assert pending.combined_delta() == delta([1, 7, 8])
    assert sealed == delta([1, 7])
