"""`triplewire history load`: sensor files, by a mapping, into a broker, a directory, or parts."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Mapping as Named
from dataclasses import dataclass
from pathlib import Path

import click
from click.core import ParameterSource

from triplewire.clients.commands.help import example
from triplewire.clients.historic.errors import HistoryError, MappingError
from triplewire.clients.historic.loading.loading import open_parts
from triplewire.clients.historic.loading.resume import Inputs, bytes_of, fingerprint, short_hash, state_folder
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.part_files import PartsError, is_local
from triplewire.clients.historic.parts.report import Limit, Report, TooManyRejected
from triplewire.clients.historic.plan import Mapping
from triplewire.clients.prefixes import escaped

from .options import Destination, Pace, SparkChoice, destination_options, pace_options, spark_options
from .progress import waiting

# Of this much, Spark's start takes longer than the rest.
_LITTLE = 4 << 20


@dataclass(frozen=True, slots=True)
class _Job:
    """What a mapping makes, of what, and where to; `folder` is ours to remove, None where the user wants the parts."""

    mapping_file: Path
    mapping: Mapping
    paths: Named[str, str]
    out: str
    folder: Path | None
    quarantine: str | None
    report: Path | None
    max_rejected: Limit

    @property
    def files(self) -> list[str]:
        return [self.paths.get(source.name, source.path) for source in self.mapping.sources]


@click.command(
    short_help="Map sensor files to RDF, and load them",
    epilog=example("triplewire history load readings.csv --mapping weather.toml"),
)
@destination_options
@pace_options
@spark_options
@click.option(
    "--mapping",
    "mapping_file",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    required=True,
    help="Mapping: RML or R2RML in Turtle (.ttl), YARRRML (.yml), or the short form for observations (.toml).",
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
    help="Write N-Quads partitions to this folder, or any path of Spark's, and load nothing unless --url or --data is given.",
)
@click.option(
    "--report",
    type=click.Path(dir_okay=False, writable=True, path_type=Path),
    help="Write a report to this file: text if it ends in .txt, else JSON.",
)
@click.option(
    "--quarantine",
    metavar="DIR",
    help="Write rejected rows here, with file, line and reason.  The folder is replaced.  [below --out]",
)
@click.option(
    "--max-rejected",
    metavar="SHARE",
    default="1%",
    show_default=True,
    help="Load nothing if more rows are rejected: a share or a number.",
)
@click.option("--dry-run", is_flag=True, help="Show what the first rows become, and write nothing.")
@click.argument("sources", nargs=-1, metavar="[SOURCE | NAME=SOURCE]...")
def load(  # noqa: PLR0913, PLR0917 - one for each option
    destination: Destination,
    pace: Pace,
    spark: SparkChoice,
    mapping_file: Path,
    base: str,
    out: str | None,
    report: Path | None,
    quarantine: str | None,
    max_rejected: str,
    sources: tuple[str, ...],
    *,
    dry_run: bool,
) -> None:
    """Map sensor files to RDF, and load them.  SOURCE is a file, a folder or a glob, in place of the mapping's own.

    For a mapping with several sources, name them: stations=stations.csv.  Rows that can't be mapped are rejected, and
    listed.  Updates of others go before a load into a running broker (--url).  --data loads the directory of a broker that
    is not running.  --out writes partitions, which `history parts` loads.

    After an interruption the same command continues where it was.
    """
    mapping = _read(mapping_file, base)
    paths = _paths(mapping, sources, spark)
    if dry_run:
        show(mapping, paths, spark)
        return
    if spark.is_local:
        out, quarantine = (path and _absolute(path) for path in (out, quarantine))
    folder = None
    is_loaded = out is None or _is_given("url") or _is_given("data")
    if out is None:
        folder = _folder(mapping_file, paths, destination)
        out, quarantine = str(folder / "parts"), quarantine or str(folder / "quarantine")
    job = _Job(mapping_file, mapping, paths, out, folder, quarantine, report, _limit(max_rejected))
    _mapped(job, pace, spark)
    if is_loaded:
        destination.load(job.out, pace, spark)
    if folder is not None:
        shutil.rmtree(job.out, ignore_errors=True)
        Inputs(job.out, os.environ).forget()


def show(mapping: Mapping, paths: Named[str, str], spark: SparkChoice) -> None:
    """The first quads on standard output, and what would be rejected on standard error."""
    session = spark.session(is_short=True)
    from triplewire.clients.historic.mapping_run import preview  # noqa: PLC0415 - it needs Spark

    with waiting("mapping"):
        found = preview(session, mapping, paths)
    print(*found.quads, sep="\n")
    print(*map(escaped, found.problems()), sep="\n", file=sys.stderr)


def _mapped(job: _Job, pace: Pace, spark: SparkChoice) -> None:
    """Have the parts made, unless they are there of the same inputs."""
    inputs = Inputs(job.out, os.environ)
    known = fingerprint(job.mapping_file, job.files, job.mapping.base_iri, str(job.max_rejected))
    if not pace.anew and inputs.made(known, _hash(job.out, spark)):
        print(f"mapped before: goes on with the parts in {job.out}", file=sys.stderr)
        return
    _map(job, spark, anew=pace.anew)
    inputs.keep(known, _hash(job.out, spark))


def _hash(out: str, spark: SparkChoice) -> str:
    """Of the parts there; empty where there are none."""
    try:
        return open_parts(out, spark.session).hash
    except PartsError:
        return ""


def _map(job: _Job, spark: SparkChoice, *, anew: bool) -> None:
    session = spark.session(is_short=bytes_of(job.files) < _LITTLE)
    # Here, so that commands that need no Spark, and errors before it starts, need none.
    from triplewire.clients.historic.mapping_run import RunSettings, run  # noqa: PLC0415
    from triplewire.clients.historic.parts.parts import PartSettings  # noqa: PLC0415

    master = session.sparkContext.master or ""
    # One that says file: knows what it does, as with a folder that all machines have
    if not master.startswith("local") and "://" not in job.out:
        raise click.UsageError(
            f"executors of {master} may be elsewhere: give --out a path that all of them reach, as hdfs://..."
        )
    if job.folder is not None:
        # Of a run that was cut off, or a load that was never finished
        shutil.rmtree(job.folder, ignore_errors=True)
    settings = RunSettings(
        job.quarantine, job.max_rejected, PartSettings(overwrite=anew or job.folder is not None)
    )
    try:
        with waiting("mapping"):
            report = run(session, job.mapping, job.paths, job.out, settings)
    except TooManyRejected as error:
        _tell(error.report, job.report)
        raise
    _tell(report, job.report)
    if is_local(job.out):
        click.get_current_context().close()  # the load needs no Spark, and may need its memory


def _tell(report: Report, file: Path | None) -> None:
    print(report.text(), file=sys.stderr)
    if file is not None:
        text = report.text() if file.suffix == ".txt" else report.json()
        file.write_text(f"{text}\n", encoding="utf-8")


def _read(file: Path, base: str) -> Mapping:
    """The mapping; what is wrong with it is told line by line."""
    try:
        return read_mapping(file, base)
    except MappingError as error:
        *lines, last = str(error).splitlines()
        for line in lines:
            print(escaped(line), file=sys.stderr)
        raise click.ClickException(last.strip()) from error


def _paths(mapping: Mapping, sources: tuple[str, ...], spark: SparkChoice) -> dict[str, str]:
    """Paths by the names of the mapping's sources; one without a name, or several, are for the only source.

    Raises:
        click.UsageError: it is not clear which is which.
    """
    names = [source.name for source in mapping.sources]
    found: dict[str, list[str]] = {}
    for source in sources:
        name, equals, path = source.partition("=")
        if not equals or name not in names:
            if len(names) != 1:
                known = ", ".join(names)
                raise click.UsageError(
                    f"{source}: which of the mapping's sources? NAME=SOURCE; there are {known}"
                )
            name, path = names[0], source
        found.setdefault(name, []).append(_absolute(path) if spark.is_local else path)
    return {name: _together(paths) for name, paths in found.items()}


def _absolute(path: str) -> str:
    return str(Path(path).absolute()) if is_local(path) and "://" not in path else path


def _together(paths: list[str]) -> str:
    """One path that means all: Hadoop's globs have alternatives.

    Raises:
        click.UsageError: a path has characters that mean something in there.
    """
    if len(paths) == 1:
        return paths[0]
    for path in paths:
        if any(character in path for character in "{},"):
            raise click.UsageError(
                f"{path}: among several, a path can't have braces or commas; give a folder or a glob"
            )
    return "{" + ",".join(paths) + "}"


def _folder(mapping_file: Path, paths: Named[str, str], destination: Destination) -> Path:
    """Where the parts of this command are until they are loaded: the same command finds them again."""
    told = (str(mapping_file.resolve()), *sorted(paths.items()), destination.name, destination.graph)
    return state_folder(os.environ) / f"load-{short_hash(repr(told))}"


def _limit(text: str) -> Limit:
    try:
        return Limit.of(text)
    except HistoryError as error:
        raise click.BadParameter(str(error), param_hint="--max-rejected") from error


def _is_given(name: str) -> bool:
    return click.get_current_context().get_parameter_source(name) is ParameterSource.COMMANDLINE
