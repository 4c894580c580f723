"""A prepared update has the delta that the general planner computes, and declines whatever that planner refuses."""

from __future__ import annotations

import decimal
import re
from collections import Counter
from datetime import UTC, datetime
from itertools import permutations, product
from random import Random
from types import SimpleNamespace

import pytest
from pyoxigraph import BlankNode, Literal, NamedNode, Quad

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import Update
from triplewire.broker.rights import ALL_RIGHTS, Rights
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.store.cached_view import CachedStoreView
from triplewire.broker.update.planners import build_update_planners
from triplewire.broker.update.prepared import PreparedUpdatePlanner
from triplewire.broker.values.namespaces import XSD

CONFIG = SparqlConfig(prefixes={"e": "urn:", "load": "urn:", "xsd": XSD})
EXAMPLES_PER_SEED = 250

# Each kind of term has its usual spellings, and rare ones that are invalid or need the parser.
TERMS = {
    "S": (["<urn:a>", "<urn:b>", "e:a", "e:c"], ["<a>", "<urn:x/../a>", "<urn:%>", "x:a", "e:a\\.b", "1", "[]", "_:n"]),
    "P": (["<urn:p>", "e:p", "e:q"], ["a", "load:p", "'p'", "^e:p", "e:p/e:q", "e:p+", "<urn:x-arq:DefaultGraph>"]),
    "G": (["<urn:g>", "e:g", "e:h", "e:new"], ["<urn:triplewire:inferred>", "'g'"]),
    "T": (
        [f'"2026-01-01T{time}"^^xsd:dateTime' for time in ("10:00:00Z", "11:00:00+01:00", "10:00:00.50+00:00")],
        ['"2026-01-01T10:00:00"^^xsd:dateTime', '"2026-02-30T10:00:00Z"^^xsd:dateTime', "1"],
    ),
    "C": (
        ["1", "2", "-1", "0.5", "-1.000", "100", "999999999999999999", "-999999999999999.999"],
        ["1e0", "0.0001", "9223372036854775807", "'1'", "'x'^^xsd:integer"],
    ),
    "N": (["'a'", '"b"', "'''c'''"], ["'a b/ä~'", "'a'@en", "1", "'/.'", "e:a"]),
    "O": (
        [
            *("<urn:a>", "e:b", "1", "01", "-2.50", ".5", "1e1", "+3", "true", "'a'", '"a"@EN', '"a"^^xsd:string'),
            *(f'"1"^^<{XSD}int>', '"1.0"^^xsd:decimal', '"x"^^xsd:integer', "'#;}\\n\\''", '"1"^^e:unit'),
        ],
        [
            *("UNDEF", "TRUE", "'a' @en", "1 ^^xsd:string", "'a'@en--ltr", "'a'@abcdefghi", "'\\u0061'", "'\\q'"),
            *("'\ud800'", "<<( e:a e:p 1 )>>", "( 1 )", "'a'^^<http://www.w3.org/1999/02/22-rdf-syntax-ns#langString>"),
        ],
    ),
}
# A capital letter stands for a term, and `$s` for the same subject throughout an operation.
OPERATIONS = [
    "DELETE { $s e:p ?o } INSERT { $s e:p O } WHERE { OPTIONAL { $s e:p ?o } }",
    "DELETE { $s e:p ?o ; e:q ?x } INSERT { $s e:p O ; P T } WHERE { OPTIONAL { $s e:p ?o ; e:q ?x } }",
    "DELETE { ?s P ?o } INSERT { ?s e:p O . [] e:of ?s ; e:q O } WHERE { ?s e:q O OPTIONAL { ?s e:p ?o } }",
    "WITH G DELETE { $s P ?o } INSERT { $s P O . _:n P ?o } WHERE { OPTIONAL { $s P ?o } }",
    "DELETE { GRAPH G { $s P ?o } } INSERT { GRAPH G { $s P O } } WHERE { GRAPH G { OPTIONAL { $s P ?o } } }",
    "DELETE { ?s e:p ?o } INSERT { ?s e:p ?v } WHERE { VALUES (?s ?v) { (S O) (S O) (S O) } OPTIONAL { ?s e:p ?o } }",
    "DELETE { GRAPH ?g { $s e:p ?o } } INSERT { GRAPH ?g { $s e:p O } } "
    "WHERE { VALUES ?g { G G } OPTIONAL { GRAPH ?g { $s e:p ?o } } }",
    "DELETE { ?s e:p ?o } INSERT { ?s e:p O } "
    "WHERE { BIND(IRI(CONCAT('urn:', ENCODE_FOR_URI(N))) AS ?s) OPTIONAL { ?s e:p ?o } }",
    "DELETE { $s e:t ?o } INSERT { $s e:t ?t } "
    "WHERE { BIND(T AS ?t) OPTIONAL { $s e:t ?o } FILTER(!BOUND(?o) || ?o <= ?t) }",
    "DELETE { $s e:n ?o } INSERT { $s e:n ?n , ?m } WHERE { $s e:n ?o BIND(?o + C AS ?n) BIND(C - ?n AS ?m) }",
    "DELETE { $s e:w ?o } INSERT { $s e:w N } WHERE { $s e:w ?o FILTER(?o != N) }",
    "INSERT { GRAPH G { [] e:of $s ; e:p ?n } } WHERE { GRAPH G { $s P ?o BIND(STR(?o) AS ?x) BIND(?x AS ?n) } }",
    "DELETE WHERE { $s ?p ?o }",
    "DELETE WHERE { GRAPH G { $s P ?o . ?o P ?x } }",
    "INSERT DATA { $s P O , O . GRAPH G { $s P O } }",
    "INSERT DATA { _:n P O . $s P _:n }",
    "DELETE DATA { $s P O . GRAPH G { $s P O } }",
]
VARIABLES = ["?s", "?o", "?x"]
EXPRESSIONS = ["O", "V", "STR(V)", "STR(O)", "IRI(V)", "IRI(N)", "CONCAT(N, STR(V))", "URI(CONCAT('urn:', N))"]
EXPRESSIONS += ["V + C", "C - C", "V+1", "V -1", "C - C - C", "O + O", "V * C", "V -2 * C", "C / C + V", "HOURS(T)"]
CONDITIONS = ["BOUND(V)", "!BOUND(V) || V < O", "V = O", "V != V && BOUND(V)", "T >= T", "O > O", "T = T"]
CONDITIONS += ["N < N", "N = N", "S != S", "S < S", "V = S", "C + C > C"]
INSERTED_TEXTS = [*"{}();.,#'\"<>\\@^:-1 \n\0", "# a 'comment' ; }\n", "PREFIX e: <urn:e> ", "USING e:g ", "UNDEF "]


def generate_triple(rng):
    subject = rng.choice(["$s", "$s", "S", "V"])
    return f"{subject} {rng.choice(['P', 'P', 'P', '?p'])} {rng.choice(['V', 'V', 'V', 'O', 'S'])} ."


def generate_group(rng, depth=0):
    elements = []
    if rng.random() < (0.03 if depth else 0.25):
        elements.append(rng.choice(["VALUES V { S S }", "VALUES (V V) { (S O) (S UNDEF) (S O) }"]))
    for _ in range(rng.randint(1, 2 if depth else 3)):
        kind = rng.choices(range(5), [8, 5 * (depth < 2), 2 * (depth < 2), *[0.5 if depth else 1.5] * 2])[0]
        if kind == 0:
            elements.append(generate_triple(rng))
        elif kind < 3:
            keyword = "OPTIONAL" if kind == 1 else rng.choice(["GRAPH G", "GRAPH G", "GRAPH V"])
            elements.append(f"{keyword} {generate_group(rng, depth + 1)}")
        else:
            elements.append(
                f"BIND({rng.choice(EXPRESSIONS)} AS V)" if kind == 3 else f"FILTER({rng.choice(CONDITIONS)})"
            )
    return f"{{ {' '.join(elements)} }}"


def generate_operation(rng):
    if rng.random() < 0.5:
        return rng.choice(OPERATIONS)
    delete = rng.choice(["{0}", "{0} {1}", "GRAPH G {{ {0} }}"]).format(generate_triple(rng), generate_triple(rng))
    insert = rng.choice(["{0}", "{0} [] e:p V ; e:q V", "GRAPH G {{ {0} }}", "GRAPH V {{ {0} }}"])
    operation = f"DELETE {{ {delete} }} INSERT {{ {insert.format(generate_triple(rng))} }} WHERE {generate_group(rng)}"
    return rng.choice(["", "", "WITH G "]) + re.sub(r"\bV\b", lambda _: rng.choice(VARIABLES), operation)


def generate_update(rng):
    def choose_term(match):
        usual, rare = TERMS[match[0]]
        return rng.choice(rare if rng.random() < 0.01 else usual)

    count = rng.choice([1, 1, 2, 4])
    operations = [generate_operation(rng)] * count if rng.random() < 0.6 else [generate_operation(rng) for _ in "ab"]
    text = " ;\n".join(operation.replace("$s", rng.choice(TERMS["S"][0])) for operation in operations)
    text = re.sub(r"\b[SPGTCNO]\b", choose_term, text)
    text = rng.choice(["", "", "PREFIX x: <urn:> ", "BASE <urn:> # base\n"]) + text + rng.choice(["", " ;", "\n"])
    if rng.random() < 0.15:
        offset = rng.randrange(len(text))
        text = text[:offset] + rng.choice(["", *INSERTED_TEXTS]) + text[offset + rng.randrange(2) :]
    return text


def generate_rights(rng):
    if rng.random() < 0.7:
        return ALL_RIGHTS
    graphs = ["", "urn:g", "urn:h", "urn:new"]
    return Rights(*[rng.choice([None, frozenset(rng.sample(graphs, rng.randint(1, 4)))]) for _ in range(3)])


def generate_dataset(rng):
    """Return values for `using-graph-uri` and `using-named-graph-uri`."""
    graphs = [*["urn:g", "urn:h"] * 40, "urn:new", "urn:triplewire:inferred", "no IRI"]
    return [tuple(rng.choices(graphs, k=rng.choice(counts))) for counts in ([0, *[1] * 6, 2], [0, 1, 3, 3])]


class StoreWithInferredQuads(CachedStoreView):
    """A store as the planners see it with inference: patterns match the `inferred` quads, but `in` does not."""

    def __init__(self, store, inferred):
        super().__init__(store, store.quads_for_pattern)
        self.inferred = inferred

    def __contains__(self, quad):
        return quad not in self.inferred and super().__contains__(quad)


STORED_BLANK_NODE = BlankNode("stored")
NODES = [NamedNode("urn:a"), NamedNode("urn:b"), NamedNode("urn:c"), STORED_BLANK_NODE]
QUADS = [
    Quad(subject, NamedNode(predicate), object_, graph)
    for graph in (None, NamedNode("urn:g"), NamedNode("urn:h"))
    for subject in NODES
    for predicate, objects in {
        "urn:p": [*NODES, NamedNode("urn:g"), Literal(1), Literal("a")],
        "urn:q": [NODES[0], Literal(1), Literal("a"), Literal("a", language="en"), Literal(True)],
        "urn:n": [Literal(1), Literal("-0.5", datatype=NamedNode(f"{XSD}decimal"))],
        "urn:w": [Literal("a"), Literal("ä")],
        "urn:t": [Literal("2026-01-01T10:00:00.2Z", datatype=NamedNode(f"{XSD}dateTime"))],
    }.items()
    for object_ in objects
]


def generate_store(rng):
    store = OxigraphStore()
    quads = rng.sample(QUADS, rng.choice([3, 40, 80]))
    store.extend(quads)
    return StoreWithInferredQuads(store, set(quads[::3] if rng.random() < 0.2 else ()))


def summarize_delta(delta):
    """Describe a delta without the labels of its new blank nodes, each of which is given by the quads that it is in."""
    quads_by_node = {}
    for quad in delta.inserted:
        new_nodes = {term for term in quad if isinstance(term, BlankNode) and term != STORED_BLANK_NODE}
        for node in new_nodes or [None]:
            quads_by_node.setdefault(node, []).append(tuple(None if term in new_nodes else term for term in quad))
    inserted = Counter(frozenset(Counter(quads).items()) for quads in quads_by_node.values())
    return inserted, set(delta.deleted), delta.created_graphs, delta.dropped_graphs, delta.implicitly_created_graphs


def compare_with_general_planner(seed, *, has_dataset=False):
    """Check random updates, and count the outcomes."""
    rng, outcomes = Random(seed), Counter()
    planners = [
        (PreparedUpdatePlanner(CONFIG, limits), build_update_planners(CONFIG, limits)[-1])
        for limits in (LimitsConfig(), LimitsConfig(nesting=4, operators=3, joins=4))
    ]
    for _ in range(EXAMPLES_PER_SEED):
        prepared, general = planners[rng.random() < 0.1]
        dataset = generate_dataset(rng) if has_dataset else ()
        store, update = generate_store(rng), Update(generate_update(rng), *dataset, rights=generate_rights(rng))
        delta = prepared.compute_delta(store, update)
        try:
            expected = general.compute_delta(store, update)
        except BrokerError:
            assert delta is None, update
            outcomes["refused"] += 1
            continue
        if delta is not None:
            assert summarize_delta(delta) == summarize_delta(expected), update
            outcomes["accepted"] += 1
            outcomes["changed"] += bool(delta)
            outcomes["restricted"] += update.rights != ALL_RIGHTS
    return outcomes


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
def test_delta_and_refusals_equal_those_of_the_general_planner(seed):
    outcomes = compare_with_general_planner(seed)
    assert outcomes["accepted"] > EXAMPLES_PER_SEED * 0.3
    assert outcomes["changed"] > EXAMPLES_PER_SEED * 0.15
    assert outcomes["restricted"] > 5
    assert outcomes["refused"] > 20


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20, 24))
def test_delta_with_using_parameters_equals_that_of_the_general_planner(seed):
    outcomes = compare_with_general_planner(seed, has_dataset=True)
    assert outcomes["changed"] > EXAMPLES_PER_SEED * 0.08
    assert outcomes["refused"] > 20


def test_one_shape_reads_the_graphs_of_each_request():
    store = OxigraphStore()
    store.update("PREFIX e: <urn:> INSERT DATA { e:a e:p 0 GRAPH e:g { e:a e:p 1 } GRAPH e:h { e:a e:p 2 } }")
    planner = PreparedUpdatePlanner(CONFIG, LimitsConfig())

    def read(where, *dataset, prefix=""):
        delta = planner.compute_delta(store, Update(f"{prefix} INSERT {{ e:b e:p ?o }} WHERE {{ {where} }}", *dataset))
        return None if delta is None else [quad.object.value for quad in delta.inserted]

    assert [read("e:a e:p ?o", graphs) for graphs in [("urn:g",), (), ("urn:h",)]] == [["1"], ["0"], ["2"]]
    assert read("GRAPH e:g { e:a e:p ?o }", (), ("urn:g",)) == ["1"]
    assert read("GRAPH e:g { e:a e:p ?o }", ("urn:g",), ("urn:h",)) is None
    assert read("e:a e:p ?o", (), ("urn:g",)) is None
    assert read("e:a e:p ?o", ("urn:g",), prefix="WITH e:g") is None


@pytest.mark.parametrize(
    ("where", "count"),
    [
        ("GRAPH e:g { e:a e:p ?o BIND(STR(NOW()) AS ?x) BIND(UUID() AS ?id) }", 2),
        ("VALUES ?x { 1 2 3 } GRAPH e:g { e:a e:p ?o BIND(UUID() AS ?id) }", None),
    ],
)
def test_bind_inside_graph_is_prepared_only_at_the_start_of_the_clause(where, count):
    store = OxigraphStore()
    store.update("INSERT DATA { GRAPH <urn:g> { <urn:a> <urn:p> 1, 2 } }")
    delta = plan(f"INSERT {{ ?id e:p ?x }} WHERE {{ {where} }}", store)
    assert (delta and len(delta.inserted)) == count


def test_sums_and_comparisons_equal_those_of_the_general_planner():
    general = build_update_planners(CONFIG, LimitsConfig())[-1]
    cases = [("INSERT { e:a e:p ?x } WHERE { BIND(# AS ?x) }", "+-", TERMS["C"][0])]
    condition = "INSERT { e:a e:p 1 } WHERE { FILTER(#) }"
    cases.append((condition, ["=", "<"], ["''", "'a'", "'B'", "'\uff5e'", "'\U0001f600'"]))
    cases.append((condition, ["=", "!="], ["e:a", "<urn:a>", "e:b"]))
    for template, symbols, terms in cases:
        for parts in product(terms, symbols, terms):
            text = template.replace("#", " ".join(parts))
            expected = general.compute_delta(OxigraphStore(), Update(text))
            assert summarize_delta(plan(text)) == summarize_delta(expected), text


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10, 13))
def test_shared_parts_of_templates_have_the_same_delta_in_both_planners(monkeypatch, seed):
    monkeypatch.setattr("triplewire.broker.update.template_fragments._MIN_QUADS_IN_SHARED_FRAGMENT", 1)
    assert compare_with_general_planner(seed)["changed"] > EXAMPLES_PER_SEED * 0.2


def test_long_template_with_many_solutions_stays_within_the_budget():
    store = OxigraphStore()
    store.extend(Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(number)) for number in range(900))
    objects = " , ".join(map(str, range(100)))
    text = f"DELETE {{ ?s e:p {objects} }} INSERT {{ e:s e:q ?o , {objects} }} WHERE {{ BIND(e:s AS ?s) ?s e:p ?o }}"
    delta = plan(text, store)
    assert (len(delta.deleted), len(delta.inserted)) == (100, 900)


def plan(text, store=None, limits=None, evaluator=None):
    planner = PreparedUpdatePlanner(CONFIG, limits or LimitsConfig(), evaluator)
    return planner.compute_delta(OxigraphStore() if store is None else store, Update(text))


@pytest.mark.quick_cases(17)
@pytest.mark.parametrize("operation", OPERATIONS)
@pytest.mark.parametrize("count", [1, 300])
def test_typical_operations_are_accepted(operation, count):
    store = OxigraphStore()
    store.add_graph(NamedNode("urn:g"))
    text = re.sub(r"\b[SPGTCNO]\b", lambda match: TERMS[match[0]][0][0], operation).replace("_:n", "[]")
    assert plan(" ; ".join(text.replace("$s", f"e:s{number % 200}") for number in range(count)), store) is not None


def test_operations_see_earlier_changes_but_rows_of_values_do_not():
    replace = "DELETE {{ e:a e:p ?o }} INSERT {{ e:a e:p ?v }} WHERE {{ VALUES ?v {{ {} }} OPTIONAL {{ e:a e:p ?o }} }}"
    in_sequence = plan(f"{replace.format(1)} ; {replace.format(2)}")
    assert {quad.object.value for quad in in_sequence.inserted} == {"2"}
    assert {quad.object.value for quad in plan(replace.format("1 2")).inserted} == {"1", "2"}


def test_now_is_one_canonical_time_and_uuids_differ():
    before = datetime.now(UTC)
    delta = plan(
        "INSERT { ?id e:at ?now ; e:name ?name } "
        "WHERE { VALUES ?n { 1 2 } BIND(UUID() AS ?id) BIND(STRUUID() AS ?name) BIND(NOW() AS ?now) }"
    )
    store = OxigraphStore()
    store.extend(delta.inserted)
    assert set(store) == delta.inserted
    (now,) = {quad.object for quad in store if quad.predicate.value == "urn:at"}
    assert before <= datetime.fromisoformat(now.value) <= datetime.now(UTC)
    assert len({quad.subject for quad in store}) == 2
    assert len({quad.object for quad in store}) == 3


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "text",
    [
        "INSERT { ?a e:p ?c } WHERE { e:s e:p ?a . e:s e:p ?b . e:s e:p ?c }",
        "INSERT { e:s e:p ?v40 } WHERE { BIND('ab' AS ?v0) "
        + " ".join(f"BIND(CONCAT(?v{number}, ?v{number}) AS ?v{number + 1})" for number in range(40))
        + " }",
        f"INSERT {{ e:s e:p ?v }} WHERE {{ VALUES ?v {{ {'1 ' * 200_000} }} }}",
    ],
    ids=["product", "doubled string", "rows"],
)
def test_unbounded_work_is_declined(text):
    store = OxigraphStore()
    store.extend(Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(number)) for number in range(900))
    assert plan(text, store) is None


def test_sum_ignores_the_decimal_precision_of_the_application():
    with decimal.localcontext(prec=3):
        (quad,) = plan("INSERT { e:s e:p ?sum } WHERE { BIND(123456 + 1 AS ?sum) }", OxigraphStore()).inserted
    assert quad.object == Literal(123457)


def test_event_loop_gets_less_work_than_the_core_thread():
    store = OxigraphStore()
    store.extend(Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(number)) for number in range(60))
    text = "INSERT { e:s e:q ?a } WHERE { e:s e:p ?a , ?b }"
    assert plan(text, store, evaluator=SimpleNamespace(is_on_event_loop=True)) is None
    assert len(plan(text, store, evaluator=SimpleNamespace(is_on_event_loop=False)).inserted) == 60


def create_sensors(count):
    store = OxigraphStore()
    sensors = (f"e:s{number} a e:Sensor ; e:kind 'meter' ; e:id {number} ; e:value 0 ." for number in range(count))
    store.update(f"PREFIX e: <urn:> INSERT DATA {{ {' '.join(sensors)} }}")
    return store


@pytest.mark.parametrize("patterns", list(permutations(["a e:Sensor", "e:kind 'meter'", "e:id #"])))
def test_lookups_start_at_the_rare_constant_in_any_order_of_the_patterns(patterns):
    """The new value is also the last sensor's ID."""
    operation = (
        f"DELETE {{ ?s e:value ?v }} INSERT {{ ?s e:value 99 }} WHERE {{ ?s {' ; '.join(patterns)} ; e:value ?v }}"
    )
    text, store = " ; ".join(operation.replace("#", str(number)) for number in range(100)), create_sensors(100)
    delta = plan(text, store)
    assert delta.deleted == set(store.quads_for_pattern(None, NamedNode("urn:value"), None))
    assert delta.inserted == {Quad(quad.subject, quad.predicate, Literal(99)) for quad in delta.deleted}


@pytest.mark.slow
@pytest.mark.parametrize("has_rows", [False, True])
def test_budget_grows_with_the_request(has_rows):
    operation = "DELETE {{ ?s e:value ?v }} WHERE {{ VALUES ?id {{ {} }} ?s e:id ?id ; a ?c ; e:kind ?k ; e:value ?v }}"
    numbers = list(map(str, range(6000)))
    text = operation.format(" ".join(numbers)) if has_rows else " ; ".join(map(operation.format, numbers))
    assert len(plan(text, create_sensors(6000)).deleted) == 6000
