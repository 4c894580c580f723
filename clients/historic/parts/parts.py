"""Writes quads as parts: files of N-Quads, sorted and without duplicates, and a manifest that says what they hold.

Spark's own writer makes them, so `out` may be any path that Spark knows, and a task that is done twice leaves one file.  Below `out`:

- `records-.../kind=quads/part-*.txt.gz`, the parts; each line stands once, and lines are in the order of their bytes, from part to part;
- `manifest.json`, written last: as long as it is not there, nothing was made.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from typing import Any, Final
from uuid import uuid4

from pyspark.sql import Column, DataFrame, Observation, SparkSession
from pyspark.sql import functions as F  # noqa: N812 - the name by which all know it

from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.execution.records import QUADS, SENSOR, SUBJECT, TIME, TYPED, records_of
from triplewire.clients.historic.part_files import MANIFEST, Part
from triplewire.clients.historic.spark.hadoop import Folder

from .report import Coverage, Report
from .sorting import CONFLICT, MOST_PARTS, NUMBERS, PART_BYTES, TOLD, Sample, put_together, shares_of, told_of

COMPRESSIONS: Final = ("gzip", "none")
_RECORDS: Final = "records-"
_NUMBER: Final = re.compile(r"part-([0-9]+)-[^/]*$")
MOST_SENSORS: Final = 1000
# The numbers that Spark gives to sets of (file, sensor): a bit for each that it is not of.
_FILES: Final = 0b01
_SENSORS: Final = 0b10
_ALL: Final = 0b11


@dataclass(frozen=True, slots=True)
class Manifest:
    """The parts in order; `mapping` is the hash of what they were made by, `sources` what they were made of."""

    parts: tuple[Part, ...]
    mapping: str = ""
    sources: tuple[str, ...] = ()
    format: str = "nquads"
    version: int = 1

    @property
    def lines(self) -> int:
        """Of all parts."""
        return sum(part.lines for part in self.parts)

    def document(self) -> bytes:
        """As JSON."""
        return json.dumps(asdict(self), ensure_ascii=False, indent=1).encode()


@dataclass(frozen=True, slots=True)
class PartSettings:
    """How parts are written; `part_bytes` is about how large each is, before compression."""

    compression: str = "gzip"
    part_bytes: int = PART_BYTES
    overwrite: bool = False

    def __post_init__(self) -> None:
        if self.compression not in COMPRESSIONS:
            raise HistoryError(f"the compression {self.compression!r} is none of {', '.join(COMPRESSIONS)}")


@dataclass(frozen=True, slots=True)
class Written:
    """What was written where; `has_large` is whether there are subjects too large to be put together."""

    folder: Folder
    name: str
    has_large: bool = False

    def of(self, kind: str) -> str:
        """The directory of a kind: quads, rejected rows (a JSON object a line), or what is told of subjects."""
        return f"{self.folder.path}/{self.name}/kind={kind}"

    def has(self, kind: str) -> bool:
        """Whether there is any of that kind."""
        return self.folder.has(f"{self.name}/kind={kind}")

    def drop(self, kind: str) -> None:
        """Remove all of a kind."""
        self.folder.remove(f"{self.name}/kind={kind}")

    def parts(self, counted: Mapping[int, tuple[int, int]]) -> tuple[Part, ...]:
        """The parts by their names; `counted` are lines and bytes by the number that each has in its name."""
        names = self.folder.names(f"{self.name}/kind={QUADS}", "part-")
        numbered = sorted((number_of(name), name) for name in names)
        return tuple(Part(f"{self.name}/kind={QUADS}/{name}", *counted[number]) for number, name in numbered)


def number_of(name: str) -> int:
    """Spark's files have the numbers of their partitions at the start of their names.

    Raises:
        ValueError: it is no file of a partition.
    """
    found = _NUMBER.search(name)
    if found is None:
        raise ValueError(f"{name} is no part")
    return int(found[1])


def write_records(records: DataFrame, out: str, settings: PartSettings, sample: Sample | None) -> Written:
    """Quads and rejected rows, sorted, each once; without a sample as one part.

    Beside the quads of each subject goes a row that tells of them (`summary`).
    """
    spark = records.sparkSession
    folder = Folder(spark, out)
    if folder.has(MANIFEST):
        if not settings.overwrite:
            raise HistoryError(
                f"{out} has parts already: name another directory, or say that they shall be overwritten"
            )
        folder.remove(MANIFEST)
    # What a run left that was cut off, or is overwritten now.
    for left in folder.names(start=_RECORDS):
        folder.remove(left)
    # A name of its own: tasks of a run that was cut off may still be at work.
    name = f"{_RECORDS}{uuid4().hex[:12]}"
    with _settings(spark):
        shares = shares_of(sample, settings.part_bytes, spark.sparkContext.defaultParallelism)
        lines = put_together(records, shares)
        writer = lines.write.partitionBy("kind").option("compression", settings.compression)
        # Four times as fast as zlib's default, for a tenth more bytes.
        writer.option("zlib.compress.level", "BEST_SPEED").text(f"{folder.path}/{name}")
    return Written(folder, name, has_large=bool(shares.large))


@contextmanager
def _settings(spark: SparkSession) -> Iterator[None]:
    """Records are put together in the order in which they are sorted, and a task has a file of each kind open: one sort is enough."""
    wanted = {
        "spark.sql.execution.useObjectHashAggregateExec": "false",
        "spark.sql.maxConcurrentOutputFileWriters": "8",
    }
    before = {key: str(spark.conf.get(key)) for key in wanted}
    for key, value in wanted.items():
        spark.conf.set(key, value)
    try:
        yield
    finally:
        for key, value in before.items():
            spark.conf.set(key, value)


def finish(written: Written, manifest: Manifest) -> None:
    """The manifest, at last."""
    written.folder.write(MANIFEST, manifest.document())


def write_parts(
    quads: DataFrame,
    out: str,
    settings: PartSettings | None = None,
    *,
    mapping: str = "",
    sources: tuple[str, ...] = (),
) -> Manifest:
    """Lines of N-Quads (column `line`, without line ends, no blank nodes) as parts with their manifest.

    Raises:
        HistoryError: there are parts already, and they shall not be overwritten, or it can't be written there.
    """
    written = write_records(records_of(quads), out, settings or PartSettings(), None)
    parts, _ = summary(quads.sparkSession, written)
    manifest = Manifest(parts, mapping, sources)
    finish(written, manifest)
    return manifest


def mapping_hash(mapping: Any) -> str:
    """Tells one plan from another: dataclasses write themselves in full."""
    return hashlib.sha256(repr(mapping).encode()).hexdigest()


def summary(spark: SparkSession, written: Written) -> tuple[tuple[Part, ...], Report]:
    """The parts, and a report of them that knows no rejected rows: each file, each sensor and all, in one query.

    It is read from what was told of each subject while its quads were written, a tenth of them in size; that is removed.
    """
    if not written.has(TOLD):
        return (), Report()
    sensors = Observation("sensors")
    told = (
        _by_file_and_sensor(_subjects(spark.read.text(written.of(TOLD)), has_large=written.has_large))
        .groupingSets([["file"], ["sensor"], []], "file", "sensor")
        .agg(
            F.grouping_id().alias("set"),
            *[F.sum(name).alias(name) for name in (*NUMBERS, "observations", "made", "conflicts")],
            F.min(CONFLICT).alias(CONFLICT),
            _written(F.min("first")).alias("first"),
            _written(F.max("last")).alias("last"),
        )
        .where((F.col("set") != _SENSORS) | F.col("sensor").isNotNull())
        .observe(sensors, F.count_if(F.col("set") == _SENSORS).alias("count"))
        .orderBy(F.col("set") == _SENSORS, F.desc("made"), "sensor")
        .limit(MOST_PARTS + 2 + MOST_SENSORS)
    )
    rows = told.collect()
    files = {number_of(row["file"]): (row["lines"], row["bytes"]) for row in rows if row["set"] == _FILES}
    (all_,) = (row for row in rows if row["set"] == _ALL)
    found = [row for row in rows if row["set"] == _SENSORS][:MOST_SENSORS]
    written.drop(TOLD)
    parts = written.parts(files)
    return parts, Report(
        rows=all_["rows"],
        quads=sum(part.lines for part in parts),
        bytes=sum(part.bytes for part in parts),
        parts=len(parts),
        duplicates=all_["again"],
        observations=all_["observations"] or 0,
        first=all_["first"],
        last=all_["last"],
        sensor_count=sensors.get["count"],
        sensors=tuple(Coverage(row["sensor"], row["made"], row["first"], row["last"]) for row in found),
        notes=(_conflicts(all_["conflicts"], all_[CONFLICT]),) if all_["conflicts"] else (),
    )


def _conflicts(count: int, example: str) -> str:
    return (
        f"observations with more than one value: {count:,}, as {example}.  Rows have the same sensor, property and"
        " time: name the column that tells them apart, or the `zone` if it is the hour that comes twice in autumn"
    )


def _by_file_and_sensor(subjects: DataFrame) -> DataFrame:
    return subjects.groupBy("file", SENSOR).agg(
        *[F.sum(name).alias(name) for name in NUMBERS],
        F.count_if(TYPED).alias("observations"),
        F.count(SENSOR).alias("made"),
        F.count(CONFLICT).alias("conflicts"),
        F.min(CONFLICT).alias(CONFLICT),
        F.min(TIME).alias("first"),
        F.max(TIME).alias("last"),
    )


def _subjects(texts: DataFrame, *, has_large: bool) -> DataFrame:
    """One row for each subject: the very large ones were told of line by line."""
    told = told_of(texts)
    if not has_large:
        return told
    large = (
        told.where(F.col(SUBJECT).isNotNull())
        .groupBy("file", SUBJECT)
        .agg(
            *[F.sum(name).alias(name) for name in NUMBERS],
            *[F.max(name).alias(name) for name in (TYPED, TIME, SENSOR, CONFLICT)],
        )
    )
    return told.where(F.col(SUBJECT).isNull()).unionByName(large)


def _written(time: Column) -> Column:
    return F.concat(F.replace(time.cast("string"), F.lit(" "), F.lit("T")), F.lit("Z"))
