"""The subcommands `generate` and `parts` of `triplewire import`."""

from __future__ import annotations

import sys
from contextlib import nullcontext
from pathlib import Path

import click

from triplewire.clients.commands.help import SectionedCommand, format_examples
from triplewire.clients.historic.generator import generate_sensor_csv_rows
from triplewire.clients.historic.loading.import_log import ImportOrigin

from .dataset_load import load_into_dataset
from .doubts import Consent
from .options import (
    FractionParam,
    LoadDestination,
    LoadPacingOptions,
    SparkOptions,
    is_option_given,
    load_destination_options,
    load_pacing_options,
    parse_rejection_limit,
    spark_options,
)
from .progress import progress_bar
from .replacement import GraphReplacement, replace_option

_ROWS_PER_PROGRESS_UPDATE = 1000


@click.command(
    cls=SectionedCommand,
    short_help="Load the parts of `triplewire import --out`",
    epilog=format_examples("triplewire import parts parts"),
)
@click.option(
    "--force",
    is_flag=True,
    help="Overwrite readings from other files. Replace a graph even if that removes most of it.",
)
@replace_option
@click.option(
    "--max-rejected",
    metavar="SHARE",
    default="0",
    show_default=True,
    help="With --replace, load nothing if the parts lack more rejected rows: a share or a number.",
)
@load_destination_options
@load_pacing_options
@spark_options
@click.argument("directory")
def parts(
    directory: str,
    destination: LoadDestination,
    pace: LoadPacingOptions,
    spark: SparkOptions,
    *,
    max_rejected: str,
    force: bool,
    replaces_graph: bool,
) -> None:
    """Load the parts in DIRECTORY, which `triplewire import --out` wrote, here or on a cluster.

    After an interruption, the same command resumes where it stopped.
    """
    if replaces_graph:
        limit = parse_rejection_limit(max_rejected)
        GraphReplacement.prepare(destination, limit, force=force).load_part_files(directory, pace, spark)
    elif is_option_given("max_rejected"):
        raise click.UsageError("--max-rejected applies to parts only with --replace")
    else:
        load_into_dataset(directory, destination, pace, spark, ImportOrigin(), consent=Consent(overwrites=force))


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
