"""An unsupported geometry fails a request only if it is in a row of the request's patterns."""

from __future__ import annotations

import pytest
from support.clocked import PROLOGUE, ManualClockCore
from support.geometries import EPSG, GEO, INSIDE, OUTSIDE, PROJECTED, YARD, request, wkt

from triplewire.broker.errors import RequestError
from triplewire.broker.model import Query, Update

DATA = f"""
    :yard a :Area ; :shape {YARD} . :a a :Van ; :at {INSIDE} . :c a :Van ; :at {OUTSIDE} . :oak a :Tree .
    GRAPH :g {{ :a a :Van ; :at {INSIDE} . :oak a :Tree . :yard :shape {YARD} }}
"""
WITHIN = f"geof:sfWithin(?p, {YARD})"
DISTANCE = f"geof:distance(?p, {INSIDE}, uom:metre)"
VANS = "?v a :Van ; :at ?p"
PATTERNS = [
    f"{VANS} FILTER({WITHIN})",
    f"FILTER {WITHIN} ?v :at ?p . FILTER(true) ?v a :Van",
    f"{{ ?v :at ?p FILTER({WITHIN}) }} ?v a :Van",
    f"?v :at ?p BIND({DISTANCE} AS ?d) FILTER(?d < 100) ?v a :Van",
    f"?v :at $p BIND({DISTANCE} AS ?d) BIND($d * 2 AS ?e) FILTER($e < 100) ?v a :Van",
    f"?v :at ?p ; a ?class FILTER({WITHIN} && ?class = :Van)",
    f"?v :at ?p ; a ?class FILTER({WITHIN} || ?class = :Tree)",
    f"?v :at ?p ; a ?class BIND(IF(?class = :Van, {WITHIN}, false) AS ?in)",
    f"?v :at ?p FILTER(COALESCE({WITHIN}, false)) FILTER NOT EXISTS {{ ?v a :Tree }}",
    f"?v :at ?p FILTER({WITHIN}) MINUS {{ ?v a :Tree }}",
    f"{VANS} FILTER({WITHIN}) FILTER({DISTANCE} < 100)",
    f"{VANS} BIND(geof:centroid(?p) AS ?c) FILTER(geof:sfWithin(?c, {YARD}))",
    f"{VANS} FILTER(geof:sfWithin(geof:centroid(?p), {YARD}))",
    f"{{ {VANS} FILTER({WITHIN}) }} UNION {{ ?v a :Tree ; :at ?p }}",
    f"{VANS} OPTIONAL {{ ?area :shape ?s FILTER(geof:sfWithin(?p, ?s)) }} FILTER(!BOUND(?area))",
    f"?v a :Van OPTIONAL {{ ?v :at ?p FILTER({WITHIN}) }}",
    f"{VANS} FILTER NOT EXISTS {{ _:area :shape ?s FILTER(geof:sfWithin(?p, ?s)) }}",
    "?v a :Van FILTER EXISTS { ?v :at ?p FILTER NOT EXISTS { [] :shape ?s FILTER(geof:sfWithin(?p, ?s)) } }",
    f"?v a :Van BIND(EXISTS {{ ?v :at ?p FILTER({WITHIN}) }} AS ?in)",
    f"?v a :Van MINUS {{ ?v :at ?p FILTER({WITHIN}) }}",
    f"GRAPH ?g {{ ?v :at ?p FILTER({WITHIN}) }} ?v a :Van",
    f"GRAPH :g {{ ?v a :Van FILTER EXISTS {{ ?v :at ?p FILTER({WITHIN}) }} }}",
    f"?v a :Van, ?p {{ SELECT ?v (MIN({DISTANCE}) AS ?d) {{ ?v :at ?p }} GROUP BY ?v HAVING(COUNT(*) > 0) }}"
    "FILTER(?d < 9)",
    "?v a :Van { SELECT ?v (geof:isEmpty(SAMPLE(?p)) AS ?e) { ?v :at ?p } GROUP BY ?v }",
    f"?v a :Van {{ SELECT * {{ ?v :at ?p }} ORDER BY {DISTANCE} LIMIT 5 }}",
    f"{{ SELECT ?v {{ ?v :at ?p FILTER({WITHIN}) }} VALUES ?v {{ :a :b }} }}",
    f"{{ SELECT ?v ?p {{ ?v :at ?p }} }} ?v a :Van LATERAL {{ BIND({WITHIN} AS ?in) }}",
]


def create_core(*bad_resources):
    core = ManualClockCore()
    core.update(f"{GEO} INSERT DATA {{ {DATA} }}")
    for resource in bad_resources:
        triples = f":b a :Van . {resource} :at {PROJECTED}"
        core.update(f"{GEO} INSERT DATA {{ {triples} GRAPH :g {{ {triples} }} }}")
    return core


def run_query(core, pattern):
    return request(core, f"SELECT ?v {{ {pattern} }}")


def run_update(core, pattern, earlier=""):
    update = f"{PROLOGUE} {GEO} {earlier} INSERT {{ ?v :seen true }} WHERE {{ {pattern} }}"
    core.store.apply_update(Update(update))


@pytest.mark.parametrize("pattern", PATTERNS)
def test_excluded_resource_fails_no_request(pattern):
    core = create_core(":oak")
    assert run_query(core, pattern) == core.fresh(Query(f"{PROLOGUE} {GEO} SELECT ?v {{ {pattern} }}"))
    run_update(core, pattern)
    run_update(core, pattern, "INSERT DATA { :a :moved true } ;")
    assert request(core, "SELECT ?v { ?v :seen true }").keys() == run_query(core, pattern).keys()


@pytest.mark.parametrize("pattern", PATTERNS)
def test_included_resource_fails_each_request(pattern):
    core = create_core(":b")
    for run in (run_query, run_update, lambda *arguments: run_update(*arguments, "INSERT DATA { :a :moved true } ;")):
        with pytest.raises(RequestError, match="25832"):
            run(core, pattern)


@pytest.mark.parametrize(
    "condition",
    [
        f"FILTER(STR(geof:getSRID(?p)) != '{EPSG}25832') FILTER({WITHIN})",
        f"FILTER(COALESCE(IF(?v = :b, false, 1 / 0), {WITHIN}))",
        f"FILTER(?v != :b || geof:sfWithin({OUTSIDE}, {YARD})) FILTER({WITHIN})",
    ],
)
def test_condition_excludes_a_row(condition):
    assert len(run_query(create_core(":b"), f"{VANS} {condition}")) == 1


@pytest.mark.parametrize(("van_count", "tree_count"), [(200, 0), (200, 2000)])
def test_order_of_joins_does_not_matter(van_count, tree_count):
    core = ManualClockCore()
    vans = (f":van{index} a :Van ; :at {INSIDE if index % 9 else OUTSIDE} ." for index in range(van_count))
    trees = (f":tree{index} a :Tree ; :at {OUTSIDE} ." for index in range(tree_count))
    core.update(f"{GEO} INSERT DATA {{ {' '.join([*vans, *trees])} :oak a :Tree ; :at {PROJECTED} }}")
    assert len(run_query(core, PATTERNS[0])) == 177
    assert len(core.subscribe(f"{GEO} SELECT ?v {{ {PATTERNS[0]} }}").bag) == 177


def test_update_sees_the_geometries_of_its_earlier_operations():
    core = create_core()
    run_update(core, PATTERNS[2], f"INSERT DATA {{ :oak :at {PROJECTED} }} ;")
    with pytest.raises(RequestError, match="25832"):
        run_update(core, PATTERNS[2], "INSERT DATA { :oak a :Van } ;")


@pytest.mark.slow
def test_update_with_a_huge_block_of_values():
    core = create_core(":oak")
    rows = " ".join(f":van-with-a-long-name-{index}" for index in range(60_000))
    run_update(core, f"VALUES ?v {{ {rows} :a }} ?v :at ?p FILTER({WITHIN})")
    with pytest.raises(RequestError, match="25832"):
        run_update(core, f"VALUES ?v {{ {rows} :oak }} ?v :at ?p FILTER({WITHIN})")


@pytest.mark.parametrize("pattern", PATTERNS)
def test_subscription_goes_on_for_the_other_rows(pattern):
    core = create_core()
    subscription = core.subscribe(f"{GEO} SELECT ?v {{ {pattern} }}")
    for resource, position in ((":b", PROJECTED), (":c", INSIDE), (":a", wkt("POINT(10 95)")), (":b", INSIDE)):
        core.update(
            f"{GEO} DELETE WHERE {{ {resource} :at ?p }} ; INSERT DATA {{ {resource} a :Van ; :at {position} }}"
        )
        assert subscription.bag == core.fresh(subscription.query)
