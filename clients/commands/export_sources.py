"""The sources of `triplewire export`. Each provides one state of a dataset as chunks of N-Quads."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import TypeAlias

from pyoxigraph import DefaultGraph, NamedNode

from triplewire.broker.derived_graphs import DerivedKind, SourceGraph
from triplewire.broker.errors import BrokerMisbehaved, ConnectionLost, GraphNotFound, StoreError
from triplewire.broker.model import Query
from triplewire.broker.wire.media import N_QUADS, N_TRIPLES, ResponseFormat, bare_media_type
from triplewire.clients.protocol.addresses import EndpointUrls
from triplewire.clients.protocol.flows import HttpRequestFlows, HttpRequestStep, Method, build_query_request
from triplewire.clients.protocol.http_drivers import HttpDriver

from .common import CredentialAndTlsOptions

Selection: TypeAlias = SourceGraph | None  # None is the whole dataset


def download_quads(url: str, access: CredentialAndTlsOptions, graph: Selection) -> Iterator[bytes]:
    """Yield a dump of what the client may read, or only the asserted triples of one graph, without its name.

    The data is that of one request, because each request sees one state.

    Raises:
        BrokerRefused: The client may not read the graph, or it does not exist.
        ConnectionLost: The broker is unreachable, or its response is cut off.
    """
    urls = EndpointUrls.from_url(url)
    settings = access.apply_tls_options()
    flows = HttpRequestFlows(settings, access.create_token_source(url))
    with closing(HttpDriver(settings)) as driver:

        def download(call: HttpRequestStep, format_: ResponseFormat) -> Iterator[bytes]:
            reply = driver.run_flow(flows.request_or_raise(call, format_.media_type))
            if bare_media_type(reply.headers.get("content-type")) != format_.media_type:
                raise BrokerMisbehaved(f"{call.url} did not respond with {format_.media_type}")
            try:
                yield from driver.iter_response_body(reply)
            except ConnectionLost as error:
                raise ConnectionLost(
                    f"the export was cut off, and nothing was written: {error}. If the dataset exceeds limits.query_s "
                    "or limits.result_bytes, raise them, or export with --data"
                ) from error

        if graph is None:
            call = HttpRequestStep("GET", urls.graph_store, is_safe_to_retry=True, is_response_streamed=True)
            yield from download(call, N_QUADS)
            return
        is_empty = True
        query = Query(_build_graph_query(graph))
        for chunk in download(build_query_request(urls.query, query, Method.POST, streamed=True), N_TRIPLES):
            is_empty = False
            yield chunk
        if is_empty:
            # To a query, a missing or forbidden graph looks empty. The Graph Store reports both.
            parameter = ("graph", graph.value) if isinstance(graph, NamedNode) else ("default", "")
            call = HttpRequestStep("GET", urls.graph_store, (parameter,), is_safe_to_retry=True)
            driver.run_flow(flows.request_or_raise(call, N_TRIPLES.media_type))


def _build_graph_query(graph: SourceGraph) -> str:
    pattern = "?s ?p ?o" if isinstance(graph, DefaultGraph) else f"GRAPH {graph} {{ ?s ?p ?o }}"
    markers = DerivedKind.INFERRED.name_graph(graph)
    return f"CONSTRUCT {{ ?s ?p ?o }} {{ {pattern} FILTER NOT EXISTS {{ GRAPH {markers} {{ ?s ?p ?o }} }} }}"


def has_journal(directory: Path) -> bool:
    """Return whether a directory has the files from which `read_directory` rebuilds a dataset."""
    from triplewire.broker.server.backup.directory import is_data_directory

    return is_data_directory(directory)


def read_directory(directory: Path, graph: Selection) -> Iterator[bytes]:
    """Yield a dump of the latest dataset in a data directory or a backup. This only reads, and takes no lock.

    Raises:
        GraphNotFound: The dataset lacks `graph`.
        JournalDamaged, StoreError: The stored data is damaged or incomplete.
    """
    from triplewire.broker.dataset.opening import describe_missing_journal
    from triplewire.broker.journal.recovery import rebuild_dataset

    if problem := describe_missing_journal(directory):
        raise StoreError(problem)
    dataset = rebuild_dataset(directory)
    if isinstance(graph, NamedNode) and graph.value not in dataset.graphs:
        raise GraphNotFound(f"there is no graph {graph}")
    yield from dataset.nquads_chunks()
