"""Converts the value of a cell to its lexical form. A cell is a string, a JSON value, or a typed Parquet or ORC value."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from functools import reduce
from operator import or_
from typing import Final

from pyspark.sql import Column
from pyspark.sql import functions as F  # noqa: N812
from pyspark.sql import types as T  # noqa: N812

from triplewire.broker.namespaces import XSD
from triplewire.clients.historic.plan import NumberFormat, RejectionReason, TimeFormat, ValueFormat

from .number_parsing import (
    FLOAT_DATATYPES,
    XSD_DECIMAL,
    canonical_decimal,
    canonical_double,
    canonical_double_in_lambda,
    canonical_integer,
    infer_number_datatype,
    multiply_exactly,
    normalize_number_text,
)
from .timestamps import StoreColumn, format_native_timestamp, normalize_time_text, parse_timestamp

RejectionFlag = tuple[RejectionReason, Column]
_INTEGER_TYPES: Final = (T.ByteType, T.ShortType, T.IntegerType, T.LongType)
_FLOAT_TYPES: Final = (T.FloatType, T.DoubleType)
_XSD_DATE_TIME: Final = f"{XSD}dateTime"
# Spark stores JSON integers beyond 64 bits as decimals. A decimal with fewer digits was written with a point.
_BIG_INTEGER_TYPE: Final = r"^DECIMAL\((?:19|2[0-9]|3[0-8]),0\)"


@dataclass(frozen=True, slots=True)
class LexicalValue:
    """Spark columns for the lexical form of a value.

    Attributes:
        text: The lexical form.
        datatype: The value's natural datatype, if any: an IRI, or a column of IRIs and nulls.
        flags: Conditions under which the value rejects its row.
        constant_prefix: Text that the lexical form starts with in every row.
    """

    text: Column
    datatype: str | Column | None = None
    flags: tuple[RejectionFlag, ...] = ()
    constant_prefix: str = ""


def inline_column(step: int, name: str, column: Column) -> Column:  # noqa: ARG001 - signature of `StoreColumn`
    """Return `column` unchanged. This is the `StoreColumn` for Spark lambdas, which cannot create named columns."""
    return column


@dataclass(frozen=True, slots=True)
class CellReader:
    """Converts cells to lexical forms for a term of `datatype`. See `parse_timestamp` for `is_second_hour`."""

    datatype: str | None
    is_second_hour: Column | None
    store_column: StoreColumn = inline_column

    def read(self, value: Column, type_: T.DataType, value_format: ValueFormat | None) -> LexicalValue:
        """Convert a value of the Spark type `type_`. A null stays null and does not reject the row."""
        if isinstance(type_, T.VariantType):
            return self._read_json(value, value_format)
        if isinstance(type_, T.TimestampType | T.TimestampNTZType | T.DateType) and isinstance(
            value_format, TimeFormat
        ):
            has_zone = isinstance(type_, T.TimestampType)
            canonical = format_native_timestamp(
                value, has_zone=has_zone, zone=value_format.zone, is_second_hour=self.is_second_hour
            )
            return LexicalValue(
                canonical,
                self.datatype or _XSD_DATE_TIME,
                (_flag_failed_conversion(RejectionReason.IMPOSSIBLE_TIME, value, canonical),),
            )
        if value_format is None and not isinstance(type_, _FLOAT_TYPES):
            return _apply_natural_mapping(value, type_)
        text, is_native_number, flags = _read_raw_text(value, type_)
        text = self.store_column(1, "raw", text)
        if value_format is None:
            return LexicalValue(self._format_double(text, "raw"), f"{XSD}double")
        if isinstance(value_format, TimeFormat):
            return self._read_timestamp(text, is_native_number, value_format, flags)
        return self._read_number(text, is_native_number, value_format, flags)

    def _read_json(self, value: Column, value_format: ValueFormat | None) -> LexicalValue:
        """Convert a JSON value by RML's natural mapping, or parse its string or number with `value_format`."""
        json_type = self.store_column(1, "type", F.schema_of_variant(value))
        text = self.store_column(1, "raw", F.try_variant_get(value, "$", "string"))
        is_composite = F.coalesce(json_type.rlike("^(?:OBJECT|ARRAY)"), F.lit(False))
        flags = ((RejectionReason.NOT_A_VALUE, is_composite),)
        is_integer = json_type.isin("BIGINT", "INT", "SMALLINT", "TINYINT") | json_type.rlike(
            _BIG_INTEGER_TYPE
        )
        is_number = is_integer | json_type.rlike("^(?:DECIMAL|DOUBLE|FLOAT)")
        is_double = is_number & ~is_integer
        if isinstance(value_format, TimeFormat):
            return self._read_timestamp(F.when(~is_composite, text), is_number, value_format, flags)
        is_native_number = F.when(is_integer, f"{XSD}integer").when(is_double, f"{XSD}double")
        if isinstance(value_format, NumberFormat):
            number = self._read_number(F.when(~is_composite, text), is_number, value_format, flags)
            if self.datatype is not None:
                return number
            canonical = F.when(is_double, self._format_double(text, "raw")).otherwise(number.text)
            return LexicalValue(canonical, F.coalesce(is_native_number, F.lit(number.datatype)), number.flags)
        canonical = F.when(is_double, self._format_double(text, "raw")).when(~is_composite, text)
        return LexicalValue(canonical, is_native_number.when(json_type == "BOOLEAN", f"{XSD}boolean"), flags)

    def _read_number(
        self,
        text: Column,
        is_native_number: bool | Column,
        value_format: NumberFormat,
        flags: tuple[RejectionFlag, ...],
    ) -> LexicalValue:
        """Parse a number. `is_native_number` means that the source stored a number, so no separators have to be handled."""
        is_double = self.datatype in FLOAT_DATATYPES
        normalized = text if is_native_number is True else normalize_number_text(text, value_format)
        if isinstance(is_native_number, Column):
            normalized = F.when(is_native_number, text).otherwise(normalized)
        if is_native_number is not False and not is_double:
            normalized = F.when(
                F.lit(is_native_number) & text.rlike("[Ee.]"), _expand_exponent(text)
            ).otherwise(normalized)
        if value_format.factor:
            normalized = multiply_exactly(normalized, value_format.factor)
        normalized = self.store_column(2, f"spelled {value_format} {is_double}", normalized)
        if is_double or self.datatype is None:
            canonical = self._format_double(
                normalized, f"{value_format}{is_native_number is False}{is_double}"
            )
        else:
            canonical = (
                canonical_decimal(normalized)
                if self.datatype == XSD_DECIMAL
                else canonical_integer(normalized)
            )
        datatype: str | Column | None = self.datatype
        if datatype is None:
            datatype = infer_number_datatype(normalized, canonical)
            canonical = F.when(datatype == f"{XSD}double", canonical).otherwise(canonical_decimal(normalized))
        return LexicalValue(
            canonical,
            datatype,
            (*flags, _flag_failed_conversion(RejectionReason.BAD_NUMBER, text, canonical)),
        )

    def _read_timestamp(
        self,
        text: Column,
        is_native_number: bool | Column,
        value_format: TimeFormat,
        flags: tuple[RejectionFlag, ...],
    ) -> LexicalValue:
        if is_native_number is not False:
            without_exponent = F.regexp_replace(_expand_exponent(text), r"\.?0+\z", "")
            text = F.when(F.lit(is_native_number) & text.rlike(r"[Ee.]"), without_exponent).otherwise(text)
        text = self.store_column(
            2, f"moment {bool(value_format.formats)}", normalize_time_text(text, value_format)
        )
        canonical = parse_timestamp(text, value_format, self.store_column, self.is_second_hour)
        return LexicalValue(
            canonical,
            self.datatype or _XSD_DATE_TIME,
            (*flags, _flag_failed_conversion(RejectionReason.IMPOSSIBLE_TIME, text, canonical)),
        )

    def _format_double(self, text: Column, name: str) -> Column:
        if self.store_column is inline_column:
            return canonical_double_in_lambda(text)
        return canonical_double(text, lambda digits: self.store_column(3, f"double of {name}", digits))


def _apply_natural_mapping(value: Column, type_: T.DataType) -> LexicalValue:
    """Convert a typed value by R2RML's natural mapping (section 10.2)."""
    if isinstance(type_, _INTEGER_TYPES):
        return LexicalValue(value.cast("string"), f"{XSD}integer")
    if isinstance(type_, T.DecimalType):
        return LexicalValue(canonical_decimal(value.cast("string")), f"{XSD}decimal")
    if isinstance(type_, T.BooleanType):
        return LexicalValue(value.cast("string"), f"{XSD}boolean")
    if isinstance(type_, T.DateType):
        return LexicalValue(value.cast("string"), f"{XSD}date")
    if isinstance(type_, T.TimestampType | T.TimestampNTZType):
        return LexicalValue(
            format_native_timestamp(value, has_zone=isinstance(type_, T.TimestampType), zone=""),
            _XSD_DATE_TIME,
        )
    if isinstance(type_, T.BinaryType):
        return LexicalValue(F.hex(value), f"{XSD}hexBinary")
    if isinstance(type_, T.StringType | T.CharType | T.VarcharType):
        return LexicalValue(value)
    return LexicalValue(F.lit(None).cast("string"), None, ((RejectionReason.NOT_A_VALUE, value.isNotNull()),))


def _read_raw_text(value: Column, type_: T.DataType) -> tuple[Column, bool, tuple[RejectionFlag, ...]]:
    """Return a value's raw text, whether the value is a native number, and its rejection flags."""
    if isinstance(type_, (*_INTEGER_TYPES, *_FLOAT_TYPES, T.DecimalType)):
        return F.replace(value.cast("string"), F.lit("Infinity"), F.lit("INF")), True, ()
    natural = _apply_natural_mapping(value, type_)
    return natural.text, False, natural.flags


def _expand_exponent(text: Column) -> Column:
    """Write a number such as `1.5E10` without an exponent, rounded half up to 18 fractional digits."""
    return text.try_cast("decimal(38,18)").cast("string")


def _flag_failed_conversion(reason: RejectionReason, original: Column, converted: Column) -> RejectionFlag:
    """Return a flag that is set if a conversion turned a value into null."""
    return reason, original.isNotNull() & converted.isNull()


def cell_to_string(value: Column, type_: T.DataType) -> Column:
    """Return a cell as a string that is close enough to the source text for display and comparison."""
    if isinstance(type_, T.VariantType):
        return F.try_variant_get(value, "$", "string")
    return value.cast("string")


def any_true(flags: Iterable[Column]) -> Column:
    """Return a column that is true if any of `flags` is true, and false otherwise. It is never null."""
    false = F.lit(False)
    return reduce(or_, [F.coalesce(flag, false) for flag in flags], false)
