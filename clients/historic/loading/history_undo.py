"""Removes the points of a recorded import from a history, by undoing its backfills.

Undoing a backfill removes the points that it added, and restores those that it replaced. That would also take away
points of a later import. So the later imports with points at the same keys and times are *displaced*: their backfills
are undone first, and their points are sent again at the end.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.protocol.history_edits import HistoryEdit
from triplewire.clients.sparql import SparqlClient

from .backfill import PointUploader, find_history
from .import_log import ImportRecord


def has_unreplaced_points(earlier: ImportRecord, record: ImportRecord) -> bool:
    """Return whether an earlier import has points that the import `record` does not replace."""
    return not set(_hash_keys_and_times(record)).issuperset(_hash_keys_and_times(earlier))


def undo_backfills(
    record: ImportRecord, all_records: Sequence[ImportRecord], client: SparqlClient, retry_timeout_s: float
) -> None:
    """Undo an import into a history. Call this again if it is interrupted.

    Raises:
        HistoryError: The backfills cannot be undone in this broker. Nothing was changed.
        ClientError: The broker did not answer a request.
    """
    assert record.history is not None
    history = find_history(client, record.history)
    editor = client.edit_history(history.name)
    own_edits = record.read_edits()
    edits = editor.edits()
    while edits and edits[-1].edit not in own_edits:  # The list starts with the newest.
        edits.pop()
    if not record.displaced_ids:
        if not edits:
            raise HistoryError(
                f"the history {history.name} of this broker can't undo the import {record.id}, which went to "
                f"{record.destination}: delete its points with `triplewire points {history.name} --delete`"
            )
        record.displaced_ids = _find_displaced_imports(record, all_records, edits)
        record.save()
    displaced = [other for id_ in record.displaced_ids for other in all_records if other.id == id_]
    undone_edits = own_edits.union(*(other.read_edits() for other in displaced))
    for edit in edits:
        if edit.edit in undone_edits:
            editor.undo(edit.edit)
    for other in displaced:
        uploader = PointUploader(editor, history.key_columns, retry_timeout_s, on_edits=other.add_edits)
        for _ in uploader.upload_lines(other.open_parts().read_lines()):
            pass


def _find_displaced_imports(
    record: ImportRecord, all_records: Sequence[ImportRecord], edits: Sequence[HistoryEdit]
) -> list[str]:
    """Return the IDs of the imports among `edits` that overlap `record` or a displaced import, oldest first.

    Raises:
        HistoryError: Sending those imports again would bring back points that were deleted or moved since.
    """
    record_by_edit = {edit: other for other in all_records if other is not record for edit in other.read_edits()}
    later_records = {other.id: other for edit in edits if (other := record_by_edit.get(edit.edit)) is not None}
    points = set(_hash_keys_and_times(record))
    ids = []
    for other in reversed(later_records.values()):
        if not points.isdisjoint(_hash_keys_and_times(other)):
            points.update(_hash_keys_and_times(other))
            ids.append(other.id)
    if ids and (repairs := [edit.edit for edit in edits if edit.kind != "backfill"]):
        raise HistoryError(
            f"later imports ({' '.join(ids)}) share points with the import {record.id}, and the history was edited "
            f"since: first undo those imports, or the edits {' '.join(repairs)}"
        )
    return ids


def _hash_keys_and_times(record: ImportRecord) -> Iterator[int]:
    return (hash(line.rpartition(b"\t")[0]) for line in record.open_parts().read_lines())
