"""Tests of the data classes of a mapping plan."""

from __future__ import annotations

from triplewire.clients.historic.plan import (
    ConstantTerm,
    QuadRule,
    Reference,
    TermMap,
    TermType,
    TimeFormat,
)


def test_equal_rules_hash_equally():

    def rule() -> QuadRule:
        when = Reference("t", value_format=TimeFormat(("yyyy",), "UTC"))
        term = TermMap(when, TermType.IRI)
        return QuadRule("a", term, TermMap(ConstantTerm("urn:p"), TermType.IRI), term, preconditions=(when,))

    assert len({rule(), rule()}) == 1
