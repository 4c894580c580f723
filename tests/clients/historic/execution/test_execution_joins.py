"""Tests that Spark's joins produce the same quads as the plain evaluator."""

from __future__ import annotations

import csv
import json
from functools import reduce

import pytest
from support.joined_readings import SENSOR_COUNT, write_joined_readings
from support.plain_mapping import map_sources
from support.record_lines import lines_in
from support.spark import describe_plans

from triplewire.clients.historic import map_to_quads
from triplewire.clients.historic.execution.execution import (
    apply_mapping_rules,
    build_quad_records,
)
from triplewire.clients.historic.execution.joins import build_joined_quad_records
from triplewire.clients.historic.mapping_run import run_mapping
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.plan import (
    ConstantTerm,
    MappingPlan,
    MappingSource,
    NumberFormat,
    QuadMappingRule,
    SourceFieldReference,
    SourceJoin,
    StringTemplate,
    TermMap,
    TermType,
)
from triplewire.clients.historic.sources.sources import open_source_table

READINGS = (
    {"id": "1", "station": "a", "value": "20.5", "kind": "t"},
    {"id": "2", "station": "b", "value": "21", "kind": "t"},
    {"id": "3", "station": "nowhere", "value": "22", "kind": "t"},
    {"id": "4", "station": "", "value": "23", "kind": "h"},
    {"id": "5", "station": "a", "value": "broken", "kind": "t"},
    {"id": "6", "station": "a/b c", "value": "24", "kind": ""},
    {"id": "7", "station": "bad iri", "value": "25", "kind": "t"},
)
STATIONS = (
    {"name": "a", "site": "north", "kinds": ["t", "h"]},
    {"name": "a", "site": "south", "kinds": ["h"]},
    {"name": "b", "site": None, "kinds": ["t"]},
    {"name": "a/b c", "site": "east 1", "kinds": []},
    {"name": "bad iri", "site": "<x>", "kinds": ["t"]},
    {"name": None, "site": "west", "kinds": ["t"]},
)
ID = TermMap(StringTemplate(("http://e/", SourceFieldReference("id"))), TermType.IRI)
SITE = TermMap(StringTemplate(("http://site/", SourceFieldReference("site", ("site",)))), TermType.IRI)
RAW_SITE = TermMap(StringTemplate(("http://site/", SourceFieldReference("site", ("site",)))), TermType.LITERAL)
NAME = SourceFieldReference("name", ("name",))
STATION = SourceFieldReference("station")


def join_rule(number, object_map, join, **more):
    return QuadMappingRule(
        "readings", ID, TermMap(ConstantTerm(f"urn:{number}"), TermType.IRI), object_map, join=join, **more
    )


RULES = (
    QuadMappingRule(
        "readings",
        ID,
        TermMap(ConstantTerm("urn:value"), TermType.IRI),
        TermMap(SourceFieldReference("value"), TermType.LITERAL, value_format=NumberFormat()),
    ),
    join_rule(0, SITE, SourceJoin("stations", ((STATION, NAME),))),
    join_rule(
        1,
        RAW_SITE,
        SourceJoin(
            "stations",
            ((STATION, NAME), (SourceFieldReference("kind"), SourceFieldReference("k", ("kinds", 0)))),
        ),
    ),
    join_rule(2, SITE, SourceJoin("stations"), skip_if_null_fields=(SourceFieldReference("kind"),)),
    join_rule(3, SITE, SourceJoin("stations", ((StringTemplate(("s-", STATION)), StringTemplate(("s-", NAME))),))),
    join_rule(
        4,
        SITE,
        SourceJoin("stations", ((ConstantTerm("a"), NAME),)),
        graph=TermMap(ConstantTerm("urn:g"), TermType.IRI),
    ),
    # One parent row has an invalid subject, and is skipped.
    join_rule(
        5,
        TermMap(SourceFieldReference("site", ("site",)), TermType.IRI, base_iri="http://raw/"),
        SourceJoin("stations", ((STATION, NAME),)),
    ),
    join_rule(
        6, SITE, SourceJoin("stations", ((SourceFieldReference("kind"), SourceFieldReference("k", ("kinds", None))),))
    ),
)


@pytest.fixture(scope="module")
def made(spark, tmp_path_factory):
    """Return the mapping and the lines that Spark produces from it."""
    folder = tmp_path_factory.mktemp("joins")
    with (folder / "readings.csv").open("w", newline="") as file:
        writer = csv.DictWriter(file, list(READINGS[0]))
        writer.writeheader()
        writer.writerows(READINGS)
    (folder / "stations.jsonl").write_text("".join(f"{json.dumps(row)}\n" for row in STATIONS))
    sources = (
        MappingSource("readings", str(folder / "readings.csv"), "csv"),
        MappingSource("stations", str(folder / "stations.jsonl"), "jsonl"),
    )
    mapping = MappingPlan(sources, RULES, "http://base/")
    tables = {source.name: open_source_table(spark, source) for source in sources}
    rows = apply_mapping_rules(tables["readings"], mapping)
    frames = [build_quad_records(rows), *build_joined_quad_records(rows, tables, mapping.base_iri)]
    assert len(frames) == len(RULES)
    return mapping, lines_in(reduce(lambda one, other: one.unionByName(other), frames))


def test_spark_joins_give_same_quads_and_rejected_rows_as_python_reference(made):
    """The rules cover zero to two keys, templates, constants, lists, nulls, and invalid rows on both sides."""
    mapping, result = made
    nulled = [{name: value or None for name, value in row.items()} for row in READINGS]
    expected, rejections = map_sources({"readings": nulled, "stations": STATIONS}, mapping)
    assert {line for line in result if line.startswith("<")} == expected
    rejected = [json.loads(line) for line in result if not line.startswith("<")]
    assert [(row["source"], row["place"] - 1, row["reasons"]) for row in rejected if row["reasons"] != ["header"]] == [
        (name, number, [str(reason)]) for name, number, reason in rejections
    ]
    assert {f"urn:{number}" for number in range(7)} <= {line.split("> <")[1].partition(">")[0] for line in expected}


def test_join_makes_each_quad_once_although_both_sides_repeat_their_keys(spark, tmp_path):
    row_count = 300
    mapping = read_mapping(write_joined_readings(tmp_path, row_count, SENSOR_COUNT))
    report = run_mapping(spark, mapping, {}, str(tmp_path / "out"))
    assert (report.rows, report.quads) == (row_count, 3 * row_count + SENSOR_COUNT)
    assert report.duplicates == row_count - SENSOR_COUNT, "only the types of the sensors are repeated"


def test_each_side_of_a_join_parses_its_lines_once(spark, tmp_path):
    mapping = write_joined_readings(tmp_path, 1, 1)
    plan = describe_plans(map_to_quads(spark, mapping).quads).partition("== Physical Plan ==")[2]
    assert plan.count("from_csv(") == 5, "once for the rules without a join, and twice for each of the two joins"
