"""The sets for large changes are sets like any other."""

from __future__ import annotations

import httpx
import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from pyoxigraph import BaseDirection, BlankNode, DefaultGraph, Literal, NamedNode, Quad, Triple
from support.subscriber import Folded, Subscriber, bag

from triplewire.broker.update.quad_sets import PackedQuads, ShardedQuads

A, B = NamedNode("urn:é"), BlankNode("b")
ODD = [
    A,
    B,
    Triple(B, A, Triple(A, A, Literal("\n"))),
    Literal("x", language="ar", direction=BaseDirection.RTL),
    Literal(1.5),
    Literal("".join(map(chr, [*range(300), 0x2028, 0xFFFE, 0xFFFF, 0x1F600]))),
]
quads = st.builds(
    Quad,
    st.sampled_from([A, B]),
    st.just(A),
    st.sampled_from(ODD) | st.text(max_size=2).map(Literal),
    st.sampled_from([DefaultGraph(), A, B]),
)


@pytest.mark.parametrize("kind", [PackedQuads, ShardedQuads])
@given(st.lists(st.tuples(st.sampled_from(["update", "difference_update"]), st.lists(quads, max_size=8))))
@example([(step, [Quad(A, A, term) for term in ODD]) for step in ("update", "difference_update", "update")])
def test_they_are_a_set(kind, steps):
    packed, plain, seen = kind(), set(), set()
    for step, some in steps:
        getattr(packed, step)(some)
        getattr(plain, step)(some)
        seen.update(some)
        assert len(packed) == len(list(packed)) == len(plain)
        assert bool(packed) == bool(plain)
        assert set(packed) == {quad for quad in seen if quad in packed} == plain


def test_a_subscriber_gets_each_row_of_a_large_change_once(fresh_broker):
    query, heard = "SELECT ?a ?c { ?a <urn:p> ?b . ?b <urn:q> ?c }", Folded()
    joined = "".join(f"<urn:a{n}> <urn:p> _:b{n} . _:b{n} <urn:q> 0{n} . " for n in range(100))
    others = ", ".join(map(str, range(52_000)))
    update = f"INSERT DATA {{ {joined} <urn:s> <urn:r> {others} . {joined} }}"
    with Subscriber(fresh_broker.ws) as subscriber:
        heard.hear(subscriber.subscribe(query))
        httpx.post(f"{fresh_broker.http}/update", data={"update": update}, timeout=60).raise_for_status()
        heard.hear(subscriber.hear(30)["notification"])
        assert heard.rows.total() == 100
        assert heard.rows == bag(
            httpx.get(f"{fresh_broker.http}/query", params={"query": query}, timeout=30).json()
        )
        update = "DROP ALL ; INSERT DATA { <urn:s> <urn:r> 7 . <urn:a> <urn:p> <urn:b> . <urn:b> <urn:q> 1 }"
        httpx.post(f"{fresh_broker.http}/update", data={"update": update}, timeout=60).raise_for_status()
        heard.hear(subscriber.hear(30)["notification"])
    assert heard.rows.total() == 1
    assert heard.rows == bag(
        httpx.get(f"{fresh_broker.http}/query", params={"query": query}, timeout=30).json()
    )
    assert httpx.get(f"{fresh_broker.http}/health", timeout=30).json()["dataset"]["quads"] == 3
