"""The command `triplewire points`, which lists a broker's histories and reads their points."""

from __future__ import annotations

import io
import sys
from collections.abc import Iterable
from dataclasses import replace
from datetime import UTC, datetime, timedelta, tzinfo
from itertools import islice
from typing import IO, Any, cast

import click
from pyoxigraph import Literal, QueryResultsFormat, QuerySolutions, parse_query_results

from triplewire.broker.errors import HistoryIncomplete
from triplewire.broker.values.durations import Duration, parse_duration
from triplewire.broker.values.relative_times import parse_relative_time
from triplewire.broker.values.zones import parse_zone
from triplewire.broker.wire.aggregates import AGGREGATES, CLOSED_ENDS, COMBINATIONS, DEFAULT_AGGREGATES, RESTARTS
from triplewire.broker.wire.media import TSV_RESULTS_FORMAT
from triplewire.broker.wire.results import encode_rows
from triplewire.broker.wire.serializers import write_results
from triplewire.clients.prefixes import TermFormatter, escape_control_characters
from triplewire.clients.protocol.histories import History, Period, PointOptions
from triplewire.clients.sparql import SparqlClient
from triplewire.jsap.lexical import to_lexical_form

from .common import CredentialAndTlsOptions, DurationParam, broker_options, is_terminal
from .format_choice import FormatChoice
from .help import SectionedCommand, format_examples
from .point_edits import EditOptions, edit_options
from .point_keys import KeyExpander, parse_keys
from .query import print_table
from .sparql_client import create_client

_FORMATS = {
    "json": QueryResultsFormat.JSON,
    "xml": QueryResultsFormat.XML,
    "csv": QueryResultsFormat.CSV,
    "tsv": QueryResultsFormat.TSV,
}
_MAX_TABLE_ROWS = 1000  # A history can have millions of points, and a table must be complete before it is printed.
_HISTORY_COLUMNS = ("name", "key", "value", "first", "last", "missing")


def _parse_time(_: click.Context, __: click.Parameter, text: str | None) -> datetime | str | None:
    return datetime.now(UTC) if text == "now" else text


def _parse_interval(context: click.Context, parameter: click.Parameter, text: str | None) -> timedelta | str | None:
    if text is None or (parse_duration(text) or Duration()).months:
        return text
    return DurationParam().convert(text, parameter, context)


@click.command(
    cls=SectionedCommand,
    epilog=format_examples(
        "triplewire points temperatures --key http://example.org/kitchen --last 10",
        "triplewire points temperatures --from 2026-05-01 --every 1d --timezone Europe/Rome",
        "triplewire points energy --aggregates increase --combine sum --keys 'SELECT * { ?meter :in ?floor }'",
        "triplewire points temperatures --delete --key http://example.org/kitchen --above 80 --dry-run",
    ),
)
@broker_options()
@click.option(
    "--key",
    metavar="[VARIABLE=]KEY",
    multiple=True,
    callback=parse_keys,
    help="Select this key: an IRI, a prefixed name, a literal's text, or a term in N-Triples."
    " Can be repeated.  [all keys]",
)
@click.option("--from", "start", metavar="TIME", callback=_parse_time, help="Start, inclusive.")
@click.option("--to", "end", metavar="TIME", callback=_parse_time, help="End, exclusive.")
@click.option("--last", metavar="N", type=click.IntRange(min=1), help="Print the last N points of each key.")
@click.option("--at", metavar="TIME", callback=_parse_time, help="Print each key's last point at or before this time.")
@click.option(
    "--every",
    metavar="DURATION",
    callback=_parse_interval,
    help="Print the aggregates of each interval, such as 15m, 1d, 1w or P1M (a month).",
)
@click.option(
    "--align",
    type=click.Choice(["calendar"]),
    help="Start weeks on Monday, and intervals of less than a day at local midnight.",
)
@click.option(
    "--closed",
    type=click.Choice(CLOSED_ENDS),
    help="With end, a point counts for the interval that it ends, as suits an amount of rain.  [start]",
)
@click.option(
    "--aggregates",
    metavar="NAME,...",
    help=f"Any of {', '.join(AGGREGATES)}. Without --every, of the whole period.  [{','.join(DEFAULT_AGGREGATES)}]",
)
@click.option("--fill", type=click.Choice(["previous"]), help="Carry the last earlier value into each interval.")
@click.option(
    "--max-hold", metavar="DURATION", help="Let a value hold at most this long, such as 2h, or none.  [the history's]"
)
@click.option(
    "--restarts",
    type=click.Choice(list(RESTARTS)),
    help="For increase: true for counters that start again from zero, false for lifetime totals.  [the history's]",
)
@click.option(
    "--keys",
    metavar="SELECT",
    help="Select the keys in this query's columns that are named like the key's variables. Other columns are labels.",
)
@click.option("--combine", type=click.Choice(COMBINATIONS), help="Combine the aggregates of keys with the same labels.")
@click.option("--order", type=click.Choice(["key", "time"]), help="What to sort the rows by first.  [key]")
@click.option("--timezone", metavar="NAME", help="The zone in which days start, and of times without an offset.  [UTC]")
@click.option("--format", "format_", type=FormatChoice(list(_FORMATS)), help="Format of the results.")
@click.option(
    "--local-times", is_flag=True, help="Write times with the offset of --timezone, as the table always does."
)
@edit_options
@click.argument("name", required=False)
def points(
    url: str,
    name: str | None,
    format_: str | None,
    access: CredentialAndTlsOptions,
    edit: EditOptions,
    *,
    local_times: bool,
    **selection: Any,
) -> None:
    """Print points of the history NAME, which a running broker records. Without NAME, list the histories.

    A TIME is a date, a time such as 2026-05-04T10:00:00Z, or a relative time such as `now`, `now-15m` or `now-1d/d`
    (the start of yesterday). `newest-1h` counts from each key's newest point.

    A terminal shows a table of up to 1,000 rows. A pipe or file gets all rows as TSV; --format chooses another format.
    If the broker lacks a part of the period, the command prints the other points, names that part, and exits with 1.

    --delete and --rename-to say how many points they would change, and ask first. --undo takes either back.

    For the Parquet archive, see `triplewire archive query`.
    """
    action = edit.choose_action(selection | {"format_": format_})
    if name is None and (action or any(value is not None for value in selection.values())):
        raise click.UsageError("give the NAME of a history; `triplewire points` lists them")
    if format_ is None and not is_terminal():
        format_ = "tsv"
    with create_client(url, access) as client:
        if name is None:
            _print_histories(client.histories(), format_)
            return
        missing_periods: list[Period] = []
        try:
            expander = KeyExpander(client, name)
            selection["key"] = expander.expand_keys(selection["key"])
            expander.warn_of_unknown_keys(selection["key"])
            if action is not None:
                edit = replace(edit, rename_to=expander.expand_new_keys(edit.rename_to, selection["key"]))
                edit.apply(client.edit_history(name), name, _resolve_relative_times(selection))
                return
            options = cast("PointOptions", selection | {"on_missing": missing_periods.extend})
            pages = client.download_points(name, TSV_RESULTS_FORMAT.media_type, **options)
            if selection["timezone"] and (local_times or format_ is None):
                pages = (_convert_times(page, parse_zone(selection["timezone"])) for page in pages)
            _print_points(client, pages, format_)
        except ValueError as error:
            raise click.UsageError(str(error)) from error
    if missing_periods:
        sys.stdout.flush()
        raise HistoryIncomplete(name, missing_periods)


def _resolve_relative_times(selection: dict[str, Any]) -> dict[str, Any]:
    """Make the range of an edit absolute, so that it does not move while the user is asked to confirm."""
    now = datetime.now(parse_zone(selection["timezone"] or "UTC"))
    resolved = dict(selection)
    for option in ("start", "end"):
        if isinstance(text := selection[option], str):
            resolved[option] = parse_relative_time(text, now) or text
    return resolved


def _print_histories(histories: list[History], format_: str | None) -> None:
    rows = [
        (
            history.name,
            ", ".join(history.key),
            history.value,
            *(to_lexical_form(time, None)[0] if time else "" for time in (history.first, history.last)),
            ", ".join(map(str, history.missing)),
        )
        for history in histories
    ]
    if format_ is None:
        print_table(_HISTORY_COLUMNS, rows)
        return
    document = encode_rows(_HISTORY_COLUMNS, [tuple(Literal(text) if text else None for text in row) for row in rows])
    write_results(_parse_solutions(io.BytesIO(document.encode()), "json"), sys.stdout.buffer, _FORMATS[format_])


def _convert_times(page: bytes, zone: tzinfo) -> bytes:
    """Rewrite the column `time` of a page of TSV results with the offsets of a zone."""
    header, *lines = page.splitlines(keepends=True)
    column = header.split().index(b"?time")
    rows = [line.split(b"\t") for line in lines]
    for row in rows:
        if row[column].startswith(b'"'):
            text = row[column].split(b'"')[1]
            local_time = datetime.fromisoformat(text.decode()).astimezone(zone)
            row[column] = row[column].replace(text, local_time.isoformat().encode())
    return header + b"".join(map(b"\t".join, rows))


def _print_points(client: SparqlClient, pages: Iterable[bytes], format_: str | None) -> None:
    solutions = _parse_solutions(cast("IO[bytes]", _JoinedTsvPages(pages)), "tsv")
    if format_ is None:
        _print_point_table(solutions, TermFormatter(client.prefixes() or {}))
    else:
        write_results(solutions, sys.stdout.buffer, _FORMATS[format_])


def _print_point_table(solutions: QuerySolutions, formatter: TermFormatter) -> None:
    names = [variable.value for variable in solutions.variables]

    def format_cell(name: str, term: Any) -> str:
        if term is None:
            return ""
        return escape_control_characters(term.value) if name == "time" else formatter.format(term)

    rows = [[format_cell(name, row[name]) for name in names] for row in islice(solutions, _MAX_TABLE_ROWS)]
    print_table(names, rows)
    if next(solutions, None) is not None:
        print("There are more. Select fewer with --key, --from, --last or --every, or print all with --format.")


def _parse_solutions(source: IO[bytes], format_: str) -> QuerySolutions:
    solutions = parse_query_results(source, _FORMATS[format_])
    assert isinstance(solutions, QuerySolutions)
    return solutions


class _JoinedTsvPages:
    """A binary file with the rows of all pages, and only the first page's header. It holds one page at a time."""

    def __init__(self, pages: Iterable[bytes]) -> None:
        self._chunks = filter(None, (page.partition(b"\n")[2] if number else page for number, page in enumerate(pages)))
        self._chunk = io.BytesIO()

    def read(self, size: int = -1) -> bytes:
        if data := self._chunk.read(size):
            return data
        self._chunk = io.BytesIO(next(self._chunks, b""))
        return self._chunk.read(size)
