"""Entity tags and conditional requests in the Graph Store (RFC 9110, 8.8.3 and 13).

A tag is `"DIGEST-FORMAT"`, with `-gzip` added for a client that accepts it. The digest identifies the quads
(`broker/dataset/digests.py`), and the rest identifies the representation. A read compares whole tags. A write compares
only digests, because its client may have read any representation.

The gate only attaches a write's condition to the request. The core of the broker that applies the write checks it,
immediately before the write, and after it has recognized any retry by its idempotency key.

In the tag of a large graph, a *version* stands in for the digest until that is known (`broker/dataset/versions.py`).
Only the broker that has named a version can check it. That suffices for a broker that applies its writes itself, which
therefore scans a large graph only for a client that presents a digest. A broker that forwards writes starts the scan in
the background. Its later tags then hold on every broker, and it can replace a version in a write's condition.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Protocol

from triplewire.broker.errors import MalformedRequest, PreconditionFailed
from triplewire.broker.model import ANY_DIGEST, GraphPrecondition, GraphStoreWrite
from triplewire.broker.model.derived_graphs import select_tagged_graphs
from triplewire.broker.model.writes import create_version_name, is_content_digest
from triplewire.broker.rights import GraphSet
from triplewire.broker.wire.media import ResponseFormat
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import accepts_gzip

_ENTITY_TAG = re.compile(r'(W/)?("[^\x00-\x20"\x7f]*")')
_ENTITY_TAG_LIST = re.compile(rf"[ \t,]*+(?>{_ENTITY_TAG.pattern}[ \t]*+(?:,[ \t,]*+|$))++")
# Together, these leave threads of the default executor for other work.
_MAX_CONCURRENT_SCANS = 2
_MAX_CONCURRENT_LONG_SCANS = 2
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

    def find_version(self, graphs: GraphSet) -> DigestReading | None:
        """Return the current version of `graphs`, if they have one."""

    def read_quickly(self, graphs: GraphSet) -> DigestReading:
        """Return the digest of `graphs` if they are small, and otherwise their version. This may block briefly."""

    def read(self, graphs: GraphSet) -> DigestReading:
        """Return the digest of the quads in `graphs`. This may take long."""


class DigestReader:
    """The event loop's access to the digests of graphs, which leaves any scan to a thread.

    A broker that `forwards_writes` is a follower or a broker on Kafka.
    """

    def __init__(self, source: DigestSource, *, forwards_writes: bool = False) -> None:
        self._forwards_writes = forwards_writes
        self._source = source
        self._quick_scan_slots = asyncio.Semaphore(_MAX_CONCURRENT_SCANS)
        self._long_scan_slots = asyncio.Semaphore(_MAX_CONCURRENT_LONG_SCANS)
        self._long_scans: dict[GraphSet, asyncio.Task[DigestReading]] = {}

    async def read(self, graph: str | None, request: HttpRequest) -> list[DigestReading]:
        """Return the names of a graph's content, starting with the one for its entity tag.

        None stands for all graphs that the client may read. Only a digest in If-Match makes this wait for a long scan.
        """
        graphs = select_tagged_graphs(graph, request.client_access.rights)
        reading = self._source.read_if_known(graphs) or self._source.find_version(graphs)
        if reading is None:
            reading = await self._read_quickly(graphs)
        if not is_content_digest(reading.digest):
            required_tags = _parse_tags(request.header("if-match") or "", includes_weak=False)
            if any(is_content_digest(_get_digest(tag)) for tag in required_tags):
                reading = await self._wait_for_digest(graphs)
            elif self._forwards_writes:
                self._start_long_scan(graphs)
        version = self._source.find_version(graphs)
        return [reading] if version is None else [reading, version]

    async def prepare_write(self, write: GraphStoreWrite) -> GraphStoreWrite:
        """Scan the graphs on which a write depends, if necessary, so that the core does not have to.

        Return the write with a condition that the broker that applies it can check.
        """
        precondition = write.precondition
        if precondition is None:
            return write
        graphs = select_tagged_graphs(precondition.graph, write.rights)
        version = self._source.find_version(graphs)
        if self._forwards_writes and version is not None and version.digest in precondition.digests:
            reading = await self._wait_for_digest(graphs)
            if version.is_current() and reading.is_current():  # only then do both describe the same content
                return replace(write, precondition=precondition.replace_digest(version.digest, reading.digest))
        elif precondition.compares_digests:
            await self._wait_for_digest(graphs)
        return write

    async def _read_quickly(self, graphs: GraphSet) -> DigestReading:
        async with self._quick_scan_slots:
            return await asyncio.to_thread(self._source.read_quickly, graphs)

    async def _wait_for_digest(self, graphs: GraphSet) -> DigestReading:
        reading = self._source.read_if_known(graphs)
        if reading is None and self._source.find_version(graphs) is None:
            reading = await self._read_quickly(graphs)
        if reading is not None and is_content_digest(reading.digest):
            return reading
        reading = await asyncio.shield(self._start_long_scan(graphs))
        return self._source.read_if_known(graphs) or reading

    def _start_long_scan(self, graphs: GraphSet) -> asyncio.Task[DigestReading]:
        """Return the task that scans some large graphs. All requests for those graphs share it."""

        async def scan() -> DigestReading:
            try:
                async with self._long_scan_slots:
                    return await asyncio.to_thread(self._source.read, graphs)
            finally:
                del self._long_scans[graphs]

        if graphs not in self._long_scans:
            self._long_scans[graphs] = asyncio.create_task(scan())
            self._long_scans[graphs].add_done_callback(_ignore_error)
        return self._long_scans[graphs]


def _ignore_error(scan: asyncio.Task[DigestReading]) -> None:
    """Keep asyncio from logging the error of a scan for which no request waits. The next request repeats the scan."""
    if not scan.cancelled():
        scan.exception()


class ConditionalRead:
    """The entity tag and the conditions of one GET or HEAD. `readings` is empty for a store without digests."""

    def __init__(
        self, request: HttpRequest, response_format: ResponseFormat, readings: Sequence[DigestReading]
    ) -> None:
        self._request = request
        self._readings = readings
        self._suffix = f"-{response_format.oxigraph_format.file_extension}{'-gzip' if accepts_gzip(request) else ''}"
        self._current_tags = list(map(self._build_tag, readings))

    def _build_tag(self, reading: DigestReading) -> str:
        # After a concurrent write, it is unknown which content the query saw. A new tag matches no other content.
        digest = reading.digest if reading.is_current() else create_version_name()
        return f'"{digest}{self._suffix}"'

    def build_headers(self) -> list[tuple[str, str]]:
        """Return ETag and Vary. Call this when the query for the content has taken its snapshot."""
        if not self._readings:
            return [_VARY_HEADER]
        return [("ETag", self._build_tag(self._readings[0])), _VARY_HEADER]

    def find_not_modified_headers(self) -> list[tuple[str, str]] | None:
        """Return the headers of a 304 response if the client has the current content, and otherwise None.

        Raises:
            PreconditionFailed: If-Match does not name the current content.
        """
        if_match = self._request.header("if-match")
        current_tags = {ANY_DIGEST, *self._current_tags}
        if if_match is not None and current_tags.isdisjoint(_parse_tags(if_match, includes_weak=False)):
            raise PreconditionFailed("If-Match does not name the current ETag")
        known_tags = _parse_tags(self._request.header("if-none-match") or "", includes_weak=True)
        for tag in self._current_tags:
            if tag in known_tags:  # a cache finds its copy by the tag of the response (RFC 9111, 4.3.4)
                return [("ETag", tag), _VARY_HEADER]
        return self.build_headers() if ANY_DIGEST in known_tags else None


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
    digests = map(_get_digest, _parse_tags(value, includes_weak=includes_weak))
    return tuple(digest for digest in digests if digest != ANY_DIGEST)


def _get_digest(tag: str) -> str:
    return tag.strip('"').partition("-")[0]


def _parse_tags(value: str, *, includes_weak: bool) -> list[str]:
    """Return the quoted tags in a header, or `*`. A weak tag never matches If-Match (RFC 9110, 13.1.1)."""
    if value.strip() == "*":
        return [ANY_DIGEST]
    return [tag for weak, tag in _ENTITY_TAG.findall(value) if includes_weak or not weak]
