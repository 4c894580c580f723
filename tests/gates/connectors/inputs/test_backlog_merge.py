"""After a stop or an outage, a rule over two inputs raises the alarms that it would have raised without that."""

import asyncio
import contextlib
import json
import random
import time
import tomllib
from datetime import UTC, datetime, timedelta
from functools import partial
from types import SimpleNamespace
from uuid import uuid4

import pytest
from paho.mqtt import publish
from support.cutting_proxy import CuttingProxy
from support.guide import read_blocks
from support.kafka_topics import create_topic, produce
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
from triplewire.gates.connectors.transports import mqtt

ROOMS = ["a", "b", "c"]
QUANTITIES = ["open", "heating"]
DEVICES = [(room, quantity) for room in ROOMS for quantity in QUANTITIES]
DELAY_S = 30
STOP_S = 1000


class MqttPublisher:
    """A publisher of one quantity to Mosquitto, which the input reads through a proxy."""

    def __init__(self, quantity, mosquitto, proxy):
        self.quantity = quantity
        self.settings = {"url": f"{proxy.url.replace('http', 'mqtt')}/{quantity}/+"}
        self._port = mosquitto.port
        self._proxy = proxy

    def send(self, messages):
        publish.multiple([(f"{self.quantity}/{room}", text, 1) for room, _, text in messages], "127.0.0.1", self._port)

    def cut_input(self):
        self._proxy.is_flowing.clear()
        self._proxy.cut()

    def restore_input(self):
        self._proxy.is_flowing.set()


class KafkaPublisher:
    """A publisher of one quantity to a topic with two partitions, which the input reads through a relay."""

    def __init__(self, quantity, relay):
        self.quantity = quantity
        self._topic = f"{quantity}-{uuid4().hex}"
        self.settings = {"url": f"kafka://{relay.address}/{self._topic}", "timeout_s": 3}
        self._relay = relay
        create_topic(relay.kafka, self._topic, partitions=2)

    def send(self, messages):
        records = [
            {"value": text.encode(), "partition": ROOMS.index(room) % 2, "timestamp_ms": int(at.timestamp() * 1000)}
            for room, at, text in messages
        ]
        produce(self._relay.kafka, self._topic, records)

    def cut_input(self):
        self._relay.is_down = True

    def restore_input(self):
        self._relay.is_down = False


@pytest.fixture
async def publishers(request, mosquitto):
    """A publisher for each quantity, on the servers that the parameter names."""
    async with contextlib.AsyncExitStack() as stack:
        publishers = []
        for quantity, server in zip(QUANTITIES, request.param.split("+"), strict=True):
            if server == "kafka":
                relay = request.getfixturevalue("kafka_relay")
                publishers.append(await asyncio.to_thread(KafkaPublisher, quantity, relay))
            else:
                proxy = await stack.enter_async_context(CuttingProxy(lambda _: mosquitto.port))
                publishers.append(MqttPublisher(quantity, mosquitto, proxy))
            stack.callback(publishers[-1].restore_input)
        yield publishers


with_publishers = pytest.mark.parametrize(
    "publishers",
    ["mqtt+mqtt", "kafka+kafka", "kafka+mqtt", "mqtt+kafka"],
    indirect=True,
)


def build_settings(publishers, pager, data, batch):
    blocks = [block.text for block in read_blocks("use/rooms.md") if block.title == "broker.toml"]
    guide = tomllib.loads("\n".join(blocks))
    common = {"sensor": "id", "time": "time", "batch": batch}
    inputs = {each.quantity: each.settings | common | {"values": {each.quantity: "on"}} for each in publishers}
    sections = {
        "store": {"data": str(data)},
        "scheduler": {"reader_isolation": "thread"},
        "inputs": inputs,
        "alarms": {"both": guide["alarms"]["heating_outdoors"] | {"for": f"{DELAY_S}s"}},
        "outputs": {"pager": guide["outputs"]["pager"] | {"url": pager.url}},
    }
    return build_section(Config, add_input_prefixes(sections))


@contextlib.asynccontextmanager
async def serve(config, clock):
    brokers = []

    @contextlib.asynccontextmanager
    async def open_gates(broker, _tls):
        brokers.append(broker)
        yield ListeningAddresses("", "")

    async with serve_broker(config, open_gates, clock=lambda: time.time_ns() - clock.age_s * 10**9):
        yield brokers[0]


async def send(publishers, start, readings):
    for publisher in publishers:
        messages = []
        for second, room, quantity, is_on in readings:
            if quantity == publisher.quantity:
                at = start + timedelta(seconds=second)
                text = json.dumps({"id": f"{room}-{quantity}", "on": is_on, "time": at.isoformat()})
                messages.append((room, at, text))
        await asyncio.to_thread(publisher.send, messages)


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


def generate_readings(seed):
    generator = random.Random(seed)
    readings = [(second, *generator.choice(DEVICES), generator.random() < 0.7) for second in range(7, 900, 7)]
    return readings + [(900 + number, *device, False) for number, device in enumerate(DEVICES)]


def read_report(broker):
    return broker.applier.parts[-1].status().report["inputs"]


async def switch_everything_off(broker, publishers, start):
    register = " ".join(f"sensor:{room}-{quantity} ex:in ex:{room} ." for room, quantity in DEVICES)
    await broker.engine.scheduler.submit(Update(f"INSERT DATA {{ {register} }}"))
    await until(lambda: all(each["caught_up"] for each in read_report(broker)["of"].values()))
    await send(publishers, start, [(0, *device, False) for device in DEVICES])
    await until(lambda: read_report(broker)["taken"] == len(DEVICES))


async def assert_pages(pager, readings):
    expected = list_expected_pages(readings)
    assert len(expected) >= 6
    await until(lambda: len(pager.came) >= len(expected))
    pages = [json.loads(request.body)["text"] for request in pager.came]
    assert sorted(pages, key=lambda page: page[-1]) == expected


@pytest.fixture
def pager():
    server = WebhookServer().start()
    yield server
    server.stop()


@pytest.mark.slow
@with_publishers
@pytest.mark.parametrize(("seed", "batch"), [(0, 1), (1, 50)])
async def test_backlogs_of_two_inputs_give_the_pages_of_their_true_order(publishers, pager, tmp_path, seed, batch):
    readings = generate_readings(seed)
    config = build_settings(publishers, pager, tmp_path / "data", batch)
    start = datetime.now(UTC) - timedelta(seconds=STOP_S)
    async with serve(config, SimpleNamespace(age_s=STOP_S)) as broker:
        await switch_everything_off(broker, publishers, start)
    await send(publishers, start, readings)
    async with serve(config, SimpleNamespace(age_s=0)) as broker:
        await until(lambda: read_report(broker)["taken"] == len(readings))
        await assert_pages(pager, readings)
        assert not any(each["trouble"] for each in read_report(broker)["of"].values())


@pytest.mark.slow
@pytest.mark.parametrize("publishers", ["mqtt+mqtt"], indirect=True)
@pytest.mark.parametrize("group_size", [1, 256])
async def test_wrong_clocks_do_not_reorder_the_other_devices(publishers, pager, tmp_path, monkeypatch, group_size):
    monkeypatch.setattr(mqtt, "_MAX_MESSAGES_PER_RECEIVE", group_size)
    readings = generate_readings(seed=0)
    with_spares = []
    for number, reading in enumerate(readings):
        if number % 20 == 0:
            errors_s = [("x", 400), ("x", 401), ("y", 60), ("z", -400)]
            with_spares += [(reading[0] + error_s, room, "heating", False) for room, error_s in errors_s]
        with_spares.append(reading)
    config = build_settings(publishers, pager, tmp_path / "data", batch=1)
    start = datetime.now(UTC) - timedelta(seconds=STOP_S)
    async with serve(config, SimpleNamespace(age_s=STOP_S)) as broker:
        await switch_everything_off(broker, publishers, start)
    await send(publishers, start, with_spares)
    async with serve(config, SimpleNamespace(age_s=0)) as broker:
        await until(lambda: read_report(broker)["taken"] == len(with_spares))
        await assert_pages(pager, readings)


@pytest.mark.slow
@pytest.mark.parametrize("publishers", ["mqtt+mqtt"], indirect=True)
async def test_backlog_that_comes_too_late_is_a_problem_that_names_the_rule(publishers, pager, tmp_path, monkeypatch):
    monkeypatch.setattr(backlog_merge, "_MAX_STALL_S", 0.1)
    readings = generate_readings(seed=0)
    config = build_settings(publishers, pager, tmp_path / "data", batch=50)
    start = datetime.now(UTC) - timedelta(seconds=STOP_S)
    async with serve(config, SimpleNamespace(age_s=STOP_S)) as broker:
        await switch_everything_off(broker, publishers, start)
    await send(publishers, start, readings)
    publishers[1].cut_input()
    async with serve(config, SimpleNamespace(age_s=0)) as broker:
        await until(lambda: read_report(broker)["of"]["open"]["taken"] == sum("open" in each for each in readings))
        publishers[1].restore_input()
        await until(lambda: read_report(broker)["taken"] == len(readings))
        await until(lambda: "both" in read_report(broker)["of"]["heating"]["trouble"])
        assert not read_report(broker)["of"]["open"]["trouble"]


@pytest.mark.slow
@with_publishers
@pytest.mark.parametrize("batch", [1, 50])
async def test_input_that_reconnects_first_waits_for_the_other(publishers, pager, tmp_path, monkeypatch, batch):
    monkeypatch.setattr(backlog_merge, "_MAX_STALL_S", 3600)
    readings = generate_readings(seed=2 + batch)
    start = datetime.now(UTC) - timedelta(seconds=STOP_S)
    clock = SimpleNamespace(age_s=STOP_S)
    first, second = publishers
    async with serve(build_settings(publishers, pager, tmp_path / "data", batch), clock) as broker:
        await switch_everything_off(broker, publishers, start)
        outages = []
        monkeypatch.setattr(backlog_merge, "_Outage", partial(record_outage, outages, backlog_merge._Outage))
        first.cut_input()
        second.cut_input()
        await until(lambda: len(outages) == 2)
        clock.age_s = 0
        await send(publishers, start, readings)

        first.restore_input()
        await until(lambda: any(outage.ended_at for outage in outages))
        second.restore_input()
        await until(lambda: read_report(broker)["taken"] == len(DEVICES) + len(readings))
        await assert_pages(pager, readings)


@pytest.mark.slow
@pytest.mark.parametrize("publishers", ["mqtt+mqtt"], indirect=True)
async def test_merge_after_an_outage_ends_although_live_messages_keep_coming(publishers, pager, tmp_path, monkeypatch):
    monkeypatch.setattr("triplewire.gates.connectors.inputs.source_intake._MAX_BATCH_DELAY_S", 2)  # so none is a pause
    async with serve(build_settings(publishers, pager, tmp_path / "data", 1), SimpleNamespace(age_s=0)) as broker:
        await switch_everything_off(broker, publishers, datetime.now(UTC))
        outages = []
        monkeypatch.setattr(backlog_merge, "_Outage", partial(record_outage, outages, backlog_merge._Outage))
        for publisher in publishers:
            publisher.cut_input()
        await until(lambda: len(outages) == 2)
        for publisher in publishers:
            publisher.restore_input()
        async with asyncio.timeout(60):
            while not all(outage.has_caught_up for outage in outages):
                await send(publishers, datetime.now(UTC), [(0, *device, False) for device in DEVICES])
                await asyncio.sleep(0.2)


def record_outage(outages, create, **fields):
    outages.append(create(**fields))
    return outages[-1]


def deliver(age_s):
    now = datetime.now(UTC)
    converted = SimpleNamespace(elements=[SimpleNamespace(time=now - timedelta(seconds=age_s), values={})])
    return Delivery(InputMessage("topic", b"", now), converted=converted)


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=1000.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(backlog_merge, "time", clock)
    return clock


@pytest.fixture
def pair(clock):
    """The input `live`, which has caught up, and the input `behind`, which has had no message yet."""
    merge = backlog_merge.BacklogMerge(lambda: True)
    merge.begin(60)
    sources = [SimpleNamespace(has_caught_up=value, backlog=Backlog(), last_error="") for value in (True, False)]
    return [merge.join(source, in_flight=100) for source in sources]


async def start_waiting(member, deliveries):
    turn = asyncio.create_task(member.wait_for_turn(deliveries))
    await asyncio.sleep(0.1)
    assert not turn.done()
    return turn


@pytest.mark.slow
@pytest.mark.parametrize("reason", ["caught up", "overflow", "QoS 0", "closed", "stall", "limit"])
async def test_live_input_waits_for_a_backlog_only_as_long_as_that_helps(pair, clock, reason, monkeypatch):
    live, behind = pair
    assert list(await behind.wait_for_turn(backlog := [deliver(20), deliver(10)])) == backlog
    turn = await start_waiting(live, deliveries := [deliver(0)])

    if reason == "caught up":
        behind.source.has_caught_up = True
    elif reason == "overflow":
        live.source.backlog = Backlog(message_count=50)
    elif reason == "QoS 0":
        live.source.has_caught_up = False
        live.source.backlog = Backlog(message_count=50, volatile_count=50)
    elif reason == "closed":
        behind.leave()
    elif reason == "stall":
        clock.now += 6
    else:
        monkeypatch.setattr(backlog_merge, "_MAX_STALL_S", 3600)
        clock.now += 60
    assert list(await asyncio.wait_for(turn, 30)) == deliveries


@pytest.mark.parametrize(
    ("is_live", "age_s", "keeps_waiting"),
    [
        pytest.param(False, 100, True, id="backlog"),
        pytest.param(False, 86400, False, id="replay of older messages"),
        pytest.param(True, 100, False, id="live message"),
    ],
)
async def test_merge_continues_while_it_makes_progress_and_reports_if_it_gives_up(
    pair, clock, is_live, age_s, keeps_waiting
):
    waiting, busy = pair
    waiting.source.has_caught_up = is_live
    turn = await start_waiting(waiting, [deliver(10)])
    for step in range(30):
        clock.now += 4
        await asyncio.wait_for(busy.wait_for_turn([deliver(age_s - step)]), 30)
        await asyncio.sleep(0.002)
    assert (turn.done(), busy.is_out_of_order) == (not keeps_waiting, not keeps_waiting)
    busy.source.has_caught_up = True
    await asyncio.wait_for(turn, 30)


async def test_reading_from_the_future_does_not_hold_up_its_input(pair):
    future, present = deliver(-86400), deliver(0)
    assert list(await asyncio.wait_for(pair[0].wait_for_turn([future, present]), 30)) == [future]


def record(member, error="", *, has_messages=False, **backlog):
    member.source.last_error = error
    member.source.backlog = Backlog(**backlog)
    member.record_receive(has_messages=has_messages)


@pytest.fixture
def running_pair(pair, clock):
    pair[1].source.has_caught_up = True
    clock.now += 3600
    return pair


@pytest.mark.slow
@pytest.mark.parametrize("end", ["idle", "live messages", "limit"])
async def test_input_waits_after_a_shared_outage_until_the_other_has_caught_up(running_pair, clock, end):
    first, second = running_pair
    record(first, "down")
    clock.now += 90
    record(second, "down")
    clock.now += 600
    record(first, has_messages=True)
    turn = await start_waiting(first, deliveries := [deliver(0)])
    clock.now += 40  # The other input may still be between two attempts to connect.
    await asyncio.sleep(0.1)
    assert not turn.done()

    if end == "limit":
        clock.now += 20
    else:
        for is_holding in (False, False, True, False):
            record(second, has_messages=True, has_uncounted_messages=is_holding)
            await second.wait_for_turn([deliver(500)])
            clock.now += 1.5
            await asyncio.sleep(0.06)
        assert not turn.done()
        clock.now += 1
        record(second, has_messages=end == "live messages")
    assert list(await asyncio.wait_for(turn, 30)) == deliveries


@pytest.mark.parametrize("own_outage", [False, True])
async def test_input_does_not_wait_for_an_outage_that_it_has_not_shared(running_pair, clock, own_outage):
    first, second = running_pair
    record(second, "down")
    clock.now += 600
    if own_outage:
        record(first, "down")
    else:
        record(second, has_messages=True, message_count=1000)
    record(first, has_messages=True)
    deliveries = [deliver(0)]
    assert list(await asyncio.wait_for(first.wait_for_turn(deliveries), 30)) == deliveries
