"""The choice of the analysis that finds out which updates can affect a query."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from triplewire.broker.config import Config
from triplewire.broker.model import Query
from triplewire.broker.store.protocol import Store
from triplewire.spu.analysis.analysis import QueryAnalysis, analyze_query
from triplewire.spu.analysis.remote import analyze_query_for_remote_store


def choose_query_analyzer(config: Config, store: Store | None = None) -> Callable[[Query], QueryAnalysis] | None:
    """Return the function that analyzes queries, or None if every query must be evaluated after each update.

    With a `store`, the function also knows the prefixes that reloads give that store later.
    """
    if not config.store.query_endpoint:
        analyze = partial(analyze_query, union_default_graph=config.sparql.union_default_graph)
    elif config.store.endpoint_routing:
        analyze = partial(analyze_query_for_remote_store, separate_graphs=config.store.endpoint_separate_graphs)
    else:
        return None

    def analyze_with_prefixes(query: Query) -> QueryAnalysis:
        sparql = config.sparql if store is None else store.sparql_config
        return analyze(query, base_iri=sparql.base_iri, prefixes=sparql.prefixes)

    return analyze_with_prefixes
