"""Comparison keys agree with Oxigraph's `=` and `<`."""

from __future__ import annotations

from random import Random

import pytest
from pyoxigraph import Literal, Store
from support.examples import examples
from support.mixed_terms import draw_terms

from triplewire.broker.sparql.expressions.comparison_keys import Kind, to_comparison_key


@pytest.mark.hypothesis
def test_terms_of_one_kind_compare_like_their_keys():
    rng = Random(1)
    kinds = set()
    for _ in range(examples(2000)):
        store = Store()
        store.update(f"INSERT DATA {{ <urn:s> <urn:p> {', '.join(draw_terms(rng, 20))} }}")
        for left, right, is_equal, is_less in store.query(
            "SELECT ?a ?b (?a = ?b AS ?e) (?a < ?b AS ?l) { ?s ?p ?a, ?b }"
        ):
            first, second = to_comparison_key(left), to_comparison_key(right)
            kinds.add(first.kind)
            if first.kind == second.kind != Kind.OTHER:
                assert is_equal == Literal(first.value == second.value), (left, right)
                if isinstance(left, Literal) and not left.language and not right.language:
                    assert is_less == Literal(first.value < second.value), (left, right)
    assert kinds == set(Kind)
