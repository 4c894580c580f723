"""Tests of the data classes of a mapping plan."""

from __future__ import annotations

from triplewire.clients.historic.plan import (
    ConstantTerm,
    QuadMappingRule,
    SourceFieldReference,
    TermMap,
    TermType,
    TimeFormat,
)


def test_equal_rules_hash_equally():

    def rule() -> QuadMappingRule:
        when = SourceFieldReference("t", value_format=TimeFormat(("yyyy",), "UTC"))
        term = TermMap(when, TermType.IRI)
        return QuadMappingRule(
            "a", term, TermMap(ConstantTerm("urn:p"), TermType.IRI), term, skip_if_null_fields=(when,)
        )

    assert len({rule(), rule()}) == 1
