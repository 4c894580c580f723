"""The job that judges late readings, for the alarm rules that set `late` (`late/`).

The job is an ordinary client of the writer's scheduler. A stretch that is not complete waits, and its notes stay, until
more readings fill it in, or until none has arrived for it for `MAX_BACKLOG_PAUSE_S`. Only the page for a running
stretch does not wait.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections.abc import Callable, Container, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from functools import partial
from typing import Any, TypeVar

import pyoxigraph
from pyoxigraph import NamedNode

from triplewire.broker.automation.alarms.late.corrections import find_alarm, is_urgent, plan_ends, plan_stretch
from triplewire.broker.automation.alarms.late.notes import Note, Period, StoredAlarm
from triplewire.broker.automation.alarms.late.rule import LateRule
from triplewire.broker.automation.alarms.late.stretches import JudgedPoint, Stretch, find_stretches
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import QuadMatcher, Update, UpdateResult
from triplewire.broker.readings.lateness import compute_horizon
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.values.times import parse_xsd_datetime
from triplewire.broker.wire.media import TSV_RESULTS_FORMAT

from .rule import AlarmRule

log = logging.getLogger("triplewire.broker.automation")

MAX_BACKLOG_PAUSE_S = 900.0
_POLL_INTERVAL_S = 0.25
_RETRY_DELAY_S = 10.0
_REST_TO_SCAN_RATIO = 20
_MIN_MARGIN = timedelta(minutes=1)

_Result = TypeVar("_Result")


class LateAlarmJobs:
    """The jobs of the rules, which run between `start` and `stop`. `warn` takes a rule's name, a key and advice."""

    def __init__(
        self, scheduler: Scheduler, store: EmbeddedStore, supervisor: Supervisor, warn: Callable[[str, str, str], None]
    ) -> None:
        self._scheduler = scheduler
        self._store = store
        self._supervisor = supervisor
        self._warn = warn
        self._jobs: dict[str, LateAlarmJob] = {}
        self._tasks: dict[str, asyncio.Task[None]] = {}

    def replace_rules(self, rules: Mapping[str, AlarmRule], unchanged_sections: Container[str]) -> None:
        """Continue with other rules. The jobs of new and edited ones wait for `start`."""
        for name in list(self._jobs):
            # A rule also depends on the histories, whose sections are separate.
            if f"alarms.{name}" not in unchanged_sections or not self._jobs[name].reads_same_history(rules[name]):
                del self._jobs[name]
                if name in self._tasks:
                    self._tasks.pop(name).cancel()
        for name, rule in rules.items():
            if rule.late is not None and name not in self._jobs:
                warn = partial(self._warn, name)
                self._jobs[name] = LateAlarmJob(rule, self._scheduler, self._store, warn)

    def start(self) -> None:
        """Start the jobs that are not running."""
        for name in self._jobs.keys() - self._tasks.keys():
            self._tasks[name] = self._supervisor.start(f"alarms.{name}", self._jobs[name].run)

    async def stop(self) -> None:
        """Cancel all jobs."""
        tasks = list(self._tasks.values())
        self._tasks.clear()
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def list_problems(self) -> dict[str, str]:
        """Return the problem of each running job, by the name of its rule."""
        return {name: self._jobs[name].problem for name in self._tasks}


class LateAlarmJob:
    """The loop for one rule. `warn` is called with a key and with advice if late readings cannot be judged at all.

    Attributes:
        problem: Why late readings cannot be judged at the moment, or an empty string.
    """

    def __init__(
        self, rule: AlarmRule, scheduler: Scheduler, store: EmbeddedStore, warn: Callable[[str, str], None]
    ) -> None:
        assert rule.late is not None
        self.problem = ""
        self._rule = rule
        self._late: LateRule = rule.late
        self._scheduler = scheduler
        self._store = store
        self._warn = warn
        self._seen_at: dict[Note, float] = {}  # monotonic times
        self._due_at: dict[NamedNode, float] = {}  # when to judge a key again that has no new note
        self._errors: dict[NamedNode, str] = {}

    def reads_same_history(self, rule: AlarmRule) -> bool:
        """Check whether another version of the same rule finds its points in the same place."""
        return rule.late is not None and rule.late.source == self._late.source

    async def run(self) -> None:
        """Judge the keys that have notes, until canceled."""
        while True:
            now = time.monotonic()
            notes_by_key = await self._read(self._late.notes.list_notes)
            scan_s = time.monotonic() - now
            earlier = self._seen_at
            self._seen_at = {note: earlier.get(note, now) for notes in notes_by_key.values() for note in notes}
            self._due_at = {key: due_at for key, due_at in self._due_at.items() if key in notes_by_key}
            self._errors = {key: error for key, error in self._errors.items() if key in notes_by_key}
            for key, notes in notes_by_key.items():
                if self._due_at.get(key, now) <= now or any(note not in earlier for note in notes):
                    await self._attempt(key, notes)
            self.problem = next(iter(self._errors.values()), "")
            await asyncio.sleep(max(_POLL_INTERVAL_S, min(_REST_TO_SCAN_RATIO * scan_s, _RETRY_DELAY_S)))

    async def _attempt(self, key: NamedNode, notes: Sequence[Note]) -> None:
        try:
            await self._judge(key, notes)
        except BrokerError as error:
            if not self._errors:
                log.warning("%s cannot judge the late readings of %s: %.500s", self._rule.path, key, error.description)
            self._errors[key] = f"late readings cannot be judged: {error.description:.500}"
            self._due_at[key] = time.monotonic() + _RETRY_DELAY_S
        else:
            self._errors.pop(key, None)

    async def _judge(self, key: NamedNode, notes: Sequence[Note]) -> None:
        late = self._late
        for alarm in await self._read(partial(late.notes.list_uncleared_alarms, key)):
            await self._write(late.write_clear(key, alarm))
        period = Period(min(note.period.start for note in notes), max(note.period.end for note in notes))
        points = await self._read_points(key, period)
        if not any(period.start <= point.time <= period.end for point in points):
            await self._check_history(key, period)
        # The points can include late readings whose notes are newer than `notes`.
        present_notes = await self._read(partial(late.notes.list_notes, only_key=key))
        alarms = await self._read(partial(late.notes.list_alarms, key))
        stretches = list(find_stretches(points, timedelta(microseconds=self._rule.delay_ns // 1000)))
        if updates := list(plan_ends(late, key, alarms, points, present_notes.get(key, ()))):
            await self._correct_ends(key, notes, stretches, updates)
        else:
            await self._correct_stretches(key, notes, stretches, alarms)

    async def _correct_ends(
        self, key: NamedNode, notes: Sequence[Note], stretches: Sequence[Stretch], updates: Sequence[str]
    ) -> None:
        """Apply the updates that end alarms earlier. All notes stay, because those alarms may have hidden stretches."""
        # An all-clear must not leave a key without a page while it is unknown whether its next alarm is already due.
        if stretches and stretches[-1].is_running and not stretches[-1].is_certain:
            self._due_at[key] = self._compute_due_time(stretches[-1], notes)
            if self._due_at[key] > time.monotonic():
                return
        self._due_at[key] = await self._write_corrections(updates)

    async def _correct_stretches(
        self, key: NamedNode, notes: Sequence[Note], stretches: Sequence[Stretch], alarms: Sequence[StoredAlarm]
    ) -> None:
        """Give each noted stretch its alarm, and delete the notes that need no further work."""
        remaining_notes: set[Note] = set()
        self._due_at[key] = math.inf
        for stretch in stretches:
            own_notes = _select_notes(notes, stretch)
            alarm = find_alarm(alarms, stretch)
            if not own_notes or not (updates := plan_stretch(self._late, key, alarm, stretch)):
                continue
            due_at = self._compute_due_time(stretch, own_notes)
            if due_at <= time.monotonic() or is_urgent(alarm, stretch):
                due_at = await self._write_corrections(updates)
                if alarm is None and not stretch.is_running:  # the triggers cannot have interfered with a late alarm
                    continue
            remaining_notes.update(own_notes)
            self._due_at[key] = min(self._due_at[key], due_at)
        # This comes last, so that a kill at any earlier point has the key judged again.
        if finished_notes := set(notes) - remaining_notes:
            await self._write(self._late.write_note_removal(finished_notes))

    def _compute_due_time(self, stretch: Stretch, notes: Sequence[Note]) -> float:
        """Return the monotonic time until which a stretch waits for further late readings."""
        if stretch.is_complete:
            return -math.inf
        seen_times = map(self._seen_at.__getitem__, _select_notes(notes, stretch))
        return max(seen_times, default=-math.inf) + MAX_BACKLOG_PAUSE_S

    async def _write_corrections(self, updates: Sequence[str]) -> float:
        """Apply some updates, and return when to judge their key again."""
        results = [await self._write(update) for update in updates]
        has_changed = any(result is not None and result.delta for result in results)
        return time.monotonic() + (0.0 if has_changed else _RETRY_DELAY_S)

    async def _check_history(self, key: NamedNode, period: Period) -> None:
        """Report a period without rows if the history lacks its points. A key that the rule does not watch is fine."""
        if not await self._select(self._late.write_history_check(key, period)):
            self._warn(str(key), "the history lacks their points, so check its `query` and `max_age`")

    async def _read_points(self, key: NamedNode, period: Period) -> list[JudgedPoint]:
        """Return the points of a period, and those around it up to a normal one on each side, or up to the present."""
        max_margin = self._late.max_lateness
        margin = timedelta()
        while True:
            horizon = max(compute_horizon(), period.end)
            # Only the present can show that a stretch is still running.
            end = min(period.end + margin, horizon) if margin < max_margin else horizon
            query = self._late.write_points_query(key, Period(period.start - margin, end))
            points = await asyncio.to_thread(_merge_rows, await self._select(query))
            if not points or margin == max_margin:
                return points
            has_start = any(point.is_normal and point.time < period.start for point in points)
            has_end = end == horizon or any(point.is_normal and point.time > period.end for point in points)
            if has_start and has_end:
                return points
            margin = min(max(8 * margin, points[-1].time - points[0].time, _MIN_MARGIN), max_margin)

    async def _select(self, sparql: str) -> list[Any]:
        query = replace(self._rule.key_count_query, sparql=sparql)  # which has the rule's dataset
        results = await self._scheduler.query(query, lambda _: TSV_RESULTS_FORMAT)
        try:
            tsv = b"".join([chunk async for chunk in results.chunks()])
        finally:
            results.close()
        return await asyncio.to_thread(_parse_rows, tsv)

    async def _write(self, sparql: str) -> UpdateResult | None:
        return await self._scheduler.submit(Update(sparql, author=self._rule.path))

    async def _read(self, read: Callable[[QuadMatcher], _Result]) -> _Result:
        def read_with_lock() -> _Result:
            with self._store.store_lock:
                return read(self._store.match_quads)

        return await asyncio.to_thread(read_with_lock)


def _select_notes(notes: Sequence[Note], stretch: Stretch) -> list[Note]:
    return [note for note in notes if note.period.overlaps(stretch.points[0].time, stretch.end.time)]


def _parse_rows(tsv: bytes) -> list[Any]:
    solutions: Any = pyoxigraph.parse_query_results(tsv, pyoxigraph.QueryResultsFormat.TSV)
    return list(map(tuple, solutions))


def _merge_rows(rows: Sequence[Any]) -> list[JudgedPoint]:
    """Return one point for each time. A key has several rows if it has several limits, and the worst one counts."""
    points = [
        JudgedPoint(parse_xsd_datetime(time.value), is_met.value == "true", is_normal.value == "true", value, unit)
        for time, is_met, is_normal, value, unit in rows
    ]
    points.sort(key=lambda point: (point.time, point.is_met, not point.is_normal))
    return list({point.time: point for point in points}.values())
