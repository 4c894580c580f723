"""Tests of the RDF that describes rollups."""

from __future__ import annotations

from collections import defaultdict
from datetime import UTC, datetime

import pyoxigraph
import pytest
from pyoxigraph import Literal, NamedNode, RdfFormat

from triplewire.clients.historic.archive.rollups import (
    ALL_STATISTIC_NAMES,
    RollupSettings,
    build_rollup_ntriples,
    select_observation_values,
)
from triplewire.clients.historic.lexical import SOSA

XSD = "http://www.w3.org/2001/XMLSchema#"
PROV = "http://www.w3.org/ns/prov#"
TIME = "http://www.w3.org/2006/time#"
BASE = "http://example.org/"
ARCHIVE = "urn:uuid:0"
HOUR = datetime(2026, 5, 4, 10, tzinfo=UTC)
SCHEMA = (
    "start timestamp, sensor string, property string, min double, max double, mean double, count bigint, last double"
)
SAMPLES = [
    (HOUR, "<http://example.org/s>", "<http://example.org/heat>", 1.0, 1e10, 2.5, 3, -0.1),
    (HOUR, "<http://example.org/s>", None, 1.0, 2.0, 1.5, 2, 2.0),
    (HOUR, "_:b", "<http://example.org/heat>", 1.0, 2.0, 1.5, 2, 2.0),
]


def parse_lines(frame):
    lines = [row.line for row in frame.collect()]
    return set(pyoxigraph.parse("\n".join(lines), format=RdfFormat.N_TRIPLES))


def index_by_subject(quads):
    result = defaultdict(lambda: defaultdict(set))
    for quad in quads:
        result[quad.subject][quad.predicate.value].add(quad.object)
    return result


def test_each_statistic_is_an_observation_with_interval_procedure_and_provenance(spark):
    samples = spark.createDataFrame(SAMPLES, SCHEMA)
    quads = parse_lines(build_rollup_ntriples(samples, RollupSettings("hour", ARCHIVE, BASE)))
    result = index_by_subject(quads)
    observed = {subject: properties for subject, properties in result.items() if f"{SOSA}hasSimpleResult" in properties}
    assert len(observed) == 2 * len(ALL_STATISTIC_NAMES)
    with_property = {
        next(iter(properties[f"{SOSA}usedProcedure"])).value: properties
        for properties in observed.values()
        if properties[f"{SOSA}observedProperty"]
    }
    expected = {"min": 1.0, "max": 1e10, "mean": 2.5, "last": -0.1}
    results_ = {
        name: with_property[f"{BASE}procedure/{name}-of-hour"][f"{SOSA}hasSimpleResult"] for name in ALL_STATISTIC_NAMES
    }
    assert {name: float(next(iter(results_[name])).value) for name in expected} == expected
    assert all(next(iter(results_[name])).datatype.value == f"{XSD}double" for name in expected)
    assert results_["count"] == {Literal("3", datatype=NamedNode(f"{XSD}integer"))}
    for properties in observed.values():
        assert properties[f"{SOSA}madeBySensor"] == {NamedNode("http://example.org/s")}
        assert properties[f"{PROV}wasDerivedFrom"] == {NamedNode(ARCHIVE)}
        (activity,) = properties[f"{PROV}wasGeneratedBy"]
        (interval,) = properties[f"{SOSA}phenomenonTime"]
        assert result[activity][f"{PROV}used"] == {NamedNode(ARCHIVE), NamedNode("http://example.org/s")}
        assert result[activity][f"{TIME}hasTime"] == {interval}
        times = [
            next(iter(result[next(iter(result[interval][f"{TIME}{bound}"]))][f"{TIME}inXSDDateTimeStamp"])).value
            for bound in ("hasBeginning", "hasEnd")
        ]
        assert times == ["2026-05-04T10:00:00Z", "2026-05-04T11:00:00Z"]
        assert not properties[f"{SOSA}resultTime"]


def test_rollup_rdf_is_deterministic_and_hourly_and_daily_rollups_have_distinct_iris(spark):
    samples = spark.createDataFrame(SAMPLES[:1], SCHEMA)
    hourly = RollupSettings("hour", ARCHIVE, BASE, ("mean",))
    quads = parse_lines(build_rollup_ntriples(samples, hourly))
    assert parse_lines(build_rollup_ntriples(samples, hourly)) == quads
    day = parse_lines(build_rollup_ntriples(samples, RollupSettings("day", ARCHIVE, BASE, ("mean",))))
    assert not {quad.subject for quad in day if "/rollup/" in str(quad.subject)} & {quad.subject for quad in quads}
    assert "2026-05-05T10:00:00Z" in str(day)
    (row,) = select_observation_values(samples, hourly).collect()
    assert row.number == 2.5
    assert {str(quad.subject) for quad in quads if quad.predicate.value == f"{SOSA}hasSimpleResult"} == {
        row.observation
    }
    with pytest.raises(ValueError, match="absolute IRI"):
        build_rollup_ntriples(samples, RollupSettings("hour", ARCHIVE, "no base"))
