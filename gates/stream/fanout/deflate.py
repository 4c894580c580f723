"""Shared compression: one compressor for most consumers and a few for recent arrivals, instead of one per consumer.

A consumer receives one zlib stream (RFC 1950): a two-byte header and then deflate blocks (RFC 1951). Each
batch ends with a sync flush so that it can be decoded immediately. The blocks may come from different compressors, as
long as their back-references point only to data that this consumer received. A new compressor has no back-references.
Therefore:

- Consumers that join between two batches share a `SharedCompressorGroup`, whose compressor starts with the next
  batch. Its blocks never refer to what they received earlier, from the history or from another group.
- A back-reference reaches at most 32,768 bytes. Once a group has received that much, its window equals that
  of the oldest group. Its members then move to the oldest group and its compressor is dropped. This is
  invisible on the wire.
- Each group compresses every batch, so there are at most `MAX_COMPRESSION_GROUPS`. Beyond that, new consumers join the
  youngest group, whose compressor restarts. Only the members of that group lose some compression.

The oldest group is the main group. When it becomes empty, the next oldest takes its place.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable
from typing import Generic, Protocol, Self, TypeVar

# CM 8, CINFO 7: deflate with a 32 KiB window (RFC 1950, 2.2). The stream never ends, so no checksum is sent.
ZLIB_HEADER = b"\x78\x9c"
DEFLATE_WINDOW_BYTES = 32_768
MAX_COMPRESSION_GROUPS = 8


class MergeableConsumerSet(Protocol):
    """Interface of a set of consumers that all receive the output of one shared compressor."""

    def __len__(self) -> int: ...

    def move_consumers_from(self, other: Self, /) -> None:
        """Move all members of `other` into this set."""


_ConsumerSetT = TypeVar("_ConsumerSetT", bound=MergeableConsumerSet)


class SharedCompressorGroup(Generic[_ConsumerSetT]):
    """A deflate compressor and the consumers that all receive its output.

    `input_bytes_since_restart` is the number of bytes that the compressor was given since it last started.
    """

    __slots__ = ("_compressor", "consumers", "input_bytes_since_restart")

    def __init__(self, consumers: _ConsumerSetT, level: int) -> None:
        self.consumers = consumers
        self.restart_compressor(level)

    def restart_compressor(self, level: int) -> None:
        """Start a new compressor, so that the next block has no back-references."""
        self._compressor = _new_raw_compressor(level)
        self.input_bytes_since_restart = 0

    def compress(self, data: bytes) -> bytes:
        """Compress a batch into deflate blocks that end on a byte boundary."""
        self.input_bytes_since_restart += len(data)
        return self._compressor.compress(data) + self._compressor.flush(zlib.Z_SYNC_FLUSH)


class SharedCompressorPool(Generic[_ConsumerSetT]):
    """The deflate compressors for one wire format of one stream, each shared by a group of consumers.

    `compression_level` is the zlib level, and `consumer_set_factory` creates an empty set of consumers.
    """

    def __init__(self, compression_level: int, consumer_set_factory: Callable[[], _ConsumerSetT]) -> None:
        self._compression_level = compression_level
        self._consumer_set_factory = consumer_set_factory
        self._compressor_groups: list[SharedCompressorGroup[_ConsumerSetT]] = []  # oldest first
        self.group_merge_count = 0
        self.compressor_restart_count = 0

    def __len__(self) -> int:
        """Return the number of compressors."""
        return len(self._compressor_groups)

    def choose_set_for_new_consumer(self) -> _ConsumerSetT:
        """Return a set of consumers whose compressor has no input yet, so that a newcomer can decode its output.

        If there is no such set, create one, or restart the newest compressor if there are too many.
        """
        if self._compressor_groups and not self._compressor_groups[-1].input_bytes_since_restart:
            return self._compressor_groups[-1].consumers
        self._drop_empty_groups()
        if len(self._compressor_groups) < MAX_COMPRESSION_GROUPS:
            self._compressor_groups.append(SharedCompressorGroup(self._consumer_set_factory(), self._compression_level))
        else:
            self._compressor_groups[-1].restart_compressor(self._compression_level)
            self.compressor_restart_count += 1
        return self._compressor_groups[-1].consumers

    def list_consumer_sets(self) -> list[_ConsumerSetT]:
        """Return, for each compressor, the set of consumers that receive its output."""
        return [group.consumers for group in self._compressor_groups]

    def compress(self, data: bytes) -> list[tuple[_ConsumerSetT, bytes]]:
        """Compress `data` with each compressor that has consumers, and return (consumers, compressed data) pairs.

        Members move between groups only in the next call, so the result stays valid until then.
        """
        self._merge_groups_with_equal_windows()
        return [(group.consumers, group.compress(data)) for group in self._compressor_groups]

    def _merge_groups_with_equal_windows(self) -> None:
        self._drop_empty_groups()
        while (
            len(self._compressor_groups) > 1
            and self._compressor_groups[1].input_bytes_since_restart >= DEFLATE_WINDOW_BYTES
        ):
            # The second group has the most input of the younger groups, and the main group has all of that input.
            self._compressor_groups[0].consumers.move_consumers_from(self._compressor_groups.pop(1).consumers)
            self.group_merge_count += 1

    def _drop_empty_groups(self) -> None:
        self._compressor_groups = [group for group in self._compressor_groups if len(group.consumers)]


def compress_self_contained_blocks(data: bytes, level: int) -> bytes:
    """Compress data into self-contained deflate blocks, which can be inserted into any consumer's stream."""
    # Setting up a full-size compressor would take longer than compressing one event. zlib's smallest window has 9 bits,
    # and a memory level of 7 less gives the hash table as many bits as the window.
    window_bits = min(max(len(data).bit_length() + 1, 9), zlib.MAX_WBITS)
    compressor = zlib.compressobj(level, zlib.DEFLATED, -window_bits, window_bits - 7)
    return compressor.compress(data) + compressor.flush(zlib.Z_SYNC_FLUSH)


def _new_raw_compressor(level: int) -> zlib._Compress:
    return zlib.compressobj(level, zlib.DEFLATED, -zlib.MAX_WBITS)
