"""Compiles the expressions of a plan (constants, references, templates and lookups) to Spark columns of strings.

A reference with `[*]` has many values. Inside a Spark lambda it is bound to one of them, and no columns can
be stored.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final, TypeVar

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F
from pyspark.sql import types as T

from triplewire.broker.values.ids import PADDING
from triplewire.broker.values.namespaces import XSD
from triplewire.clients.historic.plan import (
    ConstantTerm,
    LookupTableExpression,
    MappingExpression,
    NumberFormat,
    PercentEncoding,
    RowRejectionReason,
    SourceFieldReference,
    StringTemplate,
    TermMap,
    TimeFormat,
    ValueFormat,
    describe_expected_format,
    list_field_references,
)
from triplewire.clients.historic.sources.table import (
    SourceTable,
    apply_json_path_segment_to_each,
    expand_json_children,
)

from .cells import CellToLexicalConverter, LexicalFormColumns, RowRejectionCondition, cell_to_string
from .terms import percent_encode
from .timestamps import parse_zone
from .unpivot import POSITION_COLUMN, UnpivotedField, UnpivotedText

# A value takes six stages: the cell, its type, its normalized text, its digits or wall-clock time, its instant, and
# its final text.
LEXICAL_FORM_SELECT_STAGE: Final = 5
# A value that is joined from several columns takes six more stages after those.
CONCATENATED_VALUE_STAGE_OFFSET: Final = 6
# This stage percent-encodes the parts of templates, and converts times to numbers.
LAST_WHOLE_ROW_SELECT_STAGE: Final = 12
# The rows are repeated before this stage if columns are unpivoted. An unpivoted value then takes its six stages.
UNPIVOT_SELECT_STAGE: Final = 13
RDF_TERM_SELECT_STAGE: Final = 19
ROW_VALIDITY_SELECT_STAGE: Final = 20
NQUADS_LINES_SELECT_STAGE: Final = 21
SORTED_LINES_SELECT_STAGE: Final = 22
_MAX_VALUE_CHARS_IN_MESSAGE: Final = 60
CachedT = TypeVar("CachedT")


class IntermediateSparkColumns:
    """Intermediate columns, added to a frame in stages, so that an expression that several rules use is computed once.

    A column can refer to the columns of earlier stages.
    """

    def __init__(self) -> None:
        self.positions_per_row = 1  # See `unpivot.py`.
        self._columns_by_select_stage: list[dict[Hashable, tuple[str, Column]]] = [
            {} for _ in range(SORTED_LINES_SELECT_STAGE + 1)
        ]

    def store(self, stage: int, key: Hashable, column: Column) -> Column:
        """Register `column` to be computed in the select numbered `stage`, and return a reference to it by name.

        If the stage already has a column under `key`, that column is used instead.
        """
        columns = self._columns_by_select_stage[stage]
        if key not in columns:
            columns[key] = (f"_{stage}_{len(columns)}", column)
        return F.col(columns[key][0])

    def add_to_dataframe(self, frame: DataFrame) -> DataFrame:
        """Return `frame` with all stored columns. Spark prunes the columns that are not used."""
        for number, stage in enumerate(self._columns_by_select_stage):
            if number == UNPIVOT_SELECT_STAGE and self.positions_per_row > 1:
                positions = F.sequence(F.lit(0), F.lit(self.positions_per_row - 1))
                frame = frame.select("*", F.explode(positions).alias(POSITION_COLUMN))
            if stage:
                frame = frame.select("*", *[column.alias(name) for name, column in stage.values()])
        return frame


def select_where(frame: DataFrame, condition: Column, *columns: Column | str) -> DataFrame:
    """Select `columns` of the rows that meet a condition on intermediate columns.

    Spark 4.0 moves a `where` before those columns, and repeats their expressions for each use, so that it parses
    each line hundreds of times. No filter is moved past the generator here, not even a later one.
    """
    return frame.select(F.inline(F.when(condition, F.array(F.struct(*columns)))))


@dataclass(frozen=True)
class StringColumnBuilder:
    """A builder of the Spark columns that evaluate a mapping's fields, templates and lookups as strings.

    It serves one source. Results are cached, because each expression costs calls to Java.
    """

    source_table: SourceTable
    intermediate_columns: IntermediateSparkColumns = field(default_factory=IntermediateSparkColumns)
    bound_wildcard_values: Mapping[SourceFieldReference, Column] = field(default_factory=dict)
    built_column_cache: dict[Hashable, Any] = field(default_factory=dict)

    def build(
        self, expression: MappingExpression, encoding: PercentEncoding, term: TermMap | None = None
    ) -> LexicalFormColumns:
        """Return the Spark columns that evaluate a mapping's constant, field, template or lookup as text.

        `term` is the term map that supplies the value format and the datatype.
        """
        if isinstance(expression, ConstantTerm):
            return LexicalFormColumns(F.lit(expression.value), constant_prefix=expression.value)
        if isinstance(expression, LookupTableExpression):
            return self.get_or_build(("lookup", expression), lambda: self._build_lookup_table_column(expression))
        if isinstance(expression, StringTemplate):
            return self.get_or_build(
                ("template", expression, encoding), lambda: self._fill_template(expression, encoding)
            )
        value_format = (term.value_format if term is not None else None) or expression.value_format
        datatype = term.datatype if term is not None and isinstance(term.datatype, str) else None
        if isinstance(value_format, TimeFormat):
            datatype = datatype or f"{XSD}dateTime"  # An IRI and a literal then share one conversion.
        if expression in self.bound_wildcard_values:
            return CellToLexicalConverter(datatype, self.source_table.is_in_repeated_dst_hour).convert(
                self.bound_wildcard_values[expression], T.VariantType(), value_format
            )
        key = ("read", replace(expression, value_format=value_format), datatype)
        return self.get_or_build(key, lambda: self._convert_cell(expression, value_format, datatype))

    def get_or_build(self, key: Hashable, build: Callable[[], CachedT]) -> CachedT:
        """Return the cached value for `key`, and call `build` to create it on first use."""
        if key not in self.built_column_cache:
            self.built_column_cache[key] = build()
        value: CachedT = self.built_column_cache[key]
        return value

    def read_cell(
        self, reference: SourceFieldReference
    ) -> tuple[Column, T.DataType, tuple[RowRejectionCondition, ...]]:
        """Return a source field's Spark column, its type, and the conditions under which its value rejects the row.

        A reference to several fields, such as a date and a time, gives their concatenated text.
        """
        if isinstance(reference, UnpivotedText):
            return _select_text_by_position(reference.texts), T.StringType(), ()
        if isinstance(reference, UnpivotedField):
            return (*self.get_or_build(reference, lambda: self._read_unpivoted_cell(reference)), ())
        if not reference.concatenated_pieces:
            return (*self.source_table.resolve_field_reference(reference), ())
        joined = self._fill_template(StringTemplate(reference.concatenated_pieces), PercentEncoding.NONE)
        return joined.text, T.StringType(), joined.rejection_conditions

    def _read_unpivoted_cell(self, reference: UnpivotedField) -> tuple[Column, T.DataType]:
        stages = self.intermediate_columns
        stages.positions_per_row = max(stages.positions_per_row, len(reference.fields))
        cells, types = zip(*map(self.source_table.resolve_field_reference, reference.fields), strict=True)
        return F.get(stages.store(0, reference, F.array(*cells)), F.col(POSITION_COLUMN)), types[0]

    def read_zone(self, time_format: TimeFormat) -> Column:
        """Return the time zone of each row, or null if the row's zone column has no valid zone."""
        if time_format.zone_field is None:
            return F.lit(time_format.zone)
        return parse_zone(
            cell_to_string(*self.source_table.resolve_field_reference(time_format.zone_field)),
            time_format.zone_names,
        )

    def read_wildcard_values(self, reference: SourceFieldReference) -> Column:
        """Return a Spark array of the non-null values that a JSON path with `[*]` selects in a row."""
        cell, type_ = self.source_table.resolve_field_reference(reference)
        if not isinstance(type_, T.VariantType):
            cell = F.to_variant_object(cell)
        values = F.array(cell)
        wildcard_path = reference.json_path_segments[reference.json_path_segments.index(None) :]
        for segment in wildcard_path:
            if segment is None:
                values = expand_json_children(values)
            else:
                values = apply_json_path_segment_to_each(values, segment)
        return F.filter(values, lambda value: value.isNotNull() & ~F.is_variant_null(value))

    def with_bound_reference(self, reference: SourceFieldReference, value: Column) -> StringColumnBuilder:
        """Return a builder in which a JSON path with `[*]` evaluates to `value`, which is one of its elements.

        The new builder has its own cache.
        """
        return StringColumnBuilder(
            self.source_table, self.intermediate_columns, {**self.bound_wildcard_values, reference: value}
        )

    def _fill_template(self, template: StringTemplate, encoding: PercentEncoding) -> LexicalFormColumns:
        pieces: list[Column] = []
        flags: list[RowRejectionCondition] = []
        for part in template.pieces:
            if isinstance(part, str):
                pieces.append(F.lit(part))
                continue
            if isinstance(part, UnpivotedText):
                pieces.append(_select_text_by_position(part.texts))
                continue
            value = self.build(part, PercentEncoding.NONE)
            pieces.append(self._encode_template_component(part, value.text, encoding))
            flags += value.rejection_conditions
        constant_prefix = template.pieces[0] if template.pieces and isinstance(template.pieces[0], str) else ""
        return LexicalFormColumns(
            F.concat(*pieces) if pieces else F.lit(""),
            rejection_conditions=tuple(flags),
            constant_prefix=constant_prefix,
        )

    def _encode_template_component(
        self, part: SourceFieldReference | LookupTableExpression, text: Column, encoding: PercentEncoding
    ) -> Column:
        value_format = part.value_format if isinstance(part, SourceFieldReference) else None
        if encoding is PercentEncoding.NONE or isinstance(value_format, NumberFormat):
            return text  # The canonical form of a number needs no encoding.

        def encode() -> Column:
            if isinstance(value_format, TimeFormat):
                # The colon is the only character of a timestamp that needs encoding.
                return F.replace(text, F.lit(":"), F.lit("%3A"))
            return percent_encode(text, encoding)

        if list_field_references(part)[0] in self.bound_wildcard_values:
            return encode()
        key = ("encoded", part, encoding)
        return self.get_or_build(
            key, lambda: self.intermediate_columns.store(LAST_WHOLE_ROW_SELECT_STAGE, key, encode())
        )

    def _build_lookup_table_column(self, lookup: LookupTableExpression) -> LexicalFormColumns:
        key = self.build(lookup.key, PercentEncoding.NONE)
        # The table of units has hundreds of texts, and each literal would cost several calls to Java.
        table = F.from_json(F.lit(json.dumps(dict(lookup.table))), "map<string,string>")
        text = F.try_element_at(table, key.text)
        flag = (RowRejectionReason.UNKNOWN_NAME, key.text.isNotNull() & text.isNull())
        explanation = _build_rejection_message(
            lookup.key, key.text, T.StringType(), "is not among the names in the mapping"
        )
        self.built_column_cache["why", id(flag[1])] = explanation
        return LexicalFormColumns(text, rejection_conditions=(*key.rejection_conditions, flag))

    def _convert_cell(
        self, reference: SourceFieldReference, value_format: ValueFormat | None, datatype: str | None
    ) -> LexicalFormColumns:
        """Convert a source field to its RDF lexical form, and store reused intermediate results as columns."""
        value, type_, cell_flags = self.read_cell(reference)
        cell_key = replace(reference, value_format=None)
        key = (cell_key, value_format, datatype)
        # A joined value is available only after the last stage of its parts.
        stage_offset = CONCATENATED_VALUE_STAGE_OFFSET if reference.concatenated_pieces else 0
        if isinstance(reference, UnpivotedField):
            stage_offset = UNPIVOT_SELECT_STAGE
        row_zone = None
        if isinstance(value_format, TimeFormat) and value_format.zone_field is not None:
            row_zone = self.intermediate_columns.store(0, ("zone", value_format), self.read_zone(value_format))
        elif isinstance(value_format, TimeFormat) and value_format.needs_offset:
            row_zone = F.lit(None).cast("string")  # As with an unknown zone, only a time with an offset is valid.
        value = self.intermediate_columns.store(stage_offset, ("cell", cell_key), value)

        def store_column(stage: int, name: str, column: Column) -> Column:
            return self.intermediate_columns.store(stage + stage_offset, (name, cell_key), column)

        converted = CellToLexicalConverter(
            datatype, self.source_table.is_in_repeated_dst_hour, store_column, row_zone
        ).convert(value, type_, value_format)
        if reference.is_id:
            trimmed = F.btrim(converted.text, F.lit(PADDING))
            converted = replace(
                converted, text=F.when(trimmed != "", trimmed if reference.is_trimmed else converted.text)
            )
        text = self.intermediate_columns.store(LEXICAL_FORM_SELECT_STAGE + stage_offset, ("text", *key), converted.text)
        natural_datatype = converted.datatype
        if isinstance(natural_datatype, Column):
            natural_datatype = self.intermediate_columns.store(
                LEXICAL_FORM_SELECT_STAGE + stage_offset, ("datatype", *key), natural_datatype
            )
        flags = [
            (
                reason,
                self.intermediate_columns.store(LEXICAL_FORM_SELECT_STAGE + stage_offset, (reason, *key), flag),
            )
            for reason, flag in converted.rejection_conditions
        ]
        explanation = _build_rejection_message(reference, value, type_, describe_expected_format(value_format))
        self.built_column_cache.update({("why", id(flag)): explanation for _, flag in flags})
        return LexicalFormColumns(text, natural_datatype, (*cell_flags, *flags))


def _build_rejection_message(
    reference: SourceFieldReference, value: Column, type_: T.DataType, complaint: str
) -> Column:
    """Return a message that quotes a rejected value, such as `t: '12,5' is not a number with a decimal point`."""
    text = F.substring(cell_to_string(value, type_), 1, _MAX_VALUE_CHARS_IN_MESSAGE)
    name = (
        _select_text_by_position(tuple(each.name for each in reference.fields))
        if isinstance(reference, UnpivotedField)
        else F.lit(reference.name)
    )
    return F.concat(name, F.lit(": '"), text, F.lit(f"' {complaint}"))


def _select_text_by_position(texts: tuple[str, ...]) -> Column:
    """Return the text for the position of an unpivoted row, with the same few calls to Java for any number of texts."""
    return F.get(F.from_json(F.lit(json.dumps(texts)), "array<string>"), F.col(POSITION_COLUMN))
