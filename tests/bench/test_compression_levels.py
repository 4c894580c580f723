"""Savings and CPU cost of stream compression by zlib level, batch window and event rate.

Microblog posts of about 880 bytes, as in Ztreamy's paper, arrive as a Poisson process and are batched through the
shared compressor. Each batch is compressed once, so the cost per consumer is that time divided by their number. No
sockets are involved; see `test_stream_fanout.py` for those.

The plot is written to build/bench/compression.png and .svg. TRIPLEWIRE_ITEMS sets the number of events.
"""

from __future__ import annotations

import importlib.util
import os
import random
import time
import zlib
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, Self

from support.benchmarks import BenchmarkTable

from triplewire.broker.wire.items import Item, encode_event
from triplewire.gates.stream.fanout.deflate import SharedCompressorPool, compress_self_contained_blocks

if TYPE_CHECKING:
    from collections.abc import Iterator

ITEMS = int(os.environ.get("TRIPLEWIRE_ITEMS", "400"))  # as many as in the paper
ROUNDS = 3
LEVELS = range(1, 10)
WINDOWS_S = [0.0, 0.1, 0.5, 1.0]
RATES = [4, 40]  # items a second
CONSUMERS = [1_000, 40_000]
PLOT_PATH = Path(__file__).parents[2] / "build" / "bench" / "compression.png"

TEXT = (
    "traffic light rain city delay river level noise air quality station update road closed market event music today "
    "evening bridge signal network release version semantic web stream query graph coffee train weather cloud storm "
    "meeting talk slides video journal draft review thanks sensor street open data planet morning north south"
)
WORDS = TEXT.split()
PLACES = [("52.392", "4.899"), ("40.332", "-3.765"), ("13.018", "77.568"), ("48.857", "2.352")]
POST = """@prefix dc: <http://purl.org/dc/elements/1.1/> .
@prefix foaf: <http://xmlns.com/foaf/0.1/> .
@prefix geo: <http://www.w3.org/2003/01/geo/wgs84_pos#> .
@prefix post: <http://example.org/microblog/ns#> .

<http://example.org/notice/{notice}> dc:creator <http://example.org/user/{user}> ;
    dc:date "2026-10-{day:02}T{hour:02}:{minute:02}:{second:02}Z" ;
    post:content "{text} http://example.org/{short:06x}" ;
    post:conversation <http://example.org/conversation/{conversation}> ;
    post:location [ a geo:Place ; geo:lat "{there[0]}" ; geo:long "{there[1]}" ] .
<http://example.org/user/{user}> foaf:name "{first} {last}" ;
    foaf:based_near [ a geo:Place ; geo:lat "{home[0]}" ; geo:long "{home[1]}" ] .
"""


class FakeMembers(list[None]):
    """Stand-in for the members of a compression group."""

    def take_uncommitted_writes(self, others: Self) -> None:
        """Move the members of another group into this one."""
        self.extend(others)
        others.clear()


class Measurement(NamedTuple):
    """Compression ratio and CPU time for one setting."""

    level: int
    window_s: float
    rate: int
    share: float  # compressed size over plain size
    item_us: float  # of one thread's time


def items(rng: random.Random) -> Iterator[bytes]:
    """Generate encoded events."""
    for number in range(ITEMS):
        body = POST.format(
            notice=rng.randrange(97_000_000, 98_000_000),
            user=rng.randrange(300_000),
            conversation=rng.randrange(96_000_000, 97_000_000),
            text=" ".join(rng.choices(WORDS, k=rng.randrange(14, 50))),
            short=rng.randrange(2**24),
            day=rng.randrange(1, 29),
            hour=rng.randrange(24),
            minute=rng.randrange(60),
            second=rng.randrange(60),
            there=rng.choice(PLACES),
            home=rng.choice(PLACES),
            first=rng.choice(WORDS).title(),
            last=rng.choice(WORDS).title(),
        )
        yield encode_event(
            Item(
                f"{rng.randbytes(16).hex()}",
                "b6ad6cbc-2a1e-4a1e-8a0c-5b0a40b5a3a1",
                "text/turtle",
                body.encode(),
                aggregator_ids=("0a2d9c61-8b0e-4f0e-9d6e-3f3e2b1a0c9d",),
                timestamp=f"2026-10-01T00:{number // 60 % 60:02}:{number % 60:02}.000+00:00",
            )
        )


def form_batches(plain: list[bytes], window_s: float, rate: int) -> list[bytes]:
    """Group events into batches. The first event of a batch opens the window."""
    rng = random.Random(rate)
    results: list[list[bytes]] = []
    now = window_end = 0.0
    for item in plain:
        now += rng.expovariate(rate)
        if now >= window_end or not window_s:
            results.append([])
            window_end = now + window_s
        results[-1].append(item)
    return [b"".join(batch) for batch in results]


def compress_batches(plain: list[bytes], level: int) -> tuple[list[bytes], float]:
    """Return the compressed blocks, and the shortest compression time of several rounds."""
    durations = []
    for _ in range(ROUNDS):
        groups: SharedCompressorPool[FakeMembers] = SharedCompressorPool(level, FakeMembers)
        groups.choose_set_for_new_consumer().append(None)
        started_at = time.thread_time()
        blocks = [groups.compress(batch)[0][1] for batch in plain]
        durations.append(time.thread_time() - started_at)
    return blocks, min(durations)


def measure(plain: list[bytes], level: int, window_s: float, rate: int) -> Measurement:
    """Measure one setting, and assert that the blocks decompress correctly."""
    leaving = form_batches(plain, window_s, rate)
    blocks, seconds = compress_batches(leaving, level)
    reader = zlib.decompressobj(-zlib.MAX_WBITS)
    assert [reader.decompress(block) for block in blocks] == leaving
    size = sum(map(len, blocks))
    return Measurement(level, window_s, rate, size / sum(map(len, plain)), seconds / len(plain) * 1e6)


def draw(results: list[Measurement]) -> str:
    """Plot size against CPU time with a line for each window, and return a status line."""
    if importlib.util.find_spec("matplotlib") is None:
        return "nothing is drawn: matplotlib is not installed (pip install --group bench)"
    import matplotlib as mpl

    mpl.use("Agg")
    import matplotlib.pyplot as plt

    figure, panels = plt.subplots(1, len(RATES), figsize=(11, 4.5), sharey=True)
    for panel, rate in zip(panels, RATES, strict=True):
        for window_s in WINDOWS_S:
            line = [each for each in results if (each.rate, each.window_s) == (rate, window_s)]
            panel.plot(
                [each.item_us for each in line],
                [each.share * 100 for each in line],
                marker="o",
                label=f"{window_s:g} s" if window_s else "none",
            )
            for each in line:
                panel.annotate(str(each.level), (each.item_us, each.share * 100), fontsize=7)
        panel.set(title=f"{rate} items/s", xlabel="CPU per event (us)", ylim=(0, None))
        panel.grid(alpha=0.3)
    panels[0].set_ylabel("bytes left (%)")
    panels[-1].legend(title="window")
    figure.suptitle("Shared compression by zlib's level (the numbers)")
    figure.tight_layout()
    PLOT_PATH.parent.mkdir(parents=True, exist_ok=True)
    for kind in (".png", ".svg"):
        figure.savefig(PLOT_PATH.with_suffix(kind), dpi=120)
    plt.close(figure)
    return f"drawn: {PLOT_PATH} and .svg"


def test_higher_levels_longer_windows_and_shared_history_compress_better() -> None:
    plain = list(items(random.Random(6)))
    mean = sum(map(len, plain)) / len(plain)
    consumers = [f"ns/delivery at {count:,}" for count in CONSUMERS]
    table = BenchmarkTable(
        f"{ITEMS} items of {mean:.0f} bytes",
        "level",
        "window s",
        "items/s",
        "bytes left %",
        "us/item",
        *consumers,
    )
    settings = [(level, window_s, rate) for rate in RATES for window_s in WINDOWS_S for level in LEVELS]
    results = [measure(plain, *setting) for setting in settings]
    for each in results:
        costs = [each.item_us * 1000 / count for count in CONSUMERS]
        table.add(each.level, each.window_s, each.rate, each.share * 100, each.item_us, *costs)
    table.print()
    print(draw(results))
    share = {(each.level, each.window_s, each.rate): each.share for each in results}
    unshared_share = sum(len(compress_self_contained_blocks(item, 6)) for item in plain) / sum(map(len, plain))
    print(f"each item on its own, level 6: {unshared_share * 100:.1f} %")
    for rate in RATES:
        for window_s in WINDOWS_S:
            assert share[9, window_s, rate] <= share[6, window_s, rate] <= share[1, window_s, rate] < unshared_share
        for level in LEVELS:
            assert share[level, 1.0, rate] <= share[level, 0.0, rate]
