"""Two SPARQL endpoints with one interface: the broker over HTTP, and bare Oxigraph."""

from __future__ import annotations

import http.client
import json
import re
from dataclasses import dataclass
from enum import Enum
from typing import TYPE_CHECKING
from urllib.parse import quote, urlsplit

from pyoxigraph import NamedNode, Store
from support.waiting import TIMEOUT_S

from w3c.manifests import DatasetFiles, path_of
from w3c.results import MEDIA_TYPES, NOT_SPARQL, ResultTable, convert_engine_results, decode_response

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

QUERY, UPDATE = "application/sparql-query", "application/sparql-update"
ALL_QUADS_QUERY = """SELECT ?subject ?predicate ?object ?graph WHERE {
  { ?subject ?predicate ?object } UNION { GRAPH ?graph { ?subject ?predicate ?object } }
}"""
JSON = MEDIA_TYPES[".srj"]


class SyntaxVerdict(Enum):
    """Outcome of a syntax check. The broker may refuse a disabled feature before it parses the text."""

    SPARQL = "SPARQL"
    NOT_SPARQL = "not SPARQL"
    UNSUPPORTED = "unsupported"


@dataclass(frozen=True)
class HttpReply:
    """HTTP response, with header names in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def content_type(self) -> str:
        return self.headers.get("content-type", "")

    @property
    def media_type(self) -> str:
        return self.content_type.partition(";")[0].strip().lower()

    @property
    def succeeded(self) -> bool:
        return 200 <= self.status < 300

    @property
    def error(self) -> str | None:
        """Error code in the response body, if any."""
        try:
            return json.loads(self.body)["error"]
        except (ValueError, KeyError, TypeError):
            return None

    @property
    def is_syntax_error(self) -> bool:
        return self.status == 400 and self.error == "parsing failed"


class RequestRefused(Exception):
    """Error for an unsuccessful HTTP response."""

    def __init__(self, reply: HttpReply) -> None:
        super().__init__(f"{reply.status} {reply.body[:500]!r}")
        self.reply = reply


class HttpEndpoint:
    """Client of a broker's SPARQL endpoint, on one keep-alive connection."""

    def __init__(self, url: str) -> None:
        mount_path = urlsplit(url).path
        self.url = url.removesuffix(mount_path)
        self.query_path, self.update_path, self.both_path, self.store_path = (
            mount_path + path for path in ("/query", "/update", "/sparql", "/rdf-graph-store")
        )
        self._connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=TIMEOUT_S)
        self._loaded_data: DatasetFiles | None = None

    def close(self) -> None:
        self._connection.close()

    def send(
        self, method: str, target: str, body: bytes | None = None, headers: Iterable[tuple[str, str]] = ()
    ) -> HttpReply:
        """Send a request with exactly the given headers, plus Content-Length if there is a body."""
        self._loaded_data = None
        connection = self._connection
        connection.putrequest(method, target, skip_accept_encoding=True)
        for name, value in headers:
            connection.putheader(name, value)
        if body is not None:
            connection.putheader("Content-Length", str(len(body)))
        connection.endheaders(body)
        response = connection.getresponse()
        response_headers = {name.lower(): value for name, value in response.getheaders()}
        return HttpReply(response.status, response_headers, response.read())

    def post(self, path: str, text: str, content_type: str, accept: str = JSON) -> HttpReply:
        """POST a query or update directly (SPARQL Protocol, 2.1.3 and 2.2.2)."""
        return self.send("POST", path, text.encode(), [("Content-Type", content_type), ("Accept", accept)])

    def load_dataset(self, data: DatasetFiles) -> None:
        """Replace the dataset with `data`, unless `data` is loaded already."""
        if data == self._loaded_data:
            return
        self.update("DROP ALL")
        for file in data.default:
            self._upload("POST", self.store_path + "?default" * (not file.endswith((".nq", ".trig"))), file)
        for name, file in data.named:
            self._upload("PUT", f"{self.store_path}?graph={quote(name, safe='')}", file)
        self._loaded_data = data

    def _upload(self, method: str, target: str, file: str) -> None:
        """Upload a file, adding the base IRI that the broker cannot know."""
        path = path_of(file)
        body, media_type = path.read_bytes().decode(), MEDIA_TYPES.get(path.suffix, "text/turtle")
        if media_type in {"text/turtle", "application/trig"}:
            body = f"@base <{file}> .\n{body}"
        elif media_type == "application/rdf+xml" and not re.search(r"<rdf:RDF[^>]*xml:base", body):
            body = body.replace("<rdf:RDF", f'<rdf:RDF xml:base="{file}"', 1)
        require_success(self.send(method, target, body.encode(), [("Content-Type", media_type)]))

    def query(self, text: str, accept: str) -> ResultTable:
        loaded_data = self._loaded_data
        reply = self.post(self.query_path, text, QUERY, accept)
        self._loaded_data = loaded_data
        if reply.is_syntax_error:
            return NOT_SPARQL
        require_success(reply)
        return decode_response(reply.body, reply.content_type)

    def update(self, text: str) -> None:
        require_success(self.post(self.update_path, text, UPDATE))

    def check_syntax(self, text: str, *, update: bool) -> SyntaxVerdict:
        """Send a text and classify the response. Raise RequestRefused for a 400 with an unexpected code."""
        reply = self.post(*(self.update_path, text, UPDATE) if update else (self.query_path, text, QUERY))
        if reply.is_syntax_error:
            return SyntaxVerdict.NOT_SPARQL
        if reply.status == 400 and reply.error == "unsupported":
            return SyntaxVerdict.UNSUPPORTED
        if reply.status == 400 and reply.error not in {"query_failed", "update_failed"}:
            raise RequestRefused(reply)
        return SyntaxVerdict.SPARQL

    def all_quads(self) -> ResultTable:
        """Return all quads of the dataset."""
        return self.query(ALL_QUADS_QUERY, JSON)


def require_success(reply: HttpReply) -> HttpReply:
    """Return the reply if it is successful, and raise RequestRefused otherwise."""
    if not reply.succeeded:
        raise RequestRefused(reply)
    return reply


class BareEngine:
    """Oxigraph as a library, to show whether a failure comes from the engine or from the broker."""

    def __init__(self) -> None:
        self._store = Store()

    def load_dataset(self, data: DatasetFiles) -> None:
        self._store.update("DROP ALL")
        for file in data.default:
            self._store.load(path=path_of(file), base_iri=file)
        for name, file in data.named:
            self._store.load(path=path_of(file), base_iri=file, to_graph=NamedNode(name))

    def query(self, text: str, accept: str) -> ResultTable:
        try:
            return convert_engine_results(self._store.query(text), accept)
        except SyntaxError:
            return NOT_SPARQL

    def update(self, text: str) -> None:
        self._store.update(text)

    def check_syntax(self, text: str, *, update: bool) -> SyntaxVerdict:
        """Return whether the engine parses the text. Evaluation errors are ignored."""
        try:
            (self._store.update if update else self._store.query)(text, base_iri="http://localhost/")
        except SyntaxError:
            return SyntaxVerdict.NOT_SPARQL
        except (RuntimeError, OSError):
            pass
        return SyntaxVerdict.SPARQL

    def all_quads(self) -> ResultTable:
        """Return all quads of the dataset."""
        return self.query(ALL_QUADS_QUERY, JSON)
