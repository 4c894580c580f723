"""Saves the points that must outlast the undoing of backfills, and sends them again afterwards.

Backfills are undone in *stages*, newest first. A stage has consecutive backfills of one import, which share no point.
Just before a stage, the history has two kinds of points at the stage's keys and times: the import's own, and *later*
values, such as live readings. Sending both again, oldest stage first, rebuilds the order in which they were stored.

Each stage has a file, whose lines are a character for the kind and a point in TSV.
"""

from __future__ import annotations

import gzip
import shutil
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from triplewire.clients.protocol.histories import History
from triplewire.clients.protocol.history_edits import HistoryEdit
from triplewire.clients.sparql import SparqlClient

from .backfill import PointUploader, Span
from .import_log import ImportRecord, replace_compressed_file
from .import_points import compare_points, parse_point

_OWN: Final = b"="
_LATER: Final = b">"


class Replay:
    """The points to send again at the end of the undo of `record`."""

    def __init__(self, record: ImportRecord, client: SparqlClient, history: History) -> None:
        self._record = record
        self._client = client
        self._history = history
        self._folder = record.folder / "replay"

    def start(self, record_by_id: Mapping[str, ImportRecord]) -> None:
        """Create the folder. An unfinished undo of version 0.9.0 has none, and needs its displaced imports whole."""
        if not self._folder.exists():
            self._folder.mkdir()
            for owner in filter(None, map(record_by_id.get, reversed(self._record.displaced_ids))):
                self._save(owner, "all", (_OWN + line for line in owner.open_parts().read_lines()))

    def save_stages(self, owner: ImportRecord, edits: Iterable[HistoryEdit]) -> Iterator[list[HistoryEdit]]:
        """Divide consecutive backfills, newest first, into stages. Yield each stage once its points are saved."""
        span_by_edit = owner.read_spans()
        stages: list[list[HistoryEdit]] = []
        newer = None
        for edit in edits:
            span = span_by_edit.get(edit.edit)
            if not stages or not (span == newer or (span and newer and span.last < newer.first)):
                stages.append([])
            stages[-1].append(edit)
            newer = span
        for stage in stages:
            # An interrupted undo may have saved the stage, whose oldest backfill is listed until the stage is complete.
            name = stage[-1].edit.encode().hex()
            if not any(self._folder.glob(f"*-{name}.gz")):
                self._save(owner, name, self._fetch_lines(owner, stage, span_by_edit))
            yield stage

    def _fetch_lines(
        self, owner: ImportRecord, stage: Sequence[HistoryEdit], span_by_edit: Mapping[str, Span]
    ) -> Iterator[bytes]:
        parts = owner.open_parts()

        def read_lines() -> Iterator[bytes]:
            if stage[0].edit not in span_by_edit:
                return parts.read_lines()
            first, last = span_by_edit[stage[-1].edit].first.encode(), span_by_edit[stage[0].edit].last.encode()
            return (line for line in parts.read_lines() if first <= line <= last)

        undone_hashes: set[int] = set()
        if owner is not self._record and sum(edit.points for edit in stage) < sum(1 for _ in read_lines()):
            # Where the stage has stored nothing, another value can be an earlier one, from the import that is undone.
            undone_hashes = {hash(parse_point(line)) for line in self._record.open_parts().read_lines()}
        for stored in compare_points(read_lines(), self._client, self._history):
            if stored.is_equal:
                if owner is not self._record:
                    yield _OWN + stored.line
            elif hash(stored.point) not in undone_hashes:
                yield _LATER + stored.line

    def _save(self, owner: ImportRecord, name: str, lines: Iterator[bytes]) -> None:
        number = len(list(self._folder.glob("*.gz")))
        replace_compressed_file(self._folder / f"{number:09}-{owner.id}-{name}.gz", lines)

    def send(self, record_by_id: Mapping[str, ImportRecord], retry_timeout_s: float) -> None:
        """Send the saved points. An import's own points become new backfills of that import."""
        editor = self._client.edit_history(self._history.name)
        columns = self._history.key_columns
        for path in sorted(self._folder.glob("*.gz"), reverse=True):
            if owner := record_by_id.get(path.name.split("-")[1]):
                uploader = PointUploader(
                    editor, columns, retry_timeout_s, on_request=owner.add_request, on_edits=owner.add_edits
                )
                sum(uploader.upload_lines(_read_lines(path, _OWN)))
            sum(PointUploader(editor, columns, retry_timeout_s).upload_lines(_read_lines(path, _LATER)))

    def remove(self) -> None:
        """Delete the saved points."""
        shutil.rmtree(self._folder)


def _read_lines(path: Path, kind: bytes) -> Iterator[bytes]:
    with gzip.open(path) as lines:
        yield from (line[1:] for line in lines if line.startswith(kind))
