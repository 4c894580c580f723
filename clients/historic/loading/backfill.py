"""Sends parts with the points of a history to a running broker, one chunk at a time.

The broker stores a chunk without holding up other clients, and a chunk that arrives twice changes nothing. So a failed
request is simply repeated, and the progress file may lag behind. A history is always on disk, so unlike a load of quads
(`online.py`), a backfill need not check whether a restart has lost what the broker acknowledged.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from triplewire.clients.historic.errors import HistoryError, format_did_you_mean
from triplewire.clients.historic.part_files import NQuadsPartFiles
from triplewire.clients.history_editor import HistoryEditor
from triplewire.clients.protocol.histories import History
from triplewire.clients.protocol.history_edits import Backfill
from triplewire.clients.sparql import SparqlClient

from .online import OnlineLoadSettings
from .resume import LoadPosition, LoadProgressFile
from .retries import send_with_retries

# Larger chunks cost the broker no less for each point, and delay other clients for longer.
POINTS_PER_CHUNK: Final = 5_000
_MAX_CHUNK_BYTES: Final = 8 << 20
_DEFAULT_RETRY_TIMEOUT_S: Final = OnlineLoadSettings().retry_timeout_s


def find_history(client: SparqlClient, name: str) -> History:
    """Return the description of a history. Raise `HistoryError` if the broker has none that the client may read."""
    histories = {history.name: history for history in client.histories()}
    if name not in histories:
        raise HistoryError(f"the broker has no history {name!r:.100}{format_did_you_mean(name, histories)}")
    return histories[name]


class Span(NamedTuple):
    """The least and the greatest line of a chunk. `edits` are its backfills, of which a split request has several."""

    first: str
    last: str
    edits: Sequence[str]


class PointUploader:
    """A sender of lines of TSV, each with the columns of the key, a time and a value, to one history.

    `on_request` is called before each attempt to send a chunk, and `on_edits` receives the chunk's span under the ID of
    each of its backfills.

    Attributes:
        result: The sum of the broker's responses so far.
        previous_line_count: The number of lines that an earlier run had sent.
    """

    def __init__(
        self,
        editor: HistoryEditor,
        key_columns: Sequence[str],
        retry_timeout_s: float = _DEFAULT_RETRY_TIMEOUT_S,
        *,
        on_request: Callable[[], None] = lambda: None,
        on_edits: Callable[[Mapping[str, Span]], None] = lambda _: None,
    ) -> None:
        self._on_request = on_request
        self._on_edits = on_edits
        self._editor = editor
        self._header = "\t".join(f"?{name}" for name in (*key_columns, "time", "value")).encode() + b"\n"
        self._retry_timeout_s = retry_timeout_s
        self.result = Backfill()
        self.previous_line_count = 0

    def upload_parts(
        self, files: NQuadsPartFiles, progress_file: LoadProgressFile, on_progress: Callable[[int], None]
    ) -> None:
        """Send the lines that `progress_file` does not cover, and then remove that file.

        `on_progress` receives the total number of lines that have been sent.

        Raises:
            LoadInterrupted: The broker was unavailable for too long.
            BrokerRefused: The broker refused a chunk.
            PartFilesError: The parts do not match their manifest.
        """
        start = progress_file.read()
        self.previous_line_count = start.count_lines(files)
        on_progress(self.previous_line_count)
        for number, part in enumerate(files.manifest_entries[start.part :], start.part):
            with files.open(part) as lines:
                line_count = sum(1 for _ in zip(range(start.lines if number == start.part else 0), lines, strict=False))
                for chunk_line_count in self.upload_lines(lines):
                    line_count += chunk_line_count
                    progress_file.save(LoadPosition(number, line_count))
                    on_progress(LoadPosition(number, line_count).count_lines(files))
            files.check_line_count(part, line_count)
        progress_file.path.unlink(missing_ok=True)

    def upload_lines(self, lines: Iterator[bytes]) -> Iterator[int]:
        """Send lines in chunks, and yield the number of lines in each chunk once the broker has acknowledged it."""
        while chunk := read_chunk(lines):
            result = send_with_retries(
                partial(self._send_chunk, chunk),
                self._retry_timeout_s,
                lambda: "a part of the points is stored, so run this again",
            )
            self.result += result
            self._on_edits(dict.fromkeys(result.edits, Span(min(chunk).decode(), max(chunk).decode(), result.edits)))
            yield len(chunk)

    def _send_chunk(self, chunk: list[bytes]) -> Backfill:
        self._on_request()
        return self._editor.upload(self._header + b"".join(chunk))


def read_chunk(lines: Iterator[bytes]) -> list[bytes]:
    """Read the lines for one request."""
    chunk = []
    size = 0
    for line in lines:
        chunk.append(line)
        size += len(line)
        if len(chunk) == POINTS_PER_CHUNK or size >= _MAX_CHUNK_BYTES:
            break
    return chunk
