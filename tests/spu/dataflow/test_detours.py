"""Joins find their rows by the shorter route, whichever way the links point, and get the same rows by either route."""

from __future__ import annotations

from random import Random

import pytest
from support.counting_core import CountingCore
from support.examples import examples, slow_after
from support.growth import GROWTH, count_work, toggle
from support.tiny_limits import set_tiny_limits

from triplewire.spu.dataflow import tables

VALUE = "?s :value ?v"


@pytest.fixture(autouse=True)
def _cache_only_small_buckets(monkeypatch):
    """Let both sizes read the site's links from the store, which counts as more steps than a cached bucket."""
    monkeypatch.setattr(tables, "MAX_CACHED_BUCKET_SIZE", 9)


def build_site(room_count):
    """Return a site whose links all point downward. Each room has one zone with two devices."""
    triples = [":site a :Site ; :clock :clock . :clock :shows 0"]
    for room in range(room_count):
        triples += [
            f":site :hasRoom :room{room} ; :hasFloor :floor{room // 2} . :floor{room // 2} :contains :room{room}",
            f":room{room} :hasZone :zone{room} ; :occupied false",
        ]
        for device in (f":d{room}", f":e{room}"):
            triples += [
                f":site :owns {device} ; :monitors {device} . :room{room} :hasDevice {device}",
                f":zone{room} :hasPoint {device} . {device} :in :room{room} ; :value 0",
            ]
    return triples


def count_work_at_two_sizes(where, updates, *, other_site="", graph=""):
    work = []
    for room_count in (20, 20 * GROWTH):
        triples = build_site(room_count)
        core = CountingCore([f"GRAPH {graph} {{ {' . '.join(triples)} }}"] if graph else triples)
        core.subscribe(f"SELECT * {{ {where} }}")
        if other_site:
            core.subscribe(f"SELECT * {{ {where.replace(':site', other_site)} }}")
        for update in updates:  # so that both sizes start with the same caches
            core.update(update)
        assert core.update(updates[0]) and core.update(updates[1])
        work.append(count_work(core, updates))
    return work


@pytest.mark.slow
@pytest.mark.parametrize(
    ("site", "other_site"), [(":site", ""), ("?site a :Site ; :owns ?s . ?site", ""), (":site", ":annex")]
)
@pytest.mark.parametrize(
    "links",
    [
        ":hasRoom ?room . ?room :hasDevice ?s",
        ":hasRoom ?room . ?room :hasZone ?zone . ?zone :hasPoint ?s",
        ":hasFloor ?floor . ?floor :contains ?room . ?room :hasDevice ?s",
        ":hasRoom/:hasZone/:hasPoint ?s",
        ":hasFloor/:contains ?room . :site :hasRoom ?room . ?room :hasZone/:hasPoint ?s",
        ":hasRoom|:hasHall ?room . ?room :hasDevice ?s",
        ":hasRoom ?room . ?room :hasDevice|:hasMeter ?s",
        ":hasRoom ?room . ?room (:hasZone|:hasPoint)+ ?s",
        ":hasRoom ?room . ?room ?link ?s",
        "?link ?room . ?room :hasDevice ?s",
        ":hasRoom ?room OPTIONAL { ?room :label ?label } ?room :hasDevice ?s",
    ],
)
def test_reading_does_not_grow_with_a_site_whose_links_point_downward(links, site, other_site):
    small, large = count_work_at_two_sizes(f"{site} {links} . {VALUE}", toggle(":d7 :value 1"), other_site=other_site)
    assert large <= 2 * small


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("site", [":site", "?site :hasRoom ?room . ?site"])
@pytest.mark.parametrize(
    "links",
    [
        ":owns ?s . ?s :in ?room",
        ":owns ?s . ?room :hasDevice ?s",
        ":owns ?s . ?room :hasZone/:hasPoint ?s",
        ":owns ?s ; :monitors ?s . ?room :hasZone/:hasPoint ?s",
    ],
)
def test_change_of_a_room_does_not_grow_with_the_devices_of_its_site(links, site):
    where = f"{site} {links} . {VALUE} . ?room :occupied true"
    small, large = count_work_at_two_sizes(where, toggle(":room7 :occupied true"))
    assert large <= 2 * small


@pytest.mark.parametrize(
    "where",
    slow_after(
        1,
        [
            f"GRAPH ?g {{ :site :hasRoom ?room }} GRAPH ?h {{ ?room :hasDevice ?s . {VALUE} }}",
            f"GRAPH ?g {{ :site :hasRoom/:hasZone/:hasPoint ?s . {VALUE} }}",
            f"GRAPH :g {{ {VALUE} FILTER EXISTS {{ :site :hasRoom ?room . ?room :hasDevice ?s }} }}",
            f"GRAPH :g {{ :site :hasRoom ?room OPTIONAL {{ ?room :hasDevice ?s . {VALUE} }} }}",
            f"GRAPH :g {{ :site :hasRoom ?room . ?room :hasDevice ?s OPTIONAL {{ {VALUE} }} }}",
        ],
    ),
)
def test_reading_in_a_nested_pattern_does_not_grow_with_the_site(where):
    small, large = count_work_at_two_sizes(where, toggle("GRAPH :g { :d7 :value 1 }"), graph=":g")
    assert large <= 2 * small


def test_constant_subject_with_one_object_is_not_replaced_by_a_shared_value():
    where = ":site :clock ?clock . ?other :value ?v . ?other :in ?room . ?room :shown ?clock . ?s :reads ?v"
    work = []
    for room_count in (20, 20 * GROWTH):
        core = CountingCore([*build_site(room_count), ":room3 :shown :clock"])
        core.subscribe(f"SELECT * {{ {where} }}")
        work.append(count_work(core, toggle(":meter :reads 0")))
    assert work[1] <= 2 * work[0]


@pytest.mark.slow
def test_new_link_of_a_triangle_does_not_grow_with_the_country():
    residents = " ".join(f"?{name} :livesIn/:partOf ?country ." for name in "abc")
    links = " ".join(f"{{ ?{a} :knows ?{b} }} UNION {{ ?{b} :knows ?{a} }}" for a, b in ("ab", "bc", "ac"))
    work = []
    for count in (20, 20 * GROWTH):
        core = CountingCore()
        core.subscribe(f"SELECT (COUNT(*) AS ?n) {{ {residents} {links} }}")
        people = (f":p{n} :livesIn :c{n} ; :knows :p{n + 1} . :c{n} :partOf :country" for n in range(count))
        core.update(f"INSERT DATA {{ {' . '.join(people)} }}")
        budget = core.registry.network.budget
        steps_before = budget.step_count
        assert core.count_changes("INSERT DATA { :p3 :knows :p5 }") == (1, 1)
        work.append(budget.step_count - steps_before)
    assert work[1] <= 2 * work[0]


def draw_cyclic_join(rng):
    """Return patterns whose variables form a cycle, or a chain that starts at a constant."""
    nodes = ["?a", "?b", "?c", "?d"][: rng.randint(2, 4)]
    patterns = []
    for start, end in zip(nodes, [*nodes[1:], rng.choice(["?a", ":n0"])], strict=True):
        verb = rng.choice([":p", ":q", "^:p", "^:q", ":p|:q", ":p/:q", ":q+", "?link"])
        form = rng.choice(["{0}", "{0}", "{0}", "GRAPH ?g {{ {0} }}", "{{ {0} }} UNION {{ {0} . ?a :q ?e }}"])
        if verb == ":q+":  # in GRAPH ?g, Oxigraph repeats a pair with two routes if both ends are bound
            form = form.replace("?g", ":g")
        patterns.append(form.format(f"{start} {verb} {end}"))
    first, *others = patterns
    form = rng.choice(["{0} . {1}", "{0} . {1}", "{0} OPTIONAL {{ {1} }}", "{0} FILTER NOT EXISTS {{ {1} }}"])
    return form.format(first, " . ".join(others))


def draw_quads(rng, count):
    nodes = [":n0", ":n0", ":n0", ":n1", ":n1", ":n2", ":n3", ":n4", ":n5"]
    triples = (f"{rng.choice(nodes)} {rng.choice([':p', ':q'])} {rng.choice(nodes)}" for _ in range(count))
    return [rng.choice(["{}", "{}", "GRAPH :g {{ {} }}", "GRAPH :h {{ {} }}"]).format(triple) for triple in triples]


@pytest.mark.slow
@pytest.mark.hypothesis
def test_joins_with_detours_agree_with_full_evaluation(monkeypatch):
    set_tiny_limits(monkeypatch)
    for seed in range(examples(300)):
        rng = Random(seed)
        core = CountingCore(draw_quads(rng, 30))
        where = draw_cyclic_join(rng)
        for constant in (":n0", ":n1")[: rng.randint(1, 2)]:
            core.subscribe(f"SELECT * {{ {where.replace(':n0', constant)} }}")
        for _ in range(6):
            deleted, inserted = (" . ".join(draw_quads(rng, 3)) for _ in range(2))
            core.update(f"DELETE DATA {{ {deleted} }} ; INSERT DATA {{ {inserted} }}")
            core.assert_results_are_current()


@pytest.mark.parametrize(
    "where",
    slow_after(
        2,
        [
            "?d :author :me ; :parent/:parent/:parent/:parent ?top",
            "?d :author :me OPTIONAL { ?d :parent/:parent/:parent/:parent ?top }",
            "?d :parent/:parent/:parent/:parent ?top FILTER EXISTS { ?d :author :me }",
            "?d :author :me FILTER NOT EXISTS { ?top ^:parent/^:parent/^:parent/^:parent ?d }",
        ],
    ),
)
def test_join_that_walks_down_a_tree_starts_again_from_its_constant(where):
    work = []
    for width in (7, 14):  # so that the larger tree has eight times the leaves, and the smaller needs no detour
        links = (f":n{number} :parent :n{(number - 1) // width}" for number in range(1, width**3 + width**2 + width))
        core = CountingCore([*links, f":n{width**3} :author :me . :n{width**3 + 1} :author :you"])
        for author in (":me", ":you"):
            core.subscribe(f"SELECT * {{ {where.replace(':me', author)} }}")
        work.append(count_work(core, toggle(":n0 :parent :top")))
    assert max(work) < 2000
