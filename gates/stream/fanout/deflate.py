"""Shared compression: one compressor for most consumers and a few for recent arrivals, instead of one per consumer.

A consumer receives one zlib stream (RFC 1950): a two-byte header and then deflate blocks (RFC 1951). Each
batch ends with a sync flush so that it can be decoded immediately. The blocks may come from different compressors, as
long as their back-references point only to data that this consumer received. A new compressor has no back-references.
Therefore:

- Consumers that join between two batches share a `CompressionGroup`, whose compressor starts with the next
  batch. Its blocks never refer to what they received earlier, from the history or from another group.
- A back-reference reaches at most 32,768 bytes. Once a group has received that much, its window equals that
  of the oldest group. Its members then move to the oldest group and its compressor is dropped. This is
  invisible on the wire.
- Each group compresses every batch, so there are at most `MAX_GROUPS`. Beyond that, new consumers join the
  youngest group, whose compressor restarts. Only the members of that group lose some compression.

The oldest group is the main group. When it becomes empty, the next oldest takes its place.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable
from typing import Generic, Protocol, Self, TypeVar

# CM 8, CINFO 7: deflate with a 32 KiB window (RFC 1950, 2.2). The stream never ends, so no checksum is sent.
ZLIB_HEADER = b"\x78\x9c"
WINDOW_BYTES = 32_768
MAX_GROUPS = 8


class GroupMembers(Protocol):
    """Interface of the set of consumers that receive a compression group's output."""

    def __len__(self) -> int: ...

    def absorb(self, other: Self, /) -> None:
        """Move all members of `other` into this set."""


_MembersT = TypeVar("_MembersT", bound=GroupMembers)


class CompressionGroup(Generic[_MembersT]):
    """Consumers that share one compressor. `input_bytes` is the amount it has compressed since it started."""

    __slots__ = ("_compressor", "input_bytes", "members")

    def __init__(self, members: _MembersT, level: int) -> None:
        self.members = members
        self.restart(level)

    def restart(self, level: int) -> None:
        """Start a new compressor, so that the next block has no back-references."""
        self._compressor = _new_raw_compressor(level)
        self.input_bytes = 0

    def compress(self, data: bytes) -> bytes:
        """Compress a batch into deflate blocks that end on a byte boundary."""
        self.input_bytes += len(data)
        return self._compressor.compress(data) + self._compressor.flush(zlib.Z_SYNC_FLUSH)


class CompressionGroups(Generic[_MembersT]):
    """All compression groups for one format of one stream.

    `level` is the zlib level, and `members_factory` creates an empty set of consumers.
    """

    def __init__(self, level: int, members_factory: Callable[[], _MembersT]) -> None:
        self._level = level
        self._members_factory = members_factory
        self._groups: list[CompressionGroup[_MembersT]] = []  # oldest first
        self.merge_count = 0
        self.restart_count = 0

    def __len__(self) -> int:
        """Return the number of compressors."""
        return len(self._groups)

    def members_for_new_consumer(self) -> _MembersT:
        """Return the set that a new consumer should join in order to receive the next batch."""
        if self._groups and not self._groups[-1].input_bytes:
            return self._groups[-1].members
        self._drop_empty_groups()
        if len(self._groups) < MAX_GROUPS:
            self._groups.append(CompressionGroup(self._members_factory(), self._level))
        else:
            self._groups[-1].restart(self._level)
            self.restart_count += 1
        return self._groups[-1].members

    def member_sets(self) -> list[_MembersT]:
        """Return the set of consumers of each group."""
        return [group.members for group in self._groups]

    def compress(self, data: bytes) -> list[tuple[_MembersT, bytes]]:
        """Compress a batch once for each non-empty group, and return pairs of members and compressed data.

        Members move between groups only in the next call, so the result stays valid until then.
        """
        self._merge_converged_groups()
        return [(group.members, group.compress(data)) for group in self._groups]

    def _merge_converged_groups(self) -> None:
        self._drop_empty_groups()
        while len(self._groups) > 1 and self._groups[1].input_bytes >= WINDOW_BYTES:
            # The second group has the most input of the younger groups, and the main group has all of that input.
            self._groups[0].members.absorb(self._groups.pop(1).members)
            self.merge_count += 1

    def _drop_empty_groups(self) -> None:
        self._groups = [group for group in self._groups if len(group.members)]


def compress_standalone(data: bytes, level: int) -> bytes:
    """Compress data into self-contained deflate blocks, which can be inserted into any consumer's stream."""
    compressor = _new_raw_compressor(level)
    return compressor.compress(data) + compressor.flush(zlib.Z_SYNC_FLUSH)


def _new_raw_compressor(level: int) -> zlib._Compress:
    return zlib.compressobj(level, zlib.DEFLATED, -zlib.MAX_WBITS)
