"""The manual's recipe for readings: each is in the history or is set aside, and the dataset has the newest."""

from __future__ import annotations

import csv
import json
import random
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import httpx
import pytest
from paho.mqtt import publish
from support.feeds import FeedServer
from support.numbered_readings import list_set_aside, run_connectors_command
from support.waiting import wait_until
from support.webhooks import WebhookServer

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

RECIPE = {
    "each": "$body",
    "update": """DELETE { ?sensor :value ?old ; :at ?then } INSERT { ?sensor :value ?n ; :at ?at }
        WHERE { ?sensor :id ?id OPTIONAL { ?sensor :value ?old } OPTIONAL { ?sensor :at ?then } }""",
    "types": {"id": "xsd:string", "n": "xsd:integer", "at": "xsd:dateTime"},
    "newest_by": "at",
}
POSTS = RECIPE | {"receive": True, "accept_refused": True}
HISTORY = {"query": "SELECT * { ?sensor :id ?id ; :value ?n ; :at ?at }", "key": "id", "value": "n", "time": "at"}
# Numbers rise with time, so an alarm ends only if an old value, or a negative one from the future, gets through.
TRIGGERS = {
    "raise": {"update": "INSERT { ?sensor a :Hot } WHERE { ?sensor :value ?n FILTER(?n >= 1000) }"},
    "clear": {"update": "DELETE { ?sensor a :Hot } WHERE { ?sensor a :Hot ; :value ?n FILTER(?n < 1000) }"},
}


def build_reading(number, sensor="a"):
    """Return a reading whose time follows from its number. A negative number is from the future."""
    at = datetime(2020 if number >= 0 else 2190, 1, 1, tzinfo=UTC) + timedelta(minutes=number)
    return {"id": sensor, "n": number, "at": at.isoformat()}


def post(broker, readings, key=None):
    headers = {"Idempotency-Key": key} if key else {}
    return httpx.post(f"{broker.http}/inputs/post", json=readings, headers=headers, timeout=90).raise_for_status()


def update(broker, text):
    httpx.post(f"{broker.http}/update", data={"update": text}, timeout=90).raise_for_status()


def register(broker, sensors):
    update(broker, " ; ".join(f'INSERT DATA {{ :{sensor} :id "{sensor}" }}' for sensor in sensors))


def fetch_pairs(broker, path, **parameters):
    response = httpx.get(broker.http + path, params=parameters, headers={"Accept": "text/csv"}, timeout=90)
    rows = csv.DictReader(response.raise_for_status().text.splitlines())
    return sorted((row["key"], int(row["value"])) for row in rows)


def fetch_points(broker):
    return fetch_pairs(broker, "/history/h")


def fetch_values(broker):
    return fetch_pairs(broker, "/query", query="SELECT * { ?sensor :id ?key ; :value ?value }")


@pytest.fixture
def site(reloadable, tmp_path):
    def start(**sections):
        broker = reloadable("--data", tmp_path / "data", **sections)
        register(broker, "ab")
        return broker

    return start


@pytest.fixture
def follow(reloadable, tmp_path):
    return lambda leader, **more: reloadable(
        follow={"url": leader.http}, store={"history_directory": str(tmp_path / "own")}, history={"h": HISTORY}, **more
    )


@pytest.fixture
def pager():
    server = WebhookServer().start()
    yield server
    server.stop()


class Devices:
    """A source of readings. The sensors `c` and `x` are unknown at first, and `x` stays so."""

    def __init__(self, rng):
        self._rng = rng
        self._next_number = 1000
        self.sent = []

    def build_message(self):
        return [self._build_reading() for _ in range(self._rng.choice([1, 1, 3, 8]))]

    def _build_reading(self):
        rng = self._rng
        self._next_number += 1
        number, sensor = self._next_number, rng.choice("aaabbcx")
        match rng.choice(["new"] * 4 + ["late", "late", "repeated", "future", "invalid", "incomplete"]):
            case "late":
                reading = build_reading(number - 1000, sensor)
            case "repeated" if self.sent:
                reading = rng.choice(self.sent)
            case "future":
                reading = build_reading(-number, sensor)
            case "invalid":
                reading = build_reading(number, sensor) | {"at": "N/A"}
            case "incomplete":
                reading = build_reading(number, sensor) | {"at": None}
            case _:
                reading = build_reading(number, sensor)
        self.sent.append(reading)
        return reading


def list_waiting(broker):
    """Return the ID and the number of each reading that is set aside."""
    waiting = set()
    for name in "post", "topic", "feed":
        for message in list_set_aside(broker, name):
            readings = json.loads(message["body"])
            waiting |= {(readings[i]["id"], readings[i]["n"]) for i in message.get("elements", range(len(readings)))}
    return waiting


def retry_all(broker):
    for name in "post", "topic", "feed":
        httpx.post(f"{broker.http}/connectors/inputs/{name}/set-aside", timeout=90).raise_for_status()


@pytest.mark.parametrize("seed", range(3))
def test_each_reading_is_recorded_or_set_aside_through_reloads_retries_and_kills(site, mosquitto, pager, seed):
    rng = random.Random(seed)
    devices = Devices(rng)

    def build_settings(path="n"):
        more = {"bindings": {"n": path}}
        inputs = {
            "post": POSTS | more,
            "topic": RECIPE | more | {"url": f"mqtt://127.0.0.1:{mosquitto.port}/r", "batch": rng.choice([1, 20])},
            "feed": RECIPE | more | {"url": feed.url, "every_s": 0.02},
        }
        outputs = {"pager": {"url": pager.url, "query": "SELECT * { ?sensor a :Hot }"}}
        return {"inputs": inputs, "history": {"h": HISTORY}, "triggers": TRIGGERS, "outputs": outputs}

    def is_accounted_for():
        return {*fetch_points(broker)} | list_waiting(broker) == {(each["id"], each["n"]) for each in devices.sent}

    with FeedServer() as feed, ThreadPoolExecutor(4) as pool:
        feed.document = b"[]"
        broker = site(**build_settings())
        wait_until(lambda: "SUBACK" in mosquitto.log.read_text())
        events = rng.sample(["kill", "kill", "correct", "typo"] * 4 + ["register"], 17)
        for event in events:
            posts = {uuid.uuid4().hex: devices.build_message() for _ in range(3)}
            messages = [("r", json.dumps(devices.build_message()), 1) for _ in range(5)]
            feed.document = json.dumps(devices.build_message()).encode()
            requests = [pool.submit(post, broker, readings, key) for key, readings in posts.items()]
            if rng.random() < 0.4:
                requests.append(pool.submit(retry_all, broker))
            publish.multiple(messages, "127.0.0.1", mosquitto.port)
            time.sleep(rng.uniform(0, 0.05))
            if event == "kill":
                broker.running.kill()
                broker.start()
            elif event == "register":
                register(broker, "c")
            else:
                broker.reload(**build_settings("typo" if event == "typo" else "n"))
            for request in requests:
                with suppress(httpx.TransportError):
                    request.result()
            for key, readings in posts.items():
                post(broker, readings, key)
            wait_until(feed.has_more_requests())
            wait_until(is_accounted_for)
        broker.reload(**build_settings())
        wait_until(lambda: not broker.health()["inputs"]["waiting"])
        for name in "post", "topic", "feed":
            assert run_connectors_command(broker, "retry", name).exit_code == 1

        sent = {(each["id"], each["n"]) for each in devices.sent}
        bad = {(each["id"], each["n"]) for each in devices.sent if each["id"] == "x" or each["at"] in {None, "N/A"}}
        assert fetch_points(broker) == sorted(sent - bad)
        assert list_waiting(broker) == bad
    assert fetch_values(broker) == [*dict(sorted(sent - bad)).items()]
    assert fetch_pairs(broker, "/query", query='SELECT ("all" AS ?key) (COUNT(*) AS ?value) { ?s ?p ?o }') == [
        ("all", 12)
    ]
    update(broker, "INSERT DATA { :marker a :Hot }")
    pager.wait_for(lambda: any(b"marker" in call.body for call in pager.came))
    assert {call.headers["ce-type"] for call in pager.came} == {"triplewire.added"}


def test_follower_records_late_readings_and_its_own_input_gets_outcomes(site, follow):
    leader = site(history={"h": HISTORY})
    follower = follow(leader, inputs={"post": POSTS})
    response = post(follower, [build_reading(4), build_reading(5), build_reading(2), build_reading(9, "x")], "key")
    assert response.status_code == 202
    assert response.json()["elements"].items() >= {"changed": 2, "late": 1, "unmatched": 1}.items()
    assert post(follower, [build_reading(3)]).status_code == 200
    metrics = httpx.get(f"{follower.http}/metrics").text
    assert 'triplewire_input_elements_total{input="post",outcome="late"} 2' in metrics
    follower.running.kill()
    leader.reload(history={"h": HISTORY}, inputs={"post": POSTS})
    post(leader, [build_reading(1)])
    follower.start()
    assert post(follower, [build_reading(0), {}]).status_code == 202
    for broker in leader, follower:
        assert fetch_points(broker) == [("a", number) for number in range(6)]
        assert fetch_values(broker) == [("a", 5)]


def test_follower_reports_a_device_whose_clock_was_set_back(site, follow):
    follower = follow(site(), inputs={"post": POSTS})
    post(follower, [build_reading(9)])
    started_at = time.monotonic()

    def is_reported():
        at = datetime(2016, 1, 1, tzinfo=UTC) + timedelta(seconds=time.monotonic() - started_at)
        post(follower, [build_reading(0) | {"at": at.isoformat()}])
        time.sleep(1)
        return "/a>" in follower.health()["problems"].get("inputs", {}).get("reason", "")

    wait_until(is_reported, 120)


def test_displaced_readings_get_inference_and_validation(site, tmp_path):
    shapes = tmp_path / "shapes.ttl"
    shapes.write_text("""@prefix sh: <http://www.w3.org/ns/shacl#> .
        <urn:shape> a sh:NodeShape ; sh:targetObjectsOf <urn:general> ; sh:minInclusive 2 .""")
    broker = site(
        inputs={"post": POSTS},
        history={"h": HISTORY | {"query": HISTORY["query"].replace(":value", "<urn:general>")}},
        inference={"rules": ["rdfs-plus"]},
        validation={"shapes": [str(shapes)], "refuse": True},
    )
    update(broker, "INSERT DATA { :value rdfs:subPropertyOf <urn:general> }")
    post(broker, [*map(build_reading, [0, 4, 5, 1, 3]), build_reading(1, "b")])
    assert fetch_points(broker) == [("a", 3), ("a", 4), ("a", 5)]
    assert [message["elements"] for message in list_set_aside(broker, "post")] == [[0, 3, 5]]


def test_update_without_newest_by_gives_each_element_its_point(site):
    broker = site(inputs={"post": POSTS | {"newest_by": ""}}, history={"h": HISTORY})
    post(broker, [*map(build_reading, [3, 1, 2])])
    post(broker, [build_reading(2) | {"n": 99}, build_reading(2)])  # a value that is corrected at once
    assert fetch_points(broker) == [("a", 1), ("a", 2), ("a", 3)]


def test_clock_that_stays_ahead_is_reported(site):
    broker = site(inputs={"post": POSTS})
    for number, status in (1, "ok"), (-3, "ok"), (-2, "ok"), (-1, "degraded"):
        post(broker, [build_reading(number)])
        assert broker.health()["status"] == status


def test_misspelled_history_is_reported_and_its_correction_recovers_late_readings(site):
    broker = site(inputs={"post": POSTS}, history={"h": HISTORY})
    post(broker, [build_reading(10)])
    broker.reload(inputs={"post": POSTS}, history={"h": HISTORY | {"query": HISTORY["query"].replace(":at", ":ta")}})
    for number in range(10):
        post(broker, [build_reading(number)])
    assert "history" in broker.health()["problems"]
    broker.reload(inputs={"post": POSTS}, history={"h": HISTORY})
    assert (len(fetch_points(broker)), broker.health()["status"]) == (11, "ok")


def test_history_that_skips_its_rows_is_reported_unless_it_filters(site):
    inputs = {"post": POSTS | {"newest_by": "", "types": RECIPE["types"] | {"at": "xsd:string"}}}
    broker = site(inputs=inputs, history={"h": HISTORY})
    post(broker, [*map(build_reading, range(5))])
    assert "?at" in broker.health()["problems"]["history"]["reason"]
    broker.reload(inputs=inputs, history={"h": HISTORY | {"filters": True}})
    assert broker.health()["status"] == "ok"
