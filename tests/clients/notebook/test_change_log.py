"""Tests of the log of a live query's changes, and of its DataFrame."""

from datetime import UTC, datetime

from pyoxigraph import Literal

from triplewire.clients.notebook.live_state import LoggedResultsChange, ResultsChangeLog, changes_to_frame

NOON = datetime(2026, 5, 4, 12, tzinfo=UTC)


def change(number, added=(), removed=()):
    rows = ([{"n": Literal(value)} for value in values] for values in (added, removed))
    return LoggedResultsChange(number, NOON, *rows)


def test_oldest_changes_are_dropped_beyond_row_limit():
    log = ResultsChangeLog(3)
    for number in range(4):
        log.add(change(number, [number], [number - 1] if number == 3 else []))

    assert [entry.sequence_number for entry in log.retained_changes()] == [2, 3]
    assert log.dropped_change_count == 2


def test_oversized_change_is_dropped_with_all_earlier_ones():
    """Otherwise the log would have a hole."""
    log = ResultsChangeLog(3)
    log.add(change(0, [1]))
    log.add(change(1, range(4)))
    log.add(change(2, [1]))

    assert [entry.sequence_number for entry in log.retained_changes()] == [2]
    assert log.dropped_change_count == 2


def test_changes_dataframe_is_indexed_by_change_number_time_and_added_or_removed_sign():
    result = changes_to_frame(("n", "at"), [change(0, [1, 1]), change(1, [2], [1])])

    assert result["n"].tolist() == [1, 1, 2, 1]
    assert result["at"].isna().all()
    assert result.index.names == ["number", "at", "change"]
    assert result.index.get_level_values("change").tolist() == ["+", "+", "+", "-"]
    assert result.index.get_level_values("number").tolist() == [0, 0, 1, 1]
    assert set(result.index.get_level_values("at")) == {NOON}


def test_dataframe_of_no_changes_is_empty_but_keeps_its_index_levels():
    result = changes_to_frame(("n",), [])

    assert result.empty
    assert result.index.names == ["number", "at", "change"]
    assert str(result.index.get_level_values("at").dtype) == "datetime64[us, UTC]"
