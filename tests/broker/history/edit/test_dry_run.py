"""The dry run of a deletion."""

import json
import sqlite3
from contextlib import closing

from triplewire.broker.history.edit.edits import Edit, EditKind, encode_backfill_chunks
from triplewire.broker.history.points import Position
from triplewire.broker.history.record.change import Change
from triplewire.broker.history.record.file import HistoryFile


def apply_edit(file, kind, arguments, **options):
    edit = Edit(
        history="a", id=kind.value, kind=kind, arguments=arguments, graphs=None, key_column_count=1, has_time=True
    )
    ((_, outcome),) = file.append([Change(0, edit=edit, **options)], Position(1, 1))
    return outcome


def test_dry_run_counts_points_without_deleting_them(tmp_path):
    (points,) = encode_backfill_chunks({"<urn:a>": {time: (2, float(time), None) for time in range(9)}})
    selection = json.dumps({"keys": ["<urn:a>", "<urn:a>"], "from": 0, "to": 7, "above": 2, "below": None})
    with closing(HistoryFile(tmp_path / "a.sqlite")) as file, closing(sqlite3.connect(file.path)) as connection:
        apply_edit(file, EditKind.BACKFILL, points)
        connection.execute("CREATE TRIGGER guard BEFORE DELETE ON merged_points BEGIN SELECT RAISE(ABORT, 'no'); END")
        assert apply_edit(file, EditKind.DELETE, selection, is_dry_run=True) == {"deleted": 4, "kept": 0}
