"""Sets of quads for very large deltas, which neither hold the GIL for long nor double the memory of the store."""

from __future__ import annotations

import zlib
from collections.abc import Collection, Iterable, Iterator
from collections.abc import Set as AbstractSet
from hashlib import blake2b
from typing import TypeVar

from pyoxigraph import Quad

from triplewire.broker.journal.quad_lines import lines, read_lines

_T = TypeVar("_T")
_SHARDS = 251


class _Quads(AbstractSet[Quad]):
    """For a very large change: one plain set would hold Python's lock whenever it grows, and when it is freed."""

    @classmethod
    def _from_iterable(cls, items: Iterable[_T]) -> frozenset[_T]:
        """What the operators of sets give."""
        return frozenset(items)


class ShardedQuads(_Quads):
    """Quads that go, in many small sets; the store may have some that no text can name."""

    def __init__(self) -> None:
        self._shards: list[set[Quad]] = [set() for _ in range(_SHARDS)]

    def update(self, quads: Iterable[Quad]) -> None:
        """Add some quads."""
        for quad in quads:
            self._shards[hash(quad) % _SHARDS].add(quad)

    def difference_update(self, quads: Iterable[Quad]) -> None:
        """Remove those of the quads that are here."""
        for quad in quads:
            self._shards[hash(quad) % _SHARDS].discard(quad)

    def __contains__(self, quad: object) -> bool:
        return quad in self._shards[hash(quad) % _SHARDS]

    def __iter__(self) -> Iterator[Quad]:
        for shard in self._shards:
            yield from shard

    def __len__(self) -> int:
        return sum(map(len, self._shards))

    def __bool__(self) -> bool:
        return any(self._shards)

    def __del__(self) -> None:
        """Free them one by one, so that other threads go on meanwhile."""
        for shard in self._shards:
            while shard:
                shard.pop()


class PackedQuads(_Quads):
    """Quads that come, as compressed text that is parsed again whenever they are gone through.

    As objects they would take as much memory again as the store.
    """

    def __init__(self) -> None:
        self._blocks: list[bytes] = []
        # Of each line in the blocks, by their first byte: one large set would hold Python's lock while it grows.
        self._digests: list[set[bytes]] = [set() for _ in range(256)]
        self._removed: set[Quad] = set()  # they stay in their blocks

    def update(self, quads: Collection[Quad]) -> None:
        """Add some quads.  Raises MalformedRequest where one can't be written."""
        new = []
        for line in lines(quads).split(b"\n")[:-1]:
            digest = _digest(line)
            known = self._digests[digest[0]]
            if digest not in known:
                known.add(digest)
                new.append(line)
        if new:
            self._blocks.append(zlib.compress(b"\n".join(new), 1))
        if self._removed:
            self._removed.difference_update(quads)

    def difference_update(self, quads: Iterable[Quad]) -> None:
        """Remove those of the quads that are here."""
        self._removed.update([quad for quad in quads if quad in self])

    def __contains__(self, quad: object) -> bool:
        digest = _digest(f"{quad} .".encode())
        return digest in self._digests[digest[0]] and quad not in self._removed

    def __iter__(self) -> Iterator[Quad]:
        removed = self._removed
        for block in self._blocks:
            # No parser outlives a step: it belongs to the thread that made it.
            quads = list(read_lines(zlib.decompress(block)))
            yield from [quad for quad in quads if quad not in removed] if removed else quads

    def __len__(self) -> int:
        return sum(map(len, self._digests)) - len(self._removed)

    def __del__(self) -> None:
        """Free them in steps, between which other threads go on."""
        for digests in self._digests:
            digests.clear()


def _digest(line: bytes) -> bytes:
    return blake2b(line, digest_size=15).digest()  # the most that an object of 48 bytes holds
