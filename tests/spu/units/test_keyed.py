"""Evaluation by key finds the same changed rows as two full evaluations, and evaluates no more than it must."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from types import SimpleNamespace

import pytest
from hypothesis import HealthCheck, assume, given, settings
from hypothesis import strategies as st
from pyoxigraph import Variable
from support.examples import examples
from support.sparql_strategies import PROLOGUE, data_blocks, queries, updates
from support.stores import embedded

from triplewire.broker.errors import BrokerError
from triplewire.broker.model import Query, Update
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.units import keyed
from triplewire.spu.units.keyed import KeyedChangedRowFinder

# Patterns with their own keys and overlapping rows: one row agrees with the keys of several changed quads.
SHAPES = [
    "SELECT * { ?s :p ?o . ?o :q ?x FILTER(?s != :z) }",
    "SELECT ?s { ?s :p ?o . ?o :q ?x FILTER(?s != :z) }",
    "SELECT ?o { ?s :p ?o . ?x :p ?o . ?x :q ?y FILTER(?y != :z) }",
    "SELECT ?s ?x { ?s :p ?o OPTIONAL { ?s :q ?x } }",
    "SELECT ?x { ?s :p ?o . ?o :p ?x OPTIONAL { ?x :q ?y } }",
    "SELECT ?s ?o { { ?s :p ?o } UNION { ?o :p ?s } UNION { ?s :q ?o } }",
    "SELECT ?s { ?s :p ?o MINUS { ?s :q ?o } FILTER NOT EXISTS { ?o :r ?x } }",
    "SELECT DISTINCT ?s { ?s :p ?o . ?o :q ?x }",
    "SELECT ?s ?o { ?s :p/:q ?o }",
    "SELECT ?g ?s { GRAPH ?g { ?s :p ?o FILTER(?o != :z) } ?s :q ?x }",
    "SELECT ?s ?n { ?s :p ?o . { SELECT ?s (COUNT(*) AS ?n) { ?s :q ?x } GROUP BY ?s } }",
    "SELECT ?s ?o { ?s :p ?o . ?o :q* ?x }",
    "ASK { ?s :p ?o OPTIONAL { ?o :q ?x } }",
    "CONSTRUCT { ?s :made ?x } { ?s :p ?o OPTIONAL { ?o :q ?x } }",
    "SELECT ?s ?k { ?s :p ?o , ?x BIND(STR(?o) AS ?k) }",
]
texts = st.one_of(st.sampled_from(SHAPES).map(PROLOGUE.__add__), st.sampled_from(SHAPES).map(PROLOGUE.__add__), queries)
blocks = st.lists(data_blocks(), min_size=1, max_size=4).map(" . ".join)
changes = st.one_of(
    updates,
    blocks.map(f"{PROLOGUE} INSERT DATA {{{{ {{}} }}}}".format),
    st.sampled_from([":p", ":q"]).map(lambda p: f"{PROLOGUE} DELETE WHERE {{ ?s {p} ?o }}"),
    blocks.map(lambda block: f"{PROLOGUE} DELETE WHERE {{ ?s :p ?o }} ; INSERT DATA {{ {block} }}"),
)


def has_keys(analysis):
    """Check whether a query can be evaluated by key."""
    return (
        not analysis.is_affected_by_every_write
        and not analysis.full_evaluation_reasons
        and any(occurrence.all_key_variables for occurrence in analysis.triple_patterns)
    )


def query_with_all_keys(analysis):
    """Return the query that the row finder evaluates, which has all keys among its columns."""
    return analysis.select_with_key_columns(
        tuple(dict.fromkeys(key for occurrence in analysis.triple_patterns for key in occurrence.all_key_variables))
    )


@settings(max_examples=examples(200), deadline=None, suppress_health_check=list(HealthCheck))
@given(
    st.lists(texts, min_size=3, max_size=6),
    st.sampled_from([0, 1, 2, 64, 64]),
    st.lists(data_blocks(), max_size=4),
    st.lists(changes, min_size=1, max_size=5),
)
def test_keyed_evaluation_finds_the_difference_between_two_evaluations(query_texts, whole_in_keys, data, updates_):
    store = embedded()
    for block in data:
        store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {block} }}"))
    finders, bags = {}, {}
    for analysis in map(analyze_query, map(Query, query_texts)):
        query = query_with_all_keys(analysis)
        if has_keys(analysis):
            with suppress(BrokerError):  # a random text that Oxigraph refuses
                bags[query] = store.evaluate(query).bag()
                finders[query] = KeyedChangedRowFinder(analysis, whole_in_keys)
    assume(finders)
    for text in updates_:
        try:
            delta = store.apply_update(
                Update(text), lambda delta: [finder.before_write(delta, store) for finder in finders.values()]
            )
        except BrokerError:
            continue  # refused, so the next `before_write` starts afresh
        for query, finder in finders.items():
            after = store.evaluate(query).bag()
            assert finder.after_write(delta, store) == (after - bags[query], bags[query] - after), query.sparql
            bags[query] = after


class RecordingStore:
    """A store wrapper that records the key values of each evaluation, with a clock that only evaluations advance."""

    def __init__(self, key_s=1.0, whole_s=10.0):
        self.store = embedded()
        self.given = []
        self._seconds = key_s, whole_s
        self._now = 0.0

    @property
    def match_quads(self):
        return self.store.match_quads

    def evaluate(self, query, given=None, as_values=False):
        self.given += [None] if given is None else given
        self._now += self._seconds[1] if given is None else self._seconds[0] * len(given)
        return self.store.evaluate(query, given, as_values)

    def perf_counter(self):
        return self._now

    def apply_update(self, text, finder):
        """Apply an update. Return the added and removed rows, and the key values evaluated before the write."""
        self.given.clear()
        delta = self.store.apply_update(Update(PROLOGUE + text), lambda change: finder.before_write(change, self))
        before = self.given.copy()
        changes = finder.after_write(delta, self)
        assert self.given == before * 2, "the same key values are evaluated before and after"
        return changes, before


def make_finder(text, *settings_):
    """Return the keyed row finder for a query."""
    return KeyedChangedRowFinder(analyze_query(Query(PROLOGUE + text)), *settings_)


def test_row_reached_from_several_changed_quads_is_reported_as_added_once():
    store_spy, finder = RecordingStore(), make_finder("SELECT ?s { ?s :p ?o . ?o :q ?x FILTER(?s != :z) }")
    (added, removed), given = store_spy.apply_update("INSERT DATA { :a :p :b . :b :q 1 , 2 . :c :p :b }", finder)
    assert sorted(added.values()) == [1, 1, 1, 1]
    assert not removed
    assert {tuple(sorted(keys, key=str)) for keys in given} == {
        (Variable("o"), Variable("s")),
        (Variable("o"), Variable("x")),
    }
    assert len(given) == 4


def test_variable_binding_covered_by_a_more_general_one_is_not_reevaluated_separately():
    store_spy, finder = (
        RecordingStore(),
        make_finder("SELECT ?s ?x { ?s :p ?o OPTIONAL { ?s :q ?x } ?o :r ?y }", 2),
    )
    store_spy.apply_update("INSERT DATA { :x :r 1 . :y :r 1 }", finder)
    (added, _), given = store_spy.apply_update("INSERT DATA { :a :p :x , :y ; :q 3 . :b :p :x }", finder)
    assert added.total() == 3
    assert sorted(map(len, given)) == [1, 2]


def test_query_whose_patterns_share_a_subject_is_reevaluated_once_per_changed_subject():
    store_spy, finder = RecordingStore(), make_finder("SELECT ?s ?x { ?s :p ?o ; :q ?x FILTER(?x > 0) }")
    (added, _), given = store_spy.apply_update("INSERT DATA { :a :p 1 , 2 ; :q 3 }", finder)
    assert added.total() == 2
    assert [list(map(str, keys)) for keys in given] == [["?s"]]


@pytest.mark.parametrize("text", ["INSERT DATA { :a :r 1 }", "INSERT DATA { GRAPH :g { :a :p 1 } }", ""])
def test_delta_that_matches_no_pattern_causes_no_evaluation(text):
    store_spy, finder = RecordingStore(), make_finder("SELECT ?s { ?s :p ?o FILTER(?o > 0) }")
    assert store_spy.apply_update(text, finder) == ((Counter(), Counter()), [])


def test_change_that_cannot_be_narrowed_to_variable_bindings_reevaluates_the_whole_query():
    store_spy, finder = RecordingStore(), make_finder("SELECT ?s ?y { { ?s :p ?o } UNION { ?y :r ?z } }")
    (added, _), given = store_spy.apply_update("INSERT DATA { :b :r :c }", finder)
    assert (added.total(), given) == (1, [None])


def test_write_with_unknown_changes_reevaluates_the_whole_query():
    store_spy, finder = RecordingStore(), make_finder("SELECT ?s { ?s :p ?o FILTER(?o > 0) }")
    finder.before_write(None, store_spy)
    store_spy.store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ :a :p 1 }}"))
    added, removed = finder.after_write(None, store_spy)
    assert (added.total(), removed, store_spy.given) == (1, Counter(), [None, None])


@pytest.mark.parametrize(
    ("pattern", "change", "came"),
    [
        ("?d a :D OPTIONAL { ?d :state ?s . ?s :value ?v }", ":s2 :value 7", {"d2"}),
        ("?d a :D MINUS { ?d :state/:value 7 }", ":s2 :value 7", set()),
        ("?d a :D FILTER EXISTS { ?d :state ?s . ?s :value ?v }", ":s2 :value 7", {"d2"}),
        ("?d a :D ; :state+ ?s", ":s2 :state :s9", {"d2"}),
        ("?d a :D ; :state+ ?s", ":d9 a :D ; :state :s9 . :s9 :state :s8", {"d9"}),
        ("{ ?d :state ?s . ?s :value ?v } UNION { ?d :was ?s . ?s :value ?v }", ":s2 :value 7", {"d2"}),
    ],
)
def test_change_reevaluates_only_the_resources_linked_to_the_changed_quad(pattern, change, came):
    store_spy, finder = RecordingStore(), make_finder(f"SELECT DISTINCT ?d {{ {pattern} }}")
    store_spy.apply_update("INSERT DATA { :d1 a :D ; :state :s1 . :d2 a :D ; :state :s2 . :s1 :value 1 }", finder)
    (rows, _), given = store_spy.apply_update(f"INSERT DATA {{ {change} }}", finder)
    assert {row[0].value.rpartition("/")[2] for row in rows} <= came
    terms = {term.value.rpartition("/")[2] for keys in given for term in keys.values()}
    assert terms & {"d2", "d9"}
    assert not terms & {"d1", "s1"}


def test_failed_write_does_not_affect_the_changed_rows_found_for_the_next_write():
    store_spy, finder = RecordingStore(), make_finder("SELECT ?s ?o { ?s :p ?o FILTER(?o > 0) }")
    store_spy.apply_update("INSERT DATA { :a :p 1 }", finder)
    gone = store_spy.store.apply_update(Update(f"{PROLOGUE} DELETE DATA {{ :a :p 1 }}"))
    store_spy.store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ :a :p 1 }}"))
    finder.before_write(gone, store_spy)
    (added, removed), _ = store_spy.apply_update("INSERT DATA { :b :p 2 }", finder)
    assert (added.total(), removed) == (1, Counter())


def insert_subjects(count, value):
    """Return an update that affects `count` key values."""
    return "INSERT DATA {{ {} }}".format(" . ".join(f":s{number} :p {value}" for number in range(count)))


def test_whole_query_is_reevaluated_above_the_default_number_of_changed_subjects():
    store_spy, finder = RecordingStore(), make_finder("SELECT ?s { ?s :p ?o FILTER(?o > 0) }", 3)
    assert store_spy.apply_update(insert_subjects(3, 1), finder)[1] != [None]
    assert store_spy.apply_update(insert_subjects(4, 2), finder)[1] == [None]


def test_faster_of_per_subject_and_whole_query_evaluation_is_chosen_once_both_are_timed(monkeypatch):
    store_spy = RecordingStore(key_s=1, whole_s=5)
    monkeypatch.setattr(keyed, "time", SimpleNamespace(perf_counter=store_spy.perf_counter))
    finder = make_finder("SELECT ?s ?o { ?s :p ?o FILTER(?o > 0) }", 3)
    assert None not in store_spy.apply_update(insert_subjects(1, 1), finder)[1]
    assert store_spy.apply_update(insert_subjects(4, 2), finder)[1] == [None]
    (added, _), given = store_spy.apply_update(insert_subjects(5, 3), finder)
    assert (added.total(), len(given)) == (5, 5)
    (added, _), given = store_spy.apply_update(insert_subjects(6, 4), finder)
    assert (added.total(), given) == (6, [None])


def test_write_that_affects_more_variable_bindings_than_the_cap_reevaluates_the_whole_query(monkeypatch):
    monkeypatch.setattr(keyed, "_MAX_KEY_BINDINGS_PER_WRITE", 5)
    store_spy, finder = RecordingStore(), make_finder("SELECT ?s { ?s :p ?o FILTER(?o > 0) }")
    assert len(store_spy.apply_update(insert_subjects(5, 1), finder)[1]) == 5
    assert store_spy.apply_update(insert_subjects(6, 2), finder)[1] == [None]


def test_changed_rows_include_unprojected_join_variables_at_the_reported_column_indexes():
    store_spy, finder = RecordingStore(), make_finder("SELECT ?x { ?s :p ?o . ?o :q ?x FILTER(?x > 0) }")
    (added, _), _ = store_spy.apply_update("INSERT DATA { :a :p :b . :b :q 1 }", finder)
    ((row, count),) = added.items()
    assert count == 1
    assert {name: row[index].value.rpartition("/")[2] for name, index in finder.column_indexes.items()} == {
        "x": "1",
        "o": "b",
        "s": "a",
    }
