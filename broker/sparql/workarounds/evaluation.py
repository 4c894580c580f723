"""The evaluation of translated texts, which call functions that Oxigraph must be given."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from pyoxigraph import NamedNode, QueryBoolean, QuerySolutions, QueryTriples, Store

from .products import PRODUCT_FUNCTION, compute_product
from .replacements import REPLACEMENT_FUNCTION, convert_replacement

WORKAROUND_FUNCTIONS: dict[NamedNode, Callable[..., Any]] = {
    PRODUCT_FUNCTION: compute_product,
    REPLACEMENT_FUNCTION: convert_replacement,
}


def run_translated_query(
    store: Store, text: str, options: Mapping[str, Any] | None = None
) -> QuerySolutions | QueryBoolean | QueryTriples:
    """Evaluate a translated query. `options` and the errors are those of `Store.query`."""
    options = dict(options or {})
    options["custom_functions"] = WORKAROUND_FUNCTIONS | options.get("custom_functions", {})
    return store.query(text, **options)
