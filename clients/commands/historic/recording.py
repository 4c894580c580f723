"""Enters a running import in the log, and warns of earlier imports of its files with another mapping."""

from __future__ import annotations

import os
import shlex
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from itertools import islice
from typing import Final, Self

from triplewire.broker.errors import BrokerRefused, ClientError, ConnectionLost
from triplewire.clients.historic.loading.backfill import Span
from triplewire.clients.historic.loading.copied_datasets import recognize_imports
from triplewire.clients.historic.loading.corrections import Overlap
from triplewire.clients.historic.loading.dataset_undo import has_unreplaced_readings, record_overlap
from triplewire.clients.historic.loading.import_log import ImportLog, ImportOrigin, ImportRecord
from triplewire.clients.historic.loading.import_points import has_unreplaced_points
from triplewire.clients.historic.loading.stored_readings import ImportedQuads, QuadLookup, has_observations
from triplewire.clients.historic.part_files import NQuadsPartFiles, PartFilesError
from triplewire.clients.history_editor import HistoryEditor
from triplewire.clients.protocol.history_edits import HistoryEdit

from .terminal import print_warning

# A history lists a backfill for as long as it can undo it.
_LISTED_EDIT_NS: Final = 7 * 86_400 * 10**9
_MAX_WARNINGS: Final = 5


class ImportRecorder:
    """A context manager that records one run of an import. A failure to record does not stop the import.

    `destination` is the broker's URL, or the data directory of a stopped broker.
    """

    def __init__(self, origin: ImportOrigin, destination: str) -> None:
        self._origin = origin
        self._destination = destination
        self._record: ImportRecord | None = None
        self._has_no_writes = False
        self._unrecorded_edits: dict[str, Span] = {}

    @property
    def undo_command(self) -> str | None:
        """The command that undoes this import, or None if the import is not completely recorded."""
        if self._record is None or self._unrecorded_edits:
            return None
        return self._format_undo_command(self._record)

    def recognize_earlier_imports(self, lookup: QuadLookup, dataset_id: str) -> None:
        """Record which imports a dataset has, if it is new to the log. Raises `ClientError`."""
        with suppress(OSError, RuntimeError, ValueError):  # `start_load` reports a log that cannot be used.
            recognize_imports(ImportLog(os.environ).list_records(), lookup, dataset_id, self._destination)

    def read_earlier_imports(self, graph: str | None, dataset_id: str) -> Iterator[ImportedQuads]:
        """Yield the quads of the logged imports with the same mapping that have reached a dataset."""
        with suppress(OSError, RuntimeError):  # `start_load` reports a log that cannot be used.
            for record in ImportLog(os.environ).list_records() if self._origin.mapping_hash else ():
                is_similar = (record.origin.mapping_hash, record.history, record.graph) == (
                    self._origin.mapping_hash,
                    None,
                    graph,
                )
                if is_similar and record.has_reached(dataset_id, self._destination):
                    yield record.open_quads()

    def list_own_imports(
        self, source_paths: Sequence[str], history: str | None, dataset_id: str, *, trusts_paths: bool = True
    ) -> Iterator[ImportRecord]:
        """Yield the logged imports of the same files into a history or else into the dataset, the newest first.

        Without `trusts_paths`, only the content counts, because another device's download can have the same path.
        """
        with suppress(OSError, RuntimeError, PartFilesError):  # Without the log, no value counts as the file's own.
            for record in reversed(ImportLog(os.environ).list_records()):
                is_same_target = record.history == history and record.has_reached(dataset_id, self._destination)
                if not is_same_target or not record.is_of_same_files(self._origin, source_paths):
                    continue
                if trusts_paths or self._origin.find_shared_file(record.origin):
                    yield record

    def forget_imports(self, graph: str, dataset_id: str) -> None:
        """Delete the records of the imports into a graph that was replaced, whose undo would damage the new version."""
        with suppress(OSError, RuntimeError):
            for record in ImportLog(os.environ).list_records():
                if record.graph == graph and record.has_reached(dataset_id, self._destination):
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
            if overlap is None:
                return
            self._warn(record, lambda earlier: has_unreplaced_readings(earlier, record, overlap, lookup))

    def start_backfill(self, parts: NQuadsPartFiles, history: str, editor: HistoryEditor, dataset_id: str) -> None:
        """Record an import into a history, before it stores anything. Raises `ConnectionLost`."""

        def has_stored_points(earlier: ImportRecord) -> bool:
            if earlier.last_run_ns < time.time_ns() - _LISTED_EDIT_NS:
                return bool(earlier.has_reached(dataset_id, self._destination))
            return not earlier.read_edits().isdisjoint(edit.edit for edit in editor.iter_edits())

        with _report_failure():
            if (record := self._open(parts, history, None)) is not None:
                record.save_dataset_ids(dataset_id)
                self._warn(
                    record, lambda earlier: has_stored_points(earlier) and has_unreplaced_points(earlier, record)
                )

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
        self._record = log.open_record(parts, self._origin, self._destination, history, graph)
        if self._record is None:
            subject = "this import cannot"
            if len(log.list_records()) < earlier_count:
                subject = "neither this import nor the earlier ones into the same graph or history can"
            print(f"note: the parts are remote or too large to be kept, so {subject} be undone", file=sys.stderr)
        return self._record

    def _warn(self, record: ImportRecord, leaves_behind: Callable[[ImportRecord], bool]) -> None:
        records = reversed(ImportLog(os.environ).list_records())
        warned_keys: set[str] = set()
        # The same import can have gone to several brokers, or to several addresses of this one.
        for earlier in sorted(records, key=lambda earlier: earlier.destination != self._destination):
            is_other_mapping = earlier.origin.mapping_hash != self._origin.mapping_hash
            if not is_other_mapping or earlier.history != record.history or earlier.content_key in warned_keys:
                continue
            file = self._origin.find_shared_file(earlier.origin)
            if file is None or not leaves_behind(earlier):
                continue
            if len(warned_keys) == _MAX_WARNINGS:
                print_warning("there are more such imports, which `triplewire import undo` lists")
                return
            warned_keys.add(earlier.content_key)
            print_warning(
                f"{file.name} was imported on {format_start(earlier)} ({earlier.origin.mapping_name}) with another "
                "mapping or another version of Triplewire. Those readings stay beside the new ones. If they are wrong "
                f"or duplicates, undo that earlier import: {self._format_undo_command(earlier)}"
            )

    def _format_undo_command(self, record: ImportRecord) -> str:
        option = "--url" if "://" in self._destination else "--data"
        return f"triplewire import undo {record.id} {option} {shlex.quote(self._destination)}"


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
