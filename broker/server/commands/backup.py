"""The commands `triplewire backup`, `verify` and `restore`."""

from __future__ import annotations

import re
import sys
from dataclasses import replace
from datetime import datetime
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING

import click

from triplewire.broker.errors import ConfigError
from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.broker.runtime.owner_file import DEFAULT_DATA_DIRECTORY
from triplewire.broker.values.times import parse_time_option
from triplewire.clients.commands.common import DEFAULT_BROKER_URL, format_count
from triplewire.clients.commands.default_directory import check_default_directory_is_meant
from triplewire.clients.commands.help import format_examples

from .serve import config_option, config_override_option

if TYPE_CHECKING:
    from triplewire.broker.backup.directory import BackupReport
    from triplewire.broker.backup.settings import BackupSettings
    from triplewire.broker.config import Config
    from triplewire.broker.journal.point_in_time import PointInTime

_COMPACT_DATE_PATTERN = re.compile(r"20[0-9]{2}(0[1-9]|1[0-2])(0[1-9]|[12][0-9]|3[01])")
_EXISTING_DIRECTORY = click.Path(exists=True, file_okay=False, path_type=Path)
_NEW_DIRECTORY = click.Path(file_okay=False, path_type=Path)


def _parse_point_in_time(_: click.Context, __: click.Parameter, text: str | None) -> PointInTime | None:
    if text is None:
        return None
    if text.isascii() and text.isdigit() and not _COMPACT_DATE_PATTERN.fullmatch(text):
        return int(text)
    try:
        timestamp = parse_time_option(text)
        return timestamp if timestamp.tzinfo is not None else timestamp.astimezone()
    except (ValueError, OverflowError) as error:
        raise click.BadParameter(f"{text} is neither a time nor the number of a record") from error


directory_argument = click.argument("directory", metavar="DIR", type=_EXISTING_DIRECTORY)
default_directory_argument = click.argument(
    "directory", metavar="[DIR]", type=_EXISTING_DIRECTORY, default=DEFAULT_DATA_DIRECTORY
)
at_option = click.option(
    "--at",
    metavar="TIME",
    callback=_parse_point_in_time,
    help="A time, as 2026-05-04T10:00:00Z (local without a zone), or the number of a record.",
)


@click.command(epilog=format_examples("triplewire backup monday --config broker.toml"))
@click.argument("out", type=_NEW_DIRECTORY)
@click.option(
    "--data",
    metavar="DIR",
    type=_EXISTING_DIRECTORY,
    help="The broker's data directory, or with --config its security.directory.  [store.data, or triplewire-data]",
)
@click.option(
    "--without-secrets",
    is_flag=True,
    help="Copy only the dataset and its histories, as for someone else. Such a copy cannot replace the broker.",
)
@config_option
@config_override_option
def backup(
    out: Path, data: Path | None, config_path: Path | None, settings: tuple[str, ...], *, without_secrets: bool
) -> int:
    """Copy all state of a broker to the new directory OUT. The broker can keep running.

    The backup has the dataset, the histories, the clients and keys, the streams and the state of the connectors, so it
    holds secrets. With the broker's settings, it includes the state that they place elsewhere, or on Kafka.

    The backup is verified. The exit code is 1 if it lacks something, such as a damaged file.
    """
    from triplewire.broker.backup.directory import back_up_directory, describe_overlooked_keys

    data = _drop_security_directory(data, config_path, settings)
    loaded = load_settings(data, config_path, settings)
    config = loaded.config
    if _is_on_kafka(config, data):
        if without_secrets:
            raise click.UsageError("--without-secrets is only for a single broker: use `triplewire export` instead")
        _check_kafka_settings(loaded)
        from triplewire.broker.backup.kafka import back_up_topics

        report = back_up_topics(config, out)
    else:
        directory = _get_data_directory(loaded)
        if data is None and config_path is None and directory == Path(DEFAULT_DATA_DIRECTORY) and directory.exists():
            check_default_directory_is_meant(DEFAULT_BROKER_URL)
        report = back_up_directory(directory, out, loaded.given_config, complete=not without_secrets)
        if not without_secrets:
            report.failures.extend(describe_overlooked_keys(config))
    return _print_backup_report(out, report, loaded)


@click.command(epilog=format_examples("triplewire verify monday"))
@default_directory_argument
@config_option
@config_override_option
def verify(directory: Path, config_path: Path | None, settings: tuple[str, ...]) -> int:
    """Check a backup, or the data directory of a broker, which can keep running. DIR defaults to triplewire-data.

    The exit code is 1 if a file is damaged, or missing from a backup. With the broker's settings, the check of a data
    directory includes the state that they place elsewhere.
    """
    from triplewire.broker.backup.directory import check_is_data_directory
    from triplewire.broker.backup.verification import verify_directory

    check_is_data_directory(directory)
    verification = verify_directory(directory, load_settings(directory, config_path, settings).get_reliable_config())
    print(*verification.lines, sep="\n")
    return 1 if verification.is_damaged or verification.was_incomplete else 0


@click.command(
    epilog=format_examples(
        "triplewire restore monday --data restored",
        "triplewire restore triplewire-data --data earlier --at 2026-05-04T12:00",
    )
)
@click.argument("source", type=_EXISTING_DIRECTORY)
@click.option(
    "--data",
    metavar="DIR",
    type=_NEW_DIRECTORY,
    help="The new or empty data directory.  [store.data, or triplewire-data]",
)
@at_option
@click.option("--partial", is_flag=True, help="Restore the rest if a file, such as a history, is missing or damaged.")
@config_option
@config_override_option
def restore(
    source: Path,
    data: Path | None,
    at: PointInTime | None,
    config_path: Path | None,
    settings: tuple[str, ...],
    *,
    partial: bool,
) -> None:
    """Create a data directory from SOURCE, which is a backup or another data directory, and stays unchanged.

    With --at, one more update takes the dataset back to that time. Histories, clients, invitations, streams and
    connectors do not go back: they continue from where they are in SOURCE. Outputs send the changes when the broker
    starts; with the broker's settings, the command shows their messages first. To take back one update and keep the
    later ones, use `triplewire undo`.

    With the broker's settings, state that they place elsewhere is put there, unless that place already has state. With
    the settings of brokers on Kafka, the backup is written to their topics, which must be unused. That also moves a
    single broker to Kafka.
    """
    from triplewire.broker.backup.restore import restore_directory
    from triplewire.broker.journal.point_in_time import describe_record, find_clock_anomaly

    data = _drop_security_directory(data, config_path, settings)
    loaded = load_settings(data, config_path, settings)
    config = loaded.get_reliable_config()
    if _is_on_kafka(config, data):
        _check_kafka_settings(loaded)
        from triplewire.broker.backup.moving import is_from_single_broker, move_to_topics

        if config.security.cluster_key:  # the logins go into the topics
            config = replace(config, security=replace(config.security, directory=""))
        if not is_from_single_broker(source):
            if at is not None:
                raise click.UsageError("a backup of brokers on Kafka has only one state: leave out --at")
            _restore_to_kafka(source, config, partial=partial)
            return
        target, next_step = config.journal.topic, "start the brokers"
        _warn_of_effects(source, at, config)
        report = move_to_topics(config, source, at, partial=partial)
    else:
        target = str(_get_data_directory(loaded))
        next_step = "start the broker" if data is None else f"start with --data {target}"
        if config.journal.kafka:
            next_step += " as a single broker; to restore the topics instead, replace --data with --set store.data=DIR"
        _warn_of_effects(source, at, config)
        report = restore_directory(source, Path(target), config, at, partial=partial)
    print(f"{target}: the dataset as after {describe_record(source, report.sequence)}")
    if (undo := report.undo_record) is not None:
        print(
            f"record {undo.sequence} undoes {format_count(undo.sequence - 1 - report.sequence, 'later record')}:"
            f" {format_count(undo.added_count, 'quad')} added, {undo.removed_count:,} removed"
        )
    for name in report.reset_feeds:
        print(f"the feed {name} will apply its present document again")
    print(*report.notes, f"stop the old broker if it still runs, and {next_step}", sep="\n")
    if isinstance(at, datetime):
        warn_of_clock_anomaly(find_clock_anomaly(source, report.sequence))


def _is_on_kafka(config: Config, data: Path | None) -> bool:
    """Return whether the command is for the topics. With --data it is not, unless that has a broker's copy of them."""
    from triplewire.broker.journal.copy_folder import is_copy

    return bool(config.journal.kafka) and (data is None or is_copy(data))


def _warn_of_effects(source: Path, at: PointInTime | None, config: Config) -> None:
    if at is not None:
        from triplewire.broker.backup.effects import describe_effects

        for line in describe_effects(source, at, config):
            print(line, file=sys.stderr)


def _restore_to_kafka(source: Path, config: Config, *, partial: bool) -> None:
    from triplewire.broker.backup.kafka import restore_topics
    from triplewire.broker.backup.restore import accept_losses, place_outside_state
    from triplewire.broker.backup.side_files import list_side_files, name_state_folders
    from triplewire.broker.journal.snapshot import list_snapshot_sequence_numbers

    damage = [f"{file.path}, because {problem}" for file in list_side_files(source) if (problem := file.find_problem())]
    losses = accept_losses(source, max(list_snapshot_sequence_numbers(source), default=0), damage, partial=partial)
    sequence = restore_topics(config, source)
    print(f"{config.journal.topic}: up to record {sequence}")
    for note in (*losses, *place_outside_state(source, name_state_folders(config))):
        print(note)


def load_settings(data: Path | None, config_path: Path | None, settings: tuple[str, ...]) -> BackupSettings:
    """Load the settings of the broker that runs on `data`, and warn of the mistakes that do not matter here."""
    from triplewire.broker.backup.settings import BackupSettings
    from triplewire.broker.config.state_folders import watch_state_folders

    loaded = BackupSettings.load(config_path, settings, data)
    watch_state_folders(loaded.config)
    for error in dict.fromkeys(loaded.harmless_errors):
        print(f"warning: {error}", file=sys.stderr)
    return loaded


def _drop_security_directory(data: Path | None, config_path: Path | None, settings: tuple[str, ...]) -> Path | None:
    """Return `data`, or None if it is only the `security.directory`, which other commands take as `--data`."""
    from triplewire.broker.backup.directory import is_data_directory
    from triplewire.broker.backup.settings import BackupSettings

    if data is None or is_data_directory(data):
        return data
    config = BackupSettings.load(config_path, settings, None).config
    is_security_directory = config.security.directory and data.resolve() == Path(config.security.directory).resolve()
    return None if is_security_directory and (config.journal.kafka or config.store.data) else data


def _get_data_directory(settings: BackupSettings) -> Path:
    if directory := settings.config.store.data or settings.get_reliable_config().store.data:
        return Path(directory)
    raise click.UsageError("give the data directory with --data, or settings that have store.data or journal.kafka")


def _check_kafka_settings(settings: BackupSettings) -> None:
    """Raise `ConfigError` unless the settings name Kafka topics, and the extra for Kafka is installed."""
    if not settings.get_reliable_config().journal.kafka:
        raise ConfigError("journal.kafka is not set: pass the broker's settings with --config or --set")
    if find_spec("aiokafka") is None:
        raise ConfigError(describe_missing_extra("journal.kafka", "kafka"))


def _print_backup_report(out: Path, report: BackupReport, settings: BackupSettings) -> int:
    """Print the outcome of a backup, with its failures on standard error, and return the exit code."""
    summary = f"{out}: up to record {report.result.last_sequence_number}, {report.result.size_bytes} bytes"
    print(summary, *report.notes, sep="\n")
    if names := settings.list_outside_files():
        print(f"not in the backup, so save separately: {', '.join(names)}")
    doubts = [f"any state that an invalid setting places elsewhere: {error}" for error in settings.location_errors]
    for failure in (*report.failures, *doubts):
        print(f"missing from the backup: {failure}", file=sys.stderr)
    return 1 if report.failures or doubts else 0


def warn_of_clock_anomaly(anomaly: str) -> None:
    """Warn that a time may have selected the wrong record, unless `anomaly` is empty."""
    if anomaly:
        print(
            f"that may not be what you mean: {anomaly}.  `triplewire journal search DIR` shows each record's time;"
            " --at takes a record's number, too",
            file=sys.stderr,
        )
