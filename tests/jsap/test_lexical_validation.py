"""Validation of lexical forms against their XSD datatypes."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.values.namespaces import XSD
from triplewire.jsap.check_entries import is_valid_lexical_form
from triplewire.jsap.lexical import validate_lexical_form

DATATYPES = (
    "boolean",
    "decimal",
    "double",
    "dateTime",
    "date",
    "time",
    "duration",
    "dayTimeDuration",
    "gYear",
)


@pytest.mark.parametrize(
    ("datatype", "text"),
    [
        ("decimal", "21.5"),
        ("decimal", "-.5"),
        ("decimal", "123456789012345678901234567890.1"),
        ("double", "1e-7"),
        ("double", "-INF"),
        ("float", "NaN"),
        ("boolean", "1"),
        ("integer", "+5"),
        ("byte", "-128"),
        ("unsignedByte", "255"),
        ("dateTime", "2024-02-29T24:00:00"),
        ("dateTime", "-0044-03-15T12:00:00.5+14:00"),
        ("dateTimeStamp", "2026-12-24T10:00:00Z"),
        ("date", "2000-02-29Z"),
        ("time", "10:00:00"),
        ("duration", "P1Y2M3DT4H5M6.7S"),
        ("dayTimeDuration", "-PT5M"),
        ("yearMonthDuration", "P14M"),
        ("hexBinary", "0aF1"),
        ("string", " as it is "),
        ("DateTime", "in no case known"),
    ],
)
def test_valid_lexical_form_is_accepted(datatype, text):
    assert validate_lexical_form(text, XSD + datatype) == text


@pytest.mark.parametrize(
    ("datatype", "text"),
    [
        ("decimal", "21,5"),
        ("decimal", "1e3"),
        ("decimal", ""),
        ("decimal", "\u0661"),
        ("double", "inf"),
        ("boolean", "True"),
        ("int", "2147483648"),
        ("positiveInteger", "0"),
        ("unsignedLong", "-1"),
        ("unsignedLong", "9" * 5000),
        ("dateTime", "2026-02-29T10:00:00"),
        ("dateTime", "1900-02-29T10:00:00"),
        ("dateTime", "2026-12-24 10:00:00"),
        ("dateTime", "2026-12-24"),
        ("dateTimeStamp", "2026-12-24T10:00:00"),
        ("date", "24.12.2026"),
        ("time", "25:00:00"),
        ("duration", "P"),
        ("duration", "PT"),
        ("dayTimeDuration", "P1Y"),
    ],
)
def test_invalid_lexical_form_error_names_the_datatype(datatype, text):
    with pytest.raises(ValueError, match=f"is not an xsd:{datatype}"):
        validate_lexical_form(text, XSD + datatype)


def test_whitespace_around_a_lexical_form_is_stripped():
    """XSD ignores the whitespace, but the store would not."""
    assert validate_lexical_form(" 21.5\n", XSD + "decimal") == "21.5"


@given(st.sampled_from(DATATYPES), st.text("0123456789-+:.TZPYMDHSeINFtrue", max_size=25))
def test_lexical_form_that_oxigraph_accepts_is_valid(datatype, text):
    """The exception is infinity, for which Oxigraph accepts more spellings than XSD."""
    if is_valid_lexical_form(text, XSD + datatype) and "inf" not in text.lower():
        assert validate_lexical_form(text, XSD + datatype) == text
