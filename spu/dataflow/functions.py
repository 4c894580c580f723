"""The functions that generated code calls to evaluate expressions. None is an unbound variable or an error.

Oxigraph defines the value of every expression. Python computes only the logical operators, and those comparisons,
arithmetic operations and parts of terms for which it is certain to get the same value. For anything else, a
`StoreFunction` sends Oxigraph a query, and caches the answer.

Such a query costs about a hundred steps, and each row of arguments in it only about ten. So a run sends only its first
few queries at once. After that, a `StoreFunction` records its arguments in `Run.missing_values` and returns None.
`deltas` then discards the rule's rows, has all those values computed in batches, and runs the rule again.
"""

from __future__ import annotations

import math
import operator
from collections.abc import Callable, Collection, Sequence
from decimal import Decimal
from functools import lru_cache
from typing import Any, NamedTuple, TypeAlias

from pyoxigraph import BlankNode, Literal, NamedNode, Variable

from triplewire.broker.model import DatasetView, Query, Row, Term
from triplewire.broker.sparql.tree import COMPARISONS
from triplewire.broker.sparql.workarounds.products import convert_to_double
from triplewire.spu.comparison_keys import Kind, to_comparison_key
from triplewire.spu.computed_times import add_duration
from triplewire.spu.numbers import (
    DECIMAL,
    DECIMAL_SCALE,
    DOUBLE,
    ROUNDING_TOLERANCE,
    format_floating_point,
    format_scaled_decimal,
    parse_count,
    parse_number,
    scale_decimal,
)
from triplewire.spu.row_queries import RowQuery
from triplewire.spu.watch_list import WatchList, to_equality_key

from .run import Run

Truth: TypeAlias = bool | None

TRUE, FALSE = Literal(True), Literal(False)
BOOLEANS: dict[Truth, Term | None] = {True: TRUE, False: FALSE, None: None}
NEGATIONS: dict[Truth, Truth] = {True: False, False: True, None: None}
ARITHMETIC_OPERATORS: dict[str, Callable[[Any, Any], Any]] = {
    "+": operator.add,
    "-": operator.sub,
    "*": operator.mul,
    "/": operator.truediv,
}
TYPE_TESTS = {"ISIRI": NamedNode, "ISURI": NamedNode, "ISBLANK": BlankNode, "ISLITERAL": Literal}
# The places of the parts in an xsd:dateTime with a year of four digits.
_TIMESTAMP_FIELDS = {
    "YEAR": slice(4),
    "MONTH": slice(5, 7),
    "DAY": slice(8, 10),
    "HOURS": slice(11, 13),
    "MINUTES": slice(14, 16),
}
ACCESSORS = frozenset({"STR", "DATATYPE", *_TIMESTAMP_FIELDS})

_RESOURCE_TYPES = (NamedNode, BlankNode)
_MAX_REMEMBERED_VALUES, _MAX_REMEMBERED_CHARS = 10_000, 400
_MAX_SINGLE_QUESTIONS = 8
_STEPS_PER_QUESTION, _STEPS_PER_QUESTION_ROW = 100, 10
# Exact numbers up to this size cannot overflow, or lose digits, in Oxigraph's arithmetic.
_MAX_SAFE_SCALED_OPERAND = 10**9 * DECIMAL_SCALE

_remembered_values: dict[tuple[StoreFunction, Row], Term | None] = {}


class StoreFunction:
    """An expression over the variables `?a0`, `?a1` and so on, which Oxigraph evaluates. See `get_store_function`."""

    def __init__(self, text: str, arity: int, base_declaration: str | None) -> None:
        self._names = ["number", *(f"a{position}" for position in range(arity))]
        self._is_cheap = base_declaration is None
        columns = " ".join(f"?{name}" for name in self._names)
        self._sparql = f"{base_declaration or ''} SELECT ({text} AS ?value) {columns} {{}}"
        self._row_query: RowQuery | None = None  # most are never needed

    def __call__(self, run: Run, *arguments: Term | None) -> Term | None:
        """Return the expression's value, or None if it fails or if its query is postponed. Raises BrokerError."""
        key = self, arguments
        for values in (_remembered_values, run.values):
            if (value := values.get(key, self)) is not self:
                return value  # type: ignore[return-value]  # only the default is no term
        if len(run.values) >= _MAX_SINGLE_QUESTIONS:
            run.missing_values.setdefault(self, {})[arguments] = None
            return None
        self.ask(run, [arguments])
        return run.values[key]

    def ask(self, run: Run, rows: Collection[Row]) -> None:
        """Let Oxigraph compute the values for rows of arguments, and put them into `run.values`."""
        run.budget.spend(_STEPS_PER_QUESTION + _STEPS_PER_QUESTION_ROW * len(rows))
        argument_rows = list(rows)
        numbered = [(Literal(number), *row) for number, row in enumerate(argument_rows)]
        if len(_remembered_values) > _MAX_REMEMBERED_VALUES:
            _remembered_values.clear()
        for value, number, *_ in self._evaluate(numbered, run.dataset):
            arguments = argument_rows[parse_count(number)]
            run.values[self, arguments] = value
            if len(rows) < _MAX_REMEMBERED_VALUES and all(map(_is_short, (value, *arguments))):
                _remembered_values[self, arguments] = value

    def _evaluate(self, rows: Sequence[Row], dataset: DatasetView) -> Sequence[Row]:
        if self._is_cheap:
            self._row_query = self._row_query or RowQuery(self._sparql, self._names)
            return self._row_query.evaluate(rows)
        rows_by_variables: dict[tuple[Variable, ...], list[dict[Variable, Term]]] = {}
        for row in rows:
            given = {Variable(name): term for name, term in zip(self._names, row, strict=True) if term is not None}
            rows_by_variables.setdefault(tuple(given), []).append(given)
        query = Query(self._sparql)
        return [row for given in rows_by_variables.values() for row in dataset.evaluate(query, given).rows]


@lru_cache(maxsize=1024)
def get_store_function(text: str, arity: int, base_declaration: str | None = None) -> StoreFunction:
    """Return the function for an expression over `?a0`, `?a1` and so on. All plans share the function.

    Without `base_declaration`, the expression is evaluated in this thread, and cannot be interrupted. Pass the query's
    BASE declaration, even an empty one, if the expression may be slow or depends on more than its arguments. The store
    then evaluates the expression like any other query, within its time limit.
    """
    return StoreFunction(text, arity, base_declaration)


def _is_short(term: Term | None) -> bool:
    return len(str(term)) <= _MAX_REMEMBERED_CHARS


# --- logic ------------------------------------------------------------------------------------------------------------

_TRUTH_IN_STORE = get_store_function("IF(?a0, true, false)", 1)


def to_truth(run: Run, term: Term | None) -> Truth:
    """Return the effective boolean value of a term (SPARQL 1.1 Query, 17.2.2)."""
    if term is TRUE or term is FALSE:
        return term is TRUE
    if term is not None and term not in (TRUE, FALSE):
        term = _TRUTH_IN_STORE(run, term)
    return None if term is None else term == TRUE


def combine(decisive: bool, *truths: Truth) -> Truth:
    """Compute `||` if `decisive` is true, or else `&&`. An operand with the decisive value overrides errors."""
    if decisive in truths:
        return decisive
    return None if None in truths else not decisive


def has_type(term: Term | None, kind: type) -> Truth:
    """Compute one of the `TYPE_TESTS`."""
    return None if term is None else isinstance(term, kind)


def is_same_term(left: Term | None, right: Term | None) -> Truth:
    """Compute `sameTerm`."""
    return None if left is None or right is None else left == right


def is_in(run: Run, term: Term | None, *candidates: Term | None) -> Truth:
    """Compute `IN`."""
    if not candidates:
        return False
    if isinstance(term, _RESOURCE_TYPES):
        return term in candidates or (None if None in candidates else False)
    return combine(True, *[_is_equal(run, term, candidate) for candidate in candidates])


def is_in_list(run: Run, term: Term | None, watch_list: WatchList) -> Truth:
    """Compute `IN` for a list of constants. Only entries of another kind than the term are compared one by one."""
    if term is None:
        return None if watch_list.rows else False
    if isinstance(term, _RESOURCE_TYPES):
        return bool(watch_list.find((0,), (term,)))
    key = to_equality_key(term)
    if key in watch_list.equality_keys:
        return True
    truths: list[Truth] = []
    for (kind, _), entries in watch_list.literals_by_type.items():
        if kind == key.kind != Kind.OTHER:
            continue
        # A string equals no other literal. Whether the comparison fails depends only on the type of a valid literal.
        is_uniform = Kind.TEXT in (kind, key.kind) and kind != Kind.OTHER
        for entry in entries[:1] if is_uniform else entries:
            run.budget.spend()
            truths.append(_is_equal(run, term, entry))
    return combine(True, *truths)


# --- comparisons and arithmetic ---------------------------------------------------------------------------------------


class _Value(NamedTuple):
    """The value of a term, in the form that comparisons and arithmetic need.

    Attributes:
        kind: The kind of literals among which `key` is comparable, or None if Python cannot tell.
        key: The value to compare. For integers and decimals, it is the number times `DECIMAL_SCALE`.
        is_ordered: Whether `<` is defined for the kind. Tagged strings only have a sort order.
        approximation: For numbers, the value as a double.
        is_decimal: Whether the datatype is xsd:decimal.
    """

    kind: Kind | None = None
    key: Any = None
    is_ordered: bool = False
    approximation: float | None = None
    is_decimal: bool = False


class _ValueCache(dict[Term, _Value]):
    def __missing__(self, term: Term) -> _Value:
        value = _parse_value(term)
        if len(self) > _MAX_REMEMBERED_VALUES:
            self.clear()
        if _is_short(term):
            self[term] = value
        return value


_VALUES = _ValueCache()


def _parse_value(term: Term) -> _Value:
    kind, key = to_comparison_key(term)
    if kind is Kind.OTHER or not isinstance(term, Literal):
        return _Value()
    if kind == Kind.TEXT:
        return _Value(kind, key, is_ordered=term.language is None)
    if (number := parse_number(term)) is None:
        return _Value(kind, key, is_ordered=True)
    if number.exact_value is None:
        return _Value(kind, number.float_value, True, number.float_value)
    return _Value(kind, scale_decimal(term.value), True, number.float_value, term.datatype == DECIMAL)


@lru_cache
def get_comparison(symbol: str) -> Callable[[Run, Term | None, Term | None], Truth]:
    """Return the function for one of the `COMPARISONS`."""
    compare, is_equality = COMPARISONS[symbol], symbol in {"=", "!="}
    compare_in_store = get_store_function(f"?a0 {symbol} ?a1", 2)

    def test(run: Run, left: Term | None, right: Term | None) -> Truth:
        if left is None or right is None:
            return None
        if is_equality and (isinstance(left, _RESOURCE_TYPES) or isinstance(right, _RESOURCE_TYPES)):
            return compare(left, right)
        first, second = _VALUES[left], _VALUES[right]
        if first.kind == second.kind:
            if (first.is_ordered and second.is_ordered) or (is_equality and first.kind):
                return compare(first.key, second.key)
        elif (
            first.approximation is not None
            and second.approximation is not None
            # One number is converted to the other's type, and rounding could decide between two close ones.
            and not math.isclose(first.approximation, second.approximation, rel_tol=ROUNDING_TOLERANCE)
        ):
            return compare(first.approximation, second.approximation)
        return to_truth(run, compare_in_store(run, left, right))

    return test


_is_equal = get_comparison("=")


@lru_cache
def get_arithmetic(symbol: str) -> Callable[[Run, Term | None, Term | None], Term | None]:
    """Return the function for one of the `ARITHMETIC_OPERATORS`."""
    calculate_in_store = get_store_function(f"?a0 {symbol} ?a1", 2)

    def calculate(run: Run, left: Term | None, right: Term | None) -> Term | None:
        if left is None or right is None:
            return None
        second = _VALUES[right]
        if second.kind is None and symbol in "+-":  # it may be a duration, and the time need not be parsed for its key
            return add_duration(left, right, 1 if symbol == "+" else -1) or calculate_in_store(run, left, right)
        first = _VALUES[left]
        kinds = {first.kind, second.kind}
        result: Term | None = None
        if kinds == {Kind.EXACT_NUMBER}:
            result = _calculate_exactly(symbol, first, second)
        elif kinds <= {Kind.EXACT_NUMBER, Kind.DOUBLE}:
            result = _calculate_with_doubles(symbol, _to_double(left, first), _to_double(right, second))
        return result or calculate_in_store(run, left, right)

    return calculate


@lru_cache(maxsize=256)  # an alarm rule computes the same `?limit - 2` for each reading
def _calculate_exactly(symbol: str, left: _Value, right: _Value) -> Literal | None:
    """Return the result for integers and decimals, or None unless it is small and needs no rounding."""
    if max(abs(left.key), abs(right.key)) > _MAX_SAFE_SCALED_OPERAND or (symbol == "/" and not right.key):
        return None
    if symbol == "*":
        result, remainder = divmod(left.key * right.key, DECIMAL_SCALE)
    elif symbol == "/":
        result, remainder = divmod(left.key * DECIMAL_SCALE, right.key)
    else:
        result, remainder = ARITHMETIC_OPERATORS[symbol](left.key, right.key), 0
    if remainder or abs(result) > _MAX_SAFE_SCALED_OPERAND:
        return None
    if left.is_decimal or right.is_decimal or symbol == "/":
        return format_scaled_decimal(result)
    return Literal(result // DECIMAL_SCALE)


def _to_double(term: Term, value: _Value) -> float:
    number = parse_number(term) if value.kind == Kind.EXACT_NUMBER else None
    return float(value.key) if number is None else convert_to_double(Decimal(number.exact_value or 0))


def _calculate_with_doubles(symbol: str, left: float, right: float) -> Term | None:
    if symbol == "/" and not right:
        return None
    result = ARITHMETIC_OPERATORS[symbol](left, right)
    return format_floating_point(result, repr(result), DOUBLE) if math.isfinite(result) else None


# --- parts of terms ---------------------------------------------------------------------------------------------------


@lru_cache
def get_accessor(name: str) -> Callable[[Run, Term | None], Term | None]:
    """Return the function for one of the `ACCESSORS`."""
    read_in_store, span = get_store_function(f"{name}(?a0)", 1), _TIMESTAMP_FIELDS.get(name)

    def read(run: Run, term: Term | None) -> Term | None:
        if term is None:
            return None
        if name == "DATATYPE":
            return term.datatype if isinstance(term, Literal) else None
        if isinstance(term, NamedNode | Literal):
            if span is None:
                return Literal(term.value)
            if _VALUES[term].kind in {Kind.LOCAL_TIMESTAMP, Kind.ZONED_TIMESTAMP}:
                return Literal(int(term.value[span]))
        return read_in_store(run, term)

    return read
