"""The histories of several brokers agree after a change of their settings, in whichever order the brokers get it."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from datetime import UTC, datetime, timedelta
from random import Random
from types import SimpleNamespace

import pytest
from support.following import following, journal
from support.reloading import ReloadableBroker, write_settings
from support.running import free_port
from support.value_histories import EX, HTTP, get_history, parse_rows, read_points, read_values, update
from support.waiting import wait_until

from triplewire.broker.errors import StoreError
from triplewire.broker.history.record.file import HistoryFile
from triplewire.broker.history.reload.preparation import Preparation
from triplewire.broker.server.app import serve_broker
from triplewire.broker.server.settings.source import SettingsSource

pytestmark = pytest.mark.timeout(600)

PATTERNS = ["?s :t ?v", "?s :celsius ?v", "?s :t ?v FILTER(?s != :s0)", "?s :t ?x BIND(-?x AS ?v)", "?s :typo ?v"]
OLD, NEW, NARROW = PATTERNS[:3]
START = datetime(2020, 1, 1, tzinfo=UTC)
SHORT_JOURNAL = [f"--set=journal.{setting}" for setting in ("keep_s=0", "segment_bytes=300", "snapshot_bytes=300")]


def define(pattern):
    """Return a history of states and one of readings."""
    return {
        "states": {"query": f"SELECT ?s ?v {{ {pattern} }}", "key": "s", "value": "v"},
        "readings": {"query": f"SELECT * {{ ?s :at ?at . {pattern} }}", "key": "s", "value": "v", "time": "at"},
    }


def set_value(broker, sensor, predicate, number):
    at = f'"{(START + timedelta(seconds=number)).isoformat()}"^^<http://www.w3.org/2001/XMLSchema#dateTime>'
    update(broker, f"DELETE WHERE {{ :{sensor} ?p ?o }} ; INSERT DATA {{ :{sensor} {predicate} {number} ; :at {at} }}")


def read_histories(broker):
    update(broker, "INSERT DATA {}")  # the response comes when the broker has all records
    return {name: read_points(broker, name) for name in ("states", "readings")}


def is_incomplete(broker):
    return "Triplewire-Missing" in get_history(broker, "states").headers


def get_settings_problem(broker):
    return broker.health()["problems"].get("settings", {}).get("reason", "")


@pytest.fixture
def start(tmp_path):
    """A function that starts a broker with histories of a pattern."""
    brokers = []

    def start_broker(pattern, *arguments):
        folder = tmp_path / str(len(brokers))
        folder.mkdir()
        own = [f"--set=http.port={free_port()}"]
        if "--data" not in arguments:
            own.append(f"--set=store.history_directory={folder}/histories")
        brokers.append(ReloadableBroker(folder / "broker.toml", *arguments, *own, history=define(pattern)))
        return brokers[-1]

    yield start_broker
    for broker in brokers:
        if broker.running.alive:
            print(broker.running.log[-4000:])  # pytest shows this if the test has failed
            broker.running.kill()


@pytest.fixture
def lead(start, tmp_path):
    return lambda pattern, *arguments: start(pattern, "--data", tmp_path / "data", *arguments)


@pytest.fixture
def on_kafka(kafka):
    return f"--set=journal.kafka={kafka.address}", f"--set=journal.topic=histories-{time.time_ns()}"


@pytest.mark.slow
@pytest.mark.parametrize("is_leader_first", [False, True])
def test_follower_switches_at_the_leaders_record(start, lead, is_leader_first):
    leader = lead(OLD)
    follower = start(OLD, "--follow", leader.http)
    set_value(follower, "s0", ":t", 1)
    first, second = (leader, follower) if is_leader_first else (follower, leader)
    first.reload(history=define(NARROW))
    set_value(follower, "s0", ":t", 2)
    set_value(follower, "s1", ":t", 3)
    assert "history.states" in get_settings_problem(follower)
    second.reload(history=define(NARROW))
    set_value(follower, "s0", ":t", 4)
    assert read_histories(follower) == read_histories(leader)
    assert (("s0", "2") in read_values(follower, "readings")) is not is_leader_first
    assert follower.health()["status"] == "ok"


@pytest.mark.slow
def test_follower_that_was_down_switches_while_it_catches_up(start, lead):
    leader = lead(NARROW)
    follower = start(NARROW, "--follow", leader.http)
    follower.running.stop()
    set_value(leader, "s0", ":t", 1)
    set_value(leader, "s1", ":t", 2)
    leader.reload(history=define(OLD))
    set_value(leader, "s0", ":t", 3)
    follower.start()
    assert read_histories(follower) == read_histories(leader)
    assert read_values(follower, "states") == [("s0", "1"), ("s0", "3"), ("s1", "2")]


def test_reload_that_the_leader_refuses_does_not_reach_its_followers(lead):
    leader = lead(OLD)
    update(leader, "INSERT DATA { :t rdfs:domain :Sensor . :a :t 1 . :b :t 2 }")
    sequence = journal(leader)["last_sequence"]
    assert "max_triples" in leader.refuse(history=define(NEW), inference={"rules": ["rdfs-plus"], "max_triples": 1})
    assert journal(leader)["last_sequence"] == sequence


@pytest.mark.slow
@pytest.mark.parametrize("moving_broker", ["leader", "follower"])
def test_period_with_another_definition_becomes_missing_when_the_brokers_agree(start, lead, moving_broker):
    leader = lead(OLD)
    follower = start(NARROW, "--follow", leader.http)
    for number in range(3):
        set_value(follower, f"s{number}", ":t", number)
    assert "history.states" in wait_until(lambda: get_settings_problem(follower))
    assert read_values(follower, "states") == [("s1", "1"), ("s2", "2")]
    if moving_broker == "leader":
        leader.reload(history=define(NARROW))
    else:
        follower.reload(history=define(OLD))
    wait_until(lambda: is_incomplete(follower) and not get_settings_problem(follower))
    assert not is_incomplete(leader)


@pytest.mark.slow
def test_follower_whose_query_never_had_a_row_recovers_all_points(start, lead):
    leader = lead(OLD)
    follower = start("?s :typo ?v", "--follow", leader.http)
    for number in range(3):
        set_value(follower, "s0", ":t", number)
    wait_until(lambda: get_settings_problem(follower))
    follower.reload(history=define(OLD))
    wait_until(lambda: not get_settings_problem(follower))
    assert read_histories(follower) == read_histories(leader)


@pytest.mark.slow
def test_follower_applies_its_own_definition_when_the_leader_drops_the_history(start, lead):
    leader = lead(OLD)
    follower = start(OLD, "--follow", leader.http)
    set_value(follower, "s0", ":t", 1)
    follower.reload(history=define(NEW))
    set_value(follower, "s1", ":celsius", 2)
    leader.reload()
    wait_until(lambda: not get_settings_problem(follower))
    assert read_values(follower, "readings") == [("s0", "1"), ("s1", "2")]


@pytest.mark.slow
def test_follower_that_never_sees_the_record_says_what_it_lacks(start, lead):
    leader = lead(NARROW, *SHORT_JOURNAL)
    follower = start(NARROW, "--follow", leader.http)
    follower.running.stop()
    leader.reload(history=define(OLD))
    sequence = journal(leader)["last_sequence"]
    wait_until(
        lambda: (update(leader, "INSERT DATA { [] :filler 0 }"), journal(leader)["first_sequence"] > sequence)[1]
    )
    follower.start()
    wait_until(lambda: get_settings_problem(follower))
    for number in range(3):
        set_value(follower, "s0", ":t", number)
        set_value(follower, "s1", ":t", number)
    follower.reload(history=define(OLD))
    wait_until(lambda: not get_settings_problem(follower))
    first_time = read_points(leader, "states")[0][1]
    assert "Triplewire-Missing" in get_history(follower, "states", from_=first_time).headers


@pytest.fixture
def follow_in_process(tmp_path):
    """A function that runs a follower in this process, so that a test can interfere with its switches."""

    @contextlib.asynccontextmanager
    async def follow(leader, pattern):
        ports = "http.port=0", "websocket.port=0", "stream.port=0"
        settings = f"follow.url={leader.http}", f"store.history_directory={tmp_path}/own"
        source = SettingsSource(tmp_path / "follower.toml", (*ports, *settings))
        write_settings(source.path, {"sparql": {"prefixes": {"": EX}}, "history": define(pattern)})
        async with serve_broker(source.load(), source=source) as server:
            yield SimpleNamespace(http=f"http://{server.addresses.http}")

    return follow


def change_while_values_arrive(leader, follower):
    set_value(follower, "s0", ":t", 1)
    leader.reload(history=define(OLD))
    for number in range(2, 6):
        set_value(follower, f"s{number % 2}", ":t", number)


@pytest.mark.slow
async def test_updates_continue_while_a_follower_prepares_its_switch(lead, follow_in_process, monkeypatch):
    leader, may_replay, replay = lead(NARROW), threading.Event(), Preparation.replay_records

    def replay_late(*arguments, **options):
        assert may_replay.wait(60)
        return replay(*arguments, **options)

    async with follow_in_process(leader, NARROW) as follower:
        monkeypatch.setattr(Preparation, "replay_records", replay_late)
        await asyncio.to_thread(change_while_values_arrive, leader, follower)
        may_replay.set()
        assert await asyncio.to_thread(read_histories, follower) == read_histories(leader)


@pytest.mark.slow
async def test_next_start_finishes_an_interrupted_switch(lead, follow_in_process, monkeypatch):
    leader, has_failed, append = lead(NARROW), threading.Event(), HistoryFile.append

    def fail_to_reconcile(file, changes, *arguments, **options):
        if any(change.present_rows for change in changes):
            has_failed.set()
            raise StoreError("the disk is full")
        return append(file, changes, *arguments, **options)

    async with follow_in_process(leader, NARROW) as follower:
        monkeypatch.setattr(HistoryFile, "append", fail_to_reconcile)
        await asyncio.to_thread(change_while_values_arrive, leader, follower)
        assert await asyncio.to_thread(has_failed.wait, 60)
    monkeypatch.undo()
    async with follow_in_process(leader, NARROW) as follower:
        assert await asyncio.to_thread(read_histories, follower) == read_histories(leader)


@pytest.mark.slow
async def test_switch_that_cannot_be_prepared_leaves_a_missing_period(lead, follow_in_process, monkeypatch):
    def fail(*_arguments, **_options):
        raise StoreError("a temporary file cannot be written")

    def check(follower):
        change_while_values_arrive(leader, follower)
        wait_until(lambda: is_incomplete(follower))
        set_value(follower, "s0", ":t", 6)
        assert [row[2] for row in parse_rows(get_history(follower, "states")) if row[0] == "s0"][-2:] == ["4", "6"]

    leader = lead(NARROW)
    async with follow_in_process(leader, NARROW) as follower:
        monkeypatch.setattr(Preparation, "replay_records", fail)
        await asyncio.to_thread(check, follower)


def take_random_steps(rng, brokers, may_stop):
    """Send updates, and reload, restart or kill the brokers with random definitions. End with the same everywhere."""

    def is_running(broker):
        return broker.running.alive

    for step in range(12):
        for number in range(rng.randrange(5)):
            target = rng.choice(list(filter(is_running, brokers)))
            set_value(target, f"s{rng.randrange(3)}", rng.choice([":t", ":t", ":celsius"]), 10 * step + number)
        broker, history = rng.choice(brokers), define(rng.choice(PATTERNS))
        action = rng.choice(["reload", "reload", "stop", "kill"]) if is_running(broker) else "start"
        print(step, brokers.index(broker), action, history["states"]["query"])
        if action == "reload":
            broker.reload(history=history)
            continue
        if action != "start":
            getattr(broker.running, action)()
        if action == "start" or not may_stop(broker) or rng.random() < 0.5:
            broker.write(history=history)
            broker.start()
        for each in filter(is_running, brokers):
            wait_until(lambda each=each: get_history(each, "states").is_success and accepts_updates(each))
    history = define(rng.choice(PATTERNS[:-1]))
    for broker in rng.sample(brokers, len(brokers)):
        if is_running(broker):
            broker.reload(history=history)
        else:
            broker.write(history=history)
            broker.start()
    set_value(brokers[0], "s1", ":t", 1000)
    histories = list(map(read_histories, brokers))
    assert histories == [histories[0]] * len(brokers)
    wait_until(lambda: all(broker.health()["status"] == "ok" for broker in brokers))
    assert list(map(read_histories, brokers)) == histories


def accepts_updates(broker):
    return HTTP.post(f"{broker.http}/update", data={"update": "INSERT DATA {}"}).is_success


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_leader_and_follower_agree_after_random_changes(start, lead, seed):
    leader = lead(OLD)
    follower = start(OLD, "--follow", leader.http)
    take_random_steps(Random(seed), [leader, follower], lambda broker: broker is follower)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_brokers_on_kafka_agree_after_random_changes(start, on_kafka, seed):
    brokers = [start(OLD, *on_kafka) for _ in range(3)]
    take_random_steps(Random(seed), brokers, lambda broker: broker is not brokers[-1])


@pytest.mark.slow
def test_new_broker_with_another_definition_says_what_it_lacks_when_it_takes_over(start, on_kafka):
    writer = start(OLD, *on_kafka)
    wait_until(lambda: following(writer)["leader"])
    newcomer = start(NEW, *on_kafka)
    wait_until(lambda: get_settings_problem(newcomer))
    set_value(newcomer, "s0", ":t", 1)
    writer.running.stop()
    set_value(newcomer, "s0", ":celsius", 2)
    assert is_incomplete(newcomer)
    assert [row[2] for row in parse_rows(get_history(newcomer, "states"))] == ["2"]
