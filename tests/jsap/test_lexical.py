"""Serialization of Python values as XSD lexical forms."""

from __future__ import annotations

from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal, localcontext
from enum import IntEnum

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.values.namespaces import XSD
from triplewire.jsap.check_entries import is_valid_lexical_form
from triplewire.jsap.lexical import to_lexical_form
from triplewire.jsap.terms import ForcedBinding, format_term


class _Size(IntEnum):
    BIG = 9


@pytest.mark.parametrize(
    ("value", "form", "datatype"),
    [
        (True, "true", "boolean"),
        (False, "false", "boolean"),
        (5, "5", "integer"),
        (_Size.BIG, "9", "integer"),
        (-1.5, "-1.5", "double"),
        (1e-7, "1e-07", "double"),
        (float("inf"), "INF", "double"),
        (float("-inf"), "-INF", "double"),
        (float("nan"), "NaN", "double"),
        (Decimal("1E+3"), "1000", "decimal"),
        (Decimal("0.10"), "0.10", "decimal"),
        (datetime(2024, 2, 29, 12, 0, 1), "2024-02-29T12:00:01", "dateTime"),  # noqa: DTZ001 - XSD has times without a zone
        (datetime(2024, 2, 29, 12, tzinfo=UTC), "2024-02-29T12:00:00Z", "dateTime"),
        (datetime(2024, 2, 29, tzinfo=timezone(timedelta(hours=2))), "2024-02-29T00:00:00+02:00", "dateTime"),
        (date(2024, 2, 29), "2024-02-29", "date"),
        (time(12, 30), "12:30:00", "time"),
        (timedelta(days=1, seconds=90, microseconds=5), "P1DT90.000005S", "dayTimeDuration"),
        (timedelta(seconds=-1), "-P0DT1S", "dayTimeDuration"),
    ],
)
def test_python_type_determines_the_default_datatype(value, form, datatype):
    assert to_lexical_form(value, None) == (form, XSD + datatype)
    assert is_valid_lexical_form(form, XSD + datatype)


@pytest.mark.parametrize(
    ("value", "datatype", "form"),
    [
        (5, "decimal", "5"),
        (5, "double", "5.0"),
        (5.0, "integer", "5"),
        (1e-7, "decimal", "0.0000001"),
        (0.1, "decimal", "0.1"),
        (Decimal("2.0"), "long", "2"),
        (Decimal("2.5"), "float", "2.5"),
        (datetime(2024, 2, 29, 12, tzinfo=UTC), "date", "2024-02-29"),
        (datetime(2024, 2, 29, 12, tzinfo=UTC), "dateTimeStamp", "2024-02-29T12:00:00Z"),
        (True, "string", "true"),
        (5, "string", "5"),
    ],
)
def test_python_value_is_converted_to_the_lexical_form_of_the_declared_datatype(value, datatype, form):
    assert to_lexical_form(value, XSD + datatype) == (form, XSD + datatype)


@pytest.mark.parametrize(
    ("value", "datatype"),
    [
        (True, "integer"),
        (5.5, "integer"),
        (float("nan"), "integer"),
        (float("inf"), "decimal"),
        (Decimal("NaN"), "decimal"),
        (date(2024, 1, 1), "double"),
        (Decimal("sNaN"), None),
        (Decimal("1e999999999"), None),
        (Decimal("1e999999999"), "decimal"),
        (b"bytes", None),
        (object(), None),
        ({1}, None),
    ],
)
def test_value_that_the_datatype_cannot_represent_is_rejected(value, datatype):
    with pytest.raises(ValueError, match=r"\w"):
        to_lexical_form(value, datatype and XSD + datatype)


@given(
    st.integers()
    | st.floats()
    | st.booleans()
    | st.decimals(allow_nan=False, allow_infinity=False, places=6)
    | st.dates()
    | st.datetimes(timezones=st.just(UTC))
)
def test_oxigraph_accepts_every_generated_lexical_form(value):
    form, datatype = to_lexical_form(value, None)
    # Oxigraph computes with integers of 64 bits. Larger ones are often identifiers, so they stay exact.
    if not (datatype == XSD + "integer" and abs(value) >= 2**63):
        assert is_valid_lexical_form(form, datatype)


@pytest.mark.parametrize(
    ("text", "declared", "form", "datatype"),
    [
        ("0.0008333333333333334", None, "0.0008333333333333334", "double"),
        ("5.551115123125783e-17", None, "5.551115123125783e-17", "double"),
        ("3.4028235e38", None, "3.4028235e+38", "double"),
        ("0.3333333333333333333333333333", None, "0.3333333333333333333333333333", "decimal"),
        ("0.50000000000000000000000", None, "0.50000000000000000000000", "decimal"),
        ("0.0008333333333333334", "decimal", "0.0008333333333333334", "decimal"),
        ("-5.551115123125783e-17", "decimal", "-0.00000000000000005551115123125783", "decimal"),
        ("3.4028235e38", "decimal", "340282350000000000000000000000000000000", "decimal"),
    ],
)
def test_long_decimal_keeps_its_digits(text, declared, form, datatype):
    """The application's decimal context has no influence."""
    with localcontext(prec=3):
        assert to_lexical_form(Decimal(text), declared and XSD + declared) == (form, XSD + datatype)


@pytest.mark.parametrize("text", ["1e-999999999", "1e999999999"])
def test_decimal_that_would_fill_the_memory_is_refused(text):
    with pytest.raises(ValueError, match="decimal"):
        to_lexical_form(Decimal(text), None)


@given(
    st.builds("{}e{}".format, st.integers(-(10**45), 10**45), st.integers(-60, 30)).map(Decimal)
    | st.sampled_from([Decimal(f"{2**127 + offset}e-18") for offset in (-1, 0, 1)])
)
def test_the_store_can_compute_with_every_decimal(value):
    """The decimal may be given as a Decimal, a float or a string."""
    natural, declared = ForcedBinding(), ForcedBinding(datatype=XSD + "decimal")
    cases = [(value, natural), (value, declared), (float(value), declared), (f"{value:f}", declared)]
    for given_value, binding in cases:
        query = f"SELECT (SUM(?v) AS ?sum) {{ VALUES ?v {{ {format_term(given_value, binding, {})} }} }}"
        translation = translate_query_for_oxigraph(query, Prologue.get_cached()).build_text()
        ((total,),) = list(run_translated_query(OxigraphStore(), translation))
        assert float(total.value) == pytest.approx(float(value), rel=1e-15, abs=1e-18)
