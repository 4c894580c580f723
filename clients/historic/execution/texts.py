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
    ConstantTerm,
    Expression,
    NumberFormat,
    PercentEncoding,
    Reference,
    RejectionReason,
    StringTemplate,
    TermMap,
    TimeFormat,
    ValueFormat,
    ValueLookup,
    list_references,
)
from triplewire.clients.historic.sources.table import SourceTable, expand_json_children, get_json_step_of_each

from .cells import CellReader, LexicalValue, RejectionFlag, cell_to_string
from .terms import percent_encode

# A value takes six steps: the cell, its type, its normalized text, its digits or wall-clock time, its instant, and
# its final text.
TEXT_STEP: Final = 5
# A value that is joined from several columns takes six more steps after those.
JOINED_STEP_OFFSET: Final = 6
ENCODED_STEP: Final = 12
TERM_STEP: Final = 13
VALIDITY_STEP: Final = 14
LINES_STEP: Final = 15
_MAX_QUOTED_VALUE_CHARS: Final = 60
CachedT = TypeVar("CachedT")


class ColumnSteps:
    """Intermediate columns, added to a frame in steps, so that an expression that several rules use is computed once.

    A column can refer to the columns of earlier steps.
    """

    def __init__(self) -> None:
        self._steps: list[dict[Hashable, tuple[str, Column]]] = [{} for _ in range(LINES_STEP + 1)]

    def store(self, step: int, key: Hashable, column: Column) -> Column:
        """Store `column` under `key` unless the step already has that key, and return a reference to the stored column."""
        columns = self._steps[step]
        if key not in columns:
            columns[key] = (f"_{step}_{len(columns)}", column)
        return F.col(columns[key][0])

    def add_to(self, frame: DataFrame) -> DataFrame:
        """Return `frame` with all stored columns. Spark prunes the columns that are not used."""
        for step in self._steps:
            if step:
                frame = frame.select("*", *[column.alias(name) for name, column in step.values()])
        return frame


@dataclass(frozen=True)
class TextBuilder:
    """Builds the string columns for the rows of one source. Results are cached, because each expression costs calls to Java."""

    table: SourceTable
    steps: ColumnSteps = field(default_factory=ColumnSteps)
    bound_values: Mapping[Reference, Column] = field(default_factory=dict)
    cache: dict[Hashable, Any] = field(default_factory=dict)

    def build(
        self, expression: Expression, encoding: PercentEncoding, term: TermMap | None = None
    ) -> LexicalValue:
        """Return the text of an expression. `term` is the term map that supplies its value format and datatype."""
        if isinstance(expression, ConstantTerm):
            return LexicalValue(F.lit(expression.value), constant_prefix=expression.value)
        if isinstance(expression, ValueLookup):
            return self.get_or_build(("lookup", expression), lambda: self._build_lookup(expression))
        if isinstance(expression, StringTemplate):
            return self.get_or_build(
                ("template", expression, encoding), lambda: self._fill_template(expression, encoding)
            )
        value_format = (term.value_format if term is not None else None) or expression.value_format
        datatype = term.datatype if term is not None and isinstance(term.datatype, str) else None
        if expression in self.bound_values:
            return CellReader(datatype, self.table.is_second_hour).read(
                self.bound_values[expression], T.VariantType(), value_format
            )
        key = ("read", replace(expression, value_format=value_format), datatype)
        return self.get_or_build(key, lambda: self._convert_cell(expression, value_format, datatype))

    def get_or_build(self, key: Hashable, build: Callable[[], CachedT]) -> CachedT:
        """Return the cached value for `key`, and call `build` to create it on first use."""
        if key not in self.cache:
            self.cache[key] = build()
        value: CachedT = self.cache[key]
        return value

    def read_cell(self, reference: Reference) -> tuple[Column, T.DataType, tuple[RejectionFlag, ...]]:
        """Return the column, type and rejection flags of a reference. A joined reference gives its concatenated parts."""
        if not reference.joined_parts:
            return (*self.table.resolve_reference(reference), ())
        joined = self._fill_template(StringTemplate(reference.joined_parts), PercentEncoding.NONE)
        return joined.text, T.StringType(), joined.flags

    def read_all_values(self, reference: Reference) -> Column:
        """Return an array of the non-null values of a reference with `[*]`."""
        cell, type_ = self.table.resolve_reference(reference)
        if not isinstance(type_, T.VariantType):
            cell = F.to_variant_object(cell)
        values = F.array(cell)
        wildcard_path = reference.path[reference.path.index(None) :]
        for step in wildcard_path:
            values = expand_json_children(values) if step is None else get_json_step_of_each(values, step)
        return F.filter(values, lambda value: value.isNotNull() & ~F.is_variant_null(value))

    def bind(self, reference: Reference, value: Column) -> TextBuilder:
        """Return a builder in which `reference` is the single `value`. The new builder has its own cache."""
        return TextBuilder(self.table, self.steps, {**self.bound_values, reference: value})

    def _fill_template(self, template: StringTemplate, encoding: PercentEncoding) -> LexicalValue:
        pieces: list[Column] = []
        flags: list[RejectionFlag] = []
        for part in template.parts:
            if isinstance(part, str):
                pieces.append(F.lit(part))
                continue
            value = self.build(part, PercentEncoding.NONE)
            pieces.append(self._encode_template_part(part, value.text, encoding))
            flags += value.flags
        constant_prefix = template.parts[0] if template.parts and isinstance(template.parts[0], str) else ""
        return LexicalValue(
            F.concat(*pieces) if pieces else F.lit(""), flags=tuple(flags), constant_prefix=constant_prefix
        )

    def _encode_template_part(
        self, part: Reference | ValueLookup, text: Column, encoding: PercentEncoding
    ) -> Column:
        value_format = part.value_format if isinstance(part, Reference) else None
        if encoding is PercentEncoding.NONE or isinstance(value_format, NumberFormat):
            return text  # The canonical form of a number needs no encoding.
        if isinstance(value_format, TimeFormat):
            # The colon is the only character of a timestamp that needs encoding.
            return F.replace(text, F.lit(":"), F.lit("%3A"))
        if list_references(part)[0] in self.bound_values:
            return percent_encode(text, encoding)
        key = ("encoded", part, encoding)
        return self.get_or_build(
            key, lambda: self.steps.store(ENCODED_STEP, key, percent_encode(text, encoding))
        )

    def _build_lookup(self, lookup: ValueLookup) -> LexicalValue:
        key = self.build(lookup.key, PercentEncoding.NONE)
        table = F.create_map(*[F.lit(text) for pair in lookup.table for text in pair])
        text = F.try_element_at(table, key.text)
        flag = (RejectionReason.UNKNOWN_NAME, key.text.isNotNull() & text.isNull())
        explanation = _build_explanation(
            lookup.key, key.text, T.StringType(), "is not among the names in the mapping"
        )
        self.cache["why", id(flag[1])] = explanation
        return LexicalValue(text, flags=(*key.flags, flag))

    def _convert_cell(
        self, reference: Reference, value_format: ValueFormat | None, datatype: str | None
    ) -> LexicalValue:
        """Convert the cell of a reference, and store each reused intermediate result as a column."""
        value, type_, cell_flags = self.read_cell(reference)
        cell_key = (reference.name, reference.path, reference.joined_parts, reference.missing_markers)
        key = (*cell_key, value_format, datatype)
        # A joined value is available only after the last step of its parts.
        step_offset = JOINED_STEP_OFFSET if reference.joined_parts else 0
        value = self.steps.store(step_offset, ("cell", *cell_key), value)

        def store_column(step: int, name: str, column: Column) -> Column:
            return self.steps.store(step + step_offset, (name, *cell_key), column)

        converted = CellReader(datatype, self.table.is_second_hour, store_column).read(
            value, type_, value_format
        )
        text = self.steps.store(TEXT_STEP + step_offset, ("text", *key), converted.text)
        natural_datatype = converted.datatype
        if isinstance(natural_datatype, Column):
            natural_datatype = self.steps.store(TEXT_STEP + step_offset, ("datatype", *key), natural_datatype)
        flags = [
            (reason, self.steps.store(TEXT_STEP + step_offset, (reason, *key), flag))
            for reason, flag in converted.flags
        ]
        explanation = _build_explanation(reference, value, type_, _describe_expected_format(value_format))
        self.cache.update({("why", id(flag)): explanation for _, flag in flags})
        return LexicalValue(text, natural_datatype, (*cell_flags, *flags))


def _build_explanation(reference: Reference, value: Column, type_: T.DataType, complaint: str) -> Column:
    """Return a message that quotes a rejected value, such as `t: '12,5' is not a number with a decimal point`."""
    text = F.substring(cell_to_string(value, type_), 1, _MAX_QUOTED_VALUE_CHARS)
    return F.concat(F.lit(f"{reference.name}: '"), text, F.lit(f"' {complaint}"))


def _describe_expected_format(value_format: ValueFormat | None) -> str:
    """Return the end of the message for a value that does not match `value_format`."""
    if isinstance(value_format, NumberFormat):
        separator = "point" if value_format.decimal == "." else repr(value_format.decimal)
        return f"is not a number with a decimal {separator}"
    if not isinstance(value_format, TimeFormat):
        return "is not a single value"
    formats = " or ".join(value_format.formats) or "ISO 8601, such as 2024-03-31T06:30:00"
    suffix = f", or does not exist in {value_format.zone}" if value_format.zone else ""
    return f"is not a time of the form {formats}{suffix}"
