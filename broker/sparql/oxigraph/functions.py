"""The Python functions that the rewrite of `expressions` calls. They get and return literals as they were written."""

from __future__ import annotations

from collections.abc import Callable
from decimal import Decimal
from functools import partial
from typing import Any

import pyoxigraph
from pyoxigraph import BlankNode, Literal, NamedNode, Quad, QuerySolutions, Triple

from triplewire.broker.model import Term
from triplewire.broker.sparql.sort_keys import encode_term
from triplewire.broker.values.long_numbers import convert_to_double_literal, is_long_number, round_long_number
from triplewire.broker.values.namespaces import XSD_STRING
from triplewire.broker.values.xsd import BASE_BY_DERIVED_DATATYPE, is_well_formed

from .literals import convert_innermost_object

_NAMESPACE = "urn:x-triplewire:literal:"
BASE_FUNCTION = NamedNode(f"{_NAMESPACE}base")
VALUE_FUNCTION = NamedNode(f"{_NAMESPACE}value")
SUMMAND_FUNCTION = NamedNode(f"{_NAMESPACE}summand")
IDENTITY_FUNCTION = NamedNode(f"{_NAMESPACE}identity")
EXACT_KEY_FUNCTION = NamedNode(f"{_NAMESPACE}exact-key")
DATATYPE_FUNCTION = NamedNode(f"{_NAMESPACE}datatype")
STRDT_FUNCTION = NamedNode(f"{_NAMESPACE}strdt")
CHOICE_FUNCTIONS = {name: NamedNode(f"{_NAMESPACE}choose-{name.lower()}") for name in ("MIN", "MAX")}
AGGREGATES_BY_NAME = {name: NamedNode(_NAMESPACE + name.lower()) for name in ("MIN", "MAX", "SUM", "AVG")}
SKIPPED_VALUE = NamedNode(f"{_NAMESPACE}skipped")  # the aggregates for MIN and MAX ignore it
ROUNDED_KEY = Literal("1")

_MAX_EXACT_SUMMAND = 2**63  # a few greater decimals would overflow a sum
_HAS_VALUE = NamedNode("urn:value")


def convert_to_base(term: Term) -> Term:
    """Give a derived literal the datatype from which it is derived."""
    if isinstance(term, Triple):
        return convert_innermost_object(term, convert_to_base)
    base = BASE_BY_DERIVED_DATATYPE.get(term.datatype.value) if isinstance(term, Literal) else None
    if base and is_well_formed(term.value, base):
        return Literal(term.value, datatype=NamedNode(base))
    return term


def _convert_to_value(term: Term) -> Term:
    """Return the literal with which Oxigraph computes in place of a term."""
    if isinstance(term, Triple):
        return convert_innermost_object(term, _convert_to_value)
    if isinstance(term, Literal) and is_long_number(term):
        return round_long_number(term)
    return convert_to_base(term)


def _convert_to_summand(term: Term) -> Term:
    if isinstance(term, Literal) and is_long_number(term) and Decimal(term.value).copy_abs() >= _MAX_EXACT_SUMMAND:
        return convert_to_double_literal(term)
    return _convert_to_value(term)


def _convert_to_identity(term: Term) -> Term:
    """Return an operand for `=`. Long numbers are often IDs, so rounding must not make two of them equal."""
    if isinstance(term, Triple):
        return convert_innermost_object(term, _convert_to_identity)
    value = _convert_to_value(term)
    if isinstance(term, Literal) and is_long_number(term) and encode_term(value) != encode_term(term):
        return NamedNode(f"{_NAMESPACE}number:{encode_term(term).hex()}")
    return value


def _build_exact_key(term: Term) -> Literal:
    """Return a string that orders the numbers that are rounded to one value. `ROUNDED_KEY` stands for that value."""
    key, rounded_key = encode_term(term), encode_term(_convert_to_value(term))
    if key == rounded_key:
        return ROUNDED_KEY
    return Literal(f"{0 if key < rounded_key else 2}{key.hex()}")


def _build_typed_literal(text: Term, datatype: Term) -> Literal | None:
    if isinstance(text, Literal) and text.datatype.value == XSD_STRING and isinstance(datatype, NamedNode):
        return Literal(text.value, datatype=datatype)
    return None


class _Extreme:
    """The state of the aggregate for MIN or MAX in one group. Oxigraph calls the methods."""

    def __init__(self, choose: Callable[..., Any]) -> None:
        self._choose = choose
        self._best: tuple[bytes, Term] | None = None

    def accumulate(self, term: Term) -> None:
        if term != SKIPPED_VALUE:
            key = encode_term(term)
            if self._best is None or self._choose(key, self._best[0]) != self._best[0]:
                self._best = key, term

    def finish(self) -> Term | None:
        return None if self._best is None else self._best[1]


class _DistinctSum:
    """The state of SUM or AVG with DISTINCT in one group, for which `5` and `"5"^^xsd:int` are two terms."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._terms: dict[Term, None] = {}

    def accumulate(self, term: Term) -> None:
        self._terms[term] = None

    def finish(self) -> Term | None:
        scratch = pyoxigraph.Store()
        scratch.extend(Quad(BlankNode(), _HAS_VALUE, _convert_to_summand(term)) for term in self._terms)
        solutions = scratch.query(f"SELECT ({self._name}(?value) AS ?result) {{ ?row ?has ?value }}")
        assert isinstance(solutions, QuerySolutions)
        result: Term | None = next(solutions)[0]
        return result


FUNCTIONS: dict[NamedNode, Callable[..., Any]] = {
    BASE_FUNCTION: convert_to_base,
    VALUE_FUNCTION: _convert_to_value,
    SUMMAND_FUNCTION: _convert_to_summand,
    IDENTITY_FUNCTION: _convert_to_identity,
    EXACT_KEY_FUNCTION: _build_exact_key,
    DATATYPE_FUNCTION: lambda term: term.datatype if isinstance(term, Literal) else None,
    STRDT_FUNCTION: _build_typed_literal,
    CHOICE_FUNCTIONS["MIN"]: lambda other, plain: (
        other if isinstance(plain, Triple) else min(other, plain, key=encode_term)
    ),
    CHOICE_FUNCTIONS["MAX"]: partial(max, key=encode_term),
}
AGGREGATE_FUNCTIONS: dict[NamedNode, Callable[[], Any]] = {
    AGGREGATES_BY_NAME["MIN"]: partial(_Extreme, min),
    AGGREGATES_BY_NAME["MAX"]: partial(_Extreme, max),
    AGGREGATES_BY_NAME["SUM"]: partial(_DistinctSum, "SUM"),
    AGGREGATES_BY_NAME["AVG"]: partial(_DistinctSum, "AVG"),
}
