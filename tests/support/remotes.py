"""Helpers for testing a core that uses a remote SPARQL endpoint."""

from __future__ import annotations

from functools import partial

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.spu.analysis.remote import analyze_query_for_remote_store

from .stores import remote


def remote_core(query, update, **settings):
    """Create a remote store and its core, as the broker does."""
    store = remote(query, update, **settings)
    sparql = SparqlConfig()
    apart = settings.get("endpoint_separate_graphs", False)
    known = partial(
        analyze_query_for_remote_store,
        base_iri=sparql.base_iri,
        prefixes=sparql.prefixes,
        separate_graphs=apart,
    )
    subscriptions = SubscriptionRegistry(
        LimitsConfig(subscriptions_per_socket=10**6), analyze_query=known, has_exact_deltas=False
    )
    store.set_affected_query_finder(subscriptions.find_affected_query_groups)
    return store, Core(store, subscriptions)


def matches_pattern(pattern, quad):
    """Return whether a quad matches a pattern, in which a blank node matches any blank node."""
    pairs = zip(pattern, (quad.subject, quad.predicate, quad.object, quad.graph_name), strict=True)
    return all(
        known is None or known == term or (type(known) is type(term) and str(known).startswith("_:"))
        for known, term in pairs
    )


def covers_delta(candidates, delta):
    """Return whether the estimated candidates include every quad of a delta."""
    if not all(
        any(matches_pattern(pattern, quad) for pattern in candidates.quad_patterns)
        for quad in delta.inserted | delta.deleted
    ):
        return False
    named = {pattern.graph for pattern in candidates.quad_patterns if pattern[:3] == (None, None, None)}
    return None in named or delta.created_graphs | delta.dropped_graphs <= candidates.created_or_dropped_graphs | named
