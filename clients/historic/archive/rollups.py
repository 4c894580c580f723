"""Rolls an archive up into observations of their own: the least, greatest, mean, number and last of each hour or day.

Each is a `sosa:Observation` (SOSA, W3C Recommendation 2017-10-19) of the same sensor and property, with the hour or day
as its `sosa:phenomenonTime` (OWL-Time's Interval with two Instants), the statistic as its `sosa:usedProcedure`, and a
`sosa:hasSimpleResult`.  It has no `sosa:resultTime`, so a slice of a later archive never takes it for what was measured.
PROV-O says where it is from: `prov:wasDerivedFrom` the archive, `prov:wasGeneratedBy` an activity that used the archive
and the sensor, and whose time is that interval.

All IRIs are made of what the observation is of, none of when it was made: the same samples are the same quads.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import islice
from typing import TYPE_CHECKING, Final, Literal, TypeAlias

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F  # noqa: N812

from triplewire.clients.historic.execution.records import TYPE
from triplewire.clients.historic.lexical import SOSA, XSD
from triplewire.clients.historic.parts.parts import Manifest, PartSettings, write_parts

from .archive import Archive
from .slices import EPOCH, Slice, downsampled, iri_term, values

if TYPE_CHECKING:
    from triplewire.clients.sparql import SparqlClient


Statistic: TypeAlias = Literal["min", "max", "mean", "count", "last"]
STATISTICS: Final[tuple[Statistic, ...]] = ("min", "max", "mean", "count", "last")
Period: TypeAlias = Literal["hour", "day"]
_PROV: Final = "http://www.w3.org/ns/prov#"
_TIME: Final = "http://www.w3.org/2006/time#"
_LABEL: Final = "<http://www.w3.org/2000/01/rdf-schema#label>"
_NAME_DIGITS: Final = 32
_AT_ONCE: Final = 500


@dataclass(frozen=True, slots=True)
class Rollup:
    """Which statistics of which periods, the archive's name, and what the IRIs begin with."""

    every: Period
    archive: str
    base: str
    statistics: tuple[Statistic, ...] = STATISTICS


@dataclass(frozen=True, slots=True)
class RolledUp:
    """Samples of whole periods, and what observations they become."""

    samples: DataFrame
    rollup: Rollup

    def write(self, out: str) -> Manifest:
        """As parts in a directory, in place of those that are there.

        Raises:
            HistoryError: it can't be written.
            ValueError: the base is no IRI.
        """
        told = f"{self.rollup.every} {' '.join(self.rollup.statistics)}"
        lines = rollup_lines(self.samples, self.rollup)
        return write_parts(
            lines, out, PartSettings(overwrite=True), mapping=told, sources=(self.rollup.archive,)
        )

    def close(self) -> None:
        """Let go of the samples, which Spark keeps."""
        self.samples.unpersist()

    def results(self) -> Iterator[tuple[str, float]]:
        """Each observation and its number, as they come."""
        for row in results(self.samples, self.rollup).toLocalIterator():
            yield row.observation, row.number


def rolled_up(archive: Archive, wanted: Slice, rollup: Rollup, grace: timedelta) -> RolledUp:
    """The periods that lie in the slice as a whole, and had ended `grace` before the archive's last change.

    Raises:
        HistoryError: there is no archive.
        ValueError: an IRI is none.
    """
    one = timedelta(hours=1) if rollup.every == "hour" else timedelta(days=1)
    end = min(wanted.end, last_change(archive) - grace)
    whole = replace(
        wanted, start=_cut(wanted.start + one - timedelta(microseconds=1), one), end=_cut(end, one)
    )
    found = values(archive.changes(), whole, archive.since().date())
    # Read twice where it is loaded: for what is not true any more, and for the parts.
    return RolledUp(downsampled(found, rollup.every).cache(), replace(rollup, archive=archive.whole().name))


def last_change(archive: Archive) -> datetime:
    """When the last change was made that is in the archive; when it began where there is none.

    Raises:
        HistoryError: there is no archive.
    """
    changes = archive.changes()
    (day,) = changes.agg(F.max("day")).first() or (None,)
    if day is None:
        return archive.since()
    (micros,) = changes.filter(F.col("day") == F.lit(day)).agg(F.max(F.unix_micros("time"))).first() or (0,)
    return EPOCH + timedelta(microseconds=int(micros))


def _cut(moment: datetime, period: timedelta) -> datetime:
    """The beginning of the hour or day (UTC) that a moment is in."""
    return moment - (moment - EPOCH) % period


def rollup_lines(samples: DataFrame, rollup: Rollup) -> DataFrame:
    """The samples (`slices.downsampled`) as lines of N-Triples in the one column `line`, some of them several times.

    Samples of sensors that are blank nodes are left out: those have no name to be called by.

    Raises:
        ValueError: `base` or `archive` is no IRI.
    """
    terms = _Terms(rollup)
    named = samples.filter(F.col("sensor").startswith("<"))
    quads = [quad for statistic in rollup.statistics for quad in _observation(terms, rollup, statistic)]
    quads += [*_activity(terms), *_period(terms)]
    each = [
        F.concat(subject, F.lit(f" {predicate} "), object_, F.lit(" ."))
        for subject, predicate, object_ in quads
    ]
    lines = F.explode(F.array(*each)).alias("line")
    # A sensor without a property makes no line of it.
    return named.select(lines).filter(F.col("line").isNotNull())


class _Terms:
    """Columns of terms that are made of a sample."""

    def __init__(self, rollup: Rollup) -> None:
        self.base = rollup.base
        self.archive = iri_term(rollup.archive)
        iri_term(rollup.base)
        start = F.col("start")
        stop = start + F.expr(f"INTERVAL 1 {rollup.every.upper()}")
        self.begin, self.end = _text(start), _text(stop)
        self._of = (F.col("sensor"), F.coalesce("property", F.lit("")), self.begin, F.lit(rollup.every))
        self.activity = self._named("activity", *self._of, F.lit(rollup.archive))
        self.interval = self._iri(F.lit(f"interval/{rollup.every}/"), self.begin)

    def observation(self, statistic: Statistic) -> Column:
        """The IRI of one statistic of the sample."""
        return self._named("rollup", *self._of, F.lit(statistic))

    def _named(self, kind: str, *of: Column) -> Column:
        """An IRI that stands for all of `of` together."""
        # A line's end parts them: no term has one.
        digest = F.substring(F.sha2(F.concat_ws("\n", *of), 256), 1, _NAME_DIGITS)
        return self._iri(F.lit(f"{kind}/"), digest)

    def instant(self, text: Column) -> Column:
        """The IRI of a time."""
        return self._iri(F.lit("instant/"), text)

    def procedure(self, every: str, statistic: str) -> str:
        """The IRI of a way to sum up."""
        return iri_term(f"{self.base}procedure/{statistic}-of-{every}")

    def _iri(self, *parts: Column) -> Column:
        return F.concat(F.lit(f"<{self.base}"), *parts, F.lit(">"))


_Quad: TypeAlias = "tuple[Column, str, Column]"


def _observation(terms: _Terms, rollup: Rollup, statistic: Statistic) -> list[_Quad]:
    it = terms.observation(statistic)
    procedure = terms.procedure(rollup.every, statistic)
    result = _literal(F.col(statistic).cast("string"), "integer" if statistic == "count" else "double")
    return [
        (it, TYPE, F.lit(f"<{SOSA}Observation>")),
        (it, f"<{SOSA}madeBySensor>", F.col("sensor")),
        (it, f"<{SOSA}observedProperty>", F.when(F.col("property").startswith("<"), F.col("property"))),
        (it, f"<{SOSA}phenomenonTime>", terms.interval),
        (it, f"<{SOSA}usedProcedure>", F.lit(procedure)),
        (it, f"<{SOSA}hasSimpleResult>", result),
        (it, f"<{_PROV}wasDerivedFrom>", F.lit(terms.archive)),
        (it, f"<{_PROV}wasGeneratedBy>", terms.activity),
        (F.lit(procedure), TYPE, F.lit(f"<{SOSA}Procedure>")),
        (F.lit(procedure), _LABEL, F.lit(f'"the {statistic} of one {rollup.every}"@en')),
    ]


def _activity(terms: _Terms) -> list[_Quad]:
    return [
        (terms.activity, TYPE, F.lit(f"<{_PROV}Activity>")),
        (terms.activity, f"<{_PROV}used>", F.lit(terms.archive)),
        (terms.activity, f"<{_PROV}used>", F.col("sensor")),
        (terms.activity, f"<{_TIME}hasTime>", terms.interval),
        (F.lit(terms.archive), TYPE, F.lit(f"<{_PROV}Entity>")),
    ]


def _period(terms: _Terms) -> list[_Quad]:
    quads = [(terms.interval, TYPE, F.lit(f"<{_TIME}Interval>"))]
    for bound, text in (("hasBeginning", terms.begin), ("hasEnd", terms.end)):
        at = terms.instant(text)
        quads += [
            (terms.interval, f"<{_TIME}{bound}>", at),
            (at, TYPE, F.lit(f"<{_TIME}Instant>")),
            (at, f"<{_TIME}inXSDDateTimeStamp>", _literal(text, "dateTimeStamp")),
        ]
    return quads


def _literal(text: Column, datatype: str) -> Column:
    return F.concat(F.lit('"'), text, F.lit(f'"^^<{XSD}{datatype}>'))


def _text(time: Column) -> Column:
    return F.date_format(time, "yyyy-MM-dd'T'HH:mm:ss'Z'")


def results(samples: DataFrame, rollup: Rollup) -> DataFrame:
    """The IRI and number of each observation, for taking away what a late arrival has made untrue."""
    terms = _Terms(rollup)
    pairs = [
        F.struct(
            terms.observation(statistic).alias("observation"), F.col(statistic).cast("double").alias("number")
        )
        for statistic in rollup.statistics
    ]
    return samples.filter(F.col("sensor").startswith("<")).select(F.inline(F.array(*pairs)))


def outdated_updates(results: Iterable[tuple[str, float]], graph: str | None) -> Iterator[str]:
    """SPARQL updates that delete every other result of these observations (IRIs in brackets) in a graph."""
    rest = iter(results)
    while some := list(islice(rest, _AT_ONCE)):
        rows = " ".join(f"({observation} {_double(number)})" for observation, number in some)
        where = f"?o <{SOSA}hasSimpleResult> ?old"
        block = where if graph is None else f"GRAPH <{graph}> {{ {where} }}"
        yield f"DELETE {{ {block} }} WHERE {{ VALUES (?o ?new) {{ {rows} }} {block} FILTER (?old != ?new) }}"


def take_away(client: SparqlClient, results: Iterable[tuple[str, float]], graph: str | None) -> None:
    """Delete the results that are not true any more because an observation came late; the others stay, and nobody is told.

    A roll-up's IRI is the same whatever its result is, so without this the old result would stand beside the new one.

    Raises:
        BrokerRefused: the broker says no.
        ConnectionLost: it does not answer.
    """
    for update in outdated_updates(results, graph):
        client.update(update)


def _double(number: float) -> str:
    text = repr(number)
    return text if "e" in text else f"{text}e0"  # without an exponent SPARQL takes it for a decimal
