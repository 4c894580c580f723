"""Writes a journal into an archive, once or for ever, and folds its past days into few large files."""

from __future__ import annotations

import datetime as dt
import json
import logging
import math
import threading
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from pyspark.errors import PySparkException
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F  # noqa: N812
from pyspark.sql.streaming.query import StreamingQuery

from triplewire.broker.runtime.backoff import Backoff
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.journal.change_rows import QUAD
from triplewire.clients.historic.journal.options import JournalOptions
from triplewire.clients.historic.journal.place import Beginning, JournalGap, OriginAway, Place
from triplewire.clients.historic.journal.source import BATCH_BYTES, JOURNAL, SNAPSHOT, register

from .archive import DAYS, Archive, Manifest, live_folder, reason, spark_errors

log = logging.getLogger("triplewire.clients.historic")

_TRIES: Final = 3
_LOOK_S: Final = 1
_FIRST_RETRY_DELAY_S: Final = 1.0
_MAX_RETRY_DELAY_S: Final = 30.0
# Sorted by the predicate first, a query for a few predicates of a day reads their row groups only.
_ORDER: Final = ("day", "predicate", "object", "subject", "sequence")
_FILE_ROWS: Final = 2_000_000
_GROUP_BYTES: Final = 16 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class ArchiveSettings:
    """`every_s` between looks at the journal, None: until its end of now, once; `compact` folds days that are over."""

    every_s: float | None = None
    compact: bool = False
    batch_bytes: int = BATCH_BYTES


class Archiving:
    """Writes one journal into one archive."""

    def __init__(self, archive: Archive, options: JournalOptions, settings: ArchiveSettings) -> None:
        self._archive = archive
        self._options = options
        self._settings = settings
        register(archive.spark)

    def run(self, stopped: threading.Event) -> None:
        """Archive until the journal's end of now, or until `stopped`; then what there is by then is in the archive.

        A broker that has gone away is waited for, but with `every_s` None.

        Raises:
            HistoryError: the journal or the archive can't be read or written; says what to do.
        """
        if self._settings.every_s is None:
            with spark_errors():
                self._begin()
                self._once()
            return
        backoff = Backoff(_FIRST_RETRY_DELAY_S, _MAX_RETRY_DELAY_S, jitter=False)
        while not stopped.is_set():
            began = time.monotonic()
            try:
                with spark_errors():
                    self._begin()
                    self._once()
                    self._until_midnight(stopped, self._settings.every_s)
                    if stopped.is_set():
                        self._once()
            except OriginAway as error:
                if time.monotonic() - began > _MAX_RETRY_DELAY_S:
                    backoff.reset()
                wait_s = backoff.next_s()
                log.warning("= %s; once more in %.0f s", error, wait_s)
                stopped.wait(wait_s)

    def _once(self) -> None:
        """All that is there now; then what is over is folded."""
        query = self._query(None)
        query.awaitTermination()
        if self._settings.compact:
            manifest = self._archive.whole()
            if _holds_closed_day(self._archive, manifest, datetime.now(UTC).date()):
                fold(self._archive, manifest)

    def _until_midnight(self, stopped: threading.Event, every_s: float) -> None:
        query = self._query(every_s)
        day = datetime.now(UTC).date()
        try:
            while not stopped.is_set():
                if query.awaitTermination(_LOOK_S):
                    return
                if self._settings.compact and datetime.now(UTC).date() != day:
                    return
        finally:
            query.stop()

    def _query(self, every_s: float | None) -> StreamingQuery:
        """The stream into the live generation; what a crash left half done is done first."""
        manifest = self._archive.whole()
        told = self._options.texts() | {
            "after": str(manifest.place.sequence),
            "epoch": manifest.place.epoch,
            "batch_bytes": str(self._settings.batch_bytes),
        }
        folder = self._archive.files.at(live_folder(manifest.generation))
        rows = self._archive.spark.readStream.format(JOURNAL).options(**told).load()
        writer = rows.withColumn("day", F.to_date("time")).writeStream.format("parquet").partitionBy("day")
        writer = writer.option("checkpointLocation", f"{folder}/checkpoint")
        writer = writer.queryName(f"archive {manifest.name} {manifest.generation}")
        if every_s is None:
            writer = writer.trigger(availableNow=True)
        else:
            writer = writer.trigger(processingTime=f"{every_s} seconds")
        return writer.start(f"{folder}/changes")

    def _begin(self) -> None:
        """A new archive begins with what was there; where the journal goes on without us meanwhile, again."""
        for left in range(_TRIES - 1, -1, -1):
            if self._archive.manifest() is not None:
                return
            try:
                self._write_base()
            except PySparkException as error:
                if not left or not isinstance(reason(error), JournalGap):
                    raise
                log.info("= the snapshot has been replaced meanwhile: once more")
                time.sleep(_LOOK_S)

    def _write_base(self) -> None:
        beginning = self._options.origin().beginning()
        self._archive.begin()
        rows = dataset_before(self._archive.spark, self._options, beginning)
        if rows is not None:
            write_generation(self._archive, 0, rows)
        self._archive.publish(Manifest.first(beginning.place, beginning.time_ms))


def write_generation(archive: Archive, generation: int, rows: DataFrame) -> None:
    """Write `rows`, which have a `day`, as that generation; over what a try before this one left."""
    count = rows.count()
    if not count:
        return
    files = math.ceil(count / _FILE_ROWS)
    ordered = rows.withColumn("generation", F.lit(generation))
    ordered = ordered.repartitionByRange(files, *_ORDER) if files > 1 else ordered.coalesce(1)
    writer = ordered.sortWithinPartitions(*_ORDER).write.mode("overwrite")
    writer = writer.option("partitionOverwriteMode", "dynamic").option("parquet.block.size", _GROUP_BYTES)
    writer.partitionBy("day", "generation").parquet(archive.files.at(DAYS))


def _holds_closed_day(archive: Archive, manifest: Manifest, today: dt.date) -> bool:
    """Whether the live generation has a day that is over."""
    return not archive.live(manifest).filter(F.col("day") < F.lit(today)).isEmpty()


def fold(archive: Archive, manifest: Manifest) -> Manifest:
    """Fold the live generation, whose stream is not running and has done its last batch; the next one's manifest.

    Crash-safe by the manifest: what is written before it does not count and is written again, over itself; what it has made
    dispensable is taken away after it, a generation late, so that who has just read the older manifest can still read on.

    Raises:
        HistoryError: a batch is half done, or another process writes here.
    """
    place = _place(archive, manifest)
    if place is None:
        return manifest
    write_generation(archive, manifest.generation, archive.live(manifest))
    following = manifest.next(place)
    archive.publish(following)
    for name in archive.files.names("live"):
        if name < live_folder(manifest.generation).rpartition("/")[2]:
            archive.files.remove(f"live/{name}")
    return following


def _place(archive: Archive, manifest: Manifest) -> Place | None:
    """Where the generation's stream is; None where it has written nothing."""
    checkpoint = f"{live_folder(manifest.generation)}/checkpoint"
    begun = archive.numbers(f"{checkpoint}/offsets")
    if not begun:
        return None
    if begun[-1] not in archive.numbers(f"{checkpoint}/commits"):
        raise HistoryError(f"{archive.path}: batch {begun[-1]} of the archive is not done")
    # Spark's log of offsets: a version, the batch's settings, then one line for each source.
    offset = json.loads(archive.files.read(f"{checkpoint}/offsets/{begun[-1]}").split("\n")[2])
    return Place.of(offset)


def dataset_before(spark: SparkSession, options: JournalOptions, beginning: Beginning) -> DataFrame | None:
    """The dataset that was there before the first record that a journal still has; None for surely none.

    Its quads are rows of an archive that came, `sequence` and `time` those of the beginning.  The newest snapshot tells it,
    together with the records up to what the snapshot may hold: of a quad that they name, the first of them has the word: it
    came with it, so it was not there before; or it went with it, so it was.  Of any other quad the snapshot has the word
    (broker/journal/recovery.py).  Spark does that by one aggregation, whatever its size.
    """
    if beginning.snapshot is None:
        return None
    told = options.texts()
    place = beginning.place
    snapshot = spark.read.format(SNAPSHOT).options(**told, snapshot=str(beginning.snapshot)).load()
    words = snapshot.select(*QUAD, F.lit(None).cast("bigint").alias("sequence"), F.lit(True).alias("there"))
    if beginning.until > place.sequence:
        between = {"after": str(place.sequence), "epoch": place.epoch, "upto": str(beginning.until)}
        records = spark.read.format(JOURNAL).options(**told, **between).load()
        words = words.unionByName(records.select(*QUAD, "sequence", (~F.col("added")).alias("there")))
    # The snapshot's word comes last: after every number.
    order = F.coalesce("sequence", F.lit((1 << 63) - 1))
    first = words.groupBy(*QUAD).agg(F.min_by("there", order).alias("there")).filter("there")
    return first.select(
        F.lit(place.sequence).cast("bigint").alias("sequence"),
        F.timestamp_millis(F.lit(beginning.time_ms)).alias("time"),
        F.lit("").alias("client"),
        F.lit(True).alias("added"),
        *QUAD,
    ).withColumn("day", F.to_date("time"))
