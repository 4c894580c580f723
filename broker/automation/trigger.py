"""The state of one trigger: the current solutions of its WHERE clause, and those for which it has yet to run.

A solution enters as *pending*, and leaves whenever the subscription removes it. In between::

    pending --> done
       |------> failed -------> pending, after a back-off
       '------> unconfirmed --> pending, after a second

Only a subscription that lags behind the dataset has unconfirmed solutions: it lists them, but they do not hold. They
are checked again because they can come back before the subscription has noticed that they were gone.

None of this is stored. After a restart or a takeover, all solutions are pending.
"""

from __future__ import annotations

import logging
from collections import Counter, OrderedDict
from collections.abc import Iterable, Iterator
from itertools import islice, takewhile
from typing import Any, NamedTuple, TypeAlias

from triplewire.broker.errors import BrokerError, RequestError
from triplewire.broker.model import BindingsDelta, Notification, Row
from triplewire.broker.update.plan import Solution
from triplewire.spu.deadlines import NS_PER_SECOND

from .retry import RetrySchedule
from .trigger_update import TriggerUpdate

log = logging.getLogger("triplewire.broker.automation")

# The names of triggers whose runs have caused one another, starting after a client's update or a clock tick.
TriggerChain: TypeAlias = tuple[str, ...]

_MAX_SOLUTIONS_PER_RUN = 100


class Cause(NamedTuple):
    """The event that made solutions pending, and the runs of triggers that led to it. Later events sort last."""

    serial_number: int
    chain: TriggerChain


class Trigger:
    """One trigger's solutions and counters. Only the core thread changes it.

    Attributes:
        is_subscribed: Whether a subscription exists or has been requested.
        spuid: The ID of the subscription, once it has delivered its initial results.
        chain_of_unseen_write: The chain of the last write that the lagging subscription has not yet reported.
    """

    def __init__(self, name: str, update: TriggerUpdate, max_depth: int) -> None:
        self.name = name
        self.update = update
        self.max_depth = max_depth
        self.is_subscribed = self.is_stopped = False
        self.spuid = ""
        self.chain_of_unseen_write: TriggerChain = ()
        self.variables: tuple[str, ...] = ()
        self.subscribe_retry = RetrySchedule(f"the subscription of the trigger {name}")
        self._run_retry = RetrySchedule(f"the trigger {name}")
        self._rows: Counter[Row] = Counter()
        self._pending: OrderedDict[Row, Cause] = OrderedDict()
        self._failed: dict[Row, Cause] = {}
        self._unconfirmed: dict[Row, Cause] = {}
        self._recheck_at_ns = 0
        self._retries_singly = self._has_warned_of_repeats = False
        self._run_count = self._solution_count = 0

    def receive(self, notification: Notification, cause: Cause) -> None:
        """Apply a change of the solutions. Initial results are compared with those of an earlier subscription."""
        delta = notification.delta
        if not notification.sequence:
            self.spuid = notification.spuid
            self.variables = delta.vars
            self.subscribe_retry.reset()
            delta = BindingsDelta.between(delta.vars, self._rows, delta.added)
        self._pending.update((row, cause) for row in delta.added if row not in self._rows)
        delta.apply_in_place(self._rows)
        for row in delta.removed:
            if row not in self._rows:
                for rows in (self._pending, self._failed, self._unconfirmed):
                    rows.pop(row, None)
        self._clear_error_if_recovered()

    def record_subscription_failure(self, error: BrokerError, now_ns: int) -> None:
        """Suspend the trigger until it has subscribed again."""
        self.is_subscribed = False
        self.spuid = ""
        self.subscribe_retry.record_failure(error, now_ns)

    def reset(self) -> None:
        """Forget the subscription, its solutions and its errors."""
        self.is_subscribed = False
        self.spuid = ""
        self.chain_of_unseen_write = ()
        for rows in (self._rows, self._pending, self._failed, self._unconfirmed):
            rows.clear()
        self._run_retry.reset()
        self.subscribe_retry.reset()

    @property
    def newest_cause(self) -> Cause | None:
        """The cause of the newest pending solution, or None if the trigger has nothing to run for."""
        return next(reversed(self._pending.values())) if self._pending and self.spuid else None

    @property
    def next_work_at_ns(self) -> int | None:
        """The time at which the trigger has something to do, or None if it waits for new solutions."""
        if not self.spuid:
            return None if self.is_subscribed or self.is_stopped else self.subscribe_retry.retry_at_ns
        if self._pending:
            return 0
        queues = ((self._failed, self._run_retry.retry_at_ns), (self._unconfirmed, self._recheck_at_ns))
        return min((due_at_ns for rows, due_at_ns in queues if rows), default=None)

    def take_batch(self, cause: Cause) -> list[Row]:
        """Remove and return some of the newest pending solutions, which have this cause."""
        newest = takewhile(lambda row: self._pending[row] == cause, reversed(self._pending))
        rows = list(islice(newest, _MAX_SOLUTIONS_PER_RUN))
        for row in rows:
            del self._pending[row]
        return rows

    def to_solutions(self, rows: Iterable[Row]) -> list[Solution]:
        """Convert rows of the subscription to mappings from the names of variables."""
        return [dict(zip(self.variables, row, strict=True)) for row in rows]

    def record_run(self, rows: list[Row]) -> None:
        """Count a successful run, and warn once if a restart would repeat its effect."""
        self._run_count += 1
        self._solution_count += len(rows)
        self._clear_error_if_recovered()
        if (
            self.update.creates_new_values
            and not self._has_warned_of_repeats
            and any(row in self._rows and row not in self._unconfirmed for row in rows)
        ):
            self._has_warned_of_repeats = True
            log.warning(
                "a solution of the trigger %s remains after its update, so a restart will repeat that update; "
                "add a FILTER NOT EXISTS for what it inserts",
                self.name,
            )

    def record_failure(self, rows: list[Row], cause: Cause, error: BrokerError, now_ns: int) -> None:
        """Schedule another run for these solutions. If one of them may be at fault, each is retried on its own."""
        self._failed.update((row, cause) for row in rows if row in self._rows)
        self._retries_singly = isinstance(error, RequestError)
        self._run_retry.record_failure(error, now_ns)

    def record_unconfirmed(self, rows: Iterable[Row], cause: Cause, now_ns: int) -> None:
        """Schedule another check of solutions that the subscription lists, but that do not hold now."""
        if not self._unconfirmed:
            self._recheck_at_ns = now_ns + NS_PER_SECOND
        self._unconfirmed.update((row, cause) for row in rows if row in self._rows)

    def requeue_due_solutions(self, serial_numbers: Iterator[int], now_ns: int) -> None:
        """Make the failed and the unconfirmed solutions pending again, behind all others, if their time has come."""
        for rows, due_at_ns, singly in (
            (self._failed, self._run_retry.retry_at_ns, self._retries_singly),
            (self._unconfirmed, self._recheck_at_ns, False),
        ):
            if due_at_ns <= now_ns:
                for row, cause in rows.items():
                    self._pending[row] = Cause(-next(serial_numbers) if singly else 0, cause.chain)
                    self._pending.move_to_end(row, last=False)
                rows.clear()

    def _clear_error_if_recovered(self) -> None:
        if not self._failed and not self._pending:
            self._run_retry.reset()

    def health(self) -> dict[str, Any]:
        """Return the trigger's counters and its current problem. Any thread may call this."""
        waiting_count = len(self._pending) + len(self._failed)
        problem = self.subscribe_retry.error or self._run_retry.error
        if self.is_stopped:
            problem = (
                f"stopped, because it caused itself {self.max_depth} times in a row "
                f"(triggers.{self.name}.max_depth); correct the trigger and restart the broker"
            )
        return {
            "runs": self._run_count,
            "solutions": self._solution_count,
            "waiting": waiting_count,
            "remaining": max(0, len(self._rows) - waiting_count - len(self._unconfirmed)),
            "failures": self._run_retry.failure_count + self.subscribe_retry.failure_count,
            "stopped": self.is_stopped,
            "trouble": problem,
        }
