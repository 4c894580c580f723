"""Removes the points of a recorded import from a history, by undoing its backfills.

Undoing a backfill removes the points that it added, and restores those that it replaced. That would also take away
points of a later import. So the later imports with points at the same keys and times are *displaced*: their backfills
are undone first, and their points are sent again at the end, as are later live values (`history_replay.py`).

The undo is complete if each request of the import has returned the ID of its backfill, and each of those is undone.
Otherwise, for example after an interrupted import or when backfills have expired, the history is searched for the
points that remain.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain, groupby

from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.history_editor import HistoryEditor
from triplewire.clients.protocol.history_edits import HistoryEdit
from triplewire.clients.sparql import SparqlClient

from .backfill import find_history
from .history_replay import Replay
from .import_log import ImportRecord
from .import_points import Point, find_emptied_key, find_overlapping_imports, find_stored_points


def undo_backfills(
    record: ImportRecord, all_records: Sequence[ImportRecord], client: SparqlClient, url: str, retry_timeout_s: float
) -> None:
    """Undo an import into a history of the broker at `url`. Call this again if it is interrupted.

    Raises:
        HistoryError: The backfills cannot be undone in this broker, or some points remain. Keep the record.
        ClientError: The broker did not answer a request.
    """
    assert record.history is not None
    history = find_history(client, record.history)
    editor = client.edit_history(history.name)
    record_by_id = {other.id: other for other in all_records if other.history == record.history}
    record_by_edit = {edit: other for other in record_by_id.values() for edit in other.read_edits()}
    edits = _list_edits_since(record, record_by_edit, editor)
    if not record.displaced_ids and record.read_undo_url() != url:
        if not edits:
            raise HistoryError(
                f"the history {history.name} of this broker can't undo the import {record.id}, which went to "
                f"{record.destination}: delete its points with `triplewire points {history.name} --delete`"
            )
        renames = [edit.edit for edit in edits if edit.kind == "rename"]
        if renames and (key := find_emptied_key(record, client, history)):
            raise HistoryError(
                f"the points of the import {record.id} for {' '.join(key):.300} may have another key now, and would "
                f"remain: first undo the renames {' '.join(renames)} with `triplewire points {history.name} --undo`"
            )
    replay = Replay(record, client, history)
    replay.start(record_by_id)
    if not record.displaced_ids:
        record.displaced_ids = _find_displaced_imports(record, record_by_edit, edits)
        record.save()
    record.start_undo(url)

    ids = {record.id, *record.displaced_ids}
    backfills = [edit for edit in edits if edit.edit in record_by_edit and record_by_edit[edit.edit].id in ids]
    for owner, group in groupby(backfills, lambda edit: record_by_edit[edit.edit]):
        for edit in chain.from_iterable(replay.save_stages(owner, group)):
            editor.undo(edit.edit)
            owner.add_undone_edit(edit.edit)
    replay.send(record_by_id, retry_timeout_s)
    record.displaced_ids = ()
    record.save()
    replay.remove()

    if record.read_edits() or record.has_unanswered_request():
        dataset = record.read_dataset_ids()[-1], record.destination
        listed_edits = {edit.edit for edit in editor.iter_edits()}  # A copy of the dataset has another ID.
        others = [
            other
            for other in record_by_id.values()
            if other is not record and (other.has_reached(*dataset) or listed_edits & other.read_edits())
        ]
        _refuse_remaining_points(record, find_stored_points(record, others, client, history))


def _list_edits_since(
    record: ImportRecord, record_by_edit: dict[str, ImportRecord], editor: HistoryEditor
) -> list[HistoryEdit]:
    """Return the edits back to an import's first one, newest first, without the backfills of unknown origin."""
    unseen_edits = record.read_edits()
    edits = []
    count = 0
    for edit in editor.iter_edits():
        if edit.kind != "backfill" or edit.edit in record_by_edit:
            edits.append(edit)
        if edit.edit in unseen_edits:
            unseen_edits.remove(edit.edit)
            count = len(edits)
        if not unseen_edits:
            break
    return edits[:count]


def _find_displaced_imports(
    record: ImportRecord, record_by_edit: dict[str, ImportRecord], edits: Sequence[HistoryEdit]
) -> list[str]:
    """Return the IDs of the imports among `edits` that overlap `record` or a displaced import, oldest first.

    Raises:
        HistoryError: Sending those imports again would bring back points that were deleted or moved since.
    """
    owners = {other.id: other for edit in edits if (other := record_by_edit.get(edit.edit)) is not None}
    later_records = [other for other in reversed(owners.values()) if other is not record]
    overlapping_ids = find_overlapping_imports(record, later_records)
    ids = []
    for index, other in enumerate(later_records):
        if other.id in overlapping_ids:
            ids.append(other.id)
            candidates = [later for later in later_records[index + 1 :] if later.id not in overlapping_ids]
            overlapping_ids |= find_overlapping_imports(other, candidates)
    if ids and (repairs := [edit.edit for edit in edits if edit.kind != "backfill"]):
        raise HistoryError(
            f"later imports ({' '.join(ids)}) share points with the import {record.id}, and the history was edited "
            f"since: first undo those imports, or the edits {' '.join(repairs)}"
        )
    return ids


def _refuse_remaining_points(record: ImportRecord, points: Iterator[Point]) -> None:
    """Raise a `HistoryError` that describes the remaining points of an import, if there are any."""
    first = next(points, None)
    if first is None:
        return
    count = 1
    start = end = first.time
    for point in points:
        count += 1
        start = min(start, point.time)
        end = max(end, point.time)
    raise HistoryError(
        f"the import {record.id} is only partly undone: the history still has {count:,} of its points, from "
        f"{start.isoformat()} to {end.isoformat()}, with keys such as {' '.join(first.key):.300}. Unless the history "
        "had them before, their backfills have expired, or were stored while the import was interrupted. "
        f"Look for those with `triplewire points {record.history} --edits`, remove the points with --undo or --delete, "
        "and run this command again"
    )
