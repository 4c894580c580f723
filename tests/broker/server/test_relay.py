"""`triplewire relay` as a whole: the streams, links and pages of several relays with a real tracker."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import fields

import httpx
import pytest
from prometheus_client.parser import text_string_to_metric_families
from support.identity_provider import OPEN_PERMISSIONS
from support.waiting import until

from triplewire.broker.config import Config, StreamConfig, load
from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import BrokerRefused, ConfigError
from triplewire.broker.server import relay as relaying
from triplewire.broker.server import tracker
from triplewire.clients.streams import AsyncStreamConsumer, AsyncStreamPublisher, new_item
from triplewire.gates.relay.chains.counts import RelayNodeCounters
from triplewire.gates.stream.replay.buffer import ReplayBuffer
from triplewire.gates.web.metrics import RELAY_METRIC_DEFINITIONS


@pytest.fixture
async def tracker_url():
    """The URL of a running tracker."""
    config = load(environment={}, overrides=["tracker.port=0", "tracker.collect_s=0"])
    async with tracker.serve_tracker(config) as running:
        yield running.url


@pytest.fixture
async def start_relay(tracker_url):
    """A function that starts a relay of the stream `news`. The relays stop in reverse order after the test."""
    async with contextlib.AsyncExitStack() as stack:

        async def make(node, *overrides):
            settings = [f"relay.trackers={tracker_url}", f"relay.node={node}", "streams.news.overlay=true"]
            ports = ["relay.port=0", "stream.port=0"]
            config = load(environment={}, overrides=[*settings, *ports, *overrides])
            return await stack.enter_async_context(relaying.serve_relay(config))

        yield make


def get_stream_url(relay):
    return f"http://{relay.addresses.stream}/news"


def get_pages_url(relay):
    return "http" + relay.addresses.links.removeprefix("ws").removesuffix("/links")


def make_event(text):
    return new_item("urn:test", "text/plain", text.encode())


@contextlib.asynccontextmanager
async def consume_bodies(url, **options):
    """Consume a stream for the duration of the block, and yield the growing list of its event bodies."""
    bodies = []

    async def consume():
        async with AsyncStreamConsumer(url, **options) as consumer:
            async for event in consumer:
                bodies.append(event.body.decode())  # noqa: PERF401 - the stream never ends

    task = asyncio.create_task(consume())
    try:
        yield bodies
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def wait_until_connected(url, *body_lists):
    """Publish until every list has received an event, then clear the lists."""
    async with AsyncStreamPublisher(url) as publisher:
        async with asyncio.timeout(60):
            while not all(body_lists):
                await publisher.publish(make_event("hello"))
                await asyncio.sleep(0.05)
        end = make_event("end")
        await publisher.publish(end)
        await until(lambda: all(bodies[-1] == "end" for bodies in body_lists))
        for bodies in body_lists:
            bodies.clear()


@pytest.mark.slow
async def test_events_reach_the_consumers_of_all_relays_once_and_in_order(start_relay):
    r1, r2, r3 = [await start_relay(name) for name in ("r1", "r2", "r3")]
    assert (r1.node_name, r1.stream_names) == ("r1", ["news"])
    async with (
        consume_bodies(get_stream_url(r1)) as at_r1,
        consume_bodies(get_stream_url(r2)) as at_r2,
        consume_bodies(get_stream_url(r3)) as at_r3,
    ):
        await wait_until_connected(get_stream_url(r1), at_r1, at_r2, at_r3)
        async with (
            AsyncStreamPublisher(get_stream_url(r1)) as first,
            AsyncStreamPublisher(get_stream_url(r3)) as second,
        ):
            for number in range(20):
                await first.publish(make_event(f"a{number}"))
                await second.publish(make_event(f"b{number}"), make_event(f"c{number}"))
        await until(lambda: len(at_r1) == len(at_r2) == len(at_r3) == 60)
    for bodies in (at_r1, at_r2, at_r3):
        assert [body for body in bodies if body[0] == "a"] == [f"a{number}" for number in range(20)]
        assert [body for body in bodies if body[0] != "a"] == [
            f"{kind}{number}" for number in range(20) for kind in "bc"
        ]


@pytest.mark.slow
async def test_relay_serves_its_health_report_prometheus_metrics_and_list_of_streams(start_relay):
    r1, r2 = await start_relay("r1"), await start_relay("r2")
    async with consume_bodies(get_stream_url(r2)) as bodies, httpx.AsyncClient() as client:
        await wait_until_connected(get_stream_url(r1), bodies)
        health = (await client.get(f"{get_pages_url(r2)}/health")).json()
        assert health["status"] == "ok"
        assert (health["relay"]["node"], health["relay"]["links"], health["streams"]["consumers"]) == (
            "r2",
            1,
            1,
        )
        assert health["streams"]["of"]["news"]["followers"] == 1
        assert health["streams"]["of"]["news"]["came"] == health["streams"]["taken"] > 0
        assert {field.name for field in fields(RelayNodeCounters)} <= {
            health_path.partition(".")[2] for health_path, *_ in RELAY_METRIC_DEFINITIONS
        }
        page = await client.get(f"{get_pages_url(r2)}/metrics")
        assert page.headers["content-type"].startswith("text/plain")
        families = {family.name: family for family in text_string_to_metric_families(page.text)}
        for _, name, _ in RELAY_METRIC_DEFINITIONS:
            family = families[f"triplewire_{name.removesuffix('_total')}"]
            assert family.type == ("counter" if name.endswith("_total") else "gauge")
            assert family.documentation
        assert families["triplewire_relay_items"].samples[0].value == health["streams"]["taken"]
        listed = (await client.get(f"http://{r2.addresses.stream}/streams")).json()
        assert [dataset["@id"] for dataset in listed["dcat:dataset"]] == [get_stream_url(r2)]


async def test_relay_health_and_metrics_show_a_stream_whose_history_cannot_be_stored(start_relay, monkeypatch):
    monkeypatch.setattr(ReplayBuffer, "last_persistence_error", "the disk is full")
    relay = await start_relay("r1")
    async with httpx.AsyncClient(timeout=60) as client:
        streams_health = (await client.get(f"{get_pages_url(relay)}/health")).json()["streams"]
        assert (
            streams_health["conflicts"],
            streams_health["not_kept"],
            streams_health["of"]["news"]["not_kept"],
        ) == (
            0,
            1,
            "the disk is full",
        )
        page = (await client.get(f"{get_pages_url(relay)}/metrics")).text
        assert "\ntriplewire_stream_histories_failing 1.0\n" in page


async def test_secured_relay_gives_anonymous_clients_only_the_health_status_and_otherwise_401(start_relay):
    relay = await start_relay(
        "r1",
        "security.enabled=true",
        "security.provider=http://127.0.0.1:9",
        "security.provider_timeout_s=1",
        OPEN_PERMISSIONS,
    )
    async with httpx.AsyncClient(timeout=60) as client:
        assert (await client.get(f"{get_pages_url(relay)}/health")).json() == {"status": "ok"}
        refused = await client.get(f"{get_pages_url(relay)}/metrics")
        assert (refused.status_code, refused.json()["status_code"]) == (401, 401)
        assert refused.headers["www-authenticate"].startswith("Bearer")
    async with AsyncStreamPublisher(get_stream_url(relay)) as publisher:
        with pytest.raises(BrokerRefused) as error:
            await publisher.publish(make_event("x"))
        assert error.value.status == 401


@pytest.mark.slow
async def test_events_of_a_persistent_stream_survive_a_relay_restart(tracker_url, tmp_path):
    overrides = [
        f"relay.trackers={tracker_url}",
        "relay.port=0",
        "stream.port=0",
        "streams.news.overlay=true",
        "streams.news.keep=true",
        f"store.data={tmp_path}",
    ]
    config = load(environment={}, overrides=overrides)
    for text in ("before", "after"):
        async with relaying.serve_relay(config) as relay:
            async with AsyncStreamPublisher(get_stream_url(relay)) as publisher:
                await publisher.publish(make_event(text))
            async with httpx.AsyncClient() as client:
                params = {"past-events-limit": "9", "non-blocking": "1"}
                history = await client.get(f"{get_stream_url(relay)}/long-polling", params=params)
    assert b"before" in history.content
    assert b"after" in history.content


@pytest.mark.parametrize(
    ("config", "expected_text"),
    [
        (Config(), r"relay\.trackers"),
        (Config(relay=RelayConfig(trackers=("http://x",))), "none has overlay"),
        (
            Config(
                relay=RelayConfig(trackers=("http://x",)),
                streams={"news": StreamConfig(overlay=True, store_graph="urn:g")},
            ),
            r"streams\.news\.store_graph needs a store",
        ),
    ],
)
async def test_invalid_relay_settings_raise_config_error_before_the_start(config, expected_text):
    with pytest.raises(ConfigError, match=expected_text):
        async with relaying.serve_relay(config):
            pytest.fail("it runs")


async def test_startup_banner_lists_the_addresses_and_ends_with_ready(start_relay, tracker_url):
    relay = await start_relay("r1")
    config = Config(relay=RelayConfig(trackers=(tracker_url,)))
    assert relaying.format_startup_banner(config, relay) == [
        f"streams    http://{relay.addresses.stream}/   (news)",
        f"links      {relay.addresses.links}   (the node r1)",
        f"trackers   {tracker_url}",
        "ready",
    ]


@pytest.mark.parametrize("kept_s", [600.0, 0.2])
@pytest.mark.slow
async def test_reconnecting_consumer_gets_each_missed_event_or_a_notice_that_it_was_lost(start_relay, kept_s):
    r1, r2 = (
        await start_relay("r1", f"relay.kept_s={kept_s}"),
        await start_relay("r2", "relay.on_demand=true", "relay.linger_s=0.1", "relay.gap_tries=1"),
    )
    gaps = []
    async with (
        consume_bodies(get_stream_url(r1)) as at_r1,
        AsyncStreamPublisher(get_stream_url(r1)) as publisher,
    ):
        async with consume_bodies(get_stream_url(r2)) as at_r2:
            await wait_until_connected(get_stream_url(r1), at_r1, at_r2)
            await publisher.publish(make_event("a0"))
            await until(lambda: at_r2 == ["a0"])
        async with asyncio.timeout(60):
            while await count_memberships(r2):
                await asyncio.sleep(0.05)
        for number in range(1, 21):
            await publisher.publish(make_event(f"a{number}"))
        await until(lambda: len(at_r1) == 21)
        await asyncio.sleep(2 * kept_s if kept_s < 1 else 0)
        last_seen = await get_newest_event_id(r2)
        async with consume_bodies(get_stream_url(r2), last_seen=last_seen, on_gap=gaps.append) as resumed:
            if kept_s > 1:
                await until(lambda: len(resumed) == 20)
            count = 20
            # Once the relay has rejoined, the next event reveals the gap.
            while not resumed or resumed[-1][0] != "b":
                await publisher.publish(make_event(f"b{count}"))
                count += 1
                await asyncio.sleep(0.1)
            await until(lambda: resumed[-1] == f"b{count - 1}")
    missed = sum(gap.missing.last - gap.missing.first + 1 for gap in gaps)
    assert len(resumed) + missed == count
    assert resumed == sorted(resumed, key=lambda text: int(text[1:]))
    assert (missed == 0) == (kept_s > 1)


async def count_memberships(relay):
    """Return the number of overlays of which the relay is a member."""
    async with httpx.AsyncClient() as client:
        return (await client.get(f"{get_pages_url(relay)}/health")).json()["relay"]["members"]


async def get_newest_event_id(relay):
    """Return the ID of the newest event in the relay's history."""
    async with httpx.AsyncClient() as client:
        params = {"past-events-limit": "1", "non-blocking": "1"}
        history = (await client.get(f"{get_stream_url(relay)}/long-polling", params=params)).text
    return history.split("Event-Id: ")[1].split("\r\n")[0]
