"""Acceptance: what an item costs in copies, bytes and time, of real nodes and relays in this process.

Counts and bytes are exact, whatever else the machine does.  Delays are only compared with what is possible, and with what the
tracker tells; how fast all is at full size is measured by tests/bench/test_overlay_live.py.
"""

from __future__ import annotations

import asyncio
import math
import statistics
import time
from contextlib import asynccontextmanager
from dataclasses import asdict
from functools import partial

import httpx
import pytest
from support.aws_delays import one_way_ms
from support.overlay import STREAM, Overlay, neighbours_of, tracker, until
from support.overlay_processes import ITEM_BYTES, Hosting, Hosts, item
from support.running_tracker import RunningTracker

from triplewire.broker.wire.items import encode_item
from triplewire.gates.relay.overlays.paths import fastest

pytestmark = pytest.mark.slow

DEGREE = 4
HOP_MS = 0.5
MOST_RDP = 1.2


class Serving:
    """Relays of one tracker with consumers at their stream ports; what was posted comes to each of these once."""

    def __init__(self, url, hosting):
        self.posted = 0
        self.hosting = hosting
        self._url = url

    async def grow(self, relays, consumers):
        """So many relays with so many consumers each, and one without any, `entry`, where is published."""
        hosting = self.hosting
        names = ["entry", *(f"n{number:02d}" for number in range(relays))]
        await asyncio.gather(*(hosting.add_relay(self._url, name) for name in names))
        for name in names[1:]:
            await hosting.consume(name, hosting.relays[name][0], consumers)
        self._consumers = consumers
        await self.post(["entry"], 1)
        await self._linked()

    async def post(self, names, count):
        """Publish so many at each of these, and wait until each consumer has each item, once."""
        for name in names:
            await self.hosting.post(name, count)
            self.posted += count
        wanted = [(self.posted, self.posted)] * self._consumers

        async def late():
            found = await self.hosting.consumed()
            return {name: each for name, each in found.items() if each != wanted}

        await nothing(late, f"not {self.posted} items")

    async def _linked(self):
        async with httpx.AsyncClient(base_url=self._url) as http:

            async def lonely():
                nodes = (await http.get(f"/topology/{STREAM}")).json()["nodes"]
                linked = [name for name, node in nodes.items() if len(node["neighbours"]) == DEGREE]
                return {*self.hosting.relays} - {*linked}

            await nothing(lonely, "not linked")

    async def spent(self, work):
        """By relay, by how much its /metrics grow by what is awaited."""
        before = await self.hosting.figures()
        await work
        after = await self.hosting.figures()
        return {
            name: {figure: value - before[name][figure] for figure, value in told.items()}
            for name, told in after.items()
        }


async def nothing(find, what, within_s=60.0):
    """Wait until what is awaited finds nothing any more."""
    deadline = time.monotonic() + within_s
    while found := await find():
        assert time.monotonic() < deadline, f"{what}: {found}"
        await asyncio.sleep(0.02)


@asynccontextmanager
async def serving():
    async with tracker(improve_s=0) as url, Hosting() as hosting:
        yield Serving(url, hosting)


async def test_the_publishers_node_sends_the_same_whoever_follows():
    """Four copies of the same size, with 4 relays or 15, and 1 consumer each or 20; every other relay sends three at most."""
    found = []
    for relays, consumers in ((4, 1), (4, 20), (15, 3)):
        async with serving() as some:
            await some.grow(relays, consumers)
            spent = await some.spent(some.post(["entry"], 20))
        entry = spent.pop("entry")
        found.append(entry["data_sent_bytes_total"] / 20)
        assert entry["data_sent_total"] == DEGREE * 20
        assert entry["control_sent_total"] <= DEGREE * 2  # how far the chain is, when it was quiet
        assert {each["data_sent_total"] for each in spent.values()} == {(DEGREE - 1) * 20}
    assert max(found) <= 1.01 * min(found)


async def test_duplicates_are_as_many_as_the_degree_says():
    """Published at each of 16 relays in turn; a consumer sees none of them."""
    async with serving() as some:
        await some.grow(15, 1)

        relays = some.hosting.relays
        await some.post(relays, 1)  # from now on each publishes
        spent = await some.spent(some.post(relays, 3))
    twice = statistics.fmean(each["duplicates_total"] for each in spent.values()) / (16 * 3)
    assert abs(twice - (DEGREE - 2 + 2 / 16)) <= 0.1
    assert not any(each["gaps_total"] for each in spent.values())


@pytest.mark.parametrize("parcel_s", [0.005, 0.0])
async def test_small_items_cost_little_more_than_themselves(parcel_s):
    """At most 80 bytes an item and copy, hardly a message but these, and no new link; together or each by itself."""
    count = 600
    async with tracker(improve_s=0) as url, Overlay(url, parcel_s=parcel_s) as overlay:
        await overlay.grow(16)
        first, *others = overlay.nodes.values()
        await first.ready(STREAM)
        await first.publish(STREAM, [item("first", 1)])
        await until(lambda: all(node.counted.items == 1 for node in others))
        before = {name: asdict(node.counted) for name, node in overlay.nodes.items()}
        some = [item("urn:s", number) for number in range(count)]
        for each in some:
            await first.publish(STREAM, [each])
        await until(lambda: all(node.counted.items == count + 1 for node in others))
        spent = {
            name: {figure: value - before[name][figure] for figure, value in asdict(node.counted).items()}
            for name, node in overlay.nodes.items()
        }
        await until(lambda: all(len(overlay.sinks[name].ids) == count + 1 for name in [*overlay.nodes][1:]))
        ids = [each.event_id for each in some]
        assert all(overlay.sinks[name].ids[1:] == ids for name in [*overlay.nodes][1:])
    assert {len(encode_item(each)) for each in some} == {ITEM_BYTES}
    for name, each in spent.items():
        copies = DEGREE if name == "n00" else DEGREE - 1
        assert each["data_out_bytes"] <= copies * count * (ITEM_BYTES + 80)
        assert each["control_out"] <= 0.01 * each["data_out"] + DEGREE  # which tell of a pause
        assert each["links_opened"] == each["wants"] == each["dropped"] == 0


def test_a_relay_passes_on_5000_items_with_a_second_of_a_processor():
    """In a process of its own, with neighbours in another; only its own time counts, not others' slices."""
    regions = dict.fromkeys(("a", "b", "c", "d", "e"), 0)
    tracked = RunningTracker.start("--set", "tracker.collect_s=0")
    try:
        with Hosts(2) as hosts:
            for name in regions:
                hosts.ask(int(name == "b"), "add", tracked.http, name, regions)
            hosts.linked()
            hosts.ask(0, "ready", "a")
            hosts.ask(0, "publish", "a")
            hosts.have({name: int(name != "a") for name in regions})
            busy_s = hosts.ask(1, "cpu_s")
            published = len(hosts.ask(0, "flow", "a", 5_000, 2))
            hosts.have({name: (published + 1) * (name != "a") for name in regions})
            busy_s = hosts.ask(1, "cpu_s") - busy_s
            counted = hosts.ask(1, "counted")["b"]
    finally:
        assert tracked.stop() == 0
    assert counted["data_out"] == (DEGREE - 1) * counted["parcels"]
    assert published / busy_s >= 5_000


async def test_items_take_as_long_as_the_tracker_tells(monkeypatch):
    """Over links with the delays of Table 1, which the tracker exchanges until 16 nodes are hardly farther than by unicast."""
    monkeypatch.setattr("triplewire.gates.relay.overlays.overlay._MEASURED_S", 0.1)
    monkeypatch.setattr("triplewire.gates.relay.overlays.exchanges._SHARE", 2)
    async with tracker(improve_s=0.2, figures_s=0.1) as url, Overlay(url, delayed=True) as overlay:
        await overlay.grow(16)
        place = {name: network.here for name, network in overlay.networks.items()}
        direct_ms = {(a, b): one_way_ms(place[a], place[b]) for a in place for b in place if a != b}
        rdp = partial(mean_ratio, over=direct_ms)
        await until(lambda: rdp(fastest_ms(overlay, place)) <= MOST_RDP, 60, "no better links are found")
        monkeypatch.setattr("triplewire.gates.relay.overlays.exchanges._SHARE", 10**6)  # enough
        await overlay.linked()
        for node in overlay.nodes.values():
            await node.ready(STREAM)
        least_ms = await measured_ms(overlay, rounds=2)
        told_ms = await latency_ms(url, overlay.nodes)
        possible_ms, worked_out_ms = fastest_ms(overlay, place, hop_ms=0), fastest_ms(overlay, place)
    assert least_ms.keys() == told_ms.keys() == direct_ms.keys()
    assert all(least_ms[pair] >= delay_ms for pair, delay_ms in possible_ms.items())
    assert 0.95 <= mean_ratio(told_ms, over=worked_out_ms) <= 1.05
    assert mean_ratio(least_ms, over=told_ms) <= 1.5  # a busy machine is late, and no tenths of seconds


def mean_ratio(some, *, over):
    """Of the means of two that say something of the same pairs; without end where the first lacks some."""
    return sum(some.values()) / sum(over.values()) if some.keys() == over.keys() else math.inf


def fastest_ms(overlay, place, hop_ms=HOP_MS):
    """Of each ordered pair of nodes, the fastest way over the links that there are."""
    links = {name: [*neighbours_of(node)] for name, node in overlay.nodes.items()}
    found = {}
    for source in links:
        ways = fastest(links.__getitem__, lambda a, b: one_way_ms(place[a], place[b]), source, hop_ms)
        found |= {(source, there): way.delay_ms for there, way in ways.items() if there != source}
    return found


async def latency_ms(url, names):
    """Of each ordered pair of nodes, what the tracker tells."""
    found = {}
    async with httpx.AsyncClient(base_url=url) as http:
        for name in names:
            answer = (await http.get("/latency", params={"stream": STREAM, "from": name})).json()
            found |= {(name, there): ms for there, ms in answer["delay_ms"].items() if there != name}
    return found


async def measured_ms(overlay, rounds):
    """Of each ordered pair of nodes, how long the quickest of so many items took."""
    begun = {}
    for number in range(rounds):
        for source, node in overlay.nodes.items():
            made = item(source, number)
            begun[made.event_id] = (source, time.perf_counter())
            await node.publish(STREAM, [made])
            await asyncio.sleep(0.1)
    await until(lambda: all(len(sink.ids) == len(begun) - rounds for sink in overlay.sinks.values()))
    found = {}
    for name, sink in overlay.sinks.items():
        for each, at in sink.times.items():
            source, began = begun[each]
            took_ms = 1000 * (at - began)
            found[source, name] = min(took_ms, found.get((source, name), took_ms))
    return found
