"""What waits for a receiver, and what is known of the answer."""

from __future__ import annotations

import subprocess
import sys
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.webhooks import folded

from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.errors import RequestError, StoreError
from triplewire.broker.wire.subscribe import decode_broker
from triplewire.gates.connectors.event_queue import EventQueue
from triplewire.gates.connectors.events import Change

PLAIN = OutputConfig()


def bag(rows):
    return Counter(f'{{"v":{{"type":"literal","value":"{row}"}}}}' for row in rows)


def whole(rows, *variables):
    return Change(variables or ("v",), bag(rows), Counter(), is_whole=True)


def change(added, removed):
    return Change(("v",), bag(added), bag(removed))


def told(events):
    return [decode_broker(event.body) for event in events]


def values(events):
    """The answer as a receiver has it after these."""
    return sorted(row[0].value for row in folded(told(events)).elements())


def taken(queue):
    """All that waits, which is dropped."""
    found = []
    while events := queue.first(2):
        found += events
        queue.drop(events)
    return found


def test_what_was_missed_is_one_change(tmp_path):
    """A whole answer is compared with the one that was told, in the next run as well."""
    queue = EventQueue(tmp_path / "a.db", PLAIN)
    queue.take([whole("ab"), change("cc", "a")])
    queue.close()
    again = EventQueue(tmp_path / "a.db", PLAIN)
    assert (again.spuid, again.count) == (queue.spuid, 2)
    again.take([whole("bcd"), whole("bcd")])
    events = taken(again)
    again.close()
    assert [each.sequence for each in told(events)] == [0, 1, 2]
    assert told(events)[2].delta == decode_broker(events[2].body).delta
    assert values(events) == ["b", "c", "d"]
    assert len(events) == 3


def test_ids_are_those_of_the_run_that_made_them(tmp_path):
    """An older copy of the file gives numbers again, and never ids."""
    ids = []
    for _ in range(2):
        queue = EventQueue(tmp_path / "a.db", PLAIN)
        queue.take([whole(str(len(ids)))])
        ids.append([event.id for event in queue.first(10)])
        queue.close()
    assert ids[1][0] == ids[0][0]
    assert ids[0][0].partition("-")[0] != ids[1][1].partition("-")[0]


def test_another_query_takes_back_the_rows_of_the_first():
    """With the columns that those had."""
    queue = EventQueue(None, PLAIN)
    queue.take(
        [
            whole("a"),
            Change(("w",), Counter(['{"w":{"type":"literal","value":"x"}}']), Counter(), is_whole=True),
        ]
    )
    _, gone, come = told(queue.first(10))
    assert (gone.delta.vars, len(gone.delta.removed), len(gone.delta.added)) == (("v",), 1, 0)
    assert (come.delta.vars, len(come.delta.removed), len(come.delta.added)) == (("w",), 0, 1)


def test_a_change_that_can_not_be_kept_changes_nothing(tmp_path):
    """Not half of it, and the next one is right."""
    queue = EventQueue(tmp_path / "a.db", OutputConfig(key="v"))
    with pytest.raises(RequestError, match=r"there is no \?v in the results, but \?w"):
        queue.take([whole("ab"), whole("c", "w")])
    assert (queue.count, queue.bytes, queue.first(1)) == (0, 0, [])
    queue.take([whole("a")])
    assert values(queue.first(10)) == ["a"]
    queue.close()


def test_a_file_is_for_one_process(tmp_path):
    """The second says so."""
    queue = EventQueue(tmp_path / "a.db", PLAIN)
    program = (
        "import sys; from pathlib import Path; from triplewire.broker.config.connectors import OutputConfig; "
        "from triplewire.gates.connectors.event_queue import EventQueue; EventQueue(Path(sys.argv[1]), OutputConfig())"
    )
    done = subprocess.run(
        [sys.executable, "-P", "-c", program, str(tmp_path / "a.db")],
        capture_output=True,
        text=True,
        check=False,
    )
    assert "another program has it" in done.stderr
    queue.close()


def test_a_file_that_is_none_is_named(tmp_path):
    """And stays as it is."""
    path = tmp_path / "a.db"
    path.write_bytes(b"no database" * 400)
    before = path.read_bytes()
    with pytest.raises(StoreError, match=r"a\.db can't be used: file is not a database"):
        EventQueue(path, PLAIN)
    assert path.read_bytes() == before


def test_how_much_waits_is_known():
    """It is full from one size on, and has room from half of it on."""
    queue = EventQueue(None, OutputConfig(waiting_bytes=1000))
    queue.take([whole("a")])
    assert not queue.is_full
    queue.take([change(str(number), "") for number in range(8)])
    assert queue.is_full
    assert not queue.has_room
    taken(queue)
    assert (queue.count, queue.bytes, queue.has_room) == (0, 0, True)


ROWS = st.lists(st.sampled_from("abcd"), max_size=5)


@given(
    st.lists(st.tuples(ROWS, st.booleans()), max_size=6),
    st.sampled_from(["", "v"]),
    st.sampled_from([1, 10**6]),
)
def test_messages_add_up_to_the_answer(answers, key, size):
    """Whether a subscription said what changed, or began anew; however messages are cut."""
    queue = EventQueue(None, OutputConfig(key=key, message_bytes=size))
    before = []
    queue.take([whole(before)])
    for answer, is_anew in answers:
        one, other = Counter(answer), Counter(before)
        queue.take([whole(answer) if is_anew else change((one - other).elements(), (other - one).elements())])
        before = answer
    events = taken(queue)
    assert values(events) == sorted(before)
    assert [each.sequence for each in told(events)] == [*range(len(events))]
