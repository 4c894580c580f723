"""Spark SQL expressions that parse numbers and write the canonical forms of their datatypes (XSD 1.1 part 2, E.1).

The expressions work on digit strings and not on binary numbers, so a number may have any length.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from decimal import Context, Decimal
from typing import Final

from pyspark.sql import Column
from pyspark.sql import functions as F

from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.scales import MAX_ADDEND_DIGITS, MAX_MULTIPLIER_DIGITS, SCALED_PLACES, Scale
from triplewire.broker.values.xsd import FLOAT_DATATYPES
from triplewire.clients.historic.plan import HUGE_EXPONENT_PATTERN, MAX_PRODUCT_DIGITS, NumberFormat

XSD_DECIMAL: Final = f"{XSD}decimal"
_INTEGER_PATTERN: Final = r"^[+-]?[0-9]+(?:\.0*)?\z"
_DECIMAL_PATTERN: Final = r"^[+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)\z"
_DOUBLE_PATTERN: Final = r"^[+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?\z"
XML_WHITESPACE: Final = " \t\r\n"
_MAX_DOUBLE: Final = 1.7976931348623157e308
_MIN_NORMAL_DOUBLE: Final = 2.2250738585072014e-308  # Smaller doubles have fewer significant digits.
_EXACT_DOUBLE_DIGITS: Final = 15  # This many digits survive a conversion to a double and back.
_FEW_DIGITS_DECIMAL_PATTERN: Final = r"^-?[0-9]{1,15}(?:\.[0-9]*)?\z"


def normalize_number_text(text: Column, number_format: NumberFormat) -> Column:
    """Trim a number, remove its grouping separators, and use a decimal point. Misplaced separators give null."""
    if number_format.suffix:
        text = F.regexp_replace(text, rf"{re.escape(number_format.suffix)}\s*\z", "")
    text = F.btrim(F.replace(text, F.lit("\u2212"), F.lit("-")), F.lit(XML_WHITESPACE))
    is_invalid: Column | None = None
    if number_format.thousands_separator:
        group = re.escape(number_format.thousands_separator)
        point = re.escape(number_format.decimal_separator)
        grouped_pattern = rf"^[+-]?[0-9]{{1,3}}(?:{group}[0-9]{{3}})+(?:{point}[0-9]*)?(?:[eE][+-]?[0-9]+)?\z"
        is_invalid = text.contains(number_format.thousands_separator) & ~text.rlike(grouped_pattern)
    if number_format.decimal_separator != ".":
        has_stray_point = text.contains(".") if number_format.thousands_separator != "." else F.lit(False)
        is_invalid = has_stray_point if is_invalid is None else is_invalid | has_stray_point
    normalized = (
        F.replace(text, F.lit(number_format.thousands_separator), F.lit(""))
        if number_format.thousands_separator
        else text
    )
    if number_format.decimal_separator != ".":
        normalized = F.replace(normalized, F.lit(number_format.decimal_separator), F.lit("."))
    return normalized if is_invalid is None else F.when(~is_invalid, normalized)


def apply_scale(text: Column, scale: Scale, datatype: str | None) -> Column:
    """Convert the text of a number in decimal arithmetic, like `Scale.apply`. Non-numeric texts stay unchanged.

    A number that is too large gives null.
    """
    result = _multiply(text, scale.multiplier)
    if scale.is_rounded:
        # Ten fractional digits decide the rounding, and an eleventh stands for all others.
        shortened = F.regexp_replace(result, r"(?<=\.[0-9]{10})0*[1-9][0-9]*", "1")
        addend = F.lit(Decimal(scale.addend)).cast(f"decimal({MAX_ADDEND_DIGITS},0)")
        total = shortened.try_cast(f"decimal({MAX_PRODUCT_DIGITS + 11},11)") + addend
        # Spark would round the quotient to eleven digits first, unless the division has no remainder.
        remainder = total % F.lit(Decimal(scale.divisor).scaleb(-11))
        divisor = F.lit(Decimal(scale.divisor)).cast(f"decimal({MAX_MULTIPLIER_DIGITS},0)")
        result = F.round((total - remainder) / divisor, SCALED_PLACES).cast("string")
    if datatype not in FLOAT_DATATYPES:
        result = result.try_cast("decimal(38,18)" if datatype == XSD_DECIMAL else "decimal(38,9)").cast("string")
    result_text = F.regexp_replace(result, r"(\.[0-9]*[1-9])0+\z|\.0*\z|^-(?=[0.]*\z)", "$1")
    return F.when(text.rlike(_DOUBLE_PATTERN), result_text).otherwise(text)


def _multiply(text: Column, multiplier: Decimal) -> Column:
    """Return the text of a product. Digits and exponents are multiplied apart, because a decimal has only 38 digits."""
    is_negative, factor_digits, factor_exponent = Context(prec=19).normalize(multiplier).as_tuple()
    max_digits = 38 - len(factor_digits)
    digits = F.ltrim(F.regexp_replace(text, r"\.|[eE].*", ""), F.lit("+-0"))
    kept_digits = F.concat(F.lit("0"), F.substring(digits, 1, max_digits)).try_cast(f"decimal({max_digits},0)")
    product = (kept_digits * F.lit(Decimal((0, factor_digits, 0)))).cast("string")
    exponent = (
        F.coalesce(F.regexp_extract(text, "[eE](.*)", 1).try_cast("int"), F.lit(0))
        - F.length(F.regexp_extract(text, r"\.([0-9]*)", 1))
        + F.greatest(F.length(digits) - max_digits, F.lit(0))
        + factor_exponent
    )
    padded = F.concat(F.repeat(F.lit("0"), 1 - exponent), product, F.repeat(F.lit("0"), exponent))
    unsigned = F.reverse(F.overlay(F.reverse(padded), F.lit("."), F.greatest(1 - exponent, F.lit(1)), 0))
    sign = F.when(text.startswith("-") != bool(is_negative), "-").otherwise("")
    result = F.when(~text.rlike(HUGE_EXPONENT_PATTERN), F.concat(sign, unsigned))
    if len(f"{multiplier:f}") > 13:
        return result
    # Nearly all measurements fit a decimal, and so take a fast path.
    short_product = (text.try_cast("decimal(24,9)") * F.lit(multiplier)).cast("string")
    return F.when(text.rlike(r"^-?[0-9]{1,15}(?:\.[0-9]{0,9})?\z"), short_product).otherwise(result)


def infer_number_datatype(text: Column, as_double: Column) -> Column:
    """Return the IRI of the first of xsd:integer, xsd:decimal and xsd:double that fits a normalized number, or null."""
    return (
        F.when(text.rlike(r"^[+-]?[0-9]+\z"), F.lit(f"{XSD}integer"))
        .when(text.rlike(_DECIMAL_PATTERN), F.lit(XSD_DECIMAL))
        .when(as_double.isNotNull(), F.lit(f"{XSD}double"))
    )


def canonical_integer(text: Column) -> Column:
    """Return the canonical xsd:integer form of a text, such as `-7` for `-007.0`, or null."""
    integer_part = F.substring_index(text, ".", 1)
    return F.when(text.rlike(r"^-?[1-9][0-9]*\z"), text).when(
        text.rlike(_INTEGER_PATTERN),
        _restore_sign(integer_part, _strip_leading_zeros(_strip_sign(integer_part))),
    )


def canonical_decimal(text: Column) -> Column:
    """Return the canonical xsd:decimal form of a text, such as `20.5` for `020.50` and `20` for `20.0`, or null."""
    digits = _strip_sign(text)
    fraction = F.rtrim(F.when(digits.contains("."), F.substring_index(digits, ".", -1)).otherwise(""), F.lit("0"))
    integer_part = _strip_leading_zeros(F.substring_index(digits, ".", 1))
    unsigned_form = F.concat(integer_part, F.when(fraction == "", "").otherwise(F.concat(F.lit("."), fraction)))
    return F.when(text.rlike(r"^-?[1-9][0-9]*(?:\.[0-9]*[1-9])?\z"), text).when(
        text.rlike(_DECIMAL_PATTERN), _restore_sign(text, unsigned_form)
    )


def canonical_double(text: Column, store_column: Callable[[str, Column], Column]) -> Column:
    """Return the canonical xsd:double form of a text, such as `2.05E1` for `20.50`.

    INF and NaN stay; an overflow gives null.

    A text with few digits keeps its digits. Otherwise the result has the fewest digits that identify the
    double, which Java before version 19 does not always print (JDK-4511638). Nearly all measurements are
    short and have no exponent, and take a fast path with few operations. `store_column` stores a reused
    expression as a column with a name.
    """
    short_digits = store_column("short", _read_short_digits(text))
    return _format_double(text, short_digits, store_column("long", _shorten_long_double(text)))


def _is_short_decimal(text: Column) -> Column:
    return (F.length(text) <= _EXACT_DOUBLE_DIGITS + 1) & text.rlike(_FEW_DIGITS_DECIMAL_PATTERN)


def _read_short_digits(text: Column) -> Column:
    """Return the digits of a short decimal without leading zeros, or null. Casts are faster than Spark's trimming."""
    return F.when(
        _is_short_decimal(text), F.abs(F.replace(text, F.lit("."), F.lit("")).try_cast("bigint")).cast("string")
    )


def _shorten_long_double(text: Column) -> Column:
    return F.when(~_is_short_decimal(text), _shortest_round_trip_text(text))


def _format_double(text: Column, short_digits: Column, digits: Column) -> Column:
    """Return the canonical form of `text`, given the results of `_read_short_digits` and `_shorten_long_double`."""
    sign = F.when(text.startswith("-"), "-").otherwise("")
    special = F.when(text.isin("INF", "-INF", "NaN"), text).when(text == "+INF", "INF")
    general_form = F.when(digits.isNotNull(), F.concat(sign, _to_scientific_notation(digits))).otherwise(special)
    return F.when(short_digits.isNotNull(), _format_short_decimal(text, sign, short_digits)).otherwise(general_form)


def _format_short_decimal(text: Column, sign: Column, digits: Column) -> Column:
    places = F.when(text.contains("."), F.octet_length(text) - F.instr(text, ".")).otherwise(0)
    exponent = F.when(digits == "0", 0).otherwise(F.octet_length(digits) - 1 - places)
    fraction = F.substring(digits, 2, _EXACT_DOUBLE_DIGITS)
    trimmed_fraction = F.when(fraction.try_cast("bigint") > 0, F.rtrim(fraction, F.lit("0"))).otherwise("0")
    fraction = F.when(digits.endswith("0") | (F.octet_length(digits) == 1), trimmed_fraction).otherwise(fraction)
    return F.concat(sign, F.substring(digits, 1, 1), F.lit("."), fraction, F.lit("E"), exponent.cast("string"))


def _shortest_round_trip_text(text: Column) -> Column:
    """Return the shortest unsigned text for a double, or null if the text is not a number or overflows."""
    value = F.abs(F.when(text.rlike(_DOUBLE_PATTERN), text).try_cast("double"))
    digit_count = F.length(_significant_digits(_extract_mantissa(_strip_sign(text))))
    shortest = F.when((digit_count <= _EXACT_DOUBLE_DIGITS) & (value > _MIN_NORMAL_DOUBLE), _strip_sign(text))
    for count in (1, _EXACT_DOUBLE_DIGITS, _EXACT_DOUBLE_DIGITS + 1, _EXACT_DOUBLE_DIGITS + 2):
        candidate = F.printf(F.lit(f"%.{count - 1}e"), value)
        shortest = shortest.when(candidate.try_cast("double") == value, candidate)
    return F.when(value <= _MAX_DOUBLE, shortest.otherwise(value.cast("string")))


def canonical_double_in_spark_lambda(text: Column) -> Column:
    """Return the canonical xsd:double form of a text, inside a Spark lambda, where no columns can be stored."""
    return _bind(
        text,
        lambda bound: _bind(
            _shorten_long_double(bound), lambda digits: _format_double(bound, _read_short_digits(bound), digits)
        ),
    )


def _bind(value: Column, build: Callable[[Column], Column]) -> Column:
    """Pass `value` to `build` as a lambda variable.

    Otherwise Spark copies its expression at each use, and the plan explodes.
    """
    return F.get(F.transform(F.array(value), build), F.lit(0))


def _to_scientific_notation(text: Column) -> Column:
    """Convert an unsigned number, with or without an exponent, to scientific notation."""
    exponent = F.when(
        _uppercase_exponent_letter(text).contains("E"),
        F.substring_index(_uppercase_exponent_letter(text), "E", -1),
    ).otherwise("0")
    return _format_scientific(_extract_mantissa(text), exponent.try_cast("int"))


def _format_scientific(mantissa: Column, power: Column) -> Column:
    """Format `mantissa` times ten to the `power` in scientific notation, such as `2.5E2` for `0250.0`."""
    digits = F.replace(mantissa, F.lit("."), F.lit(""))
    without_leading_zeros = F.ltrim(digits, F.lit("0"))
    significant = F.rtrim(without_leading_zeros, F.lit("0"))
    fraction = F.substring(significant, 2, 800)
    exponent = (
        F.length(F.substring_index(mantissa, ".", 1)) - 1 - F.length(digits) + F.length(without_leading_zeros) + power
    )
    scientific = F.concat(
        F.substring(significant, 1, 1),
        F.lit("."),
        F.when(fraction == "", "0").otherwise(fraction),
        F.lit("E"),
        exponent.cast("string"),
    )
    return F.when(significant == "", "0.0E0").otherwise(scientific)


def _extract_mantissa(text: Column) -> Column:
    return F.substring_index(_uppercase_exponent_letter(text), "E", 1)


def _uppercase_exponent_letter(text: Column) -> Column:
    """Replace `e` by `E`. Spark's `upper` is avoided because it takes seconds to load its Unicode tables."""
    return F.replace(text, F.lit("e"), F.lit("E"))


def _significant_digits(mantissa: Column) -> Column:
    return F.btrim(F.replace(mantissa, F.lit("."), F.lit("")), F.lit("0"))


def _strip_sign(text: Column) -> Column:
    return F.ltrim(text, F.lit("+-"))


def _strip_leading_zeros(digits: Column) -> Column:
    """Remove leading zeros, but keep one zero if no other digit remains."""
    stripped = F.ltrim(digits, F.lit("0"))
    return F.when(stripped == "", "0").otherwise(stripped)


def _restore_sign(text: Column, unsigned_form: Column) -> Column:
    return F.when(text.startswith("-") & (unsigned_form != "0"), F.concat(F.lit("-"), unsigned_form)).otherwise(
        unsigned_form
    )
