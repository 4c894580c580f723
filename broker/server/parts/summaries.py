"""The part for `[summaries.NAME]`: CONSTRUCT queries whose results the writer stores in graphs, at intervals.

The writer has one job for each summary. A start, a reload and a takeover also give it a job for each stored graph that
has lost its summary, so that no outdated triples remain, whenever and at whichever broker the section was removed.
The names of the summaries are persisted for that, because clients can also write graphs with such names.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from functools import partial
from typing import NamedTuple

from triplewire.broker.automation.confirmed_ages import AgesInFile, AgesInKafka, ConfirmedAges
from triplewire.broker.automation.summaries import GRAPH_PREFIX, SummaryJob
from triplewire.broker.config import Config, SummaryConfig
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.model.lifecycle import Change, Reason, Status
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.telemetry.section_totals import SectionTotals, describe_troubles

from .part import Part, PartContext, Transition
from .section_digests import SectionDigests
from .summary_checks import check_alarms_of_summaries, check_summary

_NAMES_KEY = "summaries"
_REMOVED = SummaryConfig()


class _RunningJob(NamedTuple):
    job: SummaryJob
    task: asyncio.Task[None]


class SummariesPart(Part[dict[str, SummaryConfig]]):
    """The owner of the summaries' jobs, which exist only while this broker is the writer."""

    config_fields = components = ("summaries",)
    metrics = (
        ("summaries.runs", "summary_runs_total", "Successful runs of summaries"),
        ("summaries.failures", "summary_failures_total", "Failed runs of summaries"),
        ("summaries.triples", "summary_triples", "Triples in the last results of the summaries"),
    )

    def __init__(self, context: PartContext) -> None:
        super().__init__(context)
        self._sections: dict[str, SummaryConfig] = {}  # with `_REMOVED` for a graph that has yet to be dropped
        self._jobs: dict[str, _RunningJob] = {}
        self._totals = SectionTotals(counters=("runs", "failures"), gauges=("triples",))
        self._confirmed: ConfirmedAges = AgesInFile(context.config.store.data)
        self._inputs_caught_up = asyncio.Event()
        self._is_running = False

    @staticmethod
    def check(config: Config, problems: ProblemCollector, digests: SectionDigests) -> dict[str, SummaryConfig]:
        """Check the queries of the enabled summaries against the histories."""
        sections = {name: section for name, section in config.summaries.items() if section.is_enabled}
        for name, section in sections.items():
            with problems.collect():
                check_summary(name, config)
                digests.add(f"summaries.{name}", section, sparql=[section.query])
        check_alarms_of_summaries(config, problems)
        return sections

    async def plan(self, sections: dict[str, SummaryConfig], transition: Transition) -> Change | None:
        """Plan the change. Dropping a graph needs no confirmation, because its summary can compute it again."""
        if transition.reason is Reason.START and (cluster := self.context.replication.cluster) is not None:
            self._confirmed = AgesInKafka(cluster.shared_state)
        store = self.context.engine.embedded_store
        if store is None or not self.context.replication.writer_role.is_writer:
            return None  # a takeover plans again
        known_names = self._confirmed.get(_NAMES_KEY) or []
        if not (sections or self._sections or known_names):
            return None
        stored_names = [name for name in await asyncio.to_thread(_list_stored_summaries, store) if name in known_names]
        # A running summary may be about to write its graph for the first time.
        earlier_names = [*self._sections, *stored_names]
        planned = dict.fromkeys(earlier_names, _REMOVED) | sections
        save_names = partial(self._confirmed.save, {_NAMES_KEY: sorted(planned)})
        return _SummariesChange(save_names, partial(self._adopt, planned, transition.changes.unchanged))

    def _adopt(self, sections: dict[str, SummaryConfig], unchanged: Collection[str]) -> None:
        self._sections = sections
        if self._is_running:
            for name in sections:
                if f"summaries.{name}" not in unchanged:
                    self._start_job(name)

    def _start_job(self, name: str) -> None:
        if name in self._jobs:
            # A write that the old job has already queued is applied before any write of the new job.
            self._jobs[name].task.cancel()
        context = self.context
        job = SummaryJob(name, self._sections[name], context.engine.scheduler, context.config.limits.body_bytes)
        task = context.supervisor.start(f"summaries.{name}", partial(self._run_job, name, job))
        self._jobs[name] = _RunningJob(job, task)
        self._totals.add(name, job.report)

    async def _run_job(self, name: str, job: SummaryJob) -> None:
        if self._sections[name].is_enabled:
            await self._inputs_caught_up.wait()
        await job.run()
        # Only the job of a removed summary ends.
        del self._sections[name], self._jobs[name]
        self._totals.remove(name)

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run the jobs. A follower has none, and gets the graphs from its leader."""
        self._is_running = True
        self._inputs_caught_up.clear()
        try:
            for name in self._sections:
                self._start_job(name)
            yield
        finally:
            await self.end_updates()

    async def start_after_catch_up(self) -> None:
        """Let the summaries run, and wait for the first run of each."""
        self._inputs_caught_up.set()
        for job, _ in list(self._jobs.values()):
            await job.was_attempted.wait()

    async def end_updates(self) -> None:
        """Cancel the jobs."""
        self._is_running = False
        jobs = self._jobs
        self._jobs = {}
        for name, (_, task) in jobs.items():
            task.cancel()
            self._totals.remove(name)
        await asyncio.gather(*(task for _, task in jobs.values()), return_exceptions=True)

    def status(self) -> Status:
        """Return the counters, and the summaries whose graphs are outdated."""
        report = self._totals.report()
        if not any(report.values()):
            return Status()
        return Status({"summaries": report}, {"summaries": describe_troubles(report)})


def _list_stored_summaries(store: EmbeddedStore) -> list[str]:
    with store.store_lock:
        iris = [graph.value for graph in store.dataset.store.named_graphs()]
    return [iri.removeprefix(GRAPH_PREFIX) for iri in iris if iri.startswith(GRAPH_PREFIX)]


class _SummariesChange(Change):
    def __init__(self, save_names: Callable[[], Awaitable[list[str]]], adopt: Callable[[], None]) -> None:
        super().__init__()
        self._save_names = save_names
        self._adopt = adopt

    @contextlib.asynccontextmanager
    async def prepared(self) -> AsyncIterator[None]:
        yield
        self.warnings += await self._save_names()

    def adopt(self) -> None:
        self._adopt()
