"""Events that a receiver will never accept must not stop an output."""

from __future__ import annotations

import asyncio
import json
from contextlib import asynccontextmanager
from urllib.parse import urljoin

import aiomqtt
import pytest
from support.waiting import until
from support.webhooks import accumulate_notifications

from triplewire.broker.model import Update
from triplewire.broker.wire.subscribe import decode_broker_message

QUERY = "SELECT ?v { ?s <urn:v> ?v }"
NUMBERS = [str(number) for number in range(1000)]


async def insert(engine, *values):
    objects = ", ".join(json.dumps(value) for value in values)
    await engine.scheduler.submit(Update(f"INSERT DATA {{ <urn:s> <urn:v> {objects} }}"))


def values_of(bodies):
    return sorted(row[0].value for row in accumulate_notifications(map(decode_broker_message, bodies)).elements())


def sequences_of(bodies):
    return [decode_broker_message(body).sequence for body in bodies]


def bodies_at(receiver):
    return [request.body for request in receiver.came]


@asynccontextmanager
async def subscriber(server, protocol=aiomqtt.ProtocolVersion.V311):
    """Collect all messages of an MQTT server in a list."""
    messages = []

    async def collect():
        async for message in client.messages:
            messages.append(message)  # noqa: PERF401 - the list is read while it grows

    async with aiomqtt.Client("127.0.0.1", server.port, protocol=protocol, timeout=30) as client:
        await client.subscribe("#", qos=1)
        task = asyncio.create_task(collect())
        try:
            yield messages
        finally:
            task.cancel()


async def test_event_refused_with_413_is_split_and_delivered_in_smaller_parts(connector, engine, receiver):
    receiver.check = lambda body: 413 if len(body) > 10_000 else None
    await insert(engine, *NUMBERS)
    async with connector("outputs", url=receiver.url, query=QUERY) as health:
        await until(lambda: receiver.came and not health()["waiting"])
        assert (health()["waiting_bytes"], health()["set_aside"], health()["trouble"]) == (0, 0, "")
    async with connector("outputs", url=receiver.url, query=QUERY):
        await insert(engine, "last")
        await until(lambda: b"last" in receiver.came[-1].body)
    assert values_of(bodies_at(receiver)) == sorted([*NUMBERS, "last"])
    assert sequences_of(bodies_at(receiver)) == [*range(len(receiver.came))]
    assert len({request.id for request in receiver.came}) == len(receiver.came)


async def test_lowering_the_message_size_limit_splits_events_that_are_already_queued(connector, engine, receiver):
    receiver.check = lambda body: 500 if len(body) > 10_000 else None
    await insert(engine, *NUMBERS)
    async with connector("outputs", url=receiver.url, query=QUERY) as health:
        await until(lambda: "500" in health()["trouble"])
    async with connector("outputs", url=receiver.url, query=QUERY, message_bytes=5000) as health:
        await until(lambda: not health()["waiting"])
    assert values_of(bodies_at(receiver)) == sorted(NUMBERS)


@pytest.mark.slow
@pytest.mark.parametrize("status", [400, 413, 422])
async def test_repeatedly_rejected_event_is_saved_to_a_file_and_later_events_are_delivered(
    connector, engine, receiver, tmp_path, status
):
    receiver.check = lambda body: status if b"poison" in body else None
    await insert(engine, "poison")
    async with connector("outputs", url=receiver.url, query=QUERY, rejections=2) as health:
        await until(lambda: health()["set_aside"] == 1)
        assert str(status) in health()["trouble"]
        await insert(engine, "next")
        await until(lambda: health()["sent"] == 1)
        assert health()["trouble"] == ""
        assert str(status) in health()["last_set_aside"]
    assert values_of(bodies_at(receiver)) == ["next"]
    record = json.loads((tmp_path / "outputs" / "a.set-aside.jsonl").read_text())
    assert values_of([json.dumps(record["data"])]) == ["poison"]


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize(
    ("response", "rejections"),
    [(401, 1), (404, 1), (429, 1), (500, 1), ((413, {"retry-after": "1"}), 1), (400, 0)],
)
async def test_event_is_retried_and_not_discarded_after_errors_such_as_401_404_429_or_500(
    connector, receiver, response, rejections
):
    receiver.answer = lambda number: 200 if number else response
    async with connector("outputs", url=receiver.url, query=QUERY, rejections=rejections) as health:
        await until(lambda: health()["sent"] == 1)
        assert health()["set_aside"] == 0


@pytest.mark.slow
async def test_410_stops_the_output_until_a_restart(connector, engine, receiver):
    receiver.answer = lambda number: 200 if number else 410
    async with connector("outputs", url=receiver.url, query=QUERY) as health:
        await until(lambda: "410" in health()["trouble"])
        await insert(engine, "next")
        await until(lambda: health()["waiting"] == 2)
        await asyncio.sleep(0.5)
        assert receiver.tries == 1
    async with connector("outputs", url=receiver.url, query=QUERY) as health:
        await until(lambda: health()["sent"] == 2)


@pytest.mark.slow
async def test_lasting_404_stops_the_output_and_keeps_its_messages(connector, engine, receiver):
    receiver.answer = lambda _: 404
    async with connector("outputs", url=receiver.url, query=QUERY, not_found_s=0.05) as health:
        await until(lambda: "not_found_s" in health()["trouble"])
        await insert(engine, "next")
        await until(lambda: health()["waiting"] == 2)
        await asyncio.sleep(0.5)
        assert (receiver.tries, health()["set_aside"]) == (2, 0)
    receiver.answer = lambda _: 200
    async with connector("outputs", url=receiver.url, query=QUERY) as health:
        await until(lambda: health()["sent"] == 2)


@pytest.mark.slow
@pytest.mark.parametrize(("statuses", "not_found_s"), [([404, 503, 404, 200], 0.05), ([404, 404, 404, 200], 0)])
async def test_404_does_not_stop_the_output_if_it_is_interrupted_or_has_no_limit(
    connector, receiver, statuses, not_found_s
):
    receiver.answer = lambda number: statuses[number]
    async with connector("outputs", url=receiver.url, query=QUERY, not_found_s=not_found_s) as health:
        await until(lambda: health()["sent"] == 1)


async def test_throttling_that_teams_reports_with_200_is_retried(connector, receiver):
    text = (
        b"Webhook message delivery failed with error: Microsoft Teams endpoint returned HTTP error 429 with ContextId"
    )
    receiver.answer = lambda number: (200, {}, b"1" if number else text)
    async with connector("outputs", url=receiver.url, query=QUERY, rejections=1) as health:
        await until(lambda: health()["sent"] == 1)
    first, second = receiver.attempts
    assert first.id == second.id


@pytest.mark.parametrize(("error", "outcome"), [(b"not_in_channel", "sent"), (b"no_text", "set_aside")])
async def test_failure_that_slack_reports_with_200_is_no_delivery(connector, receiver, error, outcome):
    receiver.answer = lambda number: (200, {}, b'{"ok":true}' if number else b'{"ok":false,"error":"%b"}' % error)
    url = urljoin(receiver.url, "/api/chat.postMessage")
    async with connector("outputs", url=url, query=QUERY, rejections=1) as health:
        await until(lambda: health()[outcome] == 1)
        assert len(receiver.attempts) == 1 + health()["sent"]


async def test_tokens_that_an_error_page_repeats_are_not_reported(connector, receiver, tmp_path, caplog):
    receiver.answer = lambda _: (400, {}, b"Cannot POST /hook/hidden-1?a=1&amp;key=hidden-2 with the token hidden-3")
    settings = {"url": f"{receiver.url}/hidden-1?a=1&key=hidden-2", "headers": {"Authorization": "Bearer hidden-3"}}
    with caplog.at_level("INFO", "triplewire"):
        async with connector("outputs", query=QUERY, rejections=1, **settings) as health:
            await until(lambda: health()["set_aside"])
            reports = [str(health()), caplog.text, (tmp_path / "outputs" / "a.set-aside.jsonl").read_text()]
    assert all("Cannot POST" in report and "hidden" not in report for report in reports)


async def test_partition_keys_are_escaped_in_mqtt_topics_and_empty_or_huge_ones_are_skipped(
    connector, engine, mosquitto
):
    levels = {"pump\n": "pump%0A", "\x7f\x85": "%7F%C2%85", "\uffff": "%EF%BF%BF", "$SYS": "%24SYS", "ü": "ü"}
    await insert(engine, *levels, "", "x" * 70_000)
    url = f"mqtt://127.0.0.1:{mosquitto.port}/{{key}}"
    async with (
        subscriber(mosquitto, aiomqtt.ProtocolVersion.V5) as messages,
        connector("outputs", url=url, query=QUERY, key="v", rejections=1) as health,
    ):
        await until(lambda: len(messages) == len(levels) and not health()["waiting"])
        assert health()["set_aside"] == 2
    assert {values_of([message.payload])[0]: str(message.topic) for message in messages} == levels


@pytest.mark.slow
@pytest.mark.parametrize(
    ("limit", "version"),
    [("max_packet_size", "5"), ("max_packet_size", "3.1.1"), ("message_size_limit", "5")],
)
async def test_events_over_the_mqtt_server_size_limit_are_split_or_skipped_as_undeliverable(
    connector, engine, mosquitto_with, limit, version
):
    mosquitto = mosquitto_with(f"{limit} 20000")
    await insert(engine, *NUMBERS)
    settings = {"url": f"mqtt://127.0.0.1:{mosquitto.port}/a", "mqtt_version": version, "rejections": 1}
    async with subscriber(mosquitto) as messages, connector("outputs", query=QUERY, **settings) as health:
        await until(lambda: messages)
        await insert(engine, "x" * 30_000)
        await insert(engine, "last")
        await until(lambda: b"last" in messages[-1].payload)
        assert health()["set_aside"] == 1
    assert values_of(message.payload for message in messages) == sorted([*NUMBERS, "last"])


@pytest.mark.slow
async def test_output_to_an_mqtt_311_server_skips_a_rejected_event_and_delivers_the_rest(connector, engine, aedes):
    url = f"mqtt://127.0.0.1:{aedes.port}/a"
    async with subscriber(aedes) as messages, connector("outputs", url=url, query=QUERY) as health:
        await until(lambda: messages)
        for value in ("first", "poison", "last"):
            await insert(engine, value)
        await until(lambda: health()["sent"] == 3 and b"last" in messages[-1].payload)
        assert health()["set_aside"] == 1
    assert values_of(dict.fromkeys(message.payload for message in messages)) == ["first", "last"]


async def test_retained_output_reaches_a_later_subscriber(connector, engine, mosquitto):
    await insert(engine, "a")
    async with connector("outputs", url=f"mqtt://127.0.0.1:{mosquitto.port}/a", query=QUERY, retain=True) as health:
        await until(lambda: health()["sent"])
    async with subscriber(mosquitto) as messages:
        await until(lambda: messages)
    assert values_of([messages[0].payload]) == ["a"]
