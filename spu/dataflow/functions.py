"""The functions that generated code calls to evaluate expressions. None is an unbound variable or an error.

Python computes the logical operators and the `certain` operations. For anything else, a `StoreFunction` sends Oxigraph
a query, and caches the answer.

Such a query costs about a hundred steps, and each row of arguments in it only about ten. So a run sends only its first
few queries at once. After that, a `StoreFunction` records its arguments in `Run.missing_values` and returns None.
`deltas` then discards the rule's rows, has all those values computed in batches, and runs the rule again.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from functools import lru_cache
from typing import Any

from pyoxigraph import BlankNode, Literal, NamedNode, Variable

from triplewire.broker.model import DatasetView, Query, Row, Term
from triplewire.broker.sparql.expressions import certain
from triplewire.broker.sparql.expressions.certain import FALSE, RESOURCE_TYPES, TRUE, Truth, UncertainError, combine
from triplewire.broker.sparql.expressions.comparison_keys import Kind, to_comparison_key
from triplewire.broker.sparql.expressions.numbers import parse_count
from triplewire.broker.sparql.expressions.rows import RowEvaluator
from triplewire.spu.watch_list import WatchList

from .run import Run

TYPE_TESTS = {"ISIRI": NamedNode, "ISURI": NamedNode, "ISBLANK": BlankNode, "ISLITERAL": Literal}

_MAX_REMEMBERED_VALUES, _MAX_REMEMBERED_CHARS = 10_000, 400
_MAX_SINGLE_QUESTIONS = 8
_STEPS_PER_QUESTION, _STEPS_PER_QUESTION_ROW = 100, 10

_remembered_values: dict[tuple[StoreFunction, Row], Term | None] = {}


class StoreFunction:
    """An expression over the variables `?a0`, `?a1` and so on, which Oxigraph evaluates. See `get_store_function`."""

    def __init__(self, text: str, arity: int, base_declaration: str | None) -> None:
        self._text = text
        self._names = [f"a{position}" for position in range(arity)]
        self._base_declaration = base_declaration
        self._evaluator: RowEvaluator | None = None  # most are never needed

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
        if len(_remembered_values) > _MAX_REMEMBERED_VALUES:
            _remembered_values.clear()
        for arguments, (value,) in zip(argument_rows, self._evaluate(argument_rows, run.dataset), strict=True):
            run.values[self, arguments] = value
            if len(rows) < _MAX_REMEMBERED_VALUES and all(map(_is_short, (value, *arguments))):
                _remembered_values[self, arguments] = value

    def _evaluate(self, rows: Sequence[Row], dataset: DatasetView) -> Sequence[Row]:
        if self._base_declaration is None:
            self._evaluator = self._evaluator or RowEvaluator(f"BIND({self._text} AS ?value)", self._names, ["value"])
            return self._evaluator.evaluate(rows)
        variables = [Variable(name) for name in ("number", *self._names)]
        rows_by_variables: dict[tuple[Variable, ...], list[dict[Variable, Term]]] = {}
        for number, row in enumerate(rows):
            pairs = zip(variables, (Literal(number), *row), strict=True)
            given = {variable: term for variable, term in pairs if term is not None}
            rows_by_variables.setdefault(tuple(given), []).append(given)
        query = Query(f"{self._base_declaration} SELECT ({self._text} AS ?value) {' '.join(map(str, variables))} {{}}")
        results = [row for given in rows_by_variables.values() for row in dataset.evaluate(query, given).rows]
        return [row[:1] for row in sorted(results, key=lambda row: parse_count(row[1]))]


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
    if isinstance(term, RESOURCE_TYPES):
        return term in candidates or (None if None in candidates else False)
    return combine(True, *[_is_equal(run, term, candidate) for candidate in candidates])


def is_in_list(run: Run, term: Term | None, watch_list: WatchList) -> Truth:
    """Compute `IN` for a list of constants. Only entries of another kind than the term are compared one by one."""
    if term is None:
        return None if watch_list.rows else False
    if isinstance(term, RESOURCE_TYPES):
        return bool(watch_list.find((0,), (term,)))
    key = to_comparison_key(term)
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


# --- comparisons, arithmetic and parts of terms -----------------------------------------------------------------------


@lru_cache
def get_operator(symbol: str) -> Callable[[Run, Term | None, Term | None], Any]:
    """Return the function for a comparison, which gives a `Truth`, or for an arithmetic operator."""
    is_test = symbol in certain.TESTS
    compute = certain.TESTS[symbol] if is_test else certain.OPERATIONS[symbol]
    compute_in_store = get_store_function(f"?a0 {symbol} ?a1", 2)

    def apply(run: Run, left: Term | None, right: Term | None) -> Any:
        if left is None or right is None:
            return None
        try:
            return compute(left, right)
        except UncertainError:
            value = compute_in_store(run, left, right)
        return to_truth(run, value) if is_test else value

    return apply


_is_equal: Callable[[Run, Term | None, Term | None], Truth] = get_operator("=")


@lru_cache
def get_unary_function(name: str) -> Callable[[Run, Term | None], Term | None]:
    """Return the function for one of the `certain.OPERATIONS` with one argument."""
    compute, compute_in_store = certain.OPERATIONS[name], get_store_function(f"{name}(?a0)", 1)

    def apply(run: Run, term: Term | None) -> Term | None:
        try:
            return None if term is None else compute(term)
        except UncertainError:
            return compute_in_store(run, term)

    return apply
