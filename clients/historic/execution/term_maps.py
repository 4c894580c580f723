"""Compiles the term maps of a plan to Spark columns of terms in N-Quads syntax.

A reference with `[*]` has many values. Its terms are arrays, which are computed inside Spark lambdas.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from urllib.parse import quote

from pyspark.sql import Column
from pyspark.sql import functions as F
from pyspark.sql import types as T

from triplewire.broker.values.namespaces import XSD
from triplewire.clients.historic.lexical import (
    IRI_PATTERN,
    LANGUAGE_TAG_PATTERN,
    SCHEME_PATTERN,
    skolem_iri_prefix,
)
from triplewire.clients.historic.plan import (
    ConstantTerm,
    MappingExpression,
    PercentEncoding,
    RowRejectionReason,
    SourceFieldReference,
    StringTemplate,
    TermMap,
    TermType,
    TimeFormat,
    list_field_references,
)
from triplewire.clients.historic.typed_literals import MAX_QUOTED_CHARS, LiteralCheck, find_literal_check

from .cells import LexicalFormColumns, RowRejectionCondition, any_true
from .records import parse_epoch_micros, parse_numeric_result
from .terms import (
    escape_constant_literal,
    escape_literal,
    is_invalid_iri,
    is_invalid_language_tag,
    percent_encode,
    prefix_guarantees_valid_iri,
    prepend_base_iri,
)
from .texts import LAST_WHOLE_ROW_SELECT_STAGE, RDF_TERM_SELECT_STAGE, StringColumnBuilder
from .unpivot import UnpivotedField

_IRI_REGEX = re.compile(IRI_PATTERN)
_LANGUAGE_TAG_REGEX = re.compile(LANGUAGE_TAG_PATTERN)
_SCHEME_REGEX = re.compile(SCHEME_PATTERN)
_ASCII_SUBSTRING_REGEX = re.compile(r"[\x00-\x7f]+")


@dataclass(frozen=True, slots=True)
class RdfTermColumn:
    """A Spark column of RDF terms, or of arrays of terms.

    Attributes:
        term: The term in N-Quads syntax, or an array of terms if `is_array` is true.
        rejection_conditions: Conditions under which the term rejects its row.
        is_array: Whether a row can have several terms.
        constant_term: The term, if it is the same in every row.
        iri: The IRI without angle brackets, if that need not be cut out of the term.
        text: The text between the quotes, if that need not be cut out of the term.
        time_us: The text as microseconds since 1970, if that is computed before the row is unpivoted.
    """

    term: Column
    rejection_conditions: tuple[RowRejectionCondition, ...] = ()
    is_array: bool = False
    constant_term: str | None = None
    iri: Column | None = None
    text: Column | None = None
    time_us: Column | None = None

    def read_iri(self) -> Column:
        """Return the IRI of a single term, or null if the term is a literal."""
        if self.iri is not None:
            return self.iri
        return F.when(self.term.startswith("<"), F.substring(self.term, F.lit(2), F.length(self.term) - 2))

    def read_text(self) -> Column:
        """Return the text of a single literal up to its first quote, or null if the term is an IRI."""
        if self.text is not None:
            return self.text
        return F.when(self.term.startswith('"'), F.substring_index(F.substring_index(self.term, '"', 2), '"', -1))

    def read_number(self) -> Column:
        """Return a single literal as a double, or null if the term is no number."""
        return parse_numeric_result(self.read_text())

    def read_time_us(self) -> Column:
        """Return a single literal as microseconds since 1970, or null if the term is no time."""
        return parse_epoch_micros(self.read_text()) if self.time_us is None else self.time_us


@dataclass(frozen=True)
class RdfTermColumnBuilder:
    """A builder of the Spark columns that compute RDF terms from the rows of one source."""

    text_builder: StringColumnBuilder
    base_iri: str

    def build(self, term: TermMap) -> RdfTermColumn:
        """Return the Spark column of the RDF terms that an R2RML term map produces. The result is cached."""
        return self.text_builder.get_or_build(("made", term), lambda: self._build_uncached(term))

    def _build_uncached(self, term: TermMap) -> RdfTermColumn:
        wildcard_references = sorted(_find_wildcard_references(term), key=str)
        if not wildcard_references:
            constant = self._try_constant_term(term)
            if constant is not None:
                return RdfTermColumn(F.lit(constant), constant_term=constant)
            single = self.build_single_valued_term(term)
            stages = self.text_builder.intermediate_columns
            single = replace(single, term=stages.store(RDF_TERM_SELECT_STAGE, ("term", term), single.term))
            is_time_of_row = isinstance(term.value_format, TimeFormat) and not isinstance(
                term.expression, UnpivotedField
            )
            if is_time_of_row and single.text is not None:
                return replace(
                    single, time_us=stages.store(LAST_WHOLE_ROW_SELECT_STAGE, ("time", term), single.read_time_us())
                )
            return single
        # One lambda computes the terms, and one more computes each rejection reason. Wildcards are rare, so this is
        # cheap enough.
        terms = self.map_wildcard_combinations(
            wildcard_references, lambda builder: builder.build_single_valued_term(term).term
        )
        flags: dict[RowRejectionReason, Column] = {}
        probe = self  # The probe only lists the possible reasons; its values are never evaluated.
        for reference in wildcard_references:
            probe = probe._with_bound_reference(reference, F.lit(None))
        for reason in {reason for reason, _ in probe.build_single_valued_term(term).rejection_conditions}:
            flag_array = self.map_wildcard_combinations(
                wildcard_references, partial(_is_term_rejected_for_reason, term, reason)
            )
            flags[reason] = F.exists(flag_array, lambda flag: flag)
        # The arrays of a rule's terms are multiplied with each other, so repeated terms must go first.
        return RdfTermColumn(F.array_distinct(F.array_compact(terms)), tuple(flags.items()), is_array=True)

    def build_join_key(self, key: MappingExpression) -> RdfTermColumn:
        """Return the text that one side of a join condition compares, or an array of texts for a path with `[*]`."""

        def build_text(builder: RdfTermColumnBuilder) -> Column:
            return builder.text_builder.build(key, PercentEncoding.NONE).text

        wildcard_references = sorted(_find_wildcard_references(TermMap(key, TermType.LITERAL)), key=str)
        if not wildcard_references:
            return RdfTermColumn(build_text(self))
        texts = self.map_wildcard_combinations(wildcard_references, build_text)
        return RdfTermColumn(F.array_distinct(texts), is_array=True)

    def row_has_value(self, reference: SourceFieldReference) -> Column:
        """Return a column that is true if a row has a non-null value in the source field that `reference` names."""
        if None in reference.json_path_segments:
            return F.size(self.text_builder.read_wildcard_values(reference)) > 0
        value, type_, _ = self.text_builder.read_cell(reference)
        is_present = value.isNotNull()
        return is_present & ~F.is_variant_null(value) if isinstance(type_, T.VariantType) else is_present

    def _try_constant_term(self, term: TermMap) -> str | None:
        """Return the N-Quads text of `term` if it is the same in every source row and is valid, and otherwise None."""
        if not isinstance(term.expression, ConstantTerm) or not isinstance(term.datatype, str | None):
            return None
        if term.language is not None and not isinstance(term.language, ConstantTerm):
            return None
        return build_constant_term(term, self.base_iri)

    def build_single_valued_term(self, term: TermMap) -> RdfTermColumn:
        """Build the Spark column of an RDF term, for a term map that reads only one value from each source field."""
        if term.type is TermType.LITERAL:
            return self._build_literal(term)
        if term.type is TermType.BLANK:
            label = self.text_builder.build(term.expression, PercentEncoding.NONE, term)
            name = percent_encode(label.text, PercentEncoding.IRI)
            return RdfTermColumn(
                F.concat(F.lit(f"<{skolem_iri_prefix(self.base_iri)}"), name, F.lit(">")),
                label.rejection_conditions,
            )
        return self._build_iri(term.expression, term.percent_encoding, term)

    def _build_iri(self, expression: MappingExpression, encoding: PercentEncoding, term: TermMap) -> RdfTermColumn:
        value = self.text_builder.build(expression, encoding, term if expression is term.expression else None)
        if encoding is not PercentEncoding.NONE and prefix_guarantees_valid_iri(value.constant_prefix):
            return RdfTermColumn(
                F.concat(F.lit("<"), value.text, F.lit(">")), value.rejection_conditions, iri=value.text
            )
        iri = prepend_base_iri(value.text, term.base_iri or self.base_iri)
        flag = (RowRejectionReason.BAD_IRI, F.coalesce(is_invalid_iri(iri), F.lit(False)))
        return RdfTermColumn(F.concat(F.lit("<"), iri, F.lit(">")), (*value.rejection_conditions, flag))

    def _build_literal(self, term: TermMap) -> RdfTermColumn:
        value = self.text_builder.build(term.expression, PercentEncoding.NONE, term)
        if (check := find_literal_check(term)) is not None:
            value = self._reject_invalid_text(value, check)
        needs_no_escaping = isinstance(term.expression, SourceFieldReference) and isinstance(value.datatype, str)
        quoted = F.concat(F.lit('"'), value.text if needs_no_escaping else escape_literal(value.text), F.lit('"'))
        is_present = value.text.isNotNull()
        if term.language is not None:
            tag = self.text_builder.build(term.language, PercentEncoding.NONE)
            flags = [(reason, is_present & flag) for reason, flag in tag.rejection_conditions]
            flags.append(
                (
                    RowRejectionReason.BAD_LANGUAGE_TAG,
                    F.coalesce(is_present & is_invalid_language_tag(tag.text), F.lit(False)),
                )
            )
            return RdfTermColumn(F.concat(quoted, F.lit("@"), tag.text), (*value.rejection_conditions, *flags))
        if isinstance(term.datatype, SourceFieldReference | StringTemplate):
            iri = self._build_iri(term.datatype, PercentEncoding.IRI, term)
            flags = [(reason, is_present & flag) for reason, flag in iri.rejection_conditions]
            typed = F.when(iri.term == f"<{XSD}string>", quoted).otherwise(F.concat(quoted, F.lit("^^"), iri.term))
            return RdfTermColumn(typed, (*value.rejection_conditions, *flags))
        datatype = value.datatype
        if term.datatype is not None:
            datatype = _prepend_base_iri(term.datatype, term.base_iri or self.base_iri)
            if not _is_absolute_iri(datatype):
                return RdfTermColumn(quoted, (*value.rejection_conditions, (RowRejectionReason.BAD_IRI, is_present)))
        if isinstance(datatype, str | None):
            is_plain = datatype in {None, f"{XSD}string"}
            return RdfTermColumn(
                quoted if is_plain else F.concat(quoted, F.lit(f"^^<{datatype}>")),
                value.rejection_conditions,
                text=value.text if needs_no_escaping else None,
            )
        suffix = F.coalesce(F.concat(F.lit("^^<"), datatype, F.lit(">")), F.lit(""))
        return RdfTermColumn(F.concat(quoted, suffix), value.rejection_conditions)

    def _reject_invalid_text(self, value: LexicalFormColumns, check: LiteralCheck) -> LexicalFormColumns:
        is_invalid = F.coalesce(~value.text.rlike(rf"\A{check.pattern}\z"), F.lit(False))
        quoted = F.substring(value.text, 1, MAX_QUOTED_CHARS)
        explanation = F.concat(F.lit(f"{check.label}: '"), quoted, F.lit(f"' {check.complaint}"))
        self.text_builder.built_column_cache["why", id(is_invalid)] = explanation
        return replace(
            value,
            text=F.when(~is_invalid, value.text),
            rejection_conditions=(*value.rejection_conditions, (check.reason, is_invalid)),
        )

    def _with_bound_reference(self, reference: SourceFieldReference, value: Column) -> RdfTermColumnBuilder:
        return RdfTermColumnBuilder(self.text_builder.with_bound_reference(reference, value), self.base_iri)

    def map_wildcard_combinations(
        self,
        wildcard_references: list[SourceFieldReference],
        build_column: Callable[[RdfTermColumnBuilder], Column],
    ) -> Column:
        """Call `build_column` for each combination of the values of JSON paths with `[*]`, and return an array."""
        if not wildcard_references:
            return F.array(build_column(self))
        first, *remaining = wildcard_references
        return F.flatten(
            F.transform(
                self.text_builder.read_wildcard_values(first),
                lambda value: self._with_bound_reference(first, value).map_wildcard_combinations(
                    remaining, build_column
                ),
            )
        )


def build_constant_term(term: TermMap, base_iri: str) -> str | None:
    """Return the term of a constant term map in N-Quads syntax, or None if the term is invalid."""
    assert isinstance(term.expression, ConstantTerm)
    text = term.expression.value
    if term.type is TermType.BLANK:
        label = _ASCII_SUBSTRING_REGEX.sub(lambda match: quote(match[0], safe="-._~"), text)
        return f"<{skolem_iri_prefix(base_iri)}{label}>"
    base = term.base_iri or base_iri
    if term.type is TermType.IRI:
        iri = _prepend_base_iri(text, base)
        return f"<{iri}>" if _is_absolute_iri(iri) else None
    literal = f'"{escape_constant_literal(text)}"'
    if isinstance(term.language, ConstantTerm):
        tag = term.language.value
        return f"{literal}@{tag}" if _LANGUAGE_TAG_REGEX.fullmatch(tag) else None
    datatype = _prepend_base_iri(term.datatype, base) if isinstance(term.datatype, str) else f"{XSD}string"
    if not _is_absolute_iri(datatype):
        return None
    return literal if datatype == f"{XSD}string" else f"{literal}^^<{datatype}>"


def _prepend_base_iri(text: str, base: str) -> str:
    """Prepend the base to a text that is not an absolute IRI, without further resolution (R2RML 7.3)."""
    return text if _SCHEME_REGEX.match(text) else base + text


def _is_absolute_iri(text: str) -> bool:
    """Return whether a text is an absolute IRI (RFC 3987 2.2)."""
    return _IRI_REGEX.fullmatch(text) is not None


def _is_term_rejected_for_reason(term: TermMap, reason: RowRejectionReason, builder: RdfTermColumnBuilder) -> Column:
    return any_true(
        flag
        for flag_reason, flag in builder.build_single_valued_term(term).rejection_conditions
        if flag_reason is reason
    )


def _find_wildcard_references(term: TermMap) -> set[SourceFieldReference]:
    """Return the JSON paths with the wildcard `[*]` that a term map reads for its value, language or datatype."""
    expressions = (term.expression, term.language, term.datatype)
    return {
        reference
        for expression in expressions
        for reference in list_field_references(expression)
        if None in reference.json_path_segments
    }
