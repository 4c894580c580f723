"""The part of a history's settings on which brokers must agree in order to record the same points."""

from __future__ import annotations

import json
import re
from typing import NamedTuple

from triplewire.broker.sparql.internal_graphs import add_graph_filters
from triplewire.broker.sparql.prologue import select_used_prefixes

_IRI_PATTERN = re.compile(r"<[^<>\x00-\x20]*>")
_ABSOLUTE_IRI_PATTERN = re.compile(r"<[A-Za-z][A-Za-z0-9+.-]*:")
_EMPTY_PREFIX_PATTERN = re.compile(r"(?<![\w-]):")


class Meaning(NamedTuple):
    """The content of a fingerprint, without the prefixes and the base that the query does not need."""

    query: str
    key: tuple[str, ...]
    value: str
    time: str
    base_iri: str
    prefixes: dict[str, str]
    union_default_graph: bool

    @classmethod
    def from_fingerprint(cls, fingerprint: str) -> Meaning | None:
        """Parse a `HistoryDefinition.fingerprint`. Return None for an empty one, or one in an unknown form."""
        try:
            query, key, value, time, base_iri, all_prefixes, union_default_graph, *_ = json.loads(fingerprint)
            query = add_graph_filters(query)  # which a file or a broker of an earlier version may lack
            prefixes = select_used_prefixes(dict(all_prefixes), query)
            if not _EMPTY_PREFIX_PATTERN.search(query):
                prefixes.pop("", None)
            needs_base = not all(map(_ABSOLUTE_IRI_PATTERN.match, _IRI_PATTERN.findall(query)))
            return cls(query, tuple(key), value, time, base_iri if needs_base else "", prefixes, union_default_graph)
        except (ValueError, TypeError):
            return None


def is_same_meaning(fingerprint: str, other: str) -> bool:
    """Check whether two brokers with these fingerprints record the same points. An empty one equals no other."""
    if fingerprint == other:
        return bool(fingerprint)
    meaning = Meaning.from_fingerprint(fingerprint)
    return meaning is not None and meaning == Meaning.from_fingerprint(other)
