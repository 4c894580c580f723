"""Records: the intermediate form between rows and parts.

A record holds all quads that one row produces for one subject, or describes one rejected row. There are far
fewer records than quads, so they are cheaper to sort. For a history, a record has one point in place of the quads
(`point_records.py`).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from triplewire.broker.namespaces import RDF
from triplewire.clients.historic.lexical import SOSA

NQUADS_LINE_COLUMN: Final = "line"
SUBJECT_COLUMN: Final = "subject"
"""The subject IRI in angle brackets, or the JSON description of a rejected row, or null for a row without quads."""
QUADS_COLUMN: Final = "quads"
"""The sorted, distinct quads, separated by line feeds, or null if there are none."""
QUAD_COUNT_COLUMN: Final = "made"
"""The number of quads in the record."""
IS_OBSERVATION_COLUMN: Final = "typed"
"""Whether a quad gives the subject the type sosa:Observation."""
SENSOR_IRI_COLUMN: Final = "sensor"
"""The subject's sosa:madeBySensor without angle brackets, or null."""
OBSERVATION_TIME_COLUMN: Final = "time"
"""The subject's sosa:resultTime in microseconds since 1970, or null."""
SOURCE_ROW_COUNT_COLUMN: Final = "rows"
"""The number of source rows that the record counts for: 1 for one record of each row, and 0 for the others."""

RDF_TYPE: Final = f"<{RDF}type>"
SOSA_OBSERVATION: Final = f"<{SOSA}Observation>"
SOSA_MADE_BY_SENSOR: Final = f"<{SOSA}madeBySensor>"
SOSA_RESULT_TIME: Final = f"<{SOSA}resultTime>"
_MAX_SUBSTRING_LENGTH: Final = 2**31 - 1


@dataclass(frozen=True, slots=True)
class LineFormat:
    """The places in a subject's lines at which the report finds its figures.

    Attributes:
        build_result_prefix: Given the subject, returns the text with which the lines of its results start.
        read_property: Given the lines, returns the IRI of the observed property, or an empty text.
        number_pattern: A regular expression whose group matches each numeric result.
        is_splittable: Whether each line is a quad, so that a very large subject can be sorted line by line.
    """

    build_result_prefix: Callable[[Column], Column]
    read_property: Callable[[Column], Column]
    number_pattern: str
    is_splittable: bool = True


NQUADS_LINES: Final = LineFormat(
    lambda subject: F.concat(subject, F.lit(f" <{SOSA}hasSimpleResult> ")),
    lambda text: F.regexp_extract(text, f"> <{SOSA}observedProperty> <([^>]*)>", 1),
    f'> <{SOSA}hasSimpleResult> "([-+.0-9Ee]+)"',
)


@dataclass(frozen=True, slots=True)
class SubjectQuadsColumns:
    """The Spark columns of one record: the quads that a source row produces for one subject, with metadata."""

    subject: Column
    quads: Column
    quad_count: Column
    is_sosa_observation: Column
    sensor_iri: Column
    observation_time_us: Column

    def to_named_columns(self, row_count: Column) -> list[Column]:
        """Return the columns with their final names and types."""
        return [
            self.subject.cast("string").alias(SUBJECT_COLUMN),
            self.quads.cast("string").alias(QUADS_COLUMN),
            self.quad_count.cast("int").alias(QUAD_COUNT_COLUMN),
            self.is_sosa_observation.cast("boolean").alias(IS_OBSERVATION_COLUMN),
            self.sensor_iri.cast("string").alias(SENSOR_IRI_COLUMN),
            self.observation_time_us.cast("bigint").alias(OBSERVATION_TIME_COLUMN),
            row_count.cast("int").alias(SOURCE_ROW_COUNT_COLUMN),
        ]

    def when(self, condition: Column) -> SubjectQuadsColumns:
        """Return a copy in which every column is null for the rows where `condition` is not true."""
        return SubjectQuadsColumns(*[F.when(condition, column) for column in self._list_columns()])

    def otherwise(self, other: SubjectQuadsColumns) -> SubjectQuadsColumns:
        """Return a copy that takes the columns of `other` for the rows that fail the condition of an earlier `when`."""
        return SubjectQuadsColumns(
            *[
                column.otherwise(fallback)
                for column, fallback in zip(self._list_columns(), other._list_columns(), strict=True)
            ]
        )

    def _list_columns(self) -> list[Column]:
        return [
            self.subject,
            self.quads,
            self.quad_count,
            self.is_sosa_observation,
            self.sensor_iri,
            self.observation_time_us,
        ]


def build_rejected_row_record(description: Column) -> SubjectQuadsColumns:
    """Return the output columns for a rejected source row: no quads, and its JSON `description` as the subject."""
    null = F.lit(None)
    return SubjectQuadsColumns(
        subject=description,
        quads=null,
        quad_count=F.lit(0),
        is_sosa_observation=null,
        sensor_iri=null,
        observation_time_us=null,
    )


def record_from_nquads_line(line: Column) -> SubjectQuadsColumns:
    """Return the subject, the quad and the observation metadata of one N-Quads line, as Spark columns."""
    subject = F.substring_index(line, " ", 1)
    after_subject = F.substring(line, F.length(subject) + 2, F.lit(_MAX_SUBSTRING_LENGTH))
    return SubjectQuadsColumns(
        subject,
        quads=line,
        quad_count=F.lit(1),
        is_sosa_observation=F.when(after_subject.startswith(f"{RDF_TYPE} {SOSA_OBSERVATION} "), F.lit(True)),
        sensor_iri=F.when(
            after_subject.startswith(f"{SOSA_MADE_BY_SENSOR} <"),
            F.regexp_extract(after_subject, "^[^ ]+ <([^>]*)>", 1),
        ),
        observation_time_us=F.when(
            after_subject.startswith(f'{SOSA_RESULT_TIME} "'),
            parse_epoch_micros(F.regexp_extract(after_subject, '^[^ ]+ "([^"]*)"', 1)),
        ),
    )


def records_from_nquads_lines(lines: DataFrame, rows: int = 0) -> DataFrame:
    """Convert each N-Quads line in the column `line` to a row with its subject, quad and observation metadata.

    A line may instead be the JSON description of a rejected row. Each line counts as `rows` source rows.
    """
    line = F.col(NQUADS_LINE_COLUMN)
    record = record_from_nquads_line(line).when(line.startswith("<")).otherwise(build_rejected_row_record(line))
    return lines.select(*record.to_named_columns(F.lit(rows)))


def parse_epoch_micros(time: Column) -> Column:
    """Parse a time text to microseconds since 1970, or to null if the text is invalid."""
    return F.unix_micros(time.try_cast("timestamp"))
