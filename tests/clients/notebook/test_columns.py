"""Tests of the column types that terms are converted to."""

import math
from decimal import Decimal

import pandas as pd
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode, Triple

from triplewire.clients.notebook.frames import build_dataframe_column

XSD = "http://www.w3.org/2001/XMLSchema#"


def typed_literals(type_, *texts):
    return [None if text is None else Literal(text, datatype=NamedNode(XSD + type_)) for text in texts]


def to_series(terms):
    return pd.Series(build_dataframe_column(terms))


def test_integer_types_give_int64_with_na_for_unbound():
    cells = to_series(
        [*typed_literals("integer", "1", None, "-9223372036854775808"), *typed_literals("unsignedByte", "+7")]
    )

    assert cells.dtype == "Int64"
    assert cells.isna().tolist() == [False, True, False, False]
    assert cells.dropna().tolist() == [1, -(2**63), 7]


def test_integers_beyond_64_bits_stay_python_ints():
    cells = to_series(typed_literals("integer", str(2**63), None, "1"))

    assert cells.dtype == object
    assert [cells[0], cells[2]] == [2**63, 1]
    assert cells[1] is pd.NA


@pytest.mark.parametrize("text", ["1", "21.5", "-0.000001", "123456789.012345"])
def test_decimals_that_fit_a_double_give_float64(text):
    cells = to_series(typed_literals("decimal", text, None))

    assert cells.dtype == "Float64"
    assert repr(float(cells[0])) == repr(float(text))
    assert cells[1] is pd.NA


@pytest.mark.parametrize("text", ["1.123456789012345678901", f"1.{'0' * 40}1", f"0.{'0' * 400}1"])
def test_decimals_that_exceed_a_double_keep_all_digits(text):
    cells = to_series(typed_literals("decimal", text, "1.5"))

    assert cells.tolist() == [Decimal(text), Decimal("1.5")]


def test_large_integer_among_doubles_is_not_rounded():
    cells = to_series([*typed_literals("integer", str(2**53 + 1)), *typed_literals("double", "0.5")])

    assert cells.tolist() == [2**53 + 1, 0.5]


def test_nan_is_distinct_from_unbound():
    cells = to_series(typed_literals("double", "NaN", None, "-INF", "1e3"))

    assert cells.dtype == "Float64"
    assert math.isnan(cells[0])
    assert cells.isna().tolist() == [False, True, False, False]
    assert cells[2:].tolist() == [-math.inf, 1000.0]


@pytest.mark.parametrize("text", ["one", "1_000", "\u0661", "", " 1", "1.0"])
def test_ill_typed_literal_makes_column_text(text):
    cells = to_series(typed_literals("integer", "1", text))

    assert cells.dtype == "string"
    assert cells.tolist() == ["1", text]


def test_integer_with_thousands_of_digits_stays_text():
    """Python refuses to parse it."""
    assert to_series(typed_literals("integer", "9" * 5000))[0] == "9" * 5000


def test_only_xsd_boolean_forms_give_boolean_column():
    assert to_series(typed_literals("boolean", "true", "0", None)).tolist() == [True, False, pd.NA]
    assert to_series(typed_literals("boolean", "true", "TRUE")).tolist() == ["true", "TRUE"]


def test_date_times_with_zone_give_utc_microsecond_timestamps():
    cells = to_series(typed_literals("dateTime", "2026-05-04T12:00:00+02:00", None, "0001-01-01T00:00:00Z"))

    assert str(cells.dtype) == "datetime64[us, UTC]"
    assert cells[0] == pd.Timestamp("2026-05-04T10:00Z")
    assert cells[1] is pd.NaT
    assert cells[2].year == 1


def test_timestamps_keep_nanoseconds_unless_a_year_out_of_range_makes_the_column_text():
    """In nanoseconds, pandas covers only the years 1677 to 2262."""
    exact, early = "2026-05-04T12:00:00.000000001Z", "0001-01-01T00:00:00Z"

    assert to_series(typed_literals("dateTime", exact))[0].nanosecond == 1
    assert to_series(typed_literals("dateTime", exact, early)).tolist() == [exact, early]


def test_date_times_without_zone_stay_naive_but_become_utc_with_warning_among_zoned_ones():
    local, utc = "2026-05-04T12:00:00", "2026-05-04T12:00:00Z"

    assert to_series([*typed_literals("dateTime", local), *typed_literals("date", "2026-05-04")]).tolist() == [
        pd.Timestamp("2026-05-04T12:00"),
        pd.Timestamp("2026-05-04"),
    ]
    with pytest.warns(UserWarning, match="1 of 2 times have no zone"):
        assert to_series(typed_literals("dateTime", local, utc)).tolist() == [pd.Timestamp(utc)] * 2


def test_mixed_terms_give_plain_text_column():
    triple = Triple(NamedNode("urn:s"), NamedNode("urn:p"), Literal(1))
    terms = [
        NamedNode("urn:a"),
        Literal("b", language="en"),
        BlankNode("c"),
        triple,
        None,
        *typed_literals("byte", "1"),
    ]

    cells = to_series(terms)

    assert cells.dtype == "string"
    assert cells.tolist() == ["urn:a", "b", "_:c", str(triple), pd.NA, "1"]


def test_non_xsd_datatype_named_integer_is_not_numeric():
    assert to_series([Literal("1", datatype=NamedNode("urn:integer"))]).tolist() == ["1"]


@given(st.lists(st.none() | st.integers() | st.decimals(allow_nan=False, allow_infinity=False, places=12)))
def test_numbers_keep_their_exact_value(values):
    terms = [
        None
        if value is None
        else typed_literals("integer", str(value))[0]
        if isinstance(value, int)
        else typed_literals("decimal", f"{value:f}")[0]
        for value in values
    ]

    for cell, value in zip(to_series(terms), values, strict=True):
        if value is None:
            assert cell is pd.NA
        elif isinstance(cell, float):
            assert Decimal(repr(float(cell))) == value
        else:
            assert cell == value
