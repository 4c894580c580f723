"""After a start, a rule over two inputs raises the alarms that it would have raised without the stop."""

import asyncio
import contextlib
import json
import random
import time
import tomllib
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
from paho.mqtt import publish
from support.guide import read_blocks
from support.waiting import until
from support.webhooks import WebhookServer

from triplewire.broker.config import Config, build_section
from triplewire.broker.config.short_form import add_input_prefixes
from triplewire.broker.model import Update
from triplewire.broker.server.app import serve_broker
from triplewire.broker.server.ports import ListeningAddresses
from triplewire.gates.connectors.inputs import backlog_merge
from triplewire.gates.connectors.inputs.delivery import Delivery
from triplewire.gates.connectors.message import Backlog, InputMessage

ROOMS = ["a", "b", "c"]
DELAY_S = 30
STOP_S = 1000


def build_settings(port, pager, data, batch):
    blocks = [block.text for block in read_blocks("use/rooms.md") if block.title == "broker.toml"]
    guide = tomllib.loads("\n".join(blocks))
    inputs = {
        quantity: {"url": f"mqtt://127.0.0.1:{port}/{quantity}/+", "sensor": "$topic.2", "time": "time", "batch": batch}
        | {"values": {quantity: "on"}}
        for quantity in ("open", "heating")
    }
    sections = {
        "store": {"data": str(data)},
        "scheduler": {"reader_isolation": "thread"},
        "inputs": inputs,
        "alarms": {"both": guide["alarms"]["heating_outdoors"] | {"for": f"{DELAY_S}s"}},
        "outputs": {"pager": guide["outputs"]["pager"] | {"url": pager.url}},
    }
    return build_section(Config, add_input_prefixes(sections))


@contextlib.asynccontextmanager
async def serve(config, age_s=0):
    brokers = []

    @contextlib.asynccontextmanager
    async def open_gates(broker, _tls):
        brokers.append(broker)
        yield ListeningAddresses("", "")

    async with serve_broker(config, open_gates, clock=lambda: time.time_ns() - age_s * 10**9):
        yield brokers[0]


def send(port, start, readings):
    messages = [
        (
            f"{quantity}/{room}-{quantity}",
            json.dumps({"on": is_on, "time": (start + timedelta(seconds=second)).isoformat()}),
            1,
        )
        for second, room, quantity, is_on in readings
    ]
    publish.multiple(messages, "127.0.0.1", port)


def list_expected_pages(readings):
    """An alarm is raised when a reading shows that both states have held for the delay."""
    pages = []
    for room in ROOMS:
        states = {"open": False, "heating": False}
        since, is_raised = None, False
        for second, _, quantity, is_on in (each for each in readings if each[1] == room):
            if since is not None and second - since >= DELAY_S and not is_raised:
                pages.append(f"both: {room}")
                is_raised = True
            states[quantity] = is_on
            if not all(states.values()):
                pages += [f"no longer both: {room}"] * is_raised
                since, is_raised = None, False
            elif since is None:
                since = second
    return pages


@pytest.mark.parametrize(("seed", "batch"), [(0, 1), (1, 50)])
async def test_backlogs_of_two_inputs_give_the_pages_of_their_true_order(mosquitto, tmp_path, seed, batch):
    generator = random.Random(seed)
    devices = [(room, quantity) for room in ROOMS for quantity in ("open", "heating")]
    readings = [(second, *generator.choice(devices), generator.random() < 0.7) for second in range(7, 900, 7)]
    readings += [(900 + number, *device, False) for number, device in enumerate(devices)]
    expected = list_expected_pages(readings)
    assert len(expected) >= 6

    pager = WebhookServer().start()
    config = build_settings(mosquitto.port, pager, tmp_path / "data", batch)
    start = datetime.now(UTC) - timedelta(seconds=STOP_S)
    register = " ".join(f"sensor:{room}-{quantity} ex:in ex:{room} ." for room, quantity in devices)

    def count_taken(broker):
        return broker.applier.parts[-1].status().report["inputs"]["taken"]

    def list_pages():
        pages = [json.loads(request.body)["text"] for request in pager.came]
        return sorted(pages, key=lambda page: page[-1])

    try:
        async with serve(config, STOP_S) as broker:
            await broker.engine.scheduler.submit(Update(f"INSERT DATA {{ {register} }}"))
            await until(lambda: mosquitto.log.read_text().count("SUBACK") == 2)
            send(mosquitto.port, start, [(0, *device, False) for device in devices])
            await until(lambda: count_taken(broker) == len(devices))
        send(mosquitto.port, start, readings)
        async with serve(config) as broker:
            await until(lambda: count_taken(broker) == len(readings))
            await until(lambda: len(pager.came) >= len(expected))
    finally:
        pager.stop()
    assert list_pages() == expected


def deliver(age_s):
    now = datetime.now(UTC)
    converted = SimpleNamespace(elements=[SimpleNamespace(time=now - timedelta(seconds=age_s))])
    return Delivery(InputMessage("topic", b"", now), converted=converted)


@pytest.fixture
def pair():
    """A merge of the input `live`, which has caught up, and the input `behind`, which has had no message yet."""
    merge = backlog_merge.BacklogMerge(lambda: True)
    merge.begin(60)
    sources = {name: SimpleNamespace(has_caught_up=name == "live", backlog=Backlog()) for name in ("live", "behind")}
    for name, source in sources.items():
        merge.join(name, source, in_flight=100)
    return merge, sources


@pytest.mark.parametrize("reason", ["caught up", "overflow", "stall", "limit"])
async def test_live_input_waits_for_a_backlog_only_as_long_as_that_helps(pair, reason, monkeypatch):
    merge, sources = pair
    deliveries = [deliver(0)]
    turn = asyncio.create_task(merge.wait_for_turn("live", deliveries))
    assert list(await merge.wait_for_turn("behind", backlog := [deliver(20), deliver(10)])) == backlog
    await asyncio.sleep(0.1)
    assert not turn.done()

    if reason == "caught up":
        sources["behind"].has_caught_up = True
    elif reason == "overflow":
        sources["live"].backlog = Backlog(message_count=50)
    elif reason == "stall":
        monkeypatch.setattr(backlog_merge, "_MAX_STALL_S", 0)
    else:
        monkeypatch.setattr(backlog_merge, "_MAX_STALL_S", 3600)
        monkeypatch.setattr(backlog_merge, "time", SimpleNamespace(monotonic=lambda: time.monotonic() + 60))
    assert list(await asyncio.wait_for(turn, 4)) == deliveries


async def test_reading_from_the_future_does_not_hold_up_its_input(pair):
    merge, _ = pair
    future, present = deliver(-86400), deliver(0)
    assert list(await asyncio.wait_for(merge.wait_for_turn("live", [future, present]), 4)) == [future]
