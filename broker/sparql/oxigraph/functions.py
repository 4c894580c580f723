"""The Python functions that the recipes of `expressions` call. They get and return literals as they were written."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from decimal import Decimal
from functools import partial
from typing import Any

import pyoxigraph
from pyoxigraph import BlankNode, Literal, NamedNode, Quad, QuerySolutions, Triple

from triplewire.broker.model import Term
from triplewire.broker.sparql.sort_keys import encode_term
from triplewire.broker.values.long_numbers import is_long_number, round_long_number
from triplewire.broker.values.namespaces import XSD, XSD_STRING
from triplewire.broker.values.xsd import get_base_datatype, is_well_formed

from .literals import convert_innermost_object, find_innermost_object, is_wrapped_datatype, wrap_term

_NAMESPACE = "urn:x-triplewire:literal:"
BASE_FUNCTION = NamedNode(f"{_NAMESPACE}base")
VALUE_FUNCTION = NamedNode(f"{_NAMESPACE}value")
MEMBERSHIP_FUNCTION = NamedNode(f"{_NAMESPACE}in")
RESTORE_FUNCTION = NamedNode(f"{_NAMESPACE}restore")
EXACT_KEY_FUNCTION = NamedNode(f"{_NAMESPACE}exact-key")
CHOICE_FUNCTIONS = {name: NamedNode(f"{_NAMESPACE}choose-{name.lower()}") for name in ("MIN", "MAX")}
# The functions and aggregates that take the place of built-in ones. Those for SUM and AVG imply DISTINCT.
REPLACEMENTS = {
    name: NamedNode(_NAMESPACE + name.lower()) for name in ("MIN", "MAX", "SUM", "AVG", "DATATYPE", "STRDT")
}
SKIPPED_VALUE = NamedNode(f"{_NAMESPACE}skipped")  # MIN and MAX ignore it; in a list, it stands for an error
ROUNDED_KEY = Literal("1")

_MIN_HUGE_SUMMAND = f"{2**63}.0"  # a few such decimals can overflow a sum
_EXACT_BASES = frozenset({f"{XSD}integer", f"{XSD}decimal"})
_OPERAND = NamedNode("urn:operand")
_HAS_VALUE = NamedNode("urn:value")


def convert_to_base(term: Term) -> Term:
    """Give a derived literal the datatype from which it is derived."""
    if isinstance(term, Triple):
        return convert_innermost_object(term, convert_to_base)
    if not isinstance(term, Literal) or (base := get_base_datatype(term)) == term.datatype.value:
        return term
    if is_well_formed(term.value, base):
        return Literal(term.value, datatype=NamedNode(base))
    return term


def _convert_to_value(term: Term) -> Term:
    """Return the literal with which Oxigraph computes in place of a term."""
    if isinstance(term, Triple):
        return convert_innermost_object(term, _convert_to_value)
    if isinstance(term, Literal) and is_long_number(term):
        return round_long_number(term)
    return convert_to_base(term)


def _is_member(term: Term, *entries: Term) -> Literal | None:
    """Compute IN (SPARQL 1.1 Query, 17.4.1.9) for operands in their base datatypes."""
    truths = [_is_equal(term, entry) for entry in entries]
    return None if None in truths and not any(truths) else Literal(any(truths))


def _is_equal(left: Term, right: Term) -> bool | None:
    """Compute `=` with all digits, unless a double or a float promotes the other number (XPath 2.0, B.1)."""
    if right == SKIPPED_VALUE:
        return None
    first, second = _read_exact_number(left), _read_exact_number(right)
    if first is not None and second is not None:
        if first != second:
            return False
        if isinstance(left, Literal) and isinstance(right, Literal):
            return True
    operands = [wrap_term(_convert_to_value(term)) for term in (left, right)]
    query = f"SELECT ({_OPERAND}(0) = {_OPERAND}(1) AS ?truth) {{}}"  # a text cannot name a blank node
    truth = _select_one(pyoxigraph.Store(), query, custom_functions={_OPERAND: lambda at: operands[int(at.value)]})
    return None if truth is None else truth == Literal(True)


def _read_exact_number(term: Term) -> Decimal | None:
    """Return the value of the integer or the decimal that a term is or contains."""
    literal = find_innermost_object(term) if isinstance(term, Triple) else term
    if isinstance(literal, Literal) and (datatype := get_base_datatype(literal)) in _EXACT_BASES:
        return Decimal(literal.value) if is_well_formed(literal.value, datatype) else None
    return None


def _restore_datatype(term: Term, datatype: Term) -> Literal | None:
    """Return a value of a SERVICE with the datatype that the endpoint has reported, or None if it has not lost that."""
    if isinstance(term, Literal) and isinstance(datatype, NamedNode) and is_wrapped_datatype(datatype.value):
        return Literal(term.value, datatype=datatype)
    return None


def format_sum(name: str, value: str) -> str:
    """Write SUM or AVG of a value that may be a rounded long number. If those overflow, they are added as doubles."""
    summand = f"IF(ABS({value}) >= {_MIN_HUGE_SUMMAND}, <{XSD}double>({value}), {value})"
    return f"COALESCE({name}({value}), {name}({summand}))"


def sum_terms(name: str, terms: Iterable[Term]) -> Term | None:
    """Return the SUM or the AVG of numbers, or None if that is an error."""
    scratch = pyoxigraph.Store()
    scratch.extend(Quad(BlankNode(), _HAS_VALUE, wrap_term(_convert_to_value(term))) for term in terms)
    return _select_one(scratch, f"SELECT ({format_sum(name, '?value')} AS ?result) {{ ?row ?has ?value }}")


def _select_one(store: pyoxigraph.Store, query: str, **options: Any) -> Term | None:
    solutions = store.query(query, **options)
    assert isinstance(solutions, QuerySolutions)
    result: Term | None = next(solutions)[0]
    return result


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
        return sum_terms(self._name, self._terms)


FUNCTIONS: dict[NamedNode, Callable[..., Any]] = {
    BASE_FUNCTION: convert_to_base,
    VALUE_FUNCTION: _convert_to_value,
    MEMBERSHIP_FUNCTION: _is_member,
    RESTORE_FUNCTION: _restore_datatype,
    EXACT_KEY_FUNCTION: _build_exact_key,
    REPLACEMENTS["DATATYPE"]: lambda term: term.datatype if isinstance(term, Literal) else None,
    REPLACEMENTS["STRDT"]: _build_typed_literal,
    CHOICE_FUNCTIONS["MIN"]: lambda other, plain: (
        other if isinstance(plain, Triple) else min(other, plain, key=encode_term)
    ),
    CHOICE_FUNCTIONS["MAX"]: partial(max, key=encode_term),
}
AGGREGATE_FUNCTIONS: dict[NamedNode, Callable[[], Any]] = {
    REPLACEMENTS["MIN"]: partial(_Extreme, min),
    REPLACEMENTS["MAX"]: partial(_Extreme, max),
    REPLACEMENTS["SUM"]: partial(_DistinctSum, "SUM"),
    REPLACEMENTS["AVG"]: partial(_DistinctSum, "AVG"),
}
