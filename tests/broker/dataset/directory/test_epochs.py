"""Which records of earlier epochs still belong to a journal."""

from __future__ import annotations

import pytest

from triplewire.broker.dataset.directory.epochs import JournalEpochHistory


def start_new_epoch(directory, last_sequence):
    history = JournalEpochHistory.plan_new_epoch(directory, last_sequence)
    history.save(directory)
    return history


def test_records_of_an_earlier_broker_run_are_valid_only_up_to_where_later_runs_started(tmp_path):
    """Later records were lost, and their numbers were reused."""
    first = start_new_epoch(tmp_path, 0)
    second = start_new_epoch(tmp_path, 10)
    third = start_new_epoch(tmp_path, 7)
    assert len({first.current_epoch_id, second.current_epoch_id, third.current_epoch_id}) == 3
    assert third.contains_record(third.current_epoch_id, 1000)
    assert third.contains_record(second.current_epoch_id, 7)
    assert not third.contains_record(second.current_epoch_id, 8)
    assert third.contains_record(first.current_epoch_id, 7)
    assert not third.contains_record(first.current_epoch_id, 10)


def test_record_is_invalid_if_its_broker_run_is_unknown_or_the_run_history_is_unreadable(tmp_path):
    first = start_new_epoch(tmp_path, 5)
    assert not first.contains_record("unknown", 0)
    (tmp_path / "epochs.json").write_text("{")
    assert not start_new_epoch(tmp_path, 5).contains_record(first.current_epoch_id, 1)


@pytest.mark.slow
def test_history_of_broker_runs_forgets_the_oldest_runs_beyond_its_limit(tmp_path):
    names = [start_new_epoch(tmp_path, number).current_epoch_id for number in range(1010)]
    last = start_new_epoch(tmp_path, 2000)
    assert not last.contains_record(names[0], 0)
    assert last.contains_record(names[-1], 0)
