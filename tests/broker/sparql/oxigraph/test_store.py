"""Each way into the store and out of it keeps the datatype of a literal."""

from __future__ import annotations

import io
import subprocess
import sys
from functools import partial

import pyoxigraph
import pytest
from pyoxigraph import (
    BlankNode,
    Literal,
    NamedNode,
    Quad,
    QueryResultsFormat,
    RdfFormat,
    Triple,
    Variable,
    parse,
    parse_query_results,
    serialize,
)

from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.oxigraph import texts
from triplewire.broker.sparql.oxigraph.literals import WRAPPER_PREFIX
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import RANGE_BY_DATATYPE

P = NamedNode("urn:p")
LONG_DECIMAL = "51.50735089999999999999"


def typed(text, name):
    return Literal(text, datatype=NamedNode(name if ":" in name else XSD + name))


FIVE = typed("5", "int")
LOOKALIKES = [
    typed("5", f"{WRAPPER_PREFIX}{XSD}int"),
    typed('a"\\', f"{WRAPPER_PREFIX}{WRAPPER_PREFIX}{XSD}int"),
    NamedNode(f"{WRAPPER_PREFIX}{XSD}int"),
    *(
        Literal(f"{start}{WRAPPER_PREFIX}{XSD}int> .")
        for start in ("", "^^<", '5"^^<', '\\"^^<', '"datatype":"', '<literal datatype="')
    ),
    Literal(str(FIVE)),
]
TERMS = [
    *(typed("1" if high > 0 else "-1", datatype) for datatype, (_, high) in RANGE_BY_DATATYPE.items()),
    Literal(1),
    typed("2027-01-05T10:00:00+01:00", "dateTimeStamp"),
    typed("2027-01-05T10:00:00+01:00", "dateTime"),
    typed("18446744073709551615", "unsignedLong"),
    typed(LONG_DECIMAL, "decimal"),
    typed("5000", "byte"),
    typed("many", "int"),
    Triple(P, P, Triple(P, P, FIVE)),
    *LOOKALIKES,
]
QUADS = {Quad(P, P, term) for term in TERMS}
NQUADS = serialize(QUADS, format=RdfFormat.N_QUADS)


def translate(query):
    return translate_query_for_oxigraph(query, Prologue.get_cached()).build_text()


def select(store, query, **options):
    return [tuple(solution) for solution in run_translated_query(store, translate(query), options)]


def load_as(format_, **options):
    return lambda store: store.bulk_load(io.BytesIO(serialize(QUADS, format=format_, **options)), format_)


def insert_by_function(store):
    for term in TERMS:
        update = "INSERT { <urn:p> <urn:p> ?o } WHERE { BIND(<urn:f>() AS ?o) }"
        store.update(update, custom_functions={NamedNode("urn:f"): lambda term=term: term})


ENTRANCES = {
    "add": lambda store: [store.add(quad) for quad in QUADS],
    "extend": lambda store: store.extend(QUADS),
    "bulk_extend": lambda store: store.bulk_extend(QUADS),
    "load": lambda store: store.load(NQUADS, RdfFormat.N_QUADS),
    "bulk_load": lambda store: store.bulk_load(NQUADS, RdfFormat.N_QUADS),
    "turtle": load_as(RdfFormat.TURTLE, prefixes={"xsd": XSD}),
    "xml": load_as(RdfFormat.RDF_XML),
    "update": lambda store: store.update(f"INSERT DATA {{ {NQUADS.decode()} }}"),
    "function": insert_by_function,
}


@pytest.fixture
def store():
    store = OxigraphStore()
    store.extend(QUADS)
    return store


def test_oxigraph_still_needs_this_package():
    plain = pyoxigraph.Store()
    plain.add(Quad(P, P, FIVE))
    assert [quad.object for quad in plain] == [Literal(5)]
    assert not plain.query(f"ASK {{ FILTER({LONG_DECIMAL} > 51) }}")


@pytest.mark.parametrize("entrance", ENTRANCES)
def test_terms_survive_each_entrance_and_a_reopening(entrance, tmp_path):
    ENTRANCES[entrance](OxigraphStore(str(tmp_path)))
    store = OxigraphStore.read_only(str(tmp_path))
    assert set(store) == QUADS
    assert len(store) == len(QUADS)
    assert not list(store.named_graphs())
    assert select(store, "SELECT ?o { ?s ?p ?o FILTER(?o > 51 && ?o < 52) }") == [(typed(LONG_DECIMAL, "decimal"),)]


def test_lookups_and_deletions_tell_all_terms_apart(store):
    for quad in QUADS:
        assert list(store.quads_for_pattern(None, None, quad.object)) == [quad]
        given = {Variable("o"): quad.object}
        assert select(store, "SELECT ?o { ?s ?p ?o }", substitutions=given) == [(quad.object,)]
        assert quad in store
        store.remove(quad)
        assert quad not in store
    assert len(store) == 0


def test_constants_of_patterns_match_terms(store):
    for line in NQUADS.decode().splitlines():
        assert select(store, f"SELECT (COUNT(*) AS ?n) {{ {line} }}") == [(Literal(1),)]
        store.update(f"DELETE DATA {{ {line} }}")
        assert not store.query(f"ASK {{ {line} }}")
    assert len(store) == 0


@pytest.mark.parametrize(
    "spelling",
    [f"'+05'^^<{XSD}int>", '"""5""" ^^ x:int', f'"\\u0035"^^<{XSD}\\u0069nt>', '"5"^^<#int>', '"5"^^odd:nt'],
)
def test_any_spelling_names_the_same_literal(spelling):
    declarations = f"BASE <{XSD}> PREFIX x: <{XSD}> PREFIX odd: <{XSD}i> "
    for write in (
        lambda store: store.update(f"{declarations} INSERT DATA {{ <urn:p> <urn:p> {spelling} }}"),
        lambda store: store.bulk_load(f"{declarations} <urn:p> <urn:p> {spelling} .".encode(), RdfFormat.TURTLE),
    ):
        store = OxigraphStore()
        write(store)
        assert list(store) == [Quad(P, P, FIVE)]


def test_a_value_gets_its_canonical_spelling():
    store = OxigraphStore()
    store.add(Quad(P, P, typed("2027-01-05T10:00:00.50+00:00", "dateTimeStamp")))
    assert [quad.object for quad in store] == [typed("2027-01-05T10:00:00.5Z", "dateTimeStamp")]


@pytest.mark.parametrize("term", [FIVE, LONG_DECIMAL, "5.5"])
def test_a_scan_finds_a_literal_wherever_its_blocks_end(term, monkeypatch):
    monkeypatch.setattr(texts, "_BLOCK_BYTES", 100)
    for padding in range(200):
        document = f'<urn:p> <urn:p> "{"x" * padding}", {term} .'.encode()
        assert texts.is_plain_document(partial(io.BytesIO, document), RdfFormat.TURTLE) == (term == "5.5")


@pytest.mark.parametrize("format_", [QueryResultsFormat.JSON, QueryResultsFormat.XML, QueryResultsFormat.TSV])
def test_serialized_solutions_have_the_written_terms(store, format_):
    results = store.query("SELECT ?datatype { ?s ?p ?datatype . ?a ?b ?c }")  # several chunks
    rows = [solution[0] for solution in parse_query_results(results.serialize(format=format_), format_)]
    assert set(rows) == set(TERMS)
    assert len(rows) == len(TERMS) ** 2


@pytest.mark.parametrize("format_", [RdfFormat.N_TRIPLES, RdfFormat.TURTLE, RdfFormat.RDF_XML])
def test_serialized_triples_have_the_written_terms(store, format_):
    assert set(parse(store.query("CONSTRUCT WHERE { ?s ?p ?o }").serialize(format=format_), format_)) == QUADS


def test_a_dump_has_the_written_terms(store):
    assert sorted(store.dump().splitlines()) == sorted(NQUADS.splitlines())


@pytest.mark.parametrize("pattern", ["", "<urn:a> <urn:b>* ?o", "OPTIONAL { ?s <urn:none> ?o }"])
def test_no_query_sees_the_marker_graphs(store, pattern):
    graph = BlankNode()
    store.add(Quad(P, P, P, graph))
    assert set(select(store, f"SELECT ?g {{ GRAPH ?g {{ {pattern} }} }}")) <= {(graph,)}
    assert select(store, "SELECT ?g { GRAPH ?g { } }") == [(graph,)]


def test_long_numbers_of_a_plain_store_are_found(tmp_path):
    # In another process, because a query's results can keep the files open.
    program = (
        f"import pyoxigraph; pyoxigraph.Store({str(tmp_path)!r}).update('INSERT DATA {{ <a:> <a:> {LONG_DECIMAL} }}')"
    )
    subprocess.run([sys.executable, "-c", program], check=True)
    OxigraphStore(str(tmp_path)).find_long_numbers()
    assert OxigraphStore.read_only(str(tmp_path)).query(translate("ASK { ?s ?p ?o FILTER(?o > 51) }"))
