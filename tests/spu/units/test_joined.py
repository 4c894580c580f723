"""Joining from the changed quads finds the same added and removed solutions as full evaluation by Oxigraph."""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad
from support.deltas import ModelDataset
from support.examples import examples
from support.stores import EX, PROLOGUE, embedded

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import RequestTooLarge, TimeBudgetExceeded
from triplewire.broker.model import JournalReplayRequest, QuadDelta, Query, Update
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.units.joined import ChangedRowJoinFinder

# --- data: few terms, so that many quads join; predicates also occur as nodes ------------------------------------

DEFAULT = DefaultGraph()
A, B, C, D, P, Q, R, G, H, WIDE, POINTS = (
    NamedNode(EX + name) for name in ("a", "b", "c", "d", "p", "q", "r", "g", "h", "wide", "points")
)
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
said = st.lists(st.builds("{} {}".format, predicates, objects), min_size=2, max_size=4).map(" ; ".join)
stars = st.builds("{} {}".format, subjects, said)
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


MAX_ROWS = 1500  # some patterns are Cartesian products


def make_finder(query, max_rows=10_000):
    """Return the join row finder for a query."""
    pattern = analyze_query(query).basic_graph_pattern
    assert pattern is not None
    return ChangedRowJoinFinder(pattern, max_rows)


def apply_delta(store, delta, *finders):
    """Apply a delta, and return the added and removed rows of each row finder."""
    store.apply_replicated_delta(
        JournalReplayRequest(delta, 0, allows_sequence_gap=True),
        lambda change: [finder.before_write(change, store) for finder in finders],
    )
    return [finder.after_write(delta, store) for finder in finders]


def evaluate_bag(store, query, column_indexes):
    """Return the query's current results as a bag, with the columns at the given indexes."""
    answer = store.evaluate(query)
    order = [answer.vars.index(name) for name in sorted(column_indexes, key=column_indexes.__getitem__)]
    assert len(order) == len(answer.vars)
    return Counter(tuple(row[index] for index in order) for row in answer.rows)


@settings(max_examples=examples(400), deadline=None, suppress_health_check=list(HealthCheck))
@given(st.lists(queries, min_size=2, max_size=5), histories())
def test_join_finds_the_difference_between_two_evaluations(asked_queries, deltas):
    """Solutions that differ only in blank nodes may be both added and removed, but only existing rows are removed."""
    store = embedded(limits=LimitsConfig(result_rows=MAX_ROWS))
    tracked = {query: (make_finder(query, MAX_ROWS), Counter()) for query in asked_queries}
    for delta in deltas:
        store.apply_replicated_delta(
            JournalReplayRequest(delta, 0, allows_sequence_gap=True),
            lambda change: [finder.before_write(change, store) for finder, _ in tracked.values()],
        )
        for query, (finder, before) in tuple(tracked.items()):
            try:
                after = evaluate_bag(store, query, finder.column_indexes)
            except RequestTooLarge:
                del tracked[query]
                continue
            added, removed = finder.after_write(delta, store)
            assert not removed - before, query.sparql
            assert not added - after, query.sparql
            assert added - removed == after - before, query.sparql
            assert removed - added == before - after, query.sparql
            tracked[query] = finder, after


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
@pytest.mark.parametrize("width", [30, 31, 32, 33, 34, 60])
def test_join_agrees_with_full_evaluation_when_a_subject_has_too_many_quads_to_prefetch(text, width):
    query = Query(f"{PROLOGUE} SELECT * {{ {text} }}")
    few = {Quad(A, Q, B, DEFAULT), Quad(A, POINTS, C, DEFAULT), Quad(B, Q, A, DEFAULT)}
    few |= {Quad(C, R, Literal(1), DEFAULT), Quad(D, R, Literal(2), DEFAULT), Quad(A, POINTS, D, DEFAULT)}
    many = {Quad(A, POINTS, Literal(number), DEFAULT) for number in range(width)}
    store, finder = embedded(), make_finder(query)
    world, bag = ModelDataset(), evaluate_bag(store, query, finder.column_indexes)
    for deleted, inserted in (
        (set(), few),
        (few, many),
        (many, few | many),
        (many, few),
        (set(), many),
        (few, set()),
    ):
        delta = world.exact(frozenset(deleted), frozenset(inserted), frozenset(), frozenset())
        world = world.after(delta)
        ((added, removed),) = apply_delta(store, delta, finder)
        after = evaluate_bag(store, query, finder.column_indexes)
        assert (added, removed) == (after - bag, bag - after)
        bag = after
    assert world.quads


class CountingStore:
    """A store wrapper that records lookups and counts the quads that are read."""

    def __init__(self, store):
        self._store = store
        self.lookups = []
        self.quads_read = 0

    def match_quads(self, *pattern):
        self.lookups.append(pattern)
        for quad in self._store.match_quads(*pattern):
            self.quads_read += 1
            yield quad


def insertion(*quads):
    """Return a delta that inserts these quads."""
    return QuadDelta(frozenset(quads), frozenset())


@pytest.mark.parametrize("known", [(), (P,), (P, Q)])
def test_join_of_patterns_with_one_subject_needs_one_lookup_for_all_its_changed_quads(known):
    store, finder = embedded(), make_finder(Query(f"{PROLOGUE} SELECT * {{ ?s :p ?o ; :q ?x ; :r ?y }}"))
    store.apply_replicated_delta(
        JournalReplayRequest(
            insertion(*(Quad(A, one, Literal(1), DEFAULT) for one in known)), 0, allows_sequence_gap=True
        )
    )
    delta = insertion(*(Quad(A, one, Literal(1), DEFAULT) for one in (P, Q, R) if one not in known))
    counting = CountingStore(store)
    store.apply_replicated_delta(
        JournalReplayRequest(delta, 0, allows_sequence_gap=True),
        lambda change: finder.before_write(change, counting),
    )
    assert finder.after_write(delta, counting)[0].total() == 1
    assert counting.lookups == [(A, None, None, DEFAULT)]


def test_join_reads_fewer_than_100_quads_of_a_subject_that_has_1000():
    store, finder = embedded(), make_finder(Query(f"{PROLOGUE} SELECT * {{ ?s :p ?o ; :q ?x }}"))
    wide = [Quad(A, WIDE, Literal(number), DEFAULT) for number in range(1000)]
    delta = insertion(Quad(A, P, B, DEFAULT), Quad(A, Q, B, DEFAULT))
    store.apply_replicated_delta(JournalReplayRequest(insertion(*wide), 0, allows_sequence_gap=True))
    counting = CountingStore(store)
    store.apply_replicated_delta(
        JournalReplayRequest(delta, 0, allows_sequence_gap=True),
        lambda change: finder.before_write(change, counting),
    )
    assert finder.after_write(delta, counting)[0].total() == 1
    assert counting.quads_read < 100


def test_quads_that_match_no_pattern_cause_no_further_lookup():
    finder = make_finder(Query(f"{PROLOGUE} SELECT * {{ ?s :p :a . ?s :q ?x }}"))
    counting = CountingStore(embedded())
    delta = insertion(Quad(A, P, A, G), Quad(A, R, A, DEFAULT), Quad(A, P, B, DEFAULT))
    assert finder.after_write(delta, counting) == (Counter(), Counter())
    assert not [pattern for pattern in counting.lookups if pattern[0] != A]


def test_join_looks_up_a_lone_pattern_on_another_subject_by_subject_and_predicate():
    store, finder = embedded(), make_finder(Query(f"{PROLOGUE} SELECT * {{ ?s :p ?o . ?o :q ?x }}"))
    store.apply_replicated_delta(JournalReplayRequest(insertion(Quad(B, Q, C, DEFAULT)), 0, allows_sequence_gap=True))
    counting = CountingStore(store)
    delta = insertion(Quad(A, P, B, DEFAULT))
    store.apply_replicated_delta(
        JournalReplayRequest(delta, 0, allows_sequence_gap=True),
        lambda change: finder.before_write(change, counting),
    )
    assert finder.after_write(delta, counting)[0].total() == 1
    assert counting.lookups == [(B, Q, None, DEFAULT)]


def test_patterns_with_bound_variables_are_joined_first():
    store = embedded()
    finder = make_finder(Query(f"{PROLOGUE} SELECT * {{ ?x a :C . ?y a :C . ?x :p ?y . ?y :q ?z }}"))
    things = " . ".join(f":n{number} a :C" for number in range(100))
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {things} . :n1 :p :n2 }}"))
    counting = CountingStore(store)
    delta = insertion(Quad(NamedNode(f"{EX}n2"), Q, C, DEFAULT))
    store.apply_replicated_delta(
        JournalReplayRequest(delta, 0, allows_sequence_gap=True),
        lambda change: finder.before_write(change, counting),
    )
    assert finder.after_write(delta, counting)[0].total() == 1
    assert counting.quads_read < 10


def test_failed_write_does_not_affect_the_changed_rows_found_for_the_next_write():
    store, finder = embedded(), make_finder(Query(f"{PROLOGUE} SELECT * {{ ?s :p ?o ; :q ?x }}"))
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ :a :p 1 , 2 ; :q 3 }}"))
    one, four, five = (Quad(A, p, Literal(value), DEFAULT) for p, value in ((P, 1), (Q, 4), (P, 5)))
    finder.before_write(QuadDelta(frozenset([four]), frozenset([one])), store)
    ((added, removed),) = apply_delta(store, insertion(five), finder)
    assert (added, removed) == (Counter([(A, Literal(5), Literal(3))]), Counter())


@pytest.mark.parametrize("where", ["?a :p ?b . ?c :q ?d", "?a :p ?b . ?c :q ?c"])
def test_join_that_reads_too_many_quads_stops_and_raises_time_budget_exceeded(where):
    store, finder = embedded(), make_finder(Query(f"{PROLOGUE} SELECT * {{ {where} }}"), 100_000)
    store.apply_replicated_delta(
        JournalReplayRequest(insertion(*(Quad(A, Q, Literal(n)) for n in range(12_000))), 0, allows_sequence_gap=True)
    )
    counting = CountingStore(store)
    with pytest.raises(TimeBudgetExceeded):
        finder.find_solutions_using_quads({Quad(A, P, B)}, counting)
    assert counting.quads_read < 11_000


@pytest.mark.parametrize("comes", [True, False])
def test_join_raises_too_large_if_more_rows_change_than_the_row_limit_allows(comes):
    store, finder = embedded(), make_finder(Query(f"{PROLOGUE} SELECT ?x {{ ?s :p _:b ; :q ?x }}"), 12)
    four, three = (frozenset(Quad(A, Q, Literal(i), DEFAULT) for i in range(count)) for count in (4, 3))
    stored = frozenset(Quad(A, P, Literal(i), DEFAULT) for i in range(4))
    store.apply_replicated_delta(
        JournalReplayRequest(QuadDelta(stored if comes else stored | four, frozenset()), 0, allows_sequence_gap=True)
    )
    with pytest.raises(RequestTooLarge, match=r"limits\.result_rows"):
        apply_delta(store, QuadDelta(four, frozenset()) if comes else QuadDelta(frozenset(), four), finder)
    store.apply_replicated_delta(
        JournalReplayRequest(
            QuadDelta(frozenset(), three) if comes else QuadDelta(three, frozenset()),
            0,
            allows_sequence_gap=True,
        )
    )
    ((added, removed),) = apply_delta(
        store, QuadDelta(three, frozenset()) if comes else QuadDelta(frozenset(), three), finder
    )
    assert sorted(map(Counter.total, (added, removed))) == [0, 12]
    assert bool(added) is comes


@pytest.mark.parametrize(
    ("text", "words"), [("?s :p ?o", "one pattern"), ("?s :p ?o ; :q ?x", "joined from the change outwards")]
)
def test_evaluation_strategy_text_says_whether_the_query_is_one_pattern_or_a_join(text, words):
    assert make_finder(Query(f"{PROLOGUE} SELECT * {{ {text} }}")).strategy_description.startswith(words)
