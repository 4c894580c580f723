"""The subcommands of `triplewire import`: `draft`, `generate` and `parts`."""

from __future__ import annotations

import sys
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import click

from triplewire.clients.commands.help import SectionedCommand, format_examples
from triplewire.clients.historic.generator import generate_sensor_csv_rows
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.part_files import is_local_path, to_local_path
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections, DraftKind
from triplewire.clients.historic.short_mapping.drafting import MappingDraft, draft_mapping
from triplewire.clients.historic.short_mapping.register_drafting import draft_register

from .options import (
    FractionParam,
    LoadDestination,
    LoadPacingOptions,
    SparkOptions,
    load_destination_options,
    load_pacing_options,
    spark_options,
)
from .preview import print_mapping_preview, print_warning
from .progress import progress_bar

_ROWS_PER_PROGRESS_UPDATE = 1000


class _LocalSample(click.Path):
    """The path of a file to draft from. A URL gets advice, because its file may well exist."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if "://" in str(value) and not is_local_path(value):
            self.fail(
                f"a draft reads local files: download a sample, draft from it, and then import {value}", param, ctx
            )
        return super().convert(to_local_path(str(value)), param, ctx)


@click.command(
    cls=SectionedCommand,
    short_help="Load the parts of `triplewire import --out`",
    epilog=format_examples("triplewire import parts parts --data data"),
)
@load_destination_options
@load_pacing_options
@spark_options
@click.argument("directory")
def parts(directory: str, destination: LoadDestination, pace: LoadPacingOptions, spark: SparkOptions) -> None:
    """Load the parts in DIRECTORY, which `triplewire import --out` wrote, here or on a cluster.

    After an interruption, the same command resumes where it stopped.
    """
    destination.load_part_files(directory, pace, spark)


@click.command(
    cls=SectionedCommand,
    short_help="Write a first mapping for a file",
    epilog=format_examples("triplewire import draft readings.csv --out readings.toml"),
)
@click.option(
    "--out",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write the mapping to this file, and show the first readings.",
)
@click.option(
    "--as",
    "kind",
    type=click.Choice(["readings", "register"]),
    help="Whether the rows are readings with times, or things such as stations.  [detected]",
)
@spark_options
@click.argument("file", type=_LocalSample(exists=True, path_type=Path))
def draft(file: Path, out: Path | None, kind: DraftKind | None, spark: SparkOptions) -> None:
    """Write a first mapping for FILE by detecting its separator, decimal mark, header, times, units and gap codes.

    FILE is CSV, XLSX, JSON, JSON Lines, GeoJSON or Parquet, or a folder of similar files. A file of things without
    times is drafted as a register. Check the lines that are marked as guesses.

    The mapping is printed, or written to --out, which must not exist. With --out, the command then shows the first
    readings, as `triplewire import --dry-run` does.
    """
    drafted = draft_register(file, DraftCorrections(kind=kind or "")) or draft_mapping(file)
    if out is None:
        print(drafted.text, end="")
        if isinstance(drafted, MappingDraft) and drafted.failure:
            print_warning(f"the draft failed: {drafted.failure}")
        return
    try:
        with out.open("x", encoding="utf-8") as mapping_file:
            mapping_file.write(drafted.text)
    except FileExistsError as error:
        raise click.ClickException(f"{out} already exists: name a new file") from error
    if isinstance(drafted, MappingDraft) and drafted.key.times is None:
        raise click.ClickException(f"the draft in {out} is incomplete: {drafted.failure}")
    mapping = read_mapping(out)
    print_mapping_preview(out, mapping, {mapping.sources[0].name: str(file.absolute())}, spark)


@click.command(
    short_help="Write synthetic sensor data as CSV",
    epilog=format_examples("triplewire import generate --rows 2000 --broken 0.5% readings.csv"),
)
@click.option("--rows", "count", type=click.IntRange(min=0), required=True, metavar="N", help="Number of rows.")
@click.option("--seed", type=int, default=1, show_default=True, metavar="N", help="The same seed gives the same rows.")
@click.option("--broken", type=FractionParam(), default="0%", show_default=True, help="Share of rows with an error.")
@click.argument("out", type=click.Path(dir_okay=False, writable=True, allow_dash=True, path_type=Path))
def generate(count: int, seed: int, broken: float, out: Path) -> None:
    """Write synthetic sensor data as CSV: station, property, value, unit, time.

    If OUT is -, write to standard output.
    """
    with (
        nullcontext(sys.stdout) if str(out) == "-" else out.open("w", encoding="utf-8", newline="") as file,
        progress_bar("writing", count, "rows") as report_progress,
    ):
        for number, row in enumerate(generate_sensor_csv_rows(count, seed, broken)):
            file.write(row)
            if number % _ROWS_PER_PROGRESS_UPDATE == 0:
                report_progress(number)
        report_progress(count)
