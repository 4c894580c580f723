"""Portions and cuts of batches, with real inputs, a real scheduler and a manual clock."""

from __future__ import annotations

import asyncio
import json
import random
from contextlib import asynccontextmanager, contextmanager
from datetime import UTC, datetime, timedelta
from unittest import mock

import pytest
from paho.mqtt import publish
from support import packed_readings as packed
from support.automation import READER_PROCESSES, AutomatedBroker, triggers
from support.clocked import SECOND
from support.connectors import running_connectors
from support.feeds import FeedServer, serve
from support.packed_readings import DELAYED, HIGH, LONG_FORM, SHORT_FORM, build_reading
from support.scheduling import Inbox
from support.waiting import until

from triplewire.broker.automation import runner
from triplewire.broker.config import Config, InputConfig, build_section
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import Forbidden, MalformedRequest, StoreError, ValidationFailed
from triplewire.broker.model import BatchCuts, Claim, ClockTick, Query, Splitting, SubscribeRequest, Update
from triplewire.broker.readings import portions
from triplewire.broker.readings.declared import DeclaredReadings
from triplewire.broker.rights import Rights
from triplewire.broker.store import planning
from triplewire.broker.update import overlay, pieces
from triplewire.broker.update.combined import build_element_update
from triplewire.broker.update.general_planner import GeneralUpdatePlanner
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
from triplewire.gates.connectors.inputs.application import build_request
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.post import Post

NOW_MINUTE = 1000
SILENT = {
    "query": "SELECT * { ?sensor :time ?time }",
    "key": "sensor",
    "when": '?time < NOW() - "PT1H"^^xsd:duration',
}


def build_pipeline(*values, sensor="a", start=0):
    return [build_reading(sensor, start + 5 * number, value) for number, value in enumerate(values)]


class Site:
    def __init__(self, broker, scheduler, connectors):
        self.broker, self.scheduler, self.connectors = broker, scheduler, connectors

    async def post(self, readings, key=""):
        return await self.connectors.apply_post(Post("a", json.dumps(readings).encode(), idempotency_key=key))

    async def record_changes(self):
        """Return a function that lists the values that each write has added."""
        inbox = Inbox()
        query = Query("PREFIX : <http://example.org/> SELECT ?v ?s ?t { ?s :value ?v ; :time ?t }")
        await self.scheduler.submit(SubscribeRequest(query, self.scheduler.add_subscriber(inbox)))
        return lambda: [sorted(int(row[0].value) for row in each.delta.added) for each in inbox.messages[1:]]

    async def list_alarms(self):
        await self.scheduler.submit(Update("INSERT DATA { }"))  # which waits for the rules
        rows = map(str.split, self.broker.select(packed.ALARMS))
        return sorted((packed.read_sensor(key), since) for key, since in rows)

    async def pass_time(self, seconds):
        self.broker.now += seconds * SECOND
        await self.scheduler.submit(ClockTick())

    @property
    def observation_count(self):
        return len(self.broker.select("SELECT * { ?o :observedAt ?time }"))

    @contextmanager
    def failing_writes(self, must_fail):
        """Fail each write for whose delta `must_fail` is true."""
        write = self.broker.store.dataset.write_delta

        def write_or_fail(delta, *arguments):
            if must_fail(delta):
                raise StoreError("the disk is full")
            return write(delta, *arguments)

        with mock.patch.object(self.broker.store.dataset, "write_delta", write_or_fail):
            yield


@asynccontextmanager
async def running_site(input_=LONG_FORM, *, is_in_background=False, **sections):
    inputs = {"a": {"receive": "url" not in input_, **input_}}
    config = build_section(Config, {"sparql": {"prefixes": {"": "http://example.org/"}}, "inputs": inputs})
    with AutomatedBroker((int(packed.START.timestamp()) + 60 * NOW_MINUTE) * SECOND, **sections) as broker:
        broker.update(packed.REGISTER)
        if is_in_background:
            broker.move_subscriptions_to_background()
        scheduler = Scheduler(broker.core, broker.store, config.scheduler, config.limits)
        try:
            async with running_connectors(config, scheduler) as connectors:
                yield Site(broker, scheduler, connectors)
        finally:
            await scheduler.close()


def inserts(text):
    return lambda delta: any(quad.object.value == text for quad in delta.inserted)


@pytest.mark.slow
@pytest.mark.parametrize("form", packed.FORMS)
async def test_shuffled_uploads_raise_the_alarms_of_the_model(form):
    rng = random.Random(form)
    readings = packed.generate_readings(rng, 25)
    async with running_site(packed.FORMS[form], alarms={"high": DELAYED}) as site:
        for message in packed.pack_as_uploads(rng, readings):
            assert (await site.post(message)).elements["changed"] == len(message)
        assert await site.list_alarms() == packed.compute_alarms(readings)


@pytest.mark.slow
@pytest.mark.parametrize("form", packed.FORMS)
async def test_message_that_is_planned_in_pieces_has_the_same_effect(monkeypatch, form):
    async def apply_messages():
        readings = packed.generate_readings(random.Random(1), 10)
        async with running_site(packed.FORMS[form]) as site:
            outcomes = [await site.post(random.Random(seed).sample(readings, 30)) for seed in range(3)]
            return outcomes, site.broker.select(packed.ROWS), site.observation_count

    expected = await apply_messages()
    monkeypatch.setattr(pieces, "MAX_PIECE_ELEMENTS", 4)
    monkeypatch.setattr(overlay, "_MAX_BUILT_QUADS", 40)
    monkeypatch.delattr(GeneralUpdatePlanner, "compute_delta")
    assert await apply_messages() == expected


async def test_each_moment_is_one_portion_and_late_readings_begin_none():
    async with running_site(alarms={"high": HIGH}) as site:
        await site.post([build_reading("a", 7, 0)])
        changes = await site.record_changes()
        outcome = await site.post([*build_pipeline(1, 2, 3, 4), build_reading("b", 10, 5), build_reading("c", 12, 6)])
        assert changes() == [[3, 5], [6], [4]]
        assert (outcome.elements["late"], site.observation_count) == (2, 7)


async def test_message_with_one_new_reading_of_each_sensor_is_one_write():
    async with running_site(alarms={"high": HIGH}) as site:
        await site.post([build_reading("a", 7, 0)])
        changes = await site.record_changes()
        await site.post([*build_pipeline(1, 2, 3), build_reading("b", 11, 5), build_reading("b", 11, 5)])
        assert changes() == [[3, 5]]


async def test_reading_that_is_hidden_for_lack_of_times_gets_one_warning(caplog):
    async with running_site(LONG_FORM | {"newest_by": ""}, alarms={"high": HIGH}) as site:
        for _ in range(2):
            await site.post(build_pipeline(4, 9, 5))
    assert len([message for message in caplog.messages if "newest_by" in message]) == 1


async def test_readings_with_the_same_time_keep_their_order():
    async with running_site(alarms={"high": HIGH}) as site:
        changes = await site.record_changes()
        await site.post([build_reading("a", 0, value) for value in (4, 9, 5)])
        assert changes() == [[4], [9], [5]]


async def test_short_form_writes_each_moment_of_a_device_even_without_rules():
    async with running_site(SHORT_FORM | {"values": ["value", "other"]}) as site:
        changes = await site.record_changes()
        await site.post([reading | {"other": 7} for reading in build_pipeline(1, 2)])
        await site.post([build_reading("a", 20, 3), build_reading("a", 21, None) | {"other": 8}])
        await site.post([build_reading("a", 30, 4), build_reading("b", 31, 5)])
        assert changes() == [[1, 7], [2, 7], [3], [8], [4, 5]]


COPY_RULE = {"query": "SELECT * { ?sensor :copy ?value }", "key": "sensor", "when": "?value > 8"}
COPY = """DELETE { ?s :copy ?old } INSERT { ?s :copy ?v }
    WHERE { ?s :value ?v OPTIONAL { ?s :copy ?old } FILTER(!BOUND(?old) || ?old != ?v) }"""


@pytest.mark.slow
@pytest.mark.parametrize(
    "sections",
    [
        {},
        {"triggers": triggers(copy=COPY)},
        {"alarms": {"other": COPY_RULE}},
        {"alarms": {"other": COPY_RULE}, "inference": {"rules": ["rdfs-plus"]}},
        {"alarms": {"other": HIGH | {"query": "SELECT * { GRAPH :g { ?sensor :value ?value ; :time ?time } }"}}},
    ],
)
async def test_message_that_no_rule_can_read_is_one_write(sections):
    async with running_site(**sections) as site:
        changes = await site.record_changes()
        await site.post(build_pipeline(4, 9, 5))
        assert changes() == [[5]]


@pytest.mark.parametrize("sections", [{"triggers": triggers(copy=COPY)}, {"inference": {"rules": ["rdfs-plus"]}}])
async def test_rule_sees_each_reading_through_a_trigger_or_inference(sections):
    async with running_site(alarms={"high": COPY_RULE}, **sections) as site:
        await site.scheduler.submit(Update("INSERT DATA { :value rdfs:subPropertyOf :copy }"))
        await site.post(build_pipeline(4, 9, 5, 9, 4))
        assert len(await site.list_alarms()) == 2


async def test_rule_sees_what_follows_only_from_two_readings_together(tmp_path):
    (tmp_path / "rule.rq").write_text("CONSTRUCT { :room :copy 9 } WHERE { ?a :value 1 . ?b :value 2 }")
    async with running_site(alarms={"high": COPY_RULE}, inference={"rules": [f"{tmp_path}/rule.rq"]}) as site:
        await site.post(build_pipeline(1, 0) + build_pipeline(2, 0, sensor="b"))
        assert len(await site.list_alarms()) == 1


def write_shape(tmp_path, shape):
    path = tmp_path / "shapes.ttl"
    path.write_text(f"PREFIX : <http://example.org/> PREFIX sh: <http://www.w3.org/ns/shacl#> :Shape {shape} .")
    return {"shapes": [str(path)], "refuse": True}


@pytest.mark.parametrize(("value", "error"), [("warm", MalformedRequest), (999, ValidationFailed)])
async def test_refused_post_changes_nothing(tmp_path, value, error):
    validation = write_shape(tmp_path, "sh:targetObjectsOf :value ; sh:maxInclusive 100")
    async with running_site(alarms={"high": HIGH}, validation=validation) as site:
        quads = site.broker.quads
        with pytest.raises(error):
            await site.post(build_pipeline(4, 9, value, 4))
        assert site.broker.quads == quads
        await site.post(build_pipeline(4, 9, 4))
        assert len(await site.list_alarms()) == 1


async def test_invalid_state_between_portions_is_passed_over(tmp_path):
    shape = "sh:targetObjectsOf :value ; sh:property [ sh:path [ sh:inversePath :value ] ; sh:maxCount 1 ]"
    async with running_site(alarms={"high": HIGH}, validation=write_shape(tmp_path, shape)) as site:
        changes = await site.record_changes()
        await site.post(build_pipeline(1, 2, 3, 4) + build_pipeline(5, 2, 6, 7, sensor="b"))
        assert (changes(), site.observation_count) == ([[1, 5], [3, 6], [4, 7]], 8)


@pytest.mark.slow
@pytest.mark.parametrize("time", ["time", "$time"])
async def test_repetition_after_a_restart_applies_only_the_remaining_portions(tmp_path, time):
    input_ = LONG_FORM | {"bindings": {"sensor": "id", "time": time}}
    sections = {"alarms": {"high": HIGH}, "store": {"data": str(tmp_path)}}
    upload = build_pipeline(1, 9, 2, 10, 3, 11, 4)
    for failing_value in "10", "4":
        async with running_site(input_, **sections) as site:
            with site.failing_writes(inserts(failing_value)), pytest.raises(StoreError):
                await site.post(upload, "key")
    async with running_site(input_, **sections) as site:
        assert [(await site.post(upload, "key")).replayed for _ in range(2)] == [False, True]
        assert (len(await site.list_alarms()), site.observation_count) == (3, len(upload))


async def test_repetition_with_other_settings_skips_no_reading(tmp_path):
    sections = {"alarms": {"high": HIGH}, "store": {"data": str(tmp_path)}}
    upload = build_pipeline(0, 1, 2, 3)
    async with running_site(**sections) as site:
        with site.failing_writes(inserts("2")), pytest.raises(StoreError):
            await site.post(upload, "key")
    async with running_site(LONG_FORM | {"each": "$[?@.value > 0]"}, **sections) as site:
        changes = await site.record_changes()
        await site.post(upload, "key")
        assert changes() == [[2], [3]]


@pytest.mark.slow
async def test_later_post_waits_only_for_an_upload_of_its_own_sensor():
    async with running_site(alarms={"high": HIGH}) as site:
        changes = await site.record_changes()
        upload = build_pipeline(*[1] * 250)
        await asyncio.gather(*map(site.post, [upload, [build_reading("a", 2000, 2)], [build_reading("b", 0, 3)]]))
        assert (len(changes()), changes()[-2:]) == (252, [[1], [2]])


async def test_feed_raises_no_alarm_for_the_past_of_an_unknown_sensor():
    first = build_pipeline(9, 4, 9, 4)
    second = first + build_pipeline(9, 4, start=20) + build_pipeline(9, 4, 4, 4, 9, 4, sensor="b")
    with FeedServer() as feed:
        feed.document = b"[]"
        async with running_site(LONG_FORM | {"url": feed.url, "every_s": 0.01}, alarms={"high": HIGH}) as site:
            await serve(feed, json.dumps(first).encode())
            assert await site.list_alarms() == []
            await serve(feed, json.dumps(second).encode())
            assert await site.list_alarms() == [(sensor, "2024-05-01T00:20:00Z") for sensor in "ab"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "rule",
    [
        SILENT,
        SILENT | {"query": packed.ROWS, "value": "value"},
        SILENT | {"query": f"SELECT * {{ ?sensor :time ?time FILTER({SILENT['when']}) }}", "when": "true"},
        SILENT | {"query": "SELECT ?sensor (MAX(?t) AS ?time) { ?sensor :time ?t } GROUP BY ?sensor"},
    ],
)
async def test_upload_raises_an_alarm_for_silence_only_if_its_last_reading_is_old(rule):
    async with running_site(alarms={"silent": rule}) as site:
        await site.post([*build_pipeline(1, 2), *build_pipeline(1, 2, sensor="b"), build_reading("a", NOW_MINUTE, 3)])
        await site.pass_time(2)
        assert [sensor for sensor, _ in await site.list_alarms()] == ["b"]


@pytest.mark.slow
async def test_silence_stays_unconfirmed_throughout_a_long_upload():
    others = [build_reading("b", 90_000 + number, 1) for number in range(250)]
    async with running_site(alarms={"silent": SILENT}) as site:
        post = asyncio.create_task(site.post([build_reading("a", 0, 1), *others, build_reading("a", 99_999, 1)]))
        while not post.done():
            await site.pass_time(2)
        await post
        assert await site.list_alarms() == []


async def test_rule_on_recent_values_sees_each_portion():
    rule = HIGH | {"when": '?value > 8 && ?time > NOW() - "PT1H"^^xsd:duration'}
    async with running_site(alarms={"high": rule}) as site:
        await site.post(build_pipeline(4, 9, 4, 9, 4, start=NOW_MINUTE - 30))
        assert len(await site.list_alarms()) == 2


async def test_batch_ends_before_a_second_reading_of_a_sensor(mosquitto):
    input_ = packed.LOOKUP_FORM | {"url": f"mqtt://127.0.0.1:{mosquitto.port}/readings", "batch": 200}
    messages = [("readings", json.dumps([build_reading("abc"[n % 3], n, n)]), 1) for n in range(60)]
    async with running_site(input_) as site:
        changes = await site.record_changes()
        await until(lambda: "SUBACK" in mosquitto.log.read_text())
        publish.multiple(messages, "127.0.0.1", mosquitto.port)  # this blocks the input, so the messages wait
        await until(lambda: changes() and 59 in changes()[-1])
        assert [value for change in changes() for value in change] == list(range(60))
        assert max(map(len, changes())) == 3


@pytest.mark.slow
async def test_uploads_in_a_batch_share_their_writes_and_survive_a_failure(mosquitto):
    input_ = SHORT_FORM | {"url": f"mqtt://127.0.0.1:{mosquitto.port}/readings", "batch": 3}
    bodies = [
        build_pipeline(*range(10 * number, 10 * number + 4), sensor=f"s{number}", start=number) for number in range(30)
    ]
    failures = [inserts("152")]
    async with running_site(input_) as site:
        changes = await site.record_changes()
        await until(lambda: "SUBACK" in mosquitto.log.read_text())
        with site.failing_writes(lambda delta: failures and failures[0](delta) and failures.pop()):
            publish.multiple([("readings", json.dumps(body), 1) for body in bodies], "127.0.0.1", mosquitto.port)
            await until(lambda: any(293 in change for change in changes()))
        values = [value for change in changes() for value in change]
        assert sorted(values, key=lambda value: value // 10) == [each["value"] for body in bodies for each in body]
        assert (max(map(len, changes())), failures) == (3, [])


async def submit_batch(site, messages):
    """Submit messages as an input with `batch` does, and return the outcomes, or the cuts."""
    input_ = SHORT_FORM | {"values": ["value", "other"]}
    converter = MessageToUpdateConverter("inputs.a", build_section(InputConfig, input_))
    request = build_request(
        [converter.convert(InputMessage("a", json.dumps(each).encode(), None)) for each in messages]
    )
    result = await site.scheduler.submit(
        build_element_update(request._replace(splitting=Splitting.ALWAYS, claim=Claim()))
    )
    return result.deferral or result.element_outcomes


ONE_VALUE = HIGH | {"query": "SELECT * { ?sensor :reading [ :property :value ; :value ?value ; :time ?time ] }"}
AREA = HIGH | {"query": ONE_VALUE["query"].replace("?sensor", "?sensor :has ?device . ?device")}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "writes"), [(ONE_VALUE, [[1, 4], [2, 5], [3, 6]]), (AREA, [[1], [4], [2, 5], [6], [3]])]
)
async def test_uploads_are_merged_by_time_within_the_span_of_the_rules(rule, writes):
    uploads = [
        [build_reading("a", minute, value) for minute, value in [(0, 1), (5, 2), (10, 3)]],
        [build_reading("b", minute, value) for minute, value in [(1, 4), (5, 5), (9, 6)]],
    ]
    async with running_site(alarms={"high": rule}) as site:
        changes = await site.record_changes()
        await submit_batch(site, uploads)
        assert changes() == writes


async def test_batch_with_two_values_for_one_time_is_not_merged():
    async with running_site() as site:
        assert await submit_batch(site, [build_pipeline(1, 2), [build_reading("a", 5, 3)]]) == BatchCuts([1, 1])


@pytest.mark.slow
@pytest.mark.parametrize("rule", [ONE_VALUE, AREA])
async def test_declared_readings_give_the_same_writes_as_planned_ones(monkeypatch, rule):
    def draw_reading(rng, now):
        reading = build_reading(rng.choice("abc"), now + rng.randint(-12, 8), None)
        minute = int(reading["time"][14:16])
        return reading | dict.fromkeys(rng.choice([["value"], ["other"], ["value", "other"]]), minute % 11)

    async def apply_batches():
        rng = random.Random(1)
        async with running_site(alarms={"high": rule}) as site:
            changes = await site.record_changes()
            outcomes = []
            for now in range(20, 260, 6):
                sizes = rng.choices([1, 1, 2, 6], k=rng.randint(1, 4))
                outcomes.append(await submit_batch(site, [[draw_reading(rng, now) for _ in range(n)] for n in sizes]))
            return outcomes, changes(), await site.list_alarms()

    monkeypatch.setattr(portions, "MAX_LATE_READINGS_PER_PORTION", 3)
    expected = await apply_batches()
    monkeypatch.setattr(DeclaredReadings, "can_handle", lambda _: False)
    assert await apply_batches() == expected


async def test_upload_that_exceeds_the_rights_of_its_sender_is_refused_before_its_first_portion():
    append_only = Rights(writable_graphs=frozenset())
    upload = build_pipeline(2, 3) + build_pipeline(4, sensor="b", start=30)
    async with running_site(SHORT_FORM) as site:
        await site.post(build_pipeline(1, sensor="b"))
        changes = await site.record_changes()
        with pytest.raises(Forbidden):
            await site.connectors.apply_post(Post("a", json.dumps(upload).encode(), append_only))
        assert changes() == []


@pytest.mark.slow
async def test_upload_is_planned_once_and_its_replay_in_small_writes():
    upload = build_pipeline(*range(500))
    async with running_site(SHORT_FORM) as site:
        with mock.patch.object(planning, "plan_elements", wraps=planning.plan_elements) as plan:
            await site.post(upload)
            assert [len(call.args[0].elements.updates) for call in plan.mock_calls] == [1] * 500
            assert (await site.post(upload)).elements["late"] == 499
            assert [len(call.args[0].elements.updates) for call in plan.mock_calls[500:]] == [200, 200, 100]


@pytest.mark.slow
@pytest.mark.parametrize("is_one_upload", [False, True])
async def test_input_waits_for_the_rules_in_a_storm(monkeypatch, is_one_upload):
    monkeypatch.setattr(runner, "_MAX_TRIGGER_CPU_S", 0)
    messages = [[build_reading(f"s{n}", minute, value) for n in range(350)] for minute, value in enumerate([9, 4])]
    async with running_site(alarms={"high": HIGH}) as site:
        await asyncio.gather(*map(site.post, [messages[0] + messages[1]] if is_one_upload else messages))
        assert len(await site.list_alarms()) == 350


async def test_failing_rule_does_not_stop_the_input():
    async with running_site(alarms={"high": HIGH}) as site:
        with site.failing_writes(inserts("urn:triplewire:Alarm")):
            await site.post(build_pipeline(9, 10, 11))
            assert site.observation_count == 3
            assert site.broker.core.status().problems["alarms"]


@pytest.mark.slow
async def test_rule_in_the_background_sees_each_reading():
    async with running_site(alarms={"high": HIGH}, scheduler=READER_PROCESSES, is_in_background=True) as site:
        await site.post(build_pipeline(9, 4, 9, 4))
        assert len(await site.list_alarms()) == 2


@pytest.mark.slow
async def test_post_without_a_key_continues_after_a_restart_and_then_applies_again(tmp_path):
    input_ = LONG_FORM | {"bindings": {"sensor": "id", "time": "$time"}}
    sections = {"alarms": {"high": HIGH}, "store": {"data": str(tmp_path)}}
    upload = build_pipeline(1, 9, 2, 10, 3, 11, 4)
    for failing_value in "10", "4":
        async with running_site(input_, **sections) as site:
            with site.failing_writes(inserts(failing_value)), pytest.raises(StoreError):
                await site.post(upload)
    for count in 1, 2:
        async with running_site(input_, **sections) as site:
            await site.post(upload)
            assert site.observation_count == count * len(upload)
    async with running_site(input_, **sections) as site:
        await asyncio.gather(site.post(upload), site.post(upload))
        assert site.observation_count == 4 * len(upload)


@pytest.mark.slow
@pytest.mark.parametrize("form", packed.FORMS)
async def test_repeated_upload_with_two_values_at_its_newest_time_raises_one_alarm(form):
    upload = [
        build_reading("a", 0, 4),
        build_reading("a", 5, 9),
        build_reading("a", 5, 4),
        *build_pipeline(1, sensor="b"),
    ]
    async with running_site(packed.FORMS[form], alarms={"high": HIGH}) as site:
        for number in range(3):
            await site.post([*upload, *build_pipeline(2, 3, sensor="c", start=10 * number)])
        assert len(await site.list_alarms()) == 1


ONE_WINDOW = HIGH | {"query": "SELECT * { ?sensor :reading [ :property :open ; :value ?value ; :time ?time ] }"}


@pytest.mark.slow
@pytest.mark.parametrize(("rules", "writes"), [(packed.PAIR_RULES, [[1], [0]]), ({"high": ONE_WINDOW}, [[0, 1]])])
async def test_write_spans_a_second_only_if_a_rule_relates_several_readings(rules, writes):
    def build_states(minute, is_open, is_heating):
        return [
            build_reading("p-w1", minute, None) | {"open": is_open},
            build_reading("p-v", minute + 20, None) | {"heat": is_heating},
        ]

    async with running_site(packed.STATES_FORM | {"history": ""}, alarms=rules) as site:
        await site.post(build_states(0, 0, 1))
        changes = await site.record_changes()
        await site.post(build_states(100, 1, 0))
        assert changes() == writes


async def test_clock_that_is_ahead_is_reported_from_its_first_reading():
    def build_ahead(sensor, hours):
        return [{"id": sensor, "time": (datetime.now(UTC) + timedelta(hours=hours)).isoformat(), "value": 1}]

    async with running_site(SHORT_FORM) as site:
        assert (await site.post(build_ahead("dead", 25))).elements["future"] == 1
        health = site.connectors.status().report["inputs"]["of"]["a"]
        assert ("sensor/dead" in health["warning"], health["trouble"]) == (True, "")
        for _ in range(2):
            assert (await site.post(build_ahead("zoneless", 2))).elements["changed"] == 1
        trouble = site.connectors.status().report["inputs"]["of"]["a"]["trouble"]
        assert "sensor/zoneless" in trouble and "`zone`" in trouble


async def test_upload_with_the_time_of_arrival_warns_only_if_it_loses_values():
    async with running_site(SHORT_FORM | {"time": "$time"}) as site:
        await site.post([*build_pipeline(1, 1), *build_pipeline(2, sensor="b")])
        assert site.connectors.status().report["inputs"]["of"]["a"]["warning"] == ""
        await site.post(build_pipeline(1, 2))
        assert "`time`" in site.connectors.status().report["inputs"]["of"]["a"]["warning"]
