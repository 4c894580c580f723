"""Alarms and histories do not depend on how readings are grouped into messages, even if the broker is killed."""

from __future__ import annotations

import json
import random
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from itertools import product, zip_longest

import httpx
import pytest
from paho.mqtt import publish
from support import outages
from support import packed_readings as packed
from support.alarms import in_any_graph
from support.feeds import FeedServer
from support.following import update
from support.kafka_topics import create_topic, produce
from support.reloading import write_settings
from support.running import RunningBroker, free_port
from support.sharing import SharedDatasetCluster
from support.waiting import wait_until
from support.webhooks import WebhookServer

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

READINGS = packed.generate_readings(random.Random(1), 150)
ALARMS = packed.compute_alarms(READINGS)
RULES = {
    "alarms": {"high": packed.DELAYED},
    "history": {"all": {"query": packed.ROWS, "key": "sensor", "value": "value", "time": "time"}},
}
UNFINISHED_ALARMS = "SELECT * { ?a <urn:triplewire:openAlarm>|<urn:triplewire:alarms:high#pendingFor> ?b }"
POINTS = """PREFIX h: <urn:triplewire:history:>
    SELECT ?key ?time ?value { SERVICE h:all { [] h:key ?key ; h:time ?time ; h:value ?value } }"""


def select(broker, query):
    response = httpx.get(f"{broker.http}/query", params={"query": query}, headers={"Accept": "text/csv"})
    return [line.split(",") for line in response.raise_for_status().text.split()[1:]]


def select_by_sensor(broker, query):
    return sorted((packed.read_sensor(key), *rest) for key, *rest in select(broker, query))


def wait_for_more_alarms(broker):
    wanted_count = min(len(select(broker, packed.ALARMS)) + 5, len(ALARMS))
    wait_until(lambda: len(select(broker, packed.ALARMS)) >= wanted_count, 120)


def assert_equal_to_model(broker, *, has_observations):
    points = sorted((each["id"], each["time"], str(each["value"])) for each in READINGS)
    last_times = sorted({sensor: time for sensor, time, _ in points}.items())
    wait_until(lambda: select_by_sensor(broker, "SELECT * { ?key :time ?time }") == last_times, 240)
    wait_until(lambda: not select(broker, UNFINISHED_ALARMS))
    assert select_by_sensor(broker, packed.ALARMS) == ALARMS
    assert select_by_sensor(broker, POINTS) == points
    if has_observations:
        assert sorted(select(broker, "SELECT ?time { [] :observedAt ?time }")) == [[each["time"]] for each in READINGS]


def write_config(path, **sections):
    write_settings(path, {"sparql": {"prefixes": {"": "http://example.org/"}}, **sections})
    return f"--config={path}"


class Site:
    """A broker that keeps its port when it is killed and started again."""

    def __init__(self, folder, leader=None, **sections):
        folder.mkdir(exist_ok=True)
        config = write_config(folder / "broker.toml", **sections)
        dataset = f"--follow={leader.http}" if leader else f"--data={folder}/data"
        self._arguments = [config, dataset, f"--http-port={free_port()}"]
        self._start()
        update(self, packed.REGISTER)

    def _start(self):
        self._broker = RunningBroker.start(*self._arguments, memory=False)
        self.http = self._broker.http

    def kill_while_busy(self, count=2):
        for _ in range(count):
            wait_for_more_alarms(self)
            self.restart()

    def kill(self):
        self._broker.kill()

    def restart(self):
        self.kill()
        self._start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._broker.kill()


def publish_all(mosquitto, messages):
    wait_until(lambda: "SUBACK" in mosquitto.log.read_text(), 120)
    publish.multiple([("readings", json.dumps(each), 1) for each in messages], "127.0.0.1", mosquitto.port)


@pytest.mark.parametrize(
    ("form", "pack", "batch"),
    [
        ("long", packed.pack_singly, 1),
        ("lookup", packed.pack_singly, 200),
        ("lookup", packed.pack_as_uploads, 1),
        ("long", packed.pack_as_uploads, 200),
        ("short", packed.pack_as_uploads, 200),
        ("short", packed.pack_by_device, 200),
    ],
)
def test_mqtt(tmp_path, mosquitto, form, pack, batch):
    input_ = packed.FORMS[form] | {"url": f"mqtt://127.0.0.1:{mosquitto.port}/readings", "batch": batch}
    with Site(tmp_path, inputs={"a": input_}, **RULES) as site, ThreadPoolExecutor() as pool:
        publishing = pool.submit(publish_all, mosquitto, pack(random.Random(2), READINGS))
        site.kill_while_busy()
        publishing.result()
        assert_equal_to_model(site, has_observations=form != "short")


@pytest.mark.parametrize("form", ["long", "short"])
def test_posts(tmp_path, form):
    def post_all():
        for number, message in enumerate(packed.pack_as_uploads(random.Random(3), READINGS, sizes=(60, 200))):
            headers = {"Idempotency-Key": f"upload-{number}"}
            for _ in range(1200):
                with suppress(httpx.TransportError):
                    response = httpx.post(f"{site.http}/inputs/a", json=message, headers=headers, timeout=120)
                    if response.status_code != 503:  # a starting broker opens its ports before its inputs
                        response.raise_for_status()
                        break
                time.sleep(0.1)

    input_ = packed.FORMS[form] | {"receive": True}
    with Site(tmp_path, inputs={"a": input_}, **RULES) as site, ThreadPoolExecutor() as pool:
        posting = pool.submit(post_all)
        site.kill_while_busy()
        posting.result()
        assert_equal_to_model(site, has_observations=form != "short")


@pytest.mark.parametrize("form", ["long", "short"])
def test_feed(tmp_path, form):
    def serve_all():
        for document in packed.pack_as_feed(random.Random(4), READINGS):
            feed.document = json.dumps(document).encode()
            wait_until(feed.has_more_requests(4), 120)  # each kill can interrupt one of them

    with FeedServer() as feed:
        feed.document = b"[]"
        input_ = packed.FORMS[form] | {"url": feed.url, "every_s": 0.01}
        with Site(tmp_path, inputs={"a": input_}, **RULES) as site, ThreadPoolExecutor() as pool:
            serving = pool.submit(serve_all)
            site.kill_while_busy()
            serving.result()
            assert_equal_to_model(site, has_observations=False)  # each document repeats its observations


def test_input_on_a_follower(tmp_path, mosquitto):
    input_ = packed.LOOKUP_FORM | {"url": f"mqtt://127.0.0.1:{mosquitto.port}/readings", "batch": 200}
    input_["directory"] = str(tmp_path / "state")
    with ExitStack() as stack:
        leader = stack.enter_context(Site(tmp_path / "leader", **RULES))
        follower = stack.enter_context(Site(tmp_path / "follower", leader, inputs={"a": input_}))
        publish_all(mosquitto, packed.pack_as_uploads(random.Random(5), READINGS))
        leader.kill_while_busy(1)
        follower.kill_while_busy(1)
        assert_equal_to_model(leader, has_observations=True)


def test_kafka_input_with_a_takeover(tmp_path, kafka):
    cluster = SharedDatasetCluster(kafka)
    topic = f"{cluster.topic}-readings"
    create_topic(kafka, topic, 1)
    input_ = packed.LONG_FORM | {"url": f"kafka://{kafka.address}/{topic}", "batch": 200}
    settings = [*cluster.settings, write_config(tmp_path / "broker.toml", inputs={"a": input_}, **RULES)]
    try:
        for name in "first", "second":
            cluster.settings = [*settings, f"--set=store.history_directory={tmp_path / name}"]
            cluster.start()
        writer = cluster.writer()
        messages = packed.pack_as_uploads(random.Random(6), READINGS, sizes=(1, 1, 100))
        produce(kafka, topic, [{"value": json.dumps(each).encode()} for each in messages])
        wait_for_more_alarms(writer)
        cluster.kill(writer)
        assert_equal_to_model(cluster.writer(), has_observations=True)
    finally:
        cluster.stop()


# --- rules over two readings ----------------------------------------------------------------------------------------

STATES = packed.generate_states(random.Random(7), 500)
PAIR_ALARMS = packed.compute_pair_alarms(STATES)


def select_ended_alarms(broker):
    return sorted((key.rpartition("/")[2], *times) for key, *times in select(broker, packed.ENDED_ALARMS))


def assert_equal_to_pair_model(site):
    assert {key for key, _, _ in PAIR_ALARMS} == {*packed.ROOMS, "both"}
    wait_until(lambda: [STATES[-1]["time"]] in select(site, "SELECT ?time { [] :time ?time }"), 120)
    wait_until(lambda: not select(site, "SELECT * { ?key <urn:triplewire:openAlarm> ?alarm }"))
    assert select_ended_alarms(site) == PAIR_ALARMS


@pytest.mark.parametrize(
    ("pack", "batch"), [(packed.pack_singly, 1), (packed.pack_singly, 200), (packed.pack_as_uploads, 200)]
)
def test_rules_over_two_readings_in_a_backlog(tmp_path, mosquitto, pack, batch):
    input_ = packed.STATES_FORM | {"url": f"mqtt://127.0.0.1:{mosquitto.port}/readings", "batch": batch}
    with Site(tmp_path, inputs={"a": input_}, alarms=packed.PAIR_RULES) as site:
        update(site, packed.ROOMS_REGISTER)
        publish_all(mosquitto, pack(random.Random(8), STATES))
        wait_until(lambda: select(site, packed.ENDED_ALARMS), 120)
        site.restart()
        assert_equal_to_pair_model(site)


def produce_without_keys(kafka, topic, readings):
    """Spread the readings over three partitions, and leave a fourth one idle."""
    rng = random.Random(9)
    first_ms = int(time.time() * 1000) - len(readings)
    records = [
        {"value": json.dumps([each]).encode(), "partition": rng.randrange(3), "timestamp_ms": first_ms + number}
        for number, each in enumerate(readings)
    ]
    produce(kafka, topic, records)


@pytest.mark.parametrize("batch", [1, 200])
def test_kafka_backlog_without_keys(tmp_path, kafka, batch):
    inputs = {}
    for name, form in ("a", packed.LONG_FORM), ("b", packed.STATES_FORM):
        topic = f"unkeyed-{uuid.uuid4().hex}"
        create_topic(kafka, topic, 4)
        inputs[name] = form | {"url": f"kafka://{kafka.address}/{topic}", "batch": batch}
    produce_without_keys(kafka, inputs["a"]["url"].rpartition("/")[2], READINGS)
    with Site(tmp_path / "single", inputs={"a": inputs["a"]}, **RULES) as site:
        site.kill_while_busy(1)
        assert_equal_to_model(site, has_observations=True)
    with Site(tmp_path / "pairs", inputs={"b": inputs["b"]}, alarms=packed.PAIR_RULES) as site:
        update(site, packed.ROOMS_REGISTER)
        site.kill()
        produce_without_keys(kafka, topic, STATES)
        site.restart()
        assert_equal_to_pair_model(site)


def test_partitions_with_their_own_sensors_still_fill_batches(tmp_path, kafka):
    topic = f"keyed-{uuid.uuid4().hex}"
    create_topic(kafka, topic, 3)
    readings = [packed.build_reading(f"s{number}", number, 4) for number in range(300)]
    produce_without_keys(kafka, topic, readings)
    input_ = packed.LONG_FORM | {"url": f"kafka://{kafka.address}/{topic}", "batch": 100}
    with Site(tmp_path, inputs={"a": input_}, **RULES) as site:
        wait_until(lambda: len(select(site, "SELECT * { [] :observedAt ?time }")) == len(readings), 120)
        assert httpx.get(f"{site.http}/health").json()["journal"]["last_sequence"] < 30


# --- late readings --------------------------------------------------------------------------------------------------

LATE_RULE = packed.DELAYED | {
    "query": "SELECT * { ?sensor :reading [ :property :value ; :value ?value ; :time ?time ] }",
    "value": "value",
    "late": "1d",
}
LATE_MARKS = "SELECT * { ?mark <urn:triplewire:alarms:high#lateFor> ?key }"


@pytest.mark.parametrize("order", [list, reversed], ids=["oldest_first", "newest_first"])
def test_backlog_after_a_live_reading_raises_the_same_alarms_once(tmp_path, order):
    def post_all(site, messages):
        for message in messages:
            httpx.post(f"{site.http}/inputs/a", json=message, timeout=120).raise_for_status()

    readings = packed.generate_readings(random.Random(10), 60, jitter=(0,))
    count = len(packed.SENSORS)
    backlog = [*order(packed.pack_as_uploads(random.Random(11), readings[count:-count], sizes=(1, 3, 20)))]
    input_ = packed.SHORT_FORM | {"receive": True, "history": "readings"}
    with Site(tmp_path / "live", inputs={"a": input_}, alarms={"high": LATE_RULE}) as site:
        post_all(site, [readings])
        expected = select_ended_alarms(site)
    assert [alarm[:2] for alarm in expected] == packed.compute_alarms(readings)

    pager = WebhookServer().start()
    output = {
        "url": pager.url,
        "query": "SELECT ?alarm { ?sensor tw:openAlarm ?alarm }",
        "body": '["page", "$alarm"]',
        "body_removed": '["clear", "$alarm"]',
    }
    with Site(tmp_path, inputs={"a": input_}, alarms={"high": LATE_RULE}, outputs={"pager": output}) as site:
        post_all(site, [readings[:count], readings[-count:]])
        third = len(backlog) // 3
        post_all(site, backlog[:third])
        wait_until(lambda: select(site, packed.ENDED_ALARMS))  # so the rest arrives after a pause
        post_all(site, backlog[third:])
        site.restart()
        wait_until(lambda: not select(site, LATE_MARKS))
        post_all(site, backlog)
        wait_until(lambda: not select(site, LATE_MARKS))
        assert select_ended_alarms(site) == expected
        alarms = [alarm for (alarm,) in select(site, "SELECT ?alarm { ?alarm tw:late true ; tw:clearedAt [] }")]
        assert len(alarms) == len(expected)
        wait_until(lambda: len(list_pages(pager)) >= 2 * len(alarms))
        assert sorted(list_pages(pager)) == sorted((kind, alarm) for alarm in alarms for kind in ("page", "clear"))
        assert httpx.get(f"{site.http}/health").json()["alarms"]["of"]["high"]["warning"] == ""
    pager.stop()


def list_pages(pager):
    """Return the distinct messages. After a kill, an output sends its last one again, with the same ID."""
    return list({request.id: tuple(json.loads(request.body)) for request in pager.came}.values())


# --- outages --------------------------------------------------------------------------------------------------------

DELAY_STEPS = {"high": 3, "instant": 0}
OUTAGE_RULES = {"high": LATE_RULE | {"for": "15m"}, "instant": LATE_RULE | {"for": "", "graph": "urn:alarms"}}
OUTAGE_PAGER = {
    "query": f"SELECT ?alarm {{ {in_any_graph('?sensor tw:openAlarm ?alarm')} }}",
    "body": '["page", "$alarm"]',
    "body_removed": '["clear", "$alarm"]',
}
_STATE = """{ ?alarm tw:about ?key ; tw:since ?since ; tw:raisedAt []
              OPTIONAL { ?alarm tw:clearedAt [] ; tw:endedAt ?time } BIND(COALESCE(?time, "open") AS ?end) }
    UNION { ?alarm <urn:triplewire:alarms:high#pendingFor> ?key ; <urn:triplewire:alarms:high#pendingSince> ?since
            BIND("pending" AS ?end) }"""
STATES_OF_ALARMS = f"SELECT ?alarm ?key ?since ?end {{ {in_any_graph(_STATE)} }}"
ANY_MARKS = """SELECT * { { ?mark <urn:triplewire:alarms:high#lateFor> ?key }
    UNION { GRAPH ?g { ?mark <urn:triplewire:alarms:instant#lateFor> ?key } } }"""
POINT_COUNT = "SELECT (COUNT(*) AS ?n) { SERVICE h:readings { [] h:key_sensor ?sensor ; h:time ?time } }"


def format_step(step):
    return step if isinstance(step, str) else packed.build_reading("", outages.STEP_MINUTES * step, 0)["time"]


def assert_on_time_state(site, pager, values_by_sensor):
    """Wait until the broker has judged some readings, and compare its alarms and its pages with the model."""
    point_count = sum(map(len, values_by_sensor.values()))
    wait_until(lambda: select(site, POINT_COUNT) == [[str(point_count)]], 120)
    wait_until(lambda: not select(site, ANY_MARKS), 120)
    expected = sorted(
        (rule, sensor, *map(format_step, alarm))
        for rule, delay_steps in DELAY_STEPS.items()
        for sensor, values in values_by_sensor.items()
        for alarm in outages.compute_alarms(values, delay_steps)
    )

    def list_alarms():
        rows = select(site, STATES_OF_ALARMS)
        return sorted((alarm.split(":")[3], packed.read_sensor(key), *times) for alarm, key, *times in rows)

    with suppress(AssertionError):  # the next line shows the difference
        wait_until(lambda: list_alarms() == expected)
    assert list_alarms() == expected
    messages = {"pending": [], "open": ["page"]}
    kinds = {alarm: messages.get(end, ["page", "clear"]) for alarm, _, _, end in select(site, STATES_OF_ALARMS)}
    wait_until(lambda: len(list_pages(pager)) >= sum(map(len, kinds.values())))
    pages = sorted(list_pages(pager), key=lambda page: page[1])
    assert pages == [(kind, alarm) for alarm in sorted(kinds) for kind in kinds[alarm]]


def test_outages_leave_the_alarms_and_pages_of_readings_on_time(tmp_path, mosquitto, request):
    rng = random.Random(0)
    series = {f"s{number}": outages.generate_series(rng, DELAY_STEPS["high"]) for number in range(16)}
    cases = {
        (outages.classify(alarm, phase.outage), values[phase.step_count - 1] == packed.LIMIT)
        for values, phases in series.values()
        for phase in phases[:2]
        for alarm in outages.compute_alarms(values[: phase.step_count], DELAY_STEPS["high"])
    }
    assert cases.issuperset(product(product([False, True], repeat=2), [False, True]))

    pager = WebhookServer().start()
    request.addfinalizer(pager.stop)
    url = f"mqtt://127.0.0.1:{mosquitto.port}/readings"
    input_ = packed.SHORT_FORM | {"url": url, "batch": 200, "history": "readings"}
    outputs = {"pager": OUTAGE_PAGER | {"url": pager.url}}
    with Site(tmp_path, inputs={"a": input_}, alarms=OUTAGE_RULES, outputs=outputs) as site:
        for number in range(3):
            messages_by_sensor = [
                [
                    [packed.build_reading(sensor, outages.STEP_MINUTES * step, values[step]) for step in steps]
                    for steps in phases[number].messages
                ]
                for sensor, (values, phases) in series.items()
            ]
            for turn, messages in enumerate(zip_longest(*messages_by_sensor)):
                publish_all(mosquitto, filter(None, messages))
                if 6 < turn < 12:  # so that the rules judge incomplete backlogs
                    time.sleep(0.3)
                if turn == 10:
                    site.restart()
            values_by_sensor = {name: values[: phases[number].step_count] for name, (values, phases) in series.items()}
            assert_on_time_state(site, pager, values_by_sensor)
        assert httpx.get(f"{site.http}/health").json()["alarms"]["of"]["high"]["warning"] == ""
