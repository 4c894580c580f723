"""Compiles the term maps of a plan to Spark columns of terms in N-Quads syntax.

A reference with `[*]` has many values. Its terms are arrays, which are computed inside Spark lambdas.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from urllib.parse import quote

from pyspark.sql import Column
from pyspark.sql import functions as F  # noqa: N812
from pyspark.sql import types as T  # noqa: N812

from triplewire.broker.namespaces import XSD
from triplewire.clients.historic.lexical import (
    IRI_PATTERN,
    LANGUAGE_TAG_PATTERN,
    SCHEME_PATTERN,
    skolem_iri_prefix,
)
from triplewire.clients.historic.plan import (
    ConstantTerm,
    Expression,
    PercentEncoding,
    Reference,
    RejectionReason,
    StringTemplate,
    TermMap,
    TermType,
    list_references,
)

from .cells import RejectionFlag, any_true
from .terms import (
    escape_constant_literal,
    escape_literal,
    is_invalid_iri,
    is_invalid_language_tag,
    is_safe_iri_prefix,
    percent_encode,
    prepend_base,
)
from .texts import TERM_STEP, TextBuilder

_IRI_REGEX = re.compile(IRI_PATTERN)
_LANGUAGE_TAG_REGEX = re.compile(LANGUAGE_TAG_PATTERN)
_SCHEME_REGEX = re.compile(SCHEME_PATTERN)
_ASCII_RUN = re.compile(r"[\x00-\x7f]+")


@dataclass(frozen=True, slots=True)
class TermColumn:
    """A Spark column of RDF terms, or of arrays of terms.

    Attributes:
        term: The term in N-Quads syntax, or an array of terms if `is_array` is true.
        flags: Conditions under which the term rejects its row.
        is_array: Whether a row can have several terms.
        constant: The term, if it is the same in every row.
    """

    term: Column
    flags: tuple[RejectionFlag, ...] = ()
    is_array: bool = False
    constant: str | None = None


@dataclass(frozen=True)
class TermBuilder:
    """Builds the term columns for the rows of one source."""

    text_builder: TextBuilder
    base_iri: str

    def build(self, term: TermMap) -> TermColumn:
        """Return the column for a term map. The result is cached."""
        return self.text_builder.get_or_build(("made", term), lambda: self._build_uncached(term))

    def _build_uncached(self, term: TermMap) -> TermColumn:
        wildcard_references = sorted(_find_wildcard_references(term), key=str)
        if not wildcard_references:
            constant = self._try_constant_term(term)
            if constant is not None:
                return TermColumn(F.lit(constant), constant=constant)
            single = self.build_single(term)
            return TermColumn(
                self.text_builder.steps.store(TERM_STEP, ("term", term), single.term), single.flags
            )
        # One lambda computes the terms, and one more computes each rejection reason. Wildcards are rare, so this is
        # cheap enough.
        terms = self.map_combinations(wildcard_references, lambda builder: builder.build_single(term).term)
        flags: dict[RejectionReason, Column] = {}
        probe = self  # The probe only lists the possible reasons; its values are never evaluated.
        for reference in wildcard_references:
            probe = probe._bind(reference, F.lit(None))
        for reason in {reason for reason, _ in probe.build_single(term).flags}:
            flag_array = self.map_combinations(wildcard_references, partial(_is_rejected_for, term, reason))
            flags[reason] = F.exists(flag_array, lambda flag: flag)
        return TermColumn(F.array_compact(terms), tuple(flags.items()), is_array=True)

    def has_value(self, reference: Reference) -> Column:
        """Return whether the row has a value for `reference`."""
        if None in reference.path:
            return F.size(self.text_builder.read_all_values(reference)) > 0
        value, type_, _ = self.text_builder.read_cell(reference)
        is_present = value.isNotNull()
        return is_present & ~F.is_variant_null(value) if isinstance(type_, T.VariantType) else is_present

    def _try_constant_term(self, term: TermMap) -> str | None:
        """Return the term of a constant term map, or None if the map is not constant or its term is invalid."""
        if not isinstance(term.expression, ConstantTerm) or not isinstance(term.datatype, str | None):
            return None
        if term.language is not None and not isinstance(term.language, ConstantTerm):
            return None
        return build_constant_term(term, self.base_iri)

    def build_single(self, term: TermMap) -> TermColumn:
        """Return the term and its rejection flags when each reference has a single value."""
        if term.type is TermType.LITERAL:
            return self._build_literal(term)
        if term.type is TermType.BLANK:
            label = self.text_builder.build(term.expression, PercentEncoding.NONE, term)
            name = percent_encode(label.text, PercentEncoding.IRI)
            return TermColumn(
                F.concat(F.lit(f"<{skolem_iri_prefix(self.base_iri)}"), name, F.lit(">")), label.flags
            )
        return self._build_iri(term.expression, term.encoding, term)

    def _build_iri(self, expression: Expression, encoding: PercentEncoding, term: TermMap) -> TermColumn:
        value = self.text_builder.build(expression, encoding, term if expression is term.expression else None)
        if encoding is not PercentEncoding.NONE and is_safe_iri_prefix(value.constant_prefix):
            return TermColumn(F.concat(F.lit("<"), value.text, F.lit(">")), value.flags)
        iri = prepend_base(value.text, term.base or self.base_iri)
        flag = (RejectionReason.BAD_IRI, F.coalesce(is_invalid_iri(iri), F.lit(False)))
        return TermColumn(F.concat(F.lit("<"), iri, F.lit(">")), (*value.flags, flag))

    def _build_literal(self, term: TermMap) -> TermColumn:
        value = self.text_builder.build(term.expression, PercentEncoding.NONE, term)
        needs_no_escaping = isinstance(term.expression, Reference) and isinstance(value.datatype, str)
        quoted = F.concat(
            F.lit('"'), value.text if needs_no_escaping else escape_literal(value.text), F.lit('"')
        )
        is_present = value.text.isNotNull()
        if term.language is not None:
            tag = self.text_builder.build(term.language, PercentEncoding.NONE)
            flags = [(reason, is_present & flag) for reason, flag in tag.flags]
            flags.append(
                (
                    RejectionReason.BAD_LANGUAGE_TAG,
                    F.coalesce(is_present & is_invalid_language_tag(tag.text), F.lit(False)),
                )
            )
            return TermColumn(F.concat(quoted, F.lit("@"), tag.text), (*value.flags, *flags))
        if isinstance(term.datatype, Reference | StringTemplate):
            iri = self._build_iri(term.datatype, PercentEncoding.IRI, term)
            flags = [(reason, is_present & flag) for reason, flag in iri.flags]
            typed = F.when(iri.term == f"<{XSD}string>", quoted).otherwise(
                F.concat(quoted, F.lit("^^"), iri.term)
            )
            return TermColumn(typed, (*value.flags, *flags))
        datatype = value.datatype
        if term.datatype is not None:
            datatype = _prepend_base(term.datatype, term.base or self.base_iri)
            if not _is_absolute_iri(datatype):
                return TermColumn(quoted, (*value.flags, (RejectionReason.BAD_IRI, is_present)))
        if isinstance(datatype, str | None):
            is_plain = datatype in {None, f"{XSD}string"}
            return TermColumn(quoted if is_plain else F.concat(quoted, F.lit(f"^^<{datatype}>")), value.flags)
        suffix = F.coalesce(F.concat(F.lit("^^<"), datatype, F.lit(">")), F.lit(""))
        return TermColumn(F.concat(quoted, suffix), value.flags)

    def _bind(self, reference: Reference, value: Column) -> TermBuilder:
        return TermBuilder(self.text_builder.bind(reference, value), self.base_iri)

    def map_combinations(
        self, wildcard_references: list[Reference], build_column: Callable[[TermBuilder], Column]
    ) -> Column:
        """Return an array with the result of `build_column` for each combination of the references' values."""
        if not wildcard_references:
            return F.array(build_column(self))
        first, *remaining = wildcard_references
        return F.flatten(
            F.transform(
                self.text_builder.read_all_values(first),
                lambda value: self._bind(first, value).map_combinations(remaining, build_column),
            )
        )


def build_constant_term(term: TermMap, base_iri: str) -> str | None:
    """Return the term of a constant term map in N-Quads syntax, or None if the term is invalid."""
    assert isinstance(term.expression, ConstantTerm)
    text = term.expression.value
    if term.type is TermType.BLANK:
        label = _ASCII_RUN.sub(lambda match: quote(match[0], safe="-._~"), text)
        return f"<{skolem_iri_prefix(base_iri)}{label}>"
    base = term.base or base_iri
    if term.type is TermType.IRI:
        iri = _prepend_base(text, base)
        return f"<{iri}>" if _is_absolute_iri(iri) else None
    literal = f'"{escape_constant_literal(text)}"'
    if isinstance(term.language, ConstantTerm):
        tag = term.language.value
        return f"{literal}@{tag}" if _LANGUAGE_TAG_REGEX.fullmatch(tag) else None
    datatype = _prepend_base(term.datatype, base) if isinstance(term.datatype, str) else f"{XSD}string"
    if not _is_absolute_iri(datatype):
        return None
    return literal if datatype == f"{XSD}string" else f"{literal}^^<{datatype}>"


def _prepend_base(text: str, base: str) -> str:
    """Prepend the base to a text that is not an absolute IRI, without further resolution (R2RML 7.3)."""
    return text if _SCHEME_REGEX.match(text) else base + text


def _is_absolute_iri(text: str) -> bool:
    """Return whether a text is an absolute IRI (RFC 3987 2.2)."""
    return _IRI_REGEX.fullmatch(text) is not None


def _is_rejected_for(term: TermMap, reason: RejectionReason, builder: TermBuilder) -> Column:
    return any_true(flag for flag_reason, flag in builder.build_single(term).flags if flag_reason is reason)


def _find_wildcard_references(term: TermMap) -> set[Reference]:
    """Return the references with `[*]` in a term map."""
    expressions = (term.expression, term.language, term.datatype)
    return {
        reference
        for expression in expressions
        for reference in list_references(expression)
        if None in reference.path
    }
