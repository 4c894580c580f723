"""The facts about a dataset that imports need, and the terms with which the service description states them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from pyoxigraph import NamedNode

EMBEDDED_DATASET: Final = NamedNode("urn:triplewire:EmbeddedDataset")
"""The class of a dataset in the broker's own store. Only for that does a missing feature mean that it is off."""
IDENTIFIER: Final = NamedNode("http://purl.org/dc/terms/identifier")
QUERY_FEATURE: Final = NamedNode("urn:triplewire:queryFeature")
"""Like `sd:feature`, for a service that also takes updates, of a feature that only its queries have."""
UNION_DEFAULT_GRAPH: Final = NamedNode("http://www.w3.org/ns/sparql-service-description#UnionDefaultGraph")


@dataclass(frozen=True, slots=True)
class DatasetFacts:
    """What a broker knows about its dataset.

    Attributes:
        id: A text that is equal at all addresses of the broker, and for no other dataset. It is empty if unknown.
        has_union: Whether a pattern outside of GRAPH matches all graphs, or None if that is unknown.
    """

    id: str = ""
    has_union: bool | None = None
