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

from triplewire.clients.historic.lexical import IRI, LANGUAGE_TAG, SCHEME, XSD, genid
from triplewire.clients.historic.plan import (
    Constant,
    Encoding,
    Expression,
    Reason,
    Reference,
    Template,
    TermMap,
    TermType,
    references_in,
)

from .cells import Flag, any_of
from .terms import encoded, escaped, escaped_text, is_bad_iri, is_bad_language, is_safe_start, resolved
from .texts import TERM, Texts

_IRI_REGEX = re.compile(IRI)
_LANGUAGE_TAG_REGEX = re.compile(LANGUAGE_TAG)
_SCHEME_REGEX = re.compile(SCHEME)
_ASCII_RUN = re.compile(r"[\x00-\x7f]+")


@dataclass(frozen=True, slots=True)
class Made:
    """A Spark column of RDF terms, or of arrays of terms.

    Attributes:
        term: The term in N-Quads syntax, or an array of terms if `is_array` is true.
        flags: Conditions under which the term rejects its row.
        is_array: Whether a row can have several terms.
        constant: The term, if it is the same in every row.
    """

    term: Column
    broken: tuple[Flag, ...] = ()
    many: bool = False
    constant: str | None = None


@dataclass(frozen=True)
class TermMaps:
    """Builds the term columns for the rows of one source."""

    texts: Texts
    base_iri: str

    def made(self, term: TermMap) -> Made:
        """Return the column for a term map. The result is cached."""
        return self.texts.once(("made", term), lambda: self._made(term))

    def _made(self, term: TermMap) -> Made:
        wildcard_references = sorted(_find_wildcard_references(term), key=str)
        if not wildcard_references:
            constant = self._try_constant_term(term)
            if constant is not None:
                return Made(F.lit(constant), constant=constant)
            single = self.one(term)
            return Made(self.texts.steps.put(TERM, ("term", term), single.term), single.broken)
        # One lambda computes the terms, and one more computes each rejection reason. Wildcards are rare, so this is
        # cheap enough.
        terms = self.product(wildcard_references, lambda builder: builder.one(term).term)
        flags: dict[Reason, Column] = {}
        probe = self  # The probe only lists the possible reasons; its values are never evaluated.
        for reference in wildcard_references:
            probe = probe._bind(reference, F.lit(None))
        for reason in {reason for reason, _ in probe.one(term).broken}:
            flag_array = self.product(wildcard_references, partial(_is_rejected_for, term, reason))
            flags[reason] = F.exists(flag_array, lambda flag: flag)
        return Made(F.array_compact(terms), tuple(flags.items()), many=True)

    def is_given(self, reference: Reference) -> Column:
        """Return whether the row has a value for `reference`."""
        if None in reference.path:
            return F.size(self.texts.values(reference)) > 0
        value, type_, _ = self.texts.cell(reference)
        is_present = value.isNotNull()
        return is_present & ~F.is_variant_null(value) if isinstance(type_, T.VariantType) else is_present

    def _try_constant_term(self, term: TermMap) -> str | None:
        """Return the term of a constant term map, or None if the map is not constant or its term is invalid."""
        if not isinstance(term.expression, Constant) or not isinstance(term.datatype, str | None):
            return None
        if term.language is not None and not isinstance(term.language, Constant):
            return None
        return constant_term(term, self.base_iri)

    def one(self, term: TermMap) -> Made:
        """Return the term and its rejection flags when each reference has a single value."""
        if term.type is TermType.LITERAL:
            return self._build_literal(term)
        if term.type is TermType.BLANK:
            label = self.texts.of(term.expression, Encoding.NONE, term)
            name = encoded(label.text, Encoding.IRI)
            return Made(F.concat(F.lit(f"<{genid(self.base_iri)}"), name, F.lit(">")), label.broken)
        return self._build_iri(term.expression, term.encoding, term)

    def _build_iri(self, expression: Expression, encoding: Encoding, term: TermMap) -> Made:
        value = self.texts.of(expression, encoding, term if expression is term.expression else None)
        if encoding is not Encoding.NONE and is_safe_start(value.start):
            return Made(F.concat(F.lit("<"), value.text, F.lit(">")), value.broken)
        iri = resolved(value.text, term.base or self.base_iri)
        flag = (Reason.BAD_IRI, F.coalesce(is_bad_iri(iri), F.lit(False)))
        return Made(F.concat(F.lit("<"), iri, F.lit(">")), (*value.broken, flag))

    def _build_literal(self, term: TermMap) -> Made:
        value = self.texts.of(term.expression, Encoding.NONE, term)
        needs_no_escaping = isinstance(term.expression, Reference) and isinstance(value.datatype, str)
        quoted = F.concat(F.lit('"'), value.text if needs_no_escaping else escaped(value.text), F.lit('"'))
        is_present = value.text.isNotNull()
        if term.language is not None:
            tag = self.texts.of(term.language, Encoding.NONE)
            flags = [(reason, is_present & flag) for reason, flag in tag.broken]
            flags.append(
                (Reason.BAD_LANGUAGE_TAG, F.coalesce(is_present & is_bad_language(tag.text), F.lit(False)))
            )
            return Made(F.concat(quoted, F.lit("@"), tag.text), (*value.broken, *flags))
        if isinstance(term.datatype, Reference | Template):
            iri = self._build_iri(term.datatype, Encoding.IRI, term)
            flags = [(reason, is_present & flag) for reason, flag in iri.broken]
            typed = F.when(iri.term == f"<{XSD}string>", quoted).otherwise(
                F.concat(quoted, F.lit("^^"), iri.term)
            )
            return Made(typed, (*value.broken, *flags))
        datatype = value.datatype
        if term.datatype is not None:
            datatype = _prepend_base(term.datatype, term.base or self.base_iri)
            if not _is_absolute_iri(datatype):
                return Made(quoted, (*value.broken, (Reason.BAD_IRI, is_present)))
        if isinstance(datatype, str | None):
            is_plain = datatype in {None, f"{XSD}string"}
            return Made(quoted if is_plain else F.concat(quoted, F.lit(f"^^<{datatype}>")), value.broken)
        suffix = F.coalesce(F.concat(F.lit("^^<"), datatype, F.lit(">")), F.lit(""))
        return Made(F.concat(quoted, suffix), value.broken)

    def _bind(self, reference: Reference, value: Column) -> TermMaps:
        return TermMaps(self.texts.binding(reference, value), self.base_iri)

    def product(
        self, wildcard_references: list[Reference], build_column: Callable[[TermMaps], Column]
    ) -> Column:
        """Return an array with the result of `build_column` for each combination of the references' values."""
        if not wildcard_references:
            return F.array(build_column(self))
        first, *remaining = wildcard_references
        return F.flatten(
            F.transform(
                self.texts.values(first),
                lambda value: self._bind(first, value).product(remaining, build_column),
            )
        )


def constant_term(term: TermMap, base_iri: str) -> str | None:
    """Return the term of a constant term map in N-Quads syntax, or None if the term is invalid."""
    assert isinstance(term.expression, Constant)
    text = term.expression.value
    if term.type is TermType.BLANK:
        label = _ASCII_RUN.sub(lambda match: quote(match[0], safe="-._~"), text)
        return f"<{genid(base_iri)}{label}>"
    base = term.base or base_iri
    if term.type is TermType.IRI:
        iri = _prepend_base(text, base)
        return f"<{iri}>" if _is_absolute_iri(iri) else None
    literal = f'"{escaped_text(text)}"'
    if isinstance(term.language, Constant):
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


def _is_rejected_for(term: TermMap, reason: Reason, builder: TermMaps) -> Column:
    return any_of(flag for flag_reason, flag in builder.one(term).broken if flag_reason is reason)


def _find_wildcard_references(term: TermMap) -> set[Reference]:
    """Return the references with `[*]` in a term map."""
    expressions = (term.expression, term.language, term.datatype)
    return {
        reference
        for expression in expressions
        for reference in references_in(expression)
        if None in reference.path
    }
