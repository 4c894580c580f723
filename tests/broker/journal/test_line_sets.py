"""The set of lines for large deltas behaves like a built-in set of quads."""

from __future__ import annotations

import httpx
import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from pyoxigraph import BaseDirection, BlankNode, DefaultGraph, Literal, NamedNode, Quad, Triple
from support.subscriber import AccumulatedResults, Subscriber, bag

from triplewire.broker.journal import line_sets
from triplewire.broker.journal.line_sets import QuadLines, amend_quad_set, exclude_graphs, read_quad_set
from triplewire.broker.journal.quad_lines import parse_quads, serialize_quads
from triplewire.broker.model.quad_sets import count_by_graph, group_by_predicate

A, B = NamedNode("urn:é"), BlankNode("b")
UNUSUAL_TERMS = [
    A,
    B,
    Triple(B, A, Triple(A, A, Literal("\n"))),
    Literal("x", language="ar", direction=BaseDirection.RTL),
    Literal(1.5),
    Literal('" <urn:g> .\\'),
    Triple(A, A, Literal(" )>> <urn:g>")),
    Literal("".join(map(chr, [*range(300), 0x2028, 0xFFFE, 0xFFFF, 0x1F600]))),
]
quads = st.builds(
    Quad,
    st.sampled_from([A, B]),
    st.sampled_from([A, NamedNode("urn:p")]),
    st.sampled_from(UNUSUAL_TERMS) | st.text(max_size=2).map(Literal),
    st.sampled_from([DefaultGraph(), A, B]),
)


@given(st.lists(st.tuples(st.sampled_from(["update", "difference_update"]), st.lists(quads, max_size=8))))
@example([(step, [Quad(A, A, term) for term in UNUSUAL_TERMS]) for step in ("update", "difference_update", "update")])
def test_large_quad_set_behaves_like_a_builtin_set(steps):
    large_set, builtin_set, seen = QuadLines(), set(), set()
    for step, batch in steps:
        getattr(large_set, step)(batch)
        getattr(builtin_set, step)(batch)
        seen.update(batch)
        assert len(large_set) == len(list(large_set)) == len(builtin_set)
        assert bool(large_set) == bool(builtin_set)
        assert set(large_set) == {quad for quad in seen if quad in large_set} == builtin_set
        assert count_by_graph(large_set) == count_by_graph(builtin_set)
        assert list_groups(large_set) == list_groups(builtin_set)
        assert set(parse_quads(serialize_quads(large_set))) == builtin_set


def list_groups(quads):
    return {predicate: (len(group), set(group)) for predicate, group in group_by_predicate(quads).items()}


@given(st.sets(quads), st.sets(quads), st.sets(quads))
def test_derived_sets_leave_the_original_unchanged(base, removed, added):
    original = QuadLines(base)
    for kind in (set, QuadLines):
        assert set(amend_quad_set(original, kind(removed), kind(added))) == (base - removed) | added
    assert set(exclude_graphs(original, {A})) == exclude_graphs(base, {A})
    assert set(original) == base


def test_iteration_outlives_the_last_reference_to_the_set():
    some = {Quad(A, A, Literal(number)) for number in range(3000)}
    assert {quad for quad in iter(QuadLines(some))} == some  # noqa: C416 - the set must be gone when this starts
    assert set(iter(QuadLines(some).group_by_predicate()[A])) == some
    assert b"".join(QuadLines(some).iter_nquads()).count(b"\n") == len(some)


def test_large_text_is_read_as_lines_and_checked(monkeypatch):
    monkeypatch.setattr(line_sets, "_MAX_BYTES_PARSED_AT_ONCE", 0)
    monkeypatch.setattr(line_sets, "BYTES_PER_BLOCK", 100)
    some = {Quad(B, A, term, graph) for term in UNUSUAL_TERMS for graph in (DefaultGraph(), A, B)}
    quad_set = read_quad_set(serialize_quads(some))
    assert isinstance(quad_set, QuadLines)
    assert set(quad_set) == some
    with pytest.raises(SyntaxError):
        read_quad_set(b"<urn:s> <urn:p> .\n")


@pytest.mark.slow
def test_subscriber_receives_each_row_of_a_large_delta_once(fresh_broker):
    query, received = "SELECT ?a ?c { ?a <urn:p> ?b . ?b <urn:q> ?c }", AccumulatedResults()
    joined = "".join(f"<urn:a{n}> <urn:p> _:b{n} . _:b{n} <urn:q> 0{n} . " for n in range(100))
    others = ", ".join(map(str, range(52_000)))
    update = f"INSERT DATA {{ {joined} <urn:s> <urn:r> {others} . {joined} }}"
    with Subscriber(fresh_broker.ws) as subscriber:
        received.hear(subscriber.subscribe(query))
        httpx.post(f"{fresh_broker.http}/update", data={"update": update}).raise_for_status()
        received.hear(subscriber.hear(30)["notification"])
        assert received.rows.total() == 100
        assert received.rows == bag(httpx.get(f"{fresh_broker.http}/query", params={"query": query}).json())
        update = "DROP ALL ; INSERT DATA { <urn:s> <urn:r> 7 . <urn:a> <urn:p> <urn:b> . <urn:b> <urn:q> 1 }"
        httpx.post(f"{fresh_broker.http}/update", data={"update": update}).raise_for_status()
        received.hear(subscriber.hear(30)["notification"])
    assert received.rows.total() == 1
    assert received.rows == bag(httpx.get(f"{fresh_broker.http}/query", params={"query": query}).json())
    assert httpx.get(f"{fresh_broker.http}/health").json()["dataset"]["quads"] == 3
