"""Queries an archive for the values in a time range: a sensor's observations, or the values of one subject's predicate.

An observation is a subject with `sosa:madeBySensor`, `sosa:resultTime`, `sosa:hasSimpleResult` and optionally
`sosa:observedProperty` in one graph (SOSA, W3C Recommendation 2017-10-19, section 4.3). As in SPARQL, each
combination of their values is a solution. By default, a quad counts if it was ever added, so a corrected
value appears beside its correction. With `as_of`, a quad counts only if the broker held it at that time.

For a predicate whose value is replaced repeatedly, the history consists of the added quads, and the time of a
value is the time of the change.

The day of a change does not determine the time of its observation, so a query reads all days. In compacted
files it reads only the row groups with the four predicates. If observations reach the broker within a known
delay, `within` limits the days that are read. The archive's initial dataset is always read.
"""

from __future__ import annotations

import datetime as dt
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Final, Literal, NamedTuple, TypeAlias

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from triplewire.broker.values.namespaces import XSD
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.journal.change_rows import QUAD_COLUMNS
from triplewire.clients.historic.lexical import SOSA

from .archive import Archive, translate_spark_errors

_MADE_BY_SENSOR, _OBSERVED_PROPERTY, _SOSA_RESULT_TIME, _SOSA_HAS_SIMPLE_RESULT = (
    f"<{SOSA}{name}>" for name in ("madeBySensor", "observedProperty", "resultTime", "hasSimpleResult")
)
UNIX_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
DownsamplingPeriod: TypeAlias = Literal["minute", "hour", "day"]
_NUMBER_LITERAL_PATTERN: Final = r'^"([+-]?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][+-]?[0-9]+)?)"(?:\^\^<[^>]*>)?$'
# XSD 1.1 dateTime, except for years that Spark cannot represent: negative years, and years with over four digits.
_DATE_TIME_LITERAL_PATTERN: Final = (
    r'^"([0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(?:\.[0-9]+)?(?:Z|[+-][0-9]{2}:[0-9]{2})?)"'
    rf"\^\^<{XSD}dateTime(?:Stamp)?>$"
)
_SUB_MICROSECOND_DIGITS_PATTERN: Final = r"(\.[0-9]{6})[0-9]+"
_INVALID_IRI_CHARACTER: Final = re.compile(r'[\x00-\x20<>"{}|^`\\]')


@dataclass(frozen=True, slots=True, kw_only=True)
class ArchiveQueryFilter:
    """The time range, and the sensor or subject, whose values an archive query returns.

    Times have a time zone, `start` is inclusive, and `end` is exclusive.

    A slice selects either observations, optionally of one `sensor` and one `property`, or the values of
    `predicate` of `subject`. IRIs have no angle brackets.
    """

    start: datetime
    end: datetime
    sensor: str | None = None
    property: str | None = None
    subject: str | None = None
    predicate: str | None = None
    graph: str | None = None
    as_of: datetime | None = None
    within: timedelta | None = None


class ArchiveQueryResults(NamedTuple):
    """Column names and ordered rows of an archive query. Only one Spark partition of rows is in memory at a time."""

    columns: list[str]
    rows: Iterator[Sequence[Any]]


def query_archive(
    archive: Archive, selection: ArchiveQueryFilter, every: DownsamplingPeriod | None = None
) -> ArchiveQueryResults:
    """Return the selected values in time order, or their statistics for each minute, hour or day.

    Raises:
        HistoryError: The archive is missing or unreadable, or starts after `as_of`. Iterating over the rows
            can also raise this.
        ValueError: An IRI is invalid.
    """
    archive_start = archive.read_history_start_time()
    check_as_of(selection, archive_start)
    with translate_spark_errors():
        rows = select_archived_values(archive.read_changes(), selection, archive_start.date())
        if every is None:
            rows = rows.orderBy("time", "sequence", "observation", "value")
        else:
            rows = downsample(rows, every).orderBy("start", "sensor", "property")
        return ArchiveQueryResults(rows.columns, _iter_rows_translating_errors(rows.toLocalIterator()))


def check_as_of(selection: ArchiveQueryFilter, archive_start: datetime) -> None:
    """Raise `HistoryError` if `selection` asks for a state of the dataset from before the archive's start."""
    if selection.as_of is not None and selection.as_of < archive_start:
        raise HistoryError(
            f"the archive begins at {archive_start.isoformat()}: earlier states of the dataset are unknown"
        )


def _iter_rows_translating_errors(rows: Iterator[Sequence[Any]]) -> Iterator[Sequence[Any]]:
    with translate_spark_errors():
        yield from rows


def select_archived_values(changes: DataFrame, selection: ArchiveQueryFilter, archive_start_day: dt.date) -> DataFrame:
    """Return one unordered row for each archived value that matches `selection`, with terms in N-Triples syntax.

    The columns are time, sensor, property, observation, value and sequence. `sequence` identifies the change
    that completed the observation.

    Raises:
        ValueError: An IRI is invalid.
    """
    if selection.graph is not None:
        changes = changes.filter(F.col("graph") == format_iri_term(selection.graph))
    if selection.as_of is not None:
        changes = changes.filter(F.col("time") <= _timestamp_literal(selection.as_of)).filter(
            F.col("day") <= _day_literal(selection.as_of)
        )
    if selection.subject is not None or selection.predicate is not None:
        return _select_predicate_history(changes, selection)
    return _select_observations(_filter_candidate_days(changes, selection, archive_start_day), selection)


def downsample(rows: DataFrame, every: DownsamplingPeriod) -> DataFrame:
    """Compute min, max, mean, count and last value by sensor, property and UTC minute, hour or day.

    Values that are not finite numbers are omitted. The last value has the latest time. Ties are broken by the
    latest change, and then by the greatest observation and value as strings, so that the result is
    deterministic.
    """
    order = F.struct("time", "sequence", "observation", "value")
    numbers = rows.withColumn("number", parse_number_literal(F.col("value"))).filter(F.col("number").isNotNull())
    buckets = numbers.withColumn("start", F.date_trunc(every, "time"))
    return buckets.groupBy("start", "sensor", "property").agg(
        F.min("number").alias("min"),
        F.max("number").alias("max"),
        F.avg("number").alias("mean"),
        F.count("number").alias("count"),
        F.max_by("number", order).alias("last"),
    )


def _filter_candidate_days(changes: DataFrame, selection: ArchiveQueryFilter, archive_start_day: dt.date) -> DataFrame:
    """Keep only the changes of days at most `selection.within` from the queried time range, if that is set.

    The archive's first day is always kept, because it holds the initial dataset.
    """
    if selection.within is None:
        return changes
    first_day = _day_literal(selection.start - selection.within)
    last_day = _day_literal(selection.end + selection.within)
    return changes.filter(F.col("day").between(first_day, last_day) | (F.col("day") == F.lit(archive_start_day)))


def _select_observations(changes: DataFrame, selection: ArchiveQueryFilter) -> DataFrame:
    quads = _select_present_quads(
        changes.filter(
            F.col("predicate").isin(_MADE_BY_SENSOR, _OBSERVED_PROPERTY, _SOSA_RESULT_TIME, _SOSA_HAS_SIMPLE_RESULT)
        ),
        selection,
    )
    # A null graph would not match in a join.
    quads = quads.withColumn("graph", F.coalesce("graph", F.lit("")))
    sensors = _select_objects_of_predicate(quads, _MADE_BY_SENSOR, "sensor", selection.sensor)
    times = _select_objects_of_predicate(quads, _SOSA_RESULT_TIME, "time").withColumn(
        "time", parse_time_literal(F.col("time"))
    )
    times = times.filter(_is_in_time_range(F.col("time"), selection))
    results = _select_objects_of_predicate(quads, _SOSA_HAS_SIMPLE_RESULT, "value")
    properties = _select_objects_of_predicate(quads, _OBSERVED_PROPERTY, "property", selection.property)
    join_key = ["graph", "subject"]
    joined = sensors.join(times, join_key).join(results, join_key)
    joined = joined.join(properties, join_key, "inner" if selection.property is not None else "left")
    # The property's sequence is null if there is no property, and greatest() ignores nulls.
    completing_sequence = F.greatest(*[f"{name}_sequence" for name in ("sensor", "time", "value", "property")])
    solutions = joined.select(
        "time",
        "sensor",
        "property",
        F.col("subject").alias("observation"),
        "value",
        completing_sequence.alias("at"),
    )
    # An observation that is in two graphs counts once, with the earlier sequence number.
    return solutions.groupBy("time", "sensor", "property", "observation", "value").agg(F.min("at").alias("sequence"))


def _select_objects_of_predicate(
    quads: DataFrame, predicate: str, column_name: str, required_object: str | None = None
) -> DataFrame:
    matching = quads.filter(F.col("predicate") == predicate)
    if required_object is not None:
        matching = matching.filter(F.col("object") == format_iri_term(required_object))
    columns = F.col("object").alias(column_name), F.col("sequence").alias(f"{column_name}_sequence")
    return matching.select("graph", "subject", *columns)


def _select_present_quads(changes: DataFrame, selection: ArchiveQueryFilter) -> DataFrame:
    """Return the quads that were ever added or, if `selection.as_of` is set, that existed at that time.

    Each quad comes with the sequence number and time of the change that added it.
    """
    if selection.as_of is None:
        first = [F.min(name).alias(name) for name in ("sequence", "time")]
        return changes.filter("added").groupBy(*QUAD_COLUMNS).agg(*first)
    last = [F.max(name).alias(name) for name in ("sequence", "time")]
    return changes.groupBy(*QUAD_COLUMNS).agg(F.max_by("added", "sequence").alias("added"), *last).filter("added")


def _select_predicate_history(changes: DataFrame, selection: ArchiveQueryFilter) -> DataFrame:
    if selection.subject is not None:
        changes = changes.filter(F.col("subject") == format_iri_term(selection.subject))
    if selection.predicate is not None:
        changes = changes.filter(F.col("predicate") == format_iri_term(selection.predicate))
    if selection.as_of is None:
        # A value that was removed and added again appears twice.
        added = changes.filter("added").filter(
            F.col("day").between(_day_literal(selection.start), _day_literal(selection.end))
        )
    else:
        added = _select_present_quads(changes, selection)
    return (
        added.filter(_is_in_time_range(F.col("time"), selection))
        .select(
            "time",
            F.lit(None).cast("string").alias("sensor"),
            F.col("predicate").alias("property"),
            F.col("subject").alias("observation"),
            F.col("object").alias("value"),
            "sequence",
        )
        .distinct()
    )


def _is_in_time_range(time: Column, selection: ArchiveQueryFilter) -> Column:
    return (time >= _timestamp_literal(selection.start)) & (time < _timestamp_literal(selection.end))


def _timestamp_literal(timestamp: datetime) -> Column:
    # PySpark would interpret a datetime in the machine's time zone, so pass microseconds.
    return F.timestamp_micros(F.lit((timestamp - UNIX_EPOCH) // timedelta(microseconds=1)))


def _day_literal(timestamp: datetime) -> Column:
    return F.lit(timestamp.astimezone(UTC).date())


def parse_number_literal(term: Column) -> Column:
    """Parse a literal of any datatype as a double. The result is null unless the literal is a finite decimal number."""
    text = F.regexp_extract(term, _NUMBER_LITERAL_PATTERN, 1)
    number = F.when(text != "", text).try_cast("double")
    return F.when(F.abs(number) < F.lit(float("inf")), number)


def parse_time_literal(term: Column) -> Column:
    """Parse an xsd:dateTime or xsd:dateTimeStamp literal to the microsecond.

    The default zone is UTC; other terms give null.
    """
    text = F.regexp_replace(
        F.regexp_extract(term, _DATE_TIME_LITERAL_PATTERN, 1), _SUB_MICROSECOND_DIGITS_PATTERN, "$1"
    )
    return F.when(text != "", text).try_cast("timestamp")


def format_iri_term(iri: str) -> str:
    """Return an IRI in N-Triples syntax.

    Raises:
        ValueError: The IRI has a forbidden character or no scheme.
    """
    if _INVALID_IRI_CHARACTER.search(iri) or ":" not in iri:
        raise ValueError(f"{iri!r} is not an absolute IRI")
    return f"<{iri}>"
