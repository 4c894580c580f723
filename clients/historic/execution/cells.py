"""Converts the value of a cell to its lexical form.

A cell is a string, a JSON value, or a typed Parquet or ORC value.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import astuple, dataclass, replace
from functools import reduce
from operator import or_
from typing import Final

from pyspark import cloudpickle
from pyspark.sql import Column
from pyspark.sql import functions as F
from pyspark.sql import types as T

from triplewire.broker.values.ids import PADDING
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.reading_values import FAILED_NUMBER_PATTERN
from triplewire.broker.values.xsd import FLOAT_DATATYPES
from triplewire.clients.historic import geometries
from triplewire.clients.historic.geometries import convert_to_wkt
from triplewire.clients.historic.plan import (
    GeometryFormat,
    MixedFormat,
    NumberFormat,
    RowRejectionReason,
    StateFormat,
    TimeFormat,
    ValueFormat,
)

from .number_parsing import (
    XSD_DECIMAL,
    apply_scale,
    canonical_decimal,
    canonical_double,
    canonical_double_in_spark_lambda,
    canonical_integer,
    infer_number_datatype,
    normalize_number_text,
)
from .timestamps import StoreIntermediateColumn, format_native_timestamp, normalize_time_text, parse_timestamp

RowRejectionCondition = tuple[RowRejectionReason, Column]
_SPARK_INTEGER_TYPES: Final = (T.ByteType, T.ShortType, T.IntegerType, T.LongType)
_SPARK_FLOAT_TYPES: Final = (T.FloatType, T.DoubleType)
_XSD_DATE_TIME: Final = f"{XSD}dateTime"
# Spark stores JSON integers beyond 64 bits as decimals. A decimal with fewer digits was written with a point.
_BIG_INTEGER_TYPE_PATTERN: Final = r"^DECIMAL\((?:19|2[0-9]|3[0-8]),0\)"


@dataclass(frozen=True, slots=True)
class LexicalFormColumns:
    """The Spark expressions that convert a source cell to the text and datatype of an RDF literal.

    Attributes:
        text: The literal's text, which RDF calls its lexical form.
        datatype: The datatype implied by the cell's type, if any: an IRI, or a column of IRIs and nulls.
        rejection_conditions: Conditions under which the cell is invalid and its row is rejected, each with its reason.
        constant_prefix: Text that the lexical form starts with in every row.
    """

    text: Column
    datatype: str | Column | None = None
    rejection_conditions: tuple[RowRejectionCondition, ...] = ()
    constant_prefix: str = ""


def return_column_unstored(stage: int, name: str, column: Column) -> Column:  # noqa: ARG001 - signature of `StoreIntermediateColumn`
    """Return `column` unchanged instead of storing it under a name, which a Spark lambda cannot do."""
    return column


@dataclass(frozen=True, slots=True)
class CellToLexicalConverter:
    """A converter from the cells of a source table to lexical forms of RDF literals of one datatype.

    See `parse_timestamp` for times in the hour that repeats when daylight saving time ends.
    """

    target_datatype: str | None
    is_in_repeated_dst_hour: Column | None
    store_intermediate_column: StoreIntermediateColumn = return_column_unstored
    row_zone: Column | None = None

    def convert(self, value: Column, type_: T.DataType, value_format: ValueFormat | None) -> LexicalFormColumns:
        """Convert a cell of the Spark type `type_` to the lexical form of an RDF literal.

        A null stays null and does not reject the row.
        """
        if isinstance(value_format, GeometryFormat):
            return self._convert_geometry(value, type_, value_format)
        if isinstance(value_format, MixedFormat):
            return self._convert_mixed(value, type_, value_format)
        if isinstance(value_format, StateFormat):
            return self._convert_state(value, type_, value_format)
        converted = self._convert_scalar(value, type_, value_format)
        if isinstance(value_format, TimeFormat) and self.target_datatype == f"{XSD}date":
            return replace(converted, text=F.substring_index(converted.text, "T", 1))
        return converted

    def _convert_mixed(self, value: Column, type_: T.DataType, value_format: MixedFormat) -> LexicalFormColumns:
        number_format = NumberFormat(*astuple(value_format))
        number = replace(self, target_datatype=f"{XSD}double").convert(value, type_, number_format).text
        natural = self._convert_scalar(value, type_, None)
        text = F.btrim(natural.text, F.lit(PADDING))
        lowercase = F.lower(text)
        is_boolean = lowercase.isin("true", "false")
        bare_text = text
        if value_format.suffix:
            bare_text = F.btrim(F.regexp_replace(text, rf"{re.escape(value_format.suffix)}\z", ""), F.lit(PADDING))
        is_failed_number = number.isNull() & bare_text.rlike(rf"^(?:{FAILED_NUMBER_PATTERN})\z")
        return LexicalFormColumns(
            F.coalesce(number, F.when(is_boolean, lowercase), text),
            F.when(number.isNotNull(), f"{XSD}double").when(is_boolean, f"{XSD}boolean"),
            (*natural.rejection_conditions, (RowRejectionReason.BAD_NUMBER, is_failed_number)),
        )

    def _convert_state(self, value: Column, type_: T.DataType, value_format: StateFormat) -> LexicalFormColumns:
        flags = self._convert_scalar(value, type_, None).rejection_conditions
        text = F.when(~any_true(flag for _, flag in flags), F.btrim(cell_to_string(value, type_), F.lit(PADDING)))
        states = value_format.states
        boolean = F.when(text.rlike(states.on_pattern), "true").when(text.rlike(states.off_pattern), "false")
        is_unknown = _reject_if_conversion_failed(RowRejectionReason.UNKNOWN_STATE, text, boolean)
        return LexicalFormColumns(boolean, f"{XSD}boolean", (*flags, is_unknown))

    def _convert_geometry(self, value: Column, type_: T.DataType, value_format: GeometryFormat) -> LexicalFormColumns:
        """Convert a geometry in Python, because Spark SQL cannot check nested lists of coordinates."""
        is_nested = isinstance(type_, T.StructType | T.ArrayType)
        text = self.store_intermediate_column(
            1, "geometry", F.to_json(value) if is_nested else cell_to_string(value, type_)
        )
        first_axis = value_format.first_axis
        # With the code in the task, the executors need no Triplewire.
        cloudpickle.register_pickle_by_value(geometries)  # type: ignore[no-untyped-call]
        convert = F.udf(lambda cell: convert_to_wkt(cell, first_axis), T.StringType(), useArrow=False)
        wkt = self.store_intermediate_column(2, f"wkt {first_axis}", convert(text))
        return LexicalFormColumns(
            wkt, self.target_datatype, (_reject_if_conversion_failed(RowRejectionReason.BAD_GEOMETRY, text, wkt),)
        )

    def _convert_scalar(
        self, value: Column, type_: T.DataType, value_format: NumberFormat | TimeFormat | None
    ) -> LexicalFormColumns:
        if isinstance(type_, T.VariantType):
            return self._convert_json(value, value_format)
        if isinstance(type_, T.TimestampType | T.TimestampNTZType | T.DateType) and isinstance(
            value_format, TimeFormat
        ):
            has_zone = isinstance(type_, T.TimestampType)
            canonical = format_native_timestamp(
                value,
                has_zone=has_zone,
                zone=value_format.zone if self.row_zone is None else self.row_zone,
                is_second_hour=self.is_in_repeated_dst_hour,
            )
            return LexicalFormColumns(
                canonical,
                self.target_datatype or _XSD_DATE_TIME,
                (_reject_if_conversion_failed(RowRejectionReason.IMPOSSIBLE_TIME, value, canonical),),
            )
        if value_format is None and not isinstance(type_, _SPARK_FLOAT_TYPES):
            return _apply_r2rml_natural_mapping(value, type_)
        text, is_native_number, flags = _read_raw_text(value, type_)
        text = self.store_intermediate_column(1, "raw", text)
        if value_format is None:
            return LexicalFormColumns(self._format_double(text, "raw"), f"{XSD}double")
        if isinstance(value_format, TimeFormat):
            return self._convert_timestamp(text, is_native_number, value_format, flags)
        return self._convert_number(text, is_native_number, value_format, flags)

    def _convert_json(self, value: Column, value_format: ValueFormat | None) -> LexicalFormColumns:
        """Convert a JSON value to a literal's lexical form, by its JSON type or by parsing it with `value_format`.

        Without a format, this is RML's natural mapping.
        """
        json_type = self.store_intermediate_column(1, "type", F.schema_of_variant(value))
        text = self.store_intermediate_column(1, "raw", F.try_variant_get(value, "$", "string"))
        is_composite = F.coalesce(json_type.rlike("^(?:OBJECT|ARRAY)"), F.lit(False))
        flags = ((RowRejectionReason.NOT_A_VALUE, is_composite),)
        is_integer = json_type.isin("BIGINT", "INT", "SMALLINT", "TINYINT") | json_type.rlike(_BIG_INTEGER_TYPE_PATTERN)
        is_number = is_integer | json_type.rlike("^(?:DECIMAL|DOUBLE|FLOAT)")
        is_double = is_number & ~is_integer
        if isinstance(value_format, TimeFormat):
            return self._convert_timestamp(F.when(~is_composite, text), is_number, value_format, flags)
        is_native_number = F.when(is_integer, f"{XSD}integer").when(is_double, f"{XSD}double")
        if isinstance(value_format, NumberFormat):
            number = self._convert_number(F.when(~is_composite, text), is_number, value_format, flags)
            if self.target_datatype is not None:
                return number
            canonical = F.when(is_double, self._format_double(text, "raw")).otherwise(number.text)
            return LexicalFormColumns(
                canonical, F.coalesce(is_native_number, F.lit(number.datatype)), number.rejection_conditions
            )
        canonical = F.when(is_double, self._format_double(text, "raw")).when(~is_composite, text)
        return LexicalFormColumns(canonical, is_native_number.when(json_type == "BOOLEAN", f"{XSD}boolean"), flags)

    def _convert_number(
        self,
        text: Column,
        is_native_number: bool | Column,
        value_format: NumberFormat,
        flags: tuple[RowRejectionCondition, ...],
    ) -> LexicalFormColumns:
        """Parse a text as a number, and return its canonical XSD form. An invalid number rejects the row.

        `is_native_number` means that the source stored a number, which has no separators to remove.
        """
        is_double = self.target_datatype in FLOAT_DATATYPES
        normalized = text if is_native_number is True else normalize_number_text(text, value_format)
        if isinstance(is_native_number, Column):
            normalized = F.when(is_native_number, text).otherwise(normalized)
        if is_native_number is not False and not is_double and value_format.scale is None:
            normalized = F.when(
                F.lit(is_native_number) & text.rlike("[Ee.]"), _to_plain_decimal_notation(text)
            ).otherwise(normalized)
        if (scale := value_format.scale) is not None:
            normalized = apply_scale(normalized, scale, self.target_datatype)
        normalized = self.store_intermediate_column(2, f"spelled {value_format} {self.target_datatype}", normalized)
        if is_double or self.target_datatype is None:
            canonical = self._format_double(normalized, f"{value_format}{is_native_number is False}{is_double}")
        else:
            canonical = (
                canonical_decimal(normalized) if self.target_datatype == XSD_DECIMAL else canonical_integer(normalized)
            )
        # The text and the rejection both use this large expression.
        canonical = self.store_intermediate_column(4, f"number {value_format} {self.target_datatype}", canonical)
        datatype: str | Column | None = self.target_datatype
        if datatype is None:
            datatype = infer_number_datatype(normalized, canonical)
            canonical = F.when(datatype == f"{XSD}double", canonical).otherwise(canonical_decimal(normalized))
        return LexicalFormColumns(
            canonical,
            datatype,
            (*flags, _reject_if_conversion_failed(RowRejectionReason.BAD_NUMBER, text, canonical)),
        )

    def _convert_timestamp(
        self,
        text: Column,
        is_native_number: bool | Column,
        value_format: TimeFormat,
        flags: tuple[RowRejectionCondition, ...],
    ) -> LexicalFormColumns:
        if is_native_number is not False:
            without_exponent = F.regexp_replace(_to_plain_decimal_notation(text), r"\.?0+\z", "")
            text = F.when(F.lit(is_native_number) & text.rlike(r"[Ee.]"), without_exponent).otherwise(text)
        text = self.store_intermediate_column(
            2, f"moment {bool(value_format.formats)}", normalize_time_text(text, value_format)
        )
        canonical = parse_timestamp(
            text, value_format, self.store_intermediate_column, self.is_in_repeated_dst_hour, self.row_zone
        )
        return LexicalFormColumns(
            canonical,
            self.target_datatype or _XSD_DATE_TIME,
            (*flags, _reject_if_conversion_failed(RowRejectionReason.IMPOSSIBLE_TIME, text, canonical)),
        )

    def _format_double(self, text: Column, name: str) -> Column:
        if self.store_intermediate_column is return_column_unstored:
            return canonical_double_in_spark_lambda(text)
        return canonical_double(
            text, lambda kind, digits: self.store_intermediate_column(3, f"{kind} double of {name}", digits)
        )


def _apply_r2rml_natural_mapping(value: Column, type_: T.DataType) -> LexicalFormColumns:
    """Return the lexical form and XSD datatype that a value's Spark type implies (R2RML 10.2, natural mapping)."""
    if isinstance(type_, _SPARK_INTEGER_TYPES):
        return LexicalFormColumns(value.cast("string"), f"{XSD}integer")
    if isinstance(type_, T.DecimalType):
        return LexicalFormColumns(canonical_decimal(value.cast("string")), f"{XSD}decimal")
    if isinstance(type_, T.BooleanType):
        return LexicalFormColumns(value.cast("string"), f"{XSD}boolean")
    if isinstance(type_, T.DateType):
        return LexicalFormColumns(value.cast("string"), f"{XSD}date")
    if isinstance(type_, T.TimestampType | T.TimestampNTZType):
        return LexicalFormColumns(
            format_native_timestamp(value, has_zone=isinstance(type_, T.TimestampType), zone=""),
            _XSD_DATE_TIME,
        )
    if isinstance(type_, T.BinaryType):
        return LexicalFormColumns(F.hex(value), f"{XSD}hexBinary")
    if isinstance(type_, T.StringType | T.CharType | T.VarcharType):
        return LexicalFormColumns(value)
    return LexicalFormColumns(F.lit(None).cast("string"), None, ((RowRejectionReason.NOT_A_VALUE, value.isNotNull()),))


def _read_raw_text(value: Column, type_: T.DataType) -> tuple[Column, bool, tuple[RowRejectionCondition, ...]]:
    """Return a cell's unparsed text, whether its Spark type is numeric, and the conditions that reject its row."""
    if isinstance(type_, (*_SPARK_INTEGER_TYPES, *_SPARK_FLOAT_TYPES, T.DecimalType)):
        return F.replace(value.cast("string"), F.lit("Infinity"), F.lit("INF")), True, ()
    natural = _apply_r2rml_natural_mapping(value, type_)
    return natural.text, False, natural.rejection_conditions


def _to_plain_decimal_notation(text: Column) -> Column:
    """Write a number such as `1.5E10` without an exponent, rounded half up to 18 fractional digits."""
    return text.try_cast("decimal(38,18)").cast("string")


def _reject_if_conversion_failed(
    reason: RowRejectionReason, original: Column, converted: Column
) -> RowRejectionCondition:
    """Return `reason` with a condition that is true if a conversion turned a non-null value into null."""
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
