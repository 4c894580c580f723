"""Joining from the changed quads finds the same added and removed solutions as full evaluation by Oxigraph."""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad
from support.counting_core import CountingCore
from support.deltas import ModelDataset
from support.examples import examples
from support.stores import EX, PROLOGUE, embedded

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.errors import BrokerError, RequestTooLarge
from triplewire.broker.model import Failure, JournalReplayRequest, Query, SubscribeRequest
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.dataflow.tables import MAX_CACHED_BUCKET_SIZE

# --- data: few terms, so that many quads join; predicates also occur as nodes ------------------------------------

DEFAULT = DefaultGraph()
A, B, C, P, Q, R, G, H, WIDE = (NamedNode(EX + name) for name in ("a", "b", "c", "p", "q", "r", "g", "h", "wide"))
M, K = BlankNode("m"), BlankNode("k")
UNIVERSE = [
    *(Quad(s, p, o, DEFAULT) for s in (A, B, C, M) for p in (P, Q) for o in (A, B, C, M, Literal(1))),
    *(Quad(s, R, o, DEFAULT) for s in (A, B) for o in (A, C, M, Literal(1))),
    *(Quad(s, p, o, DEFAULT) for s, p, o in ((P, P, A), (P, Q, P), (A, P, P), (B, Q, P), (P, P, P), (A, Q, Q))),
    *(Quad(s, p, o, G) for s in (A, B) for p in (P, Q) for o in (A, B, Literal(1))),
    *(Quad(s, p, o, g) for s, p, o in ((A, P, B), (B, Q, A), (A, Q, Literal(1))) for g in (H, K)),
]
# A subject with many quads, and an object with many subjects.
WIDE_SUBJECT_QUADS = frozenset(Quad(A, WIDE, Literal(number), DEFAULT) for number in range(40))
HUB_OBJECT_QUADS = frozenset(Quad(NamedNode(f"{EX}n{number}"), R, B, DEFAULT) for number in range(40))
masks = st.binary(min_size=len(UNIVERSE) // 8 + 1, max_size=len(UNIVERSE) // 8 + 1)


@st.composite
def quad_subsets(draw):
    """Draw a half, a quarter or an eighth of all quads. Drawing bits gives larger sets than drawing quads would."""
    bits = int.from_bytes(draw(masks), "big")
    for _ in range(draw(st.integers(0, 3))):
        bits &= int.from_bytes(draw(masks), "big")
    return frozenset(quad for number, quad in enumerate(UNIVERSE) if bits >> number & 1)


@st.composite
def histories(draw):
    """Draw a list of large exact deltas, the first of which fills the store."""
    world, deltas = ModelDataset(), []
    broad = draw(
        st.sampled_from(
            [
                frozenset(),
                frozenset(),
                WIDE_SUBJECT_QUADS,
                HUB_OBJECT_QUADS,
                WIDE_SUBJECT_QUADS | HUB_OBJECT_QUADS,
            ]
        )
    )
    for turned in [draw(quad_subsets()) | broad, *draw(st.lists(quad_subsets(), min_size=1, max_size=4))]:
        delta = world.exact(turned & world.quads, turned - world.quads, frozenset(), frozenset())
        world = world.after(delta)
        deltas.append(delta)
    return deltas


# --- patterns -----------------------------------------------------------------------------------------------------

VARIABLES = ["?s", "?o", "?x", "?y"]
BLANKS = ["_:b", "_:c"]
subjects = st.sampled_from([*VARIABLES, *VARIABLES, *BLANKS, "[]", ":a", ":b"])
predicates = st.sampled_from([":p", ":q", ":p", ":q", ":r", "?v", "?s"])
objects = st.sampled_from([*VARIABLES, *VARIABLES, *BLANKS, "[]", ":a", ":p", "1"])
triples = st.builds("{} {} {}".format, subjects, predicates, objects)
property_lists = st.lists(st.builds("{} {}".format, predicates, objects), min_size=2, max_size=4).map(" ; ".join)
stars = st.builds("{} {}".format, subjects, property_lists)
shapes = st.sampled_from(
    [
        "?s :p ?o . ?o :q ?x . ?x :p ?y",
        "?s :p ?o ; :q ?x . ?o :p ?y ; :q ?x",
        "?s :p ?o ; :q ?x . ?x :r ?y",
        "?x :r ?s . ?s :p ?o ; :q ?y . ?o :r ?x",
        "?s :p ?o . ?x :q ?y",
        "?s :p ?s ; :q ?s",
        "?s :p ?o . ?x :q ?x",
        "?s :p ?o . ?x ?x ?y",
        "?s :p ?x . ?o ?v ?o",
        "?s :p ?o , ?x , _:b",
        "?s :p ?o . ?s :p ?o",
        "?s ?v ?s . ?s :q ?v",
        "?s ?v ?o ; ?v ?x",
        ":a :p ?o ; :q :b ; :r ?x",
        ":a :p :b . :b :q :c",
        "[] ?v []",
        "?s ?s ?s",
        "?s :p ?s",
        ":a ?v :b",
        "?s :p [ :q ?o ; :r [] ]",
        "?s :p ( ?o :a )",
        "?s :p ?o ; ?v ?x . ?x :q ?s , :a",
    ]
)
patterns = st.one_of(
    shapes,
    triples,
    stars,
    st.lists(st.one_of(triples, triples, stars), min_size=1, max_size=3).map(" . ".join),
)
wrappers = st.sampled_from(
    ["SELECT * {{ {} }}"] * 4
    + [
        "SELECT * {{ GRAPH :g {{ {} }} }}",
        "SELECT * {{ GRAPH ?g {{ {} }} }}",
        "SELECT * {{ GRAPH ?g {{ {} }} }}",
        "SELECT * FROM :g {{ {} }}",
        "SELECT * FROM NAMED :g FROM NAMED :h {{ GRAPH ?g {{ {} }} }}",
    ]
)
queries = st.builds(lambda wrapper, pattern: Query(PROLOGUE + wrapper.format(pattern)), wrappers, patterns)


@pytest.mark.slow
@settings(max_examples=examples(400), deadline=None, suppress_health_check=list(HealthCheck))
@given(st.lists(queries, min_size=2, max_size=5), histories())
def test_join_finds_the_difference_between_two_evaluations(asked_queries, deltas):
    max_rows = 1500  # some patterns are Cartesian products
    store = embedded(limits=LimitsConfig(result_rows=max_rows))
    core = Core(store, SubscriptionRegistry(LimitsConfig(result_rows=max_rows), analyze_query=analyze_query))
    tracked = {}
    for query in asked_queries:
        ((_, first),) = core.execute_request(SubscribeRequest(query, 1)).subscriber_messages
        tracked[first.spuid] = query, Counter(first.delta.added)
    for delta in deltas:
        outcome = core.execute_request(JournalReplayRequest(delta, 0, allows_sequence_gap=True))
        messages = {message.spuid: message for _, message in outcome.subscriber_messages}
        for spuid, (query, before) in tuple(tracked.items()):
            message = messages.get(spuid)
            try:
                after = store.evaluate(query).bag()
            except RequestTooLarge:
                del tracked[spuid]
                continue
            expected = after - before, before - after
            if isinstance(message, Failure):
                assert sum(map(len, expected)) > max_rows, query.sparql
                del tracked[spuid]
                continue
            assert ((message.delta.added, message.delta.removed) if message else ({}, {})) == expected, query.sparql
            tracked[spuid] = query, after


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        "?s :points ?o ; :q ?x . ?o :r ?y",
        "?o :r ?y . ?s :points ?o ; :q ?x",
        "?s :points ?o . ?s ?v ?o",
        ":a :points ?o ; :q ?x",
        "?y :q ?s . ?s :points ?o , ?x",
    ],
)
@pytest.mark.parametrize("excess", [-3, -2, -1, 0, 1, 6])
def test_join_agrees_with_full_evaluation_when_a_subject_has_too_many_quads_to_cache(text, excess):
    few = ":a :q :b ; :points :c, :d . :b :q :a . :c :r 1 . :d :r 2 ."
    many = " ".join(f":a :points {number} ." for number in range(MAX_CACHED_BUCKET_SIZE + excess))
    core = CountingCore()
    core.subscribe(f"SELECT * {{ {text} }}")
    for deleted, inserted in (("", few), (few, many), (many, few + many), (many, few), ("", many), (few, "")):
        core.update(f"DELETE DATA {{ {deleted} }} ; INSERT DATA {{ {inserted} }}")
        core.assert_results_are_current()


@pytest.mark.parametrize(
    ("pattern", "stored", "inserted", "max_lookups", "max_quads"),
    [
        # For a subject that gets several quads, one further lookup checks whether it has others.
        ("?s :p ?o ; :q ?x ; :r ?y", [], ":a :p 1 ; :q 1 ; :r 1", 4, 6),
        ("?s :p ?o ; :q ?x ; :r ?y", [":a :p 1 ; :q 1"], ":a :r 1", 2, 2),
        ("?s :p ?o ; :q ?x", [f":a :wide {number}" for number in range(1000)], ":a :p :b ; :q :b", 3, 5),
        ("?s :p ?o . ?o :q ?x", [":b :q :c"], ":a :p :b", 1, 1),
        (
            "?x a :C . ?y a :C . ?x :p ?y . ?y :q ?z",
            [":n1 :p :n2", *(f":n{n} a :C" for n in range(100))],
            ":n2 :q :c",
            4,  # one of them finds the anchor :C, before the plan runs
            4,
        ),
    ],
    ids=["new subject", "known subject", "wide subject", "two subjects", "large class"],
)
def test_join_reads_only_the_quads_of_the_changed_row(pattern, stored, inserted, max_lookups, max_quads):
    core = CountingCore(stored)
    core.subscribe(f"SELECT * {{ {pattern} }}")
    assert core.count_changes(f"INSERT DATA {{ {inserted} }}") == (1, 0)
    assert core.store.lookups <= max_lookups
    assert core.store.quads_read <= max_quads
    assert core.store.evaluations == 0


def test_quads_that_match_no_pattern_cause_no_lookup():
    core = CountingCore()
    core.subscribe("SELECT * { ?s :p :a . ?s :q ?x }")
    assert not core.update("INSERT DATA { GRAPH :g { :a :p :a } :a :r :a ; :p :b }")
    assert core.store.lookups == 0


@pytest.mark.parametrize("condition", ["", "FILTER NOT EXISTS { ?s :r ?o }"])
def test_failed_write_does_not_affect_the_changed_rows_found_for_the_next_write(condition):
    core = CountingCore([":a :p 1 , 2"])
    core.subscribe(f"SELECT * {{ ?s :p ?o ; :q ?x {condition} }}")
    core.update("INSERT DATA { :a :q 3 }")
    with pytest.raises(BrokerError):
        core.update("DELETE DATA { :a :p 1 } ; INSERT DATA { :a :q 4 ; :r 5 } ; DROP GRAPH :missing")
    assert core.count_changes("INSERT DATA { :a :p 5 }") == (1, 0)
    core.assert_results_are_current()
