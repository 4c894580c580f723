"""Builds the texts of RDF terms as `plan.py` specifies them: escapes, percent-encoding and canonical numbers."""

from __future__ import annotations

import math
import re
from contextlib import suppress
from decimal import ROUND_HALF_UP, Context, Decimal
from functools import lru_cache
from typing import Self
from urllib.parse import quote

from triplewire.broker.values.ids import PADDING
from triplewire.broker.values.iri_encoding import encode_iri_component
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.reading_values import is_failed_number
from triplewire.broker.values.scales import Scale
from triplewire.broker.values.xsd import FLOAT_DATATYPES
from triplewire.clients.historic.geometries import convert_to_wkt
from triplewire.clients.historic.plan import (
    HUGE_EXPONENT_PATTERN,
    MAX_PRODUCT_DIGITS,
    GeometryFormat,
    MixedFormat,
    NumberFormat,
    PercentEncoding,
    RowRejectionReason,
    StateFormat,
)

SPACE = " \t\r\n"
_ESCAPED_CHARACTER_REGEX = re.compile(r'[\x00-\x1f"\\\x7f\ufffe\uffff]')
_SPARK_DECIMAL_CONTEXT = Context(prec=38)
_ECHARS = {
    "\b": "\\b",
    "\t": "\\t",
    "\n": "\\n",
    "\f": "\\f",
    "\r": "\\r",
    '"': '\\"',
    "\\": "\\\\",
}


class RowRejected(Exception):
    """Error raised when a row generates no quads; its argument is the reason."""


class TypedText(str):
    """The canonical text of a time, a date, a decimal or bytes from a typed column. No format applies to it."""

    __slots__ = ("datatype",)
    datatype: str

    def __new__(cls, text: str, datatype: str) -> Self:
        """Create the text with the IRI of its datatype."""
        typed_text = super().__new__(cls, text)
        typed_text.datatype = datatype
        return typed_text


def escape_literal(text: str) -> str:
    """Escape a literal's text for canonical N-Quads."""
    return _ESCAPED_CHARACTER_REGEX.sub(lambda match: _ECHARS.get(match[0]) or f"\\u{ord(match[0]):04X}", text)


@lru_cache(maxsize=4096)
def encode_template_value(text: str, encoding: PercentEncoding) -> str:
    """Percent-encode a value for use in an IRI template."""
    if encoding is PercentEncoding.NONE:
        return text
    if encoding is PercentEncoding.URI:
        return quote(text, safe="")
    return encode_iri_component(text)


def format_double(value: float) -> str:
    """Format a number as a canonical xsd:double, such as `2.05E1` (XSD 1.1 part 2)."""
    if math.isnan(value) or math.isinf(value):
        return "NaN" if math.isnan(value) else "INF" if value > 0 else "-INF"
    sign, digits, exponent = Decimal(repr(value)).as_tuple()
    assert isinstance(exponent, int)
    text = "".join(map(str, digits)).lstrip("0")
    if not text:
        return "-0.0E0" if sign else "0.0E0"
    power = len(text) - 1 + exponent
    text = text.rstrip("0")
    return f"{'-' if sign else ''}{text[0]}.{text[1:] or '0'}E{power}"


def format_natural_value(value: object) -> tuple[str, str | None]:
    """Return a value's text and datatype under RML's natural mapping. The datatype of a string is None."""
    if isinstance(value, bool):
        return ("true" if value else "false"), f"{XSD}boolean"
    if isinstance(value, int):
        return str(value), f"{XSD}integer"
    if isinstance(value, float):
        return format_double(float(value)), f"{XSD}double"
    if isinstance(value, str):
        return str(value), value.datatype if isinstance(value, TypedText) else None
    raise RowRejected(RowRejectionReason.NOT_A_VALUE)


def parse_geometry(value: object, geometry_format: GeometryFormat) -> str:
    """Parse a value as a position or a shape, and return its WKT."""
    wkt = convert_to_wkt(value, geometry_format.first_axis)
    if wkt is None:
        raise RowRejected(RowRejectionReason.BAD_GEOMETRY)
    return wkt


def parse_number(value: object, number_format: NumberFormat, datatype: str | None) -> tuple[str, str]:
    """Parse a value as a number, and return its canonical form and datatype."""
    if isinstance(value, bool):
        raise RowRejected(RowRejectionReason.BAD_NUMBER)
    scale = number_format.scale
    if isinstance(value, int | float) and scale is None:
        return _convert_native_number(value, datatype)
    if not isinstance(value, str | int | float):
        raise RowRejected(RowRejectionReason.NOT_A_VALUE)
    if isinstance(value, TypedText):
        number_format = NumberFormat()
    if isinstance(value, str):
        value = value.strip(SPACE).removesuffix(number_format.suffix).replace("\u2212", "-")
    text = _normalize_separators(value.strip(SPACE), number_format) if isinstance(value, str) else repr(value)
    if scale is not None and re.fullmatch(r"[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]+)?", text):
        text = _apply_scale(text, scale, datatype)
    kind = datatype or f"{XSD}{_infer_number_type(text)}"
    if kind in FLOAT_DATATYPES:
        return _parse_double(text), kind
    if kind == f"{XSD}decimal":
        return _parse_decimal(text, r"[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)"), kind
    return _parse_decimal(text, r"[+-]?[0-9]+(\.0*)?"), kind


def parse_mixed_value(value: object, mixed_format: MixedFormat) -> tuple[str, str | None]:
    """Parse a value as a number, a boolean or a string, and return its canonical form and datatype."""
    with suppress(RowRejected):
        return parse_number(value, mixed_format, f"{XSD}double")
    text = format_natural_value(value)[0].strip(PADDING)
    if is_failed_number(text.removesuffix(mixed_format.suffix).strip(PADDING)):
        raise RowRejected(RowRejectionReason.BAD_NUMBER)
    if text.lower() in ("true", "false"):
        return text.lower(), f"{XSD}boolean"
    return text, None


def parse_state(value: object, state_format: StateFormat) -> tuple[str, str | None]:
    """Translate a state, and return the canonical form and the datatype of its boolean."""
    if not isinstance(value, str | int | float):
        raise RowRejected(RowRejectionReason.NOT_A_VALUE)
    state = state_format.states.translate(value.strip(PADDING) if isinstance(value, str) else value)
    if state is None:
        raise RowRejected(RowRejectionReason.UNKNOWN_STATE)
    return format_natural_value(state)


def _apply_scale(text: str, scale: Scale, datatype: str | None) -> str:
    if re.search(HUGE_EXPONENT_PATTERN, text):
        raise RowRejected(RowRejectionReason.BAD_NUMBER)
    try:
        number = Decimal(text)
        if scale.is_rounded and abs(number * scale.multiplier) >= 10**MAX_PRODUCT_DIGITS:
            raise RowRejected(RowRejectionReason.BAD_NUMBER)
        result = scale.apply(number)
        if datatype not in FLOAT_DATATYPES:
            result = _round_to_places(result, Decimal("1e-18" if datatype == f"{XSD}decimal" else "1e-9"))
    except ArithmeticError:
        raise RowRejected(RowRejectionReason.BAD_NUMBER) from None
    return f"{result:f}"


def _convert_native_number(value: float, datatype: str | None) -> tuple[str, str]:
    kind = datatype or (f"{XSD}integer" if isinstance(value, int) else f"{XSD}double")
    if kind in FLOAT_DATATYPES:
        try:
            return format_double(float(value)), kind
        except OverflowError:
            raise RowRejected(RowRejectionReason.BAD_NUMBER) from None
    if not math.isfinite(value):
        raise RowRejected(RowRejectionReason.BAD_NUMBER)
    exact = Decimal(value) if isinstance(value, int) else Decimal(repr(value))
    if kind == f"{XSD}decimal":
        places = Decimal(1).scaleb(-18)
        try:
            rounded = exact if exact == exact.to_integral_value() else _round_to_places(exact, places)
        except ArithmeticError:
            raise RowRejected(RowRejectionReason.BAD_NUMBER) from None
        return canonicalize_decimal(f"{rounded:f}"), kind
    if exact != exact.to_integral_value():
        raise RowRejected(RowRejectionReason.BAD_NUMBER)
    return canonicalize_decimal(f"{exact:f}"), kind


def _round_to_places(exact: Decimal, places: Decimal) -> Decimal:
    return exact.quantize(places, ROUND_HALF_UP, _SPARK_DECIMAL_CONTEXT)


def _normalize_separators(text: str, number_format: NumberFormat) -> str:
    """Rewrite a number with a decimal point and without digit group separators."""
    sign, rest = (text[0], text[1:]) if text[:1] in ("+", "-") else ("", text)
    whole, point, fraction = rest.partition(number_format.decimal_separator)
    if number_format.decimal_separator != "." and "." in rest and number_format.thousands_separator != ".":
        raise RowRejected(RowRejectionReason.BAD_NUMBER)
    if number_format.thousands_separator and number_format.thousands_separator in rest:
        groups = whole.split(number_format.thousands_separator)
        # A group separator after the point, or a group of the wrong size, is an error: 1,5 is not 15.
        exponent = re.fullmatch(r"([0-9]{3})([eE][+-]?[0-9]+)", groups[-1]) if not point else None
        if exponent is not None:
            groups[-1] = exponent[1]
        is_grouped = re.fullmatch("[0-9]{1,3}", groups[0]) and all(
            re.fullmatch("[0-9]{3}", group) for group in groups[1:]
        )
        if not is_grouped:
            raise RowRejected(RowRejectionReason.BAD_NUMBER)
        whole = "".join(groups) + (exponent[2] if exponent is not None else "")
    return f"{sign}{whole}{'.' if point else ''}{fraction}"


def _infer_number_type(text: str) -> str:
    if re.fullmatch("[+-]?[0-9]+", text):
        return "integer"
    return "decimal" if re.fullmatch(r"[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)", text) else "double"


def _parse_double(text: str) -> str:
    if text in ("INF", "+INF", "-INF", "NaN"):
        return text.removeprefix("+")
    if not re.fullmatch(r"[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]+)?", text):
        raise RowRejected(RowRejectionReason.BAD_NUMBER)
    value = float(text)
    if math.isinf(value):
        raise RowRejected(RowRejectionReason.BAD_NUMBER)
    return format_double(value)


def _parse_decimal(text: str, pattern: str) -> str:
    if not re.fullmatch(pattern, text):
        raise RowRejected(RowRejectionReason.BAD_NUMBER)
    return canonicalize_decimal(text)


def canonicalize_decimal(text: str) -> str:
    """Return a decimal number without a plus sign and without needless zeros."""
    sign = "-" if text.startswith("-") else ""
    whole, _, fraction = text.lstrip("+-").partition(".")
    whole, fraction = whole.lstrip("0") or "0", fraction.rstrip("0")
    if whole == "0" and not fraction:
        return "0"
    return f"{sign}{whole}{'.' if fraction else ''}{fraction}"
