"""Writes a journal into an archive, once or continuously, and compacts past days into a few large files."""

from __future__ import annotations

import datetime as dt
import json
import logging
import math
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from pyspark.errors import PySparkException
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F
from pyspark.sql.streaming.query import StreamingQuery

from triplewire.broker.runtime.backoff import Backoff
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.journal.change_rows import QUAD_COLUMNS
from triplewire.clients.historic.journal.options import JournalSourceOptions
from triplewire.clients.historic.journal.origin import (
    JournalGap,
    JournalPosition,
    JournalUnavailable,
    OldestJournalState,
)
from triplewire.clients.historic.journal.readers import DEFAULT_BATCH_BYTES
from triplewire.clients.historic.journal.source import (
    CAN_LIMIT_BATCHES,
    JOURNAL_SPARK_FORMAT_NAME,
    SNAPSHOT_SPARK_FORMAT_NAME,
    register_spark_data_sources,
)

from .archive import (
    COMPACTED_DAYS_FOLDER,
    Archive,
    ArchiveManifest,
    to_history_error,
    translate_spark_errors,
    uncompacted_generation_folder,
)

log = logging.getLogger("triplewire.clients.historic")

_MAX_SNAPSHOT_READ_ATTEMPTS: Final = 3
_POLL_INTERVAL_S: Final = 1
_FIRST_RETRY_DELAY_S: Final = 1.0
_MAX_RETRY_DELAY_S: Final = 30.0
# With the predicate first, a query for a few predicates of a day reads only their row groups.
_PARQUET_SORT_COLUMNS: Final = ("day", "predicate", "object", "subject", "sequence")
_MAX_ROWS_PER_FILE: Final = 2_000_000
_PARQUET_ROW_GROUP_BYTES: Final = 16 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class ArchiveSettings:
    """Settings for copying a broker's journal into a Parquet archive.

    Attributes:
        poll_interval_s: Interval between polls of the journal. None archives the current content once and returns.
        compact_past_days: Whether to compact the files of days that have ended.
        batch_bytes: Approximate size of the journal records in one batch.
    """

    poll_interval_s: float | None = None
    compact_past_days: bool = False
    batch_bytes: int = DEFAULT_BATCH_BYTES


class JournalArchiver:
    """A job that copies the changes in a broker's journal into an archive of Parquet files.

    `on_caught_up` is called when the job has archived the whole journal: at its start, after a retry or a daily
    compaction, and at its end.
    """

    def __init__(
        self,
        archive: Archive,
        options: JournalSourceOptions,
        settings: ArchiveSettings,
        on_caught_up: Callable[[], None] = lambda: None,
    ) -> None:
        self._archive = archive
        self._options = options
        self._settings = settings
        self._on_caught_up = on_caught_up
        register_spark_data_sources(archive.spark)

    def run(self, stopped: threading.Event) -> None:
        """Archive the journal up to its current end, or continuously until `stopped` is set.

        On return, the archive has every change that the journal had at that time. In continuous mode, an
        unavailable broker is retried.

        Raises:
            HistoryError: The journal cannot be read, or the archive cannot be written.
        """
        if self._settings.poll_interval_s is None:
            with translate_spark_errors():
                self._create_archive_if_missing()
                self._archive_available_records()
            return
        backoff = Backoff(_FIRST_RETRY_DELAY_S, _MAX_RETRY_DELAY_S, jitter=False)
        while not stopped.is_set():
            started_at = time.monotonic()
            try:
                with translate_spark_errors():
                    self._create_archive_if_missing()
                    self._archive_available_records()
                    self._stream_until_compaction(stopped, self._settings.poll_interval_s)
                    if stopped.is_set():
                        self._archive_available_records()
            except JournalUnavailable as error:
                if time.monotonic() - started_at > _MAX_RETRY_DELAY_S:
                    backoff.reset()
                delay_s = backoff.next_delay_s()
                log.warning("%s; retrying in %.0f s", error, delay_s)
                stopped.wait(delay_s)

    def _archive_available_records(self) -> None:
        """Archive all available journal records. If enabled, then compact the files of days that have ended."""
        # Spark before 4.2 runs a single batch, which may only repeat one that was interrupted.
        for _ in range(1 if CAN_LIMIT_BATCHES else 2):
            self._start_streaming_query(None).awaitTermination()
        if self._settings.compact_past_days:
            manifest = self._archive.require_manifest()
            if _has_uncompacted_past_day(self._archive, manifest, datetime.now(UTC).date()):
                compact_current_generation(self._archive, manifest)
        self._on_caught_up()

    def _stream_until_compaction(self, stopped: threading.Event, every_s: float) -> None:
        """Archive continuously until `stopped` is set or, if compaction is enabled, until the day (UTC) ends."""
        query = self._start_streaming_query(every_s)
        day = datetime.now(UTC).date()
        try:
            while not stopped.is_set():
                if query.awaitTermination(_POLL_INTERVAL_S):
                    return
                if self._settings.compact_past_days and datetime.now(UTC).date() != day:
                    return
        finally:
            query.stop()

    def _start_streaming_query(self, every_s: float | None) -> StreamingQuery:
        """Start the Spark query that streams journal records into the archive's uncompacted files.

        Spark first repeats any batch that a crash interrupted.
        """
        manifest = self._archive.require_manifest()
        source_options = self._options.to_spark_options() | {
            "after": str(manifest.place.sequence),
            "epoch": manifest.place.epoch,
            "batch_bytes": str(self._settings.batch_bytes),
        }
        folder = self._archive.files.path_of(uncompacted_generation_folder(manifest.generation))
        rows = self._archive.spark.readStream.format(JOURNAL_SPARK_FORMAT_NAME).options(**source_options).load()
        writer = rows.withColumn("day", F.to_date("time")).writeStream.format("parquet").partitionBy("day")
        writer = writer.option("checkpointLocation", f"{folder}/checkpoint")
        writer = writer.queryName(f"archive {manifest.name} {manifest.generation}")
        if every_s is None:
            writer = writer.trigger(availableNow=True)
        else:
            writer = writer.trigger(processingTime=f"{every_s} seconds")
        return writer.start(f"{folder}/changes")

    def _create_archive_if_missing(self) -> None:
        """Create the archive from the broker's snapshot, and retry if the broker replaces the snapshot meanwhile."""
        for attempts_left in range(_MAX_SNAPSHOT_READ_ATTEMPTS - 1, -1, -1):
            if self._archive.read_manifest() is not None:
                return
            try:
                self._archive_initial_dataset()
            except (JournalGap, PySparkException) as error:
                is_gap = isinstance(error, JournalGap) or isinstance(to_history_error(error), JournalGap)
                if not attempts_left or not is_gap:
                    raise
                log.info("the snapshot was replaced while it was being read; retrying")
                time.sleep(_POLL_INTERVAL_S)

    def _archive_initial_dataset(self) -> None:
        start = self._options.create_journal_source().find_oldest_state()
        self._archive.initialize_empty_folder()
        rows = read_initial_dataset(self._archive.spark, self._options, start)
        if rows is not None:
            write_compacted_generation(self._archive, 0, rows)
        self._archive.publish_manifest(ArchiveManifest.create_initial(start.position, start.time_ms))


def write_compacted_generation(archive: Archive, generation: int, rows: DataFrame) -> None:
    """Write `rows` into the archive as large, sorted Parquet files, partitioned by day and generation.

    The rows need a `day` column. The files of any earlier attempt are replaced.
    """
    row_count = rows.count()
    if not row_count:
        return
    file_count = math.ceil(row_count / _MAX_ROWS_PER_FILE)
    ordered = rows.withColumn("generation", F.lit(generation))
    ordered = ordered.repartitionByRange(file_count, *_PARQUET_SORT_COLUMNS) if file_count > 1 else ordered.coalesce(1)
    writer = ordered.sortWithinPartitions(*_PARQUET_SORT_COLUMNS).write.mode("overwrite")
    writer = writer.option("partitionOverwriteMode", "dynamic").option("parquet.block.size", _PARQUET_ROW_GROUP_BYTES)
    writer.partitionBy("day", "generation").parquet(archive.files.path_of(COMPACTED_DAYS_FOLDER))


def _has_uncompacted_past_day(archive: Archive, manifest: ArchiveManifest, today: dt.date) -> bool:
    """Return whether the archive's uncompacted files have rows of a day before `today`."""
    return not archive.read_uncompacted_rows(manifest).filter(F.col("day") < F.lit(today)).isEmpty()


def compact_current_generation(archive: Archive, manifest: ArchiveManifest) -> ArchiveManifest:
    """Merge the small files streamed since the last compaction into large files; return the new manifest.

    The streaming query must be stopped, with its last batch committed.

    Publishing the manifest is the commit point. Files that were written before a crash are ignored and later
    overwritten. The live files are removed one generation later, so that a reader that has just read the
    previous manifest can finish.

    Raises:
        HistoryError: A batch is not committed, or another process writes to the archive.
    """
    position = _read_checkpointed_position(archive, manifest)
    if position is None:
        return manifest
    write_compacted_generation(archive, manifest.generation, archive.read_uncompacted_rows(manifest))
    next_manifest = manifest.with_next_generation(position)
    archive.publish_manifest(next_manifest)
    for generation in archive.list_file_numbers("live"):
        if generation < manifest.generation:
            archive.files.remove(uncompacted_generation_folder(generation))
    return next_manifest


def _read_checkpointed_position(archive: Archive, manifest: ArchiveManifest) -> JournalPosition | None:
    """Read the journal position from Spark's streaming checkpoint, or return None if nothing was written."""
    checkpoint = f"{uncompacted_generation_folder(manifest.generation)}/checkpoint"
    batch_numbers = archive.list_file_numbers(f"{checkpoint}/offsets")
    if not batch_numbers:
        return None
    if batch_numbers[-1] not in archive.list_file_numbers(f"{checkpoint}/commits"):
        raise HistoryError(f"{archive.path}: batch {batch_numbers[-1]} of the archive is not committed")
    # A file in Spark's offset log has a version, the batch's settings, and then one line for each source.
    offset = json.loads(archive.files.read(f"{checkpoint}/offsets/{batch_numbers[-1]}").split("\n")[2])
    return JournalPosition.from_spark_offset(offset)


def read_initial_dataset(
    spark: SparkSession, options: JournalSourceOptions, start: OldestJournalState
) -> DataFrame | None:
    """Reconstruct the dataset as it was before the journal's oldest record, or return None if it was certainly empty.

    The quads are returned as added rows, with the `sequence` and `time` of `start`. They are computed from
    the newest snapshot and the records that the snapshot may include. If these records mention a quad, the
    earliest record decides: a quad that it added was absent before, and a quad that it removed was present.
    For any other quad, the snapshot decides (see broker/journal/recovery.py). Spark does this in one
    aggregation, for a dataset of any size.
    """
    if start.snapshot_sequence is None:
        return None
    source_options = options.to_spark_options()
    position = start.position
    snapshot = (
        spark.read.format(SNAPSHOT_SPARK_FORMAT_NAME)
        .options(**source_options, snapshot=str(start.snapshot_sequence))
        .load()
    )
    evidence = snapshot.select(*QUAD_COLUMNS, F.lit(None).cast("bigint").alias("sequence"), F.lit(True).alias("there"))
    if start.snapshot_end_sequence > position.sequence:
        range_options = {
            "after": str(position.sequence),
            "epoch": position.epoch,
            "upto": str(start.snapshot_end_sequence),
        }
        records = spark.read.format(JOURNAL_SPARK_FORMAT_NAME).options(**source_options, **range_options).load()
        evidence = evidence.unionByName(records.select(*QUAD_COLUMNS, "sequence", (~F.col("added")).alias("there")))
    # The snapshot has the lowest priority, so its rows sort after every sequence number.
    order = F.coalesce("sequence", F.lit((1 << 63) - 1))
    present_quads = evidence.groupBy(*QUAD_COLUMNS).agg(F.min_by("there", order).alias("there")).filter("there")
    return present_quads.select(
        F.lit(position.sequence).cast("bigint").alias("sequence"),
        F.timestamp_millis(F.lit(start.time_ms)).alias("time"),
        F.lit("").alias("client"),
        F.lit(True).alias("added"),
        *QUAD_COLUMNS,
    ).withColumn("day", F.to_date("time"))
