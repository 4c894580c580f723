"""Cuts sorted N-Quads lines into chunks between subjects, so that the broker gets each observation in one request."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence

# A subject with more lines than this is no observation, and would make its chunk too slow.
_MAX_EXTRA_LINES = 100


class ChunkReader:
    """A reader of the consecutive chunks of one file."""

    def __init__(self, lines: Iterator[bytes]) -> None:
        self._lines = lines
        self._unread_lines: deque[bytes] = deque()

    def read_chunk(self, max_lines: int, max_bytes: int) -> list[bytes]:
        """Read the whole subjects that fit into both limits, or else one subject. Return no lines at the end."""
        chunk: list[bytes] = []
        size = subject_start = extra_line_count = 0
        while (line := self._unread_lines.popleft() if self._unread_lines else next(self._lines, None)) is not None:
            if chunk and not _have_same_subject(line, chunk[-1]):
                subject_start = len(chunk)
            if len(chunk) >= max_lines or size >= max_bytes:
                if subject_start or extra_line_count == _MAX_EXTRA_LINES:
                    end = subject_start or len(chunk)
                    self._unread_lines.extendleft(reversed([*chunk[end:], line]))
                    return chunk[:end]
                extra_line_count += 1
            chunk.append(line)
            size += len(line)
        return chunk


def find_split_index(lines: Sequence[bytes]) -> int:
    """Return the index at which to split two or more lines: near the middle, and between subjects if possible."""
    middle = len(lines) // 2
    boundaries = (index for index in range(1, len(lines)) if not _have_same_subject(lines[index - 1], lines[index]))
    return min(boundaries, key=lambda index: abs(index - middle), default=middle)


def _have_same_subject(line: bytes, other_line: bytes) -> bool:
    return line.partition(b">")[0] == other_line.partition(b">")[0]
