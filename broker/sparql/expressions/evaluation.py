"""The evaluation of translated texts, which call functions that Oxigraph must be given."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from pyoxigraph import NamedNode

from triplewire.broker.sparql.geometry.calls import GEOMETRY_FUNCTION, REASON_FUNCTIONS, GeometryFallback
from triplewire.broker.sparql.internal_graphs import skip_needless_filters
from triplewire.broker.sparql.oxigraph.geometries import IRREGULARITY_FUNCTION, check_irregularity
from triplewire.broker.sparql.oxigraph.results import QueryResults, Solutions, check_results
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.sort_keys import SORT_KEY_FUNCTION, compute_key_component
from triplewire.broker.sparql.workarounds import regex
from triplewire.broker.sparql.workarounds.casts import CAST_FUNCTIONS
from triplewire.broker.sparql.workarounds.functions import (
    COUNT_DISTINCT_AGGREGATE,
    SOLUTION_KEY_FUNCTION,
    DistinctCounter,
    compute_solution_key,
)
from triplewire.broker.sparql.workarounds.now_comparisons import CONVERSION_FUNCTION, convert_to_instant
from triplewire.broker.sparql.workarounds.products import PRODUCT_FUNCTION, compute_product
from triplewire.broker.sparql.workarounds.registers import STORE_FUNCTION, create_register_functions
from triplewire.broker.sparql.workarounds.time_arithmetic import TIME_SUM_FUNCTION, compute_time_sum

from .choices import CHOICE_FUNCTIONS
from .durations import DURATION_AGGREGATES
from .table import FUNCTIONS
from .zones import ZONE_OFFSET_FUNCTION, compute_zone_offset

_IMPLEMENTATIONS: dict[NamedNode, Callable[..., Any]] = {
    **{NamedNode(row.internal_iri[1:-1]): row.implementation for row in FUNCTIONS.values() if row.implementation},
    **CAST_FUNCTIONS,
    **CHOICE_FUNCTIONS,
    CONVERSION_FUNCTION: convert_to_instant,
    **REASON_FUNCTIONS,
    PRODUCT_FUNCTION: compute_product,
    regex.REGEX_FUNCTION: regex.compute_regex,
    regex.REPLACE_FUNCTION: regex.compute_replace,
    regex.REPLACEMENT_FUNCTION: regex.convert_replacement,
    regex.TRANSLATION_FUNCTION: regex.translate_rare_pattern,
    SOLUTION_KEY_FUNCTION: compute_solution_key,
    SORT_KEY_FUNCTION: compute_key_component,
    TIME_SUM_FUNCTION: compute_time_sum,
    ZONE_OFFSET_FUNCTION: compute_zone_offset,
}
_IMPLEMENTATIONS_BY_TEXT = {str(iri): (iri, function) for iri, function in _IMPLEMENTATIONS.items()}
_AGGREGATES = {**DURATION_AGGREGATES, COUNT_DISTINCT_AGGREGATE: DistinctCounter}
# An option that maps translated keys queries to the results that they may have (see `QueryTables.keys`).
EXPECTED_KEYS_OPTION = "expected_keys"
# An option whose `MarkedText` takes the place of the query's text.
MARKED_TEXT_OPTION = "marked_text"
# An option whose `TopRowsPlan` evaluates the query.
TOP_ROWS_OPTION = "top_rows"
# An option with a function of the store and the other options, which says why a row has an unsupported geometry, or
# returns an empty string. With it, such a row fails the evaluation. Without it, the row's call only has no value.
PROBLEM_SEARCH_OPTION = "problem_search"
# This error is recognized by its message, because a reader process passes on only the message of an exception.
KEYS_CHANGED_MESSAGE = "the query needs keys that its tables lack"
_INTERNAL_IRI_PATTERN = re.compile("<urn:x-triplewire:[^<>]*+>")


def add_workaround_functions(store: OxigraphStore, text: str, options: Mapping[str, Any] | None) -> dict[str, Any]:
    """Return the options of `Store.query` or `Store.update` with the functions for one evaluation of a translation.

    After the evaluation, the caller must call the result of `get_failure_check`.
    """
    options = dict(options or {})
    search = options.pop(PROBLEM_SEARCH_OPTION, None)
    find_problem = None if search is None else partial(search, store, dict(options))
    if iris := set(_INTERNAL_IRI_PATTERN.findall(text)):  # each function that Oxigraph is given costs time
        functions = dict(_IMPLEMENTATIONS_BY_TEXT[iri] for iri in iris if iri in _IMPLEMENTATIONS_BY_TEXT)
        registers = create_register_functions() if str(STORE_FUNCTION) in iris else {}
        options["custom_functions"] = functions | registers | options.get("custom_functions", {})
        options["custom_aggregate_functions"] = _AGGREGATES
        if GEOMETRY_FUNCTION.value in text:
            options["custom_functions"][GEOMETRY_FUNCTION] = GeometryFallback(find_problem)
            options["custom_functions"][IRREGULARITY_FUNCTION] = check_irregularity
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
    options = add_workaround_functions(store, text, options)
    results = store.query(text, **options)
    check = get_failure_check(options)
    return results if check is None else check_results(results, check)


def _has_only_keys(store: OxigraphStore, keys_query: str, options: Mapping[str, Any], keys: set[str]) -> bool:
    solutions = run_translated_query(store, keys_query, options)
    assert isinstance(solutions, Solutions)
    return all(str(solution[0]) in keys for solution in solutions)
