"""Acceptance: nodes come, leave, are killed and fall silent, and the overlay is as good as before.

A dozen nodes and some events; with TRIPLEWIRE_OVERLAY=full 64 nodes, a tenth of which are replaced a minute, for five.
"""

from __future__ import annotations

import asyncio
import itertools
import signal
import time
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field

import pytest
from support.aws_delays import one_way_ms
from support.overlay import STREAM, Overlay, until
from support.relay_readers import Reader
from support.relays import Relays
from support.resilience import Asked, Flow, a_tracker, check_whole, either, links_of, reached, soon

from triplewire.gates.relay.overlays.paths import figures

pytestmark = pytest.mark.slow

NODES = either(12, 64)
LASTS_S = either(6.0, 300.0)
EVERY_S = either(0.0, 600.0 / 64)  # a tenth of 64 a minute
SETTLES_S = either(2.0, 45.0)
GONE_S = (
    2.0  # tracker.gone_s: as long a node may take to come back, when the stream of its instructions has ended
)
HOP_MS = 0.5
DEGREE = 4


def rdp(overlay: Overlay) -> float:
    """The mean delay over links, by the true delays, against that of sending straight to everybody."""
    links = links_of(overlay)
    region = {name: overlay.networks[name].here for name in links}

    def true_ms(a, b):
        return one_way_ms(region[a], region[b])

    names = [*links]
    alive = {name: peers & links.keys() for name, peers in links.items()}
    direct = [true_ms(a, b) for a in names for b in names if a != b]
    return figures(names, alive.__getitem__, true_ms, HOP_MS).mean_ms / (sum(direct) / len(direct))


@dataclass
class Watch:
    """Looks once a second whether the overlay is connected, by what the nodes say and by what the tracker says."""

    overlay: Overlay
    asked: Asked
    born: dict[str, float] = field(default_factory=dict)
    looks: int = 0
    torn: list[str] = field(default_factory=list)

    @asynccontextmanager
    async def running(self):
        task = asyncio.create_task(self._run())
        try:
            yield self
        finally:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task

    async def _run(self):
        while True:
            told = await self.asked.links()
            now = time.monotonic()
            said = links_of(self.overlay)
            # A newcomer is in as soon as it has a link, and has 2 s for that
            said = {
                name: peers for name, peers in said.items() if peers or now - self.born.get(name, 0.0) > 2
            }
            for who, links in (("nodes", said), ("tracker", told)):
                if apart := links.keys() - reached(links):
                    self.torn.append(f"{who}: {sorted(apart)} apart from {len(links)}")
            self.looks += 1
            await asyncio.sleep(1.0)


@dataclass
class Costs:
    """What changes of the overlay cost, by their kind.

    Seconds from when the tracker noticed until all was whole, and how many nodes were instructed.
    """

    seconds: dict[str, list[float]] = field(default_factory=lambda: {"join": [], "leave": [], "kill": []})
    told: dict[str, list[float]] = field(default_factory=lambda: {"join": [], "leave": [], "kill": []})

    def of(self, what: str) -> str:
        """For people."""
        seconds, told = self.seconds[what], self.told[what]
        mean = sum(told) / len(told)
        return f"{what}: whole after {max(seconds):.2f} s at most, {mean:.1f} told, {max(told):.0f} at most"


def is_whole(overlay):
    """All have as many neighbours as they should, all of them alive, and both ends say so."""
    links = links_of(overlay)
    return all(
        len(peers) == DEGREE and all(name in links.get(peer, ()) for peer in peers)
        for name, peers in links.items()
    )


class Churn:
    """Changes one overlay, and counts what that costs."""

    def __init__(self, overlay: Overlay, asked: Asked, watch: Watch) -> None:
        self.costs = Costs()
        self.newcomers: set[str] = set()
        self._overlay = overlay
        self._asked = asked
        self._watch = watch
        self._numbers = itertools.count(1)

    async def replace(self, name: str, *, killed: bool) -> None:
        """One goes, another comes in its region."""
        overlay = self._overlay
        region = overlay.networks[name].here
        async with self._counted("kill" if killed else "leave"):
            if killed:
                await overlay.lose(name)
            else:
                await overlay.nodes.pop(name).close()
        new = f"m{next(self._numbers):03d}"
        async with self._counted("join"):
            self._watch.born[new] = time.monotonic()
            self.newcomers.add(new)
            await overlay.add(new, region=region)

    @asynccontextmanager
    async def _counted(self, what: str):
        overlay = self._overlay
        before = await self._asked.figures()
        members = before["members"] + (1 if what == "join" else -1)
        noticing = asyncio.create_task(self._noticed(members))
        yield
        noticed = await noticing
        await until(lambda: is_whole(overlay), 15, lambda: f"not whole: {overlay.degrees()}")
        self.costs.seconds[what].append(time.monotonic() - noticed)
        after = await self._asked.figures()
        told = after["changes_total"] - before["changes_total"]
        # An exchange of links for better ones is told to four; who joins hears of it anyway
        told -= 4 * (after["improvements_total"] - before["improvements_total"])
        assert after["members"] == members == len(overlay.nodes)
        self.costs.told[what].append(told - (what == "join"))

    async def _noticed(self, members: float) -> float:
        """When the tracker had so many nodes: the last look before it had."""
        looked = time.monotonic()
        while True:
            before, looked = looked, time.monotonic()
            if (await self._asked.figures())["members"] == members:
                return before
            await asyncio.sleep(0.05)


@pytest.mark.timeout(either(120, 900))
async def test_nodes_come_and_go():
    """Nobody misses an item; and few are told something, and soon all is as it was."""
    async with (
        a_tracker() as tracking,
        Overlay(tracking.http, delayed=True) as overlay,
        Asked(tracking.http) as asked,
    ):
        for number in range(NODES):
            await overlay.add(f"n{number:02d}")
        await until(lambda: is_whole(overlay), 60, overlay.degrees)
        await asyncio.sleep(SETTLES_S)
        at_first = rdp(overlay)
        async with (
            Watch(overlay, asked).running() as watch,
            Flow(overlay, "n00", "n01", per_s=either(20.0, 4.0)) as flow,
        ):
            churn = Churn(overlay, asked, watch)
            begun = time.monotonic()
            for number in itertools.count():
                # The one that is there for longest goes next
                victim = next(name for name in overlay.nodes if name not in flow.sent)
                await churn.replace(victim, killed=number % 2 == 0)
                until_s = min((number + 1) * EVERY_S, LASTS_S)
                await asyncio.sleep(max(0.0, begun + until_s - time.monotonic()))
                if time.monotonic() - begun >= LASTS_S and number:  # both kinds, however slow the machine is
                    break
            at_last = rdp(overlay)
            begun = time.monotonic()
            while rdp(overlay) > 1.05 * at_first:
                assert time.monotonic() - begun < SETTLES_S + 15, f"RDP {rdp(overlay)}, was {at_first}"
                await asyncio.sleep(1.0)
            took_s = time.monotonic() - begun
            await flow.stop()
        await flow.all_have(late=churn.newcomers & overlay.nodes.keys(), within_s=30)
        print(
            f"RDP {at_first:.3f}, {at_last:.3f} after {number + 1} were replaced; {took_s:.0f} s later {rdp(overlay):.3f}"
        )
        costs = churn.costs
        print(*map(costs.of, costs.told), f"{watch.looks} looks", sep="\n")
        assert watch.looks > LASTS_S / 2
        assert not watch.torn
        assert max(max(each) for each in costs.seconds.values()) <= 2.0
        assert max(costs.told["join"]) <= 5
        assert max(costs.told["leave"] + costs.told["kill"]) <= 4


async def test_a_node_that_falls_silent_is_noticed():
    """Its connections stay open and it says nothing (SIGSTOP): within ten seconds nobody counts on it any more."""
    async with (
        a_tracker("tracker.improve_s=0") as tracking,
        Overlay(tracking.http, capacity=0) as overlay,
        Relays(overlay) as relays,
        Asked(tracking.http) as asked,
    ):
        await overlay.grow(5)
        name = await relays.start()
        stopped = relays.running[name].process
        async with Reader(f"{tracking.http}/consume/{STREAM}") as reader:
            await until(lambda: sum(name in peers for peers in links_of(overlay).values()) == DEGREE)
            async with Flow(overlay, "n00") as flow:
                await until(lambda: reader.given)
                stopped.send_signal(signal.SIGSTOP)
                begun = time.monotonic()
                try:
                    await until(lambda: not any(name in peers for peers in links_of(overlay).values()))
                    links_s = time.monotonic() - begun
                    await soon(lambda: has_noticed(asked))
                    tracker_s = time.monotonic() - begun
                    await until(lambda: is_whole(overlay))
                    whole_s = time.monotonic() - begun
                finally:
                    stopped.send_signal(signal.SIGCONT)
                await flow.stop()
                await flow.all_have()
                await until(lambda: flow.sent["n00"][-1] in reader.times)
            check_whole(reader.ids, flow.sent, is_late=True)
        print(
            f"noticed by neighbours after {links_s:.1f} s, by the tracker after {tracker_s:.1f} s; whole {whole_s:.1f} s"
        )
        assert max(links_s, tracker_s) <= 10
        assert whole_s <= 12


async def has_noticed(asked):
    """The tracker counts one that fell silent."""
    return (await asked.figures())["gone_total"] == 1
