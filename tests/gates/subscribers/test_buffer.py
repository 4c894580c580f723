"""The delivery state of one subscription in a send queue."""

from __future__ import annotations

import pytest
from support.lines import delta, told

from triplewire.gates.subscribers.buffer import ROW_BYTES, Line, Pending, rows_of


def test_duplicate_rows_are_counted_once():
    assert rows_of(delta([1, 1, 2], [3])) == 3


def test_single_pending_delta_stays_shared_and_is_not_modified_by_coalescing():
    first = delta([1])
    pending = Pending(told(1, first))
    assert pending.delta() is first
    assert pending.size == 2 * ROW_BYTES
    pending.add(delta([2], [1]))
    assert pending.delta() == delta([2])
    assert pending.size == 2 * ROW_BYTES
    assert first == delta([1])
    pending.add(delta([], [2]))
    assert not pending.delta()
    assert pending.size == ROW_BYTES


def test_sequence_numbers_on_the_wire_rise_by_one():
    state = Line(told(5), resumable=True)
    first = told(5)
    assert state.numbered(first) is first
    assert [state.numbered(told(number)).sequence for number in (9, 12)] == [6, 7]


@pytest.mark.parametrize(("sequence", "change"), [(4, delta([5, 6, 7])), (5, delta([6, 7])), (6, delta([7]))])
def test_replay_combines_sent_and_missed_changes_after_a_sequence_number(sequence, change):
    state = Line(told(3), resumable=True)
    for number in (3, 4, 5, 6):
        state.numbered(told(number))
        if number > 4:
            state.log.append(delta([number]))
    assert state.miss(delta([7, 8])) == 2
    assert state.miss(delta([], [8])) == -1

    assert [number for number in range(10) if state.reaches(number)] == [4, 5, 6]
    assert state.after(sequence) == change


def test_earlier_unsent_notification_rewinds_the_sequence_number():
    state = Line(told(3), resumable=False)
    state.precede(told(1))
    state.precede(told(2))
    assert (state.sequence, state.begun) == (0, True)
    state.precede(told(0))

    assert (state.sequence, state.begun) == (-1, False)


def test_sealed_delta_stays_the_same_object_until_more_is_added():
    pending = Pending(told(1))
    pending.add(delta([7]))
    sealed = pending.seal()
    assert pending.delta() is sealed
    pending.add(delta([8]))

    assert pending.delta() == delta([1, 7, 8])
    assert sealed == delta([1, 7])
