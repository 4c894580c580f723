"""A rule's WHERE clause has the same results as in a query. Negation also works with a schema and in named graphs."""

from __future__ import annotations

from itertools import permutations
from random import Random

import pytest
from pyoxigraph import Quad
from support.automation import PREFIXES, READER_PROCESSES, AutomatedBroker, triggers
from support.examples import examples, slow_after
from support.stores import EX, PROLOGUE

from triplewire.broker.errors import ConfigError, Conflict, RequestTooLarge
from triplewire.broker.model import Query
from triplewire.broker.model.derived_graphs import INFERRED_GRAPH
from triplewire.broker.sparql.mistakes import Findings
from triplewire.broker.sparql.parser import parse_query

VALUES = [
    ":a",
    ":b",
    ":c",
    "1",
    "2.5",
    "2.5e0",
    '"7"^^xsd:int',
    "'x'",
    "'x'@en",
    "true",
    "'2020-01-01T00:00:00Z'^^xsd:dateTime",
]


def omit_ties(variable):
    """Return a filter for the values that equal others, among which MIN and MAX may choose any."""
    return f"FILTER(!sameTerm({variable}, true) && !sameTerm({variable}, 2.5))"


# Each binds ?x and, mostly, ?y.
WHERE_CLAUSES = [
    "?x :p ?y FILTER(?y > 1)",
    "?x :p ?y FILTER(!(?y > 1))",
    "?x :p ?y FILTER(?y)",
    "?x :p ?y, ?z FILTER(?y = ?z && !sameTerm(?y, ?z) || ?y IN (:a, 'x'))",
    "?x :p ?v BIND(?v * 2 + 0.5 AS ?y)",
    "?x :p ?v BIND(?v + 1 AS ?w) BIND(COALESCE(?w, 'none') AS ?y)",
    "?x :p ?v BIND(?v + 1 AS ?w) BIND(BOUND(?w) AS ?y)",
    "?x :p ?v BIND(?v + 0 AS ?y) ?x :q ?y",  # a BIND that fails leaves the variable to the pattern
    "?s :p ?y BIND(IRI(CONCAT(STR(?s), '/', ENCODE_FOR_URI(STR(?y)))) AS ?x)",
    "?x :p ?v BIND(IRI('relative') AS ?y)",
    "?x :p ?v BIND(REPLACE(STR(?v), '^(.)', '$1$1') AS ?y) FILTER REGEX(?y, 'X|h', 'i')",
    "?x :p ?v BIND(STRDT('007', xsd:int) AS ?y)",
    "?x :p ?v BIND(?v + 'P1D'^^xsd:duration AS ?y)",
    "?x :p ?v BIND(IF(EXISTS { ?x :q ?v }, 'both', ?v) AS ?y)",
    "?x :p ?y FILTER(EXISTS { ?x :q ?y } = NOT EXISTS { ?y :p [] })",
    "?x :p ?y FILTER NOT EXISTS { ?x :p ?other FILTER(?other > ?y) }",
    "?x :p ?y FILTER NOT EXISTS { ?s :q ?other FILTER(?other = ?y) }",
    "?x :p ?y FILTER NOT EXISTS { ?x :q ?z FILTER NOT EXISTS { ?z :p ?y } }",
    "?x :p ?y FILTER EXISTS { { ?x :q ?y } UNION { ?y :q ?x } }",
    "?x :p ?y FILTER EXISTS { ?s :q ?o MINUS { ?x :p ?o } }",
    "?x :p ?y FILTER EXISTS { ?x :p ?o MINUS { ?x :q ?z } }",
    "?x :p ?y FILTER NOT EXISTS { ?x :p ?o MINUS { ?x :q ?z } }",
    "?x :p ?y FILTER EXISTS { { ?x :q 1 } UNION { ?s :p ?o } MINUS { ?x :q ?z } }",
    "?x :p ?y FILTER EXISTS { ?x :p ?o MINUS { { ?x :q 1 } UNION { :a :q :b } } }",
    "?x :p ?y MINUS { ?s :q ?o }",
    "?x :p ?y MINUS { { ?x :q 1 } UNION { ?s :q ?o } }",
    "?x :p ?y MINUS { ?x :q ?z } ?z :p ?w",
    "?x :p ?y MINUS { ?x :q ?z FILTER NOT EXISTS { ?z :p ?y2 } }",
    "{ ?x :p ?y } UNION { ?x :q ?z }",
    "{ ?x :p ?y } UNION { ?x :q ?z } FILTER(!BOUND(?z)) MINUS { ?y :q ?z }",
    "{ ?x :p ?y } UNION { ?x :q [] } ?y :q ?w",
    "VALUES (?x ?y) { (:a UNDEF) (UNDEF 1) (:b :c) } ?x :p ?y",
    "VALUES ?p { :p :q } ?x ?p ?y",
    "VALUES (?x ?y) { (:a 01) (:nowhere 'z') (1 :a) }",
    "?x :p ?y } VALUES ?x { :a :b",
    "?x :p/^:q ?y",
    "?x (:p|:q)+ ?y",
    ":a :p* ?y . ?x :q ?y",
    ":nowhere :p* ?x BIND(1 AS ?y)",
    "VALUES ?x { :a :nowhere } ?x :p? ?y FILTER(?x != ?y)",
    "?x :p+ ?x ; :q ?y",
    "?x :q [] ; (:p*/:q?)+ ?y",
    "?y ^(:p/:q*)+ ?x",
    "?x :q ?y FILTER NOT EXISTS { :a :p+ ?x }",
    "?x :q ?y FILTER NOT EXISTS { ?x :p+ ?y }",
    "?x :q ?y MINUS { ?x :p* ?y }",
    "?x :p ?v . ?v :q+ ?w . ?w :p* ?y FILTER(isIRI(?y))",
    "?x :p ?v OPTIONAL { ?v :q ?y }",
    "?x :p ?v OPTIONAL { ?x :q ?w FILTER(?w != ?v) } BIND(COALESCE(?w, 'none') AS ?y)",
    "?x :p ?v OPTIONAL { ?v :q ?y } OPTIONAL { ?x :q ?y }",
    "?x :p ?v OPTIONAL { ?v :q+ ?w OPTIONAL { ?w :p ?y } } ?x :q ?y",
    "?x :p ?y FILTER NOT EXISTS { ?x :q ?v OPTIONAL { ?v :p ?w } FILTER(!BOUND(?w)) }",
    *(
        f"SELECT ?x ({aggregate} AS ?y) "
        f"{{ ?x :p ?v OPTIONAL {{ ?v :q ?w {omit_ties('?w')} }} {omit_ties('?v')} }} GROUP BY ?x"
        for function in ("COUNT", "SUM", "AVG", "MIN", "MAX")
        for aggregate in (f"{function}(?v)", f"{function}(DISTINCT ?w)", f"{function}(?v * 2)")
    ),
    *(
        f"SELECT ?x (COUNT(*) * 100 + COUNT(DISTINCT *) AS ?y) {{ {members} }} GROUP BY ?x"
        for members in (
            "?x :p/:q ?v",
            "?x :p|:q|:p ?v",
            "?x (:p|:q)* ?v ; :q []",
            "?x (:p/:q)? ?v ; :p ?w",
            "{ ?x :p ?v } UNION { ?x :q ?v } UNION { ?x :q ?w }",
            "?x :p ?v FILTER EXISTS { ?x :q ?w }",
            "?x :p ?v MINUS { ?x :q ?v } VALUES ?n { 1 1 2 }",
            "SELECT ?x { ?x :p ?v }",
            "SELECT DISTINCT ?x { ?x :p|:q ?v }",
            "SELECT ?x { ?x :p ?v ; :q ?w } GROUP BY ?x ?w",
        )
    ),
    "SELECT ?x (SUM(?v) AS ?y) { ?x :p ?v FILTER isNumeric(?v) } GROUP BY ?x HAVING(COUNT(*) > 1 || AVG(?v) < 2)",
    "SELECT ?x ?y { ?x :p ?v OPTIONAL { ?v :q ?y } } GROUP BY ?y ?x HAVING(COUNT(?v) = 1)",
    "SELECT ?x (COUNT(*) AS ?y) { ?x :p ?v } GROUP BY ?x isIRI(?v)",
    "SELECT ?x (COUNT(*) AS ?y) { ?s :p ?v } GROUP BY (IRI(STR(?v)) AS ?x)",
    "SELECT ?x (SUM(IF(EXISTS { ?x :q ?v }, 10, 1)) AS ?y) { ?x :p ?v } GROUP BY ?x",
    "?x :p ?y { SELECT ?x (MAX(?v) AS ?y) { ?x :p ?v FILTER isIRI(?v) } GROUP BY ?x }",
    "{ SELECT ?x (SUM(?v) AS ?y) { ?x :p ?v } GROUP BY ?x } ?x :q ?y",
    "?x :q [] OPTIONAL { SELECT ?x (COUNT(*) AS ?n) { [] :p ?x } GROUP BY ?x } BIND(COALESCE(?n, 0) AS ?y)",
    "?x :q ?y FILTER NOT EXISTS { SELECT ?x { ?x :p ?v } GROUP BY ?x HAVING(COUNT(*) > 1) }",
    "SELECT (:a AS ?x) (COUNT(*) + SUM(?v) + AVG(?v) + COALESCE(MIN(?v), 7) AS ?y) { :a :p ?v FILTER(?v IN (1, 7)) }",
    "?x !(:p|:result|^:p|^:result) ?y",
]


def start(tmp_path, rules, *, schema=False, graphs=(), **sections):
    path = tmp_path / "site.rq"
    path.write_text(rules)
    inference = {"rules": [str(path), *["rdfs-plus"] * schema], "graphs": list(graphs)} | sections.pop("inference", {})
    return AutomatedBroker(inference=inference, **sections)


@pytest.mark.parametrize("seed", slow_after(1, range(examples(10))))
@pytest.mark.hypothesis
def test_rules_infer_what_their_queries_construct(seed, tmp_path):
    rng = Random(seed)
    queries = [
        f"CONSTRUCT {{ ?x :result{number} ?y }} WHERE {{ {where} }}" for number, where in enumerate(WHERE_CLAUSES)
    ]
    # A variable predicate would match the results of the other rules.
    groups = [queries[:-1], [queries[-1].replace(f"result{len(queries) - 1}", "result")]]
    for group in groups:
        with start(tmp_path, "\n".join(group)) as broker, AutomatedBroker() as plain:
            for _ in range(12):
                triples = [
                    f"{rng.choice(VALUES[:3])} {rng.choice([':p', ':q'])} {rng.choice(VALUES[:3] * 3 + VALUES)} ."
                    for _ in range(4)
                ]
                old = [f"{quad.triple} ." for quad in sorted(plain.quads, key=str) if rng.random() < 0.15]
                for each in (broker, plain):
                    each.update(f"DELETE DATA {{ {' '.join(old)} }} ; INSERT DATA {{ {' '.join(triples)} }}")
                with plain.store.store_lock:
                    rows = [row for query in group for row in plain.store.evaluate(Query(PROLOGUE + query)).rows]
                inferred = {quad for quad in broker.quads if quad.graph_name == INFERRED_GRAPH}
                assert inferred == {Quad(*row, INFERRED_GRAPH) for row in rows}


@pytest.mark.parametrize(("keyword", "fine"), [("NOT EXISTS", ["fan"]), ("EXISTS", ["pump"])])
def test_minus_inside_exists_compares_an_outer_variable_that_both_sides_have(tmp_path, keyword, fine):
    where = f"?d :in ?room FILTER {keyword} {{ ?d :fault ?f MINUS {{ ?d :repaired ?when }} }}"
    with start(tmp_path, f"CONSTRUCT {{ ?d a :Fine }} WHERE {{ {where} }}") as broker:
        broker.update("INSERT DATA { :fan :in :hall ; :fault 1 ; :repaired 2026 . :pump :in :hall ; :fault 2 }")
        assert broker.select("SELECT ?d { ?d a :Fine }") == fine


def draw_group(rng, depth):
    """Draw triple patterns, and then some MINUS, EXISTS, UNION and conditions, over a few shared variables."""

    def draw_node():
        return rng.choice(["?x", "?y", "?z", "?x", "?y", "?w", ":a"])

    parts = [f"{draw_node()} {rng.choice([':p', ':q'])} {draw_node()} ."]
    if depth and rng.random() < 0.25:
        parts = [f"{{ {parts[0]} }} UNION {draw_group(rng, depth - 1)}"]
    for _ in range(rng.randint(1, 2) if depth else 0):
        keyword = rng.choice(["MINUS", "MINUS", "MINUS", "FILTER EXISTS", "FILTER NOT EXISTS"])
        parts.append(f"{keyword} {draw_group(rng, rng.randrange(depth))}")
    if rng.random() < 0.15:
        parts.append(rng.choice(["FILTER(BOUND(?y))", "FILTER(?x != :a)"]))
    return f"{{ {' '.join(parts)} }}"


def has_mistake(where):
    query = parse_query(f"{PROLOGUE} ASK {{ {where} }}").syntax_tree
    return not Findings([query]).is_empty


@pytest.mark.parametrize("seed", slow_after(1, range(examples(20))))
@pytest.mark.hypothesis
def test_rules_with_nested_negations_infer_what_their_queries_construct(seed, tmp_path):
    rng = Random(seed)
    keywords = ["FILTER EXISTS", "FILTER NOT EXISTS", "MINUS"]
    clauses = [f"?x :p ?y {rng.choice(keywords)} {draw_group(rng, 2)}" for _ in range(20)]
    clauses = [where for where in clauses if not has_mistake(where)]
    rules = [f"CONSTRUCT {{ ?x :result{number} ?y }} WHERE {{ {where} }}" for number, where in enumerate(clauses)]
    triples = [f"{s} {p} {o}" for s in VALUES[:3] for p in (":p", ":q") for o in VALUES[:3]]
    with start(tmp_path, "\n".join(rules)) as broker:
        for _ in range(4):
            old, new = " . ".join(rng.sample(triples, 8)), " . ".join(rng.sample(triples, 5))
            broker.update(f"DELETE DATA {{ {old} }} ; INSERT DATA {{ {new} }}")
            for number, where in enumerate(clauses):
                with broker.store.store_lock:
                    expected = broker.fresh(Query(f"{PROLOGUE} SELECT DISTINCT ?x ?y {{ {where} }}"))
                    assert broker.fresh(Query(f"{PROLOGUE} SELECT * {{ ?x :result{number} ?y }}")) == expected, where


DARK_AND_FINE = [
    "CONSTRUCT { ?x a :Dark } WHERE { ?x a :Customer FILTER NOT EXISTS { ?x :fedBy [] } }",
    "CONSTRUCT { ?x a :Fine } WHERE { ?x a :Customer MINUS { ?x a :Problem } }",
]
TYPES = "SELECT ?x ?c { ?x a ?c FILTER(?c != :Customer && ?c != :Home) }"


@pytest.mark.parametrize("rules", [DARK_AND_FINE, DARK_AND_FINE[::-1]])
def test_negation_sees_what_the_schema_makes_of_another_negation_in_any_order(tmp_path, rules):
    parts = [
        ":Dark rdfs:subClassOf :Problem . :Home rdfs:subClassOf :Customer",
        ":a a :Home . :b a :Home",
        ":b :fedBy :s",
    ]
    with start(tmp_path, "\n".join(rules), schema=True) as broker:
        for order in permutations(parts):
            broker.update("CLEAR DEFAULT")
            for part in order:
                broker.update(f"INSERT DATA {{ {part} }}")
            assert broker.select(TYPES) == ["a Dark", "a Problem", "b Fine"]


@pytest.mark.parametrize(
    "schema", [":Fine rdfs:subClassOf :Problem", ":Dark rdfs:subClassOf :Problem . :is owl:inverseOf :fedBy"]
)
@pytest.mark.parametrize("graph", ["{ %s }", "{ GRAPH :g { %s } }"])
def test_schema_that_closes_a_cycle_through_a_negation_is_refused_even_without_instances(tmp_path, schema, graph):
    rules = "\n".join([*DARK_AND_FINE, "CONSTRUCT { ?x :is ?x } WHERE { ?x a :Fine }"])
    with start(tmp_path, rules, schema=True, graphs=[f"{EX}g"]) as broker:
        with pytest.raises(Conflict, match=r"site\.rq, line 2.*rdfs-plus, line"):
            broker.update(f"INSERT DATA {graph % schema}")
        assert not broker.quads


def test_rules_that_have_no_meaning_with_the_stored_schema_stop_the_start(tmp_path):
    store = {"data": str(tmp_path / "data")}
    with AutomatedBroker(store=store) as broker:
        broker.update("INSERT DATA { :Fine rdfs:subClassOf :Problem }")
    with pytest.raises(ConfigError, match=r"inference\.rules.*site\.rq, line 2"):
        start(tmp_path, "\n".join(DARK_AND_FINE), schema=True, store=store)


def test_negated_path_allows_a_schema_that_derives_its_outer_pattern(tmp_path):
    rule = "CONSTRUCT { ?x a :Safe } WHERE { ?x a :Task FILTER NOT EXISTS { ?x :needs+ ?x } }"
    with start(tmp_path, rule, schema=True) as broker:
        broker.update("INSERT DATA { :Safe rdfs:subClassOf :Task . :a a :Task ; :needs :b . :b a :Task ; :needs :b }")
        assert broker.select("SELECT ?x { ?x a :Safe }") == ["a"]


@pytest.mark.parametrize("path", [":conflicts+", ":conflicts*"])
def test_negated_path_allows_a_recursion_through_its_outer_pattern(tmp_path, path):
    rules = f"""CONSTRUCT {{ ?b :ok true }} WHERE {{ ?a a :Reached ; :next ?b FILTER NOT EXISTS {{ ?a {path} ?b }} }}
        CONSTRUCT {{ ?b a :Reached }} WHERE {{ ?b :ok true }}"""
    with start(tmp_path, rules) as broker:
        broker.update("INSERT DATA { :a a :Reached ; :next :b . :b :next :c ; :conflicts [ :conflicts :c ] }")
        assert broker.select("SELECT ?x { ?x :ok true }") == ["b"]


def test_negation_is_possible_beside_own_rules_that_read_a_schema(tmp_path):
    rules = f"""{DARK_AND_FINE[0]}
        CONSTRUCT {{ ?alias ?p ?o }} WHERE {{ ?name owl:sameAs ?alias ; ?p ?o }}
        CONSTRUCT {{ ?s ?p ?alias }} WHERE {{ ?name owl:sameAs ?alias . ?s ?p ?name }}
        CONSTRUCT {{ ?x ?p ?o }} WHERE {{ ?x a ?class . ?class :gives [ :property ?p ; :value ?o ] }}"""
    with start(tmp_path, rules, schema=True) as broker:
        broker.update(
            "INSERT DATA { :a a :Customer ; owl:sameAs :b . :Dark :gives [ :property :color ; :value :red ] }"
        )
        assert broker.select("SELECT ?x { ?x :color :red }") == ["a", "b"]
        with pytest.raises(Conflict):
            broker.update("INSERT DATA { :Dark :gives [ :property :fedBy ; :value :battery ] }")


@pytest.mark.parametrize(
    ("rule", "harmless", "closing"),
    [
        (
            "CONSTRUCT { ?a owl:sameAs ?b } WHERE { ?p a owl:InverseFunctionalProperty . ?a ?p ?v . ?b ?p ?v } "
            "CONSTRUCT { ?alias ?p ?o } WHERE { ?name owl:sameAs ?alias ; ?p ?o }",
            ":serial a owl:InverseFunctionalProperty . :a :serial 1 . :b :serial 1",
            "rdf:type a owl:InverseFunctionalProperty",
        ),
        (
            "CONSTRUCT { ?x :fedBy ?c } WHERE { ?c :feeds ?l . ?l rdf:first ?m . ?x a ?m }",
            ":c :feeds (:Home) . :d :lists (:Dark)",
            ":c :feeds (:Dark)",
        ),
        (
            "CONSTRUCT { ?x a ?c } WHERE { ?x :kind ?c MINUS { ?x a :Retired } }",
            ":a :kind :Home",
            ":b :kind :Retired",
        ),
    ],
    ids=["same as", "lists", "class from the data"],
)
def test_cycle_that_only_a_schema_could_close_is_refused_when_it_does(tmp_path, rule, harmless, closing):
    with start(tmp_path, f"{DARK_AND_FINE[0]} {rule}", schema=True) as broker:
        broker.update(f"INSERT DATA {{ {harmless} . :a a :Customer }}")
        assert "a" in broker.select("SELECT * { ?x a :Dark }")
        with pytest.raises(Conflict):
            broker.update(f"INSERT DATA {{ {closing} }}")


def test_negation_in_a_named_graph_sees_that_graph_and_the_default_graph(tmp_path):
    with start(tmp_path, DARK_AND_FINE[0], graphs=[f"{EX}g*"]) as broker:
        broker.update(
            "INSERT DATA { :b :fedBy :s GRAPH :g1 { :a a :Customer . :b a :Customer } GRAPH :g2 { :a :fedBy :s } }"
        )
        dark = "SELECT ?x { GRAPH :g1 { ?x a :Dark } }"
        assert broker.select(dark) == ["a"]
        broker.update("DELETE DATA { :b :fedBy :s } ; INSERT DATA { :a :fedBy :s }")
        assert broker.select(dark) == ["b"]


@pytest.mark.parametrize("update", ["CLEAR DEFAULT", "DROP ALL", "DELETE WHERE { ?s ?p ?o }"])
def test_what_follows_from_nothing_outlasts_clearing_the_graph(tmp_path, update):
    rules = """CONSTRUCT { :site :is :empty } WHERE { FILTER NOT EXISTS { ?x a :Customer } }
        CONSTRUCT { :site :has ?n } WHERE { VALUES ?n { 1 } }"""
    with start(tmp_path, rules) as broker:
        initial = broker.quads
        assert broker.select("SELECT ?o { :site ?p ?o }") == ["1", "empty"]
        broker.update("INSERT DATA { :a a :Customer }")
        assert broker.select("SELECT ?o { :site ?p ?o }") == ["1"]
        broker.update(update)
        assert broker.quads == initial
        assert broker.store.derivers.reasoner.health()["triples"] == 2


@pytest.mark.parametrize(
    ("rule", "value"),
    [
        ("CONSTRUCT { ?x :p ?next } WHERE { ?x :p ?n BIND(?n + 1 AS ?next) }", "1"),
        ("CONSTRUCT { ?x :p ?next } WHERE { ?x :p ?text BIND(CONCAT(?text, ?text) AS ?next) }", "'a'"),
        ("CONSTRUCT { ?x :q :z } WHERE { ?x :p+ ?y FILTER(?y = :z) }", "[ :p " * 25 + ":a" + " ]" * 25),
    ],
)
def test_rule_that_keeps_making_values_or_pairs_ends_at_the_limit_with_nothing_changed(tmp_path, rule, value):
    with start(tmp_path, rule, inference={"max_triples": 200}) as broker:
        with pytest.raises(RequestTooLarge, match=r"inference\.max_triples.*site\.rq, line 1"):
            broker.update(f"INSERT DATA {{ :a :p {value} }}")
        assert not broker.quads


def test_value_that_grows_along_a_chain_survives_turning_a_link_around(tmp_path):
    """While the old and the new link both exist, the depths would grow without end."""
    rules = """CONSTRUCT { ?x :depth 0 } WHERE { ?x a :Root }
        CONSTRUCT { ?y :depth ?next } WHERE { ?x :depth ?n ; :child ?y BIND(?n + 1 AS ?next) }"""
    with start(tmp_path, rules, inference={"max_triples": 20}, scheduler=READER_PROCESSES) as broker:
        broker.update("INSERT DATA { :r a :Root ; :child :a . :a :child :b . :b :child :c }")
        broker.update("DELETE DATA { :r :child :a . :a :child :b } ; INSERT DATA { :r :child :b . :c :child :a }")
        assert broker.select("SELECT ?x ?n { ?x :depth ?n }") == ["a 3", "b 1", "c 2", "r 0"]


def test_runs_of_a_trigger_are_not_combined_if_a_negation_links_them(tmp_path):
    """After either run alone, the other solution has ended. After both, it would hold again."""
    rule = """CONSTRUCT { :site :is :balanced } WHERE {
        FILTER(EXISTS { :a :state :on } = EXISTS { :b :state :on }) }"""
    update = "INSERT { ?x :state :on } WHERE { ?x a :Pump . :site :is :balanced }"
    with start(tmp_path, rule, triggers=triggers(start=update)) as broker:
        broker.update("INSERT DATA { :a a :Pump . :b a :Pump }")
        broker.advance()
        assert len(list(broker.store.dataset.store.query("SELECT * { ?x :state :on }", prefixes=PREFIXES))) == 1
