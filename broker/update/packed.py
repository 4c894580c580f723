"""The quads of a very large insertion, as compressed text: as objects they would take as much memory again as the store."""

from __future__ import annotations

import zlib
from collections.abc import Set as AbstractSet
from hashlib import blake2b
from typing import TYPE_CHECKING, TypeVar

from pyoxigraph import Quad

from triplewire.broker.journal.quad_lines import lines, read_lines

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator

_T = TypeVar("_T")


class PackedQuads(AbstractSet[Quad]):
    """A set of quads, which are parsed again whenever it is gone through."""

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

    @classmethod
    def _from_iterable(cls, items: Iterable[_T]) -> frozenset[_T]:
        return frozenset(items)


def _digest(line: bytes) -> bytes:
    return blake2b(line, digest_size=15).digest()  # the most that an object of 48 bytes holds
