"""Compiles the expressions of a plan (constants, references, templates and lookups) to Spark columns of strings.

A reference with `[*]` has many values. Inside a Spark lambda it is bound to one of them, and no columns can
be stored.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final, TypeVar

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F  # noqa: N812
from pyspark.sql import types as T  # noqa: N812

from triplewire.clients.historic.plan import (
    Constant,
    Encoding,
    Expression,
    Lookup,
    Moment,
    Number,
    Reading,
    Reason,
    Reference,
    Template,
    TermMap,
    references_in,
)
from triplewire.clients.historic.sources.table import Table, all_of, at_each

from .cells import Flag, Reader, Text, text_of
from .terms import encoded

# A value takes six steps: the cell, its type, its normalized text, its digits or wall-clock time, its instant, and
# its final text.
TEXT: Final = 5
# A value that is joined from several columns takes six more steps after those.
JOINED_STEP_OFFSET: Final = 6
ENCODED_STEP: Final = 12
TERM: Final = 13
SOUND: Final = 14
LINES: Final = 15
_LONGEST: Final = 60
Kept = TypeVar("Kept")


class Steps:
    """Intermediate columns, added to a frame in steps, so that an expression that several rules use is computed once.

    A column can refer to the columns of earlier steps.
    """

    def __init__(self) -> None:
        self._steps: list[dict[Hashable, tuple[str, Column]]] = [{} for _ in range(LINES + 1)]

    def put(self, step: int, key: Hashable, column: Column) -> Column:
        """Store `column` under `key` unless the step already has that key, and return a reference to the stored column."""
        columns = self._steps[step]
        if key not in columns:
            columns[key] = (f"_{step}_{len(columns)}", column)
        return F.col(columns[key][0])

    def on(self, frame: DataFrame) -> DataFrame:
        """Return `frame` with all stored columns. Spark prunes the columns that are not used."""
        for step in self._steps:
            if step:
                frame = frame.select("*", *[column.alias(name) for name, column in step.values()])
        return frame


@dataclass(frozen=True)
class Texts:
    """Builds the string columns for the rows of one source. Results are cached, because each expression costs calls to Java."""

    table: Table
    steps: Steps = field(default_factory=Steps)
    bound: Mapping[Reference, Column] = field(default_factory=dict)
    known: dict[Hashable, Any] = field(default_factory=dict)

    def of(self, expression: Expression, encoding: Encoding, term: TermMap | None = None) -> Text:
        """Return the text of an expression. `term` is the term map that supplies its value format and datatype."""
        if isinstance(expression, Constant):
            return Text(F.lit(expression.value), start=expression.value)
        if isinstance(expression, Lookup):
            return self.once(("lookup", expression), lambda: self._build_lookup(expression))
        if isinstance(expression, Template):
            return self.once(
                ("template", expression, encoding), lambda: self._fill_template(expression, encoding)
            )
        value_format = (term.reading if term is not None else None) or expression.reading
        datatype = term.datatype if term is not None and isinstance(term.datatype, str) else None
        if expression in self.bound:
            return Reader(datatype, self.table.later).read(
                self.bound[expression], T.VariantType(), value_format
            )
        key = ("read", replace(expression, reading=value_format), datatype)
        return self.once(key, lambda: self._convert_cell(expression, value_format, datatype))

    def once(self, key: Hashable, build: Callable[[], Kept]) -> Kept:
        """Return the cached value for `key`, and call `build` to create it on first use."""
        if key not in self.known:
            self.known[key] = build()
        value: Kept = self.known[key]
        return value

    def cell(self, reference: Reference) -> tuple[Column, T.DataType, tuple[Flag, ...]]:
        """Return the column, type and rejection flags of a reference. A joined reference gives its concatenated parts."""
        if not reference.joined:
            return (*self.table.cell(reference), ())
        joined = self._fill_template(Template(reference.joined), Encoding.NONE)
        return joined.text, T.StringType(), joined.broken

    def values(self, reference: Reference) -> Column:
        """Return an array of the non-null values of a reference with `[*]`."""
        cell, type_ = self.table.cell(reference)
        if not isinstance(type_, T.VariantType):
            cell = F.to_variant_object(cell)
        values = F.array(cell)
        wildcard_path = reference.path[reference.path.index(None) :]
        for step in wildcard_path:
            values = all_of(values) if step is None else at_each(values, step)
        return F.filter(values, lambda value: value.isNotNull() & ~F.is_variant_null(value))

    def binding(self, reference: Reference, value: Column) -> Texts:
        """Return a builder in which `reference` is the single `value`. The new builder has its own cache."""
        return Texts(self.table, self.steps, {**self.bound, reference: value})

    def _fill_template(self, template: Template, encoding: Encoding) -> Text:
        pieces: list[Column] = []
        flags: list[Flag] = []
        for part in template.parts:
            if isinstance(part, str):
                pieces.append(F.lit(part))
                continue
            value = self.of(part, Encoding.NONE)
            pieces.append(self._encode_template_part(part, value.text, encoding))
            flags += value.broken
        constant_prefix = template.parts[0] if template.parts and isinstance(template.parts[0], str) else ""
        return Text(F.concat(*pieces) if pieces else F.lit(""), broken=tuple(flags), start=constant_prefix)

    def _encode_template_part(self, part: Reference | Lookup, text: Column, encoding: Encoding) -> Column:
        value_format = part.reading if isinstance(part, Reference) else None
        if encoding is Encoding.NONE or isinstance(value_format, Number):
            return text  # The canonical form of a number needs no encoding.
        if isinstance(value_format, Moment):
            return F.replace(
                text, F.lit(":"), F.lit("%3A")
            )  # The colon is the only character of a timestamp that needs encoding.
        if references_in(part)[0] in self.bound:
            return encoded(text, encoding)
        key = ("encoded", part, encoding)
        return self.once(key, lambda: self.steps.put(ENCODED_STEP, key, encoded(text, encoding)))

    def _build_lookup(self, lookup: Lookup) -> Text:
        key = self.of(lookup.of, Encoding.NONE)
        table = F.create_map(*[F.lit(text) for pair in lookup.table for text in pair])
        text = F.try_element_at(table, key.text)
        flag = (Reason.UNKNOWN_NAME, key.text.isNotNull() & text.isNull())
        explanation = _explained(lookup.of, key.text, T.StringType(), "is not among the names in the mapping")
        self.known["why", id(flag[1])] = explanation
        return Text(text, broken=(*key.broken, flag))

    def _convert_cell(self, reference: Reference, value_format: Reading | None, datatype: str | None) -> Text:
        """Convert the cell of a reference, and store each reused intermediate result as a column."""
        value, type_, cell_flags = self.cell(reference)
        cell_key = (reference.name, reference.path, reference.joined, reference.missing)
        key = (*cell_key, value_format, datatype)
        # A joined value is available only after the last step of its parts.
        step_offset = JOINED_STEP_OFFSET if reference.joined else 0
        value = self.steps.put(step_offset, ("cell", *cell_key), value)

        def store_column(step: int, name: str, column: Column) -> Column:
            return self.steps.put(step + step_offset, (name, *cell_key), column)

        converted = Reader(datatype, self.table.later, store_column).read(value, type_, value_format)
        text = self.steps.put(TEXT + step_offset, ("text", *key), converted.text)
        natural_datatype = converted.datatype
        if isinstance(natural_datatype, Column):
            natural_datatype = self.steps.put(TEXT + step_offset, ("datatype", *key), natural_datatype)
        flags = [
            (reason, self.steps.put(TEXT + step_offset, (reason, *key), flag))
            for reason, flag in converted.broken
        ]
        explanation = _explained(reference, value, type_, _describe_expected_format(value_format))
        self.known.update({("why", id(flag)): explanation for _, flag in flags})
        return Text(text, natural_datatype, (*cell_flags, *flags))


def _explained(reference: Reference, value: Column, type_: T.DataType, complaint: str) -> Column:
    """Return a message that quotes a rejected value, such as `t: '12,5' is not a number with a decimal point`."""
    text = F.substring(text_of(value, type_), 1, _LONGEST)
    return F.concat(F.lit(f"{reference.name}: '"), text, F.lit(f"' {complaint}"))


def _describe_expected_format(value_format: Reading | None) -> str:
    """Return the end of the message for a value that does not match `value_format`."""
    if isinstance(value_format, Number):
        separator = "point" if value_format.decimal == "." else repr(value_format.decimal)
        return f"is not a number with a decimal {separator}"
    if not isinstance(value_format, Moment):
        return "is not a single value"
    formats = " or ".join(value_format.formats) or "ISO 8601, such as 2024-03-31T06:30:00"
    suffix = f", or does not exist in {value_format.zone}" if value_format.zone else ""
    return f"is not a time of the form {formats}{suffix}"
