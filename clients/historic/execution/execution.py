"""Applies all rules of a mapping to one source in a single pass, using only Spark SQL expressions.

The output consists of records (`records.py`) for both valid and rejected rows. Both kinds go through the same
shuffle, so that each row is read only once.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from dataclasses import dataclass
from functools import reduce
from operator import and_, or_
from typing import Final

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F  # noqa: N812

from triplewire.clients.historic.plan import (
    JoinSpec,
    MappingPlan,
    PercentEncoding,
    QuadRule,
    Reference,
    RejectionReason,
    TermMap,
)
from triplewire.clients.historic.sources.table import BLOCK, FAULT, FILE, RAW, ROW_INDEX, SourceTable

from .cells import RejectionFlag, any_true
from .records import LINE, RecordColumns, record_from_line, records_from_lines, rejected_record
from .statements import QuadColumns, build_subject_record, join_terms
from .term_maps import TermBuilder, TermColumn
from .texts import VALIDITY_STEP, TextBuilder

_IS_VALID_COLUMN: Final = "_ok"
_UNCLOSED_QUOTE_HINT: Final = (
    "a quote is not closed where its cell ends; if cells have line ends, set multiline = true"
)


@dataclass(frozen=True, slots=True)
class MappedRows:
    """The rows of one source, with the columns that the mapping's rules compute.

    Attributes:
        table: The source table.
        frame: The table's columns, the intermediate columns, and `_ok`, which is false for a rejected row.
        reasons: The rejection reasons of a rejected row.
        explanations: Messages that name the offending values of a rejected row.
        joins: The rules that need a join, and are therefore evaluated separately.
        subject_records: One record for each subject of a valid row.
        line_arrays: Arrays of complete lines, for rules that produce several subjects per row.
        rejects_whole_row: If false, a rejected row still produces the quads of its valid rule groups.
    """

    table: SourceTable
    frame: DataFrame
    reasons: Column
    explanations: Column
    joins: tuple[tuple[QuadRule, JoinSpec], ...]
    subject_records: tuple[RecordColumns, ...]
    line_arrays: tuple[Column, ...]
    rejects_whole_row: bool = True


def apply_rules(table: SourceTable, mapping: MappingPlan) -> MappedRows:
    """Build the columns that apply a source's rules to its rows.

    Raises:
        SourceError: A rule refers to a missing column.
    """
    builder = TermBuilder(TextBuilder(table), mapping.base_iri)
    rules = [rule for rule in mapping.rules if rule.source == table.source.name]
    steps = builder.text_builder.steps
    flags: dict[Hashable, RejectionFlag] = {}
    explanations: dict[int, tuple[list[Column], Column]] = {}
    flags_by_group: dict[tuple[Reference, ...], list[Column]] = {rule.preconditions: [] for rule in rules}
    for rule in rules:
        has_inputs = _has_required_inputs(builder, rule)
        for key, (reason, flag) in _collect_rule_flags(builder, rule):
            if key not in flags:
                flags[key] = (reason, flag if has_inputs is None else has_inputs & flag)
                flags_by_group[rule.preconditions].append(flags[key][1])
                if (explanation := builder.text_builder.cache.get(("why", id(flag)))) is not None:
                    explanations.setdefault(id(flag), ([], explanation))[0].append(flags[key][1])
    rejects_whole_row = len(flags_by_group) == 1
    quads_by_subject: dict[TermMap, list[QuadColumns]] = {}
    line_arrays: list[Column] = []
    for rule in rules:
        if rule.join is not None:
            continue
        has_inputs = _has_required_inputs(builder, rule)
        if not rejects_whole_row:
            is_group_valid = F.col(FAULT).isNull() & ~any_true(flags_by_group[rule.preconditions])
            has_inputs = steps.store(
                VALIDITY_STEP,
                rule.preconditions,
                is_group_valid if has_inputs is None else has_inputs & is_group_valid,
            )
        quad = QuadColumns(tuple(_build_child_terms(builder, rule)), has_inputs)
        if quad.terms[0].is_array:
            line_arrays.append(quad.build_line())
        else:
            quads_by_subject.setdefault(rule.subject, []).append(quad)
    is_valid, reasons = _combine_flags(list(flags.values()))
    explanation_array = _collect_explanations(
        table,
        [
            F.when(reduce(or_, shared_flags), explanation)
            for shared_flags, explanation in explanations.values()
        ],
    )
    subject_records = tuple(
        build_subject_record(builder.build(subject).term, quads, steps, subject)
        for subject, quads in quads_by_subject.items()
    )
    frame = steps.add_to(table.frame).withColumn(_IS_VALID_COLUMN, is_valid)
    joins = tuple((rule, rule.join) for rule in rules if rule.join is not None)
    return MappedRows(
        table,
        frame,
        reasons,
        explanation_array,
        joins,
        subject_records,
        tuple(line_arrays),
        rejects_whole_row,
    )


def _collect_explanations(table: SourceTable, explanations: list[Column]) -> Column:
    """Return an array of the distinct non-null explanations, with a hint for an unparsable CSV line."""
    if table.source.format == "csv" and not table.source.multiline:
        explanations = [
            *explanations,
            F.when(F.col(FAULT) == RejectionReason.BAD_LINE.value, _UNCLOSED_QUOTE_HINT),
        ]
    return F.array_distinct(F.array_compact(F.array(*explanations)))


def build_records(rows: MappedRows) -> DataFrame:
    """Return the records of the valid and the rejected rows, without the quads of joins."""
    frame, is_valid = rows.frame, F.col(_IS_VALID_COLUMN)
    rejection = rejected_record(build_rejection_json(rows.table.source.name, rows.reasons, rows.explanations))
    if len(rows.subject_records) == 1 and not rows.line_arrays and rows.rejects_whole_row:
        return frame.select(
            *rows.subject_records[0].when(is_valid).otherwise(rejection).to_named_columns(F.lit(1))
        )
    # A row must be counted even if it produces no quads.
    first, *others = rows.subject_records or [rejected_record(F.lit(None))]
    record_columns = [
        first.to_named_columns(is_valid.cast("int")),
        *[record.to_named_columns(F.lit(0)) for record in others],
    ]
    arrays = [F.array(*[F.struct(*columns) for columns in record_columns])]
    for lines in rows.line_arrays:
        lines_or_empty = F.coalesce(lines, F.array().cast("array<string>"))
        arrays.append(
            F.transform(
                lines_or_empty, lambda line: F.struct(*record_from_line(line).to_named_columns(F.lit(0)))
            )
        )
    rejected_row = F.array(F.struct(*rejection.to_named_columns(F.lit(1))))
    if rows.rejects_whole_row:
        return frame.select(F.inline(F.when(is_valid, F.concat(*arrays)).otherwise(rejected_row)))
    return frame.select(F.inline(F.concat(*arrays, F.when(is_valid, F.array()).otherwise(rejected_row))))


def build_rejection_json(source: str, reasons: Column, explanations: Column | None = None) -> Column:
    """Return a JSON object with the location, the reasons and the raw text of a rejected row."""
    if explanations is None:
        explanations = F.array().cast("array<string>")
    location = (F.lit(source).alias("source"), FILE, BLOCK, ROW_INDEX)
    return F.to_json(F.struct(*location, reasons.alias("reasons"), explanations.alias("why"), RAW))


def build_join_records(rows: MappedRows, parents: dict[str, SourceTable], base_iri: str) -> list[DataFrame]:
    """Return one frame of records for each rule with a join, by joining the valid rows with the parent's rows."""
    return [_join_rule(rows, rule, join, parents[join.parent], base_iri) for rule, join in rows.joins]


def _build_child_terms(builder: TermBuilder, rule: QuadRule) -> list[TermColumn]:
    """Return the terms of a rule that come from the row itself. With a join, the object comes from the parent instead."""
    terms = (rule.subject, rule.predicate, None if rule.join else rule.object, rule.graph)
    return [builder.build(term) for term in terms if term is not None]


def _has_required_inputs(builder: TermBuilder, rule: QuadRule) -> Column | None:
    """Return whether a row has all values in `rule.given`, or None if the rule has no such condition."""
    if not rule.preconditions:
        return None
    return builder.text_builder.get_or_build(
        ("given", rule.preconditions), lambda: reduce(and_, map(builder.has_value, rule.preconditions))
    )


def _collect_rule_flags(builder: TermBuilder, rule: QuadRule) -> list[tuple[Hashable, RejectionFlag]]:
    """Return the rejection flags of a rule, each with a key that identifies flags that several rules share."""
    terms = _build_child_terms(builder, rule)
    flags = [flag for term in terms for flag in term.flags]
    keyed_flags: list[tuple[Hashable, RejectionFlag]] = [
        ((rule.preconditions, reason, id(flag)), (reason, flag)) for reason, flag in flags
    ]
    if rule.required and (variable_terms := [term for term in terms if term.constant is None]):
        key = ("missing", rule.preconditions, *[id(term) for term in variable_terms])
        is_missing = builder.text_builder.get_or_build(key, lambda: _is_value_missing(variable_terms, flags))
        keyed_flags.append((key, (RejectionReason.MISSING_VALUE, is_missing)))
    return keyed_flags


def _combine_flags(flags: list[RejectionFlag]) -> tuple[Column, Column]:
    """Return two columns: whether a row is valid, and all reasons for rejecting it."""
    fault = F.col(FAULT)
    if not flags:
        return fault.isNull(), F.array(fault)
    flagged_reasons = F.array_compact(F.array(*[F.when(flag, reason.value) for reason, flag in flags]))
    reasons = F.when(fault.isNotNull(), F.array(fault)).otherwise(
        F.array_sort(F.array_distinct(flagged_reasons))
    )
    return fault.isNull() & ~any_true([flag for _, flag in flags]), reasons


def _join_rule(
    rows: MappedRows, rule: QuadRule, join: JoinSpec, parent: SourceTable, base_iri: str
) -> DataFrame:
    """Join the child's keys and terms with the parent's keys and objects, and return one record for each line."""
    builder = TermBuilder(TextBuilder(rows.table), base_iri)
    terms = _build_child_terms(builder, rule)
    has_inputs = _has_required_inputs(builder, rule)
    keys = [builder.text_builder.build(child, PercentEncoding.NONE).text for child, _ in join.key_pairs]
    child_columns = [
        *[_as_term_array(term).alias(f"term{n}") for n, term in enumerate(terms)],
        *_alias_numbered("key", keys),
    ]
    # Start again from the table's columns, because the new intermediate columns reuse the names of the earlier
    # ones.
    valid_rows = rows.frame.where(F.col(_IS_VALID_COLUMN)).select(*rows.table.frame.columns)
    children = (
        builder.text_builder.steps.add_to(valid_rows)
        .where(F.lit(True) if has_inputs is None else has_inputs)
        .select(*child_columns)
    )
    parents = _select_parent_objects(TermBuilder(TextBuilder(parent), base_iri), rule, join)
    pairs = (
        children.join(parents, [f"key{n}" for n in range(len(keys))]) if keys else children.crossJoin(parents)
    )
    joined_terms = [TermColumn(F.col(f"term{n}"), is_array=True) for n in range(len(terms))]
    joined_terms.insert(2, TermColumn(F.col("object"), is_array=True))
    lines = pairs.select(F.explode(join_terms(joined_terms)).alias(LINE)).where(F.col(LINE).isNotNull())
    return records_from_lines(lines)


def _select_parent_objects(parent_builder: TermBuilder, rule: QuadRule, join: JoinSpec) -> DataFrame:
    """Return the join keys and objects of the parent's rows, skipping rows whose subject is invalid."""
    object_term = parent_builder.build(rule.object)
    keys = _alias_numbered(
        "key",
        [parent_builder.text_builder.build(key, PercentEncoding.NONE).text for _, key in join.key_pairs],
    )
    is_valid = F.col(FAULT).isNull() & ~any_true([flag for _, flag in object_term.flags])
    frame = parent_builder.text_builder.steps.add_to(parent_builder.text_builder.table.frame).where(is_valid)
    return frame.select(_as_term_array(object_term).alias("object"), *keys)


def _alias_numbered(prefix: str, columns: list[Column]) -> list[Column]:
    return [column.alias(f"{prefix}{n}") for n, column in enumerate(columns)]


def _as_term_array(term: TermColumn) -> Column:
    return term.term if term.is_array else F.array_compact(F.array(term.term))


def _is_value_missing(terms: Sequence[TermColumn], flags: Sequence[RejectionFlag]) -> Column:
    """Return whether one of the terms is null although no rejection flag explains it."""
    is_missing = reduce(
        or_, [F.size(term.term) == 0 if term.is_array else term.term.isNull() for term in terms]
    )
    return is_missing & ~any_true([flag for _, flag in flags])
