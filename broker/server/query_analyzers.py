"""The choice of the analysis that finds out which updates can affect a query."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from triplewire.broker.config import Config
from triplewire.broker.model import Query
from triplewire.spu.analysis.analysis import QueryAnalysis, analyze_query
from triplewire.spu.analysis.remote import analyze_query_for_remote_store


def choose_query_analyzer(config: Config) -> Callable[[Query], QueryAnalysis] | None:
    """Return the function that analyzes queries, or None if every query must be evaluated after each update."""
    sparql, store = config.sparql, config.store
    if not store.query_endpoint:
        analyze = partial(analyze_query, union_default_graph=sparql.union_default_graph)
    elif store.endpoint_routing:
        analyze = partial(analyze_query_for_remote_store, separate_graphs=store.endpoint_separate_graphs)
    else:
        return None
    return partial(analyze, base_iri=sparql.base_iri, prefixes=sparql.prefixes)
