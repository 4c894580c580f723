"""Tests of the data classes of a mapping plan."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.plan import (
    ConstantTerm,
    MappingPlan,
    MappingSource,
    QuadRule,
    Reference,
    TermMap,
    TermType,
    TimeFormat,
)


def test_source_is_looked_up_by_name():
    source = MappingSource("a.csv", "/data/a.csv", "csv")
    mapping = MappingPlan((source,), ())
    assert mapping.get_source("a.csv") is source
    with pytest.raises(StopIteration):
        mapping.get_source("b.csv")


def test_equal_rules_hash_equally():

    def rule() -> QuadRule:
        when = Reference("t", value_format=TimeFormat(("yyyy",), "UTC"))
        term = TermMap(when, TermType.IRI)
        return QuadRule("a", term, TermMap(ConstantTerm("urn:p"), TermType.IRI), term, preconditions=(when,))

    assert len({rule(), rule()}) == 1
