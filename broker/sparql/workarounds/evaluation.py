"""The evaluation of translated texts, which call functions that Oxigraph must be given."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from pyoxigraph import NamedNode

from triplewire.broker.sparql.internal_graphs import skip_needless_filters
from triplewire.broker.sparql.oxigraph.results import QueryResults, Solutions, check_results
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.sort_keys import SORT_KEY_FUNCTION, compute_key_component

from .casts import CAST_FUNCTIONS
from .choices import CHOICE_FUNCTIONS
from .durations import DURATION_AGGREGATES
from .extensions import EXTENSION_FUNCTIONS
from .functions import COUNT_DISTINCT_AGGREGATE, SOLUTION_KEY_FUNCTION, DistinctCounter, compute_solution_key
from .geometries import GEOMETRY_FUNCTION, GeometryFallback
from .jena import JENA_FUNCTIONS
from .mathematics import MATH_FUNCTIONS, MATH_NAMESPACE
from .products import PRODUCT_FUNCTION, compute_product
from .regex import (
    REGEX_FUNCTION,
    REPLACE_FUNCTION,
    REPLACEMENT_FUNCTION,
    TRANSLATION_FUNCTION,
    compute_regex,
    compute_replace,
    convert_replacement,
    translate_rare_pattern,
)
from .registers import STORE_FUNCTION, create_register_functions
from .time_arithmetic import TIME_SUM_FUNCTION, compute_time_sum

WORKAROUND_FUNCTIONS: dict[NamedNode, Callable[..., Any]] = {
    **CAST_FUNCTIONS,
    **CHOICE_FUNCTIONS,
    **EXTENSION_FUNCTIONS,
    **JENA_FUNCTIONS,
    PRODUCT_FUNCTION: compute_product,
    REGEX_FUNCTION: compute_regex,
    REPLACE_FUNCTION: compute_replace,
    REPLACEMENT_FUNCTION: convert_replacement,
    SOLUTION_KEY_FUNCTION: compute_solution_key,
    SORT_KEY_FUNCTION: compute_key_component,
    TIME_SUM_FUNCTION: compute_time_sum,
    TRANSLATION_FUNCTION: translate_rare_pattern,
}
_AGGREGATES = {**DURATION_AGGREGATES, COUNT_DISTINCT_AGGREGATE: DistinctCounter}
# An option that maps translated keys queries to the results that they may have (see `QueryTables.keys`).
EXPECTED_KEYS_OPTION = "expected_keys"
# An option whose `MarkedText` takes the place of the query's text.
MARKED_TEXT_OPTION = "marked_text"
# An option whose `TopRowsPlan` evaluates the query.
TOP_ROWS_OPTION = "top_rows"
# This error is recognized by its message, because a reader process passes on only the message of an exception.
KEYS_CHANGED_MESSAGE = "the query needs keys that its tables lack"
_COMMON_IRI_PREFIX = "<urn:x-triplewire:"


def add_workaround_functions(text: str, options: Mapping[str, Any] | None = None) -> dict[str, Any]:
    """Return the options of `Store.query` or `Store.update` with the functions for one evaluation of a translation.

    After the evaluation, the caller must call the result of `get_failure_check`.
    """
    options = dict(options or {})
    if _COMMON_IRI_PREFIX in text:
        registers = create_register_functions() if STORE_FUNCTION.value in text else {}
        options["custom_functions"] = WORKAROUND_FUNCTIONS | registers | options.get("custom_functions", {})
        options["custom_aggregate_functions"] = _AGGREGATES
        if MATH_NAMESPACE in text:  # each function that Oxigraph is given costs time
            options["custom_functions"] |= MATH_FUNCTIONS
        if GEOMETRY_FUNCTION.value in text:
            options["custom_functions"][GEOMETRY_FUNCTION] = GeometryFallback()
    return options


def get_failure_check(options: Mapping[str, Any]) -> Callable[[], None] | None:
    """Return a function that raises `RuntimeError` if the evaluation with these options must fail, if it ever can."""
    functions = options.get("custom_functions")
    fallback: GeometryFallback | None = functions.get(GEOMETRY_FUNCTION) if functions else None
    return None if fallback is None else fallback.check


def run_translated_query(store: OxigraphStore, text: str, options: Mapping[str, Any] | None = None) -> QueryResults:
    """Evaluate a translated query. `options` and the errors are those of `Store.query`.

    With `EXPECTED_KEYS_OPTION`, also raise `ValueError` if a keys query has an unexpected result.
    """
    if options is not None and TOP_ROWS_OPTION in options:
        options = dict(options)
        plan = options.pop(TOP_ROWS_OPTION)
        with suppress(SyntaxError):  # the query itself decides whether it is valid
            results: QueryResults = plan.run(
                store, {name: value for name, value in options.items() if name != MARKED_TEXT_OPTION}
            )
            return results
    if options is not None and MARKED_TEXT_OPTION in options:
        options = dict(options)
        text = options.pop(MARKED_TEXT_OPTION).choose_text(store, options)
    if options is not None and EXPECTED_KEYS_OPTION in options:
        options = dict(options)
        for keys_query, keys in options.pop(EXPECTED_KEYS_OPTION).items():
            if not _has_only_keys(store, keys_query, options, keys):
                raise ValueError(KEYS_CHANGED_MESSAGE)
    text = skip_needless_filters(text, store)
    options = add_workaround_functions(text, options)
    results = store.query(text, **options)
    check = get_failure_check(options)
    return results if check is None else check_results(results, check)


def _has_only_keys(store: OxigraphStore, keys_query: str, options: Mapping[str, Any], keys: set[str]) -> bool:
    solutions = run_translated_query(store, keys_query, options)
    assert isinstance(solutions, Solutions)
    return all(str(solution[0]) in keys for solution in solutions)
