"""Retention with more times than its queue holds, and with scans that run beside updates."""

from __future__ import annotations

import math
import threading
from collections import defaultdict
from datetime import UTC, datetime, timedelta, timezone
from random import Random
from unittest import mock

import pytest
from pyoxigraph import Store
from support.automation import PREFIXES, READER_PROCESSES, AutomatedBroker, retention
from support.clocked import SECOND, START, time_literal
from support.examples import examples
from support.waiting import wait_until

from triplewire.broker.errors import StoreError
from triplewire.broker.model import ClockTick

MAX_QUEUED = 4
OLD = time_literal(-100)


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    monkeypatch.setattr("triplewire.broker.automation.expiry_window._MAX_QUEUED_TIMES", MAX_QUEUED)
    monkeypatch.setattr("triplewire.broker.automation.time_scan._MAX_QUADS_SCANNED_INLINE", -1)


@pytest.fixture(params=["thread", "fork", "disk"])
def setup(request, tmp_path):
    return {
        "thread": {},
        "fork": {"scheduler": READER_PROCESSES},
        "disk": {"store": {"data": str(tmp_path), "engine": "disk"}},
    }[request.param]


def read_health(broker):
    return broker.core.status().report["retention"]["of"]["old"]


def take_over(broker):
    broker.core.start_term()
    broker.execute(ClockTick())


class HeldScans:
    """A gate at which each scan waits after it has read the store, so that its result is outdated when it arrives."""

    def __init__(self, broker):
        self._has_read = threading.Event()
        self._is_open = threading.Event()
        self._broker = broker
        read = broker.store.dataset.read_in_background

        def read_and_wait(*arguments):
            result = read(*arguments)
            self._has_read.set()
            assert self._is_open.wait(60)
            return result

        broker.advance()
        broker.store.dataset.read_in_background = read_and_wait

    def wait_for_read(self):
        assert not self._broker.is_scanning or self._has_read.wait(60)

    def finish(self):
        self._is_open.set()
        self._broker.advance()
        self._is_open.clear()
        self._has_read.clear()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(4)))
@pytest.mark.hypothesis
def test_dataset_and_counts_equal_a_naive_sweep(seed, setup):
    rng, expected, now_s = Random(seed), Store(), 0

    def draw_quads():
        at = time_literal(now_s + rng.choice([-5000, -20, -20, 0, 30, 3590, 9000]) + rng.randrange(3))
        triples = f":s{rng.randrange(30)} :at {rng.choice([at] * 9 + ['1'])} ; :value {rng.randrange(3)} ."
        return rng.choice([triples, f"GRAPH :g {{ {triples} }}"])

    def write():
        stored = sorted(str(quad.triple) for quad in expected if quad.predicate.value.endswith("at"))
        old = " . ".join(rng.sample(stored, min(len(stored), rng.randrange(5))))
        new = " ".join(draw_quads() for _ in range(rng.choice([0, 2, 20])))
        update = f"DELETE DATA {{ {old} GRAPH :g {{ {old} }} }} ; INSERT DATA {{ {new} }}"
        broker.update(update)
        expected.update(update, prefixes=PREFIXES)

    def sweep():
        times = defaultdict(list)
        for quad in expected:
            if quad.predicate.value.endswith("at") and quad.object.value != "1":
                times[quad.subject, quad.graph_name].append(datetime.fromisoformat(quad.object.value).timestamp())
        for quad in list(expected):
            if max(times[quad.subject, quad.graph_name], default=math.inf) + 10 < START // SECOND + now_s:
                expected.remove(quad)

    with AutomatedBroker(retention=retention(), **setup) as broker:
        scans = HeldScans(broker)
        for _ in range(20):
            now_s += rng.choice([0, 1, 15, 40, 2000, 3600, -30, -4000])
            broker.now = START + now_s * SECOND
            if rng.random() < 0.2:
                broker.core.start_term()
            # Without deletions in between, the writes mean the same for the broker and for the naive store.
            with mock.patch("triplewire.broker.automation.retention.RetentionPolicy.expire_batch", return_value=None):
                broker.execute(ClockTick())
                write()
                scans.wait_for_read()
                write()
            assert read_health(broker)["queued"] <= MAX_QUEUED
            scans.finish()
            sweep()
            assert broker.quads == set(expected)
            values = [quad.object.value for quad in expected if quad.predicate.value.endswith("at")]
            health = read_health(broker)
            assert (health["watched"], health["invalid"]) == (len(values) - values.count("1"), values.count("1"))
            assert (health["lag_s"], health["failures"]) == (0, 0)


def test_scan_treats_every_form_of_time_as_an_update_does(monkeypatch):
    monkeypatch.setattr("triplewire.broker.automation.expiry_window._MAX_QUEUED_TIMES", 1000)
    values = [":iri", "[]", '"a\\tb\\nc"', '""', "<<( :a :b 1 )>>", '"2027-02-31T00:00:00Z"^^xsd:dateTime']
    values += [f'"{year}-01-01T00:00:00Z"^^xsd:dateTime' for year in ("-0001", "0001", "9999", "12000")]
    for hours in range(-40, 41, 5):
        for zone in (None, UTC, timezone(timedelta(hours=14)), timezone(timedelta(hours=-12))):
            moment = (datetime.fromtimestamp(START // SECOND, UTC) + timedelta(hours=hours)).replace(tzinfo=zone)
            text = moment.isoformat()
            values += [f'"{text}"^^xsd:dateTime', f'"{text}"^^xsd:dateTimeStamp', f'"{text[:10]}{text[19:]}"^^xsd:date']
    triples = " ".join(f":s{number} :at {value} ." for number, value in enumerate(values))
    with AutomatedBroker(retention=retention()) as scanning, AutomatedBroker(retention=retention()) as updated:
        with mock.patch("triplewire.broker.automation.expiry_window._MAX_WINDOW_S", 10**6):
            take_over(updated)
            updated.advance()
        for broker in (scanning, updated):
            broker.update(f"INSERT DATA {{ {triples} }}")
        take_over(scanning)
        for _ in range(30):
            for broker in (scanning, updated):
                broker.advance(3 * 3600 + 5)
            assert scanning.select("SELECT ?s { ?s :at ?t }") == updated.select("SELECT ?s { ?s :at ?t }")
            assert read_health(scanning)["invalid"] == read_health(updated)["invalid"] == 8
        assert read_health(scanning)["watched"] == 1


@pytest.mark.quick_cases(1)
def test_only_the_times_that_expire_soon_are_in_memory(setup):
    with AutomatedBroker(retention=retention(max_age="P30D", graphs=["default", ":g"]), **setup) as broker:
        times = " ".join(f"[] :at {time_literal(60 - days * 86_400)} ." for days in range(31))
        broker.update(f"INSERT DATA {{ {times} GRAPH :g {{ {times} }} GRAPH :h {{ {times} }} }}")
        for _ in range(2):
            broker.advance()
            assert (read_health(broker)["watched"], read_health(broker)["queued"]) == (62, 2)
            take_over(broker)
        broker.advance(86_400 + 61)
        assert len(broker.quads) == 3 * 31 - 4


@pytest.mark.slow
def test_backlog_of_one_second_is_deleted_although_many_older_times_must_stay(setup):
    with AutomatedBroker(retention=retention(), **setup) as broker:
        spared = f"[] :at {time_literal(-200)}, {time_literal(10**6)} . " * 20
        broker.update(f"INSERT DATA {{ {spared} {f'[] :at {OLD} . ' * 30} }}")
        take_over(broker)
        broker.advance()
        assert len(broker.quads) == 40
        broker.update(f"DELETE WHERE {{ ?s :at {time_literal(10**6)} }}")
        broker.advance()
        assert not broker.quads


def test_subject_stays_if_its_time_is_deleted_during_a_scan():
    with AutomatedBroker(retention=retention()) as broker:
        scans = HeldScans(broker)
        broker.update(f"INSERT DATA {{ :o :at {OLD} ; :v 1 . {f'[] :at {time_literal(100)} . ' * MAX_QUEUED} }}")
        with broker.failing_writes():
            take_over(broker)
        scans.wait_for_read()
        broker.update(f"DELETE WHERE {{ ?s :at {time_literal(100)} }}")  # fills the list of deleted times
        broker.update(f"DELETE DATA {{ :o :at {OLD} }}")
        scans.finish()
        assert broker.select("SELECT ?v { :o :v ?v }") == ["1"]


def test_slow_scan_holds_up_no_update_and_is_reported():
    with AutomatedBroker(retention=retention()) as broker:
        scans = HeldScans(broker)
        take_over(broker)
        for is_problem in (False, False, False, True):
            broker.update(f"INSERT DATA {{ [] :at {OLD} }}")
            broker.execute(ClockTick())
            assert not broker.quads
            assert bool(broker.core.status().problems["retention"]) == is_problem
            broker.now += 20 * SECOND
        scans.finish()
        assert not broker.core.status().problems["retention"]


def test_failed_scan_is_reported_and_retried():
    with AutomatedBroker(retention=retention()) as broker:
        broker.advance()
        broker.update(f"INSERT DATA {{ [] :at {time_literal(5000)} }}")
        with mock.patch.object(broker.store.dataset, "read_in_background", side_effect=StoreError("no process")):
            broker.advance(6000)
        assert "no process" in broker.core.status().problems["retention"]
        broker.advance(1)
        assert not broker.quads
        assert not broker.core.status().problems["retention"]


@pytest.mark.slow
def test_closing_during_a_scan_releases_the_directory(tmp_path):
    store = {"data": str(tmp_path), "engine": "disk"}
    with AutomatedBroker(store=store) as broker:
        broker.update(f"INSERT DATA {{ {f'[] :at {time_literal(0)} . ' * 3000} }}")
    for _ in range(3):
        with AutomatedBroker(store=store, retention=retention()) as broker:
            assert broker.store.dataset.health()["dataset"]["quads"] == 3000
    wait_until(lambda: all(thread.name != "retention-scan" for thread in threading.enumerate()))
