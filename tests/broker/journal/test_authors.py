"""The author in a record's origin, which must not change what the origin says about idempotency keys."""

from __future__ import annotations

from contextlib import closing

import pytest
from support.stores import embedded

from triplewire.broker.journal.authors import Author, read_author
from triplewire.broker.journal.inspection import iter_journal_records
from triplewire.broker.journal.receipts import decode_receipt_from_record
from triplewire.broker.model import HISTORY_EDIT_PREFIX, Update

AUTHORS = [Author(name) for name in ("ann", "a b:1", "a,1;\x1f%20", HISTORY_EDIT_PREFIX + "{}")] + [Author("ann", 7)]


@pytest.mark.parametrize("key", ["", "opaque", "name:1"])
def test_author_is_read_back_and_leaves_the_receipt_intact(tmp_path, key):
    with closing(embedded(data=str(tmp_path))) as store:
        for number, author in enumerate(AUTHORS):
            text = f"INSERT DATA {{ <urn:a> <urn:p> {number} }}"
            store.apply_update(Update(text, idempotency_key=key, sender_client_id=str(number), author=author.format()))
    records = list(iter_journal_records(tmp_path))
    assert list(map(read_author, records)) == AUTHORS
    for number, record in enumerate(records):
        assert not record.history_edit
        receipt = decode_receipt_from_record(record.receipt_and_client, 1, 0)
        summary = receipt and (receipt.sender_client_id, receipt.key, receipt.was_graph_created, receipt.quad_counts)
        assert summary == ((str(number), key, False, (1, 0)) if key else None)


def test_undo_mark_has_the_spelling_of_released_journals():
    assert Author("ann", 7).format() == "ann\u00a0undoes\u00a07"
