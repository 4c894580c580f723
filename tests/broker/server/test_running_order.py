"""A broker takes updates only while its triggers, outputs and streams of subscriptions run."""

from __future__ import annotations

import asyncio
import contextlib
import json
import threading
from itertools import count
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from support.waiting import until
from support.webhooks import WebhookServer

from triplewire.broker.config import Config, build_section
from triplewire.broker.engine.background.tasks import InitialResultsTask
from triplewire.broker.errors import BackgroundPreferred, NotTheJournalWriter, ShuttingDown
from triplewire.broker.model import Update
from triplewire.broker.replication.writer_role import ElectedWriterRole
from triplewire.broker.server import running_order
from triplewire.broker.server.access.access_control import AccessControl
from triplewire.broker.server.app import serve_broker
from triplewire.broker.server.catch_up import CatchUp
from triplewire.broker.server.parts.part import Part
from triplewire.broker.server.ports import ListeningAddresses
from triplewire.broker.server.running_order import RunningOrder
from triplewire.broker.server.stores import open_store
from triplewire.broker.server.wiring import Broker
from triplewire.gates.stream.stream import Stream
from triplewire.spu.dataflow.unit import DataflowSpu

VALUES = "SELECT ?v { ?s <urn:value> ?v }"
THREADS = {"scheduler": {"reader_isolation": "thread"}}


def replace_value(value):
    return Update(f"DELETE WHERE {{ <urn:s> <urn:value> ?v }} ; INSERT DATA {{ <urn:s> <urn:value> {value} }}")


def list_added_values(bodies):
    results = [json.loads(body)["notification"]["addedResults"]["results"]["bindings"] for body in bodies]
    return [int(row["v"]["value"]) for rows in results for row in rows]


@pytest.fixture
def webhook():
    server = WebhookServer().start()
    yield server
    server.stop()


@pytest.fixture
def events(monkeypatch):
    """The events that streams have accepted. The streams are slow, so that they are behind when the broker stops."""
    accepted_events, publish = [], Stream.publish

    async def publish_slowly(stream, new_events, publisher):
        await asyncio.sleep(0.05)
        result = await publish(stream, new_events, publisher)
        accepted_events.extend(new_events)
        return result

    monkeypatch.setattr(Stream, "publish", publish_slowly)
    return accepted_events


@contextlib.asynccontextmanager
async def serve(sections, on_open=lambda _: None, on_broker=lambda _: None):
    """Run a broker without ports, and yield its scheduler. `on_open` gets that when the ports would open."""
    schedulers = []

    @contextlib.asynccontextmanager
    async def open_gates(broker, tls):
        async with broker.streams.serve(tls, open_port=False):
            schedulers.append(broker.engine.scheduler)
            on_broker(broker)
            on_open(broker.engine.scheduler)
            yield ListeningAddresses("", "")

    async with serve_broker(build_section(Config, THREADS | sections), open_gates):
        yield schedulers[0]


async def test_updates_that_arrive_during_the_start_wait_for_the_outputs(webhook):
    responses = []

    def send_updates(scheduler):
        responses.extend(scheduler.enqueue_update(replace_value(value)) for value in range(3))

    async with serve({"outputs": {"hook": {"url": webhook.url, "query": VALUES}}}, send_updates):
        await asyncio.gather(*responses)
    assert list_added_values(request.body for request in webhook.came) == [0, 1, 2]


@pytest.mark.slow
@pytest.mark.parametrize("component", ["outputs", "streams"])
async def test_updates_wait_for_a_slow_start_however_long_it_takes(webhook, events, monkeypatch, component):
    may_finish, run = threading.Event(), InitialResultsTask.run
    monkeypatch.setattr(InitialResultsTask, "run", lambda task: [may_finish.wait(60), run(task)])
    monkeypatch.setattr(DataflowSpu, "initial_results", Mock(side_effect=BackgroundPreferred("slow")))
    section = {"url": webhook.url} if component == "outputs" else {"kind": "subscription"}
    sections = {component: {"slow": section | {"query": VALUES}}, "scheduler": {"evaluation_s": 100.0}}
    brokers = []
    with monkeypatch.context() as patch:
        patch.setattr(running_order, "_MAX_WAIT_S", 0)
        async with serve(sections, on_broker=brokers.append) as scheduler:
            try:
                responses = [scheduler.enqueue_update(replace_value(value)) for value in range(3)]
                await until(lambda: component in brokers[0].status.health()["problems"])
                await asyncio.wait(responses, timeout=0.05)  # time for the updates to slip through
            finally:
                may_finish.set()
            await asyncio.gather(*responses)
            assert component not in brokers[0].status.health()["problems"]
            patch.undo()
    assert list_added_values(each.body for each in (*webhook.came, *events)) == [0, 1, 2]


async def test_orderly_stop_gives_outputs_and_streams_every_acknowledged_update(webhook, events):
    acknowledged, values, is_refused = [], count(), threading.Event()

    async def send_updates(scheduler):
        with contextlib.suppress(ShuttingDown):
            for value in values:
                await scheduler.submit(replace_value(value))
                acknowledged.append(value)
                await asyncio.sleep(0.005)
        is_refused.set()

    webhook.answer = lambda _: 200 if is_refused.wait(60) else 500
    sections = {
        "outputs": {"hook": {"url": webhook.url, "query": VALUES}},
        "streams": {"changes": {"kind": "subscription", "query": VALUES}},
    }
    async with serve(sections) as scheduler:
        senders = asyncio.gather(*(send_updates(scheduler) for _ in range(4)))
        await until(lambda: len(acknowledged) > 10)
    await senders
    assert sorted(list_added_values(request.body for request in webhook.came)) == sorted(acknowledged)
    assert sorted(list_added_values(event.body for event in events)) == sorted(acknowledged)


async def test_orderly_stop_lets_a_trigger_work_off_its_backlog(webhook):
    sections = {
        "triggers": {
            "count": {"update": "DELETE { ?s <urn:n> ?n } INSERT { ?s <urn:value> ?n } WHERE { ?s <urn:n> ?n }"}
        },
        "outputs": {"hook": {"url": webhook.url, "query": VALUES}},
    }
    async with serve(sections) as scheduler:
        await scheduler.submit(
            Update(f"INSERT DATA {{ {' '.join(f'<urn:s{n}> <urn:n> {n} .' for n in range(1000))} }}")
        )
    assert sorted(list_added_values(request.body for request in webhook.came)) == list(range(1000))


@pytest.mark.usefixtures("events")
async def test_stream_stores_the_events_of_the_last_updates(webhook):
    copies = "CONSTRUCT { ?s <urn:copy> ?v } WHERE { ?s <urn:value> ?v }"
    sections = {
        "streams": {"copies": {"kind": "subscription", "query": copies, "store_graph": "urn:log"}},
        "outputs": {"hook": {"url": webhook.url, "query": "SELECT ?v { GRAPH <urn:log> { ?s ?p ?v } }"}},
    }
    async with serve(sections) as scheduler:
        responses = [scheduler.enqueue_update(replace_value(value)) for value in range(5)]
    await asyncio.gather(*responses)
    assert sorted(list_added_values(request.body for request in webhook.came)) == list(range(5))


class SlowPart(Part):
    """A part that starts when the test lets it, and notes how many updates the broker has applied by then."""

    check = plan = None
    config_fields = ("outputs",)

    def __init__(self, scheduler):
        self.is_starting, self.may_start, self.may_stop = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self.update_counts = []
        self._scheduler = scheduler

    @contextlib.asynccontextmanager
    async def running(self):
        self.is_starting.set()
        await self.may_start.wait()
        await self._scheduler.call_on_core()
        self.update_counts.append(self._scheduler.statistics.update_count)
        try:
            yield
        finally:
            await self.may_stop.wait()


async def test_elected_writer_takes_updates_only_between_the_start_of_its_parts_and_the_end_of_its_term():
    config, role = build_section(Config, THREADS), ElectedWriterRole()
    with contextlib.closing(open_store(config)) as store:
        broker = Broker(config, store, AccessControl())
        scheduler = broker.engine.scheduler
        part = SlowPart(scheduler)
        replication = SimpleNamespace(cluster=object(), writer_role=role)
        context = SimpleNamespace(engine=broker.engine, replication=replication, supervisor=broker.supervisor)
        applier = SimpleNamespace(parts=[part], take_over=scheduler.call_on_core, settings=broker.applier.settings)
        order = RunningOrder(context, applier, broker.streams, CatchUp(broker.applier.parts[0].context, broker.applier))
        order.block_updates()
        async with order.running():
            with pytest.raises(NotTheJournalWriter):
                await scheduler.submit(replace_value(0))
            role.start_term()
            await part.is_starting.wait()
            response = scheduler.enqueue_update(replace_value(1))
            await asyncio.wait([response], timeout=0.05)  # time for the update to slip through
            part.may_start.set()
            await response
            role.end_term()
            try:
                with pytest.raises(NotTheJournalWriter):
                    await scheduler.submit(replace_value(2))
            finally:
                part.may_stop.set()
        await broker.close()
    assert part.update_counts == [0]
