"""Tests of the plain evaluator against the examples of the standards and against Oxigraph's parser."""

from __future__ import annotations

import math

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import Literal, NamedNode, Quad, RdfFormat, parse
from support.plain_mapping import map_rows

from triplewire.broker.values.namespaces import XSD
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plain.terms import RowRejected, encode_template_value, format_double, parse_number
from triplewire.clients.historic.plain.times import parse_time
from triplewire.clients.historic.plan import (
    ConstantTerm,
    LookupTableExpression,
    MappingPlan,
    MappingSource,
    NumberFormat,
    PercentEncoding,
    QuadMappingRule,
    RowRejectionReason,
    SourceFieldReference,
    StringTemplate,
    TermMap,
    TermType,
    TimeFormat,
)

SOURCE = MappingSource("a.csv", "a.csv", "csv")
SUBJECT = TermMap(ConstantTerm("urn:s"), TermType.IRI)
PREDICATE = TermMap(ConstantTerm("urn:p"), TermType.IRI)


def evaluate_object_map(row, term: TermMap, **more):
    """Return the objects that a term map produces from a row, and the rejection reasons."""
    rule = QuadMappingRule("a.csv", SUBJECT, PREDICATE, term, **more)
    lines, rejections = map_rows([row], MappingPlan((SOURCE,), (rule,), "http://example.com/base/"))
    return {line.removeprefix("<urn:s> <urn:p> ").removesuffix(" .") for line in lines}, [
        reason for _, reason in rejections
    ]


@pytest.mark.parametrize(
    ("text", "kind", "expected"),
    [
        ("-007.0", "integer", "-7"),
        ("-0", "integer", "0"),
        ("9" * 40, "integer", "9" * 40),
        ("020.50", "decimal", "20.5"),
        (".5", "decimal", "0.5"),
        ("-0.0", "decimal", "0"),
        ("5.", "decimal", "5"),
        (" 1\t", "decimal", "1"),
        ("20.50", "double", "2.05E1"),
        ("0", "double", "0.0E0"),
        ("-0", "double", "-0.0E0"),
        ("1e-7", "double", "1.0E-7"),
        ("INF", "double", "INF"),
        ("NaN", "double", "NaN"),
        ("123456789", "double", "1.23456789E8"),
        ("4.9E-324", "double", "5.0E-324"),
    ],
)
def test_numbers_are_written_in_canonical_form(text, kind, expected):
    """See XSD 1.1 part 2, E.1."""
    assert parse_number(text, NumberFormat(), XSD + kind) == (expected, XSD + kind)


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        *((text, "double") for text in ("", "1e400", "inf", "nan", "Infinity", "1 2", "0x10", "1_000", "½", "\u0661")),
        *((text, "decimal") for text in ("1e5", "NaN", "--1", ".", "1,5")),
        *((text, "integer") for text in ("1.5", "1e3", "")),
    ],
)
def test_invalid_or_overflowing_number_is_rejected(text, kind):
    with pytest.raises(RowRejected, match=RowRejectionReason.BAD_NUMBER):
        parse_number(text, NumberFormat(), XSD + kind)


@pytest.mark.parametrize(
    ("text", "reading", "expected"),
    [
        ("1.234,50", NumberFormat(",", "."), "1234.5"),
        ("-1 234 567", NumberFormat(".", " "), "-1234567"),
        ("1234,5", NumberFormat(",", "."), "1234.5"),
        ("1.2345,0", NumberFormat(",", "."), None),
        ("1.5", NumberFormat(",", "."), None),
        ("1.5", NumberFormat(",", ""), None),
        ("1,5", NumberFormat(".", ","), None),
        ("1,234.5", NumberFormat(".", ","), "1234.5"),
        (",234", NumberFormat(".", ","), None),
    ],
)
def test_grouping_separator_requires_groups_of_three_digits(text, reading, expected):
    if expected is None:
        with pytest.raises(RowRejected):
            parse_number(text, reading, XSD + "decimal")
    else:
        assert parse_number(text, reading, XSD + "decimal")[0] == expected


@given(st.floats())
def test_canonical_double_round_trips(value):
    text = format_double(value)
    again = float(text.replace("INF", "inf"))
    assert again == value or (math.isnan(again) and math.isnan(value))


@pytest.mark.parametrize(
    ("text", "reading", "expected"),
    [
        ("2026-11-28", TimeFormat(), "2026-11-28T00:00:00Z"),
        ("2026-11-28 09:30", TimeFormat(), "2026-11-28T09:30:00Z"),
        ("2026-11-28T09:30:00.1230000009", TimeFormat(), None),
        ("2026-11-28T09:30:00.123000000", TimeFormat(), "2026-11-28T09:30:00.123Z"),
        ("2026-11-28T09:30:00.123456789", TimeFormat(), "2026-11-28T09:30:00.123456Z"),
        ("2026-11-28T09:30:00+0530", TimeFormat(), "2026-11-28T04:00:00Z"),
        ("2026-11-28T09:30:00-08", TimeFormat(zone="Europe/Berlin"), "2026-11-28T17:30:00Z"),
        ("2026-11-28T09:30", TimeFormat(zone=""), "2026-11-28T09:30:00"),
        ("2026-11-28T09:30+01:00", TimeFormat(zone=""), "2026-11-28T08:30:00Z"),
        ("2026-10-25 02:30", TimeFormat(zone="Europe/Berlin"), "2026-10-25T00:30:00Z"),
        ("2026-03-29 02:30", TimeFormat(zone="Europe/Berlin"), None),
        ("2026-03-29 03:00", TimeFormat(zone="Europe/Berlin"), "2026-03-29T01:00:00Z"),
        ("0001-01-01 00:00+01:00", TimeFormat(), None),
        ("2026-02-30", TimeFormat(), None),
        ("2026-11-28T24:00:00", TimeFormat(), "2026-11-29T00:00:00Z"),
        ("2026-11-28T23:59:60", TimeFormat(), None),
        ("2026-11-28T09:30:00+15:00", TimeFormat(), None),
        ("28.11.2026 9:30", TimeFormat(("d.M.yyyy H:mm",)), "2026-11-28T09:30:00Z"),
        ("28.11.2026", TimeFormat(("yyyy-MM-dd", "dd.MM.yyyy")), "2026-11-28T00:00:00Z"),
        ("Nov 28, 2026 12:05 AM", TimeFormat(("MMM d, yyyy hh:mm a",)), "2026-11-28T00:05:00Z"),
        ("2026-11-28T09", TimeFormat(("yyyy-MM-dd'T'HH",)), "2026-11-28T09:00:00Z"),
        ("1700000000.5", TimeFormat(("epoch_s",)), "2023-11-14T22:13:20.5Z"),
        (1700000000.5, TimeFormat(("epoch_s",)), "2023-11-14T22:13:20.5Z"),
        (1700000000123, TimeFormat(("epoch_ms",)), "2023-11-14T22:13:20.123Z"),
        ("-0.5", TimeFormat(("epoch_s",)), "1969-12-31T23:59:59.5Z"),
        ("1e9", TimeFormat(("epoch_s",)), None),
        ("9" * 30, TimeFormat(("epoch_s",)), None),
        ("", TimeFormat(), None),
    ],
)
def test_times_are_converted_to_utc_and_nonexistent_times_rejected(text, reading, expected):
    if expected is None:
        with pytest.raises(RowRejected, match=RowRejectionReason.IMPOSSIBLE_TIME):
            parse_time(text, reading)
    else:
        assert parse_time(text, reading) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("42", "42"),
        ("Hello World!", "Hello%20World%21"),
        ("2011-08-23T22:17:00Z", "2011-08-23T22%3A17%3A00Z"),
        ("~A_17.1-2", "~A_17.1-2"),
        ("葉篤正", "葉篤正"),
        ("a/b%c", "a%2Fb%25c"),
        ("\ufdd0\ue000", "%EF%B7%90%EE%80%80"),
    ],
)
def test_percent_encoding_matches_r2rml_examples(text, expected):
    assert encode_template_value(text, PercentEncoding.IRI) == expected


def test_relative_iri_is_appended_to_base_without_normalization():
    """See R2RML 7.3."""
    term = TermMap(SourceFieldReference("v"), TermType.IRI)
    assert evaluate_object_map({"v": "path/../Danny"}, term) == (
        {"<http://example.com/base/path/../Danny>"},
        [],
    )
    assert evaluate_object_map({"v": "http://example.com/company/Alice"}, term)[0] == {
        "<http://example.com/company/Alice>"
    }
    assert evaluate_object_map({"v": "Bob Charles"}, term) == (set(), [RowRejectionReason.BAD_IRI])


@given(st.text())
def test_any_text_gives_a_literal_that_oxigraph_reads_back(text):
    (result,), broken = evaluate_object_map({"v": text}, TermMap(SourceFieldReference("v"), TermType.LITERAL))
    assert not broken
    assert not set(result) & set("\n\r\t\b\f\x7f\x00")
    (quad,) = parse(f"<urn:s> <urn:p> {result} .\n".encode(), format=RdfFormat.N_QUADS)
    assert quad == Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(text))


@given(st.text(min_size=1))
def test_any_text_in_template_gives_an_iri_that_oxigraph_reads_back(text):
    (result,), broken = evaluate_object_map(
        {"v": text}, TermMap(StringTemplate(("urn:x:", SourceFieldReference("v"))), TermType.IRI)
    )
    assert not broken
    (quad,) = parse(f"<urn:s> <urn:p> {result} .\n".encode(), format=RdfFormat.N_QUADS)
    assert quad.object == NamedNode(result[1:-1])


def test_rejected_row_produces_no_quads_and_lists_each_reason_once():
    number_ = QuadMappingRule(
        "a.csv",
        SUBJECT,
        PREDICATE,
        TermMap(SourceFieldReference("n"), TermType.LITERAL, XSD + "double", value_format=NumberFormat()),
    )
    iri = QuadMappingRule(
        "a.csv",
        TermMap(SourceFieldReference("i"), TermType.IRI),
        PREDICATE,
        TermMap(SourceFieldReference("z"), TermType.LITERAL),
    )
    good = QuadMappingRule("a.csv", SUBJECT, PREDICATE, TermMap(ConstantTerm("x"), TermType.LITERAL))
    rows = [{"n": "x", "i": "<>", "z": None}, {"n": "1", "i": "y", "z": None}]
    lines, rejections = map_rows(rows, MappingPlan((SOURCE,), (number_, iri, good)))
    assert rejections == [(0, RowRejectionReason.BAD_IRI), (0, RowRejectionReason.BAD_NUMBER)]
    assert len(lines) == 2


def test_mapping_rule_is_skipped_without_rejecting_the_row_if_a_field_it_needs_is_null():
    bad = TermMap(ConstantTerm("no IRI"), TermType.IRI)
    assert evaluate_object_map({"v": None}, bad, skip_if_null_fields=(SourceFieldReference("v"),)) == (
        set(),
        [],
    )
    assert evaluate_object_map({"v": "1"}, bad, skip_if_null_fields=(SourceFieldReference("v"),)) == (
        set(),
        [RowRejectionReason.BAD_IRI],
    )


def test_cell_supplies_lookup_key_language_or_datatype_and_bad_key_or_tag_rejects_row():
    table = TermMap(LookupTableExpression(SourceFieldReference("v"), (("a", "urn:a"),)), TermType.IRI)
    assert evaluate_object_map({"v": "a"}, table) == ({"<urn:a>"}, [])
    assert evaluate_object_map({"v": None}, table) == (set(), [])
    assert evaluate_object_map({"v": "A"}, table) == (set(), [RowRejectionReason.UNKNOWN_NAME])
    tagged = TermMap(SourceFieldReference("v"), TermType.LITERAL, language=SourceFieldReference("l"))
    assert evaluate_object_map({"v": "a", "l": "en-GB"}, tagged) == ({'"a"@en-GB'}, [])
    assert evaluate_object_map({"v": "a", "l": "english"}, tagged) == (
        set(),
        [RowRejectionReason.BAD_LANGUAGE_TAG],
    )
    assert evaluate_object_map({"v": None, "l": "english"}, tagged) == (set(), [])
    typed = TermMap(SourceFieldReference("v"), TermType.LITERAL, datatype=SourceFieldReference("d"))
    assert evaluate_object_map({"v": "a", "d": "x"}, typed) == ({'"a"^^<http://example.com/base/x>'}, [])
    assert evaluate_object_map({"v": "a", "d": XSD + "string"}, typed) == ({'"a"'}, [])


def test_json_object_as_literal_rejects_row_and_missing_column_raises_source_error():
    path = TermMap(SourceFieldReference("$.v", ("v",)), TermType.LITERAL)
    assert evaluate_object_map({"v": {"w": 1}}, path) == (set(), [RowRejectionReason.NOT_A_VALUE])
    assert evaluate_object_map({}, path) == (set(), [])
    with pytest.raises(SourceError, match="there is no column 'v'"):
        evaluate_object_map({}, TermMap(SourceFieldReference("v"), TermType.LITERAL))


def test_blank_node_becomes_iri_derived_from_its_label():
    term = TermMap(StringTemplate((SourceFieldReference("a"), " ", SourceFieldReference("b"))), TermType.BLANK)
    assert evaluate_object_map({"a": "x", "b": "y"}, term)[0] == {"<http://example.com/.well-known/genid/x%20y>"}
