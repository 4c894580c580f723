"""The withheld and rejected alarm messages of an output with a body template.

The receiver takes `body` for a *page*, and `body_removed` for an *all-clear*. A row belongs to the alarm whose IRI it
contains. Rows without an alarm pass through unchanged.

An alarm can lose a row and stay open, as when a name is corrected. So a removed row is sent only when its alarm has no
row left, and `alarm_ledger.py` keeps that row until the alarm ends. An earlier row may have gone to another
*recipient*, which the values in `url` and `key` determine. The table `withheld` keeps the last removed row of each
recipient, so that each gets an all-clear in the end.

The table `rejected` has the rows whose last message was set aside. Each new subscription sends them again, since the
output or its receiver may have been corrected.
"""

from __future__ import annotations

import json
import re
import time
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace

from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.model.alarm_terms import NAMESPACE, is_late_alarm
from triplewire.broker.runtime.guarded_database import GuardedDatabase
from triplewire.gates.connectors.events import OutputEvent, QueryResultsChange, list_placeholder_names

# Quotes in a value are escaped, so no literal matches.
_ALARM_PATTERN = re.compile(rf'"type":"uri","value":"({NAMESPACE}alarms:[^":]+:[^"]+)"')
# Some receivers never accept the all-clear of an incident that they have forgotten.
_MAX_REJECTED_ALL_CLEAR_AGE_S = 7 * 24 * 3600

PAGED_ALARMS_SCHEMA = """
    CREATE TABLE IF NOT EXISTS withheld (row TEXT PRIMARY KEY, alarm TEXT) WITHOUT ROWID;
    CREATE INDEX IF NOT EXISTS withheld_by_alarm ON withheld (alarm);
    CREATE TABLE IF NOT EXISTS rejected (row TEXT PRIMARY KEY, alarm TEXT, is_page INTEGER, time REAL) WITHOUT ROWID;
    CREATE INDEX IF NOT EXISTS rejected_by_alarm ON rejected (alarm);
"""


class PagedAlarms:
    """The alarms in the state file of an output. Call the methods inside a transaction of that file."""

    def __init__(self, database: GuardedDatabase, config: OutputConfig) -> None:
        self._database = database
        self._recipient_variables = [config.key, *list_placeholder_names(config.url)]
        self._all_clear_variables = [*self._recipient_variables, *list_placeholder_names(config.body_removed)]
        self._rows_by_alarm: dict[str, set[str]] | None = None  # a cache of the table `answer`

    def clear_cache(self) -> None:
        """Read the stored results again at the next use, because they were replaced or rolled back."""
        self._rows_by_alarm = None

    def read_rows(self, alarm: str) -> Counter[str]:
        """Return the rows of an alarm in the stored results."""
        query = "SELECT count FROM answer WHERE row = ?"
        rows = sorted(self._load_rows().get(alarm, ()))
        return Counter({row: self._database.execute(query, (row,)).fetchone()[0] for row in rows})

    def withhold_all_clears(self, change: QueryResultsChange) -> list[QueryResultsChange]:
        """Return the changes to send in place of `change`, which the stored results must already include."""
        changed_rows = group_by_alarm([*change.removed, *change.added])
        if not changed_rows:
            return [change]
        removed = change.removed.copy()
        for alarm, rows in changed_rows.items():
            self._update_cache(alarm, rows)
            removed_rows = sorted(row for row in rows if row in removed)
            if not removed_rows:
                continue
            withheld = self._take_withheld_rows(alarm, change.vars)
            latest = self._index_by_recipient(removed_rows, change.vars)
            if alarm in self._load_rows():
                for row in (withheld | latest).values():
                    self._database.execute("INSERT INTO withheld VALUES (?, ?)", (row, alarm))
                for row in removed_rows:
                    del removed[row]
            else:
                removed.update(row for recipient, row in withheld.items() if recipient not in latest)
                self._database.execute("DELETE FROM rejected WHERE alarm = ? AND is_page", (alarm,))
        # Whatever their keys are, the all-clear of a sensor's old alarm must precede the page of its new one.
        return split_by_direction(change.vars, removed, change.added)

    def drop_misleading_all_clears(self, change: QueryResultsChange) -> QueryResultsChange:
        """Leave out the all-clear of a late alarm if it reads like that of an open one, which then ends both."""
        late_rows = [row for row in change.removed if any(map(is_late_alarm, _ALARM_PATTERN.findall(row)))]
        if not late_rows:
            return change
        open_rows = (row for alarm, rows in self._load_rows().items() if not is_late_alarm(alarm) for row in rows)
        open_subjects = set(map(self._describe_subject, open_rows))
        removed = change.removed.copy()
        for row in late_rows:
            if self._describe_subject(row) in open_subjects:
                del removed[row]
        return replace(change, removed=removed)

    def _describe_subject(self, row: str) -> object:
        """Return the IRIs in the all-clear of a row, or all its values if only a literal can name the sensor."""
        iris = self._identify_subject(row)
        if any(not iri.startswith(NAMESPACE) for iri in iris):
            return iris
        return json.dumps([*map(json.loads(row).get, self._all_clear_variables)])

    def list_retries(self, variables: tuple[str, ...], queued: Iterable[OutputEvent]) -> list[QueryResultsChange]:
        """Return the rejected messages that still hold for a new subscription, unless they are already `queued`."""
        rows_by_alarm = self._load_rows()
        self._delete_obsolete_rows()
        rejected = self._database.execute("SELECT row, alarm, is_page FROM rejected ORDER BY time").fetchall()
        if not rejected:
            return []
        # If an all-clear does not name its alarm, the receiver would apply it to a newer alarm of the same sensor.
        open_subjects = {self._identify_subject(row) for rows in rows_by_alarm.values() for row in rows}
        pages: Counter[str] = Counter()
        all_clears: Counter[str] = Counter()
        for row, alarm, is_page in rejected:
            if is_page:
                # After an edit of the query, the row may have other columns.
                for present_row in [row] if row in rows_by_alarm[alarm] else sorted(rows_by_alarm[alarm]):
                    pages[present_row] = 1
            elif alarm not in rows_by_alarm and self._identify_subject(row) not in open_subjects:
                all_clears[row] = 1
        for event in queued:
            change = event.parse_change()
            for row in (*change.removed, *change.added):
                del pages[row], all_clears[row]
        return split_by_direction(variables, all_clears, pages)

    def record_rejection(self, event: OutputEvent) -> None:
        """Keep the row of a set-aside event for a retry, unless its alarm has since left or rejoined the results."""
        change = event.parse_change()
        for alarm, rows in group_by_alarm([*change.removed, *change.added]).items():
            is_page = alarm in self._load_rows()
            for row in rows.intersection(change.added if is_page else change.removed):
                self._database.execute(
                    "INSERT INTO rejected VALUES (?, ?, ?, ?) "
                    "ON CONFLICT (row) DO UPDATE SET is_page = excluded.is_page",
                    (row, alarm, is_page, time.time()),
                )

    def record_delivery(self, event: OutputEvent) -> None:
        """Forget the rejected messages that a delivered event replaces."""
        change = event.parse_change()
        for alarm, rows in group_by_alarm([*change.removed, *change.added]).items():
            present_rows = self._load_rows().get(alarm, ())
            for (row,) in self._database.execute("SELECT row FROM rejected WHERE alarm = ?", (alarm,)).fetchall():
                if row in rows or (change.added and row not in present_rows):
                    self._database.execute("DELETE FROM rejected WHERE row = ?", (row,))

    def count_rejections(self) -> tuple[int, int]:
        """Return the number of alarms with a rejected page, and the number of all rejected rows."""
        query = "SELECT COUNT(DISTINCT CASE WHEN is_page THEN alarm END), COUNT(*) FROM rejected"
        alarm_count, row_count = self._database.execute(query).fetchone()
        return alarm_count, row_count

    def _load_rows(self) -> dict[str, set[str]]:
        if self._rows_by_alarm is None:
            self._rows_by_alarm = group_by_alarm(row for (row,) in self._database.execute("SELECT row FROM answer"))
        return self._rows_by_alarm

    def _update_cache(self, alarm: str, changed_rows: set[str]) -> None:
        rows_by_alarm = self._load_rows()
        rows = rows_by_alarm.setdefault(alarm, set())
        for row in changed_rows:
            if self._database.execute("SELECT 1 FROM answer WHERE row = ?", (row,)).fetchall():
                rows.add(row)
            else:
                rows.discard(row)
                self._database.execute("DELETE FROM rejected WHERE row = ?", (row,))
        if not rows:
            del rows_by_alarm[alarm]

    def _delete_obsolete_rows(self) -> None:
        """Delete old all-clears, and the rows of the alarms that an edited query no longer selects."""
        oldest_time = time.time() - _MAX_REJECTED_ALL_CLEAR_AGE_S
        self._database.execute("DELETE FROM rejected WHERE NOT is_page AND time < ?", (oldest_time,))
        alarms = self._database.execute("SELECT alarm FROM withheld UNION SELECT alarm FROM rejected").fetchall()
        unlisted = [(alarm,) for (alarm,) in alarms if alarm not in self._load_rows()]
        self._database.executemany("DELETE FROM withheld WHERE alarm = ?", unlisted)
        self._database.executemany("DELETE FROM rejected WHERE alarm = ? AND is_page", unlisted)

    def _take_withheld_rows(self, alarm: str, variables: Sequence[str]) -> dict[str, str]:
        rows = [row for (row,) in self._database.execute("SELECT row FROM withheld WHERE alarm = ?", (alarm,))]
        self._database.execute("DELETE FROM withheld WHERE alarm = ?", (alarm,))
        return self._index_by_recipient(rows, variables)

    def _index_by_recipient(self, rows: Iterable[str], variables: Sequence[str]) -> dict[str, str]:
        """Return one row for each recipient. A row that leaves a part of the recipient unbound has none."""
        names = [name for name in self._recipient_variables if name in variables]
        rows_by_recipient = {}
        for row in rows:
            terms = [*map(json.loads(row).get, names)]
            if all(terms):
                rows_by_recipient[json.dumps(terms)] = row
        return rows_by_recipient

    def _identify_subject(self, row: str) -> frozenset[str]:
        """Return the IRIs in the all-clear of a row. Literals, such as names and values, change too often to count."""
        terms = map(json.loads(row).get, self._all_clear_variables)
        return frozenset(term["value"] for term in terms if term and term["type"] == "uri")


def list_alarms(rows: Iterable[str]) -> set[str]:
    """Return the IRIs of the alarms in some rows."""
    return {alarm for row in rows for alarm in _ALARM_PATTERN.findall(row)}


def assign_rows(rows: Counter[str], alarms: Sequence[str]) -> dict[str, Counter[str]]:
    """Return the rows of those `alarms` that have any, in the same order. A row goes to only one of its alarms."""
    rows_by_alarm: dict[str, Counter[str]] = {alarm: Counter() for alarm in alarms}
    for row, count in rows.items():
        if owners := [alarm for alarm in _ALARM_PATTERN.findall(row) if alarm in rows_by_alarm]:
            rows_by_alarm[owners[0]][row] = count
    return {alarm: own_rows for alarm, own_rows in rows_by_alarm.items() if own_rows}


def group_by_alarm(rows: Iterable[str]) -> dict[str, set[str]]:
    """Group the rows that have an alarm by its IRI. Rows with several alarms are grouped by all of them."""
    groups = defaultdict(set)
    for row in rows:
        if alarms := _ALARM_PATTERN.findall(row):
            groups[" ".join(sorted(set(alarms)))].add(row)
    return dict(groups)


def split_by_direction(
    variables: tuple[str, ...], removed: Counter[str], added: Counter[str]
) -> list[QueryResultsChange]:
    """Return the removal of some rows, and then the addition of others."""
    return [QueryResultsChange(variables, Counter(), removed), QueryResultsChange(variables, added, Counter())]
