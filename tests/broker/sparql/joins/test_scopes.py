"""An inner group does not see the outer row, whoever orders the joins, in a query, a subscription and an update."""

from contextlib import closing, nullcontext
from random import Random

import pytest
from pyoxigraph import Store
from support.equivalence import CheckedCore
from support.join_plans import invent, translate, withhold_figures
from support.stores import PROLOGUE, ask, embedded

from triplewire.broker.model import Query, Update
from triplewire.broker.sparql.expressions.evaluation import run_translated_query

# Each task needs a skill that somebody has, but only the owner of :t1 has that skill.
TASKS = """
    :t1 :owner :ann ; :needs :rdf ; :id 1 . :t2 :owner :bob ; :needs :rdf ; :id 2 .
    :ann :knows :rdf . :bob :knows :sql .
"""
DATA = f"{PROLOGUE} INSERT DATA {{ {TASKS} GRAPH :g {{ {TASKS} }} }}"
UNKNOWN = "?t :needs ?k FILTER NOT EXISTS { ?p :knows ?k }"
KNOWN = "?t :needs ?k BIND(EXISTS { ?p :knows ?k } AS ?x)"
FIRST = "SELECT ?t ?x { ?t :id ?x } ORDER BY ?x LIMIT 1"
BOB = "VALUES (?t ?p) { (:t2 :bob) }"
# A WHERE clause, and the values of ?x in its solutions by the standard.
CASES = {
    "EXISTS in a group": (f"{BOB} {{ {UNKNOWN} }}", []),
    "EXISTS in a UNION": (f"?t :owner ?p {{ {UNKNOWN} }} UNION {{ ?t :blocked true }}", []),
    "EXISTS in a GRAPH": (f"{BOB} GRAPH ?g {{ {UNKNOWN} }}", []),
    "EXISTS before the outer pattern": (f"{{ {UNKNOWN} }} {BOB}", []),
    "EXISTS in an earlier BIND": (f"{KNOWN} {BOB}", ["true"]),
    "EXISTS in an OPTIONAL": (f"{BOB} OPTIONAL {{ {KNOWN} }}", ["true"]),
    "EXISTS before a trailing VALUES": (f"SELECT * {{ {KNOWN} }} {BOB}", ["true"]),
    "BIND in two OPTIONALs": (
        f"{BOB} OPTIONAL {{ ?t :id ?i OPTIONAL {{ ?t :needs ?k BIND(BOUND(?p) AS ?x) }} }}",
        ["false"],
    ),
    "MINUS in two OPTIONALs": (
        f"{BOB} OPTIONAL {{ ?t :needs ?k OPTIONAL {{ ?t :id ?x ; :needs ?n MINUS {{ ?p :knows ?n }} }} }}",
        ["-"],
    ),
    "LIMIT in an OPTIONAL": (f"?t :needs ?k OPTIONAL {{ {FIRST} }} {BOB}", ["-"]),
    "LIMIT in two OPTIONALs": (f"{BOB} OPTIONAL {{ ?t :needs ?k OPTIONAL {{ {FIRST} }} }}", ["-"]),
    "query that is never planned": (f"{BOB} {{ {KNOWN} }} ?t !:id :rdf", ["true"]),
    "filter of an OPTIONAL, which sees the outer row": (
        "?t :owner ?p OPTIONAL { ?t :needs ?k ; :id ?x FILTER NOT EXISTS { ?p :knows ?k } }",
        ["-", "2"],
    ),
}


@pytest.fixture(params=[nullcontext, withhold_figures], ids=["with figures", "without figures"])
def _figures(request):
    with request.param():
        yield


@pytest.mark.usefixtures("_figures")
@pytest.mark.parametrize("name", CASES)
def test_query_subscription_and_update_have_the_rows_of_the_standard(name):
    where, values = CASES[name]
    query = f"SELECT ?x {{ {where} }}"
    core = CheckedCore()
    with closing(core.store) as store:
        core.take(Update(DATA))
        assert ask(store, query) == values

        assert core.take(Query(PROLOGUE + query))
        core.take(Update(f"{PROLOGUE} INSERT {{ GRAPH :out {{ [] a :Row ; :x ?x }} }} WHERE {{ {where} }}"))
        assert ask(store, "SELECT ?x { GRAPH :out { ?row a :Row OPTIONAL { ?row :x ?x } } }") == values
        core.take(Update(f"{PROLOGUE} DELETE DATA {{ :ann :knows :rdf . :t1 :id 1 }}"))


@pytest.mark.usefixtures("_figures")
def test_blank_node_is_created_once_for_each_solution_of_its_own_group():
    with closing(embedded()) as store:
        store.apply_update(Update(DATA))
        where = "VALUES (?t ?n) { (:t1 1) (:t1 2) } { ?t :needs ?k BIND(BNODE() AS ?x) }"
        assert ask(store, f"SELECT (COUNT(DISTINCT ?x) AS ?count) {{ {where} }}") == ["1"]


def test_bind_to_a_variable_of_the_tested_row_has_one_result_in_all_plans():
    store, rng = Store(), Random(1)
    store.update(DATA)
    query = f"{PROLOGUE} ASK {{ ?t :id 1 FILTER EXISTS {{ ?p :knows ?k BIND(:t2 AS ?t) ?t :id 2 ; :owner ?p }} }}"
    texts = [translate(query, find_figures) for find_figures in (None, *[invent(rng)] * 20)]
    assert {bool(run_translated_query(store, text)) for text in texts} == {False}


@pytest.mark.parametrize(
    "where",
    [
        "?t :id 1 OPTIONAL { ?t :needs ?k OPTIONAL { ?p :knows ?k } } ?t :owner ?o",
        f"?t :id 1 {{ ?t :owner ?p . {UNKNOWN} }} UNION {{ ?t :blocked true }}",
        "?t :id 1 OPTIONAL { ?t :needs ?k OPTIONAL { ?k :name ?x } } OPTIONAL { ?t :name ?x }",
        "GRAPH :g { ?t :id 1 BIND(UUID() AS ?x) }",
    ],
)
def test_oxigraph_may_look_up_groups_that_ignore_the_outer_row(where):
    assert "MINUS" not in translate(f"{PROLOGUE} SELECT * {{ {where} }}")
