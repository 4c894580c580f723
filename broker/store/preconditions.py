"""The check of a conditional Graph Store write, which the core makes immediately before it writes."""

from __future__ import annotations

from pyoxigraph import NamedNode

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.errors import PreconditionFailed
from triplewire.broker.model import ANY_DIGEST, GraphStoreWrite, QuadDelta, Update
from triplewire.broker.model.derived_graphs import select_tagged_graphs

NO_STRONG_TAG_REASON = (
    "has no strong ETag, and a weak one (W/) never matches; if a proxy that compresses responses has added the W/, "
    "read the data with `Accept-Encoding: identity`"
)


def check_precondition(dataset: Dataset, _delta: QuadDelta, write: Update | GraphStoreWrite) -> None:
    """Raise `PreconditionFailed` if a write has a condition that the dataset does not meet (RFC 9110, 13.2.2).

    The caller holds the store's lock.
    """
    if not isinstance(write, GraphStoreWrite) or (precondition := write.precondition) is None:
        return
    # The default graph and the dataset always exist.
    exists = not precondition.graph or dataset.store.contains_named_graph(NamedNode(precondition.graph))
    current = {ANY_DIGEST} if exists else set()
    graphs = select_tagged_graphs(precondition.graph, write.rights)
    if exists and (version := dataset.graph_digests.find_version(graphs)) is not None:
        current.add(version.digest)
    if exists and precondition.compares_digests:
        current.add(dataset.graph_digests.read(graphs, has_store_lock=True).digest)
    if precondition.required_digests is not None and current.isdisjoint(precondition.required_digests):
        reason = "does not name the current ETag; read the data again" if exists else "needs a graph that exists"
        if not precondition.required_digests:
            reason = NO_STRONG_TAG_REASON
        raise PreconditionFailed(f"nothing was written, because If-Match {reason}")
    if not current.isdisjoint(precondition.excluded_digests):
        raise PreconditionFailed("nothing was written, because the target exists and matches If-None-Match")
