"""Where SPARQL allows several results, a subscriber always has one of them. TRIPLEWIRE_EXAMPLES sets the effort."""

from __future__ import annotations

import os
from contextlib import closing
from random import Random

import pytest
from pyoxigraph import Literal
from support.allowed_results import NUMBER_POOLS, PLAYERS, ROOMS, draw_chain, draw_properties, read_row
from support.background_evaluation import RandomlyDeferringCore
from support.clocked import PROLOGUE
from support.counting_core import CountingCore
from support.examples import examples
from support.limited_core import LimitedCore
from support.tiny_limits import set_tiny_limits

from triplewire.broker.model import Query, Update
from triplewire.broker.sparql.expressions import sums
from triplewire.spu.dataflow.operators import totals

pytestmark = [pytest.mark.timeout(0)] if "TRIPLEWIRE_EXAMPLES" in os.environ else []
FORMS = ["SELECT {player} {number}", "SELECT {player} {number}", "CONSTRUCT {{ {player} :has {number} }}"]


def format_triples(triples):
    return " ".join(f"{' '.join(triple)} ." for triple in sorted(triples))


def check_scenario(seed, *, forks):
    """Subscribe to one plan repeatedly while the data changes. Return how many checks had a choice of results."""
    rng = Random(f"choices {seed}")
    chain, numbers, form = draw_chain(rng), rng.choice(NUMBER_POOLS), rng.choice(FORMS)
    text = f"{PROLOGUE}{form.format(player=chain.player, number=chain.number)} {{ {chain.text} }}"
    rooms = {Query(text.replace("ROOM", room).replace("?p", name)): room for room in ROOMS for name in ("?p", "?q")}
    triples, choice_count = set(), 0

    def change_players(players):
        nonlocal triples
        old, predicates = triples, rng.sample([":score", ":in", ":link", ":bonus"], rng.randint(1, 4) if triples else 4)
        drawn = {triple for player in players for triple in draw_properties(rng, player, numbers)}
        triples = {(s, p, o) for s, p, o in old if s not in players or p not in predicates}
        triples |= {triple for triple in drawn if triple[1] in predicates}
        deleted, inserted = format_triples(old - triples), format_triples(triples - old)
        core.take(Update(f"{PROLOGUE}DELETE DATA {{ {deleted} }} ; INSERT DATA {{ {inserted} }}"))

    with closing(RandomlyDeferringCore(seed, forks=forks, real_timeouts=False)) as core:
        core.timeout_probability = rng.choice([0.3] if forks else [0, 0, 0.1, 0.3])
        change_players(PLAYERS)
        for step in range(8):
            if step % 2 == 0:
                core.subscribe(rng.choice(list(rooms)))
            else:
                change_players(rng.sample(PLAYERS, rng.randint(1, 2)))
            core.now_s = step * 10.0  # so that queries return from the background
            core.work()
            while core.tasks and step == 7:
                core.work()
            allowed = {room: chain.list_results(triples, room) for room in ROOMS}
            for results in core.results_by_spuid.values():
                if step == 7 or not core.is_lagging(results.spuid):
                    bags = allowed[rooms[results.query]]
                    bags = {tuple(sorted(set(bag))) for bag in bags} if form.startswith("CONSTRUCT") else bags
                    assert tuple(sorted(map(read_row, results.rows.elements()))) in bags, (seed, step, text)
                    choice_count += len(bags) > 1
        assert not core.pending_subscribes
        core.check_state_is_freed()
    return choice_count


@pytest.mark.slow
@pytest.mark.hypothesis
@pytest.mark.parametrize("has_tiny_limits", [False, True])
def test_rows_are_always_a_result_that_sparql_allows(monkeypatch, has_tiny_limits):
    if has_tiny_limits:
        short_sum = sums.MAX_FLOATS_SUMMED_BY_STORE
        set_tiny_limits(monkeypatch)
        for module in (sums, totals):  # a long sum is rounded only once, which no order of additions need give
            monkeypatch.setattr(module, "MAX_FLOATS_SUMMED_BY_STORE", short_sum)
    seeds = range(has_tiny_limits, examples(1000), 2)
    assert sum(check_scenario(seed, forks=False) for seed in seeds) > len(seeds)


@pytest.mark.slow
def test_rows_are_a_result_that_sparql_allows_if_a_reader_process_loads_them():
    assert sum(check_scenario(seed, forks=True) for seed in range(30))


TOP_NAMES = "{ SELECT DISTINCT ?p ?n { ?p :score ?n } ORDER BY DESC(?n) LIMIT 3 } ?p :name ?name"
TIED_PLAYERS = [f":p{number} :score 7 ; :name {number}" for number in range(100)]


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize("later_updates", [None, [], ["INSERT DATA { :new :score 8 ; :name 100 }"]])
@pytest.mark.parametrize("columns", ["?name", "(SUM(?name) AS ?sum)"])
def test_tied_top_rows_leave_nothing_behind(columns, later_updates):
    with closing(LimitedCore()) as core:
        core.update(f"INSERT DATA {{ {' . '.join(TIED_PLAYERS)} }}")
        results = core.start(f"SELECT {columns} {{ {TOP_NAMES} }}", later_updates)
        core.update("DELETE WHERE { ?p :score ?n }")
        core.check()
        assert core.get_label(results) != "beside"


def test_initial_results_of_tied_top_rows_are_in_order():
    core = CountingCore(TIED_PLAYERS)
    for columns in ("?name", "?name ?p"):
        first = core.subscribe(f"SELECT {columns} {{ {TOP_NAMES} }} ORDER BY DESC(?name)")
        names = [int(row[0].value) for row in first.delta.added]
        assert len(names) == 3
        assert names == sorted(names, reverse=True)


@pytest.mark.parametrize("key", ["_:blank", ":iri", "'P1D'^^xsd:duration", "<<( _:blank :p 1 )>>", "2e0"])
def test_ranking_of_a_choice_orders_any_terms_like_the_store(key):
    core = CountingCore([":a :score 1 ; :key 3, 1.5e0, :z . :b :score 0 ; :key 0"])
    best = "{ SELECT ?p { ?p :score ?n } ORDER BY DESC(?n) LIMIT 1 } ?p :key ?key"
    for order in ("?key LIMIT 2", "DESC(?key) LIMIT 2", "?key OFFSET 1"):
        core.subscribe(f"SELECT ?key {{ {best} }} ORDER BY {order}")
    assert core.update(f"INSERT DATA {{ :a :key {key} }}")
    core.assert_results_are_current()


def test_aggregate_of_a_choice_is_unbound_after_an_error():
    core = CountingCore([":a :score 1 ; :key 3, 'text'"])
    best = "{ SELECT ?p { ?p :score ?n } ORDER BY DESC(?n) LIMIT 1 } ?p :key ?key"
    first = core.subscribe(f"SELECT (SUM(?key) AS ?sum) (COUNT(*) AS ?count) {{ {best} }}")
    assert first.delta.added == {(None, Literal(2)): 1}
