"""Tests of the texts of rejection reasons."""

from __future__ import annotations

from triplewire.clients.historic.plan import RejectionReason


def test_reason_formats_as_its_text():
    assert f"{RejectionReason.BAD_NUMBER}" == "bad number"
    assert RejectionReason("impossible time") is RejectionReason.IMPOSSIBLE_TIME


def test_reason_texts_are_lowercase_words():
    assert all(reason.replace("IRI", "iri").islower() and "_" not in reason for reason in RejectionReason)
