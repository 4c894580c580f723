"""Builds the record for one subject of a row: its distinct quads in byte order.

Usually each rule has a different constant predicate, so the order is known in advance. Otherwise the quads of
each row are sorted.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from pyspark.sql import Column
from pyspark.sql import functions as F

from triplewire.clients.historic.lexical import (
    RDF_TYPE,
    SOSA_MADE_BY_SENSOR,
    SOSA_OBSERVATION,
    SOSA_OBSERVED_PROPERTY,
    SOSA_RESULT_TIME,
    SOSA_SIMPLE_RESULT,
)

from .records import (
    IS_OBSERVATION_COLUMN,
    MAXIMUM_COLUMN,
    MINIMUM_COLUMN,
    OBSERVATION_TIME_COLUMN,
    PROPERTY_IRI_COLUMN,
    QUAD_COUNT_COLUMN,
    QUADS_COLUMN,
    REPEATED_QUAD_COUNT_COLUMN,
    SENSOR_IRI_COLUMN,
    SUBJECT_COLUMN,
    SubjectQuadsColumns,
)
from .term_maps import RdfTermColumn
from .texts import NQUADS_LINES_SELECT_STAGE, SORTED_LINES_SELECT_STAGE, IntermediateSparkColumns

_LINE_SEPARATOR: Final = "\n"


@dataclass(frozen=True, slots=True)
class QuadColumns:
    """Spark columns for the subject, predicate, object and graph of the quad that one mapping rule produces.

    A source row produces the quad only if it satisfies `emit_condition`.
    """

    terms: tuple[RdfTermColumn, ...]
    emit_condition: Column | None = None

    def build_nquads_line(self) -> Column:
        """Return a column with the quad as an N-Quads line or an array of lines, or null if a row produces no quad."""
        line = join_terms_into_nquads(self.terms)
        return line if self.emit_condition is None else F.when(self.emit_condition, line)

    @property
    def constant_text_after_subject(self) -> str:
        """The constant text that follows the subject in the quad's N-Quads line, usually the predicate."""
        first_piece = _merge_adjacent_constant_terms(self.terms[1:])[0]
        return first_piece if isinstance(first_piece, str) else ""

    @property
    def is_emitted_for_every_row(self) -> bool:
        """Whether a source row needs only a non-null subject to produce the quad.

        This is so if there is no condition and all other terms are constant.
        """
        return self.emit_condition is None and all(term.constant_term is not None for term in self.terms[1:])


def build_subject_quads_record(
    subject: Column, quads: Sequence[QuadColumns], stages: IntermediateSparkColumns, key: Hashable
) -> SubjectQuadsColumns:
    """Return Spark columns with the sorted, distinct quads that a source row produces for `subject`."""
    if any(_has_array_term(quad.terms) for quad in quads):
        return _build_record_by_sorting_quads(subject, quads, stages, key)
    ordered = sorted(quads, key=lambda quad: quad.constant_text_after_subject.encode())
    if any(
        next_quad.constant_text_after_subject.startswith(quad.constant_text_after_subject)
        for quad, next_quad in pairwise(ordered)
    ):
        return _build_record_by_sorting_quads(subject, quads, stages, key)
    return _build_record_from_ordered_quads(subject, ordered, stages, key)


def join_terms_into_nquads(terms: Sequence[RdfTermColumn]) -> Column:
    """Join RDF terms into an N-Quads line. The result is null if any term is null.

    If some terms are arrays, the result is an array with a line for each combination.
    """
    if not _has_array_term(terms):
        return F.concat(
            *[F.lit(piece) if isinstance(piece, str) else piece for piece in _merge_adjacent_constant_terms(terms)]
        )
    return _build_lines_for_term_arrays(list(terms), [])


def _has_array_term(terms: Sequence[RdfTermColumn]) -> bool:
    """Return whether any of the terms is an array."""
    return any(term.is_array for term in terms)


def _build_record_from_ordered_quads(
    subject: Column, rule_quads: Sequence[QuadColumns], stages: IntermediateSparkColumns, key: Hashable
) -> SubjectQuadsColumns:
    lines = [
        stages.store(NQUADS_LINES_SELECT_STAGE, (key, number), quad.build_nquads_line())
        for number, quad in enumerate(rule_quads)
    ]
    quads = F.concat_ws(_LINE_SEPARATOR, *lines) if len(lines) > 1 else lines[0]
    quad_count = F.lit(sum(quad.is_emitted_for_every_row for quad in rule_quads))
    for line, quad in zip(lines, rule_quads, strict=True):
        if not quad.is_emitted_for_every_row:
            quad_count = quad_count + line.isNotNull().cast("int")
    if not any(quad.is_emitted_for_every_row for quad in rule_quads):
        subject = F.when(F.coalesce(*lines).isNotNull(), subject)
    return SubjectQuadsColumns(
        {SUBJECT_COLUMN: subject, QUADS_COLUMN: quads, QUAD_COUNT_COLUMN: quad_count} | build_report_columns(rule_quads)
    )


def _build_record_by_sorting_quads(
    subject: Column, rule_quads: Sequence[QuadColumns], stages: IntermediateSparkColumns, key: Hashable
) -> SubjectQuadsColumns:
    empty_array = F.array().cast("array<string>")
    single_lines = [quad.build_nquads_line() for quad in rule_quads if not _has_array_term(quad.terms)]
    arrays = [F.array(*single_lines)] if single_lines else []
    arrays += [F.coalesce(quad.build_nquads_line(), empty_array) for quad in rule_quads if _has_array_term(quad.terms)]
    all_lines = stages.store(NQUADS_LINES_SELECT_STAGE, key, F.array_compact(F.concat(*arrays)))
    lines = stages.store(SORTED_LINES_SELECT_STAGE, key, F.sort_array(F.array_distinct(all_lines)))
    return SubjectQuadsColumns(
        {
            SUBJECT_COLUMN: F.when(F.size(lines) > 0, subject),
            QUADS_COLUMN: F.array_join(lines, _LINE_SEPARATOR),
            QUAD_COUNT_COLUMN: F.size(lines),
            REPEATED_QUAD_COUNT_COLUMN: F.size(all_lines) - F.size(lines),
        }
        | build_report_columns(rule_quads)
    )


def build_report_columns(quads: Sequence[QuadColumns]) -> dict[str, Column]:
    """Return the columns of a record that the report reads, from the terms of a subject's quads."""
    columns = {}
    for name, predicate, convert in (
        (IS_OBSERVATION_COLUMN, RDF_TYPE, lambda term: F.when(term.term == SOSA_OBSERVATION, F.lit(True))),
        (SENSOR_IRI_COLUMN, SOSA_MADE_BY_SENSOR, RdfTermColumn.read_iri),
        (PROPERTY_IRI_COLUMN, SOSA_OBSERVED_PROPERTY, RdfTermColumn.read_iri),
        (OBSERVATION_TIME_COLUMN, SOSA_RESULT_TIME, RdfTermColumn.read_time_us),
        (MINIMUM_COLUMN, SOSA_SIMPLE_RESULT, RdfTermColumn.read_number),
        (MAXIMUM_COLUMN, SOSA_SIMPLE_RESULT, RdfTermColumn.read_number),
    ):
        choose = F.array_min if name == MINIMUM_COLUMN else F.array_max
        values = [
            _convert_object(quad, predicate, convert, choose)
            for quad in quads
            if quad.terms[1].constant_term in {None, predicate}
        ]
        if values:
            columns[name] = values[0] if len(values) == 1 else choose(F.array(*values))
    return columns


def _convert_object(
    quad: QuadColumns, predicate: str, convert: Callable[[RdfTermColumn], Column], choose: Callable[[Column], Column]
) -> Column:
    """Convert the object of a quad that has `predicate`, and else return null. `choose` picks one of several."""
    predicates, objects = quad.terms[1:3]
    if objects.is_array:
        value = choose(F.transform(objects.term, lambda term: convert(RdfTermColumn(term))))
    else:
        value = convert(objects)
    if predicates.is_array:
        value = F.when(F.array_contains(predicates.term, predicate), value)
    elif predicates.constant_term is None:
        value = F.when(predicates.term == predicate, value)
    return value if quad.emit_condition is None else F.when(quad.emit_condition, value)


def _merge_adjacent_constant_terms(terms: Sequence[RdfTermColumn]) -> list[str | Column]:
    """Return the strings and columns to concatenate into an N-Quads line, with adjacent constants merged."""
    pieces: list[str | Column] = [""]
    for term in terms:
        piece = term.constant_term if term.constant_term is not None else term.term
        if isinstance(piece, str) and isinstance(pieces[-1], str):
            pieces[-1] += f"{piece} "
        elif isinstance(piece, str):
            pieces.append(f"{piece} ")
        else:
            pieces += [piece, " "]
    pieces = [*pieces[:-1], f"{pieces[-1]}."]
    return [piece for piece in pieces if not isinstance(piece, str) or piece]


def _build_lines_for_term_arrays(remaining_terms: list[RdfTermColumn], bound_terms: list[RdfTermColumn]) -> Column:
    if not remaining_terms:
        return F.array(join_terms_into_nquads(bound_terms))
    first, *others = remaining_terms
    if not first.is_array:
        return _build_lines_for_term_arrays(others, [*bound_terms, first])
    return F.flatten(
        F.transform(first.term, lambda term: _build_lines_for_term_arrays(others, [*bound_terms, RdfTermColumn(term)]))
    )
