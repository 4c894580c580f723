"""Rollups: the minimum, maximum, mean, count and last value of each hour or day of an archive, as new observations.

Each rollup is a `sosa:Observation` (SOSA, W3C Recommendation 2017-10-19) of the original sensor and property.
Its `sosa:phenomenonTime` is the hour or day (an OWL-Time Interval with two Instants), its
`sosa:usedProcedure` is the statistic, and it has a `sosa:hasSimpleResult`. It has no `sosa:resultTime`, so a
later archive query never mistakes it for a measurement.

PROV-O records the provenance: the rollup `prov:wasDerivedFrom` the archive, and `prov:wasGeneratedBy` an
activity that used the archive and the sensor during that interval.

The IRIs depend on what a rollup describes and not on when it was computed, so the same samples always give
the same quads.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import islice
from typing import Final, Literal, TypeAlias

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from triplewire.broker.values.namespaces import RDFS, XSD
from triplewire.clients.historic.lexical import RDF_TYPE, SOSA
from triplewire.clients.historic.parts.output import PartFileSettings, PartsManifest
from triplewire.clients.historic.parts.parts import write_nquads_part_files
from triplewire.clients.sparql import SparqlClient

from .archive import Archive
from .slices import UNIX_EPOCH, ArchiveQueryFilter, check_as_of, downsample, format_iri_term, select_archived_values

Statistic: TypeAlias = Literal["min", "max", "mean", "count", "last"]
ALL_STATISTIC_NAMES: Final[tuple[Statistic, ...]] = ("min", "max", "mean", "count", "last")
RollupPeriod: TypeAlias = Literal["hour", "day"]
_PROV_NAMESPACE: Final = "http://www.w3.org/ns/prov#"
_OWL_TIME_NAMESPACE: Final = "http://www.w3.org/2006/time#"
_RDFS_LABEL: Final = f"<{RDFS}label>"
_IRI_DIGEST_CHARS: Final = 32
_OBSERVATIONS_PER_UPDATE: Final = 500


@dataclass(frozen=True, slots=True)
class RollupSettings:
    """Settings for computing hourly or daily statistics (rollups) of archived sensor values.

    Attributes:
        period: Length of one period.
        archive_urn: URN of the archive, for the provenance.
        base_iri: Prefix of the generated IRIs.
        statistics_to_compute: Statistics to compute for each period.
    """

    period: RollupPeriod
    archive_urn: str
    base_iri: str
    statistics_to_compute: tuple[Statistic, ...] = ALL_STATISTIC_NAMES


@dataclass(frozen=True, slots=True)
class ComputedRollups:
    """Hourly or daily statistics of sensor values, with the settings for writing them as SOSA observations."""

    statistics_per_period: DataFrame
    settings: RollupSettings

    def write_part_files(self, out: str) -> PartsManifest:
        """Write the statistics as N-Quads files into the directory `out`, replacing any earlier output.

        Raises:
            HistoryError: The directory cannot be written.
            ValueError: The base is not an IRI.
        """
        description = f"{self.settings.period} {' '.join(self.settings.statistics_to_compute)}"
        lines = build_rollup_ntriples(self.statistics_per_period, self.settings)
        return write_nquads_part_files(
            lines,
            out,
            PartFileSettings(overwrite=True),
            mapping=description,
            sources=(self.settings.archive_urn,),
        )

    def close(self) -> None:
        """Release the computed statistics from Spark's cache."""
        self.statistics_per_period.unpersist()

    def iter_observation_values(self) -> Iterator[tuple[str, float]]:
        """Yield each hourly or daily statistic as the IRI of its observation and its numeric value."""
        for row in select_observation_values(self.statistics_per_period, self.settings).toLocalIterator():
            yield row.observation, row.number


def compute_rollups(
    archive: Archive, selection: ArchiveQueryFilter, rollup: RollupSettings, grace: timedelta
) -> ComputedRollups:
    """Compute statistics of the sensor values for each hour or day that lies completely in `selection`.

    A period is included only if it ended at least `grace` before the archive's last change, and before `as_of`.

    Raises:
        HistoryError: There is no archive, or it starts after `as_of`.
        ValueError: An IRI is invalid.
    """
    period = timedelta(hours=1) if rollup.period == "hour" else timedelta(days=1)
    archive_start = archive.read_history_start_time()
    check_as_of(selection, archive_start)
    end = min(selection.end, read_last_change_time(archive) - grace)
    if selection.as_of is not None:
        end = min(end, selection.as_of - grace)
    complete_periods = replace(
        selection,
        start=_floor_to_period(selection.start + period - timedelta(microseconds=1), period),
        end=_floor_to_period(end, period),
    )
    rows = select_archived_values(archive.read_changes(), complete_periods, archive_start.date())
    # The samples are cached because a load reads them twice: to delete outdated results, and to write the parts.
    return ComputedRollups(
        downsample(rows, rollup.period).cache(), replace(rollup, archive_urn=archive.require_manifest().name)
    )


def read_last_change_time(archive: Archive) -> datetime:
    """Return the time of the archive's last change, or the archive's start time if it has no changes.

    Raises:
        HistoryError: There is no archive.
    """
    changes = archive.read_changes()
    (day,) = changes.agg(F.max("day")).first() or (None,)
    if day is None:
        return archive.read_history_start_time()
    (micros,) = changes.filter(F.col("day") == F.lit(day)).agg(F.max(F.unix_micros("time"))).first() or (0,)
    return UNIX_EPOCH + timedelta(microseconds=int(micros))


def _floor_to_period(timestamp: datetime, period: timedelta) -> datetime:
    """Return the start of the hour or day (UTC) that contains `timestamp`."""
    return timestamp - (timestamp - UNIX_EPOCH) % period


def build_rollup_ntriples(samples: DataFrame, rollup: RollupSettings) -> DataFrame:
    """Convert rows of hourly or daily statistics to N-Triples in the column `line`. Lines may repeat.

    Samples of a sensor that is a blank node are omitted, because a rollup cannot refer to such a sensor.

    Raises:
        ValueError: `rollup.base_iri` or `rollup.archive_urn` is not an IRI.
    """
    terms = _RollupTermColumns(rollup)
    named_samples = samples.filter(F.col("sensor").startswith("<"))
    quads = [
        quad
        for statistic in rollup.statistics_to_compute
        for quad in _build_observation_triples(terms, rollup, statistic)
    ]
    quads += [*_build_prov_activity_triples(terms), *_build_time_interval_triples(terms)]
    line_columns = [
        F.concat(subject, F.lit(f" {predicate} "), object_, F.lit(" .")) for subject, predicate, object_ in quads
    ]
    lines = F.explode(F.array(*line_columns)).alias("line")
    # The property line of a sample without a property is null.
    return named_samples.select(lines).filter(F.col("line").isNotNull())


class _RollupTermColumns:
    """Spark columns for the RDF terms that describe one sensor's statistics for one hour or day."""

    def __init__(self, rollup: RollupSettings) -> None:
        self.base_iri = rollup.base_iri
        self.archive_iri = format_iri_term(rollup.archive_urn)
        format_iri_term(rollup.base_iri)
        start = F.col("start")
        stop = start + F.expr(f"INTERVAL 1 {rollup.period.upper()}")
        self.period_start_text = _format_timestamp(start)
        self.period_end_text = _format_timestamp(stop)
        self._sensor_period_key_columns = (
            F.col("sensor"),
            F.coalesce("property", F.lit("")),
            self.period_start_text,
            F.lit(rollup.period),
        )
        self.prov_activity_iri = self._hashed_iri(
            "activity", *self._sensor_period_key_columns, F.lit(rollup.archive_urn)
        )
        self.time_interval_iri = self._iri_under_base(F.lit(f"interval/{rollup.period}/"), self.period_start_text)

    def observation_iri(self, statistic: Statistic) -> Column:
        """Return a column with the IRI of the observation that holds `statistic` for a row's sensor and period."""
        return self._hashed_iri("rollup", *self._sensor_period_key_columns, F.lit(statistic))

    def _hashed_iri(self, kind: str, *key_columns: Column) -> Column:
        """Return an IRI that contains a hash of all `key_columns`."""
        # A line feed is a safe separator, because no term contains one.
        digest = F.substring(F.sha2(F.concat_ws("\n", *key_columns), 256), 1, _IRI_DIGEST_CHARS)
        return self._iri_under_base(F.lit(f"{kind}/"), digest)

    def time_instant_iri(self, text: Column) -> Column:
        """Return the IRI of the instant whose time is `text`."""
        return self._iri_under_base(F.lit("instant/"), text)

    def statistic_procedure_iri(self, every: str, statistic: str) -> str:
        """Return the IRI of the sosa:Procedure that stands for a statistic, such as the mean of an hour."""
        return format_iri_term(f"{self.base_iri}procedure/{statistic}-of-{every}")

    def _iri_under_base(self, *parts: Column) -> Column:
        return F.concat(F.lit(f"<{self.base_iri}"), *parts, F.lit(">"))


_TripleColumns: TypeAlias = "tuple[Column, str, Column]"


def _build_observation_triples(
    terms: _RollupTermColumns, rollup: RollupSettings, statistic: Statistic
) -> list[_TripleColumns]:
    observation = terms.observation_iri(statistic)
    procedure = terms.statistic_procedure_iri(rollup.period, statistic)
    result = _typed_literal(F.col(statistic).cast("string"), "integer" if statistic == "count" else "double")
    return [
        (observation, RDF_TYPE, F.lit(f"<{SOSA}Observation>")),
        (observation, f"<{SOSA}madeBySensor>", F.col("sensor")),
        (
            observation,
            f"<{SOSA}observedProperty>",
            F.when(F.col("property").startswith("<"), F.col("property")),
        ),
        (observation, f"<{SOSA}phenomenonTime>", terms.time_interval_iri),
        (observation, f"<{SOSA}usedProcedure>", F.lit(procedure)),
        (observation, f"<{SOSA}hasSimpleResult>", result),
        (observation, f"<{_PROV_NAMESPACE}wasDerivedFrom>", F.lit(terms.archive_iri)),
        (observation, f"<{_PROV_NAMESPACE}wasGeneratedBy>", terms.prov_activity_iri),
        (F.lit(procedure), RDF_TYPE, F.lit(f"<{SOSA}Procedure>")),
        (F.lit(procedure), _RDFS_LABEL, F.lit(f'"the {statistic} of one {rollup.period}"@en')),
    ]


def _build_prov_activity_triples(terms: _RollupTermColumns) -> list[_TripleColumns]:
    return [
        (terms.prov_activity_iri, RDF_TYPE, F.lit(f"<{_PROV_NAMESPACE}Activity>")),
        (terms.prov_activity_iri, f"<{_PROV_NAMESPACE}used>", F.lit(terms.archive_iri)),
        (terms.prov_activity_iri, f"<{_PROV_NAMESPACE}used>", F.col("sensor")),
        (terms.prov_activity_iri, f"<{_OWL_TIME_NAMESPACE}hasTime>", terms.time_interval_iri),
        (F.lit(terms.archive_iri), RDF_TYPE, F.lit(f"<{_PROV_NAMESPACE}Entity>")),
    ]


def _build_time_interval_triples(terms: _RollupTermColumns) -> list[_TripleColumns]:
    quads = [(terms.time_interval_iri, RDF_TYPE, F.lit(f"<{_OWL_TIME_NAMESPACE}Interval>"))]
    for bound, text in (("hasBeginning", terms.period_start_text), ("hasEnd", terms.period_end_text)):
        instant = terms.time_instant_iri(text)
        quads += [
            (terms.time_interval_iri, f"<{_OWL_TIME_NAMESPACE}{bound}>", instant),
            (instant, RDF_TYPE, F.lit(f"<{_OWL_TIME_NAMESPACE}Instant>")),
            (instant, f"<{_OWL_TIME_NAMESPACE}inXSDDateTimeStamp>", _typed_literal(text, "dateTimeStamp")),
        ]
    return quads


def _typed_literal(text: Column, datatype: str) -> Column:
    return F.concat(F.lit('"'), text, F.lit(f'"^^<{XSD}{datatype}>'))


def _format_timestamp(time: Column) -> Column:
    return F.date_format(time, "yyyy-MM-dd'T'HH:mm:ss'Z'")


def select_observation_values(samples: DataFrame, rollup: RollupSettings) -> DataFrame:
    """Return a frame with the observation IRI and the numeric value of each hourly or daily statistic.

    It is used to delete stored values that late observations have made outdated.
    """
    terms = _RollupTermColumns(rollup)
    pairs = [
        F.struct(
            terms.observation_iri(statistic).alias("observation"),
            F.col(statistic).cast("double").alias("number"),
        )
        for statistic in rollup.statistics_to_compute
    ]
    return samples.filter(F.col("sensor").startswith("<")).select(F.inline(F.array(*pairs)))


def build_outdated_value_deletes(results: Iterable[tuple[str, float]], graph: str | None) -> Iterator[str]:
    """Yield SPARQL updates that delete each stored result that differs from the new result of the same observation.

    The observation IRIs in `results` must be in angle brackets.
    """
    remaining = iter(results)
    while batch := list(islice(remaining, _OBSERVATIONS_PER_UPDATE)):
        rows = " ".join(f"({observation} {_format_double(number)})" for observation, number in batch)
        pattern = f"?o <{SOSA}hasSimpleResult> ?old"
        block = pattern if graph is None else f"GRAPH <{graph}> {{ {pattern} }}"
        yield f"DELETE {{ {block} }} WHERE {{ VALUES (?o ?new) {{ {rows} }} {block} FILTER (?old != ?new) }}"


def delete_outdated_rollup_values(
    client: SparqlClient, results: Iterable[tuple[str, float]], graph: str | None
) -> None:
    """Delete from the broker the hourly or daily statistics whose stored value differs from that in `results`.

    Late observations cause such differences. Unchanged values stay and cause no notification.

    A rollup's IRI does not depend on its result, so the old and the new result would otherwise both be stored.

    Raises:
        BrokerRefused: The broker rejected an update.
        ConnectionLost: The broker did not respond.
    """
    for update in build_outdated_value_deletes(results, graph):
        client.update(update)


def _format_double(number: float) -> str:
    text = repr(number)
    return text if "e" in text else f"{text}e0"  # SPARQL reads a number without an exponent as a decimal.
