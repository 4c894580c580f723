"""The public functions for Spark programs: from DataFrames to quads, from quads into a broker, and from an archive.

They run in the caller's session, which may use Spark Connect, and change none of its settings.

The caller starts that session before calling any function here. Importing this module therefore sets JAVA_HOME, if
Spark could not start otherwise.
"""

from __future__ import annotations

import atexit
import gzip
import os
import tempfile
import warnings
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack, nullcontext, suppress
from functools import cached_property
from pathlib import Path
from typing import Final, Self

from pyoxigraph import BlankNode, RdfFormat, parse
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from triplewire.broker.errors import ClientError, ConnectionLost
from triplewire.clients.historic.archive.archive import Archive
from triplewire.clients.historic.execution.compiled import CompiledMapping
from triplewire.clients.historic.execution.records import QUADS_COLUMN, SUBJECT_COLUMN
from triplewire.clients.historic.loading.corrections import Correction, compare_with_dataset
from triplewire.clients.historic.loading.loading import load_into_broker
from triplewire.clients.historic.loading.online import BULK_LOAD_HTTP_URGENCY, RETENTION_RAN_WARNING, OnlineLoadSettings
from triplewire.clients.historic.loading.stored_readings import BrokerLookup, ImportedQuads
from triplewire.clients.historic.overlap_warnings import describe_undecided
from triplewire.clients.historic.parts.output import PartsManifest
from triplewire.clients.historic.parts.quarantine import locate_rejected_rows, merge_rejections
from triplewire.clients.historic.sources.shared_files import prepare_sources
from triplewire.clients.settings import ClientSettings
from triplewire.clients.sparql import SparqlClient

from .doubts import OpenDoubts
from .errors import HistoryError, JavaNotFound, SourceError
from .mappings import read_mapping
from .part_files import MANIFEST_FILE, NQuadsPartFiles, PartFileManifestEntry
from .plan import MappingPlan
from .spark.java import set_java_home
from .spark.session import read_setting
from .spark.versions import check_spark_version

_TERM_COLUMNS: Final = ("subject", "predicate", "object", "graph")
# These values change how Spark parses times, and no expression can override them. Neither is a default.
_UNSUPPORTED_SETTINGS: Final = {
    "spark.sql.timestampType": "TIMESTAMP_NTZ",
    "spark.sql.legacy.timeParserPolicy": "LEGACY",
}

# A client of Spark Connect needs no Java.
with suppress(JavaNotFound):
    set_java_home()


class MappedQuads:
    """The result of `map_to_quads`. Both DataFrames are lazy: each action on them reads the sources again.

    Files that were unpacked from workbooks and archives stay until the process ends. To remove them earlier, use
    the result as a context manager.

    Attributes:
        compiled: The opened sources and compiled rules, from which the commands write parts.
        notes: Assumptions that were made and that may be wrong.
    """

    def __init__(self, compiled: CompiledMapping, unpacked_files: ExitStack) -> None:
        self.compiled = compiled
        self.notes = compiled.notes
        self._unpacked_files = unpacked_files
        # The DataFrames may outlive this object.
        atexit.register(unpacked_files.close)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        atexit.unregister(self._unpacked_files.close)
        self._unpacked_files.close()

    @cached_property
    def quads(self) -> DataFrame:
        """The distinct quads, as N-Triples terms in the columns `subject`, `predicate`, `object` and `graph`.

        The graph is null for the default graph.
        """
        return _split_into_terms(self._records.where(~F.col(SUBJECT_COLUMN).startswith("{")))

    @cached_property
    def rejected(self) -> DataFrame:
        """The rejected rows, with the columns `file`, `line`, `source`, `reasons`, `why` and `raw`."""
        rejections = self._records.where(F.col(SUBJECT_COLUMN).startswith("{"))
        return locate_rejected_rows(merge_rejections(rejections, SUBJECT_COLUMN), list(self.compiled.tables.values()))

    @cached_property
    def _records(self) -> DataFrame:
        # The generator keeps Spark from pushing filters into the mapping, which would copy its expressions.
        return self.compiled.build_records().select(F.inline(F.array(F.struct(SUBJECT_COLUMN, QUADS_COLUMN))))


def map_to_quads(
    spark: SparkSession,
    mapping: str | os.PathLike[str] | MappingPlan,
    data: DataFrame | Mapping[str, DataFrame] | None = None,
    *,
    base: str = "http://localhost/",
    shared_folder: str | None = None,
    force: bool = False,
) -> MappedQuads:
    """Apply a mapping, and return the quads and the rejected rows as DataFrames.

    Args:
        spark: The session, in any time zone.
        mapping: The path of a short mapping, or of an RML, R2RML or YARRRML file, or a result of `read_mapping`.
        data: A DataFrame that replaces the mapping's only source, or DataFrames by the names of the sources that they
            replace. All other sources are read as the mapping describes them.
        base: The base for relative IRIs in RML.
        shared_folder: A folder that all machines of a cluster reach, such as `s3a://lake/tmp`. Sources that must be
            unpacked, such as XLSX, are copied into a temporary subfolder.
        force: Whether to map the sources despite doubts.

    Raises:
        MappingError: The mapping cannot be read or is invalid.
        SourceError: A source is missing or does not match the mapping.
        HistoryError: Spark is older than 4.0, the session has a setting with which times would be misread, the
            mapping has a line that is marked as a doubt, or the header of a file contradicts the mapping.
    """
    check_spark_version(spark.version)
    for key, value in _UNSUPPORTED_SETTINGS.items():
        if (read_setting(spark, key) or "").upper() == value:
            raise HistoryError(f"times can't be mapped while {key} is {value}: unset it")
    plan = mapping if isinstance(mapping, MappingPlan) else read_mapping(Path(mapping).absolute(), base)
    dataframes = _name_dataframes(plan, data)
    with ExitStack() as unpacked_files:
        prepared = unpacked_files.enter_context(prepare_sources(spark, plan, shared_folder, dataframes.keys()))
        compiled = CompiledMapping(spark, prepared, dataframes)
        if not force and (plan.doubts or compiled.doubts):
            raise OpenDoubts([*plan.doubts, *compiled.doubts])
        return MappedQuads(compiled, unpacked_files.pop_all())


def _name_dataframes(plan: MappingPlan, data: DataFrame | Mapping[str, DataFrame] | None) -> Mapping[str, DataFrame]:
    names = [source.name for source in plan.sources]
    if data is None:
        return {}
    if not isinstance(data, Mapping):
        if len(names) != 1:
            raise SourceError(f"the mapping has the sources {', '.join(names)}: pass a dict of DataFrames by name")
        data = {names[0]: data}
    for name, frame in data.items():
        if name not in names:
            raise SourceError(f"the mapping has no source {name!r}; its sources are {', '.join(names)}")
        if not isinstance(frame, DataFrame):
            raise TypeError(f"{name}: expected a Spark DataFrame, and got {type(frame)}")
    return data


def _split_into_terms(records: DataFrame) -> DataFrame:
    lines = records.select(F.explode(F.split(QUADS_COLUMN, "\n")).alias("line")).distinct()
    pieces = F.split("line", " ", 3)
    # A literal cannot end like a graph name, because an IRI has no quotes, spaces or angle brackets.
    ending = r'(?: (<[^ <>"]*>))? \.\z'
    graph = F.nullif(F.regexp_extract(pieces[2], ending, 1), F.lit(""))
    return lines.select(pieces[0], pieces[1], F.regexp_replace(pieces[2], ending, ""), graph).toDF(*_TERM_COLUMNS)


def read_archive(spark: SparkSession, path: str | os.PathLike[str]) -> DataFrame:
    """Return one row for each addition or removal of a quad in the archive at `path`.

    The columns are those of the journal as a source, and `day`, by which the files are partitioned. The DataFrame has
    the changes that were archived before the call. This function does not work over Spark Connect.

    Raises:
        HistoryError: There is no archive at the path.
    """
    return Archive(spark, os.fspath(path)).read_changes()


def load_quads(
    quads: DataFrame, broker: str | SparqlClient = "http://localhost:8000", *, graph: str | None = None
) -> int:
    """Load a DataFrame of quads into a running broker, and return the number of quads sent.

    The quads are first checked and written to a temporary file on this machine, so a failed Spark job loads nothing.
    They are then sent in small chunks, between which other clients' updates run. Repeating a load adds no duplicates.
    An observation that the broker has with another result gets the new one, as in `triplewire import`.

    Args:
        quads: N-Triples terms in the columns `subject`, `predicate`, `object`, and optionally `graph`.
        broker: The broker's URL, or a client that has the credentials.
        graph: The IRI of the graph for the quads that name none.

    Raises:
        SourceError: A column is missing, or a row is not a quad or has a blank node. Nothing was loaded.
        ClientError: The broker refused the quads, or stayed unreachable.
    """
    columns = quads.columns
    if missing := [name for name in _TERM_COLUMNS[:3] if name not in columns]:
        raise SourceError(f"the quads have no column {', '.join(missing)}")
    # In this order, the broker gets all quads of a subject in one update.
    rows = quads.select(*[name for name in _TERM_COLUMNS if name in columns]).orderBy("subject").toLocalIterator()
    with (
        tempfile.TemporaryDirectory(prefix="triplewire-") as folder,
        SparqlClient(broker, settings=ClientSettings(urgency=BULK_LOAD_HTTP_URGENCY))
        if isinstance(broker, str)
        else nullcontext(broker) as client,
    ):
        _write_local_part(rows, Path(folder))
        files = NQuadsPartFiles(folder)
        settings = OnlineLoadSettings(target_graph=graph)
        corrections = _find_corrections(ImportedQuads(files.read_blocks, graph), client, settings.retry_timeout_s)
        summary = load_into_broker(files, client, "broker", settings, corrections=corrections)
    if summary.retention_may_have_run:
        warnings.warn(RETENTION_RAN_WARNING, stacklevel=2)
    return summary.sent_line_count


def _find_corrections(quads: ImportedQuads, client: SparqlClient, retry_timeout_s: float) -> list[Correction]:
    lookup = BrokerLookup(client, retry_timeout_s)
    try:
        overlap = compare_with_dataset(quads, lookup)
    except ConnectionLost:
        raise
    except ClientError as error:
        warnings.warn(f"the dataset cannot be queried, so other values of observations stay: {error}", stacklevel=3)
        return []
    for warning in describe_undecided(overlap, lookup):
        warnings.warn(warning, stacklevel=3)
    return overlap.corrections


def _write_local_part(rows: Iterable[Sequence[object]], folder: Path) -> None:
    name = "part.nq.gz"
    line_count = 0
    byte_count = 0
    with gzip.open(folder / name, "wb", compresslevel=1) as part:
        for row in rows:
            line_count += 1
            byte_count += part.write(_format_quad(row).encode())
    (folder / MANIFEST_FILE).write_bytes(
        PartsManifest((PartFileManifestEntry(name, line_count, byte_count),)).to_json()
    )


def _format_quad(terms: Sequence[object]) -> str:
    text = " ".join(map(str, (*terms[:3], *filter(None, terms[3:]))))
    try:
        (quad,) = parse(f"{text} .", RdfFormat.N_QUADS)
    except (SyntaxError, ValueError) as error:
        raise SourceError(f"{text!r:.200} is not one quad of N-Triples terms: {error}") from error
    if any(isinstance(term, BlankNode) for term in (quad.subject, quad.object, quad.graph_name)):
        raise SourceError(f"{text!r:.200} has a blank node, which each chunk would create again: use an IRI")
    return f"{quad} .\n"
