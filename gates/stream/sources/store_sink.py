"""From a stream into the store: what RDF items say becomes part of a graph, by updates like anybody else's.

A publisher is answered when its items are in the stream.  They are stored after that, in their order, many in one
update, and the stream holds them until then, over its bounds if need be.  A publisher that is faster than the store is
refused with 503 once MOST_BEHIND items wait, or the stream is over its bounds; so it holds one body more at most.
Bodies that are not well-formed are counted, and are in the stream all the same.

**When the process dies**, what waits is in the stream and not yet in the store.  A stream that is kept marks how far
the store has answered (`StoredMark`), and goes on from there at the next start.  A death between the store's writing
and the mark lets a batch be stored twice, which changes nothing: its triples are there already, as blank nodes of kept
streams get IRIs (`skolemized`).  Only what somebody else took away in between would come back.  A stream that is not
kept loses what waits, with all that it had.
"""

from __future__ import annotations

import asyncio
import logging
import os
import struct
import zlib
from collections.abc import Sequence
from pathlib import Path
from typing import Protocol
from uuid import UUID, uuid5

import pyoxigraph
from pyoxigraph import BlankNode, NamedNode, RdfFormat, Triple

from triplewire.broker.errors import BrokerError, Overloaded, StoreError
from triplewire.broker.model import GraphEdit, GraphWrite, Term, Updated
from triplewire.broker.wire.documents import Document, to_ntriples
from triplewire.broker.wire.items import Item
from triplewire.gates.stream.entry import Entry
from triplewire.gates.stream.feed import Feed, FeedWrapper, Receipt
from triplewire.gates.stream.filters.parsed_event import rdf_format

from .reader import StreamReader

log = logging.getLogger("triplewire.gates.stream")

MOST_BEHIND = 1000
_AT_ONCE = 100
_AGAIN_S = 0.1
_INLINE_BYTES = 16 * 1024

_MAGIC = b"TWSs"  # of a StoredMark
_FIELDS = struct.Struct("<4sQI")
# Made for blank nodes: the names in it are this module's alone (RFC 9562, 5.5).
_NAMESPACE = UUID("0b2e1f5c-51ce-4c0e-9d9e-6f4f3f8a7a55")


class Writes(Protocol):
    """Takes updates: the scheduler, or who forwards them."""

    async def submit(self, request: GraphWrite, *, bulk: bool = False) -> Updated | None:
        """See `Scheduler`."""


class StoreSink(FeedWrapper):
    """A stream whose RDF items are added to the graph `graph` as well; from `mark` on, where the stream is kept."""

    def __init__(
        self, feed: Feed, graph: str, writes: Writes, nesting: int, mark: StoredMark | None = None
    ) -> None:
        super().__init__(feed)
        self.stored = 0  # items
        self.failed = 0  # items whose body could not be read, or which the store refused
        self._graph = graph
        self._writes = writes
        self._nesting = nesting
        self._mark = mark
        begin = feed.history.last if mark is None else max(mark.number, feed.history.first - 1)
        self._following = StreamReader(feed, begin)
        self._most_behind = min(MOST_BEHIND, max(1, feed.config.kept_items // 2))
        feed.history.free_upto = lambda: self._following.position

    @property
    def behind(self) -> int:
        """How many items are in the stream and not yet looked at for the store."""
        return self._following.behind

    @property
    def missed(self) -> int:
        """How many items the stream has let go of all the same, before they were looked at."""
        return self._following.missed

    async def publish(self, items: Sequence[Item], publisher: str) -> Receipt:
        """See `Feed`; Overloaded where the store is behind."""
        if self.behind >= self._most_behind or (self.behind and self.history.is_over):
            raise Overloaded(f"{self.behind} items of {self.name} wait to be stored")
        return await self._feed.publish(items, publisher)

    async def run(self) -> None:
        """Store until the stream ends."""
        try:
            async for entries in self._following.batches(_AT_ONCE):
                if not await self._deal_with(entries):
                    return
                if self._mark is not None:
                    self._mark.put(entries[-1].number)
        finally:
            if self._mark is not None and self.closed:
                self._mark.close()

    async def _deal_with(self, entries: Sequence[Entry]) -> bool:
        """Whether that could be done before the stream ended."""
        texts = [text for entry in entries if (text := await self._text(entry))]
        try:
            if texts and not await self._store(texts):
                for text in texts:  # one of them is what the store does not take
                    await self._store([text], last=True)
        except Overloaded:
            return False
        return True

    async def _text(self, entry: Entry) -> str:
        """Its triples as N-Triples; none where it is not RDF."""
        format_ = rdf_format(entry.item.syntax)
        if format_ is None:
            return ""
        try:
            if len(entry.item.body) > _INLINE_BYTES:
                return await asyncio.to_thread(self._read, entry, format_)
            return self._read(entry, format_)
        except BrokerError as error:
            self._fail(entry.item.event_id, error)
            return ""

    def _read(self, entry: Entry, format_: RdfFormat) -> str:
        text = to_ntriples([Document(entry.item.body, format_)], self._graph, self._nesting)
        if self._mark is None:
            return text
        # Ids may come again once they are no longer kept, and numbers where a history was lost.
        which = f"{entry.number} {entry.taken_at!r} {entry.item.event_id} {self.name} {self.source_id}"
        return skolemized(text, which)

    async def _store(self, texts: list[str], *, last: bool = False) -> bool:
        """Whether the store took them.

        Raises:
            Overloaded: it has no time, and the stream has ended.
        """
        write = GraphWrite(GraphEdit.MERGE, self._graph, "".join(texts))
        while True:
            try:
                await self._writes.submit(write)
            except Overloaded:
                if self.closed:
                    raise
                await asyncio.sleep(_AGAIN_S)
            except BrokerError as error:
                if last:
                    self._fail("", error)
                return False
            else:
                self.stored += len(texts)
                return True

    def _fail(self, event_id: str, error: BrokerError) -> None:
        self.failed += 1
        log.warning("! %s: an item was not stored: %.40s %.200s", self.name, event_id, error.description)


class StoredMark:
    """How far a kept stream has been stored: one number in a file, which a crash leaves as it was or as it is to be.

    ::

        "TWSs"  number u64  crc32(number, whose) u32     little endian, written in place

    `whose` is the stream's Source-Id and the graph: the mark of another stream or graph is none.  The number is that of
    the last item that was dealt with, so it is written after the store has answered.  The death of the process in
    between leaves an item that is stored and not marked, and it is stored again.  Nothing is synced: after a loss of
    power a mark that is too low does the same, and one that is ahead of the store is ahead by no more than
    `journal.fsync` leaves open.

    The mark in the file at `path`, which is made where it is not there; `number` is 0 where there is none.

    A number beyond `last`, the last that the stream has given, is of a history that is gone, and counts for nothing.

    Raises:
        StoreError: the file can't be read or written.
    """

    def __init__(self, path: Path, whose: str, last: int) -> None:
        self._path = path
        self._whose = whose.encode("utf-8", "surrogatepass")
        self._failing = False
        try:
            self._fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o666)
            self.number = self._read(last)
        except OSError as error:
            raise StoreError(f"it can't be kept what was stored: {error.strerror} ({path})") from error
        self.put(self.number)

    def put(self, number: int) -> None:
        """Everything up to this number has been dealt with.

        Where that can't be written, it is logged and tried again with the next: it is stored again at worst.
        """
        self.number = number
        try:
            os.pwrite(self._fd, _FIELDS.pack(_MAGIC, number, self._check(number)), 0)
        except OSError as error:
            if not self._failing:
                log.warning("! it can't be kept what was stored: %s (%s)", error.strerror, self._path)
            self._failing = True
        else:
            self._failing = False

    def close(self) -> None:
        """Let go of the file; may be called again."""
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1

    def _read(self, last: int) -> int:
        data = os.pread(self._fd, _FIELDS.size, 0)
        if len(data) < _FIELDS.size:
            return 0
        magic, number, check = _FIELDS.unpack(data)
        right = magic == _MAGIC and check == self._check(number)
        return number if right and number <= last else 0

    def _check(self, number: int) -> int:
        return zlib.crc32(self._whose, zlib.crc32(number.to_bytes(8, "little")))


def skolemized(triples: str, item: str) -> str:
    """The N-Triples with an IRI, `urn:uuid:..`, for each blank node; `item` tells the item from all that ever were.

    So to store an item twice is to store it once (RDF 1.1 Concepts, 3.5).  A blank node of an update is a new one each
    time: what is stored again, because nobody knows whether it was, would be there twice.  An IRI that follows from the
    item, and from the node's place in it, is the same each time.
    """
    if "_:" not in triples:
        return triples
    names = _Names(item)
    named = [names.triple(quad.triple) for quad in pyoxigraph.parse(triples, format=RdfFormat.N_TRIPLES)]
    return (pyoxigraph.serialize(named, format=RdfFormat.N_TRIPLES) or b"").decode()


class _Names:
    """Those of one item, given in the order in which its nodes appear: their labels differ each time it is read."""

    def __init__(self, item: str) -> None:
        self._item = item
        self._named: dict[BlankNode, NamedNode] = {}

    def triple(self, triple: Triple) -> Triple:
        subject, object_ = triple.subject, triple.object
        return Triple(
            self._name(subject) if isinstance(subject, BlankNode) else subject,
            triple.predicate,
            self._term(object_),
        )

    def _term(self, term: Term) -> Term:
        if isinstance(term, Triple):
            return self.triple(term)
        return self._name(term) if isinstance(term, BlankNode) else term

    def _name(self, node: BlankNode) -> NamedNode:
        if node not in self._named:
            self._named[node] = NamedNode(f"urn:uuid:{uuid5(_NAMESPACE, f'{len(self._named)} {self._item}')}")
        return self._named[node]
