"""Reads what a reference names in a row, as Spark has it: a text, a JSON value, or a typed column of Parquet and ORC."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from functools import reduce
from operator import or_
from typing import Final

from pyspark.sql import Column
from pyspark.sql import functions as F  # noqa: N812 - the name by which all know it
from pyspark.sql import types as T  # noqa: N812 - likewise

from triplewire.clients.historic.lexical import XSD
from triplewire.clients.historic.plan import Moment, Number, Reading, Reason

from .moments import Keep, moment, moment_of, spelled
from .numbers_read import DECIMAL, DOUBLES, decimal, double, inline_double, integer, kind, multiplied, plain

Flag = tuple[Reason, Column]
_INTEGRAL: Final = (T.ByteType, T.ShortType, T.IntegerType, T.LongType)
_FLOATING: Final = (T.FloatType, T.DoubleType)
_DATE_TIME: Final = f"{XSD}dateTime"
# Whole numbers beyond 64 bits are decimals of a JSON value; with fewer digits it was written with a point.
_BIG_INTEGER: Final = r"^DECIMAL\((?:19|2[0-9]|3[0-8]),0\)"


@dataclass(frozen=True, slots=True)
class Text:
    """A value's text, its datatype where it has one of its own (an IRI, or a column of IRIs and nulls), and what breaks it."""

    text: Column
    datatype: str | Column | None = None
    broken: tuple[Flag, ...] = ()
    start: str = ""  # what the text surely begins with


def inline(step: int, name: str, column: Column) -> Column:  # noqa: ARG001 - a `Keep`
    """Within lambdas there are no columns."""
    return column


@dataclass(frozen=True, slots=True)
class Reader:
    """Reads a value as the plan says, for a term of this `datatype`; `later` is as `moment` takes it."""

    datatype: str | None
    later: Column | None
    keep: Keep = inline

    def read(self, value: Column, type_: T.DataType, reading: Reading | None) -> Text:
        """A value of this type; nulls stay null and break nothing."""
        if isinstance(type_, T.VariantType):
            return self._json(value, reading)
        if isinstance(type_, T.TimestampType | T.TimestampNTZType | T.DateType) and isinstance(
            reading, Moment
        ):
            has_zone = isinstance(type_, T.TimestampType)
            written = moment_of(value, has_zone=has_zone, zone=reading.zone, later=self.later)
            return Text(
                written, self.datatype or _DATE_TIME, (_lost(Reason.IMPOSSIBLE_TIME, value, written),)
            )
        if reading is None and not isinstance(type_, _FLOATING):
            return _natural(value, type_)
        text, own, broken = _spelled(value, type_)
        text = self.keep(1, "raw", text)
        if reading is None:
            return Text(self._double(text, "raw"), f"{XSD}double")
        if isinstance(reading, Moment):
            return self._moment(text, own, reading, broken)
        return self._number(text, own, reading, broken)

    def _json(self, value: Column, reading: Reading | None) -> Text:
        """RML's natural mapping of JSON, or a reading of its text or number."""
        told = self.keep(1, "type", F.schema_of_variant(value))
        text = self.keep(1, "raw", F.try_variant_get(value, "$", "string"))
        composite = F.coalesce(told.rlike("^(?:OBJECT|ARRAY)"), F.lit(False))
        broken = ((Reason.NOT_A_VALUE, composite),)
        is_whole = told.isin("BIGINT", "INT", "SMALLINT", "TINYINT") | told.rlike(_BIG_INTEGER)
        is_number = is_whole | told.rlike("^(?:DECIMAL|DOUBLE|FLOAT)")
        is_double = is_number & ~is_whole
        if isinstance(reading, Moment):
            return self._moment(F.when(~composite, text), is_number, reading, broken)
        own = F.when(is_whole, f"{XSD}integer").when(is_double, f"{XSD}double")
        if isinstance(reading, Number):
            made = self._number(F.when(~composite, text), is_number, reading, broken)
            if self.datatype is not None:
                return made
            written = F.when(is_double, self._double(text, "raw")).otherwise(made.text)
            return Text(written, F.coalesce(own, F.lit(made.datatype)), made.broken)
        written = F.when(is_double, self._double(text, "raw")).when(~composite, text)
        return Text(written, own.when(told == "BOOLEAN", f"{XSD}boolean"), broken)

    def _number(self, text: Column, own: bool | Column, reading: Number, broken: tuple[Flag, ...]) -> Text:
        """`own` is whether it is a number of the source's own, which is taken as it is."""
        is_double = self.datatype in DOUBLES
        spelled = text if own is True else plain(text, reading)
        if isinstance(own, Column):
            spelled = F.when(own, text).otherwise(spelled)
        if own is not False and not is_double:
            spelled = F.when(F.lit(own) & text.rlike("[Ee.]"), _without_power(text)).otherwise(spelled)
        if reading.factor:
            spelled = multiplied(spelled, reading.factor)
        spelled = self.keep(2, f"spelled {reading} {is_double}", spelled)
        if is_double or self.datatype is None:
            written = self._double(spelled, f"{reading}{own is False}{is_double}")
        else:
            written = decimal(spelled) if self.datatype == DECIMAL else integer(spelled)
        datatype: str | Column | None = self.datatype
        if datatype is None:
            datatype = kind(spelled, written)
            written = F.when(datatype == f"{XSD}double", written).otherwise(decimal(spelled))
        return Text(written, datatype, (*broken, _lost(Reason.BAD_NUMBER, text, written)))

    def _moment(self, text: Column, own: bool | Column, reading: Moment, broken: tuple[Flag, ...]) -> Text:
        if own is not False:
            written_out = F.regexp_replace(_without_power(text), r"\.?0+\z", "")
            text = F.when(F.lit(own) & text.rlike(r"[Ee.]"), written_out).otherwise(text)
        text = self.keep(2, f"moment {bool(reading.formats)}", spelled(text, reading))
        written = moment(text, reading, self.keep, self.later)
        return Text(
            written, self.datatype or _DATE_TIME, (*broken, _lost(Reason.IMPOSSIBLE_TIME, text, written))
        )

    def _double(self, text: Column, name: str) -> Column:
        if self.keep is inline:
            return inline_double(text)
        return double(text, lambda shown: self.keep(3, f"double of {name}", shown))


def _natural(value: Column, type_: T.DataType) -> Text:
    """R2RML's natural mapping (10.2)."""
    if isinstance(type_, _INTEGRAL):
        return Text(value.cast("string"), f"{XSD}integer")
    if isinstance(type_, T.DecimalType):
        return Text(decimal(value.cast("string")), f"{XSD}decimal")
    if isinstance(type_, T.BooleanType):
        return Text(value.cast("string"), f"{XSD}boolean")
    if isinstance(type_, T.DateType):
        return Text(value.cast("string"), f"{XSD}date")
    if isinstance(type_, T.TimestampType | T.TimestampNTZType):
        return Text(moment_of(value, has_zone=isinstance(type_, T.TimestampType), zone=""), _DATE_TIME)
    if isinstance(type_, T.BinaryType):
        return Text(F.hex(value), f"{XSD}hexBinary")
    if isinstance(type_, T.StringType | T.CharType | T.VarcharType):
        return Text(value)
    return Text(F.lit(None).cast("string"), None, ((Reason.NOT_A_VALUE, value.isNotNull()),))


def _spelled(value: Column, type_: T.DataType) -> tuple[Column, bool, tuple[Flag, ...]]:
    """The value's text as it came, whether that is a number of the source's own, and what is no value."""
    if isinstance(type_, (*_INTEGRAL, *_FLOATING, T.DecimalType)):
        return F.replace(value.cast("string"), F.lit("Infinity"), F.lit("INF")), True, ()
    found = _natural(value, type_)
    return found.text, False, found.broken


def _without_power(text: Column) -> Column:
    """`1.5E10` written out; with at most 18 digits after the point, rounded half up."""
    return text.try_cast("decimal(38,18)").cast("string")


def _lost(reason: Reason, before: Column, after: Column) -> Flag:
    """Something that is null now and was not."""
    return reason, before.isNotNull() & after.isNull()


def text_of(value: Column, type_: T.DataType) -> Column:
    """A value as it stood in its file, near enough to show it or to compare it."""
    if isinstance(type_, T.VariantType):
        return F.try_variant_get(value, "$", "string")
    return value.cast("string")


def any_of(flags: Iterable[Column]) -> Column:
    """Whether one of them is true; never null."""
    false = F.lit(False)
    return reduce(or_, [F.coalesce(flag, false) for flag in flags], false)
