"""`triplewire history archive`, `query` and `rollup`: the broker's journal as Parquet, and what it tells."""

from __future__ import annotations

import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import click

from triplewire.broker.config.connectors import MECHANISMS
from triplewire.clients.commands.common import Access, access_options, url_option
from triplewire.clients.commands.help import example
from triplewire.clients.historic.part_files import is_local

from .archive_rows import FORMATS, write_rows
from .options import Destination, Duration, Pace, SparkChoice, Time, pace_options, spark_options

_archive_option = click.option(
    "--archive",
    "path",
    metavar="ARCHIVE",
    required=True,
    help="The --out of `history archive`.",
)


@click.command(
    short_help="Archive a broker's changes as Parquet files",
    epilog=example("triplewire history archive --data data --out archive --once"),
)
@url_option
@access_options
@click.option(
    "--data",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="Read a broker's data directory on this machine, running or not, instead of --url.",
)
@click.option(
    "--kafka",
    metavar="URL",
    help="Read the topic of brokers that share a dataset instead, as kafka://host:9092/triplewire.",
)
@click.option(
    "--secret",
    type=click.Path(exists=True, dir_okay=False, resolve_path=True),
    help="With --kafka: file with the password of its user.",
)
@click.option("--sasl", type=click.Choice(MECHANISMS), help="With --kafka: how its user logs in.  [PLAIN]")
@click.option("--out", metavar="ARCHIVE", required=True, help="Write to this folder, or any path of Spark's.")
@click.option("--once", is_flag=True, help="Archive what there is now, and end.")
@click.option(
    "--every", type=Duration(), default="10s", show_default=True, help="Without --once: how often to write."
)
@click.option("--compact", is_flag=True, help="Merge the files of past days.")
@click.option(
    "--batch-bytes",
    type=click.IntRange(min=1),
    default=128 * 1024 * 1024,
    show_default=True,
    metavar="N",
    help="Approximate size of one batch.",
)
@spark_options
def archive(  # noqa: PLR0913, PLR0917 - one for each option
    url: str,
    data: Path | None,
    kafka: str | None,
    secret: str | None,
    sasl: str | None,
    out: str,
    once: bool,
    every: timedelta,
    compact: bool,
    batch_bytes: int,
    access: Access,
    spark: SparkChoice,
) -> None:
    """Archive a broker's journal as Parquet files, each change exactly once, until interrupted.

    Started again, it continues where it was.  The first run archives the whole dataset, too.
    """
    if data is not None and kafka is not None:
        raise click.UsageError("give --data or --kafka, one of the two")
    session = spark.session()
    from triplewire.clients.historic.archive import archiving  # noqa: PLC0415 - it needs Spark
    from triplewire.clients.historic.archive.archive import Archive  # noqa: PLC0415 - likewise
    from triplewire.clients.historic.journal.options import JournalOptions  # noqa: PLC0415 - slow to import

    if data is not None:
        options = JournalOptions(data=str(data.resolve()))
    elif kafka is not None:
        topic = kafka if "://" in kafka else f"kafka://{kafka}"
        options = JournalOptions(url=topic, secret=secret or "", sasl=sasl or "", ca=access.ca_file or "")
    else:
        options = JournalOptions(
            url=url,
            token=access.token or "",
            identity=(access.identity or "") if access.token is None else "",
            ca=access.ca_file or "",
            insecure=access.insecure,
        )
    settings = archiving.ArchiveSettings(None if once else every.total_seconds(), compact, batch_bytes)
    with _until_interrupted() as stopped:
        archiving.Archiving(Archive(session, _absolute(out)), options, settings).run(stopped)


@contextmanager
def _until_interrupted() -> Iterator[threading.Event]:
    """Set by SIGINT and SIGTERM: what there is by then is archived, and the command ends."""
    stopped = threading.Event()
    numbers = (signal.SIGINT, signal.SIGTERM)
    before = [signal.signal(number, lambda *_: stopped.set()) for number in numbers]
    try:
        yield stopped
    finally:
        for number, handler in zip(numbers, before, strict=True):
            signal.signal(number, handler)


def _absolute(path: str) -> str:
    return str(Path(path).resolve()) if is_local(path) and "://" not in path else path


@click.command(
    short_help="Print values of a time span from an archive",
    epilog=example(
        "triplewire history query --archive archive --sensor http://example.org/kitchen --from 2026-05-01"
    ),
)
@_archive_option
@click.option("--sensor", metavar="IRI", help="Select observations of this sensor.")
@click.option("--property", metavar="IRI", help="Select observations of this property.")
@click.option(
    "--subject",
    metavar="IRI",
    help="Instead of observations: select the values of this subject's --predicate.",
)
@click.option("--predicate", metavar="IRI", help="With --subject: a predicate whose value changes.")
@click.option("--graph", metavar="IRI", help="Select from this graph only.")
@click.option("--from", "start", type=Time(), required=True, help="Start, inclusive.")
@click.option("--to", "end", type=Time(), default="now", show_default=True, help="End, exclusive.")
@click.option(
    "--as-of", type=Time(), help="What the broker had at that time; by default all that was ever observed."
)
@click.option(
    "--within",
    type=Duration(),
    help="Read only days within this distance, if all observations reached the broker within it.",
)
@click.option(
    "--every",
    type=click.Choice(["minute", "hour", "day"]),
    help="Print min, max, mean, count and last of each.",
)
@click.option("--format", "format_", type=click.Choice(FORMATS), default="table", show_default=True)
@spark_options
def query(path: str, every: str | None, format_: str, spark: SparkChoice, **asked: Any) -> None:
    """Print values between two times from an archive.

    Observations are those with sosa:madeBySensor, resultTime, hasSimpleResult and observedProperty.  With --subject and
    --predicate the time is that of the change.
    """
    if (asked["sensor"] is None) == (asked["subject"] is None and asked["predicate"] is None):
        raise click.UsageError("give --sensor, or --subject and --predicate, one of the two")
    if asked["sensor"] is None and None in {asked["subject"], asked["predicate"]}:
        raise click.UsageError("--subject and --predicate belong together")
    if asked["start"] >= asked["end"]:
        raise click.UsageError("--from is not before --to")
    session = spark.session()
    from triplewire.clients.historic.archive.archive import Archive  # noqa: PLC0415 - it needs Spark
    from triplewire.clients.historic.archive.slices import Slice, ask  # noqa: PLC0415 - likewise

    try:
        answer = ask(Archive(session, _absolute(path)), Slice(**asked), every)  # type: ignore[arg-type]  # click checked
    except ValueError as error:
        raise click.UsageError(str(error)) from error
    write_rows(answer.rows, answer.columns, format_, sys.stdout)


@click.command(
    short_help="Load hourly or daily values into a broker",
    epilog=example("triplewire history rollup --archive archive --from 2026-05-01 --every day"),
)
@url_option
@access_options
@pace_options
@_archive_option
@click.option("--sensor", metavar="IRI", help="Select one sensor.")
@click.option("--property", metavar="IRI", help="Select one property.")
@click.option("--from", "start", type=Time(), required=True, help="First hour or day.")
@click.option(
    "--to",
    "end",
    type=Time(),
    default="now",
    show_default=True,
    help="End; hours and days that end later are left out.",
)
@click.option("--every", type=click.Choice(["hour", "day"]), default="hour", show_default=True)
@click.option(
    "--statistic",
    "statistics",
    type=click.Choice(["min", "max", "mean", "count", "last"]),
    multiple=True,
    help="Repeat it for several.  [all five]",
)
@click.option(
    "--grace",
    type=Duration(),
    default="1h",
    show_default=True,
    help="Wait so long after the end of an hour or day for late observations.",
)
@click.option(
    "--base", metavar="IRI", default="http://localhost/", show_default=True, help="Beginning of the new IRIs."
)
@click.option("--graph", metavar="IRI", help="Load into this graph, not the default graph.")
@click.option("--out", metavar="DIR", help="Write partitions for `history parts`, and load nothing.")
@spark_options
def rollup(  # noqa: PLR0913, PLR0917 - one for each option
    url: str,
    access: Access,
    pace: Pace,
    path: str,
    every: str,
    statistics: tuple[str, ...],
    grace: timedelta,
    base: str,
    graph: str | None,
    out: str | None,
    spark: SparkChoice,
    **asked: Any,
) -> None:
    """Load hourly or daily values of an archive into a broker, as observations with their provenance.

    Repeating it changes only what late observations have changed.
    """
    session = spark.session()
    from triplewire.clients.historic.archive import rollups, slices  # noqa: PLC0415 - it needs Spark
    from triplewire.clients.historic.archive.archive import Archive, spark_errors  # noqa: PLC0415 - likewise

    one = Archive(session, _absolute(path))
    wanted = rollups.Rollup(every, "", base, statistics or rollups.STATISTICS)  # type: ignore[arg-type]  # click has checked both
    try:
        with spark_errors():
            if graph is not None:
                slices.iri_term(graph)
            done = rollups.rolled_up(one, slices.Slice(**asked), wanted, grace)
            manifest = done.write(_absolute(out) if out is not None else one.files.at("rollups"))
    except ValueError as error:
        raise click.UsageError(str(error)) from error
    if out is not None:
        print(f"{out}: {manifest.lines:,} quads", file=sys.stderr)
    else:
        destination = Destination(url, None, None, graph, access)
        # First what is not true any more goes, then all comes: in between there is no result, rather than two.
        with destination.client() as client, spark_errors():
            rollups.take_away(client, done.results(), graph)
        # The broker may have lost what it was sent before: it knows itself what it has.
        destination.load(one.files.at("rollups"), replace(pace, anew=True), spark)
    done.close()
