"""The command `triplewire journal`, which inspects, restores and backs up a broker's data directory."""

from __future__ import annotations

import json
import sys
from datetime import UTC, datetime
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING

import click

from triplewire.broker.errors import ConfigError
from triplewire.broker.journal.inspection import SegmentVerificationReport, SnapshotVerificationReport
from triplewire.broker.journal.point_in_time import PointInTime
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.clients.commands.help import format_examples
from triplewire.clients.commands.republish import republish

from .serve import config_option, config_override_option

if TYPE_CHECKING:
    from triplewire.broker.config import Config
    from triplewire.broker.server.backup.directory import BackupReport

_directory_argument = click.argument(
    "directory", metavar="DIR", type=click.Path(exists=True, file_okay=False, path_type=Path)
)


@click.group()
def journal() -> None:
    """Verify, print, restore and back up the journal in a broker's data directory, also while it runs."""


journal.add_command(republish)


@journal.command(short_help="Check all files for damage", epilog=format_examples("triplewire journal verify data"))
@_directory_argument
@config_option
@config_override_option
def verify(directory: Path, config_path: Path | None, settings: tuple[str, ...]) -> int:
    """Check the journal, the snapshots and all other files for damage. The exit code is 1 if one is damaged.

    With the broker's settings, this includes the state that they place outside DIR.
    """
    from triplewire.broker.dataset.opening import describe_missing_journal
    from triplewire.broker.journal import inspection, recovery
    from triplewire.broker.server.backup.side_files import list_side_files

    recovery.check_is_not_incomplete_backup(directory)
    report = inspection.verify_data_directory(directory)
    for snapshot in report.snapshot_reports:
        print(_format_snapshot_report(snapshot))
    for segment in report.segment_reports:
        print(_format_segment_report(segment))
    if report.gap_problem:
        print(report.gap_problem)
    problems = list(report.problems)
    if loss := describe_missing_journal(directory):
        print(loss)
        problems.append(loss)
    for file in list_side_files(directory, _load_settings_for_directory(directory, config_path, settings)):
        if problem := file.find_problem():
            problems.append(problem)
        print(f"file {file.name}: {problem or 'intact'}")
    if not problems:
        print(f"whole: {len(report.snapshot_reports)} snapshots, {len(report.segment_reports)} segments")
    return 1 if problems else 0


def _load_settings_for_directory(directory: Path, config_path: Path | None, settings: tuple[str, ...]) -> Config | None:
    """Load the settings of the broker that runs on `directory`, or return None if the command has none."""
    if config_path is None and not settings:
        return None
    return _load_settings(config_path, (*settings, f"store.data={directory}"))


def _load_settings(config_path: Path | None, settings: tuple[str, ...]) -> Config:
    from triplewire.broker import config
    from triplewire.broker.config.locations import locate_invalid_setting

    with locate_invalid_setting(config_path):
        return config.load(path=config_path, overrides=settings)


def _format_snapshot_report(report: SnapshotVerificationReport) -> str:
    if report.problem:
        return f"snapshot {report.sequence_number}: {report.problem}"
    return f"snapshot {report.sequence_number}: {report.quad_count} quads, {report.size_bytes} bytes"


def _format_segment_report(report: SegmentVerificationReport) -> str:
    torn = f", and {report.incomplete_tail_bytes} of an incomplete record" if report.incomplete_tail_bytes else ""
    if report.problem:
        return f"segment {report.path.name}: {report.problem}"
    records = (
        f"records {report.first_sequence_number} to {report.last_sequence_number}"
        if report.last_sequence_number >= report.first_sequence_number
        else "no record"
    )
    return f"segment {report.path.name}: {records}, {report.size_bytes} bytes{torn}"


@journal.command(
    short_help="Print the changes in order",
    epilog=format_examples("triplewire journal dump data --after 1000"),
)
@_directory_argument
@click.option("--after", default=0, show_default=True, metavar="N", help="Start after this record.")
@click.option("--to", "up_to", type=int, metavar="N", help="End with this record.")
@click.option(
    "--format",
    "format_",
    type=click.Choice(["text", "json"]),
    default="text",
    show_default=True,
    help="Format of the output.",
)
def dump(directory: Path, after: int, up_to: int | None, format_: str) -> None:
    """Print the changes in order: deleted quads with - and inserted quads with +, or one JSON object per record."""
    from triplewire.broker.journal import inspection

    for record in inspection.iter_journal_records(directory, after, up_to):
        sys.stdout.write(_format_record_as_text(record) if format_ == "text" else _format_record_as_json(record))


def _format_record_time(record: JournalRecord) -> str:
    timestamp = datetime.fromtimestamp(record.time_ms / 1000, UTC)
    return timestamp.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _format_record_as_text(record: JournalRecord) -> str:
    author = f" by {record.client}" if record.client else ""
    if record.history_edit:  # its arguments can be thousands of points
        author = f" {record.history_edit.splitlines()[0]}"
    parts = [f"# {record.sequence_number} {_format_record_time(record)}{author}\n"]
    parts += [f"- GRAPH {graph}\n" for graph in record.dropped_graphs]
    parts += [f"- {line}\n" for line in record.deleted_nquads.decode().splitlines()]
    parts += [f"+ {line}\n" for line in record.inserted_nquads.decode().splitlines()]
    parts += [f"+ GRAPH {graph.value}\n" for graph in record.to_quad_delta().created_graphs]
    return "".join(parts)


def _format_record_as_json(record: JournalRecord) -> str:
    document = {
        "sequence": record.sequence_number,
        "time": _format_record_time(record),
        "client": record.client,
        "added": record.inserted_nquads.decode().splitlines(),
        "removed": record.deleted_nquads.decode().splitlines(),
        "createdGraphs": sorted(graph.value for graph in record.to_quad_delta().created_graphs),
        "droppedGraphs": list(record.dropped_graphs),
    }
    return json.dumps(document, ensure_ascii=False) + "\n"


@journal.command(
    short_help="Write the current or an earlier dataset to a file",
    epilog=format_examples("triplewire journal restore data noon.nq --at 2026-05-04T12:00:00Z"),
)
@_directory_argument
@click.argument("out", type=click.Path(path_type=Path))
@click.option(
    "--at",
    metavar="TIME",
    help="A time, as 2026-05-04T10:00:00Z (local without a zone), or the number of a record.",
)
def restore(directory: Path, out: Path, at: str | None) -> None:
    """Write the dataset to an N-Quads file, as it is now or as it was at an earlier time."""
    from triplewire.broker.journal import backup

    result = backup.restore(directory, out, None if at is None else _parse_time_or_sequence(at))
    print(f"{out}: {result.quad_count} quads, as after record {result.last_sequence_number}", file=sys.stderr)
    if result.clock_anomaly_warning:
        print(
            f"that may not be what you mean: {result.clock_anomaly_warning}.  `triplewire journal dump` shows the "
            "times of all records;"
            " --at takes a record's number, too",
            file=sys.stderr,
        )


def _parse_time_or_sequence(text: str) -> PointInTime:
    if text.isascii() and text.isdigit() and len(text) != len("20260504"):
        return int(text)
    try:
        timestamp = datetime.fromisoformat(text)
    except ValueError as error:
        raise click.BadParameter(f"{text} is neither a time nor the number of a record", param_hint="--at") from error
    return timestamp if timestamp.tzinfo is not None else timestamp.astimezone()


@journal.command(
    short_help="Copy a data directory while the broker runs",
    epilog=format_examples("triplewire journal backup --complete --config broker.toml data backup"),
)
@_directory_argument
@click.argument("out", type=click.Path(path_type=Path))
@click.option("--complete", is_flag=True, help="Also copy the clients, keys, connectors and streams, with secrets.")
@config_option
@config_override_option
def backup(directory: Path, out: Path, config_path: Path | None, settings: tuple[str, ...], *, complete: bool) -> int:
    """Copy the dataset and its histories to a new directory for `serve --data`, or with --complete all state.

    With the broker's settings, this includes the state that they place outside DIR. The copy is verified. The exit
    code is 1 if a file is missing from it, for example because that file is damaged.
    """
    from triplewire.broker.server.backup.directory import back_up_directory

    config = _load_settings_for_directory(directory, config_path, settings)
    return _print_backup_report(out, back_up_directory(directory, out, config, complete=complete))


def _print_backup_report(out: Path, report: BackupReport) -> int:
    summary = f"{out}: up to record {report.result.last_sequence_number}, {report.result.size_bytes} bytes"
    failures = [f"missing from the backup: {failure}" for failure in report.failures]
    print(summary, *report.notes, *failures, sep="\n", file=sys.stderr)
    return 1 if failures else 0


@journal.command(
    "backup-kafka",
    short_help="Copy the state of brokers on Kafka while they run",
    epilog=format_examples("triplewire journal backup-kafka --config broker.toml backup"),
)
@click.argument("out", type=click.Path(path_type=Path))
@config_option
@config_override_option
def backup_kafka(out: Path, config_path: Path | None, settings: tuple[str, ...]) -> int:
    """Copy the dataset, clients, keys and connectors from Kafka to a new directory, with this broker's histories.

    The copy holds secrets, and is verified. The exit code is 1 if a file is missing from it.
    """
    config = _load_kafka_settings(config_path, settings)
    from triplewire.broker.server.backup.kafka import back_up_topics

    return _print_backup_report(out, back_up_topics(config, out))


@journal.command(
    "restore-kafka",
    short_help="Write a backup to new Kafka topics",
    epilog=format_examples("triplewire journal restore-kafka --config broker.toml backup"),
)
@_directory_argument
@config_option
@config_override_option
def restore_kafka(directory: Path, config_path: Path | None, settings: tuple[str, ...]) -> None:
    """Write a backup of `backup-kafka` to the topics that the settings name. No broker may have used them yet."""
    config = _load_kafka_settings(config_path, settings)
    from triplewire.broker.server.backup.kafka import restore_topics

    sequence, notes = restore_topics(config, directory)
    print(f"{config.journal.topic}: up to record {sequence}", *notes, sep="\n", file=sys.stderr)


def _load_kafka_settings(config_path: Path | None, settings: tuple[str, ...]) -> Config:
    config = _load_settings(config_path, settings)
    if not config.journal.kafka:
        raise ConfigError("journal.kafka is not set: pass the broker's settings with --config or --set")
    if find_spec("aiokafka") is None:
        raise ConfigError(describe_missing_extra("journal.kafka", "kafka"))
    return config
