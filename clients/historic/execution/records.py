"""Records: the intermediate form between rows and parts.

A record holds all quads that one row produces for one subject, or describes one rejected row. There are far
fewer records than quads, so they are cheaper to sort. For a history, a record has one point in place of the quads
(`point_records.py`).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from triplewire.clients.historic.lexical import (
    NUMERIC_RESULT_PATTERN,
    RDF_TYPE,
    SOSA_MADE_BY_SENSOR,
    SOSA_OBSERVATION,
    SOSA_OBSERVED_PROPERTY,
    SOSA_RESULT_TIME,
    SOSA_SIMPLE_RESULT,
)

NQUADS_LINE_COLUMN: Final = "line"
SUBJECT_COLUMN: Final = "subject"
"""The subject IRI in angle brackets, or the JSON description of a rejected row, or null for a row without quads."""
QUADS_COLUMN: Final = "quads"
"""The sorted, distinct quads, separated by line feeds, or null if there are none."""
QUAD_COUNT_COLUMN: Final = "made"
"""The number of quads in the record."""
REPEATED_QUAD_COUNT_COLUMN: Final = "repeated"
"""The number of further copies of these quads that the row's rules produced, or null."""
IS_OBSERVATION_COLUMN: Final = "typed"
"""Whether a quad gives the subject the type sosa:Observation."""
IS_READING_COLUMN: Final = "reading"
"""Whether the rules that have made the quads are `is_reading`. Null means false."""
SENSOR_IRI_COLUMN: Final = "sensor"
"""The subject's sosa:madeBySensor without angle brackets, or null."""
PROPERTY_IRI_COLUMN: Final = "property"
"""The subject's sosa:observedProperty without angle brackets, or null."""
MINIMUM_COLUMN: Final = "minimum"
MAXIMUM_COLUMN: Final = "maximum"
"""The range of the subject's numeric values of sosa:hasSimpleResult, or null."""
OBSERVATION_TIME_COLUMN: Final = "time"
"""The subject's sosa:resultTime in microseconds since 1970, or null."""
SOURCE_ROW_COUNT_COLUMN: Final = "rows"
"""The number of source rows that the record counts for: 1 for one record of each row, and 0 for the others."""

_MAX_SUBSTRING_LENGTH: Final = 2**31 - 1


# The columns of a record, except for the count of source rows, with their types.
_TYPE_BY_COLUMN: Final = {
    SUBJECT_COLUMN: "string",
    QUADS_COLUMN: "string",
    QUAD_COUNT_COLUMN: "int",
    REPEATED_QUAD_COUNT_COLUMN: "int",
    IS_OBSERVATION_COLUMN: "boolean",
    IS_READING_COLUMN: "boolean",
    SENSOR_IRI_COLUMN: "string",
    PROPERTY_IRI_COLUMN: "string",
    OBSERVATION_TIME_COLUMN: "bigint",
    MINIMUM_COLUMN: "double",
    MAXIMUM_COLUMN: "double",
}


@dataclass(frozen=True, slots=True)
class SubjectQuadsColumns:
    """The Spark columns of one record, by name. A column that is left out is null."""

    columns: Mapping[str, Column]

    def to_named_columns(self, row_count: Column) -> list[Column]:
        """Return the columns with their final names and types."""
        return [
            *(F.lit(self.columns.get(name)).cast(type_).alias(name) for name, type_ in _TYPE_BY_COLUMN.items()),
            row_count.cast("int").alias(SOURCE_ROW_COUNT_COLUMN),
        ]

    def mark(self, *, is_reading: bool) -> SubjectQuadsColumns:
        """Return the record with the origin of its quads."""
        return SubjectQuadsColumns({**self.columns, IS_READING_COLUMN: F.lit(True)}) if is_reading else self

    def when(self, condition: Column, otherwise: SubjectQuadsColumns | None = None) -> SubjectQuadsColumns:
        """Return a copy that has nulls, or the columns of `otherwise`, for the rows where `condition` is not true."""
        fallbacks = {} if otherwise is None else otherwise.columns
        return SubjectQuadsColumns(
            {
                name: F.when(condition, self.columns.get(name)).otherwise(fallbacks.get(name))
                for name in {*self.columns, *fallbacks}
            }
        )


def build_rejected_row_record(description: Column) -> SubjectQuadsColumns:
    """Return the output columns for a rejected source row: no quads, and its JSON `description` as the subject."""
    return SubjectQuadsColumns({SUBJECT_COLUMN: description, QUAD_COUNT_COLUMN: F.lit(0)})


def record_from_nquads_line(line: Column) -> SubjectQuadsColumns:
    """Return the subject, the quad and the observation metadata of one N-Quads line, as Spark columns."""
    subject = F.substring_index(line, " ", 1)
    after_subject = F.substring(line, F.length(subject) + 2, F.lit(_MAX_SUBSTRING_LENGTH))
    iri = F.regexp_extract(after_subject, "^[^ ]+ <([^>]*)>", 1)
    text = F.regexp_extract(after_subject, '^[^ ]+ "([^"]*)"', 1)
    number = F.when(after_subject.startswith(f'{SOSA_SIMPLE_RESULT} "'), parse_numeric_result(text))
    return SubjectQuadsColumns(
        {
            SUBJECT_COLUMN: subject,
            QUADS_COLUMN: line,
            QUAD_COUNT_COLUMN: F.lit(1),
            IS_OBSERVATION_COLUMN: F.when(after_subject.startswith(f"{RDF_TYPE} {SOSA_OBSERVATION} "), F.lit(True)),
            SENSOR_IRI_COLUMN: F.when(after_subject.startswith(f"{SOSA_MADE_BY_SENSOR} <"), iri),
            PROPERTY_IRI_COLUMN: F.when(after_subject.startswith(f"{SOSA_OBSERVED_PROPERTY} <"), iri),
            OBSERVATION_TIME_COLUMN: F.when(
                after_subject.startswith(f'{SOSA_RESULT_TIME} "'), parse_epoch_micros(text)
            ),
            MINIMUM_COLUMN: number,
            MAXIMUM_COLUMN: number,
        }
    )


def records_from_nquads_lines(lines: DataFrame, rows: int = 0) -> DataFrame:
    """Convert each N-Quads line in the column `line` to a row with its subject, quad and observation metadata.

    A line may instead be the JSON description of a rejected row. Each line counts as `rows` source rows.
    """
    line = F.col(NQUADS_LINE_COLUMN)
    record = record_from_nquads_line(line).when(line.startswith("<"), otherwise=build_rejected_row_record(line))
    return lines.select(*record.to_named_columns(F.lit(rows)))


def parse_epoch_micros(time: Column) -> Column:
    """Parse a time text to microseconds since 1970, or to null if the text is invalid."""
    return F.unix_micros(time.try_cast("timestamp"))


def parse_numeric_result(text: Column) -> Column:
    """Parse the text of a result as a double, or to null if the text is no number."""
    return F.when(text.rlike(NUMERIC_RESULT_PATTERN), text).try_cast("double")
