"""The command `triplewire journal`, which prints a broker's records and exports its dataset."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from triplewire.broker.journal.point_in_time import PointInTime
from triplewire.broker.runtime.privacy import find_umask_like, tighten_umask
from triplewire.clients.commands.help import GroupWithLegacyCommands, format_examples
from triplewire.clients.commands.republish import republish

from .backup import (
    at_option,
    check_kafka_settings,
    directory_argument,
    load_settings,
    print_backup_report,
    warn_of_clock_anomaly,
)
from .journal_dump import dump, search_records
from .serve import config_option, config_override_option


@click.group(cls=GroupWithLegacyCommands, commands=[search_records, dump, republish])
def journal() -> None:
    """Find and print a broker's past changes, or export its dataset, also while the broker runs.

    See also `triplewire undo`, `backup`, `verify` and `restore`.
    """


@journal.command(
    short_help="Write the current or an earlier dataset to a file",
    epilog=format_examples("triplewire journal export data noon.nq --at 2026-05-04T12:00:00Z"),
)
@directory_argument
@click.argument("out", type=click.Path(path_type=Path))
@at_option
def export(directory: Path, out: Path, at: PointInTime | None) -> None:
    """Write the dataset to an N-Quads file, as it is now or as it was at an earlier time."""
    from triplewire.broker.journal import backup

    with tighten_umask(find_umask_like(directory)):
        result = backup.restore(directory, out, at)
    print(f"{out}: {result.quad_count} quads, as after record {result.last_sequence_number}", file=sys.stderr)
    warn_of_clock_anomaly(result.clock_anomaly_warning)


# The remaining commands are superseded. They keep their arguments, output streams and exit codes for existing scripts.

journal.add_command(
    click.Command(
        "restore", callback=export.callback, params=export.params, hidden=True, help="Use `triplewire journal export`."
    )
)


@journal.command(hidden=True)
@directory_argument
@config_option
@config_override_option
def verify(directory: Path, config_path: Path | None, settings: tuple[str, ...]) -> int:
    """Use `triplewire verify`."""
    from triplewire.broker.server.backup.verification import verify_directory

    verification = verify_directory(directory, load_settings(directory, config_path, settings).get_reliable_config())
    print(*verification.lines, sep="\n")
    return 1 if verification.is_damaged else 0


@journal.command(hidden=True)
@directory_argument
@click.argument("out", type=click.Path(path_type=Path))
@click.option("--complete", is_flag=True, help="Also copy the clients, keys, connectors and streams, with secrets.")
@config_option
@config_override_option
def backup(directory: Path, out: Path, config_path: Path | None, settings: tuple[str, ...], *, complete: bool) -> int:
    """Use `triplewire backup`. Without --complete, this copies only the dataset and its histories."""
    from triplewire.broker.server.backup.directory import back_up_directory

    loaded = load_settings(directory, config_path, settings)
    report = back_up_directory(directory, out, loaded.given_config, complete=complete)
    return print_backup_report(out, report, loaded, sys.stderr)


@journal.command("backup-kafka", hidden=True)
@click.argument("out", type=click.Path(path_type=Path))
@config_option
@config_override_option
def backup_kafka(out: Path, config_path: Path | None, settings: tuple[str, ...]) -> int:
    """Use `triplewire backup`."""
    loaded = load_settings(None, config_path, settings)
    check_kafka_settings(loaded)
    from triplewire.broker.server.backup.kafka import back_up_topics

    return print_backup_report(out, back_up_topics(loaded.config, out), loaded, sys.stderr)


@journal.command("restore-kafka", hidden=True)
@directory_argument
@config_option
@config_override_option
def restore_kafka(directory: Path, config_path: Path | None, settings: tuple[str, ...]) -> None:
    """Use `triplewire restore`."""
    loaded = load_settings(None, config_path, settings)
    check_kafka_settings(loaded)
    from triplewire.broker.server.backup.directory import describe_outside_locations
    from triplewire.broker.server.backup.kafka import restore_topics
    from triplewire.broker.server.backup.side_files import list_side_files

    summary = f"{loaded.config.journal.topic}: up to record {restore_topics(loaded.config, directory)}"
    file_names = [file.name for file in list_side_files(directory)]
    print(summary, *describe_outside_locations(loaded.config, file_names), sep="\n", file=sys.stderr)
