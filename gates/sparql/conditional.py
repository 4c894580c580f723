"""Entity tags and conditional requests in the Graph Store (RFC 9110, 8.8.3 and 13).

A tag is `"DIGEST-FORMAT"`, with `-gzip` added for a client that accepts it. The digest identifies the quads
(`broker/dataset/digests.py`), and the rest identifies the representation. A read compares whole tags. A write compares
only digests, because its client may have read any representation.

The gate only attaches a write's condition to the request. The core of the broker that applies the write checks it,
immediately before the write, and after it has recognized any retry by its idempotency key.
"""

from __future__ import annotations

import asyncio
import re
import secrets
from typing import Protocol

from triplewire.broker.errors import MalformedRequest, PreconditionFailed
from triplewire.broker.model import ANY_DIGEST, GraphPrecondition, GraphStoreWrite
from triplewire.broker.model.derived_graphs import select_tagged_graphs
from triplewire.broker.rights import GraphSet, Rights
from triplewire.broker.wire.media import ResponseFormat
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import accepts_gzip

_ENTITY_TAG = re.compile(r'(W/)?("[^\x00-\x20"\x7f]*")')
_ENTITY_TAG_LIST = re.compile(rf"[ \t,]*+(?>{_ENTITY_TAG.pattern}[ \t]*+(?:,[ \t,]*+|$))++")
_MAX_CONCURRENT_SCANS = 3  # leaves threads of the default executor for other work
_VARY_HEADER = ("Vary", "Accept, Accept-Encoding")


class DigestReading(Protocol):
    """The digest of some graphs at one moment."""

    digest: str

    def is_current(self) -> bool:
        """Return whether the graphs have had this content from the reading until now."""


class DigestSource(Protocol):
    """The digests of a dataset's graphs."""

    def read_if_known(self, graphs: GraphSet) -> DigestReading | None:
        """Return the digest of the quads in `graphs`, or None if that needs a scan."""

    def read(self, graphs: GraphSet) -> DigestReading:
        """Return the digest of the quads in `graphs`. This may take long."""


class DigestReader:
    """The event loop's access to the digests of graphs, which leaves any scan to a thread."""

    def __init__(self, source: DigestSource, *, hides_derived: bool = False) -> None:
        self._hides_derived = hides_derived
        self._source = source
        self._scan_slots = asyncio.Semaphore(_MAX_CONCURRENT_SCANS)

    async def read(self, graph: str | None, rights: Rights) -> DigestReading:
        """Return the digest for the entity tag of a graph. None stands for all graphs that `rights` allow reading."""
        graphs = select_tagged_graphs(graph, rights, hides_derived=self._hides_derived)
        reading = self._source.read_if_known(graphs)
        if reading is not None:
            return reading
        async with self._scan_slots:
            return await asyncio.to_thread(self._source.read, graphs)

    async def prepare_write(self, write: GraphStoreWrite) -> None:
        """Scan the graphs on which a write depends, if necessary, so that the core does not have to."""
        precondition = write.precondition
        if precondition is not None and precondition.compares_digests:
            await self.read(precondition.graph, write.rights)


class ConditionalRead:
    """The entity tag and the conditions of one GET or HEAD. `reading` is None for a store without digests."""

    def __init__(self, request: HttpRequest, response_format: ResponseFormat, reading: DigestReading | None) -> None:
        self._request = request
        self._reading = reading
        self._suffix = f"-{response_format.oxigraph_format.file_extension}{'-gzip' if accepts_gzip(request) else ''}"
        self._headers = self.build_headers()

    def build_headers(self) -> list[tuple[str, str]]:
        """Return ETag and Vary. Call this when the query for the content has taken its snapshot."""
        if self._reading is None:
            return [_VARY_HEADER]
        # After a concurrent write, it is unknown which content the query saw. A new tag matches no other content.
        digest = self._reading.digest if self._reading.is_current() else secrets.token_hex(16)
        return [("ETag", f'"{digest}{self._suffix}"'), _VARY_HEADER]

    def find_not_modified_headers(self) -> list[tuple[str, str]] | None:
        """Return the headers of a 304 response if the client has the current content, and otherwise None.

        Raises:
            PreconditionFailed: If-Match does not name the current content.
        """
        current_tags = {ANY_DIGEST, dict(self._headers).get("ETag")}
        if_match = self._request.header("if-match")
        if if_match is not None and current_tags.isdisjoint(_parse_tags(if_match, includes_weak=False)):
            raise PreconditionFailed("If-Match does not name the current ETag")
        if_none_match = self._request.header("if-none-match") or ""
        return None if current_tags.isdisjoint(_parse_tags(if_none_match, includes_weak=True)) else self._headers


def read_write_precondition(request: HttpRequest, graph: str | None) -> GraphPrecondition | None:
    """Return the condition of a write, or None if it has none. `graph` is as in `GraphPrecondition`.

    Raises:
        MalformedRequest: If-Match or If-None-Match is neither `*` nor a list of entity tags.
    """
    required = _read_digests(request, "If-Match", includes_weak=False)
    excluded = _read_digests(request, "If-None-Match", includes_weak=True)
    if required is None and excluded is None:
        return None
    return GraphPrecondition(graph, required, excluded or ())


def _read_digests(request: HttpRequest, header: str, *, includes_weak: bool) -> tuple[str, ...] | None:
    value = request.header(header.lower())
    if value is None:
        return None
    if value.strip() == "*":
        return (ANY_DIGEST,)
    if _ENTITY_TAG_LIST.fullmatch(value) is None:
        raise MalformedRequest(f"{header} must be * or a list of ETags with their double quotes, not {value!r:.100}")
    digests = (tag.strip('"').partition("-")[0] for tag in _parse_tags(value, includes_weak=includes_weak))
    return tuple(digest for digest in digests if digest != ANY_DIGEST)


def _parse_tags(value: str, *, includes_weak: bool) -> list[str]:
    """Return the quoted tags in a header, or `*`. A weak tag never matches If-Match (RFC 9110, 13.1.1)."""
    if value.strip() == "*":
        return [ANY_DIGEST]
    return [tag for weak, tag in _ENTITY_TAG.findall(value) if includes_weak or not weak]
