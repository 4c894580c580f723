"""Reads what a broker's service description says about its dataset, as a flow (see `flows.py`)."""

from __future__ import annotations

from typing import Final

from pyoxigraph import NamedNode, RdfFormat, parse

from triplewire.broker.errors import BrokerRefused
from triplewire.broker.model.dataset_facts import EMBEDDED_DATASET, IDENTIFIER, UNION_DEFAULT_GRAPH, DatasetFacts

from .flows import HttpFlow, HttpRequestAction, HttpRequestFlows

_MAX_DESCRIPTION_BYTES: Final = 1 << 20


def fetch_dataset_facts(requests: HttpRequestFlows, query_url: str) -> HttpFlow[DatasetFacts]:
    """Fetch the facts about a dataset. They are unknown for an older broker, a remote store or another server."""
    accept = RdfFormat.N_TRIPLES.media_type
    try:
        # Some servers respond to this GET with all their data.
        head = yield from requests.request_or_raise(HttpRequestAction("HEAD", query_url, is_safe_to_retry=True), accept)
        if not 0 < int(head.headers.get("content-length", 0)) <= _MAX_DESCRIPTION_BYTES:
            return DatasetFacts()
        reply = yield from requests.request_or_raise(HttpRequestAction("GET", query_url, is_safe_to_retry=True), accept)
        quads = list(parse(reply.body, RdfFormat.N_TRIPLES, lenient=True))
    except (BrokerRefused, SyntaxError, ValueError):
        return DatasetFacts()
    iris = {quad.object for quad in quads if isinstance(quad.object, NamedNode)}
    if EMBEDDED_DATASET not in iris:
        return DatasetFacts()
    ids = (str(quad.object).strip('"') for quad in quads if quad.predicate == IDENTIFIER)
    return DatasetFacts(next(ids, ""), has_union=UNION_DEFAULT_GRAPH in iris)
