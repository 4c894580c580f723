"""Waiting messages are applied together, with the same effect as one at a time."""

from __future__ import annotations

import asyncio
import json
from random import Random

import pytest
from support.connectors import running_connectors
from support.scheduling import SchedulerHarness
from support.stores import remote
from support.stub_endpoint import StubEndpoint
from support.waiting import until

from triplewire.broker.config import Config, build_section
from triplewire.broker.errors import StoreError
from triplewire.broker.model import Query, Update
from triplewire.gates.connectors.inputs.journaled_keys import JournaledKeyExecutor
from triplewire.gates.connectors.message import Backlog, InputMessage
from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS

ADD_TO_TOTAL = """
    DELETE { ?room <urn:total> ?old } INSERT { ?room <urn:total> ?new }
    WHERE { ?room <urn:total> ?old BIND(?old + ?by AS ?new) }"""
WRITE_TO_GRAPH = "INSERT DATA { GRAPH ?room { <urn:s> <urn:n> ?by } }"
TOTALS = Query("SELECT * { ?room <urn:total> ?total }")


class WaitingMessages:
    """A source at which some messages wait."""

    acknowledges_without_round_trip = has_caught_up = True
    backlog, last_error, dropped_message_count = Backlog(), "", 0

    def __init__(self, messages):
        self.unacknowledged_count = len(messages)
        self._batches = asyncio.Queue()
        self._batches.put_nowait(messages)

    async def receive(self):
        return await self._batches.get()

    async def acknowledge(self, messages):
        self.unacknowledged_count -= len(messages)

    async def close(self):
        pass


class SingleWrites:
    """An executor without pipelines."""

    def __init__(self, scheduler):
        self.submit = scheduler.submit


class UnconfirmedPipeline(SingleWrites):
    """An executor whose first two pipelines are applied but not confirmed, as after a failed fsync."""

    def __init__(self, scheduler):
        super().__init__(scheduler)
        self.pipeline_count = 0
        self._scheduler = scheduler

    async def submit_pipeline(self, pipeline):
        await self._scheduler.submit_pipeline(pipeline)
        self.pipeline_count += 1
        if self.pipeline_count <= 2:
            raise StoreError("cannot sync")


def build_message(body, delivery_id=""):
    return InputMessage("site", json.dumps(body).encode(), None, delivery_id=delivery_id)


@pytest.fixture
def run_input(monkeypatch):
    """Pass messages to an input, and return its health and the bodies that it has set aside."""

    async def run(engine, messages, writes=None, update=ADD_TO_TOTAL, **more):
        source = WaitingMessages(messages)
        monkeypatch.setattr("triplewire.gates.connectors.inputs.assembly.create_source", lambda *_: source)
        types = {"room": "iri", "by": "xsd:integer"}
        settings = {"url": "mqtt://127.0.0.1:1/site", "update": update, "types": types, **more}
        config = build_section(Config, {"inputs": {"a": settings}})
        async with running_connectors(config, engine.scheduler, writes) as connectors:
            await until(lambda: not source.unacknowledged_count)
            stored = await connectors.get_retrier("a").read_page(ALL_NUMBERS)
            return connectors.status().report["inputs"]["of"]["a"], [each.message.body for each in stored]

    return run


def draw_messages(rng):
    def draw_element():
        faults = [{"room": "urn:unknown", "by": 1}, {"room": "urn:a"}, {"room": "urn:a", "by": "x"}]
        return rng.choice(faults) if rng.random() < 0.1 else {"room": f"urn:{rng.choice('ab')}", "by": rng.randrange(9)}

    return [
        build_message([draw_element() for _ in range(rng.choice([1, 1, 2]))], rng.choice(["", f"site {number}"]))
        for number in range(40)
    ]


@pytest.mark.parametrize("filters", [False, True])
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 20))])
async def test_pipelines_have_the_effect_of_single_updates(run_input, seed, filters):
    effects = []
    for wrap in SingleWrites, lambda scheduler: scheduler:
        engine = SchedulerHarness()
        await engine.scheduler.submit(Update("INSERT DATA { <urn:a> <urn:total> 0 . <urn:b> <urn:total> 0 }"))
        inbox, _ = await engine.subscribed(TOTALS)
        messages = draw_messages(Random(seed))
        health, stored = await run_input(engine, messages, wrap(engine.scheduler), each="$body", filters=filters)
        await engine.scheduler.close()
        changes = [message.delta for message in inbox.messages[1:]]
        effects.append((changes, stored, health["taken"], health["elements"], health["unchanged"]))
    assert effects[0] == effects[1]


@pytest.mark.parametrize("has_delivery_ids", [False, True])
async def test_messages_of_an_unconfirmed_pipeline_are_applied_once(run_input, engine, has_delivery_ids):
    await engine.scheduler.submit(Update("INSERT DATA { <urn:a> <urn:total> 0 }"))
    messages = [build_message({"room": "urn:a", "by": 1}, f"site {number}" * has_delivery_ids) for number in range(30)]
    writes = UnconfirmedPipeline(engine.scheduler)
    await run_input(engine, messages, writes)
    ((total,),) = await engine.whole("SELECT ?total { <urn:a> <urn:total> ?total }")
    assert (total.value, writes.pipeline_count > 2) == ("30", True)


async def test_input_of_a_cluster_submits_pipelines_with_journaled_keys(run_input, engine):
    messages = [build_message({"room": "urn:a", "by": number}, f"site {number}") for number in range(30)]
    writes = UnconfirmedPipeline(engine.scheduler)
    await run_input(engine, messages, JournaledKeyExecutor(writes), update=WRITE_TO_GRAPH)
    assert writes.pipeline_count > 2
    assert all(request.request_digest for request in engine.order if isinstance(request, Update))


async def test_message_that_names_a_forbidden_graph_is_set_aside(run_input, engine):
    rooms = ["urn:a", "urn:triplewire:inferred", "urn:b"]
    messages = [build_message({"room": room, "by": 1}) for room in rooms]
    _, stored = await run_input(engine, messages, update=WRITE_TO_GRAPH)
    assert stored == [messages[1].body]
    assert len(await engine.whole("SELECT * { GRAPH ?g { ?s ?p ?o } }")) == 2


@pytest.mark.slow
@pytest.mark.parametrize("status", [409, pytest.param(403, marks=pytest.mark.slow), 500])
async def test_message_that_a_remote_store_keeps_refusing_is_set_aside(run_input, status):
    stub = StubEndpoint()
    stub.answer = lambda body: (status if "urn:bad" in body else 200, "text/plain", "")
    engine = SchedulerHarness(store=remote(stub.url, stub.url))
    messages = [build_message({"room": room, "by": 1}) for room in ("urn:bad", "urn:good")]
    try:
        health, stored = await run_input(engine, messages, SingleWrites(engine.scheduler), update=WRITE_TO_GRAPH)
    finally:
        await engine.scheduler.close()
        stub.close()
    assert (stored, health["trouble"]) == ([messages[0].body], "")
    assert sum("urn:good" in body for *_, body in stub.asked) == 1
