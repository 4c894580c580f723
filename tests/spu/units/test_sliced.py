"""The best rows: as the whole query has them, but that of those that tie the told ones stay."""

from __future__ import annotations

from collections import Counter
from functools import partial

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.sparql_strategies import PROLOGUE
from support.stores import embedded

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import Subscriptions
from triplewire.broker.model import Query, Subscribe, Update
from triplewire.broker.sparql.parser import parse_query
from triplewire.spu.analysis.analysis import analyse
from triplewire.spu.units.choice import chosen
from triplewire.spu.units.sliced import Slice, SlicedSpu, without_slice

SPARQL = SparqlConfig()
ANALYSE = partial(analyse, base_iri=SPARQL.base_iri, prefixes=SPARQL.prefixes)
ORDERS = ["DESC(?v)", "ASC(?v)", "?v"]
PATTERNS = [
    "?s :value ?v",
    "?s :value ?v ; :in ?r",
    "?s :value ?v FILTER NOT EXISTS { ?s :off ?x }",
    "?s :in :hall ; :value ?v",
    "?s :next [ :value ?v ] FILTER(?v > 1)",
]
values = st.one_of(st.integers(0, 9), st.integers(0, 200), st.sampled_from(["2.5", "1e0", "'x'", "7.25"]))
blocks = st.lists(
    st.builds(
        ":s{0} :value {1} ; :in {2}".format, st.integers(0, 30), values, st.sampled_from([":hall", ":attic"])
    ),
    min_size=1,
    max_size=25,
).map(" . ".join)
changes = st.one_of(
    blocks.map("INSERT DATA {{ {} }}".format),
    blocks.map("DELETE DATA {{ {} }}".format),
    st.integers(0, 30).map(lambda s: f"INSERT DATA {{ :s{s} :off true }}"),
    st.integers(0, 30).map(lambda s: f"INSERT DATA {{ :s{s} :next :s{s // 2} }}"),
    st.builds(
        "DELETE {{ :s{0} :value ?v }} INSERT {{ :s{0} :value {1} }} WHERE {{ OPTIONAL {{ :s{0} :value ?v }} }}".format,
        st.integers(0, 30),
        values,
    ),
    st.just("DELETE WHERE { ?s :value ?v }"),
)


def check(bag, text, order, limit, store):
    """It is an answer: rows that are there, with the values that the best ones have."""
    fresh = store.evaluate(Query(f"{text} ORDER BY {order} LIMIT {limit}"))
    place = fresh.vars.index("v")
    assert not bag - store.evaluate(Query(text)).bag()
    assert Counter(row[place] for row in bag.elements()) == Counter(row[place] for row in fresh.rows)


@settings(max_examples=examples(400), deadline=None, suppress_health_check=list(HealthCheck))
@given(
    blocks,
    st.sampled_from(PATTERNS),
    st.sampled_from(ORDERS),
    st.integers(0, 6),
    st.lists(changes, min_size=1, max_size=8),
)
def test_it_is_an_answer_after_every_update(data, pattern, order, limit, updates):
    """And what is told adds up to it."""
    text = f"{PROLOGUE} SELECT ?s ?v {{ {pattern} }}"
    store = embedded()
    core = Core(store, Subscriptions(LimitsConfig(), analyse=ANALYSE))
    core.handle(Update(f"{PROLOGUE} INSERT DATA {{ {data} }}"))
    query = Query(f"{text} ORDER BY {order} LIMIT {limit}")
    ((_, first),) = core.handle(Subscribe(query, 1)).messages
    bag = Counter(first.delta.added)
    for update in updates:
        for _, told in core.handle(Update(f"{PROLOGUE} {update}")).messages:
            assert not told.delta.removed - bag
            bag = told.delta.apply(bag)
        check(bag, text, order, limit, store)
    ((_, late),) = core.handle(Subscribe(query, 2)).messages
    assert Counter(late.delta.added) == bag


@settings(max_examples=examples(200), deadline=None, suppress_health_check=list(HealthCheck))
@given(blocks, st.lists(changes, max_size=4))
def test_what_was_loaded_a_while_ago_is_taken_up_to_date(data, updates):
    """As when that was done on another thread while the core went on."""
    text = f"{PROLOGUE} SELECT ?s ?v {{ ?s :value ?v }}"
    store = embedded()
    store.apply(Update(f"{PROLOGUE} INSERT DATA {{ {data} }}"))
    query = Query(f"{text} ORDER BY DESC(?v) LIMIT 3")
    unit = chosen(ANALYSE(query), ANALYSE, 1000).unit
    case = unit.case_of(ANALYSE(query), shared=False)
    unit.join(case)
    loaded = unit.load(query, case, store)
    for update in updates:
        delta = store.apply(Update(f"{PROLOGUE} {update}"), lambda delta: unit.before(delta, store))
        assert not unit.after_write(delta, store), "nobody has heard anything"
    check(unit.take(case, loaded, store).bag(), text, "DESC(?v)", 3, store)


def test_a_row_that_ties_stays_as_long_as_it_is_there():
    """Whatever else comes."""
    core = Core(embedded(), Subscriptions(LimitsConfig(), analyse=ANALYSE))
    some = " . ".join(f":s{number} :value 21" for number in range(200))
    core.handle(Update(f"{PROLOGUE} INSERT DATA {{ {some} . :top :value 30 }}"))
    query = Query(f"{PROLOGUE} SELECT ?s {{ ?s :value ?v }} ORDER BY DESC(?v) LIMIT 3")
    ((_, first),) = core.handle(Subscribe(query, 1)).messages
    assert first.delta.added.total() == 3
    assert not core.handle(Update(f"{PROLOGUE} INSERT DATA {{ :more :value 21 . :less :value 3 }}")).messages
    ((_, told),) = core.handle(Update(f"{PROLOGUE} DELETE DATA {{ :top :value 30 }}")).messages
    assert (told.delta.added.total(), told.delta.removed.total()) == (1, 1)


@pytest.mark.parametrize(
    ("text", "part"),
    [
        ("SELECT * { ?s :p ?v } ORDER BY DESC(?v) LIMIT 3", Slice("v", True, 3)),
        ("SELECT * { ?s :p ?v }\norder by ?v\nlimit 10 # } ORDER BY ?s LIMIT 1", Slice("v", False, 10)),
        ("SELECT * { ?s :p ?v } ORDER BY ?v ?s LIMIT 3", None),
        ("SELECT * { ?s :p ?v } ORDER BY DESC(?v + 1) LIMIT 3", None),
        ("SELECT * { ?s :p ?v } ORDER BY ?v LIMIT 3 OFFSET 1", None),
        ("SELECT * { ?s :p ?v } LIMIT 3", None),
    ],
)
def test_what_is_read_of_a_slice(text, part):
    """One variable and a number; nothing else."""
    found = without_slice(parse_query(text))
    assert (found and found[1]) == part


@pytest.mark.parametrize("pattern", PATTERNS)
def test_they_are_served_so(pattern):
    """Each of the above."""
    text = f"{PROLOGUE} SELECT ?s {{ {pattern} }} ORDER BY ?v LIMIT 2"
    assert isinstance(chosen(ANALYSE(Query(text)), ANALYSE, 1000).unit, SlicedSpu)
