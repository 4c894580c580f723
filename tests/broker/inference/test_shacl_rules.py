"""SHACL rules of the kinds that Brick and 223P have, beside shifty, the engine that their communities use."""

from __future__ import annotations

import gzip
from random import Random

import pytest
import shifty
from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad, RdfFormat, parse
from support.automation import PREFIXES, AutomatedBroker
from support.stores import EX

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.errors import ConfigError, Conflict
from triplewire.broker.inference.rules import load_rules

HEADER = "".join(f"PREFIX {name}: <{iri}>\n" for name, iri in {**PREFIXES, "sh": "http://www.w3.org/ns/shacl#"}.items())
HEADER += f""":site sh:declare [ sh:prefix "ex" ; sh:namespace "{EX}"^^xsd:anyURI ],
    [ sh:prefix "rdfs" ; sh:namespace "{PREFIXES["rdfs"]}"^^xsd:anyURI ] .\n"""


def sparql_rule(template, where, more=""):
    query = f"CONSTRUCT {{ {template} }} WHERE {{ {where} }}"
    return f'sh:rule [ a sh:SPARQLRule ; sh:prefixes :site ; sh:construct """{query}""" {more} ]'


def triple_rule(predicate, object_, more="", subject="sh:this"):
    return f"sh:rule [ a sh:TripleRule ; sh:subject {subject} ; sh:predicate {predicate} ; sh:object {object_} {more} ]"


def shape(name, targets, *rules):
    return f"{name} a sh:NodeShape ; {' ; '.join([targets, *rules])} .\n"


SCHEMA = """:Fan rdfs:subClassOf :Device . :Pump rdfs:subClassOf :Device . :Device rdfs:subClassOf :Thing .
    :Room rdfs:subClassOf :Thing . :Blower :replacedBy :Fan . :feeds :inverse :fedBy . :near a :Symmetric ."""
ONTOLOGY = "".join(
    [
        shape(":Fan", "a rdfs:Class", triple_rule(":tag", ":air"), triple_rule(":tag", '"fan"@en')),
        shape(":Device", "a rdfs:Class", triple_rule(":tag", ":device"), triple_rule("rdf:type", ":Asset")),
        shape(":Nodes", "sh:targetNode :a, :b", triple_rule(":tag", ":named"), triple_rule(":rank", "1")),
        shape(":Ends", "sh:targetSubjectsOf :feeds ; sh:targetObjectsOf :in", triple_rule(":tag", ":end")),
        shape(
            ":Things",
            "sh:targetClass :Thing",
            triple_rule(":tag", ":off", "; sh:deactivated true"),
            triple_rule(":reaches", "[ sh:path ( :feeds [ sh:zeroOrMorePath :in ] ) ]"),
            triple_rule(":holds", "sh:this", subject="[ sh:path :in ]"),
            sparql_rule("?o ?q $this", "$this ?p ?o . ?p ex:inverse ?q"),
            sparql_rule("?o ?p $this", "$this ?p ?o . ?p a ex:Symmetric"),
            sparql_rule("$this ex:kind ?c", "$this a/rdfs:subClassOf* ?c FILTER(?c != ex:Thing)"),
            sparql_rule("$this ex:label ?l", 'BIND(STRAFTER(STR($this), "org/") AS ?l)'),
            sparql_rule("?y ex:tag ex:watched", "?x ex:watches ?y"),
            sparql_rule(
                "$this ex:beside ?y", "$this ex:in/^ex:in ?y FILTER($this != ?y) FILTER NOT EXISTS { $this ex:in* ?y }"
            ),
            sparql_rule(
                "$this ex:only ?y",
                "{ SELECT $this (COUNT(DISTINCT ?z) AS ?n) { $this ex:watches ?z } GROUP BY $this } "
                "FILTER(?n = 1) $this ex:watches ?y",
            ),
            sparql_rule("$this ex:unit ex:watt", "$this ex:power ?p FILTER NOT EXISTS { $this ex:unit ?any }"),
        ),
        shape(
            ":Deprecated",
            "sh:targetSubjectsOf :replacedBy",
            sparql_rule("?x a ?new", "?x a $this . $this ex:replacedBy ?new FILTER NOT EXISTS { ?x a ?new }"),
        ),
        shape(
            ":Strong",
            f'sh:target [ a sh:SPARQLTarget ; sh:select "SELECT ?this {{ ?this <{EX}power> ?p FILTER(?p > 1) }}" ]',
            triple_rule(":tag", ":strong"),
        ),
        shape(":Supplies", "sh:targetClass :Device", triple_rule("rdf:type", ":Supply", "; sh:condition :FeedsRoom")),
        ":FeedsRoom a sh:NodeShape ; sh:property [ sh:path [ sh:inversePath :fedBy ] ; sh:qualifiedMinCount 1 ;",
        "  sh:qualifiedValueShape [ sh:class :Room ] ] .",
    ]
)
CONDITIONS = [
    "sh:class :Device",
    "sh:not [ sh:class :Device ]",
    "sh:in ( :a :c ) ; sh:nodeKind sh:IRI",
    "sh:hasValue :b",
    'sh:pattern "[A-B]$" ; sh:flags "i"',
    "sh:or ( [ sh:class :Room ] [ sh:property [ sh:path :power ; sh:minCount 1 ] ] )",
    "sh:xone ( [ sh:class :Fan ] [ sh:class :Pump ] [ sh:class :Room ] )",
    "sh:and ( [ sh:class :Thing ] [ sh:node [ sh:not [ sh:hasValue :a ] ] ] )",
    *(
        f"sh:property [ sh:path {constraints} ]"
        for constraints in [
            *(f":feeds|:in ; sh:{bound}Count {count}" for bound in ("min", "max") for count in (0, 1, 2, 3)),
            ":in ; sh:class :Room ; sh:minCount 1",
            ":in ; sh:hasValue :a",
            "[ sh:oneOrMorePath :in ] ; sh:node [ sh:property [ sh:path :feeds ; sh:maxCount 1 ] ]",
            ":feeds|:in ; sh:qualifiedValueShape [ sh:class :Device ] ; sh:qualifiedMinCount 2",
            ":feeds|:in ; sh:qualifiedValueShape [ sh:class :Thing ] ; sh:qualifiedMaxCount 2",
            ":power ; sh:datatype xsd:integer",
            ":power ; sh:minInclusive 2 ; sh:maxExclusive 3",
            ':power ; sh:languageIn ( "en" ) ; sh:minLength 2',
            ":power ; sh:uniqueLang true",
            ":power ; sh:lessThan :limit",
            ":feeds ; sh:equals :in",
            ":feeds ; sh:disjoint :in",
        ]
    ),
]
CONDITIONAL_RULES = "".join(
    shape(f":S{n}", "sh:targetNode :a, :b, :c, :d", triple_rule(":passes", n, f"; sh:condition [ {condition} ]"))
    for n, condition in enumerate(
        each.replace(":feeds|:in", "[ sh:alternativePath ( :feeds :in ) ]") for each in CONDITIONS
    )
)


def write(tmp_path, rules, name="rules.ttl"):
    (tmp_path / name).write_text(HEADER + rules)
    return str(tmp_path / name)


def start(tmp_path, rules, *other_sources):
    return AutomatedBroker(inference={"rules": [write(tmp_path, rules), *other_sources]})


def draw_triple(rng):
    x, y = (f":{name}" for name in rng.choices("abcd", k=2))
    value = rng.choice(["1", "2", "3", "2.5", '"on"@en', '"off"@en'])
    return rng.choice(
        [
            *[f"{x} a :{rng.choice(['Fan', 'Pump', 'Room', 'Blower'])}"] * 3,
            *[f"{x} :{rng.choice(['feeds', 'in'])} {y}"] * 5,
            f"{x} :{rng.choice(['near', 'watches', 'unit'])} {y}",
            *[f"{x} :{rng.choice(['power', 'power', 'limit'])} {value}"] * 2,
            rng.choice([":Room rdfs:subClassOf :Device", ":Blower rdfs:subClassOf :Pump", ":in :inverse :has"]),
        ]
    )


def spell(quads):
    """Return triples in which all blank nodes look alike."""
    return {tuple("[]" if isinstance(term, BlankNode) else str(term) for term in quad.triple) for quad in quads}


@pytest.mark.parametrize("rules", [ONTOLOGY, CONDITIONAL_RULES], ids=["ontology", "conditions"])
@pytest.mark.parametrize("seed", range(8))
@pytest.mark.slow
def test_inferred_triples_equal_those_of_shifty(tmp_path, rules, seed):
    rng, triples = Random(seed), set()
    with start(tmp_path, rules) as broker:
        broker.update(f"INSERT DATA {{ {SCHEMA} }}")
        for step in range(15):
            deleted = rng.sample(sorted(triples), min(len(triples), rng.randint(0, 3)))
            inserted = [draw_triple(rng) for _ in range(rng.randint(0, 3) if step else 16)]
            broker.update(f"DELETE DATA {{ {' . '.join(deleted)} }} ; INSERT DATA {{ {' . '.join(inserted)} }}")
            triples = triples.difference(deleted).union(inserted)
            data = HEADER.partition(":site")[0] + SCHEMA + "".join(f" {triple} ." for triple in triples)
            result = shifty.infer(data.encode(), (HEADER + rules).encode())
            expected = spell(parse(result.graph_ntriples, RdfFormat.N_TRIPLES))
            assert spell(quad for quad in broker.quads if quad.graph_name == DefaultGraph()) == expected


def prove(broker, *names):
    return broker.store.derivers.prove(Quad(*(NamedNode(EX + name) for name in names)), lambda: None).steps[0]


def test_proof_names_the_shape_and_shows_its_target(tmp_path):
    rules = ONTOLOGY + shape("<http://other.example/a/b!>", "sh:targetClass :Fan", triple_rule(":tag", ":other"))
    with start(tmp_path, rules) as broker:
        broker.update(f"INSERT DATA {{ {SCHEMA} :x a :Fan ; :feeds :y }}")
        assert prove(broker, "x", "tag", "air").rule == "rules.ttl, :Fan"
        assert prove(broker, "x", "tag", "other").rule == "rules.ttl, <http://other.example/a/b!>"
        assert prove(broker, "y", "fedBy", "x").rule == "rules.ttl, :Things"
        step = prove(broker, "x", "tag", "device")
        assert step.rule == "rules.ttl, :Device"
        assert [premise[2].value for premise in step.premises] == [f"{EX}Fan", f"{EX}Device"]


def test_constant_rules_share_their_clauses(tmp_path):
    def count_clauses(count):
        rules = "".join(shape(f":C{n}", "a rdfs:Class", triple_rule(":tag", f":t{n}")) for n in range(count))
        return len(load_rules([write(tmp_path, rules)], SparqlConfig(), LimitsConfig()).clauses)

    assert count_clauses(200) == count_clauses(1)


UNFED = sparql_rule("$this a ex:Unfed", "FILTER NOT EXISTS { $this ex:fedBy [] }")
FEEDING = shape(":Rooms", "sh:targetClass :Room", UNFED) + shape(
    ":Fans", "sh:targetClass :Fan", sparql_rule("?room ex:fedBy $this", "$this ex:feeds ?room")
)


def test_negation_sees_inferred_triples_and_data_cannot_put_it_on_a_cycle(tmp_path):
    with start(tmp_path, FEEDING) as broker:
        broker.update("INSERT DATA { :fan a :Fan ; :feeds :hall . :hall a :Room . :attic a :Room }")
        assert broker.select("SELECT * { ?x a :Unfed }") == ["attic"]
        with pytest.raises(Conflict):
            broker.update("INSERT DATA { :Unfed rdfs:subClassOf :Fan }")


def test_negation_on_a_cycle_of_the_files_reads_asserted_triples(tmp_path):
    with start(tmp_path, FEEDING + ":Unfed rdfs:subClassOf :Fan .") as broker:
        broker.update("""INSERT DATA { :Unfed rdfs:subClassOf :Fan .
            :hall a :Room ; :feeds :hall . :attic a :Room ; :fedBy :fan }""")
        assert broker.select("SELECT * { ?x a :Unfed }") == ["hall"]


def test_default_with_a_new_node_and_deactivated_shape(tmp_path):
    """shifty runs no rule with a new blank node, and ignores `sh:deactivated` on a shape."""
    default = sparql_rule("$this ex:mode [ ex:value 1 ]", "FILTER NOT EXISTS { $this ex:mode ?any }")
    rules = shape(":On", "sh:targetClass :Pump", default)
    rules += shape(":Off", "sh:targetClass :Pump ; sh:deactivated true", triple_rule(":value", 3))
    with start(tmp_path, rules) as broker:
        broker.update("INSERT DATA { :a a :Pump . :b a :Pump ; :mode [ :value 2 ] }")
        assert broker.select("SELECT ?x ?n { ?x a :Pump ; :mode?/:value ?n }") == ["a 1", "b 2"]


def test_focus_node_is_bound_in_a_sub_select(tmp_path):
    where = "{ SELECT $this (COUNT(?y) AS ?n) { OPTIONAL { $this ex:feeds ?y } } GROUP BY $this }"
    rules = shape(":S", "sh:targetClass :Fan ; sh:targetSubjectsOf :feeds", sparql_rule("$this ex:count ?n", where))
    with start(tmp_path, rules) as broker:
        broker.update("INSERT DATA { :a a :Fan . :b a :Fan ; :feeds :c, :d }")
        assert broker.select("SELECT ?x ?n { ?x :count ?n }") == ["a 0", "b 2"]


@pytest.mark.parametrize("call", ["BNODE()", "UUID()", 'IRI(CONCAT("urn:new:", STRUUID()))'])
def test_new_term_depends_only_on_its_solution(tmp_path, call):
    rule = sparql_rule("$this ex:copy ?new . ?new ?p ?o", f"$this ex:part ?part BIND({call} AS ?new) ?part ?p ?o")
    rules, results = shape(":S", "sh:targetClass :Fan", rule), []
    data = ":a a :Fan ; :part :p, :q . :p :n 1, 2 . :q :n 3"
    for updates in [f"INSERT DATA {{ {data} }}"], [f"INSERT DATA {{ {data}, 4 }}", "DELETE DATA { :q :n 4 }"]:
        with start(tmp_path, rules) as broker:
            for update in updates:
                broker.update(update)
            assert broker.select("SELECT (SUM(?n) AS ?sum) { :a :copy ?x . ?x :n ?n } GROUP BY ?x") == ["3", "3"]
            results.append(broker.quads)
    assert results[0] == results[1]


@pytest.mark.parametrize(
    "parts",
    [
        sparql_rule("$this ex:at ?t", "BIND(NOW() AS ?t)"),
        sparql_rule("$this ex:p 1", "GRAPH ?g { $this ex:q 1 }"),
        sparql_rule("$this ex:p ?n", "$this unknown:q ?n"),
        sparql_rule("$this ex:p ?n", "$this ex:q ?x BIND(ex:unknown(?x) AS ?n)"),
        sparql_rule("$this ex:p $currentShape", "$this ex:q 1"),
        sparql_rule("$this ex:p ?n", "{ SELECT (COUNT(*) AS ?n) { $this ex:q ?x } }"),
        'sh:rule [ sh:construct "ASK {}" ]',
        'sh:rule [ sh:jsFunctionName "infer" ]',
        "sh:rule [ sh:subject sh:this ]",
        "sh:rule :undefined",
        triple_rule("1", "2"),
        triple_rule(":p", "[ :function ( sh:this ) ]"),
        triple_rule(":p", "1", "; sh:deactivated 7"),
        triple_rule(":p", "1", "; sh:condition :undefined"),
        triple_rule(":p", "1", "; sh:condition [ sh:closed true ]"),
        triple_rule(":p", "1", '; sh:condition [ sh:property [ sh:path :q ; sh:minCount "one" ] ]'),
        triple_rule(":p", "1", '; sh:condition [ sh:sparql [ sh:select "SELECT $this { $this ?p 1 }" ] ]'),
        triple_rule(":p", "1", "; sh:condition :Broken") + " ; sh:node :Broken",
        triple_rule(":p", "1") + " ; sh:target [ a :CustomTarget ]",
        triple_rule(":p", "1") + " ; sh:targetClas :Fan",
    ],
)
def test_rule_that_cannot_run_stops_the_start_until_it_is_deactivated(tmp_path, parts):
    files = [write(tmp_path, shape(":Broken", "sh:targetClass :Fan", parts))]
    with pytest.raises(ConfigError, match=r"(?s)rules\.ttl, :Broken.*deactivated"):
        load_rules(files, SparqlConfig(), LimitsConfig())
    files.append(write(tmp_path, ":Broken sh:deactivated true .", "off.ttl"))
    load_rules(files, SparqlConfig(), LimitsConfig())


def test_files_without_a_rule_stop_the_start(tmp_path):
    with pytest.raises(ConfigError, match=r"rules\.ttl"):
        load_rules([write(tmp_path, SCHEMA)], SparqlConfig(), LimitsConfig())


def test_shacl_rules_and_queries_use_each_other_whatever_their_files_are_called(tmp_path):
    queries, compressed = tmp_path / "queries.txt", tmp_path / "more.ttl.gz"
    queries.write_text("CONSTRUCT { ?x a :Fan } WHERE { ?x :blows [] }")
    compressed.write_bytes(
        gzip.compress((HEADER + shape(":S", "sh:targetClass :Unfed", triple_rule(":n", 1))).encode())
    )
    with start(tmp_path, FEEDING, str(queries), str(compressed), "rdfs-plus") as broker:
        broker.update("INSERT DATA { :x :blows 1 ; :feeds :hall . :hall a :Room . :attic a :Room }")
        assert broker.select("SELECT * { ?x :n 1 }") == ["attic"]


def test_filter_keeps_a_rule_that_computes_classes_off_the_cycle_of_a_query(tmp_path):
    where = '$this a ?c FILTER(STRENDS(STR(?c), "Meter")) BIND(IRI(CONCAT(STR(?c), "OfSite")) AS ?new)'
    rules = shape(":S", "sh:targetSubjectsOf :measures", sparql_rule("$this a ?new", where))
    queries = tmp_path / "site.rq"
    queries.write_text("CONSTRUCT { ?x a :Other } WHERE { ?x :measures [] FILTER NOT EXISTS { ?x a :MeterOfSite } }")
    with start(tmp_path, rules, str(queries)) as broker:
        broker.update("INSERT DATA { :a a :Meter ; :measures :site . :b :measures :site }")
        assert broker.select("SELECT * { ?x a :Other }") == ["b"]


def test_rules_continue_in_a_named_graph_after_a_restart(tmp_path):
    settings = {
        "store": {"data": str(tmp_path / "data")},
        "inference": {"rules": [write(tmp_path, ONTOLOGY)], "graphs": [f"{EX}g"]},
    }
    query = "SELECT * { GRAPH :g { :x :tag ?tag } }"
    with AutomatedBroker(**settings) as broker:
        broker.update(f"INSERT DATA {{ {SCHEMA} GRAPH :g {{ :x a :Fan }} }}")
    with AutomatedBroker(**settings) as broker:
        assert broker.select(query) == ["air", "device", "fan"]
        broker.update("DELETE DATA { :Fan rdfs:subClassOf :Device }")
        assert broker.select(query) == ["air", "fan"]


def mark_conforming(constraint):
    condition = f"; sh:condition [ sh:property [ sh:path :v ; {constraint} ] ]"
    return shape(":S", "sh:targetClass :T", triple_rule("rdf:type", ":R", condition))


COPY_VALUES = shape(":P", "sh:targetClass :U", triple_rule(":v", "[ sh:path :w ]"))
TWO_NEGATIONS = "FILTER NOT EXISTS { $this ex:v ?v } FILTER NOT EXISTS { $this ex:z ?z }"


@pytest.mark.parametrize(
    ("rules", "old_text", "new_text", "old_nodes", "new_nodes"),
    [
        pytest.param(
            mark_conforming("sh:in :list"),
            ":list rdf:first 1 ; rdf:rest ( 2 3 ) .",
            ":list rdf:first 4 ; rdf:rest ( 2 3 ) .",
            ["a", "b", "c"],
            ["c"],
            id="named list",
        ),
        pytest.param(mark_conforming("sh:minCount 3"), "", ":R rdfs:subClassOf :U .", ["a", "b"], ["b"], id="total"),
        pytest.param(
            shape(":S", "sh:targetClass :T", sparql_rule("$this a ex:R", TWO_NEGATIONS)),
            "",
            ":R rdfs:subClassOf :U .",
            ["c"],
            ["a", "c"],
            id="negation",
        ),
    ],
)
def test_start_infers_again_if_other_triples_of_the_file_change_a_rule(
    tmp_path, *, rules, old_text, new_text, old_nodes, new_nodes
):
    def start_with(text):
        inference = {"rules": [write(tmp_path, COPY_VALUES + rules + text)]}
        return AutomatedBroker(store={"data": str(tmp_path / "data")}, inference=inference)

    with start_with(old_text) as broker:
        broker.update("INSERT DATA { :a a :T, :U ; :w 1, 2, 3 . :b a :T ; :v 1, 2, 3 . :c a :T }")
        assert broker.select("SELECT * { ?x a :R }") == old_nodes
    with start_with(new_text) as broker:
        assert broker.select("SELECT * { ?x a :R }") == new_nodes
