"""The state of one trigger: the current solutions of its WHERE clause, and those for which it has yet to run.

A solution enters as *pending*, and leaves whenever the subscription removes it. In between::

    pending --> done
       |------> stopped, if it is part of a loop
       |------> failed -------> pending, after a back-off
       '------> unconfirmed --> pending, after a second

The silence of a sensor is unconfirmed while its upload is being applied.

A run that stores NOW() in place of an old time changes its own solution, if that has the old time. The changed solution
stays done, because each further run would only replace the time again. So does a solution whose sum changes only by its
rounding error (`rounding.py`).

Only which solutions are done is stored (`marks.py`). After a restart or a takeover, all others are pending.
"""

from __future__ import annotations

import operator
from collections import Counter, OrderedDict, deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import reduce
from itertools import chain, compress, islice, takewhile
from typing import Any, NamedTuple

from triplewire.broker.errors import BrokerError, RequestError
from triplewire.broker.model import BindingsDelta, Claim, Notification, Row
from triplewire.broker.runtime.problems import join_problems
from triplewire.broker.update.plan import Solution
from triplewire.spu.deadlines import NS_PER_SECOND

from .loops import NO_CHAIN, TriggerChain
from .mark_format import is_about_marks
from .marks import Marks
from .retry import RetrySchedule, find_earliest
from .rounding import list_close_roundings, round_row
from .run_log import RunLog
from .trigger_update import Run, TriggerUpdate

_MAX_BATCH_SIZE = 100
_MAX_ACCUMULATING_BATCH_SIZE = 1000
_ACCUMULATING_BATCHES_PER_BACKLOG = 4
_MAX_REMEMBERED_NEW_VALUES = 1000
_MAX_HEALTHY_BACKLOG_S = 60


class Cause(NamedTuple):
    """The event that made solutions pending, and the runs of triggers that led to it. Later events sort last.

    The solutions must not run before the `upload` has ended, if there is one.
    """

    serial_number: int
    chain: TriggerChain
    upload: Claim | None = None


class Trigger:
    """One trigger's solutions and counters. Only the core thread changes it.

    Attributes:
        section: The full name of the trigger's section, by which messages and the journal refer to it.
        subscriber_id: The section's name, followed by the `transition` if the section has several triggers.
        marks: The stored record of the solutions that are done, or None if the update removes its own solutions.
        is_subscribed: Whether a subscription exists or has been requested.
        spuid: The ID of the subscription, once it has delivered its initial results.
        summed_columns: The positions of the update's `summed_variables` in a solution.
        imminent_chain: The chain of a write whose time is about to change the solutions, and until when it applies.
        is_lagging: Whether only the awaited solutions hold up updates, and so run first (`update_hold.py`).
    """

    def __init__(self, section: str, update: TriggerUpdate, max_depth: int, transition: str = "") -> None:
        self.section = section
        self.transition = transition
        self.subscriber_id = f"{section} {transition}" if transition else section
        self.update = update
        self.max_depth = max_depth
        self.marks = None if update.removes_own_solutions else Marks(self)
        self.is_subscribed = False
        self.spuid = ""
        self.imminent_chain = NO_CHAIN, 0
        self.is_lagging = False
        self.run_log = RunLog()
        self.variables: tuple[str, ...] = ()
        self.summed_columns: Sequence[int] = ()
        self.subscribe_retry = RetrySchedule(f"the subscription of {section}")
        self._run_retry = RetrySchedule(section)
        self._rows: Counter[Row] = Counter()
        self._pending: OrderedDict[Row, Cause] = OrderedDict()
        self._awaited: OrderedDict[Row, Cause] = OrderedDict()  # the pending solutions that an update has caused
        self._failed: dict[Row, Cause] = {}
        self._unconfirmed: dict[Row, Cause] = {}
        self._stopped: set[Row] = set()
        self._stop_reason = ""
        self._handled_roundings: dict[Row, Row] = {}  # for a solution that is done because a close one had its run
        self._new_values: deque[int] = deque(maxlen=_MAX_REMEMBERED_NEW_VALUES)  # hashes, as a value can be long
        self._batch_size = _MAX_BATCH_SIZE
        self._backlog_since_ns: int | None = None
        self._recheck_at_ns = 0
        self._retries_singly = False
        self._run_count = self._solution_count = 0

    def receive(self, notification: Notification, cause: Cause) -> None:
        """Apply a change of the solutions. Initial results are compared with those of an earlier subscription."""
        delta = notification.delta
        if not notification.sequence:
            self.spuid = notification.spuid
            self.variables = delta.vars
            self.summed_columns = [n for n, name in enumerate(delta.vars) if name in self.update.summed_variables]
            self.subscribe_retry.reset()
            delta = BindingsDelta.between(delta.vars, self._rows, delta.added)
        if self.marks is not None and any(map(is_about_marks, chain(delta.added, delta.removed))):
            delta = BindingsDelta(
                delta.vars, _drop_rows_about_marks(delta.added), _drop_rows_about_marks(delta.removed)
            )
        new_rows = [row for row in delta.added if row not in self._rows]
        if self._new_values and delta.removed:
            new_rows = self._drop_replacements_of_done_rows(new_rows, delta.removed)
        if self.summed_columns and delta.removed:
            new_rows = self._drop_rows_close_to_done_rows(new_rows, delta.removed)
        delta.apply_in_place(self._rows)
        replaced_chains = []
        for row in delta.removed:
            if row not in self._rows:
                if row in self._awaited:
                    replaced_chains.append(self._awaited[row].chain)
                self._cancel_run(row)
                self._handled_roundings.pop(row, None)
        if new_rows:
            self._add_pending_rows(new_rows, cause, replaced_chains)
        self._clear_error_if_recovered()
        if self.marks is not None:
            self.marks.must_read |= not notification.sequence
            self.marks.follow(chain(delta.added, delta.removed))

    def _add_pending_rows(self, rows: list[Row], cause: Cause, replaced_chains: list[TriggerChain]) -> None:
        """Make new solutions pending. `replaced_chains` has the chain of each awaited one that has just disappeared."""
        causes = dict.fromkeys(rows, cause)
        self._pending.update(causes)
        if cause.chain.is_awaited_for(self.subscriber_id):
            self._awaited.update(causes)
        elif replaced_chains:
            # A run that changes a counter replaces all waiting solutions, but an update has still caused them.
            replaced_chain = reduce(operator.or_, set(replaced_chains))
            inherited_cause = cause._replace(chain=cause.chain.await_like(replaced_chain))
            causes = dict.fromkeys(rows[-len(replaced_chains) :], inherited_cause)
            self._pending.update(causes)
            self._awaited.update(causes)

    def _drop_replacements_of_done_rows(self, new_rows: list[Row], removed_rows: Iterable[Row]) -> list[Row]:
        """Leave out the solutions that differ from done ones only by a value with which a run has replaced another."""
        is_replaced = [name in self.update.replaced_variables for name in self.variables]
        is_kept = [not flag for flag in is_replaced]
        new_values = set(self._new_values)
        done: set[Row] = set()
        waiting: set[Row] = set()
        for row in removed_rows:
            is_waiting = row in self._pending or row in self._failed or row in self._stopped
            (waiting if is_waiting else done).add(tuple(compress(row, is_kept)))
        done -= waiting
        return [
            row
            for row in new_rows
            if new_values.isdisjoint(map(hash, compress(row, is_replaced))) or tuple(compress(row, is_kept)) not in done
        ]

    def _drop_rows_close_to_done_rows(self, new_rows: list[Row], removed_rows: Iterable[Row]) -> list[Row]:
        """Leave out the solutions that take the place of done ones, and differ only in the last digits of a sum."""
        # A new solution is compared with the one that had the run. Otherwise many small changes could add up unnoticed.
        handled_roundings = {
            self._handled_roundings.get(row) or round_row(row, self.summed_columns)
            for row in removed_rows
            if self.is_done(row)
        }
        changed_rows = []
        for row in new_rows:
            for rounding in list_close_roundings(row, self.summed_columns):
                if rounding in handled_roundings:
                    self._handled_roundings[row] = rounding
                    break
            else:
                changed_rows.append(row)
        return changed_rows

    def record_subscription_failure(self, error: BrokerError, now_ns: int) -> None:
        """Suspend the trigger until it has subscribed again."""
        self.is_subscribed = False
        self.spuid = ""
        self.subscribe_retry.record_failure(error, now_ns)
        self.run_log.record_error(now_ns, 0, error.description)

    def reset(self) -> None:
        """Forget the subscription, its solutions and its errors."""
        self.is_subscribed = False
        self.spuid = ""
        self._backlog_since_ns = None
        for rows in (self._rows, self._pending, self._awaited, self._failed, self._unconfirmed, self._stopped):
            rows.clear()
        self._handled_roundings.clear()
        self._run_retry.reset()
        self.subscribe_retry.reset()
        if self.marks is not None:
            self.marks.reset()

    @property
    def is_starting(self) -> bool:
        """Whether the trigger has yet to get its first solutions, and no failure delays those."""
        retry = self.subscribe_retry
        return not (self.spuid or retry.error) and (self.is_subscribed or not retry.retry_at_ns)

    @property
    def rows(self) -> Collection[Row]:
        """The current solutions."""
        return self._rows.keys()

    def is_done(self, row: Row) -> bool:
        """Check whether a solution holds, and has had its run."""
        unfinished = (self._pending, self._failed, self._unconfirmed, self._stopped)
        return row in self._rows and not any(row in rows for rows in unfinished)

    def skip_run(self, row: Row) -> None:
        """Count a solution as done, because its mark shows that it has had its run."""
        self._cancel_run(row)
        self._clear_error_if_recovered()

    def _cancel_run(self, row: Row) -> None:
        for rows in (self._pending, self._awaited, self._failed, self._unconfirmed):
            rows.pop(row, None)
        self._stopped.discard(row)

    @property
    def _queue(self) -> OrderedDict[Row, Cause]:
        """The pending solutions from whose end the next batch is taken."""
        return self._awaited if self.is_lagging and self._awaited else self._pending

    @property
    def newest_cause(self) -> Cause | None:
        """The cause of the solution that is next to run, or None if the trigger has nothing to run for."""
        return next(reversed(self._queue.values())) if self._pending and self.spuid else None

    @property
    def has_new_solutions(self) -> bool:
        """Whether solutions are pending, other than those that are being retried."""
        cause = self.newest_cause
        return cause is not None and cause.serial_number > 0

    @property
    def holds_updates(self) -> bool:
        """Whether updates must wait for some of the pending solutions."""
        return self.has_new_solutions and (not self.is_lagging or bool(self._awaited))

    @property
    def next_work_at_ns(self) -> int | None:
        """The time at which the trigger has something to do, or None if it waits for new solutions."""
        if self.marks is not None and self.marks.needs_write:
            return find_earliest((self.marks.retry.retry_at_ns, self._find_next_run_ns()))
        return self._find_next_run_ns()

    def _find_next_run_ns(self) -> int | None:
        if not self.spuid:
            return None if self.is_subscribed else self.subscribe_retry.retry_at_ns
        if self._pending:
            return 0
        if not (self._failed or self._unconfirmed):
            return None
        queues = ((self._failed, self._run_retry.retry_at_ns), (self._unconfirmed, self._recheck_at_ns))
        return min((due_at_ns for rows, due_at_ns in queues if rows))

    @property
    def is_idle(self) -> bool:
        """Whether the trigger has nothing to do until it receives a message."""
        if self.marks is not None and (self.marks.must_read or self.marks.needs_write or self.marks.is_waiting):
            return False
        return self.is_subscribed and not (self._pending or self._failed or self._unconfirmed)

    def list_newest_rows(self, cause: Cause) -> list[Row]:
        """Return some of the newest pending solutions, which have this cause. They are the candidates for a batch."""
        newest = takewhile(lambda row: self._pending[row] == cause, reversed(self._queue))
        return list(islice(newest, self._batch_size))

    def postpone_newer_rows(self, serial_number: int, upload: Claim, now_ns: int) -> None:
        """Let the pending solutions whose cause is newer than `serial_number` wait for the end of an upload."""
        while (cause := self.newest_cause) is not None and cause.serial_number > serial_number:
            self.record_unconfirmed(self.list_newest_rows(cause), cause._replace(upload=upload), now_ns)

    def is_pending(self, row: Row) -> bool:
        """Check whether the trigger has yet to run for a solution."""
        return bool(self.spuid) and row in self._pending

    def to_solutions(self, rows: Iterable[Row]) -> list[Solution]:
        """Convert rows of the subscription to mappings from the names of variables."""
        return [dict(zip(self.variables, row, strict=True)) for row in rows]

    def start_runs(self, rows: list[Row], runs: list[Run], candidate_count: int) -> None:
        """Mark the solutions of a batch as done, just before it is written, and adapt the number of candidates."""
        for row in rows:
            del self._pending[row]
            self._awaited.pop(row, None)
        if self.update.replaced_variables:
            self._new_values.extend(hash(value) for run in runs for value in run.new_values if value is not None)
        # The planning for the other candidates was wasted.
        size = 2 * (len(rows) if len(rows) < candidate_count else self._batch_size)
        # A change of an accumulator can replace all waiting solutions, which costs more than the runs of a few.
        backlog_share = len(self._pending) // _ACCUMULATING_BATCHES_PER_BACKLOG if self.update.accumulators else 0
        self._batch_size = min(size, max(_MAX_BATCH_SIZE, min(backlog_share, _MAX_ACCUMULATING_BATCH_SIZE)))

    def record_runs(self, rows: list[Row]) -> None:
        """Count a written batch."""
        self._run_count += 1
        self._solution_count += len(rows)
        self._clear_error_if_recovered()
        if self.marks is not None:
            self.marks.follow(rows)

    def record_backlog(self, now_ns: int) -> None:
        """Note since when solutions have been left pending at the end of each request."""
        if not self._pending:
            self._backlog_since_ns = None
        elif self._backlog_since_ns is None:
            self._backlog_since_ns = now_ns

    def stop_rows(self, rows: list[Row], reason: str, now_ns: int) -> None:
        """Never run for these pending solutions, because they are part of a loop."""
        self._stop_reason = reason
        self.run_log.record_error(now_ns, len(rows), f"stopped, because {reason}")
        self._stopped.update(rows)
        for row in rows:
            del self._pending[row]
            self._awaited.pop(row, None)

    def record_failure(self, rows: list[Row], cause: Cause, error: BrokerError, now_ns: int) -> None:
        """Schedule another run for these solutions. If one of them may be at fault, each is retried on its own."""
        self._set_aside(rows, cause, self._failed)
        self._retries_singly = isinstance(error, RequestError)
        self._run_retry.record_failure(error, now_ns)
        self.run_log.record_error(now_ns, len(rows), error.description)

    def record_unconfirmed(self, rows: Iterable[Row], cause: Cause, now_ns: int) -> None:
        """Schedule another check of solutions that wait for the end of an upload."""
        if not self._unconfirmed:
            self._recheck_at_ns = now_ns + NS_PER_SECOND
        self._set_aside(rows, cause, self._unconfirmed)

    def _set_aside(self, rows: Iterable[Row], cause: Cause, causes_by_row: dict[Row, Cause]) -> None:
        for row in rows:
            if row in self._rows:
                self._pending.pop(row, None)
                self._awaited.pop(row, None)
                causes_by_row[row] = cause
                if self.marks is not None:
                    self.marks.follow([row])

    def requeue_due_solutions(self, serial_numbers: Iterator[int], now_ns: int) -> None:
        """Make the failed and the unconfirmed solutions pending again, behind all others, if their time has come."""
        for rows, due_at_ns, singly in (
            (self._failed, self._run_retry.retry_at_ns, self._retries_singly),
            (self._unconfirmed, self._recheck_at_ns, False),
        ):
            if due_at_ns <= now_ns:
                for row, cause in rows.items():
                    self._pending[row] = cause._replace(serial_number=-next(serial_numbers) if singly else 0)
                    self._pending.move_to_end(row, last=False)
                rows.clear()

    def _clear_error_if_recovered(self) -> None:
        if not self._failed and not self._pending:
            self._run_retry.reset()

    def _count_remaining(self) -> int:
        unfinished_count = sum(map(len, (self._pending, self._failed, self._unconfirmed, self._stopped)))
        return max(0, len(self._rows) - unfinished_count)

    def health(self, now_ns: int) -> dict[str, Any]:
        """Return the trigger's counters and its current problem. Any thread may call this."""
        retries = [self.subscribe_retry, self._run_retry, *([] if self.marks is None else [self.marks.retry])]
        return {
            "runs": self._run_count,
            "solutions": self._solution_count,
            "waiting": len(self._pending) + len(self._failed),
            "remaining": self._count_remaining(),
            "failures": sum(retry.failure_count for retry in retries),
            "stopped": bool(self._stopped),
            "trouble": join_problems((*(retry.error for retry in retries), self._describe_delay(now_ns))),
        }

    def _describe_delay(self, now_ns: int) -> str:
        if self._stopped:
            return f"stopped for {len(self._stopped)} of its solutions, because {self._stop_reason}"
        since_ns = self._backlog_since_ns
        if since_ns is not None and now_ns - since_ns > _MAX_HEALTHY_BACKLOG_S * NS_PER_SECOND:
            return f"solutions have been waiting for more than {_MAX_HEALTHY_BACKLOG_S} s"
        return ""


def _drop_rows_about_marks(rows: Counter[Row]) -> Counter[Row]:
    return Counter({row: count for row, count in rows.items() if not is_about_marks(row)})
