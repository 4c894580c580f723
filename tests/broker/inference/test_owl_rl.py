"""The built-in rule set `owl-rl` against owlrl, over seeded random ontologies and updates, and its inconsistencies."""

from __future__ import annotations

from itertools import count
from random import Random

import owlrl
import pytest
import rdflib
from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad, RdfFormat, parse
from rdflib.collection import Collection
from support.automation import PREFIXES, AutomatedBroker
from support.examples import examples, slow_after
from support.large_changes import take_ways_of_large_changes
from support.stores import EX

from triplewire.broker.errors import Conflict
from triplewire.broker.store.protocol import never_cancel

OWL, RDF, RDFS = PREFIXES["owl"], PREFIXES["rdf"], PREFIXES["rdfs"]
REFLEXIVE_PREDICATES = {
    *(OWL + name for name in ("sameAs", "equivalentClass", "equivalentProperty")),
    *(RDFS + name for name in ("subClassOf", "subPropertyOf")),
}
PROLOGUE = "".join(f"PREFIX {prefix}: <{namespace}>\n" for prefix, namespace in PREFIXES.items())
VIOLATES = NamedNode("urn:triplewire:violates")
AT_MOST_ONE = 'owl:maxQualifiedCardinality "1"^^xsd:nonNegativeInteger ; owl:onClass'
OWL_RL = {"rules": ["owl-rl"]}


def read_turtle(text):
    return set(parse(PROLOGUE + text, RdfFormat.TURTLE))


def write_data(quads):
    return " ".join(sorted(f"{quad.triple} ." for quad in quads))


def draw_statement(rng, names):
    """Return an axiom or a fact as Turtle. Cells and restrictions have IRIs from `names`, so updates can name them."""
    individuals, classes, properties = (
        [f":{name}" for name in group] for group in ("abcdef", "ABCDE", ("p", "q", "r", "s"))
    )
    (x, y), (c, d), (p, q) = (rng.sample(group, 2) for group in (individuals, classes, properties))

    def write_list(start, members):
        cells = [next(names) for _ in range(rng.choice([1, 2, 2, 3, 3, 4]))]
        links = zip(cells, rng.choices(members, k=len(cells)), [*cells[1:], "rdf:nil"], strict=True)
        return f"{start} {cells[0]} . " + " . ".join(f"{a} rdf:first {b} ; rdf:rest {c}" for a, b, c in links)

    def write_restriction(condition):
        name = next(names)
        link = rng.choice([f"{c} rdfs:subClassOf {name}", f"{name} rdfs:subClassOf {c}"])
        return f"{link} . {name} owl:onProperty {p} ; {condition}"

    filler = rng.choice([d, d, "owl:Thing"])
    facts = [f"{x} {p} {y}"] * 4 + [f"{x} a {c}"] * 3 + [f"{x} {p} {x}"]
    kind = rng.choice(["Functional", "InverseFunctional", "Symmetric", "Transitive", "Object", "Datatype"])
    axioms = [
        f"{x} owl:sameAs {y}",
        rng.choice([f"{p} owl:sameAs {q}", f"{c} owl:sameAs {d}", f"{c} owl:equivalentClass {d}"]),
        f"{c} a owl:Class",
        f"{c} rdfs:subClassOf {d}",
        f"{p} a owl:{kind}Property",
        f"{p} rdfs:subPropertyOf {q}",
        f"{p} owl:{rng.choice(['equivalentProperty', 'inverseOf'])} {q}",
        f"{p} rdfs:{rng.choice(['domain', 'range'])} {c}",
        *[write_list(f"{p} owl:propertyChainAxiom", properties) for _ in range(2)],
        *[write_list(f"{c} owl:hasKey", properties[:2]) for _ in range(2)],
        *[write_list(f"{c} owl:intersectionOf", classes) for _ in range(2)],
        write_list(f"{c} owl:unionOf", classes),
        write_list(f"{c} owl:oneOf", individuals),
        *[write_restriction(f"owl:{rng.choice(['some', 'all'])}ValuesFrom {filler}") for _ in range(3)],
        write_restriction(f"owl:hasValue {rng.choice(individuals[:2])}"),
        write_restriction("owl:maxCardinality 1"),
        write_restriction(f'owl:maxQualifiedCardinality "1"^^xsd:nonNegativeInteger ; owl:onClass {filler}'),
    ]
    return read_turtle(rng.choice(facts if rng.random() < 0.65 else axioms) + " .")


def is_trivial(quad):
    """Return whether a triple is one of those on which the two reasoners may differ.

    Only owlrl says that each term is the same as itself, and lists the W3C's datatypes and annotation properties. Only
    `owl-rl` says that each class or property on a cycle is below itself, and equivalent to itself.
    """
    return (quad.subject == quad.object and quad.predicate.value in REFLEXIVE_PREDICATES) or EX not in str(quad.triple)


def compute_expected(asserted):
    graph = rdflib.Graph().parse(data=write_data(asserted), format="turtle")
    # owlrl does not compare the last property of a key, so it gets a copy of each key that repeats that property.
    for class_, key in list(graph.subject_objects(rdflib.OWL.hasKey)):
        properties = list(graph.items(key))
        graph.remove((class_, rdflib.OWL.hasKey, key))
        graph.add((class_, rdflib.OWL.hasKey, Collection(graph, rdflib.BNode(), properties + properties[-1:]).uri))
    owlrl.DeductiveClosure(owlrl.OWLRL_Semantics).expand(graph)
    triples = (triple for triple in graph if all(isinstance(term, rdflib.URIRef) for term in triple))
    return {Quad(*(NamedNode(str(term)) for term in triple)) for triple in triples}


def select_compared(quads):
    return {
        quad
        for quad in quads
        if quad.graph_name == DefaultGraph()
        and not (isinstance(quad.object, Literal) or quad.predicate.value == f"{OWL}hasKey" or is_trivial(quad))
    }


def check_proof(broker, goal, asserted):
    """Check that a proof shows only triples of the graph, and rests on asserted ones without a cycle."""
    steps = {Quad(*step.conclusion): step for step in broker.store.derivers.prove(goal, never_cancel).steps}
    assert goal in steps
    proven = set(asserted)
    while ready := [each for each, step in steps.items() if all(Quad(*premise) in proven for premise in step.premises)]:
        for conclusion in ready:
            assert steps.pop(conclusion).rule.startswith("owl-rl, ")
        proven.update(ready)
    assert not steps


@pytest.mark.parametrize("seed", slow_after(0, range(examples(60))))
@pytest.mark.hypothesis
def test_inferred_triples_equal_those_of_owlrl(seed, tmp_path, monkeypatch):
    rng, names = Random(seed), (f":n{number}" for number in count())
    if seed % 2:
        take_ways_of_large_changes(monkeypatch, Random(seed))
    statements, asserted = [], set()
    for size in (14, 6):
        with AutomatedBroker(store={"data": str(tmp_path)}, journal={"fsync": "never"}, inference=OWL_RL) as broker:
            for added_count, removed_count in ((size, 0), (3, 2), (0, 3)):
                rng.shuffle(statements)
                statements[:removed_count] = [draw_statement(rng, names) for _ in range(added_count)]
                earlier, asserted = asserted, read_turtle(":A a owl:Class .").union(*statements)
                broker.update(
                    f"DELETE DATA {{ {write_data(earlier - asserted)} }} ; INSERT DATA {{ {write_data(asserted)} }}"
                )
                quads = select_compared(broker.quads)
                assert quads == select_compared(compute_expected(asserted)), write_data(asserted)
                inferred = sorted(quads - asserted, key=str)
                for goal in rng.sample(inferred, min(len(inferred), 3)):
                    check_proof(broker, goal, asserted)


@pytest.fixture(scope="module")
def shared_broker():
    with AutomatedBroker(inference=OWL_RL) as broker:
        yield broker


@pytest.fixture
def broker(shared_broker):
    yield shared_broker
    shared_broker.update("CLEAR DEFAULT")
    assert not shared_broker.quads


@pytest.mark.parametrize(
    ("term", "consistent", "culprit"),
    [
        ("differentFrom", ":x owl:differentFrom :y . :x owl:sameAs :z", ":z owl:sameAs :y"),
        ("differentFrom", ":x owl:differentFrom :y", ":x owl:differentFrom :x"),
        ("AllDifferent", "[] a owl:AllDifferent ; owl:members (:w :y :x)", ":x owl:sameAs :y"),
        ("AllDifferent", "[] a owl:AllDifferent ; owl:distinctMembers (:x :w :y)", ":y owl:sameAs :x"),
        ("IrreflexiveProperty", ":p a owl:IrreflexiveProperty . :x :p :y", ":x :p :x"),
        ("AsymmetricProperty", ":p a owl:AsymmetricProperty . :x :p :y", ":y :p :x"),
        ("propertyDisjointWith", ":p owl:propertyDisjointWith :q . :x :p 1 ; :q 2", ":x :q 1"),
        ("AllDisjointProperties", "[] a owl:AllDisjointProperties ; owl:members (:p :q :r) . :x :p :y", ":x :r :y"),
        (
            "NegativePropertyAssertion",
            "[] owl:sourceIndividual :x ; owl:assertionProperty :p ; owl:targetIndividual :y . :x :p :z",
            ":x :p :y",
        ),
        (
            "NegativePropertyAssertion",
            "[] owl:sourceIndividual :x ; owl:assertionProperty :p ; owl:targetValue 1 . :x :p 2",
            ":x :p 1",
        ),
        ("Nothing", ":C rdfs:subClassOf owl:Nothing", ":x a :C"),
        ("complementOf", ":C owl:complementOf :D . :x a :C", ":x a :D"),
        ("maxCardinality", ":x a [ owl:onProperty :p ; owl:maxCardinality 0 ]", ":x :p 1"),
        (
            "maxQualifiedCardinality",
            ":x :p :y ; a [ owl:onProperty :p ; owl:maxQualifiedCardinality 0 ; owl:onClass :C ]",
            ":y a :C",
        ),
        (
            "maxQualifiedCardinality",
            ":x a [ owl:onProperty :p ; owl:maxQualifiedCardinality '0'^^xsd:int ; owl:onClass owl:Thing ]",
            ":x :p :y",
        ),
        ("disjointWith", ":C owl:disjointWith :D . :p rdfs:domain :D . :x a :C", ":x :p 1"),
        ("AllDisjointClasses", "[] a owl:AllDisjointClasses ; owl:members (:C :D :E) . :x a :C", ":x a :E"),
    ],
)
def test_inconsistency_is_a_triple_with_a_proof_while_it_lasts(broker, term, consistent, culprit):
    def list_violations():
        return {quad for quad in broker.quads if quad.predicate == VIOLATES and quad.graph_name == DefaultGraph()}

    broker.update(f"INSERT DATA {{ {consistent} }}")
    assert not list_violations()
    broker.update(f"INSERT DATA {{ {culprit} }}")
    goal = Quad(NamedNode(f"{EX}x"), VIOLATES, NamedNode(OWL + term))
    assert goal in list_violations()
    steps = broker.store.derivers.prove(goal, never_cancel).steps
    assert read_turtle(f"{culprit} .") <= {Quad(*premise) for step in steps for premise in step.premises}
    broker.update(f"DELETE DATA {{ {culprit} }}")
    assert not list_violations()


@pytest.mark.parametrize(
    ("ontology", "conclusion"),
    [
        (":R owl:maxCardinality 1 ; owl:onProperty :p . :x a :R ; :p :a, :b . :y :p :a, :c", ":a owl:sameAs :b"),
        (
            f":R {AT_MOST_ONE} :C ; owl:onProperty :p . :x a :R ; :p :a, :b, :c . :a a :C . :b a :C",
            ":a owl:sameAs :b",
        ),
        (f":R {AT_MOST_ONE} owl:Thing ; owl:onProperty :p . :x a :R ; :p :a, :b", ":a owl:sameAs :b"),
        (
            ":C owl:hasKey :l . :l rdf:first :p ; rdf:rest () . :a a :C ; :p :x . :b a :C ; :p :x . :c :p :x",
            ":a owl:sameAs :b",
        ),
        (
            ":R owl:someValuesFrom :C ; owl:onProperty :p . :S owl:someValuesFrom :C ; owl:onProperty :q . "
            ":p rdfs:subPropertyOf :q",
            ":R rdfs:subClassOf :S",
        ),
        (":p owl:inverseOf :q . :a :p :b . :c :q :d", ":b :q :a . :d :p :c"),
        (":p a owl:SymmetricProperty, owl:TransitiveProperty . :a :p :b . :c :p :b", ":a :p :c"),
        (":p a owl:FunctionalProperty . :x :p :a, :b . :a :q :y . :z :q :a", ":b :q :y . :z :q :b"),
        (":p a owl:InverseFunctionalProperty . :a :p :x . :b :p :x", ":a owl:sameAs :b"),
        (":p owl:sameAs :q . :q owl:equivalentProperty :r . :a :p :b", ":a :r :b"),
        (
            ":p rdfs:subPropertyOf :q . :q rdfs:domain :A ; rdfs:range :B . :A owl:equivalentClass :C . "
            ":B rdfs:subClassOf :D . :a :p :b",
            ":a a :C . :b a :D . :p rdfs:domain :C ; rdfs:range :D",
        ),
        (
            ":p owl:propertyChainAxiom :l . :l rdf:first :q ; rdf:rest :m . :m rdf:first :r ; rdf:rest () . "
            ":a :q :b . :b :r :c",
            ":a :p :c",
        ),
        (
            ":C owl:intersectionOf :l . :D owl:unionOf :l . :E owl:oneOf :l . "
            ":l rdf:first :A ; rdf:rest :m . :m rdf:first :B ; rdf:rest () . :a a :A, :B . :b a :B",
            ":a a :C . :b a :D . :B a :E",
        ),
        (
            ":R owl:onProperty :p ; owl:someValuesFrom :C . :S owl:onProperty :p ; owl:allValuesFrom :C . "
            ":T owl:onProperty :p ; owl:hasValue :b . :a a :S, :T . :c :p :b",
            ":b a :C . :c a :R, :T",
        ),
    ],
)
def test_small_ontology_has_the_conclusions_of_owlrl(broker, ontology, conclusion):
    asserted = read_turtle(f"{ontology} .")
    broker.update(f"INSERT DATA {{ {write_data(asserted)} }}")
    quads = select_compared(broker.quads)
    assert read_turtle(f"{conclusion} .") <= quads
    assert quads == select_compared(compute_expected(asserted))


def test_long_key_needs_all_its_values_to_agree(broker):
    broker.update("""INSERT DATA { :C owl:hasKey (:p :q :r :s) .
        :a a :C ; :p 1 ; :q "x\\ty" ; :r 3 ; :s 4 . :b a :C ; :p 1 ; :q "x\\ty" ; :r 3, 5 ; :s 4 .
        :c a :C ; :p 2 ; :q "x\\ty" ; :r 3 ; :s 4 . :d :p 1 ; :q "x\\ty" ; :r 3 ; :s 4 }""")
    assert broker.select("SELECT ?y { :a owl:sameAs ?y FILTER(?y != :a) }") == ["b"]
    broker.update("DELETE DATA { :b :r 3 }")
    assert not broker.select("SELECT ?x { ?x owl:sameAs ?y }")


def test_lists_may_share_their_last_cells(broker):
    broker.update("""INSERT DATA {
        :C owl:intersectionOf [ rdf:first :A ; rdf:rest _:tail ] .
        :D owl:intersectionOf [ rdf:first :B ; rdf:rest _:tail ] .
        _:tail rdf:first :E ; rdf:rest (:F) . :x a :A, :E, :F }""")
    assert broker.select("SELECT ?c { :x a ?c }") == ["A", "C", "E", "F"]


@pytest.mark.slow
def test_no_other_rule_sees_the_steps(tmp_path):
    (tmp_path / "site.rq").write_text("CONSTRUCT { :site :uses ?p } WHERE { ?s ?p ?o }")
    with AutomatedBroker(inference={"rules": ["owl-rl", str(tmp_path / "site.rq")]}) as broker:
        broker.update("INSERT DATA { :q owl:propertyChainAxiom (:p :p :p) . :a :p :b . :b :p :c . :c :p :d }")
        expected = [f"{RDF}first", f"{RDF}rest", f"{OWL}propertyChainAxiom", "p", "q", "uses"]
        assert broker.select("SELECT ?p { :site :uses ?p }") == expected


@pytest.mark.slow
def test_negation_runs_beside_the_rules_until_a_schema_closes_a_cycle(tmp_path):
    (tmp_path / "site.rq").write_text("CONSTRUCT { ?r a :Dark } WHERE { ?r a :Room FILTER NOT EXISTS { ?l :in ?r } }")
    with AutomatedBroker(inference={"rules": ["owl-rl", str(tmp_path / "site.rq")]}) as broker:
        broker.update("""INSERT DATA { :Room a owl:Class . :in a owl:ObjectProperty ; rdfs:range :Room .
            :Dark a owl:Class ; rdfs:subClassOf :Room ; owl:disjointWith :Lamp .
            :Office owl:intersectionOf (:Room :Rented :Heated) . :Lamp owl:hasKey (:serial :maker) .
            :a a :Room . :b a :Room . :c a :Room . :lamp :in :a . :a owl:sameAs :b }""")
        assert broker.select("SELECT ?r { ?r a :Dark }") == ["c"]
        with pytest.raises(Conflict):
            broker.update("INSERT DATA { :Dark rdfs:subClassOf [ owl:onProperty :in ; owl:hasValue :c ] }")
