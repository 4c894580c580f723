"""Cost and delay of an overlay of real nodes that share a few processes. The tests assert the acceptance targets.

Delays between regions come from Table 1 of the Streamr paper and are injected into loopback links. A busy machine adds
delay at each hop, so the fastest of several events per pair is judged, with medians next to it. The run takes about 15
minutes on two processors.
"""

from __future__ import annotations

import os
import statistics
import time
from contextlib import contextmanager

import httpx
import pytest
from support.aws_delays import REGIONS, one_way_ms
from support.benchmarks import BenchmarkTable, quantile
from support.overlay import STREAM
from support.overlay_processes import EVENT_BYTES, EVENTS_PER_S, HostProcesses
from support.running_relay import fetch_metrics
from support.running_tracker import RunningTracker

from triplewire.gates.relay.overlays.paths import find_shortest_routes

DEGREE = 4
HOP_MS = 0.5
AGGREGATOR_BYTES = 54  # the aggregator header that a stream port adds to an event
PROCESSES = os.cpu_count() or 2

pytestmark = pytest.mark.timeout(1200)


@contextmanager
def tracker(*settings):
    """Run a tracker process, and yield its URL."""
    every = ("tracker.collect_s=0", *settings)
    running = RunningTracker.start(*(part for setting in every for part in ("--set", setting)))
    try:
        yield running.http
    finally:
        assert running.stop() == 0


def assign_regions(count):
    """Return node names, distributed evenly over the regions."""
    return {f"n{number:02d}": number % len(REGIONS) for number in range(count)}


def topology(url):
    return httpx.get(f"{url}/topology/{STREAM}").json()["nodes"]


def wait_for_links(url, count, within_s=60.0):
    """Wait until the tracker has `count` nodes, each with all its neighbors."""
    deadline = time.monotonic() + within_s
    while True:
        nodes = topology(url)
        if len(nodes) == count and all(len(node["neighbours"]) == DEGREE for node in nodes.values()):
            return
        assert time.monotonic() < deadline, {name: [*node["neighbours"]] for name, node in nodes.items()}
        time.sleep(0.5)


def difference(after, before):
    return {name: value - before[name] for name, value in after.items()}


def wait_for_deliveries(hosts, items, consumers, within_s=60.0):
    """Wait until every consumer of every relay has received `items` events, each once."""
    deadline = time.monotonic() + within_s
    while True:
        results = hosts.merged("consumed")
        if all(len(each) == consumers and min(each) == (items, items) == max(each) for each in results.values()):
            return
        assert time.monotonic() < deadline, {name: (min(each), max(each)) for name, each in results.items()}
        time.sleep(0.2)


# Traffic of the publisher's node


class NodesWithoutConsumers:
    """Overlay of nodes without consumers, one of which publishes."""

    def __init__(self, hosts, url, count):
        regions = assign_regions(count + 1)
        hosts.grow(url, [*regions], regions)
        hosts.linked()
        self.others = [*regions][1:]
        self._hosts = hosts
        hosts.ask(0, "ready", "n00")
        self.counts = dict.fromkeys(self.others, 0) | {"n00": 0}
        self.publish(1, 0.0)

    def publish(self, count, pause_s):
        for _ in range(count):
            self._hosts.ask(0, "publish", "n00", EVENT_BYTES + AGGREGATOR_BYTES)
            time.sleep(pause_s)
        self.counts = {name: had + count * (name != "n00") for name, had in self.counts.items()}
        self._hosts.have(self.counts)

    def figures(self):
        names = {"data_out": "data", "data_out_bytes": "data_bytes", "control_out": "control"}
        names |= {"control_out_bytes": "control_bytes", "parcels": "parcels"}
        return {
            node: {name: counted[of] for of, name in names.items()}
            for node, counted in self._hosts.merged("counted").items()
        }

    def check(self):
        received = self._hosts.merged("received")
        assert all(len(set(ids)) == len(ids) for ids in received.values())


class RelaysWithConsumers:
    """Overlay of relays with consumers, and one relay that only receives the published events."""

    def __init__(self, hosts, url, count, consumers):
        names = [f"n{number:02d}" for number in range(count + 1)]
        for at, name in enumerate(names):
            hosts.ask(at % len(hosts), "add_relay", url, name)
        self.others = names[1:]
        self._hosts = hosts
        self._each = consumers
        self._published = 0
        urls = {name: at for group in hosts.all("streams") for name, at in group.items()}
        for number, name in enumerate(self.others):
            # Consumers run in a different process than their relay.
            hosts.ask(number % len(hosts), "consume", name, urls[name], consumers)
        self.publish(1, 0.0)
        wait_for_links(url, count + 1)

    def publish(self, count, pause_s):
        self._hosts.ask(0, "post", "n00", count, pause_s)
        self._published += count
        wait_for_deliveries(self._hosts, self._published, self._each)

    def figures(self):
        names = {"data_sent_total": "data", "data_sent_bytes_total": "data_bytes"}
        names |= {"control_sent_total": "control", "control_sent_bytes_total": "control_bytes"}
        names |= {"parcels_total": "parcels"}
        return {
            node: {name: reported[of] for of, name in names.items()}
            for node, reported in self._hosts.merged("figures").items()
        }

    def check(self):
        """Do nothing: `publish` has checked that each event arrived once."""


def test_bytes_that_a_publishing_node_sends_per_event_do_not_grow_with_the_number_of_relays():
    table = BenchmarkTable(
        "What an item costs the publisher's node, which has no consumers itself",
        *(
            "relays",
            "consumers each",
            "copies",
            "data bytes/item",
            "control messages/item",
            "control bytes/item",
        ),
        "most copies/item of another",
    )
    results = []
    for relays, consumers in ((4, 0), (16, 0), (64, 0), (4, 500), (16, 500), (64, 60)):
        with tracker("tracker.improve_s=0") as url, HostProcesses(PROCESSES) as hosts:
            group = (
                RelaysWithConsumers(hosts, url, relays, consumers)
                if consumers
                else NodesWithoutConsumers(hosts, url, relays)
            )
            time.sleep(2)  # let the control traffic of the start end
            before = group.figures()
            count = 30
            group.publish(count, 0.05 if relays * consumers < 1000 else 0.3)
            spent = {name: difference(after, before[name]) for name, after in group.figures().items()}
            group.check()
            own = spent["n00"]
            most = max(spent[name]["data"] / spent[name]["parcels"] for name in group.others)
            results.append((own["data"] / count, own["data_bytes"] / count, own["control"] / count, most))
            table.add(relays, consumers, *results[-1][:3], own["control_bytes"] / count, most)
    table.print()
    least, most = (pick(sent for _, sent, _, _ in results) for pick in (min, max))
    assert most <= 1.01 * least
    assert max(copies for copies, *_ in results) <= DEGREE
    assert max(of_others for *_, of_others in results) <= DEGREE - 1


# Delays


def wait_until_stable(url, quiet_s=20.0, most_s=420.0):
    """Wait until the tracker stops changing links, and return the seconds until its last change."""
    started_at = changed = time.monotonic()
    changes = None
    while (now := time.monotonic()) - changed < quiet_s and now - started_at < most_s:
        reported = fetch_metrics(f"{url}/metrics")["triplewire_tracker_changes_total"]
        if reported != changes:
            changes, changed = reported, now
        time.sleep(1)
    return changed - started_at


def measure_delays_ms(hosts, names, rounds, pause_s):
    """Return the measured event delays for each ordered pair of nodes."""
    results = {(a, b): [] for a in names for b in names if a != b}
    of_host = {name: host for host, group in enumerate(hosts.all("neighbours")) for name in group}
    for name in names:
        hosts.ask(of_host[name], "ready", name)
    for number in range(rounds):
        sent = {}
        for name in names:
            event_id, at = hosts.ask(of_host[name], "publish", name)
            sent[event_id] = (name, at)
            time.sleep(pause_s)
        hosts.have(dict.fromkeys(names, (number + 1) * (len(names) - 1)))
        for target, times in hosts.merged("times", *sent).items():
            for event_id, at in times.items():
                source, started_at = sent[event_id]
                results[source, target].append(1000 * (at - started_at))
    assert {len(delays) for delays in results.values()} == {rounds}
    return results


def reported_delays_ms(url, names):
    """Return the delay that /latency reports for each ordered pair of nodes."""
    results = {}
    for name in names:
        reported = httpx.get(f"{url}/latency", params={"stream": STREAM, "from": name}, timeout=30).json()
        results |= {(name, target): delay for target, delay in reported["delay_ms"].items() if target != name}
    return results


@pytest.mark.parametrize(("count", "rounds", "most_rdp"), [(16, 6, 1.2), (64, 4, 1.12)])
def test_relayed_event_delays_are_close_to_direct_delays_and_to_the_tracker_estimate(count, rounds, most_rdp):
    regions = assign_regions(count)
    with tracker() as url, HostProcesses(PROCESSES) as hosts:
        hosts.grow(url, [*regions], regions, delayed=True)
        hosts.linked()
        first = httpx.get(f"{url}/latency", params={"stream": STREAM}).json()["mean_ms"]
        took_s = wait_until_stable(url)
        time.sleep(8)  # let /latency catch up with the final links
        links = hosts.linked()
        reported, summary = (
            reported_delays_ms(url, regions),
            httpx.get(f"{url}/latency", params={"stream": STREAM}).json(),
        )
        results = measure_delays_ms(hosts, [*regions], rounds, 0.3)
        unchanged_links = sum(len(set(links[name]) & set(peers)) for name, peers in hosts.linked().items())

    direct = {(a, b): one_way_ms(regions[a], regions[b]) for a, b in results}
    model = {}
    for name in regions:
        paths = find_shortest_routes(links.__getitem__, lambda a, b: one_way_ms(regions[a], regions[b]), name, HOP_MS)
        model |= {(name, target): path.delay_ms for target, path in paths.items() if target != name}
    medians = {pair: statistics.median(delays) for pair, delays in results.items()}
    least = {pair: min(delays) for pair, delays in results.items()}
    every = [delay for delays in results.values() for delay in delays]

    table = BenchmarkTable(f"Delays of {count} nodes in ms", "what", "mean", "p50", "p99", "RDP", "p99 : unicast")
    unicast = statistics.fmean(direct.values())
    rows = {
        "unicast (Table 1)": [*direct.values()],
        f"fastest ways over these links, {HOP_MS} ms a hop": [*model.values()],
        "reported by /latency, all single routes": [*reported.values()],
        f"measured, the quickest of {rounds} items a pair": [*least.values()],
        f"measured, medians of {rounds} items a pair": [*medians.values()],
        f"measured, all {len(every):,}": every,
    }
    for what, group in rows.items():
        mean, p99 = statistics.fmean(group), quantile(group, 0.99)
        table.add(what, mean, quantile(group, 0.5), p99, mean / unicast, p99 / quantile(direct.values(), 0.99))
    table.add("reported by /latency, figures", summary["mean_ms"], summary["p50_ms"], summary["p99_ms"], "", "")
    table.print()
    mean, mean_reported = statistics.fmean(least.values()), statistics.fmean(reported.values())
    off = [abs(reported[pair] - delay) / delay for pair, delay in least.items() if delay > 5]
    over = [reported[pair] - delay for pair, delay in medians.items()]
    print(
        f"linked at first with a mean of {first:.1f}; at rest after {took_s:.0f} s;"
        f" {unchanged_links / (DEGREE * count):.1%} of the links were there to the end;"
        f" reported : fastest {mean_reported / mean:.4f}, single routes off by {quantile(off, 0.5):.1%} (median),"
        f" {quantile(off, 0.95):.1%} (p95), reported above the median by at most {max(over):.2f} ms"
    )
    assert mean / unicast <= most_rdp
    assert quantile(least.values(), 0.99) <= 1.15 * quantile(direct.values(), 0.99)
    assert abs(mean_reported - mean) <= 0.05 * mean
    assert mean_reported <= 1.01 * statistics.fmean(medians.values())
    assert quantile(off, 0.5) <= 0.05


def test_forwarding_through_a_relay_adds_a_median_of_at_most_half_a_millisecond():
    regions = dict.fromkeys(("a", "b", "c"), 0)
    with tracker() as url, HostProcesses(3) as hosts:
        hosts.grow(url, [*regions], regions)
        hosts.linked()
        hosts.ask(0, "silence", "a", "c")
        hosts.ask(0, "ready", "a")
        table = BenchmarkTable("Forwarding in ms, no injected delay", "items/s", "items", "p5", "p50", "p95", "p99")
        for per_s in (20, 200):
            published = hosts.ask(0, "flow", "a", per_s, 10)
            hosts.have({"a": 0, "b": hosts.ask(1, "counts")["b"], "c": hosts.ask(1, "counts")["b"]})
            times = hosts.merged("times", *published)
            assert times["b"].keys() == times["c"].keys() == published.keys()
            late = [1000 * (times["c"][each] - times["b"][each]) for each in published]
            p50 = quantile(late, 0.5)
            table.add(per_s, len(late), quantile(late, 0.05), p50, quantile(late, 0.95), quantile(late, 0.99))
        wants = sum(counted["wants"] for counted in hosts.merged("counted").values())
        table.print()
    assert wants == 0
    assert p50 <= 0.5


# Many small events


def test_relaying_small_events_adds_at_most_80_bytes_each_and_1_percent_control_messages():
    """The rate and size are those of Helsinki's public transport feed."""
    seconds, regions = 25, assign_regions(16)
    with tracker() as url, HostProcesses(PROCESSES) as hosts:
        hosts.grow(url, [*regions], regions)
        hosts.linked()
        hosts.ask(0, "ready", "n00")
        hosts.ask(0, "flow", "n00", EVENTS_PER_S, 1)
        wait_until_stable(url, 5, 60)
        hosts.ask(0, "flow", "n00", EVENTS_PER_S, 1)
        before, cpu_before = hosts.merged("counted"), hosts.all("cpu_s")
        wire_before = hosts.ask(0, "sent_bytes", "n00")
        started_at = time.perf_counter()
        published = hosts.ask(0, "flow", "n00", EVENTS_PER_S, seconds)
        took_s = time.perf_counter() - started_at
        wire = hosts.ask(0, "sent_bytes", "n00") - wire_before
        after, cpu = hosts.merged("counted"), hosts.all("cpu_s")
        total = hosts.ask(0, "counted")["n00"]["published_items"]
        hosts.have({name: total * (name != "n00") for name in regions})
        received = hosts.merged("received")
        times = hosts.merged("times", *published)
    ids = [*published]
    assert all(group[-len(ids) :] == ids for name, group in received.items() if name != "n00")
    assert all(len(set(group)) == len(group) for group in received.values())

    spent = {name: difference(counted, before[name]) for name, counted in after.items()}
    sent = spent["n00"]
    copies = sent["data_out"] / sent["published"]
    over = sent["data_out_bytes"] / copies / sent["published_items"] - EVENT_BYTES
    control = {name: group["control_out"] / group["data_out"] for name, group in spent.items()}
    pings = 2 * DEGREE * took_s / 2.0  # a ping and a pong per `ping_s`
    late = [1000 * (at[each] - published[each]) for name, at in times.items() if name != "n00" for each in ids]
    table = BenchmarkTable(f"{EVENTS_PER_S} items/s of {EVENT_BYTES} bytes through 16 relays, {seconds} s", "what", "")
    table.add("items published a second", len(ids) / took_s)
    table.add("items a parcel", sent["published_items"] / sent["published"])
    table.add("header and signature, bytes an item and copy", over)
    table.add("the same on the wire, with frames and pings", wire / copies / sent["published_items"] - EVENT_BYTES)
    table.add("control messages : parcels sent, the worst relay", max(control.values()))
    table.add(
        "the same with pings and pongs",
        max(control.values()) + pings / min(s["data_out"] for s in spent.values()),
    )
    table.add("processor, all 16 together, cores", sum(b - a for a, b in zip(cpu_before, cpu, strict=True)) / took_s)
    table.add("from publish to sink, p50 ms", quantile(late, 0.5))
    table.add("p99 ms", quantile(late, 0.99))
    table.print()
    assert over <= 80
    assert max(control.values()) <= 0.01


@pytest.mark.parametrize(("per_s", "batch_s"), [(EVENTS_PER_S, 0.005), (5_000, 0.005), (EVENTS_PER_S, 0.0)])
def test_one_relay_forwards_at_least_5000_events_per_cpu_second_when_they_are_batched(per_s, batch_s):
    """The relay has its own process. With `batch_s` 0, each event is signed separately."""
    seconds = 10
    regions = dict.fromkeys(("a", "b", "c", "d", "e"), 0)
    with tracker() as url, HostProcesses(3) as hosts:
        for host, name in ((0, "a"), (1, "b"), (2, "c"), (2, "d"), (2, "e")):
            hosts.ask(host, "add", url, name, regions, batch_s=batch_s)
        hosts.linked()
        hosts.ask(0, "ready", "a")
        hosts.ask(0, "flow", "a", per_s, 1)
        before, started_at, busy = hosts.ask(1, "counted")["b"], time.perf_counter(), hosts.ask(1, "cpu_s")
        hosts.ask(0, "flow", "a", per_s, seconds)
        total = hosts.ask(0, "counted")["a"]["published_items"]
        hosts.have({name: total * (name != "a") for name in regions})
        took_s = time.perf_counter() - started_at
        spent = difference(hosts.ask(1, "counted")["b"], before)
        busy = hosts.ask(1, "cpu_s") - busy
    table = BenchmarkTable(f"One relay, {per_s:,} items/s of {EVENT_BYTES} bytes, batch_s {batch_s:g}", "what", "")
    table.add("items a second", spent["items"] / took_s)
    table.add("items a parcel", spent["items"] / spent["parcels"])
    table.add("copies that came, an item", 1 + spent["duplicate_items"] / spent["items"])
    table.add("copies passed on, a parcel", spent["data_out"] / spent["parcels"])
    table.add("dropped or requested again", spent["dropped"] + spent["wants"])
    table.add("us of processor an item", 1e6 * busy / spent["items"])
    table.add("us of processor a parcel", 1e6 * busy / spent["parcels"])
    table.add("items a second of processor", spent["items"] / busy)
    table.print()
    assert per_s < 5_000 or spent["items"] / busy >= 5_000


# Bandwidth


def test_relay_with_four_neighbors_receives_about_two_duplicates_of_each_event():
    count, each = 16, 20
    with tracker("tracker.improve_s=0") as url, HostProcesses(PROCESSES) as hosts:
        names = [f"n{number:02d}" for number in range(count)]
        for at, name in enumerate(names):
            hosts.ask(at % len(hosts), "add_relay", url, name)
        urls = hosts.merged("streams")
        for at, name in enumerate(names):
            hosts.ask(at % len(hosts), "consume", name, urls[name], 1)
        wait_for_links(url, count)
        for at, name in enumerate(names):
            hosts.ask(at % len(hosts), "post", name, 1)
        time.sleep(1)
        before = hosts.merged("figures")
        for at, name in enumerate(names):
            hosts.ask(at % len(hosts), "post", name, each, 0.02)
        wait_for_deliveries(hosts, count * (each + 1), 1)
        after = hosts.merged("figures")
    published = count * each
    duplicates = {
        name: (after[name]["duplicates_total"] - before[name]["duplicates_total"]) / published for name in names
    }
    mean, expected = statistics.fmean(duplicates.values()), DEGREE - 2 + 2 / count
    table = BenchmarkTable(f"Duplicates an item and relay, {count} relays", "what", "")
    table.add("as the degree says", expected)
    table.add("mean", mean)
    table.add("the least of a relay", min(duplicates.values()))
    table.add("the most of a relay", max(duplicates.values()))
    table.print()
    assert abs(mean - expected) <= 0.1
