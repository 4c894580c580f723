"""The reading of a query's tables from histories. A table that would be incomplete raises an error."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta, timezone, tzinfo
from functools import cache
from typing import NamedTuple

from pyoxigraph import Triple

from triplewire.broker.errors import IncompleteRange, RequestTooLarge
from triplewire.broker.history.history import History
from triplewire.broker.history.points import MIN_TIME_US, format_time
from triplewire.broker.history.read.pages import MAX_RESPONSE_CHARS, PageReader
from triplewire.broker.history.read.reading import MAX_ROWS, HistorySnapshot, ReadDeadline, Selection, open_snapshot
from triplewire.broker.model import Term
from triplewire.broker.sparql.tables import format_rows
from triplewire.broker.values.zones import MAX_XSD_OFFSET
from triplewire.gates.history.parameters import format_periods

from .clauses import Clause

_MINUTE = timedelta(minutes=1)
_TOO_LARGE_MESSAGE = (
    f"the query reads more than {MAX_ROWS} rows or {MAX_RESPONSE_CHARS} characters from histories; "
    "use a shorter range or fewer keys, or aggregates such as h:mean with a longer h:every"
)


class Read(NamedTuple):
    """A clause, with its history and the rows that it selects."""

    clause: Clause
    history: History
    selection: Selection

    def list_keys_queries(self) -> dict[int, str]:
        """Return the keys queries that may narrow the read, by the position of their column in the key."""
        selection = self.selection
        is_whole_history = selection.aggregates and selection.intervals is None and selection.start_us == MIN_TIME_US
        has_own_times = selection.has_windows and not selection.combination
        if is_whole_history and not has_own_times and self.clause.time_variables:
            return {}  # `time` is then the earliest time among the keys that are read, so narrowing would change it
        return {
            position: self.clause.keys_queries[column]
            for position, column in enumerate(self.history.definition.key_columns)
            if column in self.clause.keys_queries and not selection.key_terms[position]
        }


def read_tables(
    reads: Sequence[Read], keys: Mapping[str, set[Term]], now_us: int, deadline: ReadDeadline
) -> tuple[list[str], str]:
    """Return the rows of each read for a VALUES block, and the first warning of a read, if any.

    `keys` has the results of the keys queries that apply.

    Raises:
        BrokerError: A range is incomplete, the reads together exceed a limit, or a file cannot be read.
    """
    tables = [""] * len(reads)
    row_count = 0
    first_warning = ""
    for history in dict.fromkeys(read.history for read in reads):
        with open_snapshot(history, deadline) as snapshot:
            for index, read in enumerate(reads):
                if read.history is history:
                    rows, warning = _read_rows(read, snapshot, keys, now_us)
                    first_warning = first_warning or warning
                    tables[index] = "".join(rows)
                    row_count += len(rows)
                    if row_count > MAX_ROWS or sum(map(len, tables)) > MAX_RESPONSE_CHARS:
                        raise RequestTooLarge(_TOO_LARGE_MESSAGE)
    return tables, first_warning


def _read_rows(
    read: Read, snapshot: HistorySnapshot, keys: Mapping[str, set[Term]], now_us: int
) -> tuple[list[str], str]:
    _check_age(read, now_us)
    key_terms = list(read.selection.key_terms)
    for position, keys_query in read.list_keys_queries().items():
        if keys_query in keys:
            terms = tuple(term for term in keys[keys_query] if not isinstance(term, Triple))
            if not terms:  # an empty tuple in `key_terms` would select all keys
                return [], ""
            key_terms[position] = terms
    selection = replace(read.selection, key_terms=tuple(key_terms))
    try:
        page = PageReader(read.history, snapshot, selection, now_us=now_us).read()
    except RequestTooLarge as error:  # the original message suggests pagination, which a query cannot use
        raise RequestTooLarge(_TOO_LARGE_MESSAGE) from error
    if page.missing_periods:
        raise IncompleteRange(
            f"the history {read.clause.name} lacks the points of {format_periods(page.missing_periods)} at this "
            "broker; choose another range with h:from and h:to. If this broker is a follower or a replica that joined "
            "later, ask the leader or an older replica, or copy the history's file from there"
        )
    tsv = page.tsv
    if "local_time" in read.clause.variables:
        tsv = _add_local_times(tsv, selection.zone)
    return format_rows(tsv, read.clause.variables), page.warning


def _add_local_times(tsv: str, zone: tzinfo) -> str:
    """Add the column `local_time`, which has each row's time with the zone's offset at that time."""
    header, *lines, _ = tsv.split("\n")
    position = header.split("\t").index("?time")
    convert = cache(_convert_to_zone)  # all keys have the same intervals
    new_lines = [f"{header}\t?local_time\n"]
    for line in lines:
        local_time = convert(line.split("\t")[position], zone)
        new_lines.append(f"{line}\t{local_time}\n")
    return "".join(new_lines)


def _convert_to_zone(literal: str, zone: tzinfo) -> str:
    _, text, datatype_suffix = literal.split('"')
    moment = datetime.fromisoformat(text)
    offset = moment.astimezone(zone).utcoffset() or timedelta()
    # XSD cannot express some historical offsets. Rounding up to whole minutes keeps a midnight in its day.
    offset += -offset % _MINUTE
    offset = min(max(offset, -MAX_XSD_OFFSET), MAX_XSD_OFFSET)
    return f'"{moment.astimezone(timezone(offset)).isoformat()}"{datatype_suffix}'


def _check_age(read: Read, now_us: int) -> None:
    """Raise `IncompleteRange` if the start or the end of the range is older than the history's `max_age`.

    A range without a start begins at the oldest point that the history still has.
    """
    max_age_us = read.history.definition.max_age_us
    if max_age_us is None:
        return
    oldest_us = now_us - max_age_us
    if MIN_TIME_US < read.selection.start_us < oldest_us or read.selection.end_us < oldest_us:
        name = read.clause.name
        raise IncompleteRange(
            f"the history {name} keeps no points before {format_time(oldest_us)} (history.{name}.max_age); "
            "choose a later range, or leave out h:from"
        )
