"""The persistent queue of an output's events, and its stored query results."""

from __future__ import annotations

import json
import subprocess
import sys
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.webhooks import accumulate_notifications

from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.errors import RequestError, StoreError
from triplewire.broker.wire.subscribe import decode_broker_message
from triplewire.gates.connectors.events import QueryResultsChange
from triplewire.gates.connectors.state.event_queue import UndeliveredEventQueue

PLAIN = OutputConfig()


def bag(rows):
    return Counter(f'{{"v":{{"type":"literal","value":"{row}"}}}}' for row in rows)


def initial_results(rows, *variables):
    return QueryResultsChange(variables or ("v",), bag(rows), Counter(), is_initial_results=True)


def change(added, removed):
    return QueryResultsChange(("v",), bag(added), bag(removed))


def parse_events(events):
    return [decode_broker_message(event.body) for event in events]


def receiver_values(events):
    """Return the values that a receiver has after applying these events."""
    return sorted(row[0].value for row in accumulate_notifications(parse_events(events)).elements())


def drain(queue):
    """Remove and return all queued events."""
    drained = []
    while events := queue.peek(2):
        drained += events
        queue.remove_delivered(events)
    return drained


def test_missed_changes_become_one_event_after_a_restart(tmp_path):
    queue = UndeliveredEventQueue(tmp_path / "a.db", PLAIN)
    queue.enqueue_result_changes([initial_results("ab"), change("cc", "a")])
    queue.close()
    again = UndeliveredEventQueue(tmp_path / "a.db", PLAIN)
    assert (again.subscription_id, again.event_count) == (queue.subscription_id, 2)
    again.enqueue_result_changes([initial_results("bcd"), initial_results("bcd")])
    events = drain(again)
    again.close()
    assert [each.sequence for each in parse_events(events)] == [0, 1, 2]
    assert parse_events(events)[2].delta == decode_broker_message(events[2].body).delta
    assert receiver_values(events) == ["b", "c", "d"]
    assert len(events) == 3


def test_event_ids_are_unique_after_restoring_an_older_file(tmp_path):
    ids = []
    for _ in range(2):
        queue = UndeliveredEventQueue(tmp_path / "a.db", PLAIN)
        queue.enqueue_result_changes([initial_results(str(len(ids)))])
        ids.append([event.id for event in queue.peek(10)])
        queue.close()
    assert ids[1][0] == ids[0][0]
    assert ids[0][0].partition("-")[0] != ids[1][1].partition("-")[0]


def test_changed_query_removes_the_rows_of_the_previous_query():
    queue = UndeliveredEventQueue(None, PLAIN)
    queue.enqueue_result_changes(
        [
            initial_results("a"),
            QueryResultsChange(
                ("w",), Counter(['{"w":{"type":"literal","value":"x"}}']), Counter(), is_initial_results=True
            ),
        ]
    )
    _, gone, come = parse_events(queue.peek(10))
    assert (gone.delta.vars, len(gone.delta.removed), len(gone.delta.added)) == (("v",), 1, 0)
    assert (come.delta.vars, len(come.delta.removed), len(come.delta.added)) == (("w",), 0, 1)


def results_of(columns, *rows):
    """Return initial results with one-letter variables, and a one-letter value for each."""
    terms = [
        {name: {"type": "literal", "value": value} for name, value in zip(columns, row, strict=True)} for row in rows
    ]
    texts = Counter(json.dumps(row, separators=(",", ":")) for row in terms)
    return QueryResultsChange(tuple(columns), texts, Counter(), is_initial_results=True)


def drain_rows(queue):
    """Return the removed and the added rows of each queued event, in the notation of `results_of`."""
    return [
        tuple(["".join(term["value"] for term in row.values()) for row in rows] for rows in sides)
        for _, *sides in (event.parse_added_and_removed_rows() for event in drain(queue))
    ]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (("v", "a", "b"), ("vw", "a1", "a2", "c3"), [(["b"], []), ([], ["c3"])]),
        (("vw", "a1", "a2", "b3"), ("v", "a"), [(["b3"], [])]),
        (("vw", "a1"), ("wv", "1a"), []),
    ],
    ids=["added", "removed", "reordered"],
)
def test_edited_columns_send_a_template_only_the_rows_that_came_or_went(old, new, expected):
    queue = UndeliveredEventQueue(None, OutputConfig(body="alarm $v", body_removed="all clear $v"))
    queue.enqueue_result_changes([results_of(*old)])
    drain(queue)
    queue.enqueue_result_changes([results_of(*new), results_of(*new)])
    assert drain_rows(queue) == expected
    queue.enqueue_result_changes([results_of(new[0])])
    assert drain_rows(queue) == [([row], []) for row in sorted(new[1:])]


def test_edited_columns_send_both_forms_of_a_row_in_one_notification():
    queue = UndeliveredEventQueue(None, OutputConfig(key="v"))
    queue.enqueue_result_changes([results_of("v", "a", "b")])
    drain(queue)
    queue.enqueue_result_changes([results_of("vw", "a1", "c3")])
    assert drain_rows(queue) == [(["a"], ["a1"]), (["b"], []), ([], ["c3"])]


def test_failed_append_leaves_the_queue_unchanged(tmp_path):
    queue = UndeliveredEventQueue(tmp_path / "a.db", OutputConfig(key="v"))
    with pytest.raises(RequestError, match=r"the results have no \?v; their variables are \?w"):
        queue.enqueue_result_changes([initial_results("ab"), initial_results("c", "w")])
    assert (queue.event_count, queue.queued_bytes, queue.peek(1)) == (0, 0, [])
    queue.enqueue_result_changes([initial_results("a")])
    assert receiver_values(queue.peek(10)) == ["a"]
    queue.close()


@pytest.mark.slow
def test_second_process_cannot_open_the_queue_file(tmp_path):
    queue = UndeliveredEventQueue(tmp_path / "a.db", PLAIN)
    program = (
        "import sys; from pathlib import Path; from triplewire.broker.config.connectors import OutputConfig; "
        "from triplewire.gates.connectors.state.event_queue import UndeliveredEventQueue; "
        "UndeliveredEventQueue(Path(sys.argv[1]), OutputConfig())"
    )
    process = subprocess.run(
        [sys.executable, "-P", "-c", program, str(tmp_path / "a.db")],
        capture_output=True,
        text=True,
        check=False,
    )
    assert "another program has locked it" in process.stderr
    queue.close()


def test_invalid_queue_file_is_reported_and_left_unchanged(tmp_path):
    path = tmp_path / "a.db"
    path.write_bytes(b"no database" * 400)
    before = path.read_bytes()
    with pytest.raises(StoreError, match=r"a\.db can't be used: file is not a database"):
        UndeliveredEventQueue(path, PLAIN)
    assert path.read_bytes() == before


def test_queue_reports_full_above_its_byte_limit_and_room_again_after_draining():
    queue = UndeliveredEventQueue(None, OutputConfig(waiting_bytes=1000))
    queue.enqueue_result_changes([initial_results("a")])
    assert not queue.is_full
    queue.enqueue_result_changes([change(str(number), "") for number in range(8)])
    assert queue.is_full
    assert not queue.is_at_most_half_full
    drain(queue)
    assert (queue.event_count, queue.queued_bytes, queue.is_at_most_half_full) == (0, 0, True)


ROWS = st.lists(st.sampled_from("abcd"), max_size=5)


@given(
    st.lists(st.tuples(ROWS, st.booleans()), max_size=6),
    st.sampled_from(["", "v"]),
    st.sampled_from([1, 10**6]),
)
def test_applying_all_events_gives_the_current_results(answers, key, size):
    queue = UndeliveredEventQueue(None, OutputConfig(key=key, message_bytes=size))
    before = []
    queue.enqueue_result_changes([initial_results(before)])
    for answer, is_initial in answers:
        one, other = Counter(answer), Counter(before)
        queue.enqueue_result_changes(
            [initial_results(answer) if is_initial else change((one - other).elements(), (other - one).elements())]
        )
        before = answer
    events = drain(queue)
    assert receiver_values(events) == sorted(before)
    assert [each.sequence for each in parse_events(events)] == [*range(len(events))]
