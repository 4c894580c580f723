"""The pages and all-clears that an output queues for the rows of alarms."""

from __future__ import annotations

import random
import sqlite3
import time
from collections import Counter
from contextlib import closing

import pytest
from pyoxigraph import Literal, NamedNode

from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.errors import RequestError
from triplewire.broker.model.alarm_terms import LATE_ALARM_START, RuleTerms
from triplewire.broker.wire.results import encode_term
from triplewire.gates.connectors.events import QueryResultsChange
from triplewire.gates.connectors.state.event_queue import UndeliveredEventQueue

ALARM_PREFIX = RuleTerms.from_name("warm").alarm_prefix


def encode_letter(letter):
    """Encode a capital letter as an alarm, a digit as a sensor, and any other character as a name."""
    if letter.isupper():
        return encode_term(NamedNode(ALARM_PREFIX + letter))
    return encode_term(NamedNode(f"urn:sensor:{letter}") if letter.isdigit() else Literal(f'"ü\n\x7f{letter}'))


class Pager:
    """A queue whose rows are written as words, with one letter for each column."""

    def __init__(self, path):
        self.path = path
        self.columns = ("alarm", "name")
        self.rows = Counter()
        self.queue = None
        self.restart("")

    def encode(self, words):
        rows = Counter()
        for word in words.split():
            members = [f'"{name}":{encode_letter(letter)}' for name, letter in zip(self.columns, word, strict=False)]
            rows["{" + ",".join(members) + "}"] += 1
        return rows

    def restart(self, words, columns=(), **settings):
        if self.queue is not None:
            self.queue.close()
        config = OutputConfig(**{"body": "$alarm", "body_removed": "$alarm"} | settings)
        self.queue = UndeliveredEventQueue(self.path, config)
        self.columns = columns or self.columns
        self.rows = self.encode(words)
        results = QueryResultsChange(self.columns, self.rows, Counter(), is_initial_results=True)
        self.queue.enqueue_result_changes([results])
        return self

    def change(self, words):
        rows = self.encode(words)
        self.queue.enqueue_result_changes([QueryResultsChange(self.columns, rows - self.rows, self.rows - rows)])
        self.rows = rows
        return self

    def deliver(self, rejects=lambda _: False):
        """Empty the queue, and return the accepted rows, each with its sign."""
        accepted = []
        while events := self.queue.peek(1):
            _, removed, added = events[0].parse_added_and_removed_rows()
            messages = [
                sign + "".join(term["value"][-1] for term in row.values())
                for sign, rows in (("-", removed), ("+", added))
                for row in rows
            ]
            if any(map(rejects, messages)):
                self.queue.move_to_dead_letter_file(events[0], "rejected")
            else:
                self.queue.remove_delivered(events)
                accepted += messages
        return " ".join(accepted)

    def reject(self):
        self.deliver(lambda _: True)


@pytest.fixture
def pager(tmp_path):
    pager = Pager(tmp_path / "pager.db")
    yield pager
    pager.queue.close()


@pytest.mark.parametrize("step", [Pager.change, Pager.restart])
def test_only_the_last_row_of_an_alarm_gives_an_all_clear(pager, step):
    results = ["Ax", "A", "Ay", "Ay Az Az", "Az", "Bz", ""]
    assert [step(pager, rows).deliver() for rows in results] == ["+Ax", "+A", "+Ay", "+Az +Az", "", "-Az +Bz", "-Bz"]


def test_rows_without_an_alarm_are_neither_withheld_nor_retried(pager):
    assert pager.change("1x").change("1y").deliver() == "+1x -1x +1y"
    pager.change("2x").reject()
    assert (pager.restart("2x").deliver(), pager.queue.retry_count) == ("", 0)


def test_notifications_have_every_removed_row(pager):
    assert pager.restart("Ax", body="", body_removed="").change("Ay").deliver() == "+Ax -Ax +Ay"


@pytest.mark.parametrize("settings", [{"key": "name"}, {"url": "http://localhost/${name}?$$filter=1"}])
def test_each_recipient_gets_one_all_clear_in_the_end(pager, settings):
    pager.restart("Ax", **settings).change("Ay").change("A").change("Ax")
    assert pager.deliver() == "+Ax +Ay +A +Ax"
    assert pager.restart("Bx", **settings).deliver() == "-Ax -Ay +Bx"


def test_renamed_columns_give_no_all_clear(pager):
    pager.change("Ax Bx").deliver()
    assert pager.restart("Ax", ("a", "n")).deliver() == "-Bx +Ax"
    assert pager.change("").deliver() == "-Ax"


def test_rejected_page_is_counted_until_it_is_delivered_once(pager):
    assert pager.change("Ax Ay Bx").deliver(lambda message: message == "+Ax") == "+Ay +Bx"
    pager.restart("Ax Ay Bx").restart("Ax Ay Bx")
    assert pager.queue.unpaged_alarm_count == 1
    assert (pager.deliver(), pager.queue.unpaged_alarm_count) == ("+Ax", 0)
    assert pager.restart("Ax Ay Bx").deliver() == ""


def test_rejected_page_is_sent_with_the_columns_of_the_corrected_query(pager):
    pager.change("Ax").reject()
    assert (pager.restart("Ax1", ("alarm", "name", "sensor")).deliver(), pager.queue.retry_count) == ("+Ax1", 0)


def test_rejected_page_is_forgotten_when_its_alarm_ends(pager):
    pager.change("Ax").reject()
    assert (pager.change("").deliver(), pager.queue.retry_count) == ("-Ax", 0)


def test_rejected_all_clear_is_not_sent_while_it_would_apply_to_a_newer_alarm(pager):
    pager.restart("A1x B2x", ("alarm", "sensor", "name")).deliver()
    pager.change("").reject()
    assert pager.restart("C1y", body_removed="$sensor $name").deliver() == "+C1y -B2x"


def test_rejected_all_clear_expires_but_a_page_does_not(pager, monkeypatch):
    pager.change("Ax").change("Bx").reject()
    next_month = time.time() + 30 * 24 * 3600
    monkeypatch.setattr(time, "time", lambda: next_month)
    assert (pager.restart("Bx").deliver(), pager.queue.retry_count) == ("+Bx", 0)


def test_row_of_a_failed_transaction_withholds_no_all_clear(pager):
    pager.restart("Ax", key="alarm").deliver()
    changes = [QueryResultsChange(columns, pager.encode("Ay"), Counter()) for columns in (pager.columns, ())]
    with pytest.raises(RequestError):
        pager.queue.enqueue_result_changes(changes)
    assert pager.change("").deliver() == "-Ax"


def test_file_without_the_tables_for_alarms_continues(pager):
    pager.change("Ax Ay Bx").deliver()
    pager.queue.close()
    with closing(sqlite3.connect(pager.path)) as database:
        database.executescript("DROP TABLE withheld; DROP TABLE rejected")
    assert pager.restart("Ay").deliver() == "-Bx"


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(40))
def test_corrected_receiver_knows_exactly_the_open_alarms(pager, seed):
    rng = random.Random(seed)
    known = set()

    def receive(rejection_rate):
        for sign, alarm, *_ in pager.deliver(lambda _: rng.random() < rejection_rate).split():
            (known.add if sign == "+" else known.discard)(alarm)

    for _ in range(40):
        rows = rng.choices(["A", "Ax", "Ay", "Bx", "By", "Cx"], k=rng.randrange(5))
        open_alarms = {row[0] for row in rows}
        if rng.random() < 0.2:
            pager.restart(" ".join(rows), ("alarm", rng.choice(["name", "label"])))
        else:
            pager.change(" ".join(rows))
        if rng.random() < 0.6:
            receive(0.5)
            assert len(open_alarms - known) <= pager.queue.unpaged_alarm_count <= len(open_alarms)
        if rng.random() < 0.2:
            pager.restart(" ".join(rows))
            receive(0)
            assert (known, pager.queue.unpaged_alarm_count) == (open_alarms, 0)


@pytest.mark.parametrize(
    ("body_removed", "open_row", "is_sent"),
    [("$name", "A1", False), ("$name", "A2", True), ("$name", "Ay", True), ("$name $alarm", "A1", True)],
)
def test_all_clear_of_a_late_alarm_is_left_out_if_it_reads_like_that_of_an_open_one(
    pager, body_removed, open_row, is_sent
):
    pager.restart(open_row, body_removed=body_removed).deliver()
    late_rows = Counter(row.replace(ALARM_PREFIX, ALARM_PREFIX + LATE_ALARM_START) for row in pager.encode("B1"))
    changes = [(late_rows, Counter()), (Counter(), late_rows)]
    pager.queue.enqueue_result_changes([QueryResultsChange(pager.columns, *each) for each in changes])
    assert pager.deliver() == ("+B1 -B1" if is_sent else "+B1")
    assert pager.change("").deliver() == f"-{open_row}"
