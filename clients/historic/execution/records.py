"""Records: the intermediate form between rows and parts.

A record holds all quads that one row produces for one subject, or describes one rejected row. There are far
fewer records than quads, so they are cheaper to sort.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F  # noqa: N812

from triplewire.clients.historic.lexical import RDF, SOSA

LINE: Final = "line"
SUBJECT: Final = "subject"
"""The subject IRI in angle brackets, or the JSON description of a rejected row, or null for a row without quads."""
QUADS: Final = "quads"
"""The sorted, distinct quads, separated by line feeds, or null if there are none."""
MADE: Final = "made"
"""The number of quads in the record."""
TYPED: Final = "typed"
"""Whether a quad gives the subject the type sosa:Observation."""
SENSOR: Final = "sensor"
"""The subject's sosa:madeBySensor without angle brackets, or null."""
TIME: Final = "time"
"""The subject's sosa:resultTime in microseconds since 1970, or null."""
ROWS: Final = "rows"
"""The number of source rows that the record counts for: 1 for one record of each row, and 0 for the others."""

TYPE: Final = f"<{RDF}type>"
OBSERVATION: Final = f"<{SOSA}Observation>"
MADE_BY: Final = f"<{SOSA}madeBySensor>"
RESULT_TIME: Final = f"<{SOSA}resultTime>"
_ALL: Final = 2**31 - 1


@dataclass(frozen=True, slots=True)
class Record:
    """The Spark columns of one record."""

    subject: Column
    quads: Column
    made: Column
    typed: Column
    sensor: Column
    time: Column

    def columns(self, row_count: Column) -> list[Column]:
        """Return the columns with their final names and types."""
        return [
            self.subject.cast("string").alias(SUBJECT),
            self.quads.cast("string").alias(QUADS),
            self.made.cast("int").alias(MADE),
            self.typed.cast("boolean").alias(TYPED),
            self.sensor.cast("string").alias(SENSOR),
            self.time.cast("bigint").alias(TIME),
            row_count.cast("int").alias(ROWS),
        ]

    def when(self, condition: Column) -> Record:
        """Return a record that has these values if `condition` is true, and nulls otherwise."""
        return Record(*[F.when(condition, column) for column in self._list_columns()])

    def otherwise(self, other: Record) -> Record:
        """Complete a record from `when` with the values of `other` for rows that fail the condition."""
        return Record(
            *[
                column.otherwise(fallback)
                for column, fallback in zip(self._list_columns(), other._list_columns(), strict=True)
            ]
        )

    def _list_columns(self) -> list[Column]:
        return [self.subject, self.quads, self.made, self.typed, self.sensor, self.time]


def rejected_record(description: Column) -> Record:
    """Return the record of a row that produces no quads. `description` is a JSON object."""
    null = F.lit(None)
    return Record(description, null, F.lit(0), null, null, null)


def record_of(line: Column) -> Record:
    """Return the record of one line of N-Quads."""
    subject = F.substring_index(line, " ", 1)
    after_subject = F.substring(line, F.length(subject) + 2, F.lit(_ALL))
    return Record(
        subject,
        line,
        F.lit(1),
        F.when(after_subject.startswith(f"{TYPE} {OBSERVATION} "), F.lit(True)),
        F.when(
            after_subject.startswith(f"{MADE_BY} <"), F.regexp_extract(after_subject, "^[^ ]+ <([^>]*)>", 1)
        ),
        F.when(
            after_subject.startswith(f'{RESULT_TIME} "'),
            micros(F.regexp_extract(after_subject, '^[^ ]+ "([^"]*)"', 1)),
        ),
    )


def records_of(lines: DataFrame, rows: int = 0) -> DataFrame:
    """Convert the column `line`, which holds N-Quads or JSON rejections, to records that each count for `rows` source rows."""
    line = F.col(LINE)
    record = record_of(line).when(line.startswith("<")).otherwise(rejected_record(line))
    return lines.select(*record.columns(F.lit(rows)))


def micros(time: Column) -> Column:
    """Parse a time text to microseconds since 1970, or to null if the text is invalid."""
    return F.unix_micros(time.try_cast("timestamp"))
