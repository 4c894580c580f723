"""Which records of earlier epochs still belong to a journal."""

from __future__ import annotations

import pytest

from triplewire.broker.dataset.epochs import Epochs


def test_records_of_an_earlier_epoch_are_valid_up_to_the_next_start(tmp_path):
    """Later records were lost, and their numbers were reused."""
    first = Epochs.begin(tmp_path, 0)
    second = Epochs.begin(tmp_path, 10)
    third = Epochs.begin(tmp_path, 7)
    assert len({first.current, second.current, third.current}) == 3
    assert third.holds(third.current, 1000)
    assert third.holds(second.current, 7)
    assert not third.holds(second.current, 8)
    assert third.holds(first.current, 7)
    assert not third.holds(first.current, 10)


def test_unknown_epoch_or_unreadable_file_validates_no_record(tmp_path):
    first = Epochs.begin(tmp_path, 5)
    assert not first.holds("unknown", 0)
    (tmp_path / "epochs.json").write_text("{")
    assert not Epochs.begin(tmp_path, 5).holds(first.current, 1)


@pytest.mark.slow
def test_oldest_epochs_are_forgotten_beyond_the_limit(tmp_path):
    names = [Epochs.begin(tmp_path, number).current for number in range(1010)]
    last = Epochs.begin(tmp_path, 2000)
    assert not last.holds(names[0], 0)
    assert last.holds(names[-1], 0)
