"""The alarms of a broker equal those of a plain model, over random readings, limits, backlogs, kills and reloads.

A pager never gets the all-clear of an open alarm, nor a reminder of one that it knows to have ended. In the end, it has
heard of all alarms, and knows exactly the open ones.

After a kill, no further write of the core reaches the journal, and a new core opens that journal.
`tests/broker/server/test_alarms.py` kills real processes.
"""

from __future__ import annotations

import contextlib
import random
from collections import defaultdict
from dataclasses import dataclass, field
from datetime import datetime
from fractions import Fraction
from itertools import chain, repeat
from typing import NamedTuple
from unittest import mock

import pytest
from support.alarms import TW, AlarmBroker, format_reading, in_any_graph
from support.clocked import PROLOGUE, SECOND, START, time_literal
from support.retyping import retype_at_random

from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.errors import StoreError
from triplewire.broker.model import Query, UnsubscribeRequest
from triplewire.broker.sparql.prologue import Prologue
from triplewire.gates.connectors.events import QueryResultsChange
from triplewire.gates.connectors.outputs.alarm_query import AlarmListQuery
from triplewire.gates.connectors.state import alarm_ledger
from triplewire.gates.connectors.state.event_queue import UndeliveredEventQueue
from triplewire.gates.connectors.state.paged_alarms import assign_rows
from triplewire.spu.analysis.occurrence import parse_canonical_term

pytestmark = pytest.mark.slow

ROOMS_BY_SENSOR = {"a": "attic", "b": "attic", "c": "cellar"}
TEXT = '"broken"'
SILENCE_S = 100
QUERIES = {
    "limit": "SELECT * { ?key :t ?t ; :at ?at ; :limit ?limit }",
    "mean": """SELECT ?key (AVG(?v) AS ?t) (MAX(?time) AS ?at) (30 AS ?limit)
        { ?s :in ?key ; :t ?v ; :at ?time } GROUP BY ?key""",
    "silent": "SELECT * { ?key :t ?t ; :at ?at }",
}
OPEN_PATTERN = in_any_graph("?key tw:openAlarm ?alarm OPTIONAL { ?alarm tw:seenAt ?seenAt }")
UNCLEARED_PATTERN = in_any_graph("?alarm tw:about ?key FILTER NOT EXISTS { ?alarm tw:clearedAt ?clearedAt }")
# The first two find an alarm through its sensor, and the second also needs a room for each sensor.
PAGER_PATTERNS = [
    f"{OPEN_PATTERN} OPTIONAL {{ ?key :name ?name }} OPTIONAL {{ ?key :t ?t }}",
    f"{OPEN_PATTERN} {{ ?key :in ?name }} UNION {{ ?sensor :in ?key }}",
    f"{UNCLEARED_PATTERN} OPTIONAL {{ ?key :name ?name }}",
]


class Rule(NamedTuple):
    delay_s: int
    margin: int
    has_time: bool
    graph: str

    def build_settings(self, name):
        settings = {"query": QUERIES[name], "key": "key", "value": "t", "for": f"{self.delay_s}s", "graph": self.graph}
        settings["time"] = "at" if self.has_time else ""
        if name == "silent":
            return settings | {"when": f'?at < NOW() - "PT{SILENCE_S}S"^^xsd:duration'}
        return settings | {"when": "?t > ?limit", "until": f"?t <= ?limit - {self.margin}" if self.margin else ""}


class Row(NamedTuple):
    value: object
    time_s: int
    is_abnormal: bool = False
    is_normal: bool = False


@dataclass
class Alarm:
    rule: str
    key: str
    since_s: int
    value: object
    noticed_s: int = field(default=0, compare=False)
    raised_s: int | None = None
    cleared_s: int | None = None
    ended_s: int | None = None
    is_missing: bool = False


class Model:
    def __init__(self):
        self.now_s = 0
        self.rules = {}
        self.readings = {}
        self.rooms = dict(ROOMS_BY_SENSOR)
        self.limits = {sensor: [30] for sensor in ROOMS_BY_SENSOR}
        self.pending = {}
        self.open = {}
        self.alarms = []

    def list_rows(self, name, key):
        if name == "mean":
            readings = [reading for sensor, reading in self.readings.items() if self.rooms.get(sensor) == key]
            if not readings:
                return []
            values, times = zip(*readings, strict=True)
            mean = TEXT if TEXT in values else Fraction(sum(values), len(values))
            return [self._compare(name, mean, max(times), 30)]
        if key not in self.readings:
            return []
        value, time_s = self.readings[key]
        if name == "silent":
            is_silent = time_s < self.now_s - SILENCE_S
            return [Row(value, time_s, is_silent, not is_silent)]
        return [self._compare(name, value, time_s, limit) for limit in self.limits[key]]

    def _compare(self, name, value, time_s, limit):
        if value == TEXT:
            return Row(value, time_s)
        return Row(value, time_s, value > limit, value <= limit - self.rules[name].margin)

    def settle(self):
        for name in QUERIES:
            for key in {*ROOMS_BY_SENSOR, *ROOMS_BY_SENSOR.values()}:
                if name not in self.rules or not self.rules[name].delay_s:
                    self.pending.pop((name, key), None)
                if name in self.rules:
                    self._judge(name, key)
                elif (name, key) in self.open:
                    self.clear(self.open[name, key])

    def _judge(self, name, key):
        rule, rows = self.rules[name], self.list_rows(name, key)
        abnormal = next((row for row in rows if row.is_abnormal), None)
        if abnormal and (name, key) not in self.open:
            since_s = abnormal.time_s if rule.has_time else self.now_s
            self.pending.setdefault((name, key), Alarm(name, key, since_s, abnormal.value, self.now_s))
        if alarm := self.pending.get((name, key)):
            has_lasted = rule.has_time and any(row.time_s >= alarm.since_s + rule.delay_s for row in rows)
            if has_lasted or (abnormal and self.now_s >= alarm.noticed_s + rule.delay_s):
                alarm.value = abnormal.value if abnormal else alarm.value
                alarm.raised_s = self.now_s
                self.open[name, key] = self.pending.pop((name, key))
                self.alarms.append(alarm)
            elif not abnormal:
                del self.pending[name, key]
        if alarm := self.open.get((name, key)):
            alarm.is_missing = not rows
            if rows and all(row.is_normal for row in rows):
                self.clear(alarm)
                if rule.has_time and rows[0].time_s > alarm.since_s:
                    alarm.ended_s = rows[0].time_s

    def clear(self, alarm):
        del self.open[alarm.rule, alarm.key]
        alarm.cleared_s = self.now_s
        alarm.is_missing = False


class Pager:
    """The queue of a real output, and the alarms that its receiver takes for open, or for ended."""

    def __init__(self, path, pattern):
        self.path = path
        self.query = AlarmListQuery.recognize(Query(f"{PROLOGUE} {TW} SELECT * {{ {pattern} }}"), Prologue())
        self.queue = self.broker = None
        self.alarms, self.ended, self.attempted = set(), set(), set()
        self.rows_to_repeat = []

    def start(self, broker):
        """Subscribe again. The notifications that were not stored are lost."""
        if self.queue is not None:
            self.queue.close()
        if self.broker is broker:
            self.unsubscribe(self.subscription)
        self.broker = broker
        self.queue = UndeliveredEventQueue(self.path, OutputConfig(body="$alarm $name", body_removed="$alarm"))
        self.subscription = broker.subscribe(self.query.add_ledger(self.queue.resume_ledger()).sparql)
        self.notifications = self.subscription.notifications
        self.notifications.append(self.subscription.first)

    def unsubscribe(self, subscription):
        self.broker.core.execute_request(UnsubscribeRequest(subscription.first.spuid, 1))

    def store(self):
        changes = list(map(self.query.read_change, self.notifications))
        self.notifications.clear()
        missed_rows = {}
        if missed := self.queue.find_missed_alarms(changes):
            reopened = self.broker.subscribe(self.query.reopen(missed).sparql)
            missed_rows = assign_rows(QueryResultsChange.from_notification(reopened.first).added, missed)
            self.unsubscribe(reopened)
        self.queue.enqueue_result_changes(changes, missed_rows)

    def remind(self):
        self.rows_to_repeat = self.rows_to_repeat or self.queue.list_rows()
        if self.rows_to_repeat:
            self.queue.enqueue_reminder(self.rows_to_repeat.pop())

    def deliver(self, open_alarms, is_rejected):
        self.store()
        while events := self.queue.peek(1):
            _, removed, added = events[0].parse_added_and_removed_rows()
            all_clears, pages = ({row["alarm"]["value"] for row in rows} for rows in (removed, added))
            assert all_clears.isdisjoint(open_alarms)
            assert pages.isdisjoint(self.ended)
            self.attempted |= pages
            if is_rejected():
                self.queue.move_to_dead_letter_file(events[0], "status 400")
                continue
            self.alarms = self.alarms - all_clears | pages
            self.ended |= all_clears
            self.queue.remove_delivered(events)
        unpaged = (open_alarms & self.attempted) - self.alarms
        assert len(unpaged) <= self.queue.unpaged_alarm_count  # which /health reports


class Scenario:
    def __init__(self, seed, directory):
        self.rng = random.Random(seed)
        self.type_rng = random.Random(seed)
        self.model = Model()
        self.model.rules = {name: self.draw_rule(name) for name in QUERIES}
        self.directory = directory / "data"
        self.pagers = [Pager(directory / f"{number}.sqlite", each) for number, each in enumerate(PAGER_PATTERNS)]
        self.terms_by_sensor = {}
        self.lag_step_count = 0
        self.last_times_s = defaultdict(int)

    def run(self, weights):
        self.start()
        triples = " ".join(f":{sensor} :in :{room} ; :limit 30 ." for sensor, room in ROOMS_BY_SENSOR.items())
        self.send(f"INSERT DATA {{ {triples} }}")
        try:
            for step in self.rng.choices(list(weights), list(weights.values()), k=80):
                step()
            for sensor in ROOMS_BY_SENSOR:
                self.replace_sensor(sensor)
            self.correct_pagers()
        finally:
            for pager in self.pagers:
                pager.queue.close()
            self.broker.store.close()

    def draw_rule(self, name):
        rng = self.rng
        has_time = name != "silent" and rng.random() < 0.7
        return Rule(rng.choice([0, 30, 60]), rng.choice([0, 2]), has_time, rng.choice(["", "", ":alarms"]))

    def build_settings(self):
        return {name: rule.build_settings(name) for name, rule in self.model.rules.items()}

    def start(self):
        now = START + self.model.now_s * SECOND
        store = {"data": str(self.directory)}
        self.broker = AlarmBroker(now, alarms=self.build_settings(), store=store, journal={"fsync": "never"})
        for pager in self.pagers:
            pager.start(self.broker)

    @contextlib.contextmanager
    def perhaps_killed(self, safe_write_count):
        dataset = self.broker.store.dataset
        write_count = safe_write_count + (self.rng.randrange(2) if self.rng.random() < 0.15 else 100)
        outcomes = chain(repeat(mock.DEFAULT, write_count), repeat(StoreError("killed")))
        with mock.patch.object(dataset, "write_delta", wraps=dataset.write_delta, side_effect=outcomes) as write:
            yield
        if write.call_count > write_count:
            print("killed")
            self.broker.store.close()
            self.start()
        self.model.settle()
        self.check()
        if self.lag_step_count:
            self.lag_step_count -= 1
            return
        open_alarms = self.read_alarms(UNCLEARED_PATTERN)
        for pager in self.pagers:
            pager.deliver(open_alarms, lambda: self.rng.random() < 0.3)
            if self.rng.random() < 0.3:
                pager.remind()
                pager.deliver(open_alarms, lambda: False)

    def read_alarms(self, pattern):
        return set(self.broker.select(f"{TW} SELECT ?alarm {{ {pattern} }}"))

    def let_pagers_lag(self):
        """Store no notifications for a while, so that a kill or a reload loses whole alarms."""
        self.lag_step_count = self.rng.randrange(20)

    def correct_pagers(self):
        open_alarms = self.read_alarms(UNCLEARED_PATTERN)
        for pager, pattern in zip(self.pagers, PAGER_PATTERNS, strict=True):
            pager.start(self.broker)
            pager.deliver(open_alarms, lambda: False)
            without_row = open_alarms - self.read_alarms(pattern)
            assert pager.alarms - without_row == open_alarms - without_row
            assert pager.queue.held_alarm_count == len(pager.alarms & without_row)
            assert pager.queue.unpaged_alarm_count == 0
        for pager in self.pagers[::2]:
            assert pager.attempted == self.read_alarms(in_any_graph("?alarm tw:about ?key"))

    def send(self, update):
        print(update)
        with self.perhaps_killed(safe_write_count=1):
            self.broker.update(update)

    def retype(self, text):
        return str(retype_at_random(parse_canonical_term(str(text), None), self.type_rng))

    def report(self, sensor=None, time_s=None):
        sensor = sensor or self.rng.choice("abc")
        time_s = self.last_times_s[sensor] = self.model.now_s if time_s is None else time_s
        value = self.rng.choice([20, 28, 29, 30, 31, 33, 36, 45, TEXT])
        self.model.readings[sensor] = value, time_s
        terms = self.terms_by_sensor[sensor] = self.retype(value), self.retype(time_literal(time_s))
        self.send(format_reading(sensor, *terms))

    def report_backlog(self):
        sensor = self.rng.choice("abc")
        times_s = range(self.last_times_s[sensor], self.model.now_s + 1, 10)
        for time_s in sorted(self.rng.choices(times_s, k=4)):
            self.report(sensor, time_s)

    def pass_time(self):
        seconds = self.rng.choice([10, 20, 30, 60, 110])
        self.model.now_s += seconds
        print("the time is", self.model.now_s)
        with self.perhaps_killed(safe_write_count=0):
            self.broker.advance(seconds)

    def change_limits(self):
        sensor = self.rng.choice("abc")
        limits = self.model.limits[sensor] = self.rng.sample([25, 30, 35], self.rng.choice([0, 1, 1, 2, 3]))
        triples = " ".join(f":{sensor} :limit {limit} ." for limit in limits)
        self.send(f"DELETE WHERE {{ :{sensor} :limit ?limit }} ; INSERT DATA {{ {triples} }}")

    def change_names(self):
        sensor = self.rng.choice("abc")
        triples = " ".join(f':{sensor} :name "{name}" .' for name in self.rng.sample("xyz", self.rng.randrange(3)))
        self.send(f"DELETE WHERE {{ :{sensor} :name ?name }} ; INSERT DATA {{ {triples} }}")

    def replace_sensor(self, sensor=None):
        """Save all triples of a sensor again, as a form or an import does."""
        sensor = sensor or self.rng.choice("abc")
        room = self.model.rooms[sensor] = ROOMS_BY_SENSOR[sensor]
        properties = [f":in :{room}", *(f":limit {limit}" for limit in self.model.limits[sensor])]
        if sensor in self.model.readings:
            properties.append(":t {} ; :at {}".format(*self.terms_by_sensor[sensor]))
        self.send(f"DELETE WHERE {{ :{sensor} ?p ?o }} ; INSERT DATA {{ :{sensor} {' ; '.join(properties)} }}")

    def delete_sensor(self):
        sensor = self.rng.choice("abc")
        self.model.rooms.pop(sensor, None)
        self.model.readings.pop(sensor, None)
        self.model.limits[sensor] = []
        self.send(f"DELETE WHERE {{ :{sensor} ?p ?o }}")

    def delete_reading(self):
        sensor = self.rng.choice("abc")
        self.model.readings.pop(sensor, None)
        self.send(f"DELETE WHERE {{ :{sensor} :t ?t ; :at ?at }}")

    def acknowledge(self):
        if not self.model.open:
            return
        print("acknowledged")
        for alarm in list(self.model.open.values()):
            if alarm.is_missing:
                self.model.clear(alarm)
        with self.perhaps_killed(safe_write_count=1):
            self.broker.acknowledge_all()

    def reload(self):
        name = self.rng.choice(list(QUERIES))
        self.model.rules[name] = self.draw_rule(name)
        if self.rng.random() < 0.2:
            del self.model.rules[name]
        print(self.model.rules)
        with self.perhaps_killed(safe_write_count=0):
            self.broker.reload(alarms=self.build_settings())

    def check(self):
        pattern = """?alarm tw:rule ?rule ; tw:about ?key ; tw:since ?since ; tw:value ?value ; tw:raisedAt ?raised
            OPTIONAL { ?alarm tw:clearedAt ?clearedAt } OPTIONAL { ?alarm tw:endedAt ?endedAt }
            OPTIONAL { ?alarm tw:missingSince ?missingSince }"""
        columns = """?rule ?key ?since ?value ?raised (COALESCE(?clearedAt, "-") AS ?cleared)
            (COALESCE(?endedAt, "-") AS ?ended) (BOUND(?missingSince) AS ?missing)"""
        stored = [
            parse_alarm(row) for row in self.broker.select(f"{TW} SELECT {columns} {{ {in_any_graph(pattern)} }}")
        ]
        assert sorted(stored, key=get_sort_key) == sorted(self.model.alarms, key=get_sort_key)
        assert self.broker.open_keys == sorted(key for _, key in self.model.open)
        keys = [*ROOMS_BY_SENSOR, *ROOMS_BY_SENSOR.values()]
        for name in self.model.rules.keys() - {"silent"}:
            has_text = any(row.value == TEXT for key in keys for row in self.model.list_rows(name, key))
            assert (f"{name}: " in self.broker.problem) == has_text


def parse_alarm(row):
    rule, key, since, value, raised, cleared, ended, missing = row.split()
    value = TEXT if f'"{value}"' == TEXT else Fraction(value)
    times = {"raised_s": parse_second(raised), "cleared_s": parse_second(cleared), "ended_s": parse_second(ended)}
    return Alarm(rule.rpartition(":")[2], key, parse_second(since), value, is_missing=missing == "true", **times)


def parse_second(text):
    if text == "-":
        return None
    return int(datetime.fromisoformat(text).timestamp()) - START // SECOND


def get_sort_key(alarm):
    return alarm.rule, alarm.key, alarm.since_s, str(alarm.cleared_s), str(alarm.ended_s), str(alarm.value)


@pytest.mark.parametrize("seed", range(15))
def test_alarms_equal_those_of_the_model(seed, tmp_path):
    scenario = Scenario(seed, tmp_path)
    weights = {
        scenario.report: 8,
        scenario.pass_time: 6,
        scenario.report_backlog: 3,
        scenario.change_limits: 2,
        scenario.delete_reading: 2,
        scenario.acknowledge: 3,
        scenario.reload: 2,
        scenario.change_names: 2,
        scenario.replace_sensor: 3,
        scenario.delete_sensor: 1,
        scenario.let_pagers_lag: 1,
        scenario.correct_pagers: 2,
    }
    with mock.patch.object(alarm_ledger, "time", mock.Mock(time=lambda: START / SECOND + scenario.model.now_s)):
        scenario.run(weights)
    assert scenario.model.alarms
