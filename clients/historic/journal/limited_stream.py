"""The streaming reader of a journal for Spark 4.2 and newer, which let a source limit its batches."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pyspark.sql.streaming.datasource import ReadLimit, ReadMaxBytes, SupportsTriggerAvailableNow

from .origin import JournalPosition
from .readers import DEFAULT_BATCH_BYTES, UNLIMITED, JournalStreamReader, parse_integer_option


class LimitedStreamReader(JournalStreamReader, SupportsTriggerAvailableNow):
    """A streaming reader whose batches have about `batch_bytes` of records."""

    def __init__(self, options: Mapping[str, str]) -> None:
        super().__init__(options)
        self._batch_bytes = parse_integer_option(options, "batch_bytes", DEFAULT_BATCH_BYTES)
        self._stop_at_sequence_number: int | None = None
        self._stops_after_existing_records = False

    def getDefaultReadLimit(self) -> ReadLimit:  # noqa: N802
        """Return the size limit of one batch."""
        return ReadMaxBytes(self._batch_bytes)

    def prepareForTriggerAvailableNow(self) -> None:  # noqa: N802
        """Make the streaming query stop after the journal records that exist now.

        The last of these records is looked up later, once the start offset is known.
        """
        self._get_journal_source().wait_until_records_irrevocable()
        self._stops_after_existing_records = True

    def latestOffset(self, start: dict[str, Any], limit: ReadLimit) -> dict[str, Any]:  # noqa: N802
        """Return the offset at which the next batch ends, or `start` if there are no new records."""
        after = JournalPosition.from_spark_offset(start)
        if self._stops_after_existing_records and self._stop_at_sequence_number is None:
            self._stop_at_sequence_number = (
                self._options.create_journal_source().find_batch_end(after, UNLIMITED).sequence
            )
        max_bytes = limit.max_bytes if isinstance(limit, ReadMaxBytes) else UNLIMITED
        end = self._get_journal_source().find_batch_end(after, max_bytes)
        if self._stop_at_sequence_number is not None and end.sequence > self._stop_at_sequence_number:
            end = end._replace(sequence=max(self._stop_at_sequence_number, after.sequence))
        return end._asdict() if end.sequence > after.sequence else start
