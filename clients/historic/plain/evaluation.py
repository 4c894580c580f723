"""Evaluates a mapping plan row by row.

Rows are dicts of str, int, float, bool and None, plus dicts and lists for JSON. A row that is a JSON array has the
indexes as its keys. The result must equal Spark's, and the tests compare the two. They share little: here Oxigraph
validates IRIs, and Python parses numbers and times.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final, TypeAlias

from pyoxigraph import NamedNode

from triplewire.broker.values.ids import read_id
from triplewire.broker.values.missing import build_missing_value_pattern, parse_finite_number
from triplewire.broker.values.namespaces import XSD
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.lexical import LANGUAGE_TAG_PATTERN, SCHEME_PATTERN, skolem_iri_prefix
from triplewire.clients.historic.plan import (
    FILE_NAME_FIELD,
    ConstantTerm,
    FilteredField,
    GeometryFormat,
    LookupTableExpression,
    MappingExpression,
    MappingPlan,
    MappingSource,
    MixedFormat,
    NumberFormat,
    PercentEncoding,
    QuadMappingRule,
    RowRejectionReason,
    SourceFieldReference,
    StateFormat,
    TermMap,
    TermType,
    TimeFormat,
    ValueFormat,
    describe_expected_format,
    list_field_references,
)
from triplewire.clients.historic.typed_literals import MAX_QUOTED_CHARS, find_literal_check

from .terms import (
    RowRejected,
    encode_template_value,
    escape_literal,
    format_natural_value,
    parse_geometry,
    parse_mixed_value,
    parse_number,
    parse_state,
)
from .times import parse_time

Row: TypeAlias = Mapping[str, Any]
Quad: TypeAlias = tuple[str, ...]
"""The three or four terms of a quad, in the syntax of N-Quads."""

_SCHEME_REGEX: Final = re.compile(SCHEME_PATTERN)
_MAX_VALUE_CHARS_IN_MESSAGE: Final = 60
_UNKNOWN_ZONE: Final = "?"  # An empty zone would leave the time without an offset.


@dataclass(slots=True)
class MappedRow:
    """The quads of one row, and the reasons and explanations if some of its values were rejected.

    `reading_quads` are from the rules that are `is_reading`, and `other_quads` from all others.
    """

    reading_quads: list[Quad] = field(default_factory=list)
    other_quads: list[Quad] = field(default_factory=list)
    reasons: set[RowRejectionReason] = field(default_factory=set)
    explanations: list[str] = field(default_factory=list)

    @property
    def quads(self) -> list[Quad]:
        """All quads of the row."""
        return self.reading_quads + self.other_quads


def format_quad(quad: Quad) -> str:
    """Return a quad as a line of N-Quads, without the line ending."""
    return f"{' '.join(quad)} ."


class SourceMapper:
    """The rules of a mapping for one source.

    Only Spark imports a mapping with joins. The join here is the naive one with which tests compare Spark's: it
    searches all `parent_rows` for each row.
    """

    def __init__(
        self, mapping: MappingPlan, source: MappingSource, parent_rows: Mapping[str, Sequence[Row]] | None = None
    ) -> None:
        self.base_iri = mapping.base_iri
        self.parent_rows = parent_rows or {}
        self.constant_terms: dict[int, list[str]] = {}
        self._source = source
        self.rules_by_inputs: dict[tuple[SourceFieldReference, ...], list[QuadMappingRule]] = {}
        """Rules that need the same fields succeed or fail together."""
        for rule in mapping.rules:
            if rule.source_name == source.name:
                self.rules_by_inputs.setdefault(rule.skip_if_null_fields, []).append(rule)

    def accepts(self, row: Row) -> bool:
        """Return whether the source's `keep` and `drop` accept a row."""
        return all(
            _is_marker(next(iter(_select_values(row, reference)), ""), values) == must_match
            for conditions, must_match in ((self._source.keep, True), (self._source.drop, False))
            for reference, values in conditions
        )

    def map_row(self, row: Row, *, is_second_hour: bool = False) -> MappedRow:
        """Apply the rules to a row. `is_second_hour` places its time in the second of two equal hours.

        Raises:
            SourceError: The row lacks a column that a rule reads.
            SparkRequired: A time format has a letter that only Spark knows.
        """
        result = MappedRow()
        joined_quads: list[Quad] = []
        for inputs, rules in self.rules_by_inputs.items():
            evaluator = RowEvaluator(self, row, is_second_hour)
            if not all(map(evaluator.read_values, inputs)):
                continue
            reading_quads: list[Quad] = []
            other_quads: list[Quad] = []
            for rule in rules:
                quads = reading_quads if rule.is_reading else other_quads
                (quads if rule.join is None else joined_quads).extend(evaluator.build_quads(rule))
            if not evaluator.rejections:
                result.reading_quads += reading_quads
                result.other_quads += other_quads
            for reason, explanation in evaluator.rejections:
                result.reasons.add(reason)
                if explanation and explanation not in result.explanations:
                    result.explanations.append(explanation)
        if not result.reasons:  # A join needs the whole row.
            result.other_quads += joined_quads
        return result


@dataclass(slots=True)
class RowEvaluator:
    """An evaluator of expressions on one row. An invalid value gives no result, and is added to `rejections`."""

    mapper: SourceMapper
    row: Row
    is_second_hour: bool = False
    rejections: list[tuple[RowRejectionReason, str]] = field(default_factory=list)
    # Keyed by identity, because hashing a term map takes longer than evaluating it.
    _valid_terms: dict[int, list[str]] = field(default_factory=dict)

    def build_quads(self, rule: QuadMappingRule) -> Iterator[Quad]:
        """Return the quads that a rule generates from the row."""
        rejection_count = len(self.rejections)
        parts = [self._build_terms(rule.subject), self._build_terms(rule.predicate), self._build_objects(rule)]
        if rule.graph is not None:
            parts.append(self._build_terms(rule.graph))
        if rule.rejects_row_on_null_term and not all(parts) and len(self.rejections) == rejection_count:
            fields = [] if parts[2] or rule.join else list_field_references(rule.object.expression)
            name = " or ".join(field.name for field in fields)
            self.rejections.append((RowRejectionReason.MISSING_VALUE, name and f"{name}: there is no value"))
        return itertools.product(*parts)

    def _build_objects(self, rule: QuadMappingRule) -> list[str]:
        if rule.join is None:
            return self._build_terms(rule.object)
        objects: list[str] = []
        keys = [(self.build_texts(child), parent) for child, parent in rule.join.child_parent_key_pairs]
        for row in self.mapper.parent_rows[rule.join.parent_source_name]:
            parent = RowEvaluator(self.mapper, row)
            if all(set(texts) & set(parent.build_texts(parent_key)) for texts, parent_key in keys):
                terms = parent._build_terms(rule.object)
                objects += [] if parent.rejections else terms
        return objects

    def _build_terms(self, term_map: TermMap) -> list[str]:
        """Return the N-Quads terms that a term map generates, or none if a value is null or invalid."""
        key = id(term_map)
        terms = self.mapper.constant_terms.get(key) or self._valid_terms.get(key)
        if terms is not None:
            return terms
        terms = []
        rejection_count = len(self.rejections)
        check = find_literal_check(term_map)
        for text, datatype in self._build_typed_texts(term_map):
            if check is not None and not re.fullmatch(check.pattern, text, re.ASCII):
                quoted = text[:MAX_QUOTED_CHARS]
                self.rejections.append((check.reason, f"{check.label}: '{quoted}' {check.complaint}"))
                continue
            try:
                terms += self._format_terms(term_map, text, datatype)
            except RowRejected as rejection:
                self.rejections.append((rejection.args[0], ""))
        if len(terms) > 1:
            terms = list(dict.fromkeys(terms))  # `build_quads` would multiply repeated terms.
        if len(self.rejections) == rejection_count:
            is_constant = isinstance(term_map.expression, ConstantTerm) and term_map.type is TermType.IRI
            (self.mapper.constant_terms if is_constant else self._valid_terms)[key] = terms
        return terms

    def _format_terms(self, term_map: TermMap, text: str, datatype: str | None) -> Iterator[str]:
        if term_map.type is TermType.IRI:
            yield f"<{self._resolve_iri(text, term_map.base_iri)}>"
        elif term_map.type is TermType.BLANK:
            yield f"<{skolem_iri_prefix(self.mapper.base_iri)}{encode_template_value(text, PercentEncoding.IRI)}>"
        elif term_map.language is not None:
            for tag in self.build_texts(term_map.language):
                if not re.fullmatch(LANGUAGE_TAG_PATTERN, tag):
                    raise RowRejected(RowRejectionReason.BAD_LANGUAGE_TAG)
                yield f'"{escape_literal(text)}"@{tag}'
        else:
            datatypes: Sequence[str | None] = [datatype]
            if (declared := term_map.datatype) is not None:
                names = [declared] if isinstance(declared, str) else self.build_texts(declared, PercentEncoding.IRI)
                datatypes = [self._resolve_iri(name, term_map.base_iri) for name in names]
            for iri in datatypes:
                yield f'"{escape_literal(text)}"' + ("" if iri in (None, f"{XSD}string") else f"^^<{iri}>")

    def _resolve_iri(self, text: str, base: str | None) -> str:
        try:
            return NamedNode(text if _SCHEME_REGEX.match(text) else (base or self.mapper.base_iri) + text).value
        except ValueError:
            raise RowRejected(RowRejectionReason.BAD_IRI) from None

    def _build_typed_texts(self, term_map: TermMap) -> list[tuple[str, str | None]]:
        """Evaluate a term map's expression into texts, each with the datatype from the source or the conversion."""
        expression = term_map.expression
        if not isinstance(expression, SourceFieldReference):
            encoding = term_map.percent_encoding if term_map.type is TermType.IRI else PercentEncoding.NONE
            return [(text, None) for text in self.build_texts(expression, encoding)]
        datatype = term_map.datatype if isinstance(term_map.datatype, str) else None
        return self._convert_values(expression, term_map.value_format or expression.value_format, datatype)

    def build_texts(self, expression: MappingExpression, encoding: PercentEncoding = PercentEncoding.NONE) -> list[str]:
        """Evaluate an expression into one text for each combination of its values."""
        if isinstance(expression, ConstantTerm):
            return [expression.value]
        if isinstance(expression, SourceFieldReference):
            return [text for text, _ in self._convert_values(expression, expression.value_format, None)]
        if isinstance(expression, LookupTableExpression):
            table = dict(expression.table)
            names = self.build_texts(expression.key)
            for name in names:
                if name not in table:
                    complaint = "is not among the names in the mapping"
                    self._reject_value(RowRejectionReason.UNKNOWN_NAME, expression.key, name, complaint)
            return [table[name] for name in names if name in table]
        parts = [
            [part]
            if isinstance(part, str)
            else [encode_template_value(text, encoding) for text in self.build_texts(part)]
            for part in expression.pieces
        ]
        return list(map("".join, itertools.product(*parts)))

    def _convert_values(
        self, reference: SourceFieldReference, value_format: ValueFormat | None, datatype: str | None
    ) -> list[tuple[str, str | None]]:
        texts: list[tuple[str, str | None]] = []
        for value in self.read_values(reference):
            try:
                if value_format is None:
                    texts.append(format_natural_value(value))
                elif isinstance(value_format, MixedFormat):
                    texts.append(parse_mixed_value(value, value_format))
                elif isinstance(value_format, NumberFormat):
                    texts.append(parse_number(value, value_format, datatype))
                elif isinstance(value_format, StateFormat):
                    texts.append(parse_state(value, value_format))
                elif isinstance(value_format, GeometryFormat):
                    texts.append((parse_geometry(value, value_format), datatype))
                else:
                    time = parse_time(value, self.apply_row_zone(value_format), is_second_hour=self.is_second_hour)
                    text = time.partition("T")[0] if datatype == f"{XSD}date" else time
                    texts.append((text, datatype or f"{XSD}dateTime"))
            except RowRejected as rejection:
                self._reject_value(rejection.args[0], reference, value, describe_expected_format(value_format))
        return texts

    def _reject_value(
        self, reason: RowRejectionReason, reference: SourceFieldReference, value: object, complaint: str
    ) -> None:
        self.rejections.append((reason, f"{reference.name}: '{str(value)[:_MAX_VALUE_CHARS_IN_MESSAGE]}' {complaint}"))

    def apply_row_zone(self, time_format: TimeFormat) -> TimeFormat:
        """Return a time format with the zone that the row's zone column names, if the format has such a column."""
        if time_format.zone_field is None:
            return time_format
        name = "".join(self.build_texts(time_format.zone_field)).strip()
        return replace(time_format, zone=dict(time_format.zone_names).get(name, name) or _UNKNOWN_ZONE)

    def is_row_selected(self, reference: SourceFieldReference) -> bool:
        """Return whether a field applies to the row, which only a `FilteredField` may not."""
        if not isinstance(reference, FilteredField):
            return True
        return any(str(key) in reference.names for key in _select_values(self.row, reference.key))

    def read_values(self, reference: SourceFieldReference) -> list[Any]:
        """Return the values that a reference selects, without nulls and markers of missing values."""
        if reference.concatenated_pieces:
            parts = [
                [part] if isinstance(part, str) else self.build_texts(part) for part in reference.concatenated_pieces
            ]
            return list(map("".join, itertools.product(*parts)))
        if not self.is_row_selected(reference):
            return []
        values = _select_values(self.row, reference)
        if reference.is_id:
            ids = (read_id(each, trim=reference.is_trimmed) if type(each) is str else each for each in values)
            values = [id_ for id_ in ids if id_ is not None]
        markers = reference.missing_value_markers
        return [value for value in values if not _is_marker(value, markers)] if markers else values


def _select_values(row: Row, reference: SourceFieldReference) -> list[Any]:
    if not reference.json_path_segments:
        if reference.name not in row:
            columns = ", ".join(name for name in row if name != FILE_NAME_FIELD)[:300]
            raise SourceError(f"there is no column {reference.name!r}; the columns are {columns}")
        value = row[reference.name]
        return [] if value is None else [value]
    return select_json_values(row, reference.json_path_segments)


def select_json_values(document: Any, segments: Sequence[str | int | None]) -> list[Any]:
    """Return the non-null values at a JSON path."""
    values = [document]
    for segment in segments:
        values = [child for value in values for child in _apply_path_segment(value, segment)]
    return [value for value in values if value is not None]


def _apply_path_segment(value: Any, segment: str | int | None) -> list[Any]:
    if segment is None:
        if isinstance(value, dict):
            return [member for name, member in value.items() if name != FILE_NAME_FIELD]
        return value if isinstance(value, list) else []
    if isinstance(segment, int) and isinstance(value, list):
        return value[segment : segment + 1]
    return [value[segment]] if isinstance(value, dict) and segment in value else []


def _is_marker(value: Any, markers: tuple[str, ...]) -> bool:
    """Return whether a value is one of `markers`: the same word in any case, an equal number, or a native NaN."""
    if isinstance(value, str | bool):
        return _compile_marker_regex(markers).match(str(value)) is not None
    if isinstance(value, int | float):
        number = Decimal(str(value))
        return number.is_nan() or number in map(parse_finite_number, markers)
    return False


@lru_cache(maxsize=1024)
def _compile_marker_regex(markers: tuple[str, ...]) -> re.Pattern[str]:
    return re.compile(build_missing_value_pattern(markers))
