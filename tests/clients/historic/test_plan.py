"""Tests of the data classes of a mapping plan."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.plan import (
    Constant,
    Mapping,
    Moment,
    Reference,
    Rule,
    Source,
    TermMap,
    TermType,
)


def test_source_is_looked_up_by_name():
    source = Source("a.csv", "/data/a.csv", "csv")
    mapping = Mapping((source,), ())
    assert mapping.source("a.csv") is source
    with pytest.raises(StopIteration):
        mapping.source("b.csv")


def test_equal_rules_hash_equally():

    def rule() -> Rule:
        when = Reference("t", reading=Moment(("yyyy",), "UTC"))
        term = TermMap(when, TermType.IRI)
        return Rule("a", term, TermMap(Constant("urn:p"), TermType.IRI), term, given=(when,))

    assert len({rule(), rule()}) == 1
