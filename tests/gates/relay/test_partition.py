"""A network partition that cuts a third of the relays off from the others and from the tracker, and then heals.

The relays are processes in two network namespaces, with HTTP consumers and publishers on both sides. The relays of one
stream cache events for longer than the partition lasts, and those of the other stream do not.
"""

from __future__ import annotations

import asyncio
import time
from contextlib import AsyncExitStack
from dataclasses import dataclass, field

import pytest
from support.relay_clients import RecordingConsumer, SteadyPublisher
from support.resilience import assert_complete
from support.running_relay import RunningRelay
from support.running_tracker import RunningTracker
from support.sites import Site, Sites, require_network_namespaces
from support.waiting import until

CUT_S = 4.0
LONG, SHORT = "news", "traffic"
# Relays by stream and site. Site "b" is cut off, and site "a" has the tracker.
RELAY_COUNTS = {LONG: {"a": 4, "b": 2}, SHORT: {"a": 2, "b": 1}}
OPEN_SETTING = "security.open_to_network=true"
TRACKER_SETTINGS = (
    OPEN_SETTING,
    "tracker.collect_s=0",
    "tracker.heartbeat_s=0.5",
    "tracker.silent_s=2.5",
    "tracker.gone_s=1",
)
RELAY_SETTINGS = (OPEN_SETTING, "relay.ping_s=0.5", "relay.silent_s=2", "relay.dial_s=1")

# The cut must outlast these short timeouts, which a busy machine can overrun without any cut.
pytestmark = pytest.mark.soak


def options(settings):
    return [part for setting in settings for part in ("--set", setting)]


@dataclass
class PartitionSide:
    """The relays, consumers and publisher of one stream at one site."""

    site: Site
    relays: list[RunningRelay] = field(default_factory=list)
    readers: list[RecordingConsumer] = field(default_factory=list)
    poster: SteadyPublisher | None = None


class TwoSiteSetup:
    """A tracker and two streams at two sites.

    Each side has a publisher, a consumer per relay, and a redirected consumer.
    """

    def __init__(self, sites: Sites, stack: AsyncExitStack) -> None:
        self.sites = sites
        self.sides: dict[tuple[str, str], PartitionSide] = {}
        self._stack = stack
        self._tracker = ""

    async def begin(self) -> None:
        site = self.sites["a"]
        tracker = await site.call(
            RunningTracker.start,
            *options((*TRACKER_SETTINGS, f"tracker.host={site.address}", "tracker.port=0")),
        )
        self._stack.push_async_callback(asyncio.to_thread, tracker.stop)
        self._tracker = tracker.http
        counts = [
            (stream, letter)
            for stream, sides in RELAY_COUNTS.items()
            for letter, count in sides.items()
            for _ in range(count)
        ]
        for place in counts:
            self.sides.setdefault(place, PartitionSide(self.sites[place[1]]))
        await asyncio.gather(*(self._start_relay(*place) for place in counts))
        await asyncio.gather(*(self._start_clients(*place) for place in self.sides))

    async def _start_relay(self, stream: str, letter: str) -> None:
        side = self.sides[stream, letter]
        kept = ("relay.kept_s=1", "relay.backfill_s=1") if stream == SHORT else ()
        relay = await side.site.call(
            lambda: RunningRelay.start(
                *(
                    "--tracker",
                    self._tracker,
                    "--host",
                    side.site.address,
                    "--region",
                    letter,
                    *options((*RELAY_SETTINGS, *kept)),
                ),
                streams=(stream,),
            )
        )
        self._stack.push_async_callback(asyncio.to_thread, relay.stop)
        side.relays.append(relay)

    async def _start_clients(self, stream: str, letter: str) -> None:
        side = self.sides[stream, letter]
        sent = RecordingConsumer(f"{self._tracker}/consume/{stream}", region=letter)
        side.readers = [sent, *(RecordingConsumer(f"{relay.streams}/{stream}") for relay in side.relays)]
        side.poster = SteadyPublisher(f"{side.relays[0].streams}/{stream}", f"{stream}.{letter}")
        for each in (*side.readers, side.poster):
            await self._stack.enter_async_context(side.site.within(each))

    def sent(self, stream: str) -> dict[str, list[str]]:
        """Return the IDs of the events published in a stream, by publisher."""
        return self.sides[stream, "a"].poster.sent | self.sides[stream, "b"].poster.sent

    def readers(self, stream: str) -> list[RecordingConsumer]:
        """Return the stream's consumers on both sides."""
        return [*self.sides[stream, "a"].readers, *self.sides[stream, "b"].readers]

    async def all_hear(self, *streams: str, within_s: float = 30.0) -> None:
        """Wait until each consumer has received a new event from both publishers."""
        for stream in streams:
            after = {source: len(ids) for source, ids in self.sent(stream).items()}
            for number, reader in enumerate(self.readers(stream)):
                await until(
                    lambda: all(
                        any(each in reader.times for each in ids[after[source] :])  # noqa: B023
                        for source, ids in self.sent(stream).items()  # noqa: B023
                    ),
                    within_s,
                    f"consumer {number} of {stream} has nothing new: {reader.given[-3:]}",
                )


@dataclass
class PartitionOutcome:
    """The published and received events of each stream, and the times at which the partition began and ended."""

    sent: dict[str, dict[str, list[str]]]
    readers: dict[str, dict[str, list[RecordingConsumer]]]
    cut: float
    healed: float


async def run_partition() -> PartitionOutcome:
    """Publish in two streams before, during and after a partition, and return what the consumers received."""
    with Sites() as sites:
        async with AsyncExitStack() as stack:
            world = TwoSiteSetup(sites, stack)
            await world.begin()
            await world.all_hear(LONG, SHORT)
            sites.cut("b")
            cut = time.monotonic()
            await asyncio.sleep(CUT_S)
            sites.heal("b")
            healed = time.monotonic()
            await world.all_hear(LONG, SHORT)
            await asyncio.gather(*(side.site.run(side.poster.stop()) for side in world.sides.values()))
            for stream in RELAY_COUNTS:
                lasts = [ids[-1] for ids in world.sent(stream).values()]
                for reader in world.readers(stream):
                    await until(lambda: all(last in reader.times for last in lasts))  # noqa: B023
            return PartitionOutcome(
                {stream: world.sent(stream) for stream in RELAY_COUNTS},
                {stream: {letter: world.sides[stream, letter].readers for letter in "ab"} for stream in RELAY_COUNTS},
                cut,
                healed,
            )


@pytest.fixture(scope="module")
def outcome():
    """Run the partition once for all tests of this module."""
    require_network_namespaces()
    return asyncio.run(run_partition())


def test_each_side_receives_only_its_own_events_during_the_partition(outcome):
    """The redirected consumer may have been cut off from its relay, and receive nothing."""
    for stream, sides in outcome.readers.items():
        for letter, readers in sides.items():
            for number, reader in enumerate(readers):
                sources = {
                    each.rpartition("-")[0]
                    for each, when in reader.times.items()
                    if outcome.cut + 0.5 < when < outcome.healed and isinstance(each, str)
                }
                own = {f"{stream}.{letter}"}
                assert sources == own or (not number and not sources), f"consumer {number} of {letter}"


def test_cached_events_reach_all_consumers_after_the_partition(outcome):
    for letter, readers in outcome.readers[LONG].items():
        for number, reader in enumerate(readers):
            who = (
                f"consumer {number} of {letter}, which reconnected {reader.reconnections} times; gaps: "
                f"{reader.reported_gaps}"
            )
            assert_complete(reader.ids, outcome.sent[LONG], is_late=True, who=who)
            assert not reader.gaps
            assert not reader.reported_gaps


def test_events_that_left_the_cache_during_a_partition_are_reported_to_consumers_as_lost(outcome):
    sent = outcome.sent[SHORT]
    for letter, readers in outcome.readers[SHORT].items():
        for reader in readers:
            assert reader.gaps
            assert {gap.missing for gap in reader.reported_gaps} == {*reader.gaps}
            chains = {gap.chain for gap in reader.gaps}
            for source, ids in sent.items():
                # A marker does not name its chain's publisher, so try each chain.
                given = [sequence_numbers(reader.given, ids, chain) for chain in ("", *chains)]
                assert any(numbers == [*range(numbers[0], len(ids) + 1)] for numbers in given), (
                    letter,
                    source,
                )
        # The publisher's own relay has lost nothing.
        own = f"{SHORT}.{letter}"
        came = [each for each in readers[1].ids if each.startswith(f"{own}-")]
        assert_complete(came, {own: sent[own]}, is_late=True)


def sequence_numbers(given, ids, chain):
    """Return the sequence numbers of one publisher's events that were delivered or reported as missing."""
    number_by_id = {each: number for number, each in enumerate(ids, 1)}
    numbers = []
    for each in given:
        if not isinstance(each, str):
            numbers += range(each.first, each.last + 1) if each.chain == chain else ()
        elif each in number_by_id:
            numbers.append(number_by_id[each])
    return numbers
