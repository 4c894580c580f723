"""Tests of building the sorted record of one subject from the quads of a row."""

from __future__ import annotations

import pytest
from pyspark.sql import functions as F
from support.record_lines import lines_of

from triplewire.clients.historic.execution.statements import QuadColumns, build_subject_quads_record
from triplewire.clients.historic.execution.term_maps import RdfTermColumn
from triplewire.clients.historic.execution.texts import IntermediateSparkColumns

SOSA = "http://www.w3.org/ns/sosa/"
TYPE = "<http://www.w3.org/1999/02/22-rdf-syntax-ns#type>"
ROW = ("<urn:s>", "<urn:o>", "<urn:p9>", ["<urn:o2>", "<urn:o1>", "<urn:o2>"], None, True, False)
COLUMNS = "s string, o string, p string, many array<string>, n string, yes boolean, no boolean"


def constant_term(text):
    return lambda: RdfTermColumn(F.lit(text), constant_term=text)


def column_term(name, *, many=False):
    return lambda: RdfTermColumn(F.col(name), is_array=many)


def quad_factory(*terms, given=None):
    """Return a function that builds the quad's columns later, because columns need a Spark session."""
    factories = [column_term("s"), *terms]
    return lambda: QuadColumns(tuple(term() for term in factories), None if given is None else F.col(given))


def build_record(spark, row, *factories):
    steps = IntermediateSparkColumns()
    record = build_subject_quads_record(F.col("s"), [factory() for factory in factories], steps, "key")
    frame = steps.add_to_dataframe(spark.createDataFrame([row], COLUMNS)).select(*record.to_named_columns(F.lit(1)))
    (result,) = frame.collect()
    return result


@pytest.mark.parametrize(
    ("each", "expected"),
    [
        # Sorted by predicate, where `>` precedes `a`.
        (
            [
                quad_factory(constant_term("<urn:pa>"), column_term("o")),
                quad_factory(constant_term("<urn:p>"), column_term("o")),
            ],
            ["<urn:p> <urn:o>", "<urn:pa> <urn:o>"],
        ),
        # Sorted by constant object, with a graph.
        (
            [
                quad_factory(constant_term("<urn:p>"), constant_term("<urn:b>"), column_term("o")),
                quad_factory(constant_term("<urn:p>"), constant_term("<urn:a>")),
            ],
            ["<urn:p> <urn:a>", "<urn:p> <urn:b> <urn:o>"],
        ),
        # One predicate with two columns must be sorted per row, and duplicates are removed.
        (
            [
                quad_factory(constant_term("<urn:p>"), column_term("s")),
                quad_factory(constant_term("<urn:p>"), column_term("o")),
                quad_factory(constant_term("<urn:p>"), column_term("o")),
            ],
            ["<urn:p> <urn:o>", "<urn:p> <urn:s>"],
        ),
        # A predicate from the row, and an array of objects.
        (
            [
                quad_factory(column_term("p"), column_term("o")),
                quad_factory(constant_term("<urn:p>"), column_term("many", many=True)),
            ],
            ["<urn:p9> <urn:o>", "<urn:p> <urn:o1>", "<urn:p> <urn:o2>"],
        ),
        # Nulls and failed conditions produce no quad.
        (
            [
                quad_factory(constant_term("<urn:p1>"), column_term("n")),
                quad_factory(constant_term("<urn:p2>"), column_term("o"), given="yes"),
                quad_factory(constant_term("<urn:p3>"), column_term("o"), given="no"),
            ],
            ["<urn:p2> <urn:o>"],
        ),
    ],
)
def test_record_has_sorted_distinct_quads(spark, each, expected):
    assert lines_of(build_record(spark, ROW, *each)) == [f"<urn:s> {line} ." for line in expected]


@pytest.mark.parametrize(
    "each",
    [
        [quad_factory(constant_term("<urn:p>"), column_term("n"))],
        [
            quad_factory(constant_term("<urn:p>"), column_term("n")),
            quad_factory(constant_term("<urn:p>"), column_term("n")),
        ],
    ],
)
def test_row_with_only_null_objects_gives_no_quads_but_is_still_counted(spark, each):
    result = build_record(spark, ROW, *each)
    assert (result.subject, result.made, result.rows) == (None, 0, 1)


def test_row_with_null_subject_gives_an_output_record_with_null_subject(spark):
    result = build_record(spark, (None, *ROW[1:]), quad_factory(constant_term("<urn:p>"), column_term("o")))
    assert result.subject is None


@pytest.mark.parametrize("sorted_", [False, True])
def test_observation_type_sensor_and_latest_time_are_extracted_from_a_subjects_quads(spark, sorted_):
    row = (
        "<urn:s>",
        "<urn:sensor>",
        f"<{SOSA}resultTime>",
        None,
        '"1970-01-01T00:00:02Z"^^<urn:t>',
        True,
        False,
    )
    each = [
        quad_factory(constant_term(TYPE), constant_term(f"<{SOSA}Observation>")),
        quad_factory(constant_term(f"<{SOSA}madeBySensor>"), column_term("o")),
        quad_factory(constant_term(f"<{SOSA}resultTime>"), column_term("n")),
        quad_factory(constant_term("<urn:not>"), column_term("o"), given="no"),
    ]
    if sorted_:
        each.append(quad_factory(column_term("p"), constant_term('"1970-01-01T00:00:01Z"^^<urn:t>')))
    result = build_record(spark, row, *each)
    assert (result.typed, result.sensor, result.time) == (True, "urn:sensor", 2_000_000)
    none = build_record(
        spark,
        row,
        quad_factory(constant_term(TYPE), constant_term("<urn:x>")),
        quad_factory(constant_term("<urn:p>"), column_term("o")),
    )
    assert (none.typed, none.sensor, none.time) == (None, None, None)
