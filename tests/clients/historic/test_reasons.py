"""Tests of the texts of rejection reasons."""

from __future__ import annotations

from triplewire.clients.historic.plan import RowRejectionReason


def test_row_rejection_reason_converts_to_and_from_its_text():
    assert f"{RowRejectionReason.BAD_NUMBER}" == "bad number"
    assert RowRejectionReason("impossible time") is RowRejectionReason.IMPOSSIBLE_TIME


def test_reason_texts_are_lowercase_words():
    assert all(reason.replace("IRI", "iri").islower() and "_" not in reason for reason in RowRejectionReason)
