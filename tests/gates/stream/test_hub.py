"""Tests for the hub that creates, feeds and closes a broker's streams."""

from __future__ import annotations

import asyncio
import shutil

import pytest
from support.carriers import FakeCarrier
from support.scheduling import SchedulerHarness
from support.stepped import item
from support.streams import history_ids
from support.waiting import until

from triplewire.broker.config import (
    Config,
    LimitsConfig,
    SecurityConfig,
    StoreConfig,
    StreamConfig,
    StreamGateConfig,
)
from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import (
    ConfigError,
    Forbidden,
    MalformedRequest,
    NotFound,
    RequestError,
    ShuttingDown,
)
from triplewire.broker.model import Update
from triplewire.gates.stream.hub import StreamHub
from triplewire.gates.stream.stream import STREAMS_FOLDER


@pytest.fixture
async def broker():
    created = SchedulerHarness()
    yield created
    await created.scheduler.close()


@pytest.fixture
async def hub_of(broker):
    hubs = []

    def make(data="", security=False, most=1000, **streams):
        config = Config(
            streams=streams,
            store=StoreConfig(data=str(data)),
            stream=StreamGateConfig(streams=most),
            limits=LimitsConfig(),
            security=SecurityConfig(enabled=security),
        )
        hubs.append(StreamHub(config, broker.scheduler, broker.scheduler))
        hubs[-1].open_configured_streams()
        return hubs[-1]

    yield make
    for hub in hubs:
        await hub.close()


async def test_configured_streams_of_every_kind_are_created_in_dependency_order(hub_of, broker):
    hub = hub_of(
        alarms=StreamConfig(kind="filter", of=("both",), only=("event-type=alarm",)),
        both=StreamConfig(kind="join", of=("events", "more")),
        events=StreamConfig(),
        more=StreamConfig(),
        answers=StreamConfig(kind="subscription", query="SELECT ?v { ?s <urn:v> ?v }"),
        elsewhere=StreamConfig(kind="relay", url="http://127.0.0.1:9/events"),
        off=StreamConfig(kind="none"),
    )
    assert set(hub.feeds_by_stream_name) == {"alarms", "both", "events", "more", "answers", "elsewhere"}
    await asyncio.sleep(0)
    await hub.feeds_by_stream_name["events"].publish([item("e1"), item("e2", event_type="alarm")], "us")
    await hub.feeds_by_stream_name["more"].publish([item("m1", event_type="alarm")], "us")
    await until(
        lambda: (
            len(hub.feeds_by_stream_name["alarms"].history) == 2
            and len(hub.feeds_by_stream_name["answers"].history) == 1
        )
    )
    assert sorted(history_ids(hub.feeds_by_stream_name["both"])) == ["e1", "e2", "m1"]
    for name in ("alarms", "both", "answers", "elsewhere"):
        with pytest.raises(Forbidden, match="cannot publish"):
            await hub.feeds_by_stream_name[name].publish([item("x")], "us")
    await broker.scheduler.submit(Update("INSERT DATA { <urn:a> <urn:v> 1 }"))
    await until(lambda: len(hub.feeds_by_stream_name["answers"].history) == 2)


async def test_rdf_events_of_published_and_filtered_streams_are_stored_in_their_configured_graphs(hub_of, broker):
    hub = hub_of(
        events=StreamConfig(store_graph="urn:g"),
        alarms=StreamConfig(kind="filter", of=("events",), only=("event-type=alarm",), store_graph="urn:h"),
    )
    await asyncio.sleep(0)
    await hub.feeds_by_stream_name["events"].publish(
        [item("e1", b"<urn:a> <urn:v> 1 ."), item("e2", b"<urn:a> <urn:v> 2 .", event_type="alarm")], "us"
    )
    await until(lambda: hub.health()["stored"] == 3)
    rows = await broker.whole("SELECT ?g ?o { GRAPH ?g { ?s <urn:v> ?o } }")
    assert sorted((graph.value, value.value) for graph, value in rows) == [
        ("urn:g", "1"),
        ("urn:g", "2"),
        ("urn:h", "2"),
    ]
    health = hub.health()["of"]
    assert (health["events"]["stored"], health["alarms"]["stored"], health["events"]["store_behind"]) == (
        2,
        1,
        0,
    )


async def test_persistent_stream_is_restored_after_restart(hub_of, tmp_path):
    settings = StreamConfig(keep=True)
    hub = hub_of(data=tmp_path, events=settings)
    await hub.feeds_by_stream_name["events"].publish([item("e1"), item("e2")], "us")
    source_id = hub.feeds_by_stream_name["events"].source_id
    await hub.close()
    assert (tmp_path / STREAMS_FOLDER).is_dir()
    again = hub_of(data=tmp_path, events=settings)
    assert history_ids(again.feeds_by_stream_name["events"]) == ["e1", "e2"]
    assert again.feeds_by_stream_name["events"].source_id == source_id
    assert (await again.feeds_by_stream_name["events"].publish([item("e3")], "us")).last_event_number == 3


async def test_shutdown_first_delivers_pending_events_to_derived_streams_and_the_rdf_store(hub_of, broker):
    hub = hub_of(events=StreamConfig(), copy=StreamConfig(kind="join", of=("events",), store_graph="urn:g"))
    copy = hub.feeds_by_stream_name["copy"]
    ended = []
    copy.add_close_listener(lambda: ended.append(history_ids(copy)))
    await asyncio.sleep(0)
    await hub.feeds_by_stream_name["events"].publish(
        [item(f"e{number}", b"<urn:a> <urn:v> %d ." % number) for number in range(300)], "us"
    )
    await hub.close()
    assert [len(each) for each in ended] == [300]
    assert hub.feeds_by_stream_name == {}
    rows = await broker.whole("SELECT (COUNT(*) AS ?n) { GRAPH <urn:g> { ?s ?p ?o } }")
    assert rows[0][0].value == "300"
    with pytest.raises(ShuttingDown):
        hub.add_stream("late", StreamConfig())


async def test_persistent_filter_starts_with_new_events_and_gets_those_that_a_crash_has_left_uncopied(hub_of, tmp_path):
    events = StreamConfig(keep=True, history_items=2)
    copy = StreamConfig(kind="join", of=("events",), keep=True)
    hub = hub_of(data=tmp_path / "live", events=events)
    await hub.feeds_by_stream_name["events"].publish([item("old")], "us")
    await hub.close()
    hub = hub_of(data=tmp_path / "live", events=events, copy=copy)
    await hub.feeds_by_stream_name["events"].publish([item(f"e{number}") for number in range(5)], "us")
    assert not history_ids(hub.feeds_by_stream_name["copy"])
    shutil.copytree(tmp_path / "live", tmp_path / "crashed")
    restarted = hub_of(data=tmp_path / "crashed", events=events, copy=copy).feeds_by_stream_name
    await until(lambda: "e4" in history_ids(restarted["copy"]))
    assert history_ids(restarted["copy"]) == [f"e{number}" for number in range(5)]


async def test_removed_derived_stream_no_longer_holds_up_its_input(hub_of):
    hub = hub_of(events=StreamConfig(history_items=1))
    hub.add_stream("copy", StreamConfig(kind="join", of=("events",)))
    await hub.remove_stream("copy")
    await hub.feeds_by_stream_name["events"].publish([item("e1"), item("e2")], "us")
    assert history_ids(hub.feeds_by_stream_name["events"]) == ["e2"]


def store_query_results(mode):
    query = "CONSTRUCT { ?room <urn:copy> [ <urn:value> ?t ] } WHERE { ?room <urn:t> ?t }"
    return StreamConfig(kind="subscription", query=query, store_graph="urn:g", store_mode=mode)


@pytest.mark.parametrize(("mode", "values"), [("", [1, 20, 21, 22]), ("add", [1, 20, 21, 22]), ("copy", [22])])
async def test_graph_loses_triples_only_if_it_is_a_copy(hub_of, broker, mode, values):
    await broker.scheduler.submit(Update("INSERT DATA { GRAPH <urn:g> { <urn:earlier> <urn:value> 1 } }"))
    hub = hub_of(changes=store_query_results(mode))
    history = hub.feeds_by_stream_name["changes"].history
    await until(lambda: len(history))
    for value in (20, 21, 22):
        text = f"DELETE WHERE {{ ?room <urn:t> ?t }} ; INSERT DATA {{ <urn:room> <urn:t> {value} }}"
        await broker.scheduler.submit(Update(text))
    await until(lambda: len(history) == 6 and not hub.health()["store_behind"])
    rows = await broker.whole("SELECT ?t { GRAPH <urn:g> { ?node <urn:value> ?t } }")
    assert sorted(int(value.value) for (value,) in rows) == values
    assert not hub.list_problems()


@pytest.mark.parametrize(("configured", "added"), [("copy", "add"), ("add", "copy")])
async def test_stream_that_is_added_at_run_time_cannot_share_a_graph_with_a_copy(hub_of, configured, added):
    hub = hub_of(configured=store_query_results(configured))
    with pytest.raises(MalformedRequest, match=r"streams\.added\.store_graph"):
        hub.add_stream("added", store_query_results(added))


async def test_streams_are_added_and_removed_at_run_time(hub_of):
    hub = hub_of(events=StreamConfig())
    changes = []
    hub.add_change_listener(lambda: changes.append(set(hub.feeds_by_stream_name)))
    hub.add_stream("alarms", StreamConfig(kind="filter", of=("events",), only=("event-type=alarm",)))
    alarms = hub.feeds_by_stream_name["alarms"]
    await asyncio.sleep(0)
    await hub.feeds_by_stream_name["events"].publish([item("e1", event_type="alarm")], "us")
    await until(lambda: history_ids(alarms) == ["e1"])
    with pytest.raises(RequestError, match="events: it is a source of alarms"):
        await hub.remove_stream("events")
    await hub.remove_stream("alarms")
    assert alarms.closed
    await hub.remove_stream("events")
    with pytest.raises(NotFound):
        await hub.remove_stream("events")
    assert changes == [{"events", "alarms"}, {"events"}, set()]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "settings", "expected_error"),
    [
        ("events", {}, "there is a stream events already"),
        ("a/b", {}, "the name"),
        ("streams", {}, "the name"),
        ("a", {"kind": "none"}, "streams.a"),
        ("a", {"kind": "join", "of": ("b",)}, "there is no stream 'b'"),
        ("a", {"keep": True}, "streams.a.keep"),
        ("a", {"kind": "filter", "of": ("events",), "python": "os:getcwd"}, "cannot be set at run time"),
        ("a", {"kind": "subscription", "jsap": "/etc/passwd", "id": "x"}, "cannot be set at run time"),
        ("a", {"kind": "relay", "url": "http://x/y", "ca": "/etc/passwd"}, "cannot be set at run time"),
        ("a", {"kind": "relay", "url": "http://x/y"}, "requires security.enabled"),
        ("a", {"kind": "filter", "of": ("events",), "only": ("x",)}, "expected kind=value"),
    ],
)
async def test_adding_a_stream_with_invalid_name_or_settings_at_run_time_is_rejected(
    hub_of, name, settings, expected_error
):
    hub = hub_of(events=StreamConfig())
    with pytest.raises(RequestError, match=expected_error):
        hub.add_stream(name, StreamConfig(**settings))
    assert set(hub.feeds_by_stream_name) == {"events"}


async def test_stream_mirroring_a_remote_url_can_be_added_at_run_time_if_security_is_enabled(hub_of):
    hub = hub_of(security=True, events=StreamConfig())
    hub.add_stream("a", StreamConfig(kind="relay", url="http://127.0.0.1:9/y"))
    await until(lambda: hub.health()["of"]["a"]["trouble"])


async def test_adding_a_stream_beyond_the_maximum_number_of_streams_is_rejected(hub_of):
    hub = hub_of(most=2, events=StreamConfig())
    hub.add_stream("a", StreamConfig())
    with pytest.raises(MalformedRequest, match=r"stream\.streams"):
        hub.add_stream("b", StreamConfig())


async def test_invalid_stream_setting_fails_startup(hub_of):
    with pytest.raises(ConfigError, match=r"streams\.a\.url"):
        hub_of(a=StreamConfig(kind="relay", url="nonsense"))


async def test_task_that_fills_a_derived_stream_is_restarted_after_an_error_without_losing_events(hub_of):
    hub = hub_of(events=StreamConfig(), copy=StreamConfig(kind="join", of=("events",)))
    source = hub._streams_by_name["copy"].event_source
    passes, failing = source._event_filter.accepts_event, [True]

    def fail_once(one):
        if failing:
            raise ZeroDivisionError(failing.pop())
        return passes(one)

    source._event_filter.accepts_event = fail_once
    await asyncio.sleep(0)
    await hub.feeds_by_stream_name["events"].publish([item("e1")], "us")
    await until(lambda: not failing)
    await hub.feeds_by_stream_name["events"].publish([item("e2")], "us")
    await until(lambda: history_ids(hub.feeds_by_stream_name["copy"]) == ["e1", "e2"])


@pytest.fixture
async def carried(broker):
    """Yield a hub with the overlay streams `news` and `more` (which is also stored), and its fake replicator."""
    config = Config(
        relay=RelayConfig(trackers=("http://127.0.0.1:9",)),
        streams={
            "news": StreamConfig(overlay=True),
            "more": StreamConfig(overlay=True, store_graph="urn:g"),
            "alone": StreamConfig(),
        },
    )
    hub, carrier = StreamHub(config, broker.scheduler, broker.scheduler), FakeCarrier()
    hub.open_configured_streams(carrier)
    yield hub, carrier
    await hub.close()


async def test_replicated_stream_sends_local_events_to_other_relays_and_stores_theirs(carried, broker):
    hub, carrier = carried
    assert set(carrier.sinks) == {"news", "more"}
    assert carrier.consumer_counts == [("more", 1)]
    assert [hub.feeds_by_stream_name[name].heartbeat_interval_s for name in ("news", "more", "alone")] == [
        11,
        11,
        301,
    ]
    await hub.feeds_by_stream_name["more"].publish([item("mine")], "us")
    await hub.feeds_by_stream_name["alone"].publish([item("alone")], "us")
    assert [each.event_id for each in carrier.carried] == ["mine"]
    await carrier.sinks["more"].accept_events([item("theirs", b"<urn:a> <urn:b> <urn:c> .")], "them")
    await until(lambda: hub.health()["stored"] == 2)
    assert len(hub.feeds_by_stream_name["more"].history) == 2
    health = hub.health()["of"]["more"]
    assert (health["followers"], health["carried"], health["came"], health["not_carried"]) == (1, 1, 1, 0)
    assert "carried" not in hub.health()["of"]["alone"]


@pytest.mark.parametrize("endpoint", ["", "http://127.0.0.1:9"])
async def test_replicated_stream_stored_in_a_remote_sparql_endpoint_logs_a_warning(broker, endpoint, caplog):
    """Such a stream has nowhere to keep its checkpoint."""
    config = Config(
        relay=RelayConfig(trackers=("http://127.0.0.1:9",)),
        store=StoreConfig(query_endpoint=endpoint, update_endpoint=endpoint),
        streams={"news": StreamConfig(overlay=True, store_graph="urn:g"), "more": StreamConfig(overlay=True)},
    )
    hub = StreamHub(config, broker.scheduler, broker.scheduler)
    hub.open_configured_streams(FakeCarrier())
    warned = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
    assert [text.partition(":")[0] for text in warned] == (["news"] if endpoint else [])
    await hub.close()


async def test_only_replicated_streams_report_that_other_relays_are_unreachable(carried):
    hub, carrier = carried
    carrier.there = False
    streams = {name: managed.stream for name, managed in hub._streams_by_name.items()}
    assert {name: stream.are_other_relays_reachable() for name, stream in streams.items()} == {
        "news": False,
        "more": False,
        "alone": True,
    }
    carrier.there = True
    assert streams["news"].are_other_relays_reachable()
    assert streams["more"].are_other_relays_reachable()


async def test_health_reports_event_id_conflicts_unstored_events_and_history_write_errors(hub_of, tmp_path):
    hub = hub_of(data=tmp_path, events=StreamConfig(keep=True, store_graph="urn:g"), more=StreamConfig())
    await hub.feeds_by_stream_name["events"].publish([item("e1"), item("e1", b"")], "us")
    health = hub.health()
    assert (health["conflicts"], health["store_failed"], health["not_kept"]) == (1, 0, 0)
    assert (health["of"]["events"]["store_failed"], "not_kept" in health["of"]["events"]) == (0, False)
    hub._streams_by_name["events"].stream.history._append_error = "the disk is full"
    health = hub.health()
    assert (health["not_kept"], health["of"]["events"]["not_kept"]) == (1, "the disk is full")


async def test_derived_stream_counts_as_consumer_of_its_inputs(carried):
    hub, carrier = carried
    hub.add_stream("both", StreamConfig(kind="join", of=("news", "alone")))
    await until(lambda: ("news", 1) in carrier.consumer_counts)
    await carrier.sinks["news"].accept_events([item("theirs")], "them")
    await until(lambda: history_ids(hub.feeds_by_stream_name["both"]) == ["theirs"])
    await hub.remove_stream("both")
    assert carrier.consumer_counts[-1] == ("news", 0)
    hub.add_stream("late", StreamConfig(overlay=True))
    assert "late" in carrier.sinks
    await hub.remove_stream("late")
    assert carrier.dropped == ["late"]


async def test_stream_name_is_reserved_until_removal_completes(carried):
    hub, carrier = carried
    may_drop, drop = asyncio.Event(), carrier.remove_stream

    async def slow(stream):
        await may_drop.wait()
        await drop(stream)

    carrier.remove_stream = slow
    removing = asyncio.create_task(hub.remove_stream("news"))
    await until(lambda: "news" not in hub.feeds_by_stream_name)
    with pytest.raises(RequestError, match="already"):
        hub.add_stream("news", StreamConfig(overlay=True))
    with pytest.raises(NotFound):
        await hub.remove_stream("news")
    with pytest.raises(MalformedRequest, match="there is no stream"):
        hub.add_stream("both", StreamConfig(kind="join", of=("news", "alone")))
    may_drop.set()
    await removing
    assert carrier.dropped == ["news"]
    hub.add_stream("news", StreamConfig(overlay=True))
    assert "news" in hub.feeds_by_stream_name


async def test_disconnecting_from_other_relays_rejects_publishers_but_keeps_streams_open(carried):
    hub, carrier = carried
    await hub.disconnect_from_relays()
    assert sorted(carrier.dropped) == ["more", "news"]
    with pytest.raises(ShuttingDown):
        await hub.feeds_by_stream_name["news"].publish([item("x")], "us")
    assert not hub.feeds_by_stream_name["news"].closed
    await hub.close()
    assert len(carrier.dropped) == 2
