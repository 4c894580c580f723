"""A source as Spark has it: rows, where each stands, and how its references are found in it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F  # noqa: N812 - the name by which all know it
from pyspark.sql import types as T  # noqa: N812 - likewise

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import Reference, Source

from .missing import number_of, pattern_of

ROW: Final = "row"
FILE: Final = "file"
BLOCK: Final = "block"
PLACE: Final = "place"
RAW: Final = "raw"
FAULT: Final = "fault"
HEIGHT: Final = "height"

_MOST_NAMES: Final = 30
END: Final = "\u2404 end"
_NO_NUMBER: Final = r"([:,\[]\s*)(?:NaN|-?Infinity)(?=\s*[,}\]])"


@dataclass(frozen=True, slots=True)
class Table:
    """Rows, and where they stand: `frame` has the columns below.

    - `row`: a struct, or a JSON value (variant);
    - `file`: the path as a URI; `block`: the byte at which Spark's split of the file begins; `place`: a number that grows by
      one from row to row of a split (`quarantine.numbered` makes line numbers of the three, of the few rows for which one is asked);
    - `raw`: the row's text; `fault`: a reason why there is no row in it, else null.

    `lines` has file, block and place of all that counts: for texts each line, also those that are no rows, with how many
    lines it takes as `height` where that is not one.  `bytes` is about the size of all, uncompressed; `notes` are for whoever
    runs the load.  `later` is whether a row's time is the second of two that clocks showed alike (`clients/historic/execution/repeated_hours.py`).
    """

    source: Source
    frame: DataFrame
    lines: DataFrame
    bytes: int = 0
    some: Callable[[float], DataFrame | None] | None = None
    notes: tuple[str, ...] = ()
    later: Column | None = None

    def sampled(self, fraction: float) -> Table:
        """About so many of its rows; they are chosen before anything of them is read, by `some` if that can."""
        frame = self.some(fraction) if self.some is not None else None
        return replace(self, frame=self.frame.sample(fraction=fraction, seed=7) if frame is None else frame)

    def first(self, rows: int) -> Table:
        """Its first rows."""
        return replace(self, frame=self.frame.limit(rows))

    def cell(self, reference: Reference) -> tuple[Column, T.DataType]:
        """What a reference names, up to its first `[*]`: a column and its type.

        Raises:
            SourceError: there is no such column.
        """
        row = self.frame.schema[ROW].dataType
        cell: Column
        type_: T.DataType
        if isinstance(row, T.VariantType):
            steps = before_all(reference.path or (reference.name,))
            cell, type_ = json_at(F.col(ROW), steps, "variant"), row
        else:
            cell, type_ = self._in_struct(row, reference)
        return (_measured(cell, type_, reference.missing) if reference.missing else cell), type_

    def _in_struct(self, row: T.DataType, reference: Reference) -> tuple[Column, T.DataType]:
        column, type_ = F.col(ROW), row
        for step in before_all(reference.path) or (reference.name,):
            if isinstance(type_, T.StructType) and step in type_.names:
                column, type_ = column.getField(str(step)), type_[str(step)].dataType
            elif isinstance(type_, T.ArrayType) and isinstance(step, int):
                column, type_ = F.get(column, F.lit(step)), type_.elementType
            elif isinstance(type_, T.VariantType):
                column = json_at(column, (step,), "variant")
            else:
                raise self._missing(reference, row)
        if isinstance(type_, T.StringType) and type_ == T.StringType() and self.source.nulls:
            return F.when(~column.isin(list(self.source.nulls)), column), type_
        return column, type_

    def _missing(self, reference: Reference, row: T.DataType) -> SourceError:
        names = row.names if isinstance(row, T.StructType) else []
        there = ", ".join(names[:_MOST_NAMES]) + (", ..." if len(names) > _MOST_NAMES else "")
        return SourceError(f"{self.source.name}: there is no column {reference.name!r}; there are {there}")


def _measured(value: Column, type_: T.DataType, missing: Sequence[str]) -> Column:
    """The value; null where it is one of these."""
    if isinstance(type_, T.NumericType):
        numbers = [F.lit(float(one)).cast(type_) for one in map(number_of, missing) if one is not None]
        if isinstance(type_, T.FloatType | T.DoubleType):
            numbers.append(F.lit(float("nan")).cast(type_))
        return F.when(~value.isin(numbers), value) if numbers else value
    if not isinstance(type_, T.StringType | T.VariantType):
        return value
    text = F.try_variant_get(value, "$", "string") if isinstance(type_, T.VariantType) else value
    return F.when(~F.coalesce(text.rlike(pattern_of(missing)), F.lit(False)), value)


def before_all(path: tuple[str | int | None, ...]) -> tuple[str | int, ...]:
    """The steps of a path up to the first `[*]`."""
    found: list[str | int] = []
    for step in path:
        if step is None:
            break
        found.append(step)
    return tuple(found)


def wrapped(text: Column) -> Column:
    """A text as the first of two JSON values, the second of which is `END`; null where it is no JSON.

    Spark stops reading behind a value, whatever follows: what stands behind the text tells that it came to its end.
    NaN and Infinity, which Python and JavaScript libraries write, are null.
    """
    whole = F.concat(F.lit("["), text, F.lit(f',"{END}"]'))
    has_no_number = text.contains("NaN") | text.contains("Infinity")
    return F.coalesce(
        F.try_parse_json(whole),
        F.when(has_no_number, F.try_parse_json(F.regexp_replace(whole, _NO_NUMBER, "$1null"))),
    )


def unwrapped(value: Column) -> Column:
    """What `wrapped` has wrapped; null where more than one value was in it."""
    is_whole = F.try_variant_get(value, "$[1]", "string") == END
    return F.when(is_whole, F.try_variant_get(value, "$[0]", "variant"))


def json_at(value: Column, steps: tuple[str | int, ...], type_: str) -> Column:
    """What stands at a place in a JSON value; null where there is none, or it is of another type."""
    path = "".join(f"[{step}]" if isinstance(step, int) else _member(step) for step in steps)
    return F.try_variant_get(value, f"${path}", type_)


def all_of(values: Column) -> Column:
    """The elements of the arrays, and the members of the objects, in an array of JSON values."""

    def inside(value: Column) -> Column:
        return F.coalesce(
            F.try_variant_get(value, "$", "array<variant>"),
            F.map_values(F.try_variant_get(value, "$", "map<string,variant>")),
            F.array().cast("array<variant>"),
        )

    return F.flatten(F.transform(values, inside))


def at_each(values: Column, step: str | int) -> Column:
    """What stands at a place in each of an array of JSON values, with nulls where there is nothing."""
    return F.transform(values, lambda value: json_at(value, (step,), "variant"))


def _member(name: str) -> str:
    """Spark's paths have no escapes: a name with one kind of quote stands in the other."""
    if name.isidentifier() and name.isascii():
        return f".{name}"
    if '"' in name and "'" in name:
        raise SourceError(f"the member {name!r} has both kinds of quotes in its name, which can't be read")
    return f"['{name}']" if "'" not in name else f'["{name}"]'
