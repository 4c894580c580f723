"""The command `import draft`, which writes a first mapping for a file and checks it."""

from __future__ import annotations

import re
import shlex
import sys
import tomllib
import zipfile
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, Literal

import click

from triplewire.clients.commands.common import CredentialAndTlsOptions, broker_options
from triplewire.clients.commands.help import SectionedCommand, format_examples
from triplewire.clients.commands.sparql_client import create_client
from triplewire.clients.historic.errors import HistoryError, SparkRequired
from triplewire.clients.historic.loading.backfill import find_history
from triplewire.clients.historic.loading.history_keys import read_live_series
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.part_files import is_local_path, to_local_path
from triplewire.clients.historic.parts.report import DEFAULT_MAX_REJECTED, RejectedRowLimit
from triplewire.clients.historic.plain.file_formats import detect_record_format
from triplewire.clients.historic.plain.preview import ImportPreview, preview_files
from triplewire.clients.historic.register import Register
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections, DraftKind
from triplewire.clients.historic.short_mapping.draft_doubts import TABLE_SUBJECT
from triplewire.clients.historic.short_mapping.drafting import MappingDraft, draft_mapping
from triplewire.clients.historic.short_mapping.home_assistant import is_home_assistant_export
from triplewire.clients.historic.short_mapping.mapping_file import parse_toml_mapping
from triplewire.clients.historic.short_mapping.register_drafting import RegisterDraft
from triplewire.clients.historic.sources.local_files import list_local_files
from triplewire.clients.historic.sources.unpacked import has_packed_suffix

from .doubts import announce_doubts, print_doubts
from .draft_questions import Draft, ZoneParam, draft_with_choices
from .options import SparkOptions, spark_options
from .preview import print_mapping_preview, print_notes
from .terminal import print_warning

# A draft that is only printed gets a shorter check than a dry run.
_MAX_CHECKED_VALUES: Final = 10_000


class _LocalSample(click.Path):
    """The path or the glob of the files to draft from. A URL gets advice, because its file may well exist."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if "://" in str(value) and not is_local_path(value):
            self.fail(
                f"a draft reads local files: download a sample, draft from it, and then import {value}", param, ctx
            )
        path = to_local_path(str(value))
        if not path.exists() and list_local_files(str(path)):
            return path
        return super().convert(path, param, ctx)


@click.command(
    cls=SectionedCommand,
    short_help="Write a first mapping for a file",
    epilog=format_examples(
        "triplewire import draft readings.csv --out readings.toml",
        "triplewire import draft readings.csv --zone Europe/Rome --sensor roof --column temp",
        "triplewire import draft levels.json --time-column latest.time --column latest.value",
        "triplewire import draft home-assistant.csv --history readings --out past.toml",
    ),
)
@click.option(
    "--out",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write the mapping to this file, and show the first readings.",
)
@click.option("--force", is_flag=True, help="Replace the file of --out if it exists.")
@click.option(
    "--as",
    "kind",
    type=click.Choice(["readings", "register"]),
    help="Whether the rows are readings with times, or things such as stations.  [detected]",
)
@click.option(
    "--time-column",
    "time_columns",
    metavar="COLUMN",
    multiple=True,
    help="Column with the time of the readings. If the time spans several columns, give each, date first.  [detected]",
)
@click.option(
    "--time-format",
    metavar="PATTERN",
    help="Format of the time, such as 'dd.MM.yyyy HH:mm' or epoch_s. Several time columns are joined with spaces."
    "  [detected]",
)
@click.option("--zone", type=ZoneParam(), help="Time zone of the times without an offset, such as Europe/Berlin.")
@click.option("--zone-column", metavar="COLUMN", help="Column with the time zone of each row's time.")
@click.option(
    "--repeated-hour",
    type=click.Choice(["first", "second"]),
    help="What a time means in the hour that repeats in autumn, if the order of the rows does not tell.",
)
@click.option(
    "--date-order",
    type=click.Choice(["dmy", "mdy", "ymd"]),
    help="Order of day, month and year in dates such as 03/04/2025.",
)
@click.option(
    "--first-year",
    type=click.IntRange(1901, 2000),
    metavar="YEAR",
    help="Earliest year that a two-digit year can mean.",
)
@click.option(
    "--decimal",
    type=click.Choice(["point", "comma"]),
    help="Decimal mark in numbers such as 1.012. The other mark separates thousands.",
)
@click.option(
    "--missing",
    "missing_values",
    metavar="VALUE",
    multiple=True,
    help="Number or word that means no reading, in all columns, such as -999 or ERR. Repeat it for several, or give "
    "`none`. All other numbers and words are readings.",
)
@click.option(
    "--drop-flagged/--keep-flagged",
    "drops_invalid_rows",
    default=None,
    help="Whether to leave out the rows with a negative flag of validity.",
)
@click.option("--multiline/--no-multiline", default=None, help="Whether quoted cells have line breaks.  [detected]")
@click.option("--encoding", metavar="NAME", help="Encoding of the file, such as UTF-8 or windows-1250.  [detected]")
@click.option(
    "--header-line",
    type=click.IntRange(0),
    metavar="NUMBER",
    help="Line with the names of the columns, or 0 if the file has none.  [detected]",
)
@click.option("--sensor", metavar="NAME", help="Name of the one sensor that made all readings.")
@click.option(
    "--sensor-column",
    "sensor_columns",
    metavar="COLUMN",
    multiple=True,
    help="Column that names the sensor, or the thing of a register. Repeat it for several, which a slash then joins,"
    " or give an input's template, such as '{model}-{id}'. '$file' is the name of each file.",
)
@click.option(
    "--sensor-per-column",
    metavar="QUANTITY",
    help="Treat each column of values as a sensor that measures this quantity, such as PM10.",
)
@click.option(
    "--column",
    "kept_columns",
    metavar="COLUMN",
    multiple=True,
    help="Which of the detected columns of values to import. You can also name any other column, even one with text. "
    "Repeat the option for each column.  [all]",
)
@click.option(
    "--quantity-column",
    "quantity_columns",
    metavar="COLUMN",
    multiple=True,
    help="Column that says what the one value of each row measures.",
)
@click.option("--unit-column", "unit_columns", metavar="COLUMN", multiple=True, help="Column with the unit of a value.")
@click.option(
    "--leave-out",
    "ignored_columns",
    metavar="COLUMN",
    multiple=True,
    help="Column of a file of readings that is not imported. Repeat it for several.",
)
@click.option(
    "--sheet",
    "sheets",
    metavar="NAME",
    multiple=True,
    help="Sheet of a workbook to read, or '*' for all visible sheets. Repeat it for several.",
)
@click.option("--records", metavar="PATH", help="List to read if a JSON file has several, such as '$.observed[*]'.")
@click.option(
    "--history",
    metavar="NAME",
    help="For an export of Home Assistant: name its entities after the keys of this history in a running broker.",
)
@broker_options()
@spark_options
@click.argument("file", type=_LocalSample(exists=True, path_type=Path))
def draft(
    *,
    file: Path,
    out: Path | None,
    kind: DraftKind | None,
    time_columns: tuple[str, ...],
    time_format: str | None,
    zone: str | None,
    zone_column: str | None,
    repeated_hour: Literal["first", "second"] | None,
    date_order: Literal["dmy", "mdy", "ymd"] | None,
    first_year: int | None,
    decimal: str | None,
    missing_values: tuple[str, ...],
    drops_invalid_rows: bool | None,
    multiline: bool | None,
    encoding: str | None,
    header_line: int | None,
    sensor: str | None,
    sensor_columns: tuple[str, ...],
    sensor_per_column: str | None,
    kept_columns: tuple[str, ...],
    quantity_columns: tuple[str, ...],
    unit_columns: tuple[str, ...],
    ignored_columns: tuple[str, ...],
    sheets: tuple[str, ...],
    records: str | None,
    history: str | None,
    url: str,
    access: CredentialAndTlsOptions,
    spark: SparkOptions,
    force: bool = False,
) -> None:
    """Write a first mapping for FILE by detecting its separator, decimal mark, header, times, units and gap codes.

    FILE is CSV, XLSX, JSON, JSON Lines, GeoJSON or Parquet, or a folder or a quoted glob of similar files. A file of
    things without times is drafted as a register.

    On a terminal, the command asks about each doubt, such as the zone or a date that can be read in two ways. Unless
    the table is plain or the options state them, it also asks you to confirm the roles of the columns. Without a
    terminal, it marks the doubts in the mapping, and an import stops until they are settled. Check the lines that are
    marked as guesses too.

    In JSON, a column is named by its path, such as latest.value.

    The mapping is printed, or written to --out. With --out, the command then shows the first readings, as
    `triplewire import --dry-run` does.
    """
    if sensor is not None and (sensor_columns or kind == "register" or not sensor.strip()):
        raise click.UsageError("--sensor takes a name, and cannot be combined with --sensor-column or --as register")
    if sensor_per_column is not None and (
        sensor or sensor_columns or kind == "register" or not sensor_per_column.strip()
    ):
        raise click.UsageError(
            "--sensor-per-column takes a quantity, and cannot be combined with --sensor, --sensor-column "
            "or --as register"
        )
    has_options_for_readings = time_columns or time_format or quantity_columns or unit_columns or ignored_columns
    if has_options_for_readings and kind == "register":
        raise click.UsageError(
            "--time-column, --time-format, --quantity-column, --unit-column and --leave-out cannot be combined with "
            "--as register"
        )
    if zone and zone_column:
        raise click.UsageError("--zone cannot be combined with --zone-column")
    _check_files(file, out, sheets, records, force=force)
    sensor_columns, separator = _split_sensor_template(sensor_columns)
    corrections = DraftCorrections(
        kind="readings" if sensor or sensor_per_column or has_options_for_readings else kind or "",
        time_columns=time_columns,
        time_format=time_format or "",
        zone=zone or "",
        zone_column=zone_column or "",
        repeated_hour=repeated_hour or "",
        drops_invalid_rows=drops_invalid_rows,
        multiline=multiline,
        records=records or "",
        date_order=date_order or "",
        decimal="," if decimal == "comma" else "." if decimal else "",
        missing_values=tuple(value for value in missing_values if value != "none") if missing_values else None,
        encoding=encoding or "",
        header_line=header_line,
        sensor_name=sensor or "",
        sensor_columns=sensor_columns if sensor or sensor_columns or sensor_per_column else None,
        sensor_per_column=sensor_per_column or "",
        quantity_columns=quantity_columns or None,
        unit_columns=unit_columns or None,
        ignored_columns=ignored_columns,
        first_year=first_year or 0,
        sheets=sheets,
        sensor_separator=separator or "/",
        iri_prefix="sensor" if separator else "",
    )
    drafted = (
        draft_with_choices(file, corrections, kept_columns)
        if history is None
        else _draft_for_history(file, replace(corrections, value_columns=kept_columns or None), history, url, access)
    )
    if isinstance(drafted, MappingDraft) and not drafted.value_columns:
        other_tables = "".join(f", or {doubt.describe()}" for doubt in drafted.doubts if doubt.subject == TABLE_SUBJECT)
        raise click.ClickException(f"{file}: {drafted.failure} with --column{other_tables}")
    if out is None:
        _print_draft(drafted, file)
    else:
        _save_draft(drafted, file, out, spark, force=force)


def _check_files(file: Path, out: Path | None, sheets: tuple[str, ...], records: str | None, *, force: bool) -> None:
    """Raise a `click.ClickException` if the options do not fit the kind of file, or `out` must not be written."""
    if records and not detect_record_format(file):
        raise click.UsageError(f"--records needs JSON, and {file} is none")
    if sheets and file.is_file() and not has_packed_suffix(file.name) and not zipfile.is_zipfile(file):
        raise click.UsageError(f"--sheet needs a workbook, and {file} is none")
    if out is not None and out.exists():
        if _is_data_file(out, file):
            raise click.ClickException(f"{out} already exists, and has the data: name a new file")
        if not force:
            raise click.ClickException(f"{out} already exists: name a new file, or replace it with --force")


def _draft_for_history(
    file: Path, corrections: DraftCorrections, history: str, url: str, access: CredentialAndTlsOptions
) -> Draft:
    if not is_home_assistant_export(file, corrections):
        raise click.UsageError("--history needs an unedited export of Home Assistant, and no options that name columns")
    with create_client(url, access) as client:
        return draft_mapping(file, corrections, read_live_series(client, find_history(client, history)))


def _is_data_file(path: Path, sample: Path) -> bool:
    """Return whether an existing file is among those to draft from. A folder may also hold an earlier draft."""
    return any(
        path.samefile(file) for file in list_local_files(str(sample)) if file == sample or file.suffix != ".toml"
    )


def _split_sensor_template(values: tuple[str, ...]) -> tuple[tuple[str, ...], str]:
    """Return the columns in the values of --sensor-column, and their separator if they are one template."""
    if len(values) == 1 and (match := re.fullmatch(r"\{[^{}]+\}([-_./]+)\{[^{}]+\}(?:\1\{[^{}]+\})*", values[0])):
        return tuple(re.findall(r"\{([^{}]+)\}", values[0])), match[1]
    return values, ""


def _print_draft(drafted: Draft, file: Path) -> None:
    print(drafted.text, end="", flush=True)
    announce_doubts([doubt.describe() for doubt in drafted.doubts])
    if failure := _describe_failure(drafted) or _check_first_rows(drafted, file):
        print_warning(f"the draft failed: {failure}")
        print_notes(_list_likely_causes(drafted))


def _save_draft(drafted: Draft, file: Path, out: Path, spark: SparkOptions, *, force: bool) -> None:
    with out.open("w" if force else "x", encoding="utf-8") as mapping_file:
        mapping_file.write(drafted.text)
    failure = _describe_failure(drafted)
    if isinstance(drafted, MappingDraft) and drafted.key.times is None:
        raise click.ClickException(f"the draft in {out} is incomplete: {failure}")
    mapping = read_mapping(out)
    preview = print_mapping_preview(out, mapping, {mapping.sources[0].name: str(file.absolute())}, spark)
    if preview.conflicts is not None and failure == preview.conflicts.describe():
        failure = "rows give one observation different values"  # The preview has printed the details.
    if failure := failure or _describe_rejections(preview):
        print_warning(f"the draft in {out} failed: {failure}")
        print_notes(_list_likely_causes(drafted))


def _list_likely_causes(drafted: Draft) -> list[str]:
    """Return notes on the guesses that may have made a draft fail, which the rejected rows do not reveal."""
    if isinstance(drafted, RegisterDraft):
        return []
    notes = []
    if drafted.key.times is not None and drafted.key.times.has_unknown_format:
        notes.append("the format of the time was not recognized: give it with --time-format")
    if drafted.separating_columns:
        columns = [
            *(drafted.column_names[index] for index in drafted.key.roles.sensor_columns),
            *drafted.separating_columns,
        ]
        options = shlex.join(word for name in columns for word in ("--sensor-column", name))
        notes.append(f"if the rows are of different sensors or places, draft with {options}")
    if drafted.header_line > 1:
        notes.append(
            f"line {drafted.header_line} was used as the header, so the lines above it are not read. If that is "
            "wrong, remove any other table above or beside the readings, and give each row a date"
        )
    return notes


def _describe_failure(drafted: Draft) -> str:
    if not isinstance(drafted, MappingDraft):
        return ""
    if drafted.key.times is None:
        return f"{drafted.failure} with --time-column and --time-format"
    return drafted.failure


def _check_first_rows(drafted: Draft, file: Path) -> str:
    """Run a draft on the start of its file, and return why an import would fail, or an empty string."""
    try:
        mapping = parse_toml_mapping(tomllib.loads(drafted.text), file)
        preview = preview_files(mapping, max_values=_MAX_CHECKED_VALUES, max_quads=sys.maxsize)
    except SparkRequired:
        return ""
    except (HistoryError, tomllib.TOMLDecodeError) as error:
        return str(error)
    print_notes(preview.notes)
    if preview.conflicts is None:  # Those are a failure of the draft.
        print_doubts(preview.doubts)
    if isinstance(drafted, MappingDraft):
        return _describe_rejections(preview)
    return _describe_rejections(preview) or Register.from_quads(mapping, preview.quads).describe_conflicts() or ""


def _describe_rejections(preview: ImportPreview) -> str:
    count = len(preview.rejections)
    if RejectedRowLimit.parse(DEFAULT_MAX_REJECTED).allows(count, preview.checked_rows):
        return ""
    return (
        f"it rejects {count:,} of {preview.checked_rows:,} checked rows, and an import allows {DEFAULT_MAX_REJECTED}. "
        f"The first is {preview.rejections[0]}"
    )
