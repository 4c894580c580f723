"""CPU cost of the /metrics meters per update, compared with meters that do nothing.

Updates go from the scheduler to a send queue in one process, so the network does not hide the cost. Short runs
alternate on one scheduler. The last row compares identical runs, which shows the noise.
"""

from __future__ import annotations

import asyncio
import gc
import statistics
import sys
import time
from contextlib import contextmanager, nullcontext
from functools import partial
from types import SimpleNamespace

import pytest
from support.benchmarks import BenchmarkTable
from support.scheduling import Inbox
from support.stores import embedded

from triplewire.broker.config import LimitsConfig, SchedulerConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.model import Query, SubscribeRequest, Update
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.metrics import Counter, Histogram
from triplewire.spu.analysis.analysis import analyze_query

RUNS = 800
UPDATES = 20
WARM_UP = 5
VALUES = Query("SELECT * { ?sensor <http://example.org/value> ?value }")


class NoOpMeter:
    """A meter that does nothing."""

    def inc(self, amount=1):
        """Do nothing."""

    def observe(self, value):
        """Do nothing."""


NO_OP_METERS = SimpleNamespace(
    seconds=lambda *_: NoOpMeter(),
    **{name: NoOpMeter() for name, each in vars(metrics).items() if isinstance(each, Counter | Histogram)},
)


@contextmanager
def meters_disabled(subject):
    """Disable the meters of a scheduler and its core.

    Classes are not patched, as that would slow them down afterwards.
    """
    with pytest.MonkeyPatch.context() as patch:
        for name, module in sys.modules.items():
            if name.startswith("triplewire.broker.engine.") and getattr(module, "metrics", None) is metrics:
                patch.setattr(module, "metrics", NO_OP_METERS)
        for owner in (subject._write_queue, subject._write_queue.core_thread):
            for name, value in vars(owner).items():
                if isinstance(value, Histogram):
                    patch.setattr(owner, name, NoOpMeter())
        yield


def one_value(number):
    """Build the smallest update that causes a notification."""
    return Update(f"INSERT DATA {{ <http://example.org/kitchen> <http://example.org/value> {number} }}")


def replaced(number):
    """Build an update that replaces a sensor's value."""
    subject = f"<http://example.org/sensor/{number % 7}> <http://example.org/value>"
    return Update(
        f"DELETE {{ {subject} ?old }} INSERT {{ {subject} {number} }} WHERE {{ OPTIONAL {{ {subject} ?old }} }}"
    )


async def build_scheduler():
    """Return a scheduler with one subscriber, and that subscriber's send queue."""
    limits = LimitsConfig()
    store = embedded(limits=limits)
    analyze = partial(analyze_query, base_iri="http://localhost/")
    subject = Scheduler(
        Core(store, SubscriptionRegistry(limits, analyze_query=analyze)), store, SchedulerConfig(), limits
    )
    inbox = Inbox()
    await subject.submit(SubscribeRequest(VALUES, subject.add_subscriber(inbox)))
    return subject, inbox


async def time_updates(subject, updates):
    """Return the CPU nanoseconds of each update, except the first few after the meters were switched."""
    durations = []
    for update in updates:
        started_at = time.process_time_ns()
        await subject.submit(update)
        durations.append(time.process_time_ns() - started_at)
    return durations[WARM_UP:]


async def compare_runs(update, first, second):
    """Return the median nanoseconds per update under each of two context managers."""
    subject, inbox = await build_scheduler()
    times = [], []
    gc.collect()
    gc.freeze()
    for turn in range(RUNS):
        updates = [update(turn * UPDATES + number) for number in range(UPDATES)]
        with (second if turn % 2 else first)(subject):
            times[turn % 2].extend(await time_updates(subject, updates))
    assert len(inbox.messages) == 1 + RUNS * UPDATES
    await subject.close()
    return [statistics.median(each) for each in times]


def test_reports_cpu_time_that_collecting_metrics_adds_to_an_update():
    table = BenchmarkTable(
        "The cost of the meters, processor time of one update",
        "update",
        "with (us)",
        "without (us)",
        "ns",
        "ratio",
    )
    for name, update, kinds in (
        ("one value", one_value, (nullcontext, meters_disabled)),
        ("replaced", replaced, (nullcontext, meters_disabled)),
        ("one value, none with", one_value, (meters_disabled, meters_disabled)),
    ):
        with_ns, without_ns = asyncio.run(compare_runs(update, *kinds))
        table.add(
            name,
            with_ns / 1000,
            without_ns / 1000,
            round(with_ns - without_ns),
            f"{with_ns / without_ns:.4f}",
        )
    table.print()


async def test_update_leaves_metric_counters_unchanged_while_the_benchmark_disables_them():
    subject, _ = await build_scheduler()
    before = metrics.QUADS_INSERTED.value, metrics.ADDED_ROWS_NOTIFIED.value
    with meters_disabled(subject):
        await subject.submit(one_value(1))
    assert (metrics.QUADS_INSERTED.value, metrics.ADDED_ROWS_NOTIFIED.value) == before
    await subject.submit(one_value(2))
    assert (metrics.QUADS_INSERTED.value, metrics.ADDED_ROWS_NOTIFIED.value) == (before[0] + 1, before[1] + 1)
    await subject.close()
