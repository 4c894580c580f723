"""Spark's expressions match the plain evaluator: odd characters, nulls, zones and huge numbers."""

from __future__ import annotations

import json
import string

import pytest
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st
from support.plain_mapping import map_rows
from support.record_lines import lines_in

from triplewire.clients.historic.execution.execution import apply_mapping_rules, build_quad_records
from triplewire.clients.historic.plan import (
    ConstantTerm,
    LookupTableExpression,
    MappingPlan,
    MappingSource,
    NumberFormat,
    PercentEncoding,
    QuadMappingRule,
    SourceFieldReference,
    StringTemplate,
    TermMap,
    TermType,
    TimeFormat,
)
from triplewire.clients.historic.sources.sources import open_source_table
from triplewire.clients.historic.sources.table import SourceTable

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
XSD = "http://www.w3.org/2001/XMLSchema#"
# Each example costs Spark jobs, so there is one example with many rows. A failure names its rows, so shrinking is
# off.
ONE_LARGE_EXAMPLE = settings(
    max_examples=1,
    deadline=None,
    suppress_health_check=list(HealthCheck),
    derandomize=True,
    database=None,
    phases=(Phase.generate,),
)
ANY_CHARACTER = st.characters(exclude_categories=["Cs"])
TEXTS = st.one_of(
    st.text(ANY_CHARACTER, max_size=12),
    st.text(string.printable, max_size=12),
    st.text("abc -_.~/:%?#[]@!$&'()*+,;=\"<>\\^`{|}\t\n\r\x00\x7f\u00e4\u65e5\U0001f600\ue000\ufffe", max_size=8),
)
IRIS = st.one_of(
    st.builds(
        "{}:{}".format,
        st.sampled_from(["http", "urn", "a+b", "1x"]),
        st.text("ab/:?#[]%@2F\u00e4 <", max_size=10),
    ),
    st.builds("http://{}/{}".format, st.text("a.:@1[]%", max_size=6), st.text("a%2f?#", max_size=5)),
    st.sampled_from(["http://[::1]/", "http://[1:2:3:4:5:6:7:8]/x", "http://[1]/", "a", "", "//a", "x:y#z", "x:y#z#"]),
)
DIGITS = st.text("0123456789", min_size=1, max_size=40)
NUMBERS = st.one_of(
    st.builds("{}{}".format, st.sampled_from(["", "+", "-"]), DIGITS),
    st.builds(
        "{}{}.{}".format,
        st.sampled_from(["", "+", "-"]),
        st.text("0123456789", max_size=22),
        st.text("0123456789", max_size=22),
    ),
    st.floats().map(repr),
    st.floats(-1e6, 1e6).map(lambda number: f"{number:.3f}"),
    st.builds(
        "{}e{}".format,
        st.sampled_from(["1", "-2.50", "0.000", "9.999999999999999999", "8.41"]),
        st.integers(-400, 400),
    ),
    st.sampled_from(
        [
            "INF",
            "-INF",
            "+INF",
            "NaN",
            "inf",
            "1e400",
            "",
            " 7 ",
            "\t-0",
            ".",
            "1.",
            ".5",
            "1,5",
            "0x1F",
            "1_0",
            "4.9e-324",
            "2.2250738585072011e-308",
            "\u0661",
        ]
    ),
    st.text(max_size=4),
)
ZONES = ("Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Asia/Kathmandu", "UTC", "")
TIME_TEXTS = st.one_of(
    st.datetimes().map(lambda moment: moment.isoformat()),
    st.datetimes().map(lambda moment: moment.isoformat(" ", "seconds") + "+05:45"),
    # Times around daylight saving transitions.
    st.builds(
        "{}T{:02}:{:02}:00".format,
        st.sampled_from(["2020-03-29", "2020-10-25", "2021-03-14", "2021-11-07", "2020-10-04", "2021-04-04"]),
        st.integers(0, 4),
        st.sampled_from([0, 15, 29, 30, 59]),
    ),
    st.sampled_from(
        [
            "2020-02-30",
            "2019-02-29T00:00:00Z",
            "2020-12-31T24:00:00Z",
            "2016-12-31T23:59:60Z",
            "2020-01-01T00:00Z",
            "2020-01-01",
            "2020-1-1",
            "2020",
            "0000-01-01",
            "0001-01-01T00:00:00+01:00",
            "9999-12-31T23:59:59-01:00",
            "2020-01-01T10:00+14:00",
            "2020-01-01T10:00+14:30",
            "2020-01-01T10:00:00.123456789Z",
            "2020-01-01T10:00:00.100",
            "+2020-01-01",
            "today",
            "epoch",
            "",
            " 2020-01-01 ",
            "2020-01-01T10:00:00+0130",
            "2020-01-01T10:00:00 Europe/Paris",
            "T10:00",
        ]
    ),
)


def lists_of(values, size):
    """Return a strategy for lists of `size` values.

    It skips Hypothesis's first example, in which all values are equal.
    """
    return st.lists(values, min_size=size, max_size=size).filter(lambda rows: len(set(map(repr, rows))) > 10)


def constant_iri(value):
    return TermMap(ConstantTerm(value), TermType.IRI)


def rules_for_objects(*objects, subject):
    return tuple(
        QuadMappingRule("s", subject, constant_iri(f"http://p/{number}"), object_map)
        for number, object_map in enumerate(objects)
    )


def column_literal(name="x", **more):
    return TermMap(SourceFieldReference(name), TermType.LITERAL, **more)


def assert_matches_reference(table, mapping, rows):
    """Assert that Spark and the plain evaluator agree on quads, rejected rows and their reasons."""
    result = lines_in(build_quad_records(apply_mapping_rules(table, mapping)))
    lines = {line for line in result if line.startswith("<")}
    expected, rejections = map_rows(rows, mapping)
    reasons_by_row: dict[int, set[str]] = {}
    for row, reason in rejections:
        reasons_by_row.setdefault(row, set()).add(str(reason))
    rejected = [json.loads(line) for line in result if not line.startswith("<")]
    assert {row["place"]: set(row["reasons"]) for row in rejected} == reasons_by_row
    assert lines == expected


def string_table(spark, mapping, rows):
    names = list(rows[0])
    fields = ", ".join(f"{name} string" for name in names)
    data = [(number, tuple(row[name] for name in names)) for number, row in enumerate(rows)]
    frame = spark.createDataFrame(data, f"place bigint, row struct<{fields}>").selectExpr(
        "row", "'f' AS file", "0L AS block", "place", "'' AS raw", "CAST(NULL AS string) AS fault"
    )
    return SourceTable(mapping.sources[0], frame, frame)


def csv_mapping(mapping_rules):
    return MappingPlan((MappingSource("s", "", "csv", nulls=()),), mapping_rules, "http://base/x/")


SUBJECT = TermMap(StringTemplate(("http://s/", SourceFieldReference("n"))), TermType.IRI)


def numbered_rows(values):
    return [{"n": str(number), "x": value} for number, value in enumerate(values)]


@given(lists_of(st.one_of(st.none(), TEXTS), 200))
@ONE_LARGE_EXAMPLE
@pytest.mark.usefixtures("large_input_settings")
def test_escaping_and_percent_encoding_match_reference(spark, values):
    rows = numbered_rows(values)
    mapping = csv_mapping(
        rules_for_objects(
            column_literal(),
            column_literal(datatype="http://d/t"),
            TermMap(StringTemplate(("http://t/", SourceFieldReference("x"), "/e")), TermType.IRI),
            TermMap(
                StringTemplate(("http://t/", SourceFieldReference("x"))),
                TermType.IRI,
                percent_encoding=PercentEncoding.URI,
            ),
            TermMap(StringTemplate((SourceFieldReference("x"), "-", SourceFieldReference("n"))), TermType.IRI),
            TermMap(StringTemplate(("a", SourceFieldReference("x"))), TermType.LITERAL),
            TermMap(SourceFieldReference("x"), TermType.BLANK),
            subject=SUBJECT,
        )
    )
    assert_matches_reference(string_table(spark, mapping, rows), mapping, rows)


@given(lists_of(st.one_of(IRIS, TEXTS), 200))
@ONE_LARGE_EXAMPLE
@pytest.mark.usefixtures("large_input_settings")
def test_iri_resolution_and_validation_match_reference(spark, values):
    rows = numbered_rows(values)
    result = rules_for_objects(TermMap(SourceFieldReference("x"), TermType.IRI), subject=SUBJECT)
    mapping = csv_mapping(result)
    assert_matches_reference(string_table(spark, mapping, rows), mapping, rows)


@given(lists_of(st.one_of(st.none(), NUMBERS), 300))
@ONE_LARGE_EXAMPLE
@pytest.mark.usefixtures("large_input_settings")
def test_number_parsing_matches_reference_for_each_datatype(spark, values):
    rows = numbered_rows([*values, "-264393511422627648"])  # Java 17 prints this double with 18 digits
    for datatype in ("integer", "decimal", "double", None):
        datatype_iri = f"{XSD}{datatype}" if datatype else None
        mapping = csv_mapping(
            rules_for_objects(column_literal(datatype=datatype_iri, value_format=NumberFormat()), subject=SUBJECT)
        )
        assert_matches_reference(string_table(spark, mapping, rows), mapping, rows)


@given(lists_of(st.text("0123456789.,-+e", max_size=9), 200))
@ONE_LARGE_EXAMPLE
@pytest.mark.usefixtures("large_input_settings")
def test_decimal_and_grouping_separators_match_reference(spark, values):
    rows = numbered_rows([*values, "1.234,5", "1,5", "12.34", "-1.234.567,89", "1.234e3"])
    for reading in (NumberFormat(",", "."), NumberFormat(".", ","), NumberFormat(",")):
        mapping = csv_mapping(
            rules_for_objects(column_literal(datatype=f"{XSD}decimal", value_format=reading), subject=SUBJECT)
        )
        assert_matches_reference(string_table(spark, mapping, rows), mapping, rows)


@given(lists_of(st.one_of(st.none(), TIME_TEXTS), 200))
@ONE_LARGE_EXAMPLE
@pytest.mark.usefixtures("large_input_settings")
def test_iso_times_match_reference_in_zones_with_and_without_daylight_saving(spark, values):
    rows = numbered_rows(values)
    for zone in ZONES:
        reading = TimeFormat(zone=zone)
        subject = TermMap(
            StringTemplate(
                ("http://s/", SourceFieldReference("n"), "/", SourceFieldReference("x", value_format=reading))
            ),
            TermType.IRI,
        )
        mapping = csv_mapping(rules_for_objects(column_literal(value_format=reading), subject=subject))
        assert_matches_reference(string_table(spark, mapping, rows), mapping, rows)


EPOCHS = st.one_of(
    st.integers(-(10**12), 10**12).map(str),
    st.floats(-1e11, 1e11).map(lambda number: f"{number:.7f}"),
    st.text("0123456789.-", max_size=6),
)


@given(lists_of(EPOCHS, 200))
@ONE_LARGE_EXAMPLE
@pytest.mark.usefixtures("large_input_settings")
def test_epoch_seconds_and_milliseconds_match_reference(spark, values):
    rows = numbered_rows(values)
    for format_ in ("epoch_s", "epoch_ms"):
        mapping = csv_mapping(rules_for_objects(column_literal(value_format=TimeFormat((format_,))), subject=SUBJECT))
        assert_matches_reference(string_table(spark, mapping, rows), mapping, rows)


@pytest.mark.usefixtures("large_input_settings")
def test_spark_parses_times_with_alternative_patterns_like_the_python_reference(spark):
    values = [
        "29.03.2020 02:30",
        "28.03.2020 14:05",
        "2020/03/01 1:02 PM",
        "2020/03/01",
        "03.2020",
        "01.03.2020 02:03+02:00",
        "x",
    ]
    rows = [{"n": str(number), "x": value, "y": value[:10], "z": value[11:]} for number, value in enumerate(values)]
    reading = TimeFormat(
        ("dd.MM.yyyy HH:mm", "yyyy/MM/dd h:mm a", "yyyy/MM/dd", "dd.MM.yyyy HH:mmXXX"), "Europe/Berlin"
    )
    joined = SourceFieldReference(
        "{y} {z}", concatenated_pieces=(SourceFieldReference("y"), " ", SourceFieldReference("z"))
    )
    other = TermMap(joined, TermType.LITERAL, value_format=reading)
    mapping = csv_mapping(rules_for_objects(column_literal(value_format=reading), other, subject=SUBJECT))
    assert_matches_reference(string_table(spark, mapping, rows), mapping, rows)


SCALARS = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(-(10**37), 10**37),
    st.floats(allow_nan=False, allow_infinity=False),
    TEXTS,
    st.sampled_from(["en", "de-AT", "x-y", "english", "1"]),
)
VALUES = st.one_of(SCALARS, st.lists(SCALARS, max_size=3), st.dictionaries(st.sampled_from("ab"), SCALARS, max_size=2))
JSON_ROWS = st.fixed_dictionaries(
    {"x": VALUES},
    optional={"y": SCALARS, "tag": SCALARS, "deep": st.fixed_dictionaries({"x y": SCALARS})},
)


def json_mapping(path):
    subject = TermMap(StringTemplate(("http://s/", SourceFieldReference("n", ("n",)))), TermType.IRI)
    x, y, tag = (SourceFieldReference(name, (name,)) for name in ("x", "y", "tag"))
    produced = rules_for_objects(
        TermMap(y, TermType.LITERAL),
        TermMap(SourceFieldReference("deep", ("deep", "x y")), TermType.LITERAL, language=tag),
        TermMap(SourceFieldReference("all", ("x", None)), TermType.LITERAL),
        TermMap(StringTemplate(("http://o/", SourceFieldReference("all", ("x", None)), "/", y)), TermType.IRI),
        TermMap(SourceFieldReference("first", ("x", 0)), TermType.LITERAL, datatype=f"{XSD}string"),
        TermMap(LookupTableExpression(tag, (("en", "English"), ("1", "one"))), TermType.LITERAL),
        subject=subject,
    )
    needed = QuadMappingRule(
        "s",
        subject,
        constant_iri("http://p/x"),
        TermMap(x, TermType.LITERAL),
        rejects_row_on_null_term=True,
        skip_if_null_fields=(y,),
    )
    return MappingPlan((MappingSource("s", str(path), "jsonl"),), (*produced, needed), "http://base/")


# With the optimizations for large inputs, Spark takes a minute to plan this mapping.
@pytest.mark.parametrize("is_optimized", [False, pytest.param(True, marks=pytest.mark.soak)])
@given(values=lists_of(JSON_ROWS, 100))
@ONE_LARGE_EXAMPLE
def test_json_values_and_paths_match_reference(spark, tmp_path_factory, request, is_optimized, values):
    if is_optimized:
        request.getfixturevalue("large_input_settings")
    rows = [{"n": number, **row} for number, row in enumerate(values)]
    path = tmp_path_factory.mktemp("json") / "rows.jsonl"
    path.write_text("".join(f"{json.dumps(row)}\n" for row in rows))
    mapping = json_mapping(path)
    assert_matches_reference(open_source_table(spark, mapping.sources[0]), mapping, rows)
