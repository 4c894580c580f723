"""An output's record of the alarms, independent of their rows in its query's results.

Theory of operation. The rows alone do not tell whether an alarm has ended, nor that there was an alarm while the output
was not listening. So an output whose query lists alarms also subscribes to the *ledger*, which has the state of each
alarm. One query has both the rows and the ledger (`outputs/alarm_query.py`), so they always show the same moment, and
they are stored in one transaction.

**An open alarm keeps its last rows.** If the query loses all of them, they are *held*: they stay in the stored results
until the alarm ends or has rows again. This applies only to an output that sends all-clears.

**A missed alarm is paged late.** Changes can be merged by a kill, a takeover, a reload, a full queue or a background
evaluation. But an ended alarm stays in the dataset, so the output then finds an alarm that has ended, and that it has
never seen open. It asks for the rows that this alarm would have if it were open, and sends their addition and their
removal. A page is therefore as durable as its alarm, although no write waits for an output.

The ledger covers the alarms that have ended since its *start time*. That is at first the time of the output's first
subscription, so neither a new output nor an import pages old alarms. It then follows the end of the latest alarm, so
the subscription stays small. An output that was removed from the settings, and returns, pages only the missed alarms
that had ended before its removal.

**A wrong clock pages no alarm again.** If the clock is set back behind the start time, new alarms end among older ones.
The next subscription therefore begins earlier, and the table keeps some alarms from before the start time to tell the
two kinds apart. If the table does not reach back far enough, the output records the older alarms without paging them.
"""

from __future__ import annotations

import math
import time
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from triplewire.broker.runtime.guarded_database import GuardedDatabase
from triplewire.gates.connectors.events import AlarmState, QueryResultsChange

from .paged_alarms import PagedAlarms, group_by_alarm, list_alarms

# Alarms end in the order of their times, unless the clock is set back or another broker becomes the writer.
_MAX_CLOCK_ERROR_S = 3600
_MIN_KEPT_ALARMS = 1000
_REMOVAL = "removal"  # a row among the alarms, whose end is the time at which the output was found removed

# `held.since` is never read, but `shared_tables.py` needs a column besides the key.
ALARM_LEDGER_SCHEMA = """
    CREATE TABLE IF NOT EXISTS ledger (start_time REAL, sequence INTEGER);
    CREATE TABLE IF NOT EXISTS alarms (alarm TEXT PRIMARY KEY, cleared_at REAL, is_seen INTEGER) WITHOUT ROWID;
    CREATE INDEX IF NOT EXISTS alarms_by_end ON alarms (cleared_at);
    CREATE TABLE IF NOT EXISTS held (alarm TEXT PRIMARY KEY, since REAL) WITHOUT ROWID;
"""


class AlarmLedger:
    """The ledger in the state file of an output. Call the methods that write inside a transaction of that file."""

    def __init__(self, database: GuardedDatabase, paged_alarms: PagedAlarms) -> None:
        self._database = database
        self._paged_alarms = paged_alarms
        self._subscription_start_time = math.inf
        self._is_new = False

    def resume(self, last_sequence: int) -> float:
        """Prepare for a subscription, and return the start time. `last_sequence` is the number of the newest event."""
        # Events that were queued without the ledger, as by an earlier version, may have paged any alarm until now.
        self._is_new = self._database.execute("SELECT sequence FROM ledger").fetchall() != [(last_sequence,)]
        if self._is_new:
            self._database.execute("DELETE FROM ledger")
            self._database.execute("INSERT INTO ledger VALUES (?, ?)", (time.time(), last_sequence))
            alarms = list_alarms(row for (row,) in self._database.execute("SELECT row FROM answer"))
            self._database.executemany("REPLACE INTO alarms VALUES (?, NULL, 1)", [(alarm,) for alarm in alarms])
        self._subscription_start_time = self._read_start_time()
        return self._subscription_start_time

    def record_removal(self) -> None:
        """Note that the output misses no alarm from now until its next subscription."""
        self._database.execute("INSERT OR IGNORE INTO alarms VALUES (?, ?, 1)", (_REMOVAL, time.time()))

    def record_sequence(self, last_sequence: int) -> None:
        """Note that the ledger knows of all events up to `last_sequence`."""
        self._database.execute("UPDATE ledger SET sequence = ?", (last_sequence,))

    def find_missed_alarms(self, changes: Sequence[QueryResultsChange]) -> list[str]:
        """Return the alarms that some new changes show as ended, and that the output has never seen before that."""
        start_time = self._read_start_time()
        seen: set[str] = set()
        end_times = {}
        for change in changes:
            seen |= list_alarms(change.added)
            for alarm, state in (change.alarm_states or {}).items():
                if state is None or alarm in seen:
                    continue
                if state.is_linked:
                    seen.add(alarm)
                elif state.cleared_at is not None and state.cleared_at >= start_time and not self._is_seen(alarm):
                    if change.is_initial_results and self._was_removed_at(state.cleared_at):
                        continue
                    end_times[alarm] = state.cleared_at
        is_first = self._is_new and any(change.is_initial_results for change in changes)
        complete_since = math.inf if is_first else self._read_stored_start_time()
        now = time.time()
        if any(now < end_time < complete_since for end_time in end_times.values()):
            # That alarm had ended before the clock was set back, so the table does not reach back to the present.
            end_times = {alarm: end_time for alarm, end_time in end_times.items() if end_time >= complete_since}
        return sorted(end_times, key=end_times.__getitem__)

    def record_states(self, change: QueryResultsChange, states: Mapping[str, AlarmState | None]) -> None:
        """Store the `states` that a change has brought. An alarm that is no longer listed has ended."""
        now = time.time()
        unlisted = [alarm for alarm, state in states.items() if state is None]
        if change.is_initial_results:
            open_alarms = self._database.execute("SELECT alarm FROM alarms WHERE cleared_at IS NULL").fetchall()
            unlisted = [alarm for (alarm,) in open_alarms if alarm not in states]
        self._database.executemany(
            "UPDATE alarms SET cleared_at = ? WHERE alarm = ? AND cleared_at IS NULL",
            [(now, alarm) for alarm in unlisted],
        )
        listed = {alarm: state for alarm, state in states.items() if state is not None}
        # A query cannot find an alarm through a link that an update has deleted, so such a moment does not count.
        self._database.executemany(
            "INSERT INTO alarms VALUES (?, ?, ?) "
            "ON CONFLICT (alarm) DO UPDATE SET cleared_at = excluded.cleared_at, is_seen = is_seen OR excluded.is_seen",
            [(alarm, end, is_linked or end is not None) for alarm, (end, is_linked) in listed.items()],
        )
        self._database.executemany(
            "UPDATE alarms SET is_seen = 1 WHERE alarm = ? AND NOT is_seen",
            [(alarm,) for alarm in list_alarms(change.added)],
        )
        if change.is_initial_results:  # only these fill the table, so only these may move the start time back
            self._database.execute("DELETE FROM alarms WHERE alarm = ?", (_REMOVAL,))
            self._database.execute(
                "UPDATE ledger SET start_time = ?1 WHERE start_time > ?1", (self._subscription_start_time,)
            )
        if end_times := [state.cleared_at for state in listed.values() if state.cleared_at is not None]:
            start_time = min(max(end_times), now) - _MAX_CLOCK_ERROR_S
            self._database.execute("UPDATE ledger SET start_time = ?1 WHERE start_time < ?1", (start_time,))
            self._database.execute(
                "DELETE FROM alarms WHERE cleared_at < "
                "MIN(?, (SELECT cleared_at FROM alarms ORDER BY cleared_at DESC LIMIT 1 OFFSET ?))",
                (self._read_start_time(), _MIN_KEPT_ALARMS),
            )

    def hold_rows(self, change: QueryResultsChange) -> QueryResultsChange:
        """Return a change without the last rows of open alarms, and with the held rows that it releases."""
        added, removed = group_by_alarm(change.added), change.removed.copy()
        for (alarm,) in self._database.execute("SELECT alarm FROM held").fetchall():
            is_affected = any(member in (change.alarm_states or {}) for member in alarm.split())
            if alarm in added or (is_affected and not self._is_open(alarm)):
                self._database.execute("DELETE FROM held WHERE alarm = ?", (alarm,))
                removed += self._paged_alarms.read_rows(alarm)
        for alarm in group_by_alarm(change.removed):
            if alarm not in added and self._is_open(alarm):
                rows = self._paged_alarms.read_rows(alarm)
                if all(removed[row] >= count for row, count in rows.items()):
                    self._hold([alarm])
                    for row in rows:
                        del removed[row]
        return replace(change, added=change.added - removed, removed=removed - change.added)

    def hold_stored_rows(self, stored_rows: Counter[str], results: Counter[str]) -> Counter[str]:
        """Return the stored rows of the open alarms that have no row in the results of a new subscription."""
        listed = group_by_alarm(results)
        groups = group_by_alarm(stored_rows)
        alarms = [alarm for alarm in groups if alarm not in listed and self._is_open(alarm)]
        self._hold(alarms)
        return Counter({row: stored_rows[row] for alarm in alarms for row in groups[alarm]})

    def forget_held_alarms(self) -> None:
        """Treat the held rows as ordinary ones, which the results of a new subscription then replace."""
        self._database.execute("DELETE FROM held")

    def count_held_alarms(self) -> int:
        """Return the number of open alarms that have lost their rows."""
        return int(self._database.execute("SELECT COUNT(*) FROM held").fetchone()[0])

    def _hold(self, alarms: Iterable[str]) -> None:
        self._database.executemany("INSERT INTO held VALUES (?, ?)", [(alarm, time.time()) for alarm in alarms])

    def _read_stored_start_time(self) -> float:
        return float(self._database.execute("SELECT start_time FROM ledger").fetchone()[0])

    def _read_start_time(self) -> float:
        start_time = self._read_stored_start_time()
        now = time.time()
        return start_time if start_time <= now else now - _MAX_CLOCK_ERROR_S  # the clock was set back

    def _was_removed_at(self, moment: float) -> bool:
        query = "SELECT 1 FROM alarms WHERE alarm = ? AND cleared_at <= ?"
        return bool(self._database.execute(query, (_REMOVAL, moment)).fetchall())

    def _is_seen(self, alarm: str) -> bool:
        return bool(self._database.execute("SELECT 1 FROM alarms WHERE alarm = ? AND is_seen", (alarm,)).fetchall())

    def _is_open(self, group: str) -> bool:
        """Check whether all alarms of a key of `group_by_alarm` are open."""
        query = "SELECT 1 FROM alarms WHERE alarm = ? AND cleared_at IS NULL"
        return all(self._database.execute(query, (alarm,)).fetchall() for alarm in group.split())
