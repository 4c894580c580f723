"""Recognizes JSON that is not RDF.

A JSON-LD processor drops each member whose name is not an IRI or a term of the context. So it accepts any JSON, and
finds no triples in it. An empty graph, which has at most a context and other keywords, is valid in any format.
"""

from __future__ import annotations

import json
from typing import Any, Final

from pyoxigraph import RdfFormat

JSON_LD_FORMATS: Final = (RdfFormat.JSON_LD, RdfFormat.STREAMING_JSON_LD)
NO_RDF_IN_JSON: Final = (
    "the JSON has no RDF, because no @context maps its names to IRIs: convert it with `triplewire import`"
)
MAX_EMPTY_GRAPH_BYTES: Final = 1 << 20


def is_plain_json(data: bytes, format_: RdfFormat) -> bool:
    """Return whether a UTF-8 document in which the parser found no triples is JSON with values that it dropped."""
    if format_ not in JSON_LD_FORMATS:
        return False
    if len(data) > MAX_EMPTY_GRAPH_BYTES:
        return True
    try:
        return _has_values(json.loads(data))
    except (ValueError, RecursionError):
        return bool(data.strip())


def _has_values(value: Any) -> bool:
    if isinstance(value, dict):
        return any(_has_values(member) for name, member in value.items() if name == "@graph" or name[:1] != "@")
    return any(map(_has_values, value)) if isinstance(value, list) else value is not None
