"""The commands `archive write`, `archive query` and `archive rollup`, which write and read the Parquet archive."""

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

from triplewire.broker.config.connectors import SASL_MECHANISMS
from triplewire.broker.runtime.privacy import PRIVATE_UMASK, find_umask_like
from triplewire.clients.commands.common import (
    CredentialAndTlsOptions,
    DurationParam,
    broker_options,
    credential_and_tls_options,
    require_one_broker,
    url_option,
)
from triplewire.clients.commands.default_directory import find_default_directory
from triplewire.clients.commands.graph_options import GraphResolver, resolve_graph_option
from triplewire.clients.commands.help import SectionedCommand, format_examples
from triplewire.clients.historic.part_files import is_local_path

from .archive_rows import OUTPUT_FORMATS, write_rows
from .dataset_load import load_into_dataset
from .options import LoadDestination, LoadPacingOptions, SparkOptions, TimeParam, load_pacing_options, spark_options

_archive_option = click.option(
    "--archive",
    "path",
    metavar="ARCHIVE",
    required=True,
    help="The --out of `archive write`.",
)
_as_of_option = click.option(
    "--as-of", type=TimeParam(), help="Select what the broker held at this time.  [everything ever observed]"
)


@click.group()
def archive() -> None:
    """Archive the changes of a broker as Parquet files, and query them. This needs the extra `spark`.

    For the histories that a running broker records, see `triplewire points`.
    """


@archive.command(
    cls=SectionedCommand,
    short_help="Archive a broker's changes as Parquet files",
    epilog=format_examples("triplewire archive write --out archive --once"),
)
@url_option
@credential_and_tls_options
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
@click.option("--sasl", type=click.Choice(SASL_MECHANISMS), help="With --kafka: the SASL mechanism.  [PLAIN]")
@click.option("--out", metavar="ARCHIVE", required=True, help="Write to this folder, or any path that Spark supports.")
@click.option("--once", is_flag=True, help="Archive the existing changes, and exit.")
@click.option(
    "--every",
    type=DurationParam(),
    default="10s",
    show_default=True,
    help="Without --once: how often to write.",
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
def write(  # noqa: PLR0917 - one for each option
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
    access: CredentialAndTlsOptions,
    spark: SparkOptions,
) -> None:
    """Archive a broker's journal as Parquet files, each change exactly once, until interrupted.

    After a restart, the command resumes where it stopped. The first run also archives the existing dataset.
    The command prints how many quads it has archived when it has caught up with the journal, and when it stops.
    """
    if data is not None and kafka is not None:
        raise click.UsageError("give either --data or --kafka")
    if kafka is None:
        data = data or find_default_directory(may_be_stopped=True)
    if data is None and kafka is None:
        require_one_broker(url)  # only a leader serves its journal
    session = spark.start_session()
    from triplewire.clients.historic.archive import archiving
    from triplewire.clients.historic.archive.archive import Archive
    from triplewire.clients.historic.journal.options import JournalSourceOptions

    if data is not None:
        options = JournalSourceOptions(data=str(data.resolve()))
    elif kafka is not None:
        topic = kafka if "://" in kafka else f"kafka://{kafka}"
        options = JournalSourceOptions(url=topic, secret=secret or "", sasl=sasl or "", ca=access.ca_file or "")
    else:
        options = JournalSourceOptions(
            url=url,
            token=access.token or "",
            identity=(access.client_id or "") if access.token is None else "",
            ca=access.ca_file or "",
            insecure=access.insecure,
        )
    if data is not None:
        _create_private_folder(out, find_umask_like(data), spark)
    elif access.token or access.client_id or secret:
        _create_private_folder(out, PRIVATE_UMASK, spark)
    settings = archiving.ArchiveSettings(None if once else every.total_seconds(), compact, batch_bytes)
    destination = Archive(session, _resolve_if_local(out))
    initial_count = destination.count_changes()

    def report() -> None:
        count = destination.count_changes()
        print(
            f"{out}: archived {count - initial_count:,} added or removed quads, {count:,} in total",
            file=sys.stderr,
        )

    with _stop_event_on_signal() as stopped:
        archiving.JournalArchiver(destination, options, settings, report).run(stopped)


@contextmanager
def _stop_event_on_signal() -> Iterator[threading.Event]:
    """Yield an event that SIGINT and SIGTERM set, so that the command can archive the remaining changes and exit."""
    stopped = threading.Event()
    signals = (signal.SIGINT, signal.SIGTERM)
    previous_handlers = [signal.signal(signal_number, lambda *_: stopped.set()) for signal_number in signals]
    try:
        yield stopped
    finally:
        for signal_number, handler in zip(signals, previous_handlers, strict=True):
            signal.signal(signal_number, handler)


def _create_private_folder(path: str, umask: int, spark: SparkOptions) -> None:
    """Create a missing local folder for Spark's output. The executors of a Spark cluster may be other users."""
    if umask and spark.is_local and _is_plain_local_path(path):
        Path(path).mkdir(0o777 & ~umask, parents=True, exist_ok=True)


def _is_plain_local_path(path: str) -> bool:
    return is_local_path(path) and "://" not in path


def _resolve_if_local(path: str) -> str:
    return str(Path(path).resolve()) if _is_plain_local_path(path) else path


@archive.command(
    cls=SectionedCommand,
    short_help="Print values of a time span from an archive",
    epilog=format_examples(
        "triplewire archive query --archive archive --sensor http://example.org/kitchen --from 2026-05-01"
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
@click.option("--from", "start", type=TimeParam(), required=True, help="Start, inclusive.")
@click.option("--to", "end", type=TimeParam(), default="now", show_default=True, help="End, exclusive.")
@_as_of_option
@click.option(
    "--within",
    type=DurationParam(),
    help="Maximum delay with which observations reached the broker. Other days are not read.",
)
@click.option(
    "--every",
    type=click.Choice(["minute", "hour", "day"]),
    help="Print min, max, mean, count and last value of each period.",
)
@click.option(
    "--format",
    "format_",
    type=click.Choice(OUTPUT_FORMATS),
    default="table",
    show_default=True,
    help="Format of the output.",
)
@spark_options
def query(path: str, every: str | None, format_: str, spark: SparkOptions, **selection: Any) -> None:
    """Print the values between two times from an archive.

    An observation is a subject with sosa:madeBySensor, resultTime, hasSimpleResult and observedProperty. With
    --subject and --predicate, the time of a value is the time of the change.
    """
    if (selection["sensor"] is None) == (selection["subject"] is None and selection["predicate"] is None):
        raise click.UsageError("give either --sensor, or --subject and --predicate")
    if selection["sensor"] is None and None in {selection["subject"], selection["predicate"]}:
        raise click.UsageError("--subject and --predicate must be given together")
    if selection["start"] >= selection["end"]:
        raise click.UsageError("--from is not before --to")
    if selection["graph"] is not None:
        selection["graph"] = GraphResolver(None).resolve(selection["graph"])
    session = spark.start_session()
    from triplewire.clients.historic.archive.archive import Archive
    from triplewire.clients.historic.archive.slices import ArchiveQueryFilter, query_archive

    try:
        results = query_archive(
            Archive(session, _resolve_if_local(path)),
            ArchiveQueryFilter(**selection),
            every,  # type: ignore[arg-type]  # click checked
        )
    except ValueError as error:
        raise click.UsageError(str(error)) from error
    write_rows(results.rows, results.columns, format_, sys.stdout)


@archive.command(
    cls=SectionedCommand,
    short_help="Load hourly or daily values into a broker",
    epilog=format_examples("triplewire archive rollup --archive archive --from 2026-05-01 --every day"),
)
@broker_options()
@load_pacing_options
@_archive_option
@click.option("--sensor", metavar="IRI", help="Select one sensor.")
@click.option("--property", metavar="IRI", help="Select one property.")
@click.option("--from", "start", type=TimeParam(), required=True, help="First hour or day.")
@click.option(
    "--to",
    "end",
    type=TimeParam(),
    default="now",
    show_default=True,
    help="End; hours and days that end later are left out.",
)
@_as_of_option
@click.option(
    "--every",
    type=click.Choice(["hour", "day"]),
    default="hour",
    show_default=True,
    help="The period that each value summarizes.",
)
@click.option(
    "--statistic",
    "statistics",
    type=click.Choice(["min", "max", "mean", "count", "last"]),
    multiple=True,
    help="Repeat it for several.  [all five]",
)
@click.option(
    "--grace",
    type=DurationParam(),
    default="1h",
    show_default=True,
    help="How long to wait for late observations after an hour or day has ended.",
)
@click.option("--base", metavar="IRI", default="http://localhost/", show_default=True, help="Prefix of the new IRIs.")
@click.option("--graph", metavar="IRI", help="Load into this graph, not the default graph.")
@click.option("--out", metavar="DIR", help="Write parts for `import parts`, and load nothing.")
@spark_options
def rollup(  # noqa: PLR0917 - one for each option
    url: str,
    access: CredentialAndTlsOptions,
    pace: LoadPacingOptions,
    path: str,
    every: str,
    statistics: tuple[str, ...],
    grace: timedelta,
    base: str,
    graph: str | None,
    out: str | None,
    spark: SparkOptions,
    **selection: Any,
) -> None:
    """Load hourly or daily values of an archive into a broker, as observations with their provenance.

    Repeating the command changes only the values that late observations have affected.

    Observations count even if they were deleted later. --as-of now leaves out those of an undone import, but also
    those that retention has deleted. A period that has no observations left keeps the values of an earlier run.
    """
    graph = resolve_graph_option(graph, url if out is None else None, access)
    session = spark.start_session()
    from triplewire.clients.historic.archive import rollups, slices
    from triplewire.clients.historic.archive.archive import Archive, translate_spark_errors

    source_archive = Archive(session, _resolve_if_local(path))
    settings = rollups.RollupSettings(every, "", base, statistics or rollups.ALL_STATISTIC_NAMES)  # type: ignore[arg-type]  # click has checked both
    try:
        with translate_spark_errors():
            if graph is not None:
                slices.format_iri_term(graph)
            result = rollups.compute_rollups(source_archive, slices.ArchiveQueryFilter(**selection), settings, grace)
            if out is not None and _is_plain_local_path(path):
                _create_private_folder(out, find_umask_like(Path(path)), spark)
            manifest = result.write_part_files(
                _resolve_if_local(out) if out is not None else source_archive.files.path_of("rollups")
            )
    except ValueError as error:
        raise click.UsageError(str(error)) from error
    if out is not None:
        print(f"{out}: {manifest.total_lines:,} quads", file=sys.stderr)
    else:
        destination = LoadDestination(url, None, None, graph, access)
        # Delete outdated results before loading, so that a rollup briefly has no result rather than two.
        with destination.create_client() as client, translate_spark_errors():
            rollups.delete_outdated_rollup_values(client, result.iter_observation_values(), graph)
        # Ignore the saved progress, because the broker may have lost earlier data. Sending it again is harmless.
        load_into_dataset(
            source_archive.files.path_of("rollups"), destination, replace(pace, restart_from_beginning=True), spark
        )
    result.close()
