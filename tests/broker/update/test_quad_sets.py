"""The quad sets for large deltas behave like built-in sets."""

from __future__ import annotations

import httpx
import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from pyoxigraph import BaseDirection, BlankNode, DefaultGraph, Literal, NamedNode, Quad, Triple
from support.subscriber import AccumulatedResults, Subscriber, bag

from triplewire.broker.update.quad_sets import CompressedQuadSet, ShardedQuadSet

A, B = NamedNode("urn:é"), BlankNode("b")
UNUSUAL_TERMS = [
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
    st.sampled_from(UNUSUAL_TERMS) | st.text(max_size=2).map(Literal),
    st.sampled_from([DefaultGraph(), A, B]),
)


@pytest.mark.parametrize("kind", [CompressedQuadSet, ShardedQuadSet])
@given(st.lists(st.tuples(st.sampled_from(["update", "difference_update"]), st.lists(quads, max_size=8))))
@example([(step, [Quad(A, A, term) for term in UNUSUAL_TERMS]) for step in ("update", "difference_update", "update")])
def test_large_quad_set_behaves_like_a_builtin_set(kind, steps):
    large_set, builtin_set, seen = kind(), set(), set()
    for step, batch in steps:
        getattr(large_set, step)(batch)
        getattr(builtin_set, step)(batch)
        seen.update(batch)
        assert len(large_set) == len(list(large_set)) == len(builtin_set)
        assert bool(large_set) == bool(builtin_set)
        assert set(large_set) == {quad for quad in seen if quad in large_set} == builtin_set


@pytest.mark.slow
def test_subscriber_receives_each_row_of_a_large_delta_once(fresh_broker):
    query, received = "SELECT ?a ?c { ?a <urn:p> ?b . ?b <urn:q> ?c }", AccumulatedResults()
    joined = "".join(f"<urn:a{n}> <urn:p> _:b{n} . _:b{n} <urn:q> 0{n} . " for n in range(100))
    others = ", ".join(map(str, range(52_000)))
    update = f"INSERT DATA {{ {joined} <urn:s> <urn:r> {others} . {joined} }}"
    with Subscriber(fresh_broker.ws) as subscriber:
        received.hear(subscriber.subscribe(query))
        httpx.post(f"{fresh_broker.http}/update", data={"update": update}, timeout=60).raise_for_status()
        received.hear(subscriber.hear(30)["notification"])
        assert received.rows.total() == 100
        assert received.rows == bag(httpx.get(f"{fresh_broker.http}/query", params={"query": query}, timeout=30).json())
        update = "DROP ALL ; INSERT DATA { <urn:s> <urn:r> 7 . <urn:a> <urn:p> <urn:b> . <urn:b> <urn:q> 1 }"
        httpx.post(f"{fresh_broker.http}/update", data={"update": update}, timeout=60).raise_for_status()
        received.hear(subscriber.hear(30)["notification"])
    assert received.rows.total() == 1
    assert received.rows == bag(httpx.get(f"{fresh_broker.http}/query", params={"query": query}, timeout=30).json())
    assert httpx.get(f"{fresh_broker.http}/health", timeout=30).json()["dataset"]["quads"] == 3
