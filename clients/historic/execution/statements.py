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
from pyspark.sql import functions as F  # noqa: N812

from .records import (
    MADE_BY_SENSOR,
    RDF_TYPE,
    RESULT_TIME,
    SOSA_OBSERVATION,
    RecordColumns,
    parse_epoch_micros,
    record_from_line,
)
from .term_maps import TermColumn
from .texts import LINES_STEP, ColumnSteps

_LINE_SEPARATOR: Final = "\n"


@dataclass(frozen=True, slots=True)
class QuadColumns:
    """The subject, predicate, object and graph of one rule. A row produces the quad only if it satisfies `condition`."""

    terms: tuple[TermColumn, ...]
    condition: Column | None = None

    def build_line(self) -> Column:
        """Return the quad as a line or an array of lines, or null if the row does not produce it."""
        line = join_terms(self.terms)
        return line if self.condition is None else F.when(self.condition, line)

    @property
    def constant_prefix(self) -> str:
        """The text that follows the subject in every row."""
        first_piece = _merge_constant_pieces(self.terms[1:])[0]
        return first_piece if isinstance(first_piece, str) else ""

    @property
    def is_always_present(self) -> bool:
        """Whether every row that has the subject produces this quad."""
        return self.condition is None and all(term.constant is not None for term in self.terms[1:])


def build_subject_record(
    subject: Column, quads: Sequence[QuadColumns], steps: ColumnSteps, key: Hashable
) -> RecordColumns:
    """Return the record with all quads that a row produces for `subject`."""
    if any(_has_array_term(quad.terms) for quad in quads):
        return _build_sorted_record(subject, quads, steps, key)
    ordered = sorted(quads, key=lambda quad: quad.constant_prefix.encode())
    if any(
        next_quad.constant_prefix.startswith(quad.constant_prefix) for quad, next_quad in pairwise(ordered)
    ):
        return _build_sorted_record(subject, quads, steps, key)
    return _build_presorted_record(subject, ordered, steps, key)


def join_terms(terms: Sequence[TermColumn]) -> Column:
    """Join terms into a line, or into an array with a line for each combination. The result is null if any term is null."""
    if not _has_array_term(terms):
        return F.concat(
            *[F.lit(piece) if isinstance(piece, str) else piece for piece in _merge_constant_pieces(terms)]
        )
    return _build_line_combinations(list(terms), [])


def _has_array_term(terms: Sequence[TermColumn]) -> bool:
    """Return whether any of the terms is an array."""
    return any(term.is_array for term in terms)


def _build_presorted_record(
    subject: Column, rule_quads: Sequence[QuadColumns], steps: ColumnSteps, key: Hashable
) -> RecordColumns:
    lines = [
        steps.store(LINES_STEP, (key, number), quad.build_line()) for number, quad in enumerate(rule_quads)
    ]
    quads = F.concat_ws(_LINE_SEPARATOR, *lines) if len(lines) > 1 else lines[0]
    quad_count = F.lit(sum(quad.is_always_present for quad in rule_quads))
    for line, quad in zip(lines, rule_quads, strict=True):
        if not quad.is_always_present:
            quad_count = quad_count + line.isNotNull().cast("int")
    if not any(quad.is_always_present for quad in rule_quads):
        subject = F.when(F.coalesce(*lines).isNotNull(), subject)
    is_observation = _extract_object_value(
        rule_quads, RDF_TYPE, lambda term: F.when(term == SOSA_OBSERVATION, F.lit(True))
    )
    sensor = _extract_object_value(rule_quads, MADE_BY_SENSOR, _strip_iri_brackets)
    return RecordColumns(
        subject,
        quads,
        quad_count,
        is_observation,
        sensor,
        _extract_object_value(rule_quads, RESULT_TIME, _literal_to_epoch_micros),
    )


def _build_sorted_record(
    subject: Column, rule_quads: Sequence[QuadColumns], steps: ColumnSteps, key: Hashable
) -> RecordColumns:
    empty_array = F.array().cast("array<string>")
    single_lines = [quad.build_line() for quad in rule_quads if not _has_array_term(quad.terms)]
    arrays = [F.array(*single_lines)] if single_lines else []
    arrays += [
        F.coalesce(quad.build_line(), empty_array) for quad in rule_quads if _has_array_term(quad.terms)
    ]
    sorted_lines = F.sort_array(F.array_distinct(F.array_compact(F.concat(*arrays))))
    lines = steps.store(LINES_STEP, key, sorted_lines)
    line_records = F.transform(
        lines, lambda line: F.struct(*record_from_line(line).to_named_columns(F.lit(0)))
    )
    return RecordColumns(
        F.when(F.size(lines) > 0, subject),
        F.array_join(lines, _LINE_SEPARATOR),
        F.size(lines),
        F.array_max(line_records.getField("typed")),
        F.array_max(line_records.getField("sensor")),
        F.array_max(line_records.getField("time")),
    )


def _extract_object_value(
    quads: Sequence[QuadColumns], predicate: str, convert: Callable[[Column], Column]
) -> Column:
    """Apply `convert` to the objects of `predicate` and return the greatest result, or null if there is no such object."""
    columns = []
    for quad in quads:
        predicate_term, object_term = quad.terms[1:3]
        if predicate_term.constant not in {None, predicate}:
            continue
        column = convert(object_term.term)
        if predicate_term.constant is None:
            column = F.when(predicate_term.term == predicate, column)
        columns.append(column if quad.condition is None else F.when(quad.condition, column))
    if not columns:
        return F.lit(None)
    return F.greatest(*columns) if len(columns) > 1 else columns[0]


def _strip_iri_brackets(term: Column) -> Column:
    return F.when(term.startswith("<"), F.substring(term, F.lit(2), F.length(term) - 2))


def _literal_to_epoch_micros(term: Column) -> Column:
    return F.when(
        term.startswith('"'), parse_epoch_micros(F.substring_index(F.substring_index(term, '"', 2), '"', -1))
    )


def _merge_constant_pieces(terms: Sequence[TermColumn]) -> list[str | Column]:
    """Return the pieces of a line, with adjacent constants merged into one string."""
    pieces: list[str | Column] = [""]
    for term in terms:
        piece = term.constant if term.constant is not None else term.term
        if isinstance(piece, str) and isinstance(pieces[-1], str):
            pieces[-1] += f"{piece} "
        elif isinstance(piece, str):
            pieces.append(f"{piece} ")
        else:
            pieces += [piece, " "]
    pieces = [*pieces[:-1], f"{pieces[-1]}."]
    return [piece for piece in pieces if not isinstance(piece, str) or piece]


def _build_line_combinations(remaining_terms: list[TermColumn], bound_terms: list[TermColumn]) -> Column:
    if not remaining_terms:
        return F.array(join_terms(bound_terms))
    first, *others = remaining_terms
    if not first.is_array:
        return _build_line_combinations(others, [*bound_terms, first])
    return F.flatten(
        F.transform(
            first.term, lambda term: _build_line_combinations(others, [*bound_terms, TermColumn(term)])
        )
    )
