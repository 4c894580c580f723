"""Term maps as Spark's own expressions: what the plan says of one position of a quad becomes a column of terms in N-Quads.

A reference with `[*]` has many values; its terms are arrays, made within lambdas.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from urllib.parse import quote

from pyspark.sql import Column
from pyspark.sql import functions as F  # noqa: N812 - the name by which all know it
from pyspark.sql import types as T  # noqa: N812 - likewise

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

_IRI = re.compile(IRI)
_TAG = re.compile(LANGUAGE_TAG)
_SCHEME = re.compile(SCHEME)
_ASCII = re.compile(r"[\x00-\x7f]+")


@dataclass(frozen=True, slots=True)
class Made:
    """A term, or with `many` an array of terms; `constant` where it is the same for each row; what breaks the row."""

    term: Column
    broken: tuple[Flag, ...] = ()
    many: bool = False
    constant: str | None = None


@dataclass(frozen=True)
class TermMaps:
    """Makes the terms of one source's rows."""

    texts: Texts
    base_iri: str

    def made(self, term: TermMap) -> Made:
        """What a term map makes of a row; asked again, the same."""
        return self.texts.once(("made", term), lambda: self._made(term))

    def _made(self, term: TermMap) -> Made:
        many = sorted(_many(term), key=str)
        if not many:
            constant = self._constant(term)
            if constant is not None:
                return Made(F.lit(constant), constant=constant)
            one = self.one(term)
            return Made(self.texts.steps.put(TERM, ("term", term), one.term), one.broken)
        # One lambda for the terms and one for each reason: rare, and never the same work twice for other rows.
        terms = self.product(many, lambda maps: maps.one(term).term)
        flags: dict[Reason, Column] = {}
        probe = self  # only asked for reasons: its values are never looked at
        for reference in many:
            probe = probe._with(reference, F.lit(None))
        for reason in {reason for reason, _ in probe.one(term).broken}:
            found = self.product(many, partial(_broken_by, term, reason))
            flags[reason] = F.exists(found, lambda flag: flag)
        return Made(F.array_compact(terms), tuple(flags.items()), many=True)

    def is_given(self, reference: Reference) -> Column:
        """Whether the row has a value there."""
        if None in reference.path:
            return F.size(self.texts.values(reference)) > 0
        value, type_, _ = self.texts.cell(reference)
        there = value.isNotNull()
        return there & ~F.is_variant_null(value) if isinstance(type_, T.VariantType) else there

    def _constant(self, term: TermMap) -> str | None:
        """The term of a constant, by the same rules; None where it is none, or is broken."""
        if not isinstance(term.expression, Constant) or not isinstance(term.datatype, str | None):
            return None
        if term.language is not None and not isinstance(term.language, Constant):
            return None
        return constant_term(term, self.base_iri)

    def one(self, term: TermMap) -> Made:
        """The term for one value of each reference, and what breaks it."""
        if term.type is TermType.LITERAL:
            return self._literal(term)
        if term.type is TermType.BLANK:
            label = self.texts.of(term.expression, Encoding.NONE, term)
            name = encoded(label.text, Encoding.IRI)
            return Made(F.concat(F.lit(f"<{genid(self.base_iri)}"), name, F.lit(">")), label.broken)
        return self._iri(term.expression, term.encoding, term)

    def _iri(self, expression: Expression, encoding: Encoding, term: TermMap) -> Made:
        found = self.texts.of(expression, encoding, term if expression is term.expression else None)
        if encoding is not Encoding.NONE and is_safe_start(found.start):
            return Made(F.concat(F.lit("<"), found.text, F.lit(">")), found.broken)
        iri = resolved(found.text, term.base or self.base_iri)
        flag = (Reason.BAD_IRI, F.coalesce(is_bad_iri(iri), F.lit(False)))
        return Made(F.concat(F.lit("<"), iri, F.lit(">")), (*found.broken, flag))

    def _literal(self, term: TermMap) -> Made:
        found = self.texts.of(term.expression, Encoding.NONE, term)
        own_form = isinstance(term.expression, Reference) and isinstance(found.datatype, str)
        quoted = F.concat(F.lit('"'), found.text if own_form else escaped(found.text), F.lit('"'))
        there = found.text.isNotNull()
        if term.language is not None:
            tag = self.texts.of(term.language, Encoding.NONE)
            flags = [(reason, there & flag) for reason, flag in tag.broken]
            flags.append(
                (Reason.BAD_LANGUAGE_TAG, F.coalesce(there & is_bad_language(tag.text), F.lit(False)))
            )
            return Made(F.concat(quoted, F.lit("@"), tag.text), (*found.broken, *flags))
        if isinstance(term.datatype, Reference | Template):
            iri = self._iri(term.datatype, Encoding.IRI, term)
            flags = [(reason, there & flag) for reason, flag in iri.broken]
            typed = F.when(iri.term == f"<{XSD}string>", quoted).otherwise(
                F.concat(quoted, F.lit("^^"), iri.term)
            )
            return Made(typed, (*found.broken, *flags))
        datatype = found.datatype
        if term.datatype is not None:
            datatype = _absolute(term.datatype, term.base or self.base_iri)
            if not _is_iri(datatype):
                return Made(quoted, (*found.broken, (Reason.BAD_IRI, there)))
        if isinstance(datatype, str | None):
            is_plain = datatype in {None, f"{XSD}string"}
            return Made(quoted if is_plain else F.concat(quoted, F.lit(f"^^<{datatype}>")), found.broken)
        suffix = F.coalesce(F.concat(F.lit("^^<"), datatype, F.lit(">")), F.lit(""))
        return Made(F.concat(quoted, suffix), found.broken)

    def _with(self, reference: Reference, value: Column) -> TermMaps:
        return TermMaps(self.texts.binding(reference, value), self.base_iri)

    def product(self, many: list[Reference], make: Callable[[TermMaps], Column]) -> Column:
        """What is made for each combination of the values of such references, as an array."""
        if not many:
            return F.array(make(self))
        first, *rest = many
        return F.flatten(
            F.transform(self.texts.values(first), lambda value: self._with(first, value).product(rest, make))
        )


def constant_term(term: TermMap, base_iri: str) -> str | None:
    """The term of a constant; None where it would break each row."""
    assert isinstance(term.expression, Constant)
    text = term.expression.value
    if term.type is TermType.BLANK:
        label = _ASCII.sub(lambda found: quote(found[0], safe="-._~"), text)
        return f"<{genid(base_iri)}{label}>"
    base = term.base or base_iri
    if term.type is TermType.IRI:
        iri = _absolute(text, base)
        return f"<{iri}>" if _is_iri(iri) else None
    literal = f'"{escaped_text(text)}"'
    if isinstance(term.language, Constant):
        tag = term.language.value
        return f"{literal}@{tag}" if _TAG.fullmatch(tag) else None
    datatype = _absolute(term.datatype, base) if isinstance(term.datatype, str) else f"{XSD}string"
    if not _is_iri(datatype):
        return None
    return literal if datatype == f"{XSD}string" else f"{literal}^^<{datatype}>"


def _absolute(text: str, base: str) -> str:
    """What is no absolute IRI goes behind the base, as it is (R2RML 7.3)."""
    return text if _SCHEME.match(text) else base + text


def _is_iri(text: str) -> bool:
    """Whether it is an absolute IRI (RFC 3987 2.2)."""
    return _IRI.fullmatch(text) is not None


def _broken_by(term: TermMap, reason: Reason, maps: TermMaps) -> Column:
    return any_of(flag for found, flag in maps.one(term).broken if found is reason)


def _many(term: TermMap) -> set[Reference]:
    """The references with `[*]` in a term map."""
    expressions = (term.expression, term.language, term.datatype)
    return {reference for one in expressions for reference in references_in(one) if None in reference.path}
