"""Tests for streams that carry the notifications of a SPARQL subscription."""

from __future__ import annotations

import json

import pytest
from pyoxigraph import RdfFormat, parse
from support.scheduling import SchedulerHarness
from support.streams import history_ids, open_memory_stream, run_background_task
from support.waiting import until

from triplewire.broker.config import LimitsConfig, StreamConfig
from triplewire.broker.errors import ConfigError
from triplewire.broker.model import Failure, Notification, Query, Update
from triplewire.broker.wire.subscribe import decode_broker_message
from triplewire.gates.stream.sources.reader import ReplayReader
from triplewire.gates.stream.sources.sparql import SparqlSubscriptionSource
from triplewire.gates.subscribers.internal_subscription import load_configured_query

VALUES = "SELECT ?v { ?s <urn:v> ?v }"
GRAPH = "CONSTRUCT { ?s <urn:is> ?v } WHERE { ?s <urn:v> ?v }"


def put(*values):
    return Update(
        "DELETE { ?s <urn:v> ?v } INSERT { "
        + " ".join(f"<urn:s{value}> <urn:v> {value} ." for value in values)
        + " } WHERE { OPTIONAL { ?s <urn:v> ?v } }"
    )


@pytest.fixture
async def broker():
    created = SchedulerHarness()
    yield created
    await created.scheduler.close()


def items(stream):
    return [entry.event for entry in stream.history]


async def test_each_subscription_notification_becomes_one_stream_event(broker):
    stream = open_memory_stream("answers")
    source = SparqlSubscriptionSource(stream, Query(VALUES), broker.scheduler, LimitsConfig())
    await broker.scheduler.submit(put(1))
    async with run_background_task(source.run()):
        await until(lambda: len(stream.history) == 1)
        for change in (put(1, 2), put(2), put(3)):
            count = len(stream.history)
            await broker.scheduler.submit(change)
            await until(lambda count=count: len(stream.history) == count + 1)
    results = items(stream)
    assert [each.event_type for each in results] == ["first", "added", "removed", "changed"]
    assert {each.syntax for each in results} == {"application/sparql-results+json"}
    notifications = [decode_broker_message(each.body) for each in results]
    assert all(isinstance(each, Notification) for each in notifications)
    assert [each.event_id for each in results] == [f"{each.spuid}#{each.sequence}" for each in notifications]
    assert [each.sequence for each in notifications] == [0, 1, 2, 3]
    rows = [json.loads(each.body)["notification"]["addedResults"]["results"]["bindings"] for each in results]
    assert [[row["v"]["value"] for row in each] for each in rows] == [["1"], ["2"], [], ["3"]]
    assert {each.source_id for each in results} == {stream.source_id}
    assert results[0].aggregator_ids == (stream.source_id,)


async def test_construct_changes_become_removed_and_added_turtle_events(broker):
    stream = open_memory_stream("graph")
    source = SparqlSubscriptionSource(stream, Query(GRAPH), broker.scheduler, LimitsConfig())
    async with run_background_task(source.run()):
        await until(lambda: len(stream.history) == 1)
        await broker.scheduler.submit(put(1))
        await until(lambda: len(stream.history) == 2)
        await broker.scheduler.submit(put(2))
        await until(lambda: len(stream.history) == 4)
        await broker.scheduler.submit(Update("DELETE WHERE { ?s <urn:v> ?v }"))
        await until(lambda: len(stream.history) == 5)
    results = items(stream)
    assert [each.event_type for each in results] == ["first", "added", "removed", "added", "removed"]
    assert {each.syntax for each in results} == {"text/turtle"}
    values = [[quad.subject.value for quad in parse(each.body, format=RdfFormat.TURTLE)] for each in results]
    assert values == [[], ["urn:s1"], ["urn:s1"], ["urn:s2"], ["urn:s2"]]
    assert len(set(history_ids(stream))) == 5


async def test_select_of_subject_predicate_object_is_published_as_json_results_not_as_rdf(broker):
    stream = open_memory_stream("rows")
    query = Query("SELECT ?subject ?predicate ?object { ?subject ?predicate ?object }")
    async with run_background_task(SparqlSubscriptionSource(stream, query, broker.scheduler, LimitsConfig()).run()):
        await until(lambda: len(stream.history) == 1)
    assert items(stream)[0].syntax == "application/sparql-results+json"


async def test_failing_subscription_is_retried_and_reported(broker):
    stream = open_memory_stream("wrong")
    source = SparqlSubscriptionSource(
        stream,
        Query("SELECT * { SERVICE <http://localhost/> { ?s ?p ?o } }"),
        broker.scheduler,
        LimitsConfig(),
    )
    async with run_background_task(source.run()) as task:
        await until(lambda: source.last_error)
        assert not task.done()
    assert source.successful_subscribe_count == 0


async def test_subscription_ended_by_an_error_is_recreated_and_publishes_its_full_results_again(broker):
    stream = open_memory_stream("answers")
    source = SparqlSubscriptionSource(stream, Query(VALUES), broker.scheduler, LimitsConfig())
    async with run_background_task(source.run()):
        await until(lambda: len(stream.history) == 1)
        (inbox,) = broker.scheduler._send_queues._queues_by_subscriber.values()
        spuid = history_ids(stream)[0].partition("#")[0]
        inbox.put(Failure("subscription_failed", 500, "it failed", spuid=spuid))
        await until(lambda: len(stream.history) == 3)
    assert source.successful_subscribe_count == 2
    assert [each.event_type for each in items(stream)] == ["first", "Triplewire-Gap", "first"]


async def test_changes_are_not_coalesced_while_the_stream_is_full(broker):
    stream = open_memory_stream("answers", history_items=1)
    limits = LimitsConfig(send_queue_messages=2, send_queue_bytes=100, send_s=0.001)
    source = SparqlSubscriptionSource(stream, Query("SELECT ?v { ?s <urn:v> ?v }"), broker.scheduler, limits)
    blocking_reader = ReplayReader(stream)
    async with run_background_task(source.run()):
        await until(lambda: len(stream.history) == 1)
        event_types = []
        stream.add_event_listener(lambda batch: event_types.extend(entry.event.event_type for entry in batch.entries))
        for _ in range(10):
            await broker.scheduler.submit(Update("INSERT DATA { <urn:s> <urn:v> 1 }"))
            await broker.scheduler.submit(Update("DELETE DATA { <urn:s> <urn:v> 1 }"))
        blocking_reader.close()
        await until(lambda: len(event_types) >= 20)
    assert event_types == ["added", "removed"] * 10


async def test_cancelling_the_task_that_publishes_query_results_ends_its_subscription(broker):
    stream = open_memory_stream("answers")
    async with run_background_task(
        SparqlSubscriptionSource(stream, Query(VALUES), broker.scheduler, LimitsConfig()).run()
    ):
        await until(lambda: len(stream.history) == 1)
        assert broker.scheduler.subscriber_count == 1
    assert broker.scheduler.subscriber_count == 0


def test_query_is_loaded_from_a_jsap_file_and_settings_override_its_bindings_and_graphs(tmp_path):
    profile = tmp_path / "p.jsap"
    profile.write_text(
        json.dumps(
            {
                "host": "localhost",
                "namespaces": {},
                "queries": {
                    "V": {
                        "sparql": "SELECT * { ?s <urn:v> ?v }",
                        "forcedBindings": {"s": {"type": "uri", "value": "urn:s1"}},
                        "graphs": {"default-graph-uri": "urn:g"},
                    }
                },
            }
        )
    )
    settings = {"kind": "subscription", "jsap": str(profile), "id": "V"}
    results = load_configured_query("streams.s", StreamConfig(**settings, bindings={"s": "urn:s9"}))
    assert "<urn:s9>" in results.sparql
    assert results.default_graphs == ("urn:g",)
    assert load_configured_query("streams.s", StreamConfig(**settings, default_graphs=("urn:h",))).default_graphs == (
        "urn:h",
    )
    for wrong in ({"id": "W"}, {"bindings": {"x": "y"}}, {"jsap": str(tmp_path / "none.jsap")}):
        with pytest.raises(ConfigError, match=r"streams\.s\.jsap"):
            load_configured_query("streams.s", StreamConfig(**settings | wrong))


def test_inline_query_keeps_its_configured_graphs():
    settings = StreamConfig(kind="subscription", query=VALUES, named_graphs=("urn:g",))
    assert load_configured_query("streams.s", settings) == Query(VALUES, (), ("urn:g",))
