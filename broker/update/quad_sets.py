"""Sets of quads for very large deltas, which neither hold the GIL for long nor double the memory of the store."""

from __future__ import annotations

import zlib
from collections.abc import Collection, Iterable, Iterator
from collections.abc import Set as AbstractSet
from hashlib import blake2b
from typing import TypeVar

from pyoxigraph import Quad

from triplewire.broker.journal.quad_lines import parse_quads, serialize_quads

_T = TypeVar("_T")
_SHARD_COUNT = 251


class _LargeQuadSet(AbstractSet[Quad]):
    """Base class of the sets for very large deltas.

    A single built-in set would hold the GIL while it grows or is freed.
    """

    @classmethod
    def _from_iterable(cls, items: Iterable[_T]) -> frozenset[_T]:
        """Build the result of a set operator as a frozenset."""
        return frozenset(items)


class ShardedQuadSet(_LargeQuadSet):
    """A set of deleted quads, split into many small sets.

    It holds objects, because some stored quads can't be serialized.
    """

    def __init__(self) -> None:
        self._shards: list[set[Quad]] = [set() for _ in range(_SHARD_COUNT)]

    def update(self, quads: Iterable[Quad]) -> None:
        """Add quads to the set."""
        for quad in quads:
            self._shards[hash(quad) % _SHARD_COUNT].add(quad)

    def difference_update(self, quads: Iterable[Quad]) -> None:
        """Remove quads from the set, and ignore those that it does not contain."""
        for quad in quads:
            self._shards[hash(quad) % _SHARD_COUNT].discard(quad)

    def __contains__(self, quad: object) -> bool:
        return quad in self._shards[hash(quad) % _SHARD_COUNT]

    def __iter__(self) -> Iterator[Quad]:
        for shard in self._shards:
            yield from shard

    def __len__(self) -> int:
        return sum(map(len, self._shards))

    def __bool__(self) -> bool:
        return any(self._shards)

    def __del__(self) -> None:
        """Free the quads one by one, so that other threads can run meanwhile."""
        for shard in self._shards:
            while shard:
                shard.pop()


class CompressedQuadSet(_LargeQuadSet):
    """A set of inserted quads, held as compressed N-Quads that are parsed again on each iteration.

    As Python objects, the quads would take as much memory again as they do in the store.
    """

    def __init__(self) -> None:
        self._compressed_blocks: list[bytes] = []
        # The digest of each line, sharded by its first byte, because one large set would hold the GIL while it
        # grows.
        self._quad_hash_shards: list[set[bytes]] = [set() for _ in range(256)]
        self._removed_quads: set[Quad] = set()  # these are still in the blocks

    def update(self, quads: Collection[Quad]) -> None:
        """Add quads to the set. Raise `MalformedRequest` if a quad can't be serialized."""
        new_lines = []
        for line in serialize_quads(quads).split(b"\n")[:-1]:
            digest = _hash_nquads_line(line)
            shard = self._quad_hash_shards[digest[0]]
            if digest not in shard:
                shard.add(digest)
                new_lines.append(line)
        if new_lines:
            self._compressed_blocks.append(zlib.compress(b"\n".join(new_lines), 1))
        if self._removed_quads:
            self._removed_quads.difference_update(quads)

    def difference_update(self, quads: Iterable[Quad]) -> None:
        """Remove quads from the set, and ignore those that it does not contain."""
        self._removed_quads.update([quad for quad in quads if quad in self])

    def __contains__(self, quad: object) -> bool:
        digest = _hash_nquads_line(f"{quad} .".encode())
        return digest in self._quad_hash_shards[digest[0]] and quad not in self._removed_quads

    def __iter__(self) -> Iterator[Quad]:
        removed = self._removed_quads
        for block in self._compressed_blocks:
            # The parser must not outlive this step, because it is bound to the thread that created it.
            quads = list(parse_quads(zlib.decompress(block)))
            yield from [quad for quad in quads if quad not in removed] if removed else quads

    def __len__(self) -> int:
        return sum(map(len, self._quad_hash_shards)) - len(self._removed_quads)

    def __del__(self) -> None:
        """Free the digests shard by shard, so that other threads can run meanwhile."""
        for digests in self._quad_hash_shards:
            digests.clear()


def _hash_nquads_line(line: bytes) -> bytes:
    return blake2b(line, digest_size=15).digest()  # the longest digest that fits into a 48-byte object


class _AmendedQuadSet(_LargeQuadSet):
    """A view of a large set without some of its quads, and with some others."""

    def __init__(self, base: AbstractSet[Quad], removed: AbstractSet[Quad], added: AbstractSet[Quad]) -> None:
        self._base = base
        self._removed = removed
        self._added = added

    def __contains__(self, quad: object) -> bool:
        return quad in self._added or (quad not in self._removed and quad in self._base)

    def __iter__(self) -> Iterator[Quad]:
        yield from (quad for quad in self._base if quad not in self._removed)
        yield from self._added

    def __len__(self) -> int:
        return len(self._base) - len(self._removed) + len(self._added)


def amend_quad_set(base: AbstractSet[Quad], removed: AbstractSet[Quad], added: AbstractSet[Quad]) -> AbstractSet[Quad]:
    """Return `(base - removed) | added`, without copying a large set.

    `removed` must be a subset of `base`, and `added` must have no quad of `base - removed`.
    """
    if not (removed or added):
        return base
    if isinstance(base, _LargeQuadSet) or isinstance(added, _LargeQuadSet):
        return _AmendedQuadSet(base, removed, added)
    return (base - removed) | added
