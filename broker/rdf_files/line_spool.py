"""Temporary copies of many lines, and sorting them in bounded memory."""

from __future__ import annotations

import heapq
import shutil
import struct
import tempfile
import zlib
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import IO, Final, TypeAlias

from .chunks import CHUNK_BYTES
from .spool import Spool

# Yields the blocks of a copy, from its start. A block is one or more whole lines, each with its line feed.
BlockReader: TypeAlias = Callable[[], Iterator[bytes]]

_BLOCK_HEADER: Final = struct.Struct("<?Q")  # whether the block is compressed, and its stored size
_UNCOMPRESSED_SHARE_OF_FREE_SPACE: Final = 0.1
_RUN_BYTES: Final = 32 << 20
_MAX_MERGED_RUNS: Final = 128


class LineSpool:
    """Temporary copies of blocks of lines. They can be read until the spool is closed.

    Compressing N-Quads takes as long as dumping them, so it starts only when the copies have filled a tenth of the
    free space in the temporary directory.
    """

    def __init__(self) -> None:
        self._spool = Spool()
        free_bytes = shutil.disk_usage(tempfile.gettempdir()).free
        self._uncompressed_bytes_left = free_bytes * _UNCOMPRESSED_SHARE_OF_FREE_SPACE

    def add(self, blocks: Iterable[bytes]) -> BlockReader:
        """Store a copy of some blocks. Raise `OSError` if there is no space."""
        open_copy, _ = self._spool.add(map(self._encode_block, blocks))
        return partial(_read_blocks, open_copy)

    def sort(self, lines: Iterable[bytes], run_bytes: int = _RUN_BYTES) -> Iterator[bytes]:
        """Sort lines that have no line feed. About `run_bytes` of them are in memory at a time.

        This is an external merge sort: sorted *runs* of that size are stored, and then merged. All lines are read
        before the call returns.

        Raises:
            OSError: There is no space.
        """
        runs = []
        for run in _group_lines(lines, run_bytes):
            run.sort()
            runs.append(self.add(join_into_blocks(run)))
            run.clear()  # otherwise it would stay in memory while the next run grows
        # A merge holds one block of each run.
        while len(runs) > _MAX_MERGED_RUNS:
            merged_run = self.add(join_into_blocks(_merge_runs(runs[:_MAX_MERGED_RUNS])))
            runs = [*runs[_MAX_MERGED_RUNS:], merged_run]
        return _merge_runs(runs)

    def close(self) -> None:
        """Delete all copies."""
        self._spool.close()

    def _encode_block(self, block: bytes) -> bytes:
        self._uncompressed_bytes_left -= len(block)
        is_compressed = self._uncompressed_bytes_left < 0
        data = zlib.compress(block, level=1) if is_compressed else block
        return _BLOCK_HEADER.pack(is_compressed, len(data)) + data


def join_into_blocks(lines: Iterable[bytes]) -> Iterator[bytes]:
    """Add a line feed to each line, and yield the lines in blocks."""
    for group in _group_lines(lines, CHUNK_BYTES):
        yield b"\n".join([*group, b""])


def _group_lines(lines: Iterable[bytes], group_bytes: int) -> Iterator[list[bytes]]:
    group = []
    size = 0
    for line in lines:
        group.append(line)
        size += len(line) + 1
        if size >= group_bytes:
            yield group
            group = []
            size = 0
    if group:
        yield group


def _read_blocks(open_copy: Callable[[], IO[bytes]]) -> Iterator[bytes]:
    with open_copy() as file:
        while header := file.read(_BLOCK_HEADER.size):
            is_compressed, size = _BLOCK_HEADER.unpack(header)
            data = file.read(size)
            yield zlib.decompress(data) if is_compressed else data


def _read_lines(read_blocks: BlockReader) -> Iterator[bytes]:
    for block in read_blocks():
        yield from block.split(b"\n")[:-1]


def _merge_runs(runs: list[BlockReader]) -> Iterator[bytes]:
    return iter(heapq.merge(*map(_read_lines, runs)))
