"""A path from a constant or a small pattern is kept as state, in graphs with cycles and for many instances."""

from __future__ import annotations

from contextlib import closing
from random import Random

import pytest
from model.reachability import Network, Question, shorten
from support.background_evaluation import RandomlyDeferringCore
from support.clocked import PROLOGUE
from support.counting_core import CountingCore
from support.examples import examples, slow_after
from support.forced_choices import force_choices
from support.growth import count_work, toggle
from support.limited_core import LimitedCore
from support.tiny_limits import set_tiny_limits

from triplewire.broker.model import Query, Update
from triplewire.spu.dataflow import network

PATHS = [":p+", ":p*", "(:p|^:p)+", "(:p/:q)*", "(:p+/:q?)+", "(!:q)+", "(^:p*/:q|:p?)", "((:p?/:q*/^:p)+|:q)"]


@pytest.mark.slow
@pytest.mark.parametrize("path", PATHS)
@pytest.mark.parametrize(
    "where",
    [
        ":n# PATH ?x",
        "?x PATH :n# ; :q ?y",
        "?x :q ?y FILTER NOT EXISTS { :n# PATH ?y }",
        "GRAPH ?g { :n# PATH ?x . ?x :q ?y }",
        "GRAPH ?g { ?x :q :n# . ?x PATH ?y }",
        "GRAPH :g { ?x :q :n# ; PATH ?y . ?y :q :n1 }",
        "?x :q ?y GRAPH ?g { :n# PATH ?y . ?z :p ?y }",
        "?x :q :n# ; :p ?y . ?y PATH ?z . ?z :q :n2",
        "?x :q :n# OPTIONAL { ?x PATH ?y . ?y :q ?z }",
        "{ SELECT (COUNT(*) AS ?n) { :n# PATH ?x . ?x PATH :n1 } }",
    ],
)
def test_results_stay_exact_while_links_and_instances_come_and_go(path, where):
    text = f"SELECT * {{ {where.replace('PATH', path)} }}"
    rng, core, spuids = Random(text), CountingCore(), []
    graphs = ["GRAPH :g { % }", "GRAPH :h { % }", "%"] if "GRAPH" in where else ["%"]
    links = []
    for _ in range(max(40, examples(400))):  # in a shorter run, hardly any instance replaces another
        if not spuids or rng.random() < 0.15:
            spuids.append(core.subscribe(text.replace("#", str(rng.randrange(9)))).spuid)
        elif rng.random() < 0.1:
            core.unsubscribe(spuids.pop(rng.randrange(len(spuids))))
        deleted = [links.pop(rng.randrange(len(links))) for _ in range(rng.randrange(4) if len(links) > 16 else 0)]
        triples = [f":n{rng.randrange(9)} :{rng.choice('ppq')} :n{rng.randrange(9)}" for _ in range(rng.randrange(4))]
        inserted = [rng.choice(graphs).replace("%", triple) for triple in triples]
        links += inserted
        core.update(f"DELETE DATA {{ {' . '.join(deleted)} }} ; INSERT DATA {{ {' . '.join(inserted)} }}")
        core.assert_results_are_current()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(400))
def test_subscriptions_agree_with_a_search_also_if_they_load_in_the_background(monkeypatch, seed):
    rng = Random(seed)
    model, question = Network(rng), Question.draw(rng)
    if seed % 4 == 3:
        set_tiny_limits(monkeypatch)
    elif seed % 3:
        force_choices(monkeypatch, Random(seed))
    with closing(RandomlyDeferringCore(seed, forks=False)) as core:
        core.steps = 10**6 if seed % 2 else None  # with None, the limits on steps and state are often tiny
        questions = {PROLOGUE + each.text: each for each in (question._replace(number=number) for number in range(3))}
        for _ in range(60):
            core.now_s += 1
            core.timeout_probability = rng.choice([0, 0, 0.3, 1] if core.steps else [0, 0, 0, 0.3])
            if rng.random() < 0.25:
                core.subscribe(Query(rng.choice(list(questions))))
            elif rng.random() < 0.15:
                core.unsubscribe()
            core.timeout_probability = 0 if core.steps else core.timeout_probability
            core.take(Update(PROLOGUE + model.draw_update()))
            if rng.random() < 0.4:
                core.work()
            for results in () if core.tasks else core.results_by_spuid.values():
                assert shorten(results.rows) == questions[results.query.sparql].answer(model), results.query.sparql
        core.check()
        core.check_state_is_freed()


def build_ring(size):
    """Return nodes that are linked in both directions, with a customer at each."""
    pairs = [(number, (number + 1) % size) for number in range(size)]
    return [f":n{a} :link :n{b} . :n{b} :link :n{a} . :c{a} a :Customer ; :at :n{a}" for a, b in pairs]


SOURCE = ":s a :Source ; :power 5 ; :at :n0"
CUT_OFF = "SELECT ?c { ?c a :Customer ; :at ?n FILTER NOT EXISTS { % :link* ?n } }"


@pytest.mark.parametrize("subscribes_first", [False, True])
@pytest.mark.parametrize(
    "query",
    [
        CUT_OFF.replace("%", ":n0"),
        CUT_OFF.replace("%", "?s a :Source ; :at ?start . ?start"),
        "SELECT ?c { ?c a :Customer ; :at ?n FILTER NOT EXISTS { ?s :power ?kw ; :at/:link* ?n FILTER(?kw > 0) } }",
        "SELECT ?c { ?c a :Customer ; :at ?n . ?n :link+ ?m . ?s :at ?m ; a :Source }",
    ],
)
def test_first_change_costs_the_same_in_a_larger_network(query, subscribes_first):
    work = []
    for size in (50, 400):
        triples = [*build_ring(size), SOURCE, ":c a :Customer ; :at :leaf"]
        core = CountingCore([] if subscribes_first else triples)
        core.subscribe(query)
        core.update(f"INSERT DATA {{ {' . '.join(triples)} }}")
        work.append(count_work(core, toggle(":n25 :link :leaf . :leaf :link :n25")))
        assert size <= core.registry.network.state_row_count <= 2 * size + 4
    assert work[1] <= 1.2 * work[0]


def test_queries_that_differ_in_a_constant_share_a_plan_and_an_advisory_needs_no_search():
    work = []
    for depth in (10, 100):
        chain = [f":p{number} :dependsOn :p{number + 1}" for number in range(depth)]
        images = [f":i{number} :team :team{number} ; :installs :p{number}" for number in range(8)]
        core = CountingCore([*chain, *images, f":p{depth} :dependsOn :libc"])
        for number in range(8):
            where = f"?i :team :team{number} ; :installs/:dependsOn* ?p . ?a :affects ?p"
            core.subscribe(f"SELECT DISTINCT ?i ?a {{ {where} }}")
        assert core.registry.query_group_count == 1
        work.append(count_work(core, toggle(":advisory :affects :libc")))
    assert work[0] == work[1]


def test_state_of_roots_that_are_gone_is_freed():
    core = CountingCore(build_ring(30))
    core.subscribe("SELECT ?n { ?s a :Source ; :at/:link+ ?n }")
    for number in range(30):
        count_work(core, toggle(f":s a :Source ; :at :n{number}"))
        assert core.registry.network.state_row_count <= 2 * 31


def test_state_of_a_query_is_freed_with_it():
    core = CountingCore([f":s{number} :in :room{number}" for number in range(5)])
    spuids = [core.subscribe(f"SELECT * {{ :s{number} :in ?r . ?r :partOf* ?b }}").spuid for number in range(5)]
    old_count = core.registry.network.state_row_count
    links = (f":room{room} :partOf :b{number}" for room in range(5) for number in range(100))
    core.update(f"INSERT DATA {{ {' . '.join(links)} }}")
    assert core.registry.network.state_row_count == old_count + 5 * 100
    for spuid in spuids[1:]:
        core.unsubscribe(spuid)
    assert 100 < core.registry.network.state_row_count < 300


def test_roots_that_all_queries_have_in_common_are_not_found_for_each():
    work, buildings = [], " . ".join(f":b{number} a :Building" for number in range(3000))
    for count in (5, 50):
        core = CountingCore([f":s{number} :in :room{number}" for number in range(count)])
        for number in range(count):
            core.subscribe(f"SELECT * {{ :s{number} :in/:partOf* ?b . ?b a :Building }}")
        work.append(count_work(core, toggle(":new a :Building")))
        core.update(f"INSERT DATA {{ {buildings} }}")
        assert core.registry.network.state_row_count < 5 * count
        assert core.count_changes("INSERT DATA { :room1 :partOf :b7 }") == (1, 0)
    assert work[1] <= 1.2 * work[0]


def test_query_with_many_roots_stays_on_the_core_after_a_similar_one_with_few():
    sensors = " ".join(f":s{number} a :Common ; :in :room{number} ." for number in range(500))
    with closing(LimitedCore()) as core:
        core.update(f"INSERT DATA {{ {sensors} :s0 a :Rare ; :alarm true }}")
        query = "SELECT * { ?s a % ; :alarm ?alarm ; :in/:partOf* ?place }"
        few, many = (core.start(query.replace("%", kind)) for kind in (":Rare", ":Common"))
        core.update("INSERT DATA { :room0 :partOf :site }")
        assert core.get_label(many) == core.get_label(few) != "beside"
        core.check()


def test_plan_does_without_an_index_that_is_too_large_from_the_start():
    core = CountingCore([*build_ring(30), ":c a :Customer ; :at :leaf"], state_rows_per_query=10)
    core.subscribe(CUT_OFF.replace("%", ":n0"))
    assert core.count_changes("INSERT DATA { :n5 :link :leaf }") == (0, 1)
    assert core.registry.network.state_row_count == 0


@pytest.mark.parametrize("limit", ["state_rows", "state_rows_per_query"])
def test_index_that_outgrows_a_limit_is_freed_and_its_query_stays_exact(limit):
    with closing(LimitedCore(**{limit: 20})) as core:
        core.update(f"INSERT DATA {{ {' . '.join(build_ring(30))} }}")
        results = core.start(CUT_OFF.replace("%", ":grid"))
        core.update("INSERT DATA { :grid :link :n0 }")
        assert core.get_label(results) == "beside"
        assert core.subscriptions.network.state_row_count == 0
        core.check()


def test_one_large_change_stays_on_the_core_but_endless_ones_do_not():
    with closing(LimitedCore(evaluation_s=1000, step_s=1)) as core:  # each switching exceeds the limit
        core.update(f"INSERT DATA {{ {' . '.join(build_ring(400))} }}")
        results = core.start(CUT_OFF.replace("%", ":grid"), [])
        labels = []
        for update in toggle(":grid :link :n0") * 100:
            core.update(update)
            labels.append(core.get_label(results))
        assert labels[:4] == ["keyed"] * 4
        assert labels[-1] == "beside"
        core.check()


def test_end_without_roots_is_given_up_when_its_roots_reach_much():
    core = CountingCore([*build_ring(2000), SOURCE, ":other a :Source ; :at :n9"])
    core.subscribe("SELECT ?c { ?c :state :off ; :at ?n FILTER EXISTS { ?s a :Source ; :at/:link* ?n } }")
    assert core.registry.network.state_row_count == 0
    count_work(core, toggle(":c5 :state :off"))
    assert count_work(core, toggle(":c6 :state :off . :c7 :state :off")) < 200


def build_hierarchy(size):
    """Return a tree below :n0, and three sensors of one owner at its leaves."""
    sensors = [f":s{number} :owner :me ; :in :n{size - number}" for number in range(1, 4)]
    return [*(f":n{number} :partOf :n{number // 4}" for number in range(1, size)), *sensors]


@pytest.mark.parametrize("subscribes_first", [False, True])
@pytest.mark.parametrize(
    "where",
    slow_after(
        2,
        [
            "?s :owner :me ; :in/:partOf* :n0",
            "{ SELECT DISTINCT ?r { { ?s :owner :me } UNION { ?s :owner :you } ?s :in ?r } } ?r :partOf* :n0",
            "?s :owner|:keeper :me ; (:in|:partOf)+ :n0",
            "?s :owner ?who ; :in/:partOf* :n0 FILTER(STRENDS(STR(?who), 'me'))",
            "?s :owner :me FILTER EXISTS { :n0 ^:partOf*/^:in ?s }",
            "?s :owner ?anyone ; :in/:partOf* :n0",
        ],
    ),
)
def test_small_end_has_the_roots_although_the_other_is_a_constant(where, subscribes_first):
    triples = build_hierarchy(3000)
    core = CountingCore([] if subscribes_first else triples)
    core.subscribe(f"SELECT * {{ {where} }}")
    core.update(f"INSERT DATA {{ {' . '.join(triples)} }}")
    assert core.registry.network.state_row_count < 100
    assert count_work(core, toggle(":n1 :partOf :n0")[::-1]) < 1000


@pytest.mark.parametrize(
    "where",
    slow_after(
        1,
        [
            "FILTER NOT EXISTS { ?s a :Source ; :at/:link* ?n }",
            "MINUS { ?s a :Source ; :at/:link* ?n FILTER NOT EXISTS { ?s :off true } }",
            "FILTER NOT EXISTS { { ?s a :Source } UNION { ?s a :Well } ?n ^:link*/^:at ?s }",
        ],
    ),
)
def test_many_sources_are_searched_as_one(where):
    work = []
    for count in (2, 50):
        core = CountingCore([*build_ring(200), ":c a :Customer ; :at :leaf"])
        core.subscribe(f"SELECT ?c {{ ?c a :Customer ; :at ?n {where} }}")
        core.update(f"INSERT DATA {{ {' . '.join(f':s{n} a :Source ; :at :n{3 * n}' for n in range(count))} }}")
        assert core.registry.network.state_row_count == 200 + count
        work.append(count_work(core, toggle(":n180 :link :leaf", ":new a :Source ; :at :n190")))
    assert work[1] <= 2 * work[0]


@pytest.mark.parametrize("start", [":n0", "?s a :Source ; :at ?start . ?start"])
def test_plans_share_their_searches(start):
    core = CountingCore([*build_ring(200), SOURCE])
    first = core.subscribe(CUT_OFF.replace("%", start))
    core.subscribe(f"SELECT ?n {{ ?other :near ?m . ?c :at ?n FILTER EXISTS {{ {start} :link* ?n }} }}")
    assert core.registry.query_group_count == 2
    assert core.registry.network.state_row_count == 202
    core.unsubscribe(first.spuid)
    assert core.count_changes("INSERT DATA { :a :near :b . :c :at :leaf . :n5 :link :leaf }") == (202, 0)


def test_head_of_a_long_list_costs_as_much_as_that_of_a_short_one():
    work = []
    for length in (20, 1000):
        items = (f":l{number} :first {number} ; :rest :l{number + 1}" for number in range(1, length))
        core = CountingCore([":list :items :l1", *items])
        core.subscribe("SELECT ?item { :list :items/:rest*/:first ?item }")
        head, rest = ":list :items :l0 . :l0 :first 0 ; :rest :l1", ":list :items :l1"
        updates = [f"DELETE DATA {{ {old} }} ; INSERT DATA {{ {new} }}" for old, new in ((rest, head), (head, rest))]
        work.append(count_work(core, updates * 2))
        assert core.count_changes("INSERT DATA { :list :items :l2 }") == (length - 2, 0)
    assert work[1] <= 2 * work[0]


def test_query_that_shares_a_root_catches_up_with_a_link_that_changes_while_it_loads():
    query = "SELECT (COUNT(*) AS ?count) { :grid :link+ ?n . ?c :at ?n ; a :% }"
    with closing(LimitedCore()) as core:
        core.update(f"INSERT DATA {{ {' . '.join(build_ring(800))} . :grid :link :n0 }}")
        core.start(query.replace("%", "Source"))
        core.start(query.replace("%", "Customer"), ["DELETE DATA { :grid :link :n0 }"])
        core.check()


def test_root_is_noticed_before_its_other_patterns_match():
    core = CountingCore([":s :kind :k . :k a :Source . :m :link :n"])
    core.subscribe("SELECT ?n { ?s :at ?m ; :kind [ a :Source ] . ?m :link+ ?n ; :near ?n . ?n :in :town }")
    assert core.count_changes("INSERT DATA { :s :at :m }") == (0, 0)
    assert core.count_changes("INSERT DATA { :m :near :n . :n :in :town }") == (1, 0)


def test_cycle_does_not_keep_itself_reachable():
    core = CountingCore([":root :p :n0", *(f":n{number} :p :n{(number + 1) % 20}" for number in range(20))])
    core.subscribe("SELECT ?x { :root :p+ ?x }")
    assert core.count_changes("INSERT DATA { :root :p :n10 }") == (0, 0)
    assert core.count_changes("DELETE DATA { :root :p :n0 }") == (0, 0)
    assert core.count_changes("DELETE DATA { :root :p :n10 }") == (0, 20)
    assert core.count_changes("INSERT DATA { :root :p :n5 }") == (20, 0)


@pytest.mark.parametrize("columns", ["?x", "?x (COUNT(*) AS ?n)"])
@pytest.mark.parametrize(
    "change", ["INSERT DATA { :n0 :p :next }", "DELETE DATA { :n40 :p :n41 }", "INSERT DATA { :n0 :q 1 }"]
)
def test_link_that_changes_during_a_background_load_is_not_missed(columns, change):
    chain = " . ".join(f":n{number} :p :n{number + 1}" for number in range(80))
    with closing(RandomlyDeferringCore(0, forks=False)) as core:
        core.steps, core.timeout_probability = 10**6, 0
        core.take(Update(f"{PROLOGUE}INSERT DATA {{ {chain} }}"))
        core.timeout_probability = 1
        core.subscribe(Query(f"{PROLOGUE}SELECT {columns} {{ :n0 :p+ ?x }} {'GROUP BY ?x' * ('COUNT' in columns)}"))
        core.timeout_probability = 0
        assert core.tasks
        core.take(Update(PROLOGUE + change))
        core.check()
        core.take(Update(f"{PROLOGUE}INSERT DATA {{ :next :p :leaf . :n70 :p :twig }}"))
        core.check()
        core.check_state_is_freed()


def test_reachability_survives_when_other_lookups_fill_the_caches(monkeypatch):
    monkeypatch.setattr(network, "_MAX_CACHED_TERMS", 1000)
    core = CountingCore(f":n{number} :p :n{number + 1}" for number in range(200))
    core.subscribe("SELECT ?x { :n0 (:p|^:p)+ ?x }")
    core.subscribe("SELECT * { ?s :v ?v ; :in ?room }")
    core.update(f"INSERT DATA {{ {' . '.join(f':s{number} :v 1' for number in range(900))} }}")
    assert count_work(core, toggle(":n200 :p :leaf")) < 100


def test_large_hierarchy_is_not_stored_until_its_links_form_a_cycle():
    core = CountingCore([*build_hierarchy(3000), ":n0 :partOf :world"])
    core.subscribe("SELECT ?part { ?part :partOf+ :n0 }")
    assert core.registry.network.state_row_count == 1
    assert count_work(core, [*toggle(":leaf :partOf :n2999"), *toggle(":n0 :partOf :world")[::-1]]) < 200
    move = "DELETE DATA { :n1 :partOf :n0 } ; INSERT DATA { :n1 :partOf :n2 }"
    assert count_work(core, [move]) < 200
    assert core.count_changes("INSERT DATA { :n0 :partOf :n2999 }") == (1, 0)
    assert core.registry.network.state_row_count > 3000
    core.assert_results_are_current()


def test_searches_of_different_graphs_change_and_end_separately():
    core = CountingCore(f"GRAPH :g{number} {{ :a :p :b }}" for number in range(4))
    query = "SELECT ?x {{ GRAPH :g{} {{ :a :p+ ?x }} }}".format
    spuids = [core.subscribe(query(number)).spuid for number in range(4)]
    assert core.count_changes("INSERT DATA { GRAPH :g0 { :b :p :c } GRAPH :g1 { :b :p :c } }") == (2, 0)
    for spuid in spuids[1:]:
        core.unsubscribe(spuid)
    assert core.count_changes("INSERT DATA { GRAPH :g1 { :c :p :d } }") == (0, 0)
    core.subscribe(query(1))
    assert core.count_changes("DELETE DATA { GRAPH :g1 { :b :p :c } }") == (0, 2)
    core.assert_results_are_current()
