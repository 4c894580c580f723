"""Fast path for the first snapshot of an on-disk store: it is written from the quads while they are being loaded.

Theory of operation. The general path dumps the store, which looks up each term on disk, and takes as long as the load.
A snapshot must have exactly the lines of such a dump, because the journal compares quads as lines. The parsed quads
differ from those in two ways:

- The store rewrites some literals, such as 020.50. A scratch store tells the stored form of each distinct literal.
- A file may repeat a quad. That shows at the end, when there are more lines than stored quads. One pass over the lines
  then finds those that may be repeated, and a second one removes the repeats.

The snapshot is published only if it has as many lines as the store has quads. Otherwise the general path writes it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from itertools import islice
from pathlib import Path

import pyoxigraph
from pyoxigraph import Quad, RdfFormat

from triplewire.broker.journal.quad_lines import normalize_nquads
from triplewire.broker.journal.snapshot_writer import SnapshotDraft, SnapshotDraftWriter
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.values.namespaces import XSD

_QUADS_PER_BLOCK = 1000
_MAX_CACHED_LITERALS = 200_000
MAX_REPEATED_LINES = 2_000_000  # each takes about 100 bytes of memory
_FILTER_BITS_PER_LINE = 32
# A quotation mark within a literal follows a backslash, so a match can only start with the space before a literal.
_XSD_LITERAL_REGEX = re.compile(rb'( "[^"\\\n]*+(?>\\.[^"\\\n]*+)*+"\^\^<%b[^>]*+>)' % re.escape(XSD).encode())


class FirstSnapshot:
    """The snapshot of record 0, for a store that is empty at first and gets all its quads through `record`.

    All methods but `discard` raise `StoreError` if the files cannot be written.
    """

    def __init__(self, directory: Path) -> None:
        self._writer = SnapshotDraftWriter(directory, 0)
        self._stored_literals: dict[bytes, bytes] = {}

    def record(self, quads: Iterable[Quad]) -> Iterator[Quad]:
        """Yield the quads, and add them to the snapshot. If the store does not take them all, call `discard`."""
        remaining = iter(quads)
        while block := list(islice(remaining, _QUADS_PER_BLOCK)):
            text = pyoxigraph.serialize(block, format=RdfFormat.N_QUADS) or b""
            self._writer.write(self._convert_literals(text))
            yield from block

    def _convert_literals(self, text: bytes) -> bytes:
        """Return N-Quads with each literal as the store has it."""
        stored_literals = self._stored_literals
        if len(stored_literals) > _MAX_CACHED_LITERALS:
            stored_literals.clear()
        pieces = _XSD_LITERAL_REGEX.split(text)
        literals = pieces[1::2]
        new_literals = [literal for literal in set(literals) if literal not in stored_literals]
        lines = b"".join(b"<n:%d> <n:>%b .\n" % pair for pair in enumerate(new_literals))
        for line in normalize_nquads(lines).splitlines():
            number, _, literal = line.removeprefix(b"<n:").removesuffix(b" .").partition(b"> <n:>")
            stored_literals[new_literals[int(number)]] = literal
        pieces[1::2] = map(stored_literals.__getitem__, literals)
        return b"".join(pieces)

    def publish(self, store: OxigraphStore, quad_count: int, time_ms: int) -> None:
        """Publish the snapshot, unless its lines cannot be made to agree with the `quad_count` of the store."""
        draft = self._writer.finish(store.named_graphs())
        if 0 < draft.quad_count - quad_count <= MAX_REPEATED_LINES:
            draft = _remove_repeated_lines(draft)
        if draft.quad_count == quad_count:
            draft.publish(0, time_ms)

    def discard(self) -> None:
        """Delete the files, unless they are published."""
        self._writer.discard()


def _remove_repeated_lines(draft: SnapshotDraft) -> SnapshotDraft:
    """Keep the first line with each hash. Should two different lines have one hash, the count reveals the loss."""
    suspects = _find_hashes_that_may_repeat(draft)
    seen_suspects: set[int] = set()

    def is_first(line: bytes) -> bool:
        line_hash = hash(line)
        if line_hash in seen_suspects:
            return False
        if line_hash in suspects:
            seen_suspects.add(line_hash)
        return True

    return draft.filter_lines(is_first)


def _find_hashes_that_may_repeat(draft: SnapshotDraft) -> set[int]:
    """Return the hashes of all repeated lines, and of a few others. This is a Bloom filter with one function."""
    size = draft.quad_count * _FILTER_BITS_PER_LINE // 8
    bits = bytearray(size)
    suspects = set()
    for part in draft.part_files:
        for line_hash in map(hash, draft.read_lines(part)):
            index = (line_hash >> 3) % size
            bit = 1 << (line_hash & 7)
            if bits[index] & bit:
                suspects.add(line_hash)
            bits[index] |= bit
    return suspects
