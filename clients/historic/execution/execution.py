"""Applies all rules of a mapping to one source in a single pass, using only Spark SQL expressions.

The output consists of records (`records.py`) for both valid and rejected rows. Both kinds go through the same
shuffle, so that each row is read only once.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass
from functools import partial, reduce
from operator import and_, or_
from typing import Final

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from triplewire.clients.historic.plan import (
    MappingPlan,
    MappingSource,
    QuadMappingRule,
    RowRejectionReason,
    SourceFieldReference,
    SourceJoin,
    TermMap,
    list_field_references,
)
from triplewire.clients.historic.sources.csv_layout import BINARY_ROW_HINT, CONTROL_CHARACTER_REGEX, UNCLOSED_QUOTE_HINT
from triplewire.clients.historic.sources.table import (
    FILE_SPLIT_OFFSET_COLUMN,
    FILE_URI_COLUMN,
    PARSE_ERROR_COLUMN,
    RAW_TEXT_COLUMN,
    ROW_INDEX_COLUMN,
    SourceTable,
    build_original_file_uri,
)

from .cells import RowRejectionCondition, any_true
from .records import (
    SOURCE_ROW_COUNT_COLUMN,
    SUBJECT_COLUMN,
    SubjectQuadsColumns,
    build_rejected_row_record,
    record_from_nquads_line,
)
from .statements import QuadColumns, build_subject_quads_record
from .term_maps import RdfTermColumn, RdfTermColumnBuilder
from .texts import ROW_VALIDITY_SELECT_STAGE, IntermediateSparkColumns, StringColumnBuilder, select_where
from .unpivot import POSITION_COLUMN, UnpivotedText

_IS_ROW_VALID_COLUMN: Final = "_ok"


@dataclass(frozen=True, slots=True)
class MappedRows:
    """The rows of one source, with the columns that the mapping's rules compute.

    Attributes:
        source_table: The source table.
        intermediate_columns: The columns to which the other expressions refer.
        is_valid: False for a rejected row.
        rejection_reasons: The rejection reasons of a rejected row.
        rejection_messages: Messages that name the offending values of a rejected row.
        rules_with_joins: The rules that need a join, and are therefore evaluated separately.
        quad_records_per_subject: One record for each subject of a valid row.
        quads_per_subject: The terms from which each of those records is built.
        nquads_line_arrays: Arrays of complete lines, for rules that produce several subjects per row, each with the
            rule's `is_reading`.
        error_rejects_whole_row: If false, a rejected row still produces the quads of its valid rule groups.
        passed_columns: The columns of the table that each record also gets.
    """

    source_table: SourceTable
    intermediate_columns: IntermediateSparkColumns
    is_valid: Column
    rejection_reasons: Column
    rejection_messages: Column
    rules_with_joins: tuple[tuple[QuadMappingRule, SourceJoin], ...]
    quad_records_per_subject: tuple[SubjectQuadsColumns, ...]
    quads_per_subject: tuple[Sequence[QuadColumns], ...]
    nquads_line_arrays: tuple[tuple[Column, bool], ...]
    error_rejects_whole_row: bool = True
    passed_columns: tuple[str, ...] = ()

    @property
    def dataframe(self) -> DataFrame:
        """The table's columns, the intermediate columns, and `is_valid` as the column `_ok`."""
        frame = self.intermediate_columns.add_to_dataframe(self.source_table.dataframe)
        return frame.withColumn(_IS_ROW_VALID_COLUMN, self.is_valid)

    def select_valid_rows(self) -> DataFrame:
        """Return the rows that are not rejected, with only the table's columns."""
        return select_where(self.dataframe, F.col(_IS_ROW_VALID_COLUMN), *self.source_table.dataframe.columns)


def apply_mapping_rules(table: SourceTable, mapping: MappingPlan) -> MappedRows:
    """Build the Spark columns that turn each row of `table` into quads, or reject it, by the mapping's rules.

    Raises:
        SourceError: A rule refers to a missing column.
    """
    builder = RdfTermColumnBuilder(StringColumnBuilder(table), mapping.base_iri)
    rules = [rule for rule in mapping.rules if rule.source_name == table.mapping_source.name]
    stages = builder.text_builder.intermediate_columns
    flags: dict[Hashable, RowRejectionCondition] = {}
    explanations: dict[int, tuple[list[Column], Column]] = {}
    flags_by_group: dict[tuple[SourceFieldReference, ...], list[Column]] = {
        rule.skip_if_null_fields: [] for rule in rules
    }
    for rule in rules:
        has_inputs = check_rule_preconditions(builder, rule)
        for key, (reason, flag) in _collect_rule_rejections(builder, rule):
            if key not in flags:
                flags[key] = (reason, flag if has_inputs is None else has_inputs & flag)
                flags_by_group[rule.skip_if_null_fields].append(flags[key][1])
                if (explanation := builder.text_builder.built_column_cache.get(("why", id(flag)))) is not None:
                    explanations.setdefault(id(flag), ([], explanation))[0].append(flags[key][1])
    rejects_whole_row = len(flags_by_group) == 1
    quads_by_subject: dict[tuple[TermMap, bool], list[QuadColumns]] = {}
    line_arrays: list[tuple[Column, bool]] = []
    for rule in rules:
        if rule.join is not None:
            continue
        has_inputs = check_rule_preconditions(builder, rule)
        if not rejects_whole_row:
            has_inputs = builder.text_builder.get_or_build(
                ("valid", rule.skip_if_null_fields),
                partial(_store_group_validity, builder, rule, flags_by_group[rule.skip_if_null_fields]),
            )
        quad = QuadColumns(tuple(build_terms_from_own_row(builder, rule)), has_inputs)
        if quad.terms[0].is_array:
            line_arrays.append((quad.build_nquads_line(), rule.is_reading))
        else:
            quads_by_subject.setdefault((rule.subject, rule.is_reading), []).append(quad)
    is_valid, reasons = _combine_rejection_conditions(list(flags.values()))
    explanation_array = _collect_rejection_messages(
        table,
        [F.when(reduce(or_, shared_flags), explanation) for shared_flags, explanation in explanations.values()],
    )
    subject_records = tuple(
        build_subject_quads_record(builder.build(subject).term, quads, stages, (subject, is_reading)).mark(
            is_reading=is_reading
        )
        for (subject, is_reading), quads in quads_by_subject.items()
    )
    joins = tuple((rule, rule.join) for rule in rules if rule.join is not None)
    return MappedRows(
        source_table=table,
        intermediate_columns=stages,
        is_valid=is_valid,
        rejection_reasons=reasons,
        rejection_messages=explanation_array,
        rules_with_joins=joins,
        quad_records_per_subject=subject_records,
        quads_per_subject=tuple(quads_by_subject.values()),
        nquads_line_arrays=tuple(line_arrays),
        error_rejects_whole_row=rejects_whole_row,
    )


def _store_group_validity(builder: RdfTermColumnBuilder, rule: QuadMappingRule, flags: list[Column]) -> Column:
    """Return a stored column that is true if the group of `rule` applies to a row, and none of `flags` rejects it."""
    is_valid = F.col(PARSE_ERROR_COLUMN).isNull() & ~any_true(flags)
    has_inputs = check_rule_preconditions(builder, rule)
    return builder.text_builder.intermediate_columns.store(
        ROW_VALIDITY_SELECT_STAGE,
        rule.skip_if_null_fields,
        is_valid if has_inputs is None else has_inputs & is_valid,
    )


def _collect_rejection_messages(table: SourceTable, explanations: list[Column]) -> Column:
    """Return an array of the distinct messages that explain why a source row was rejected.

    A CSV line that cannot be parsed also gets a hint about unclosed quotes, and a row with binary data gets
    `BINARY_ROW_HINT`.
    """
    if table.mapping_source.format == "csv" and not table.mapping_source.multiline:
        explanations = [
            *explanations,
            F.when(F.col(PARSE_ERROR_COLUMN) == RowRejectionReason.BAD_LINE.value, UNCLOSED_QUOTE_HINT),
        ]
    has_bad_encoding = F.col(PARSE_ERROR_COLUMN) == RowRejectionReason.BAD_ENCODING.value
    is_binary = has_bad_encoding & F.col(RAW_TEXT_COLUMN).rlike(CONTROL_CHARACTER_REGEX.pattern)
    return _collect_distinct_texts([*explanations, F.when(is_binary, BINARY_ROW_HINT)])


def _collect_distinct_texts(texts: list[Column]) -> Column:
    """Return an array of the distinct texts without nulls. With `array_compact`, Spark would generate no code."""
    return F.array_except(F.array(*texts), F.array(F.lit(None).cast("string")))


def build_quad_records(rows: MappedRows) -> DataFrame:
    """Return a frame with the quads of each valid row, grouped by subject, and an entry for each rejected row.

    The quads of rules with a join are not included.
    """
    if rows.intermediate_columns.positions_per_row == 1:
        return _select_records(rows, F.lit(0))
    records = _select_records(rows, F.col(POSITION_COLUMN))
    return records.where(F.col(SUBJECT_COLUMN).isNotNull() | (F.col(SOURCE_ROW_COUNT_COLUMN) > 0))


def _select_records(rows: MappedRows, position: Column) -> DataFrame:
    frame = rows.dataframe
    is_valid = F.col(_IS_ROW_VALID_COLUMN)
    rejection = build_rejected_row_record(
        build_rejection_json(
            rows.source_table.mapping_source, rows.rejection_reasons, rows.rejection_messages, position
        )
    )
    if (
        len(rows.quad_records_per_subject) == 1
        and not rows.nquads_line_arrays
        and rows.error_rejects_whole_row
        and rows.intermediate_columns.positions_per_row == 1
    ):
        return frame.select(
            *rows.quad_records_per_subject[0].when(is_valid, otherwise=rejection).to_named_columns(F.lit(1)),
            *rows.passed_columns,
        )

    def to_struct(record: SubjectQuadsColumns, row_count: Column) -> Column:
        # Spark's optimizer can lose a column that is selected beside a generator.
        return F.struct(*record.to_named_columns(row_count), *rows.passed_columns)

    def convert_line(*, is_reading: bool) -> Callable[[Column], Column]:
        return lambda line: to_struct(record_from_nquads_line(line).mark(is_reading=is_reading), F.lit(0))

    # A row must be counted even if it produces no quads.
    first, *others = rows.quad_records_per_subject or [build_rejected_row_record(F.lit(None))]
    arrays = [
        F.array(to_struct(first, is_valid & (position == 0)), *[to_struct(record, F.lit(0)) for record in others])
    ]
    for lines, is_reading in rows.nquads_line_arrays:
        lines_or_empty = F.coalesce(lines, F.array().cast("array<string>"))
        arrays.append(F.transform(lines_or_empty, convert_line(is_reading=is_reading)))
    rejected_row = F.array(to_struct(rejection, F.lit(1)))
    if rows.error_rejects_whole_row:
        return frame.select(F.inline(F.when(is_valid, F.concat(*arrays)).otherwise(rejected_row)))
    return frame.select(F.inline(F.concat(*arrays, F.when(is_valid, F.array()).otherwise(rejected_row))))


def build_rejection_json(
    source: MappingSource, reasons: Column, explanations: Column | None = None, position: Column | None = None
) -> Column:
    """Return a JSON object with the location, the reasons and the raw text of a rejected row."""
    if explanations is None:
        explanations = F.array().cast("array<string>")
    file = build_original_file_uri(source.origins).alias(FILE_URI_COLUMN)
    location = (F.lit(source.name).alias("source"), file, FILE_SPLIT_OFFSET_COLUMN, ROW_INDEX_COLUMN)
    return F.to_json(
        F.struct(
            *location,
            reasons.alias("reasons"),
            explanations.alias("why"),
            RAW_TEXT_COLUMN,
            F.lit(0 if position is None else position).alias("position"),
        )
    )


def build_terms_from_own_row(builder: RdfTermColumnBuilder, rule: QuadMappingRule) -> list[RdfTermColumn]:
    """Return the RDF terms that a mapping rule takes from the row itself, and not from a joined row."""
    terms = (rule.subject, rule.predicate, None if rule.join else rule.object, rule.graph)
    return [builder.build(term) for term in terms if term is not None]


def check_rule_preconditions(builder: RdfTermColumnBuilder, rule: QuadMappingRule) -> Column | None:
    """Return a column that is true if a row has values in all of the rule's `skip_if_null_fields`.

    Return None if the rule has no such fields.
    """
    if not rule.skip_if_null_fields:
        return None
    return builder.text_builder.get_or_build(
        ("given", rule.skip_if_null_fields),
        lambda: reduce(and_, map(builder.row_has_value, rule.skip_if_null_fields)),
    )


def _collect_rule_rejections(
    builder: RdfTermColumnBuilder, rule: QuadMappingRule
) -> list[tuple[Hashable, RowRejectionCondition]]:
    """Return the conditions under which a mapping rule rejects a row, each with a key for deduplication."""
    terms = build_terms_from_own_row(builder, rule)
    flags = [flag for term in terms for flag in term.rejection_conditions]
    keyed_flags: list[tuple[Hashable, RowRejectionCondition]] = [
        ((rule.skip_if_null_fields, reason, id(flag)), (reason, flag)) for reason, flag in flags
    ]
    if rule.rejects_row_on_null_term and (variable_terms := [term for term in terms if term.constant_term is None]):
        key = ("missing", rule.skip_if_null_fields, *[id(term) for term in variable_terms])
        is_missing = builder.text_builder.get_or_build(key, lambda: _is_value_missing(variable_terms, flags))
        names = [
            field.name
            for field in list_field_references(rule.object.expression)
            if not isinstance(field, UnpivotedText)
        ]
        if names and rule.join is None:
            builder.text_builder.built_column_cache["why", id(is_missing)] = F.when(
                _is_value_missing([builder.build(rule.object)], ()),
                f"{' or '.join(names)}: there is no value",
            )
        keyed_flags.append((key, (RowRejectionReason.MISSING_VALUE, is_missing)))
    return keyed_flags


def _combine_rejection_conditions(flags: list[RowRejectionCondition]) -> tuple[Column, Column]:
    """Return two columns: whether a row is valid, and all reasons for rejecting it."""
    fault = F.col(PARSE_ERROR_COLUMN)
    if not flags:
        return fault.isNull(), F.array(fault)
    flagged_reasons = _collect_distinct_texts([F.when(flag, reason.value) for reason, flag in flags])
    reasons = F.when(fault.isNotNull(), F.array(fault)).otherwise(F.sort_array(flagged_reasons))
    return fault.isNull() & ~any_true([flag for _, flag in flags]), reasons


def _is_value_missing(terms: Sequence[RdfTermColumn], flags: Sequence[RowRejectionCondition]) -> Column:
    """Return whether one of the RDF terms is null although none of the conditions in `flags` rejects the row."""
    is_missing = reduce(or_, [F.size(term.term) == 0 if term.is_array else term.term.isNull() for term in terms])
    return is_missing & ~any_true([flag for _, flag in flags])
