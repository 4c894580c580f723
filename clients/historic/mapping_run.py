"""Runs a mapping on Spark: from its sources to parts, or to a preview of the first rows."""

from __future__ import annotations

import json
from collections.abc import Mapping as Mappings
from dataclasses import dataclass, field, replace
from functools import reduce
from typing import Any, Final

from pyspark.sql import DataFrame, SparkSession

from triplewire.clients.historic.execution.execution import apply_rules, joined, records
from triplewire.clients.historic.execution.rdf import RDF_FORMATS, rdf_records, rdf_table
from triplewire.clients.historic.execution.records import QUADS, SUBJECT
from triplewire.clients.historic.execution.repeated_hours import with_repeated_hours
from triplewire.clients.historic.parts.parts import (
    Manifest,
    PartSettings,
    finish,
    mapping_hash,
    summary,
    write_records,
)
from triplewire.clients.historic.parts.quarantine import Quarantine
from triplewire.clients.historic.parts.report import Limit, Report, TooManyRejected
from triplewire.clients.historic.parts.sorting import REJECTED, Sample, fraction_of
from triplewire.clients.historic.sources.csv_layout import wanted_of
from triplewire.clients.historic.sources.sources import table_of
from triplewire.clients.historic.sources.table import Table
from triplewire.clients.historic.sources.unpacked import unpacked

from .errors import SourceError
from .plan import Mapping

QUARANTINE: Final = "quarantine"
_PREVIEW_ROWS: Final = 1000
_MOST_SHOWN: Final = 10


@dataclass(frozen=True, slots=True)
class RunSettings:
    """`quarantine` is where rejected rows go, `OUT/quarantine` where it is not named; `max_rejected` how many there may be."""

    quarantine: str | None = None
    max_rejected: Limit = field(default_factory=Limit)
    parts: PartSettings = field(default_factory=PartSettings)


def run(
    spark: SparkSession,
    mapping: Mapping,
    paths: Mappings[str, str],
    out: str,
    settings: RunSettings | None = None,
) -> Report:
    """Maps all sources and leaves parts with a manifest below `out`; `paths` replace those of sources, by name.

    Raises:
        SourceError: a source is not there or not as the mapping says, before anything is written.
        TooManyRejected: more rows broke than the limit allows: there is no manifest, so nothing can be loaded; the
            quarantine is there, and the error's `report` tells the rest.
        HistoryError: `out` has parts already, or can't be written.
    """
    settings = settings or RunSettings()
    mapping = _with_paths(mapping, paths)
    place = settings.quarantine or f"{out.rstrip('/')}/{QUARANTINE}"
    with unpacked(mapping) as ready:
        tables = _tables_of(spark, ready)
        sample = _sample(tables, ready)
        written = write_records(_records(tables, tables, ready), out, settings.parts, sample)
        quarantine = Quarantine(spark, written, list(tables.values()))
        rejected, reasons = quarantine.counts()
        broken: dict[str, Any] = {"rejected": rejected, "reasons": reasons}
        if rejected:
            quarantine.write(place)
            broken |= {"quarantine": place, "examples": quarantine.examples(place)}
    written.drop(REJECTED)  # they are in the quarantine now
    parts, report = summary(spark, written)
    rows = report.rows + rejected
    notes = tuple(note for table in tables.values() for note in table.notes)
    if not settings.max_rejected.allows(rejected, rows):
        why = f"{rejected} of {rows} rows broke, over the limit of {settings.max_rejected}"
        raise TooManyRejected(why, Report(rows=rows, notes=notes, **broken))
    finish(written, Manifest(parts, mapping_hash(mapping), tuple(source.path for source in mapping.sources)))
    return replace(report, rows=rows, notes=(*notes, *report.notes), **broken)


def _with_paths(mapping: Mapping, paths: Mappings[str, str]) -> Mapping:
    """The mapping with other paths for some of its sources.

    Raises:
        SourceError: it has no source of such a name.
    """
    names = [source.name for source in mapping.sources]
    if unknown := [name for name in paths if name not in names]:
        raise SourceError(f"the mapping has no source {unknown[0]!r}; there are {', '.join(names)}")
    sources = tuple(replace(source, path=paths.get(source.name, source.path)) for source in mapping.sources)
    return replace(mapping, sources=sources)


def _tables_of(spark: SparkSession, mapping: Mapping) -> dict[str, Table]:
    """The sources that are used: those with rules or asked for by joins, and those that are RDF already."""
    used = {rule.source for rule in mapping.rules} | {rule.join.parent for rule in mapping.rules if rule.join}
    tables = {}
    for source in mapping.sources:
        if source.format in RDF_FORMATS:
            tables[source.name] = rdf_table(spark, source)
        elif source.name in used:
            table = table_of(spark, source, wanted_of(mapping, source.name))
            tables[source.name] = with_repeated_hours(table, mapping)
    if not tables:
        raise SourceError("the mapping has no rule, so there is nothing to do")
    return tables


def _records(tables: Mappings[str, Table], parents: Mappings[str, Table], mapping: Mapping) -> DataFrame:
    """The records of each table, and those of its joins with the `parents`."""
    frames = []
    for table in tables.values():
        if table.source.format in RDF_FORMATS:
            frames.append(rdf_records(table, mapping.base_iri))
            continue
        rows = apply_rules(table, mapping)
        frames += [records(rows), *joined(rows, dict(parents), mapping.base_iri)]
    return reduce(lambda one, other: one.unionByName(other), frames)


def _sample(tables: Mappings[str, Table], mapping: Mapping) -> Sample | None:
    """What becomes of some rows; each of them is joined with all that it belongs to."""
    fraction = fraction_of(sum(table.bytes for table in tables.values()))
    if not fraction:
        return None
    sampled = {name: table.sampled(fraction) for name, table in tables.items()}
    return Sample(_records(sampled, tables, mapping), fraction)


@dataclass(frozen=True, slots=True)
class Preview:
    """Quads of the first subjects, and of the rows looked at those that would be rejected."""

    quads: tuple[str, ...]
    rejected: tuple[dict[str, Any], ...]
    notes: tuple[str, ...]

    def problems(self) -> list[str]:
        """Lines for people."""
        lines = [
            f"  {'; '.join(row['why']) or ', '.join(row['reasons'])}: {row['raw'][:80]}"
            for row in self.rejected[:_MOST_SHOWN]
        ]
        told = [f"{len(self.rejected)} of the first {_PREVIEW_ROWS:,} rows would be rejected"]
        return [*self.notes, *told, *lines]


def preview(spark: SparkSession, mapping: Mapping, paths: Mappings[str, str], subjects: int = 4) -> Preview:
    """What a mapping makes of the first rows of each source, without writing anything; rules that join sources are left out.

    Raises:
        SourceError: a source is not there or not as the mapping says.
    """
    quads: list[str] = []
    rejected: list[dict[str, Any]] = []
    notes: list[str] = []
    with unpacked(_with_paths(mapping, paths)) as ready:
        for table in _tables_of(spark, ready).values():
            if table.source.format in RDF_FORMATS:
                made = rdf_records(table, mapping.base_iri)
            else:
                made = records(apply_rules(table.first(_PREVIEW_ROWS), ready))
            notes += table.notes
            found: dict[str, list[str]] = {}
            for subject, lines in made.select(SUBJECT, QUADS).limit(50 * _PREVIEW_ROWS).collect():
                if subject is not None and subject.startswith("{"):
                    rejected.append(json.loads(subject))
                elif lines and (subject in found or len(found) < subjects):
                    found.setdefault(subject, []).extend(lines.split("\n"))
            quads += [line for one in found.values() for line in dict.fromkeys(one)]
    return Preview(tuple(quads), tuple(rejected), tuple(notes))
