"""Spark data sources for a journal: `spark.read` reads existing records, and `spark.readStream` follows new ones.

`register_spark_data_sources` adds two formats:

- `triplewire-journal` has the changes after the record `after` (of `epoch`) up to the record `upto`. By
  default it has all retained changes.
- `triplewire-snapshot` has the quads of the snapshot with the number `snapshot`.

The options in `options.py` locate the journal. Triplewire must be installed on all executors.
"""

from __future__ import annotations

from typing import Any, Final

from pyspark.sql import SparkSession
from pyspark.sql.datasource import DataSource, DataSourceStreamReader

from .change_rows import (
    CHANGE_ROW_SCHEMA,
)
from .readers import JournalBatchReader, JournalStreamReader, SnapshotBatchReader, UnlimitedStreamReader

JOURNAL_SPARK_FORMAT_NAME: Final = "triplewire-journal"
SNAPSHOT_SPARK_FORMAT_NAME: Final = "triplewire-snapshot"
CAN_LIMIT_BATCHES: Final = hasattr(DataSourceStreamReader, "getDefaultReadLimit")  # from Spark 4.2 on


def register_spark_data_sources(spark: SparkSession) -> None:
    """Add the formats `triplewire-journal` and `triplewire-snapshot` to a session. The executors need Triplewire."""
    spark.dataSource.register(JournalDataSource)
    spark.dataSource.register(SnapshotDataSource)


class JournalDataSource(DataSource):
    """Spark data source with one row for each added or removed quad of a journal."""

    @classmethod
    def name(cls) -> str:
        """Return the name to pass to Spark's `format()`."""
        return JOURNAL_SPARK_FORMAT_NAME

    def schema(self) -> str:
        """Return the Spark schema of the rows, each of which describes one added or removed quad."""
        return CHANGE_ROW_SCHEMA

    def reader(self, schema: Any) -> JournalBatchReader:
        """Create the batch reader for existing records."""
        return JournalBatchReader(dict(self.options))

    def streamReader(self, schema: Any) -> JournalStreamReader:  # noqa: N802 - Spark's signature
        """Create the streaming reader for new records."""
        if not CAN_LIMIT_BATCHES:
            return UnlimitedStreamReader(dict(self.options))
        from .limited_stream import LimitedStreamReader

        return LimitedStreamReader(dict(self.options))


class SnapshotDataSource(DataSource):
    """Spark data source with one row for each quad of a dataset snapshot, marked as an addition at time 0."""

    @classmethod
    def name(cls) -> str:
        """Return the name to pass to Spark's `format()`."""
        return SNAPSHOT_SPARK_FORMAT_NAME

    def schema(self) -> str:
        """Return the schema, which is the same as the journal source's."""
        return CHANGE_ROW_SCHEMA

    def reader(self, schema: Any) -> SnapshotBatchReader:
        """Create the batch reader for the snapshot."""
        return SnapshotBatchReader(dict(self.options))
