"""The parameter `format`, which chooses the format of results where a client cannot set Accept, as in a link.

The SPARQL Protocol does not define it, but Fuseki and Virtuoso have it. Clients such as SPARQLWrapper send it with
every query, in spellings for several servers, and with an Accept header. So a value that does not fit is no error.
"""

from __future__ import annotations

from collections.abc import Iterable

from triplewire.broker.model import QueryForm
from triplewire.broker.wire import media
from triplewire.broker.wire.media import ResponseFormat, formats_for_query

FORMAT_PARAMETER = "format"
_NAMES_BY_FORMAT = {
    media.JSON_RESULTS_FORMAT: ("json",),
    media.XML_RESULTS_FORMAT: ("xml",),
    media.CSV_RESULTS_FORMAT: ("csv",),
    media.TSV_RESULTS_FORMAT: ("tsv",),
    media.TURTLE: ("turtle", "ttl"),
    media.N_TRIPLES: ("ntriples", "nt"),
    media.RDF_XML: ("rdfxml", "xml"),
    media.JSON_LD: ("jsonld", "json-ld"),
    media.N3: ("n3",),
    media.TRIG: ("trig",),
    media.N_QUADS: ("nquads", "nq"),
}


def find_requested_format(values: Iterable[str], form: QueryForm) -> ResponseFormat | None:
    """Return the first format for this form of query that a value names, by a short name or its media type."""
    for value in values:
        name = value.lower().replace(" ", "+")  # in a URL, a plus sign stands for a space
        for format_ in formats_for_query(form):
            if name == format_.media_type or name in _NAMES_BY_FORMAT[format_]:
                return format_
    return None
