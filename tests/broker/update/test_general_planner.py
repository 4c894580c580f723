"""The general planner and the plain data planner: protocol datasets, syntax errors, and cached shapes."""

from __future__ import annotations

import pyoxigraph
import pytest

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.errors import MalformedRequest, SparqlSyntaxError
from triplewire.broker.model import Update
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.update.general_planner import GeneralUpdatePlanner
from triplewire.broker.update.plain_data import InsertOrDeleteDataPlanner

PLAIN_DATA_PLANNER = InsertOrDeleteDataPlanner(SparqlConfig(base_iri="http://localhost/", prefixes={}), LimitsConfig())
PROLOGUE = "PREFIX : <http://example.org/> "

DATA = f"""{PROLOGUE} INSERT DATA {{
    :a :p 0 . :b :p 0
    GRAPH :g {{ :a :p 1 . :b :q 1 }} GRAPH :h {{ :a :p 2 . :c :p 2 }} GRAPH :i {{ :a :p 3 }} }}"""


def quads_after_oxigraph(text):
    """Return the quads of the test store after Oxigraph has applied an update."""
    store = OxigraphStore()
    store.update(DATA)
    store.update(text)
    return set(store)


def quads_after_new_planner(update):
    """Return the quads of the test store after applying the delta that a new planner computes."""
    return quads_after_planner(GeneralUpdatePlanner("http://localhost/", {}, lambda _: []), update.sparql, update)


def quads_after_planner(planner, text, update=None):
    """Return the quads of the test store after applying the delta of a planner that may have cached shapes."""
    store = OxigraphStore()
    store.update(DATA)
    update = update or Update(text)
    plain_delta = PLAIN_DATA_PLANNER.compute_delta(store, update)
    write_delta(store, planner.compute_delta(store, update) if plain_delta is None else plain_delta)
    return set(store)


@pytest.mark.quick_cases(11)
@pytest.mark.parametrize(("default", "named"), [(["g"], []), ([], ["h"]), (["g", "h"], []), (["g"], ["h", "i"])])
@pytest.mark.parametrize(
    ("plain", "explicit"),
    [
        ("INSERT { :x :y ?o } WHERE { ?s :p ?o }", "INSERT { :x :y ?o } @ WHERE { ?s :p ?o }"),
        (
            "DELETE { ?s :p ?o } WHERE { ?s :p ?x . BIND(0 AS ?o) }",
            "DELETE { ?s :p ?o } @ WHERE { ?s :p ?x . BIND(0 AS ?o) }",
        ),
        (
            "DELETE { GRAPH ?g { ?s ?p ?o } } INSERT { ?g :had ?o } where { GRAPH ?g { ?s ?p ?o } }",
            "DELETE { GRAPH ?g { ?s ?p ?o } } INSERT { ?g :had ?o } @ WHERE { GRAPH ?g { ?s ?p ?o } }",
        ),
        ("DELETE WHERE { :a :p ?o }", "DELETE { :a :p ?o } @ WHERE { :a :p ?o }"),
        (
            "DELETE WHERE { GRAPH :h { ?s :p ?o # } \n } ?s ?q ?z }",
            "DELETE { GRAPH :h { ?s :p ?o } ?s ?q ?z } @ WHERE { GRAPH :h { ?s :p ?o } ?s ?q ?z }",
        ),
        ("DELETE\n# WHERE {}\nWHERE { ?s ?p 0 }", "DELETE { ?s ?p 0 } @ WHERE { ?s ?p 0 }"),
        (
            (
                "INSERT DATA { :n :p 'WHERE USING' } ; INSERT { :x :y ?s } WHERE { ?s :p ?o } ; DELETE "
                "WHERE { ?s :q ?o } ; CLEAR GRAPH :i"
            ),
            "INSERT DATA { :n :p 'WHERE USING' } ; INSERT { :x :y ?s } @ WHERE { ?s :p ?o } ; "
            "DELETE { ?s :q ?o } @ WHERE { ?s :q ?o } ; CLEAR GRAPH :i",
        ),
        (
            "INSERT { :x :y ?n } WHERE { { SELECT (COUNT(*) AS ?n) WHERE { ?s :p ?o } } }",
            "INSERT { :x :y ?n } @ WHERE { { SELECT (COUNT(*) AS ?n) WHERE { ?s :p ?o } } }",
        ),
        ("INSERT { :x :where ?o } WHERE { ?s :p ?o }", "INSERT { :x :where ?o } @ WHERE { ?s :p ?o }"),
        ("COPY :g TO :j", "COPY :g TO :j"),
        ("INSERT DATA { :new :p 1 }", "INSERT DATA { :new :p 1 }"),
    ],
)
def test_graphs_given_as_request_parameters_act_like_using_clauses_before_each_where(plain, explicit, default, named):
    iri = "http://example.org/{}".format
    update = Update(PROLOGUE + plain, tuple(map(iri, default)), tuple(map(iri, named)))
    clause = "".join(f"USING :{name} " for name in default) + "".join(f"USING NAMED :{name} " for name in named)
    assert quads_after_new_planner(update) == quads_after_oxigraph(PROLOGUE + explicit.replace("@", clause))


@pytest.mark.parametrize(
    "text",
    [
        "WITH :g DELETE { ?s ?p ?o } WHERE { ?s ?p ?o }",
        "INSERT { :x :y ?o } USING :h WHERE { ?s ?p ?o }",
        "INSERT { :x :y ?o } using named :h WHERE { ?s ?p ?o }",
        "INSERT DATA { :a :p 1 } ; WITH :g INSERT { :x :y ?o } WHERE { ?s ?p ?o }",
    ],
)
def test_dataset_in_both_request_and_update_is_rejected(text):
    """SPARQL 1.1 Protocol, 2.2.3."""
    quads_after_new_planner(Update(PROLOGUE + text))
    for graphs in ({"using_graphs": ("http://x/",)}, {"using_named_graphs": ("http://x/",)}):
        with pytest.raises(MalformedRequest, match="one place"):
            quads_after_new_planner(Update(PROLOGUE + text, **graphs))


@pytest.mark.parametrize("text", ["INSERT { :x :using 'WITH' } WHERE { ?s :with <USING> } # USING", ""])
def test_request_dataset_is_accepted_if_using_or_with_occur_only_in_names_strings_or_comments(text):
    quads_after_new_planner(Update(PROLOGUE + text, ("http://x/",)))


@pytest.mark.parametrize(
    "text",
    [
        "INSERT DATA { :a :p 0, 5 }",
        "insert data{:a :p 5 ; :q 'x', \"y\"@en , _:b . _:b :r ( 1 2 )}",
        "DELETE DATA { :a :p 0 . :b :p 0 . :z :p 0 }",
        "INSERT DATA { GRAPH :g { :a :p 1, 7 } } ;",
        "INSERT DATA { GRAPH<http://example.org/g>{:a :p 7 .} }",
        "INSERT DATA { :a :p '{' , 'PREFIX x: <y>' }",
        "INSERT DATA { :a :p 1 # a comment }\n . :b :p 2 # and one at the end\n }",
        "INSERT DATA { :a :p 1 } ; DELETE DATA { :a :p 0 }",
        "INSERT DATA { :a :p '} ; DELETE DATA {' }",
        "BASE <http://example.org/> INSERT DATA { <a> <p> 9 }",
        "INSERT DATA {}",
    ],
)
def test_data_blocks_have_the_same_effect_as_in_oxigraph(text):

    def normalize(quads):
        dataset = pyoxigraph.Dataset(quads)
        dataset.canonicalize(pyoxigraph.CanonicalizationAlgorithm.UNSTABLE)
        return set(dataset)

    assert normalize(quads_after_new_planner(Update(PROLOGUE + text))) == normalize(
        quads_after_oxigraph(PROLOGUE + text)
    )


@pytest.mark.parametrize(
    ("before", "mistake"),
    [
        ("INSERT DATA { :a :p ", "?x }"),
        ("DELETE DATA { ", "_:x :p 1 }"),
        ("INSERT DATA { ", "PREFIX x: <http://x/> x:a x:b x:c }"),
        ("INSERT DATA { :g ", "{ :a :b :c } }"),
        ("INSERT DATA { :a :p 1 } ", "SELECT"),
        ("INSERT DATA ", "{ :a :p 1"),
        ("CREATE GRAPH :new ; INSERT { :a ", "} WHERE {}"),
        ("BASE ", "<http://[> INSERT DATA { <a> <p> 1 }"),
    ],
)
def test_syntax_error_has_its_offset_in_the_client_text(before, mistake):
    text = PROLOGUE + before + mistake
    with pytest.raises(SyntaxError):
        OxigraphStore().update(text)
    with pytest.raises(SparqlSyntaxError) as caught:
        quads_after_new_planner(Update(text))
    assert caught.value.offset == len(PROLOGUE + before)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("start", "piece", "end"),
    [
        ("INSERT DATA { } ", " ", "x"),
        ("INSERT DATA { GRAPH ", "a:", " x { } }"),
        ("", " ", "INSERT"),
        ("PREFIX", " ", "a <b> INSERT DATA {}"),
        ("INSERT DATA {", "} ", "x"),
    ],
)
def test_planning_time_is_linear_in_the_length_of_the_text(start, piece, end):
    """Each text looks like plain data until its end. Quadratic work would hit the test timeout."""
    with pytest.raises(SparqlSyntaxError):
        quads_after_new_planner(Update(start + piece * 500_000 + end))


@pytest.mark.parametrize(
    "text",
    [
        "PREFIX {name}{number}: <http://x/{number}/> INSERT DATA {{ {name}{number}:s {name}{number}:p {number} }}",
        (
            "PREFIX {name}{number}: <http://x/{number}/> INSERT {{ ?s {name}{number}:p 1 }} "
            "WHERE {{ ?s {name}{number}:q 1 }}"
        ),
        "PREFIX {name}{number}: <http://x/{number}/> CLEAR SILENT GRAPH {name}{number}:g",
        "PREFIX {name}{number}: <http://x/{number}/> INSERT {{}} WHERE {{ FILTER(1<{name}{number}:p&&2>1) }}",
    ],
)
@pytest.mark.parametrize("name", [pytest.param("p", marks=pytest.mark.soak), "p" * 70], ids=["short", "long"])
@pytest.mark.slow
def test_thousands_of_operations_and_prefixes_are_planned_in_time(text, name):
    """Each operation is parsed with only the declarations that it uses."""
    operations = [text.format(name=name, number=number) for number in range(10_000)]
    added = quads_after_new_planner(Update(" ; ".join(operations))) - quads_after_oxigraph("")
    assert len(added) == (len(operations) if "INSERT DATA" in text else 0)


def test_cached_parse_of_an_update_does_not_leak_constants_into_later_similar_updates():
    planner = GeneralUpdatePlanner("http://localhost/", {}, lambda _: [])
    planned_store, reference_store = OxigraphStore(), OxigraphStore()
    text = (
        "PREFIX : <http://example.org/> DELETE {{ {0} :value ?old }} INSERT {{ {0} :value {1} ; :said {2} }} "
        "WHERE {{ OPTIONAL {{ {0} :value ?old }} }} ; DELETE DATA {{ {0} :said 'nothing' }}"
    ).format
    for subject in ("<http://x/1>", "<http://x/2>", "<3>", "<http://x/1>", "<http://x/a/../2>"):
        for value in ("1", "02.50", "-3", "'}'", '"a\\"b"', "1"):
            update = text(subject, value, "'nothing'" if value == "1" else "'#'@en")
            write_delta(planned_store, planner.compute_delta(planned_store, Update(update)))
            reference_store.update(update, base_iri="http://localhost/")
            assert set(planned_store) == set(reference_store)
        with pytest.raises(SparqlSyntaxError):
            planner.compute_delta(planned_store, Update(text("'a literal'", 1, 2) + "nonsense"))


def test_updates_with_prefixed_names_between_less_and_greater_signs_act_as_in_oxigraph():
    """Oxigraph reads two comparisons where the standard's longest match is an IRI."""
    planner = GeneralUpdatePlanner("http://localhost/", {}, lambda _: [])
    text = "PREFIX c: <http://c/> PREFIX x: <http://x/> INSERT {{ ?s x:{0} ?o }} WHERE {{ ?s ?p ?o FILTER(1<{1}>0) }}"
    for name, between in (("a", "2&&c:a!=x:a&&3"), ("a", "2&&x:b!=c:b&&3"), ("a", "2&&c:b=x:b&&3")):
        update = text.format(name, between)
        assert quads_after_planner(planner, update) == quads_after_oxigraph(update)


def test_syntax_error_position_is_correct_for_updates_that_differ_only_in_constants():
    planner = GeneralUpdatePlanner("http://localhost/", {}, lambda _: [])
    text = "INSERT {{ <http://x/s> <http://x/p> {} }} WHERE {{ ?s <http://x/p> {} FILTER(?t) ?x }}".format
    for first, second in (("1", "2"), ("'long'", "'longer'"), ("22", "333")):
        with pytest.raises(SparqlSyntaxError) as caught:
            planner.compute_delta(OxigraphStore(), Update(text(first, second)))
        assert (caught.value.line, caught.value.column) == (1, len(text(first, second)))
