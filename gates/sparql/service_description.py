"""The SPARQL 1.1 Service Description, which a GET without a query returns."""

from __future__ import annotations

import contextlib
import io
from collections.abc import Iterator
from urllib.parse import quote

from pyoxigraph import BlankNode, Literal, NamedNode, RdfFormat, Triple

from triplewire.broker.config import DatasetConfig
from triplewire.broker.model.dataset_facts import (
    EMBEDDED_DATASET,
    IDENTIFIER,
    QUERY_FEATURE,
    UNION_DEFAULT_GRAPH,
    DatasetFacts,
)
from triplewire.broker.rights import NO_GRAPHS
from triplewire.broker.sparql.prologue import WELL_KNOWN_PREFIXES
from triplewire.broker.values.namespaces import RDF
from triplewire.broker.wire.media import GRAPH_FORMATS, RESULTS_FORMATS, bare_media_type, negotiate_response_format
from triplewire.broker.wire.serializers import write_triples
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse

_DCTERMS = WELL_KNOWN_PREFIXES["dcterms"]
_SERVICE_DESCRIPTION_NAMESPACE = "http://www.w3.org/ns/sparql-service-description#"
_RDF_TYPE = NamedNode(f"{RDF}type")
_SERVICE_DESCRIPTION_PREFIXES = {
    "sd": _SERVICE_DESCRIPTION_NAMESPACE,
    "formats": "http://www.w3.org/ns/formats/",
    "dcterms": _DCTERMS,
}
_ADVERTISED_RESULT_FORMATS = (
    "SPARQL_Results_JSON",
    "SPARQL_Results_XML",
    "SPARQL_Results_CSV",
    "SPARQL_Results_TSV",
    "Turtle",
    "N-Triples",
    "RDF_XML",
    "JSON-LD",
    "N3",
    "TriG",
    "N-Quads",
)
assert len(_ADVERTISED_RESULT_FORMATS) == len(RESULTS_FORMATS) + len(GRAPH_FORMATS)


def _service_description_iri(name: str) -> NamedNode:
    return NamedNode(_SERVICE_DESCRIPTION_NAMESPACE + name)


def build_service_description(
    endpoint: str, languages: tuple[str, ...], dataset_config: DatasetConfig, facts: DatasetFacts
) -> list[Triple]:
    """Return the triples that describe the service at `endpoint` (Service Description, 3)."""
    service = BlankNode("service")
    dataset = BlankNode("dataset")
    graph = BlankNode("graph")
    triples = [
        Triple(service, _RDF_TYPE, _service_description_iri("Service")),
        Triple(service, _service_description_iri("endpoint"), NamedNode(endpoint)),
        Triple(service, _service_description_iri("defaultDataset"), dataset),
        Triple(dataset, _RDF_TYPE, _service_description_iri("Dataset")),
        Triple(dataset, _service_description_iri("defaultGraph"), graph),
        Triple(graph, _RDF_TYPE, _service_description_iri("Graph")),
        *_describe_dataset(dataset, dataset_config),
    ]
    triples += [
        Triple(service, _service_description_iri("supportedLanguage"), _service_description_iri(language))
        for language in languages
    ]
    triples.append(Triple(service, _service_description_iri("feature"), _service_description_iri("EmptyGraphs")))
    if facts.has_union is not None:
        triples.append(Triple(dataset, _RDF_TYPE, EMBEDDED_DATASET))
    if facts.has_union:
        # As an `sd:feature`, it would also apply to updates (3.4.5), whose WHERE clauses do not see the union.
        feature = QUERY_FEATURE if "SPARQL11Update" in languages else _service_description_iri("feature")
        triples.append(Triple(service, feature, UNION_DEFAULT_GRAPH))
    if facts.id:
        triples.append(Triple(dataset, IDENTIFIER, Literal(facts.id)))
    for name in _ADVERTISED_RESULT_FORMATS:
        format_ = NamedNode(_SERVICE_DESCRIPTION_PREFIXES["formats"] + name)
        triples.append(Triple(service, _service_description_iri("resultFormat"), format_))
        if not name.startswith("SPARQL"):
            triples.append(Triple(service, _service_description_iri("inputFormat"), format_))
    return triples


def _describe_dataset(dataset: BlankNode, config: DatasetConfig) -> Iterator[Triple]:
    if config.title:
        yield Triple(dataset, NamedNode(f"{_DCTERMS}title"), Literal(config.title))
    if config.description:
        yield Triple(dataset, NamedNode(f"{_DCTERMS}description"), Literal(config.description))
    if config.license:
        yield Triple(dataset, NamedNode(f"{_DCTERMS}license"), _parse_license(config.license))


def _parse_license(text: str) -> NamedNode | Literal:
    """Return an IRI for an http or https URL, which the page shows as a link, and a literal for any other text."""
    if text.lower().startswith(("http://", "https://")):
        with contextlib.suppress(ValueError):
            return NamedNode(text)
    return Literal(text)


def asks_for_service_description(request: HttpRequest) -> bool:
    """Return whether the request is a GET without parameters (Service Description, 2)."""
    return request.method in {"GET", "HEAD"} and not request.url_parameters().pairs


def _is_browser_navigation(accept: str | None) -> bool:
    """Return whether Accept is a browser's. Java's default also prefers HTML, and RDF libraries list RDF as well."""
    media_types = {bare_media_type(entry) for entry in (accept or "").split(",")}
    lists_rdf = any(format_.media_type in media_types for format_ in GRAPH_FORMATS)
    return {"text/html", "application/xhtml+xml"} <= media_types and not lists_rdf


async def send_service_description(
    request: HttpRequest,
    response: HttpResponse,
    dataset_config: DatasetConfig,
    facts: DatasetFacts,
    *,
    accepts_updates: bool,
) -> None:
    """Send the service description as RDF, or redirect a browser to the query editor.

    `accepts_updates` says whether this path also accepts updates. The texts of `dataset_config` are left out for a
    client that may not read any graph.

    Raises:
        NotAcceptable: The client accepts none of the RDF formats.
    """
    if _is_browser_navigation(request.header("accept")):
        editor_path = f"{quote(request.scope.get('root_path', ''))}/#query"
        await response.send(303, None, b"", [("Location", editor_path), ("Vary", "Accept")])
        return
    format_ = negotiate_response_format(request.header("accept"), GRAPH_FORMATS)
    assert isinstance(format_.oxigraph_format, RdfFormat)
    languages = ("SPARQL10Query", "SPARQL11Query", *(("SPARQL11Update",) if accepts_updates else ()))
    if request.client_access.rights.readable_graphs == NO_GRAPHS:
        dataset_config = DatasetConfig()
    triples = build_service_description(request.url, languages, dataset_config, facts)
    body = io.BytesIO()
    write_triples(triples, body, format_.oxigraph_format, _SERVICE_DESCRIPTION_PREFIXES)
    await response.send(200, format_.content_type, body.getvalue(), [("Vary", "Accept")])
