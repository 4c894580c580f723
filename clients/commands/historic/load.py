"""The command `import`, which maps files into a broker, a history, a data directory, or parts."""

from __future__ import annotations

import math
import os
import shutil
import sys
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any
from uuid import uuid4

import click

from triplewire.clients.commands.help import SectionedCommand, format_examples
from triplewire.clients.historic.doubts import describe_unchecked_guesses, find_guessed_sensor
from triplewire.clients.historic.errors import MappingError, SparkRequired
from triplewire.clients.historic.input_size import estimate_value_count
from triplewire.clients.historic.loading.import_log import ImportOrigin
from triplewire.clients.historic.loading.loading import open_part_files
from triplewire.clients.historic.loading.resume import (
    InputFingerprintFile,
    ensure_state_folder,
    fingerprint_mapping_inputs,
    short_hash,
    total_source_bytes,
)
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.part_files import PartFilesError, is_local_path
from triplewire.clients.historic.parts.output import MappingRunSettings, PartFileSettings
from triplewire.clients.historic.parts.report import (
    DEFAULT_MAX_REJECTED,
    MappingReport,
    RejectedRowLimit,
    TooManyRejectedRows,
)
from triplewire.clients.historic.plain.run import MAX_VALUES, run_mapping_without_spark
from triplewire.clients.historic.plan import ConstantTerm, MappingPlan, TermMap, TermType, override_source_paths
from triplewire.clients.historic.point_mapping import PointMapping
from triplewire.clients.historic.register import find_register_iri
from triplewire.clients.prefixes import escape_control_characters

from .backfill import HistoryDestination
from .dataset_load import load_into_dataset, print_expected_corrections
from .doubts import EARLIER_CHOICES, Consent, announce_doubts, print_doubts
from .draft import draft
from .import_subcommands import generate, parts
from .options import (
    LoadDestination,
    LoadPacingOptions,
    SparkOptions,
    is_option_given,
    load_destination_options,
    load_pacing_options,
    parse_rejection_limit,
    spark_options,
)
from .preview import (
    map_without_spark,
    print_first_readings,
    print_mapping_preview,
)
from .progress import show_spinner
from .register import RegisterDestination, needs_parts
from .replacement import GraphReplacement, replace_option
from .terminal import is_interactive
from .turns import lock_parts
from .undo import undo

if TYPE_CHECKING:
    from triplewire.clients.historic.spark.session import Session


@dataclass(frozen=True, slots=True)
class _MappingJob:
    """Inputs and outputs of one conversion of source files to N-Quads.

    `temporary_folder` is None if the user chose the output folder with --out. With `points`, the job makes those in
    place of quads. The parts name `graph` for the triples that the mapping gives none.
    """

    mapping_file: Path
    mapping: MappingPlan
    source_path_overrides: Mapping[str, str]
    output_folder: str
    temporary_folder: Path | None
    rejected_rows_folder: str | None
    report_file: Path | None
    rejected_row_limit: RejectedRowLimit
    points: PointMapping | None
    consent: Consent
    graph: str | None

    @property
    def plan(self) -> MappingPlan | PointMapping:
        """The mapping to execute, with `graph` applied to each rule that names no graph."""
        if self.graph is None:
            return self.points or self.mapping
        graph = TermMap(ConstantTerm(self.graph), TermType.IRI)
        return replace(
            self.mapping, rules=tuple(replace(rule, graph=rule.graph or graph) for rule in self.mapping.rules)
        )

    @property
    def source_paths(self) -> list[str]:
        return [self.source_path_overrides.get(source.name, source.path) for source in self.mapping.sources]

    @property
    def has_only_files(self) -> bool:
        return not any(source.uses_spark_reader for source in self.mapping.sources)

    def start_session(self, spark: SparkOptions) -> Session:
        """Start a Spark session that is tuned for the size of the sources."""
        plan = override_source_paths(self.mapping, self.source_path_overrides)
        return spark.start_session(value_count=estimate_value_count(plan))


class _ImportCommand(SectionedCommand, click.Group):
    """A command that takes either source files or a subcommand.

    A source can have the name of a subcommand. The option --mapping tells them apart: an import requires it, and no
    subcommand accepts it.
    """

    allow_interspersed_args = True

    def make_context(
        self, info_name: str | None, args: list[str], parent: click.Context | None = None, **extra: Any
    ) -> click.Context:
        """Return the context of the subcommand that `args` names, or else the context of an import."""
        has_mapping = any(argument.partition("=")[0] == "--mapping" for argument in args)
        if args and args[0] in self.commands and not has_mapping:
            return self.commands[args[0]].make_context(f"{info_name} {args[0]}", args[1:], parent, **extra)
        return super().make_context(info_name, args, parent, **extra)

    def collect_usage_pieces(self, ctx: click.Context) -> list[str]:
        """Return the usage of an import, in which no subcommand follows the sources."""
        return click.Command.collect_usage_pieces(self, ctx)

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the subcommands above the long list of options."""
        self.format_commands(ctx, formatter)
        super().format_options(ctx, formatter)


@click.command(
    cls=_ImportCommand,
    commands=[draft, generate, parts, undo],
    invoke_without_command=True,
    short_help="Another name for `triplewire import`",
    epilog=format_examples(
        "triplewire import draft readings.csv --out weather.toml",
        "triplewire import readings.csv --mapping weather.toml --dry-run",
        "triplewire import readings.csv --mapping weather.toml",
        "triplewire import readings.csv --mapping weather.toml --history readings",
    ),
)
@click.option(
    "--mapping",
    "mapping_file",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    required=True,
    help="Mapping: RML or R2RML in Turtle (.ttl), YARRRML (.yml), or the short form (.toml).",
)
@click.option(
    "--history",
    metavar="NAME",
    help="Store the readings as points of this history, and leave the dataset unchanged. Needs a short mapping.",
)
@click.option(
    "--base",
    metavar="IRI",
    default="http://localhost/",
    show_default=True,
    help="Base for relative IRIs in RML.",
)
@click.option(
    "--out",
    metavar="DIR",
    help=(
        "Write N-Quads parts to this folder, or any path that Spark supports, and load nothing unless --url, --data "
        "or --history is given."
    ),
)
@click.option(
    "--report",
    type=click.Path(dir_okay=False, writable=True, path_type=Path),
    help="Write a report to this file: text if it ends in .txt, else JSON.",
)
@click.option(
    "--quarantine",
    metavar="DIR",
    help=(
        "Write rejected rows here, with file, line and reason. The folder must be new, empty or an earlier "
        "quarantine.  [below --out]"
    ),
)
@click.option(
    "--max-rejected",
    metavar="SHARE",
    default=DEFAULT_MAX_REJECTED,
    show_default=True,
    help="Load nothing if more rows are rejected: a share or a number. A register and --replace allow none by default.",
)
@click.option(
    "--accept-doubts",
    "accepts_doubts",
    is_flag=True,
    help="Import as the mapping says, despite the doubts. The command still lists them.",
)
@click.option(
    "--force",
    is_flag=True,
    help=(
        "Overwrite readings from other files, and things of another register. Replace a register or a graph even if "
        "that removes most of it."
    ),
)
@click.option(
    "--earlier",
    type=EARLIER_CHOICES,
    help="What to do with the readings that the same file has stored with another mapping, such as in a wrong zone.",
)
@replace_option
@click.option(
    "--dry-run",
    is_flag=True,
    help="Show the first readings, check the mapping, count the values to replace, and write nothing.",
)
@click.option("--no-spark", is_flag=True, help=f"Do not start Spark. For local files with up to {MAX_VALUES:,} values.")
@load_destination_options
@load_pacing_options
@spark_options
@click.argument("sources", nargs=-1, metavar="[SOURCE | NAME=SOURCE]...")
def load(  # noqa: PLR0917 - one for each option
    destination: LoadDestination,
    pace: LoadPacingOptions,
    spark: SparkOptions,
    mapping_file: Path,
    history: str | None,
    base: str,
    out: str | None,
    report: Path | None,
    quarantine: str | None,
    max_rejected: str,
    sources: tuple[str, ...],
    *,
    accepts_doubts: bool,
    force: bool,
    earlier: str | None,
    replaces_graph: bool,
    dry_run: bool,
    no_spark: bool,
) -> None:
    """Map CSV, XLSX, JSON or Parquet files to RDF, and load them.

    The import runs on Spark if the extra `spark` is installed. Large or remote files and joins need it.
    `triplewire import draft` writes a first mapping for a file.

    SOURCE is a file, a folder or a glob, and replaces the path in the mapping.
    For a mapping with several sources, name them: stations=stations.csv. Rows that can't be mapped are
    rejected and listed. A load into a running broker gives other updates priority. With --data, the broker can
    also be stopped. --out writes parts, which `import parts` loads.

    A corrected file replaces the values of its own earlier import. To overwrite any other readings, the command needs
    your consent. So it does to replace what a corrected mapping would store a second time. A register, which is a file
    of things without times, replaces its previous version in the broker.

    If a file contradicts the mapping, or the mapping has a line that is marked as a doubt, nothing is loaded. On a
    terminal, the command asks instead.

    After an interruption, the same command resumes where it stopped.
    """
    spark = replace(spark, is_disabled=no_spark)
    if not spark.is_available and (is_option_given("master") or is_option_given("spark_conf")):
        raise spark.explain_need(SparkRequired("--master or --spark-conf is given"), "this import")
    mapping = _read_mapping_or_exit(mapping_file, base)
    paths = _parse_source_arguments(mapping, sources, spark)
    is_register = find_register_iri(mapping) and not replaces_graph
    if (replaces_graph or is_register) and not is_option_given("max_rejected"):
        max_rejected = "0"  # What the broker has of a rejected row would be deleted.
    limit = parse_rejection_limit(max_rejected)
    replacement = GraphReplacement.prepare(destination, limit, force=force) if replaces_graph else None
    register = RegisterDestination.prepare(destination, mapping, force=force) if is_register else None
    located = override_source_paths(mapping, paths)
    backfill = None if history is None else HistoryDestination.prepare(history, destination, mapping_file, located)
    should_load = out is None or backfill is not None or is_option_given("url") or is_option_given("data")
    guessed_sensor = find_guessed_sensor(mapping_file.read_text("utf-8", "replace"), mapping.base_iri)
    consent = Consent(accepts_doubts, force, guessed_sensor, earlier or "")
    if dry_run:
        checked = (replacement or backfill or destination) if should_load else None
        _run_dry(mapping_file, mapping, paths, spark, checked, consent=consent)
        return
    _show_readings_in_doubt(located, consent)
    consent.require_for_doubts([*mapping.doubts, *(backfill.doubts if backfill else ())])
    if register is not None and not needs_parts():
        result = map_without_spark(located, spark, "this import")
        if result is not None:
            result.notes += describe_unchecked_guesses(mapping_file)
            consent.require_for_doubts(result.doubts)
            register.load_rows(result, limit)
            return
    target = replacement or register or backfill or destination
    if spark.is_local:
        out, quarantine = (path and _absolute_if_local(path) for path in (out, quarantine))
    temporary_folder = None
    if out is None:
        temporary_folder = _choose_temporary_folder(mapping_file, paths, target.display_name, destination.graph)
        out = str(temporary_folder / "parts")
        quarantine = quarantine or str(temporary_folder / "quarantine")
    job = _MappingJob(
        mapping_file,
        mapping,
        source_path_overrides=paths,
        output_folder=out,
        temporary_folder=temporary_folder,
        rejected_rows_folder=quarantine,
        report_file=report,
        rejected_row_limit=limit,
        points=None if backfill is None else backfill.points,
        consent=consent,
        graph=destination.graph if temporary_folder is None else None,
    )
    with lock_parts(job.output_folder):
        _run_mapping_unless_cached(job, pace, spark)
        if should_load:
            _load_parts(job, target, pace, spark)
        if temporary_folder is not None:
            shutil.rmtree(job.output_folder, ignore_errors=True)
            InputFingerprintFile(job.output_folder, os.environ).remove()


def _show_readings_in_doubt(mapping: MappingPlan, consent: Consent) -> None:
    """Print the first readings if the user is about to be asked whether the mapping is right."""
    if mapping.doubts and not consent.accepts_doubts and is_interactive():
        print_first_readings(mapping)


def _load_parts(
    job: _MappingJob,
    target: GraphReplacement | RegisterDestination | HistoryDestination | LoadDestination,
    pace: LoadPacingOptions,
    spark: SparkOptions,
) -> None:
    if isinstance(target, RegisterDestination):
        target.load_part_files(job.output_folder, spark)
        return
    if isinstance(target, GraphReplacement):
        target.load_part_files(job.output_folder, pace, spark)
        return
    origin = ImportOrigin.read(job.mapping_file, override_source_paths(job.mapping, job.source_path_overrides))
    if isinstance(target, HistoryDestination):
        target.load_part_files(job.output_folder, pace, spark, origin, job.consent)
    else:
        load_into_dataset(job.output_folder, target, pace, spark, origin, consent=job.consent)


def _run_dry(
    mapping_file: Path,
    mapping: MappingPlan,
    paths: Mapping[str, str],
    spark: SparkOptions,
    target: GraphReplacement | HistoryDestination | LoadDestination | None,
    *,
    consent: Consent,
) -> None:
    read_origin = partial(ImportOrigin.read, mapping_file, override_source_paths(mapping, paths))
    if isinstance(target, GraphReplacement):
        print_mapping_preview(mapping_file, mapping, paths, spark)
        target.print_expected_effect()
        return
    if isinstance(target, HistoryDestination):
        preview = print_mapping_preview(mapping_file, mapping, paths, spark, as_points=True, keeps_all_quads=True)
        announce_doubts(target.doubts)
        target.check_preview(preview, read_origin, consent)
        return
    preview = print_mapping_preview(mapping_file, mapping, paths, spark, keeps_all_quads=target is not None)
    if target is not None and preview.readings:
        print_expected_corrections(preview, mapping, target, read_origin, consent)


def _run_mapping_unless_cached(job: _MappingJob, pace: LoadPacingOptions, spark: SparkOptions) -> None:
    """Convert the source files to N-Quads, unless the output folder already has the result for the same inputs."""
    inputs = InputFingerprintFile(job.output_folder, os.environ)
    inputs_fingerprint = _fingerprint_job(job, spark)
    if not pace.restart_from_beginning and inputs.matches_fingerprint(
        inputs_fingerprint, _read_manifest_hash(job.output_folder, spark)
    ):
        print(f"mapped before: resuming with the parts in {job.output_folder} (--restart maps again)", file=sys.stderr)
        return
    _run_mapping_job(job, spark, restart=pace.restart_from_beginning)
    inputs.save(inputs_fingerprint, _read_manifest_hash(job.output_folder, spark))


def _fingerprint_job(job: _MappingJob, spark: SparkOptions) -> str:
    """Return a text that changes whenever the job's result can change."""
    if not job.has_only_files:
        return uuid4().hex  # Nothing tells whether a table has changed.
    remote_versions = []
    for path in job.source_paths:
        # A path without a scheme is remote too, if Hadoop's default file system is.
        if spark.is_available and (not spark.is_local or total_source_bytes([path]) in (0, math.inf)):
            session = job.start_session(spark)
            from triplewire.clients.historic.sources.files import describe_file_versions

            remote_versions.append(describe_file_versions(session, path))
    return fingerprint_mapping_inputs(
        job.mapping_file,
        job.source_paths,
        job.mapping.base_iri,
        str(job.rejected_row_limit),
        *remote_versions,
        *filter(None, [job.graph]),
        *(() if job.points is None else job.points.key_variables),
    )


def _read_manifest_hash(out: str, spark: SparkOptions) -> str:
    """Return the hash of the manifest that lists the N-Quads files in `out`, or an empty string if there is none."""
    try:
        return open_part_files(out, spark.start_session if spark.is_available else None).manifest_hash
    except PartFilesError:
        return ""


def _run_mapping_job(job: _MappingJob, spark: SparkOptions, *, restart: bool) -> None:
    if job.temporary_folder is not None:
        # Remove the leftovers of an interrupted run or an unfinished load.
        shutil.rmtree(job.temporary_folder, ignore_errors=True)
    guesses = describe_unchecked_guesses(job.mapping_file)
    spinner = ExitStack()

    def review_report(report: MappingReport) -> None:
        spinner.close()
        _write_report(report, guesses, job.report_file)
        job.consent.require_for_doubts(report.doubts)

    settings = MappingRunSettings(
        job.rejected_rows_folder,
        job.rejected_row_limit,
        PartFileSettings(overwrite=restart or job.temporary_folder is not None),
        review_report,
    )
    try:
        with spinner:
            (_map_on_spark if spark.is_available else _map_in_this_process)(job, spark, settings, spinner)
    except TooManyRejectedRows as error:
        _write_report(error.report, guesses, job.report_file)
        print_doubts(error.report.doubts)
        raise
    if is_local_path(job.output_folder):
        click.get_current_context().close()  # Stops Spark, whose memory the load may need.


def _map_on_spark(job: _MappingJob, spark: SparkOptions, settings: MappingRunSettings, spinner: ExitStack) -> None:
    session = job.start_session(spark)
    # Imported here, so that other commands and early errors do not need Spark.
    from triplewire.clients.historic.mapping_run import run_mapping

    master = session.sparkContext.master or ""
    # An explicit file: URL is accepted, because the user may have a folder that all machines share.
    if not master.startswith("local") and "://" not in job.output_folder:
        raise click.UsageError(
            f"executors of {master} may be elsewhere: give --out a path that all of them reach, such as hdfs://..."
        )
    spinner.enter_context(show_spinner("mapping"))
    run_mapping(session, job.plan, job.source_path_overrides, job.output_folder, settings)


def _map_in_this_process(
    job: _MappingJob, spark: SparkOptions, settings: MappingRunSettings, spinner: ExitStack
) -> None:
    print(f"mapping without Spark (up to {MAX_VALUES:,} values)", file=sys.stderr)
    spinner.enter_context(show_spinner("mapping"))
    try:
        run_mapping_without_spark(job.plan, job.source_path_overrides, job.output_folder, settings)
    except SparkRequired as error:
        raise spark.explain_need(error, "this import") from error


def _write_report(report: MappingReport, notes: tuple[str, ...], file: Path | None) -> None:
    report = replace(report, notes=(*report.notes, *notes))
    print(report.to_text(), file=sys.stderr)
    if file is not None:
        text = report.to_text() if file.suffix == ".txt" else report.to_json()
        file.write_text(f"{text}\n", encoding="utf-8")


def _read_mapping_or_exit(file: Path, base: str) -> MappingPlan:
    """Read the mapping. If it is invalid, print each problem on its own line and fail the command."""
    try:
        return read_mapping(file, base)
    except MappingError as error:
        *lines, last = str(error).splitlines()
        for line in lines:
            print(escape_control_characters(line), file=sys.stderr)
        raise click.ClickException(last.strip()) from error


def _parse_source_arguments(mapping: MappingPlan, sources: tuple[str, ...], spark: SparkOptions) -> dict[str, str]:
    """Parse the command's `PATH` and `NAME=PATH` arguments into one path or glob for each source of the mapping.

    Paths without a name belong to the mapping's only source.

    Raises:
        click.UsageError: A path has no name, and the mapping has several sources.
    """
    names = [source.name for source in mapping.sources]
    paths_by_name: dict[str, list[str]] = {}
    for source in sources:
        name, equals, path = source.partition("=")
        if not equals or name not in names:
            if len(names) != 1:
                available = ", ".join(names)
                raise click.UsageError(f"{source}: which of the mapping's sources? NAME=SOURCE; there are {available}")
            name = names[0]
            path = source
        is_table = mapping.sources[names.index(name)].format == "table"
        paths_by_name.setdefault(name, []).append(_absolute_if_local(path) if spark.is_local and not is_table else path)
    return {name: _combine_into_glob(paths) for name, paths in paths_by_name.items()}


def _absolute_if_local(path: str) -> str:
    return str(Path(path).absolute()) if is_local_path(path) and "://" not in path else path


def _combine_into_glob(paths: list[str]) -> str:
    """Combine several paths into one Hadoop glob of alternatives.

    Raises:
        click.UsageError: A path contains a brace or a comma.
    """
    if len(paths) == 1:
        return paths[0]
    for path in paths:
        if any(character in path for character in "{},"):
            raise click.UsageError(
                f"{path}: among several, a path can't have braces or commas; give a folder or a glob"
            )
    return "{" + ",".join(paths) + "}"


def _choose_temporary_folder(mapping_file: Path, paths: Mapping[str, str], destination: str, graph: str | None) -> Path:
    """Return the folder that holds the mapped N-Quads files until they are loaded.

    The same command gets the same folder, so that it can resume.
    """
    identity = (
        str(mapping_file.resolve()),
        *sorted(paths.items()),
        destination,
        graph,
    )
    return ensure_state_folder(os.environ) / f"load-{short_hash(repr(identity))}"
