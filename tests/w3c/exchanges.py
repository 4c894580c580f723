"""The W3C's protocol tests: sequences of HTTP requests with their expected responses."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING
from urllib.parse import urljoin

from pyoxigraph import Literal

from w3c.manifests import MF, UT, DatasetFiles, manifests
from w3c.results import BOOLEAN, ResultTable, assert_same_results, decode_response

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from w3c.endpoints import HttpEndpoint, HttpReply
    from w3c.manifests import Manifest, Term

CNT = "http://www.w3.org/2011/content#"
HT = "http://www.w3.org/2011/http#"
TURTLE = "text/turtle"
NAMED_STATUSES = {"OK": 200, "Created": 201, "NoContent": 204, "NotFound": 404}
FORMATS = {
    "boolean": {"application/sparql-results+json", "application/sparql-results+xml"},
    "tabular": {
        "application/sparql-results+json",
        "application/sparql-results+xml",
        "text/csv",
        "text/tab-separated-values",
    },
    "RDF": {"application/rdf+xml", TURTLE, "application/n-triples"},
}


@dataclass(frozen=True)
class Exchange:
    """Request and its expected response. `$NAME$` in the target, body and graph is a variable."""

    method: str
    target: str
    statuses: tuple[int | str, ...]
    headers: tuple[tuple[str, str], ...] = ()
    body: str | None = None
    encoding: str = "utf-8"
    format: str | None = None
    boolean: bool | None = None
    media_type: str | None = None
    graph: str | None = None
    location: str | None = None  # the variable that receives the Location header

    def assert_response(self, reply: HttpReply, variables: dict[str, str], base: str) -> None:
        """Assert that the reply has the expected status, format and content."""
        summary = f"{self.method} {self.target}: {reply.status} {reply.content_type} {reply.body[:300]!r}"
        assert any(_status_matches(reply.status, status) for status in self.statuses), f"{summary}, not {self.statuses}"
        if self.format is not None:
            assert reply.media_type in FORMATS[self.format], summary
        if self.boolean is not None:
            assert_same_results(
                decode_response(reply.body, reply.content_type),
                ResultTable(BOOLEAN, ((Literal(self.boolean),),)),
            )
        if self.media_type is not None:
            assert reply.media_type == self.media_type, summary
        if self.graph is not None:
            expected = substitute(self.graph, variables).encode()
            assert_same_results(
                decode_response(reply.body, reply.content_type, base), decode_response(expected, TURTLE, base)
            )
        if self.location is not None:
            assert "location" in reply.headers, summary


def _status_matches(status: int, expected: int | str) -> bool:
    return status == expected or (isinstance(expected, str) and expected == f"{status // 100}xx")


@dataclass(frozen=True)
class Dialogue:
    """Protocol test: an initial dataset and a sequence of exchanges."""

    name: str
    data: DatasetFiles
    exchanges: tuple[Exchange, ...]

    def play(self, gate: HttpEndpoint, target: Callable[[Exchange], str], variables: dict[str, str]) -> None:
        """Send the requests and check the responses. `target` returns the path of an exchange."""
        gate.load_dataset(self.data)
        for exchange in self.exchanges:
            path = substitute(target(exchange), variables)
            body = exchange.body and substitute(exchange.body, variables).encode(exchange.encoding)
            reply = gate.send(exchange.method, path, body, exchange.headers)
            url = urljoin(gate.url, path)
            exchange.assert_response(reply, variables, url)
            if exchange.location is not None:
                variables[exchange.location] = urljoin(url, reply.headers["location"])


def substitute(text: str, variables: dict[str, str]) -> str:
    """Replace the variables in a text with their values."""
    for name, value in variables.items():
        text = text.replace(name, value)
    return text


@cache
def dialogues(pattern: str) -> list[Dialogue]:
    """Return all tests of the manifests whose paths match the pattern."""
    return [
        Dialogue(manifest.name(test), manifest.data(test, UT), tuple(_exchanges(manifest, test)))
        for manifest in manifests(pattern)
        for test in manifest.tests()
    ]


def _exchanges(manifest: Manifest, test: Term) -> Iterator[Exchange]:
    requests = manifest.first_object(manifest.first_object(test, MF + "action"), HT + "requests")
    for request in manifest.items(requests):
        body, response = (
            manifest.first_object(request, HT + "body"),
            manifest.first_object(request, HT + "resp"),
        )
        boolean = manifest.text(response, MF + "expectedBoolean")
        yield Exchange(
            method=manifest.text(request, HT + "methodName"),
            target=manifest.text(request, HT + "absolutePath"),
            statuses=tuple(_status(status) for status in manifest.objects(response, MF + "expectedStatus")),
            headers=_headers(manifest, request),
            body=manifest.text(body, CNT + "chars"),
            encoding=manifest.text(body, CNT + "characterEncoding") or "utf-8",
            format=manifest.text(response, MF + "expectedFormat"),
            boolean=None if boolean is None else boolean == "true",
            media_type=_media_type(_headers(manifest, response)),
            graph=manifest.text(manifest.first_object(response, HT + "body"), CNT + "chars"),
            location=manifest.text(response, MF + "expectedLocation"),
        )


def _status(term: Term) -> int | str:
    name = term.value.rpartition("#")[2]
    return NAMED_STATUSES[name] if name in NAMED_STATUSES else name.removeprefix("StatusCode")


def _headers(manifest: Manifest, message: Term) -> tuple[tuple[str, str], ...]:
    fields = manifest.items(manifest.first_object(message, HT + "headers"))
    return tuple((manifest.text(field, HT + "fieldName"), manifest.text(field, HT + "fieldValue")) for field in fields)


def _media_type(headers: tuple[tuple[str, str], ...]) -> str | None:
    content_types = (value for name, value in headers if name.lower() == "content-type")
    return next((value.partition(";")[0].strip() for value in content_types), None)
