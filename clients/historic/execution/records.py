"""Records: the intermediate form between rows and parts.

A record holds all quads that one row produces for one subject, or describes one rejected row. There are far
fewer records than quads, so they are cheaper to sort.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F  # noqa: N812

from triplewire.broker.namespaces import RDF
from triplewire.clients.historic.lexical import SOSA

LINE: Final = "line"
SUBJECT: Final = "subject"
"""The subject IRI in angle brackets, or the JSON description of a rejected row, or null for a row without quads."""
QUADS: Final = "quads"
"""The sorted, distinct quads, separated by line feeds, or null if there are none."""
QUAD_COUNT: Final = "made"
"""The number of quads in the record."""
IS_OBSERVATION: Final = "typed"
"""Whether a quad gives the subject the type sosa:Observation."""
SENSOR: Final = "sensor"
"""The subject's sosa:madeBySensor without angle brackets, or null."""
TIME: Final = "time"
"""The subject's sosa:resultTime in microseconds since 1970, or null."""
ROW_COUNT: Final = "rows"
"""The number of source rows that the record counts for: 1 for one record of each row, and 0 for the others."""

RDF_TYPE: Final = f"<{RDF}type>"
SOSA_OBSERVATION: Final = f"<{SOSA}Observation>"
MADE_BY_SENSOR: Final = f"<{SOSA}madeBySensor>"
RESULT_TIME: Final = f"<{SOSA}resultTime>"
_MAX_SUBSTRING_LENGTH: Final = 2**31 - 1


@dataclass(frozen=True, slots=True)
class RecordColumns:
    """The Spark columns of one record."""

    subject: Column
    quads: Column
    quad_count: Column
    is_observation: Column
    sensor: Column
    time: Column

    def to_named_columns(self, row_count: Column) -> list[Column]:
        """Return the columns with their final names and types."""
        return [
            self.subject.cast("string").alias(SUBJECT),
            self.quads.cast("string").alias(QUADS),
            self.quad_count.cast("int").alias(QUAD_COUNT),
            self.is_observation.cast("boolean").alias(IS_OBSERVATION),
            self.sensor.cast("string").alias(SENSOR),
            self.time.cast("bigint").alias(TIME),
            row_count.cast("int").alias(ROW_COUNT),
        ]

    def when(self, condition: Column) -> RecordColumns:
        """Return a record that has these values if `condition` is true, and nulls otherwise."""
        return RecordColumns(*[F.when(condition, column) for column in self._list_columns()])

    def otherwise(self, other: RecordColumns) -> RecordColumns:
        """Complete a record from `when` with the values of `other` for rows that fail the condition."""
        return RecordColumns(
            *[
                column.otherwise(fallback)
                for column, fallback in zip(self._list_columns(), other._list_columns(), strict=True)
            ]
        )

    def _list_columns(self) -> list[Column]:
        return [self.subject, self.quads, self.quad_count, self.is_observation, self.sensor, self.time]


def rejected_record(description: Column) -> RecordColumns:
    """Return the record of a row that produces no quads. `description` is a JSON object."""
    null = F.lit(None)
    return RecordColumns(description, null, F.lit(0), null, null, null)


def record_from_line(line: Column) -> RecordColumns:
    """Return the record of one line of N-Quads."""
    subject = F.substring_index(line, " ", 1)
    after_subject = F.substring(line, F.length(subject) + 2, F.lit(_MAX_SUBSTRING_LENGTH))
    return RecordColumns(
        subject,
        line,
        F.lit(1),
        F.when(after_subject.startswith(f"{RDF_TYPE} {SOSA_OBSERVATION} "), F.lit(True)),
        F.when(
            after_subject.startswith(f"{MADE_BY_SENSOR} <"),
            F.regexp_extract(after_subject, "^[^ ]+ <([^>]*)>", 1),
        ),
        F.when(
            after_subject.startswith(f'{RESULT_TIME} "'),
            parse_epoch_micros(F.regexp_extract(after_subject, '^[^ ]+ "([^"]*)"', 1)),
        ),
    )


def records_from_lines(lines: DataFrame, rows: int = 0) -> DataFrame:
    """Convert the column `line`, which holds N-Quads or JSON rejections, to records that each count for `rows` source rows."""
    line = F.col(LINE)
    record = record_from_line(line).when(line.startswith("<")).otherwise(rejected_record(line))
    return lines.select(*record.to_named_columns(F.lit(rows)))


def parse_epoch_micros(time: Column) -> Column:
    """Parse a time text to microseconds since 1970, or to null if the text is invalid."""
    return F.unix_micros(time.try_cast("timestamp"))
