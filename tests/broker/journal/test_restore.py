"""Tests for restoring a past state of the dataset as an N-Quads file."""

from __future__ import annotations

import pytest
from support.deltas import record, replacements

from triplewire.broker.errors import StoreError
from triplewire.broker.journal.backup import RestoreResult, restore
from triplewire.broker.journal.quad_lines import parse_quads


def test_restore_writes_any_past_state_while_the_journal_is_open(journal, tmp_path):
    record(journal, replacements(5).deltas)
    out = tmp_path / "then.nq"
    for sequence, world in enumerate(replacements(5).worlds):
        assert restore(tmp_path, out, sequence) == RestoreResult(sequence, len(world.quads))
        assert frozenset(parse_quads(out.read_bytes())) == world.quads
    assert restore(tmp_path, out).last_sequence_number == 5


def test_failed_restore_leaves_the_output_file_unchanged(journal, tmp_path):
    out = tmp_path / "then.nq"
    out.write_text("before")
    with pytest.raises(StoreError, match="record 1"):
        restore(tmp_path, out, 1)
    assert out.read_text() == "before"
    with pytest.raises(StoreError, match="can't be written: No such file"):
        restore(tmp_path, tmp_path / "absent" / "then.nq")
