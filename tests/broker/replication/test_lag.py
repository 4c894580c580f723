"""The lag of a follower counts from the oldest record that it has not applied."""

from __future__ import annotations

import time

from triplewire.broker.replication.follower import ReplicationState


def make_state(**fields):
    return ReplicationState(connected=True, last_received_at=time.monotonic() + 3600, **fields)


def test_lag_is_the_age_of_the_oldest_waiting_record():
    state = make_state(leader_sequence_number=2, leader_time_ms=1_000_000_000)
    for _ in range(2):  # as after a failed attempt
        state.note_received(1, 999_000_000)
        state.note_received(2, 999_998_000)
    lags = []
    for sequence in range(3):
        state.applied_sequence_number = sequence
        lags.append(state.lag_s)
    assert lags == [1000, 2, 0]


def test_lag_counts_from_the_last_moment_without_a_backlog_until_the_record_arrives():
    state = make_state(leader_sequence_number=1, leader_time_ms=1_000_000_000, caught_up_at_ms=999_999_000)
    assert state.lag_s == 1
