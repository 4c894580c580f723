"""Enters a running import in the log, and finds the earlier imports of its files there."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from itertools import islice
from typing import Self

from triplewire.broker.errors import BrokerRefused, ClientError, ConnectionLost
from triplewire.clients.historic.loading.backfill import Span
from triplewire.clients.historic.loading.copied_datasets import recognize_imports
from triplewire.clients.historic.loading.corrections import Overlap
from triplewire.clients.historic.loading.dataset_undo import record_overlap
from triplewire.clients.historic.loading.import_log import ImportLog, ImportOrigin, ImportRecord
from triplewire.clients.historic.loading.stored_readings import ImportedQuads, QuadLookup, has_observations
from triplewire.clients.historic.part_files import NQuadsPartFiles, PartFilesError
from triplewire.clients.history_editor import HistoryEditor
from triplewire.clients.protocol.history_edits import HistoryEdit


class ImportRecorder:
    """A context manager that records one run of an import. A failure to record does not stop the import.

    `destination` is the broker's URL, or the data directory of a stopped broker.
    """

    def __init__(self, origin: ImportOrigin, destination: str) -> None:
        self.origin = origin
        self.destination = destination
        self._record: ImportRecord | None = None
        self._has_no_writes = False
        self._unrecorded_edits: dict[str, Span] = {}

    @property
    def undo_command(self) -> str | None:
        """The command that undoes this import, or None if the import is not completely recorded."""
        if self._record is None or self._unrecorded_edits:
            return None
        return self.format_undo_command([self._record])

    def recognize_earlier_imports(self, lookup: QuadLookup, dataset_id: str) -> None:
        """Record which imports a dataset has, if it is new to the log. Raises `ClientError`."""
        with suppress(OSError, RuntimeError, ValueError):  # `start_load` reports a log that cannot be used.
            recognize_imports(ImportLog(os.environ).list_records(), lookup, dataset_id, self.destination)

    def read_earlier_imports(self, graph: str | None, dataset_id: str) -> Iterator[ImportedQuads]:
        """Yield the quads of the logged imports with the same mapping that have reached a dataset."""
        with suppress(OSError, RuntimeError):  # `start_load` reports a log that cannot be used.
            for record in ImportLog(os.environ).list_records() if self.origin.mapping_hash else ():
                is_similar = (record.origin.mapping_hash, record.history, record.graph) == (
                    self.origin.mapping_hash,
                    None,
                    graph,
                )
                if is_similar and record.has_reached(dataset_id, self.destination):
                    yield record.open_quads()

    def list_own_imports(
        self, source_paths: Sequence[str], history: str | None, dataset_id: str, *, trusts_paths: bool = True
    ) -> Iterator[ImportRecord]:
        """Yield the logged imports of the same files into a history or else into the dataset, the newest first.

        Without `trusts_paths`, only the content counts, because another device's download can have the same path.
        """
        with suppress(OSError, RuntimeError, PartFilesError):  # Without the log, no value counts as the file's own.
            for record in reversed(ImportLog(os.environ).list_records()):
                is_same_target = record.history == history and record.has_reached(dataset_id, self.destination)
                if not is_same_target or not record.is_of_same_files(self.origin, source_paths):
                    continue
                if trusts_paths or self.origin.find_shared_file(record.origin):
                    yield record

    def list_other_mappings(self, history: str | None, dataset_id: str) -> list[ImportRecord]:
        """List the imports of the same content with another mapping that may have reached the target, oldest first."""
        with suppress(OSError, RuntimeError):  # `start_load` reports a log that cannot be used.
            return [
                record
                for record in ImportLog(os.environ).list_records()
                if record.history == history
                and record.origin.mapping_hash != self.origin.mapping_hash
                and (history or record.has_reached(dataset_id, self.destination) is not False)
                and self.origin.find_shared_file(record.origin)
            ]
        return []

    def forget_imports(self, graph: str, dataset_id: str) -> None:
        """Delete the records of the imports into a graph that was replaced, whose undo would damage the new version."""
        with suppress(OSError, RuntimeError):
            for record in ImportLog(os.environ).list_records():
                if record.graph == graph and record.has_reached(dataset_id, self.destination):
                    record.remove()

    def start_load(
        self, parts: NQuadsPartFiles, graph: str | None, lookup: QuadLookup, dataset_id: str, overlap: Overlap | None
    ) -> None:
        """Record an import into the dataset, before it stores anything. Raises `ConnectionLost`.

        Without an `overlap`, the import cannot be undone, but an undo of an earlier import keeps its readings.
        """
        with _report_failure():
            if not has_observations(parts.read_blocks()) or (record := self._open(parts, None, graph)) is None:
                return
            self._has_no_writes = record.created_ns == record.last_run_ns
            if overlap is not None:
                record_overlap(record, overlap, ImportLog(os.environ).list_records(), lookup, dataset_id)
            record.save_dataset_ids(*record.read_dataset_ids(), dataset_id)

    def start_backfill(self, parts: NQuadsPartFiles, history: str, dataset_id: str) -> None:
        """Record an import into a history, before it stores anything."""
        with _report_failure():
            if (record := self._open(parts, history, None)) is not None:
                record.save_dataset_ids(dataset_id)

    def confirm_write(self) -> None:
        """Note that the broker has accepted a part of an import into the dataset."""
        self._has_no_writes = False

    def check_resumption(self, editor: HistoryEditor, find_span: Callable[[HistoryEdit], Span | None]) -> bool:
        """Return whether no other edit can have changed the points of an earlier run. Without a record, assume so.

        If that run was interrupted during a request, record the request's backfill, so that an undo includes it.
        `find_span` returns the span of that request if an edit has stored its points.
        """
        if self._record is None:
            return True
        with suppress(BrokerRefused, OSError):
            last_edit = self._record.read_last_edit()
            edits = list(islice(editor.iter_edits(), 2)) if last_edit else []
            if last_edit not in [edit.edit for edit in edits]:
                return False
            newest = edits[0]
            if newest.edit == last_edit:
                return True
            is_logged = any(newest.edit in record.read_edits() for record in ImportLog(os.environ).list_records())
            if not is_logged and self._record.has_unanswered_request() and (span := find_span(newest)):
                self.add_edits({newest.edit: span})
                return True
        return False

    def add_request(self) -> None:
        """Record that a request for a backfill is about to be sent."""
        if self._record is not None:
            with suppress(OSError):  # `add_edits` reports a record that cannot be written.
                self._record.add_request()

    def add_edits(self, edits: Mapping[str, Span]) -> None:
        """Record the IDs of backfills that the broker has acknowledged."""
        if self._record is not None:
            self._unrecorded_edits.update(edits)
            with _report_failure():
                self._record.add_edits(self._unrecorded_edits)
                self._unrecorded_edits.clear()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        if self._record is None:
            return
        with suppress(OSError):
            if self._has_no_writes and isinstance(error, BrokerRefused):
                self._record.remove()  # The import has not reached the dataset.
            else:
                self._record.record_run()  # An import that has started during this one must count this one as later.

    def _open(self, parts: NQuadsPartFiles, history: str | None, graph: str | None) -> ImportRecord | None:
        log = ImportLog(os.environ)
        earlier_count = len(log.list_records())
        self._record = log.open_record(parts, self.origin, self.destination, history, graph)
        if self._record is None:
            subject = "this import cannot"
            if len(log.list_records()) < earlier_count:
                subject = "neither this import nor the earlier ones into the same graph or history can"
            print(f"note: the parts are remote or too large to be kept, so {subject} be undone", file=sys.stderr)
        return self._record

    def format_undo_command(self, records: Sequence[ImportRecord]) -> str:
        """Return the command that undoes some imports at this import's destination."""
        option = "--url" if "://" in self.destination else "--data"
        ids = " ".join(record.id for record in records)
        return f"triplewire import undo {ids} {option} {shlex.quote(self.destination)}"


def format_start(record: ImportRecord) -> str:
    """Return the local time at which an import started."""
    return f"{datetime.fromtimestamp(record.created_ns / 1e9, UTC).astimezone():%Y-%m-%d %H:%M}"


@contextmanager
def _report_failure() -> Iterator[None]:
    try:
        yield
    except ConnectionLost:
        raise
    except (ClientError, OSError, SyntaxError, ValueError, RuntimeError) as error:  # the last: there is no home folder
        print(f"note: this import is not recorded for `triplewire import undo`: {error}", file=sys.stderr)
