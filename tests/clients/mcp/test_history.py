"""Tests of `ChangeHistory`."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from triplewire.clients.mcp.subscription import FormattedResultsChange, ResultsChangeHistory


def change(number, rows=1):
    return FormattedResultsChange(number, "now", [["x"]] * rows, [])


@given(st.lists(st.integers(1, 6) | st.none(), max_size=20), st.integers(1, 5), st.integers(1, 10), st.data())
def test_stored_changes_and_gap_cover_all_changes_within_limits(sizes, most_changes, most_rows, data):
    history = ResultsChangeHistory(most_changes, most_rows)
    for number, rows in enumerate(sizes, 1):
        if rows is None:
            history.skip_oversized_change()
        else:
            history.add(change(number, rows))
    assert history.last_sequence_number == len(sizes)
    since = data.draw(st.integers(0, len(sizes)))
    gap = history.describe_dropped_changes(since)
    stored = [entry.sequence_number for entry in history.changes_after(since)]
    dropped = [] if gap is None else [*range(gap["from"], gap["to"] + 1)]
    assert dropped + stored == [*range(since + 1, len(sizes) + 1)]
    assert gap is None or dropped
    all_stored = list(history.changes_after(0))
    assert len(all_stored) <= most_changes
    assert sum(entry.row_count for entry in all_stored) <= most_rows


def test_oversized_change_is_reported_as_dropped_together_with_all_earlier_changes():
    history = ResultsChangeHistory(10, 10)
    history.add(change(1))
    history.skip_oversized_change()
    history.add(change(3))
    assert [entry.sequence_number for entry in history.changes_after(0)] == [3]
    assert (history.describe_dropped_changes(0)["from"], history.describe_dropped_changes(0)["to"]) == (1, 2)
    assert history.describe_dropped_changes(2) is None
