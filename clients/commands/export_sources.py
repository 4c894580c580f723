"""The sources of `triplewire export`. Each provides one state of a dataset as chunks of N-Quads."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TypeAlias

from pyoxigraph import NamedNode

from triplewire.broker.errors import BrokerMisbehaved, ConnectionLost, GraphNotFound, StoreError
from triplewire.broker.model.derived_graphs import SourceGraph
from triplewire.broker.wire.media import N_QUADS, bare_media_type
from triplewire.clients.protocol.addresses import EndpointUrls
from triplewire.clients.protocol.flows import HttpRequestAction

from .common import CredentialAndTlsOptions

Selection: TypeAlias = SourceGraph | None  # None is the whole dataset


def download_quads(url: str, access: CredentialAndTlsOptions, graph: Selection) -> Iterator[bytes]:
    """Yield a dump of what the client may read. If `graph` is given, the dump may lack the other graphs.

    Raises:
        BrokerRefused: The client may not read the graph, or it does not exist.
        ConnectionLost: The broker is unreachable, or its response is cut off.
    """
    selection = "" if graph is None else "default"
    if isinstance(graph, NamedNode):
        selection = graph.value
    graph_store_url = EndpointUrls.from_url(url).graph_store
    parameters = (("export", selection),)
    call = HttpRequestAction("GET", graph_store_url, parameters, is_safe_to_retry=True, is_response_streamed=True)
    with access.create_requests(url) as requests:
        reply = requests.driver.run_flow(requests.flows.request_or_raise(call, N_QUADS.media_type))
        if bare_media_type(reply.headers.get("content-type")) != N_QUADS.media_type:
            raise BrokerMisbehaved(f"{graph_store_url} did not respond with N-Quads")
        try:
            yield from requests.driver.iter_response_body(reply)
        except ConnectionLost as error:
            raise ConnectionLost(
                f"the export was cut off, and nothing was written: {error}. If it exceeds limits.query_s or "
                "limits.result_bytes, export as an administrator, or with --data"
            ) from error


def has_journal(directory: Path) -> bool:
    """Return whether a directory has the files from which `read_directory` rebuilds a dataset."""
    from triplewire.broker.backup.directory import is_data_directory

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
