"""A reader process returns the same results and errors as Oxigraph in the broker's process."""

from __future__ import annotations

import time

import pyoxigraph
import pytest
from pyoxigraph import BlankNode, NamedNode, QueryResultsFormat, parse_query_results
from support.readers import DATA, EX, GRAPH, File, World, question, wanted

from triplewire.broker.errors import EngineError, EvaluationTooSlow, NotAcceptable
from triplewire.broker.model import QueryForm
from triplewire.broker.wire.media import (
    CSV_RESULTS_FORMAT,
    GRAPH_FORMATS,
    JSON_RESULTS_FORMAT,
    N_TRIPLES,
    RESULTS_FORMATS,
    TURTLE,
)

SELECTS = [
    "SELECT * { ?s ?p ?o } ORDER BY STR(?s) STR(?o)",
    "SELECT ?g ?s { GRAPH ?g { ?s :p ?o } } ORDER BY ?g STR(?s) STR(?o)",
    "SELECT (COUNT(*) AS ?n) { ?s ?p ?o }",
    "SELECT ?s { ?s :nothing ?o }",
    "SELECT ?o ?unbound { :a :p ?o }",
    'SELECT (CONCAT("é", STR(?o)) AS ?x) { :a :p ?o }',
]
ASKS = ["ASK { :a :p '0' }", "ASK { :a :p 'never' }"]
CONSTRUCTS = [
    "CONSTRUCT { ?s :q ?o } WHERE { ?s :p ?o }",
    "DESCRIBE :a",
    "CONSTRUCT WHERE { ?s :nothing ?o }",
]


@pytest.fixture(scope="module", params=["memory", pytest.param("disk", marks=pytest.mark.slow)])
def kind(request):
    """Run the whole module with each engine."""
    return request.param


@pytest.fixture(scope="module")
def world(kind, tmp_path_factory):
    """Provide a store whose reader process is shared by the tests that only send queries."""
    shared = World(tmp_path_factory.mktemp("readers") / "store" if kind == "disk" else None, DATA)
    yield shared
    shared.pool.close()


def evaluate_locally(world, text, format_, **options):
    """Return the serialized results that Oxigraph computes in this process."""
    query = question(text, **options)
    sink = File()
    world.store.query(query.text, **query.build_oxigraph_options()).serialize(sink, format_.oxigraph_format)
    return sink.getvalue()


@pytest.mark.parametrize("format_", RESULTS_FORMATS, ids=lambda format_: format_.media_type)
def test_reader_process_returns_the_same_select_and_ask_bytes_as_oxigraph_in_every_format(world, format_):
    for text in SELECTS + ASKS:
        assert world.answer(text, format_) == evaluate_locally(world, text, format_), text
    assert world.pool.statistics().forks == 1


@pytest.mark.parametrize("format_", GRAPH_FORMATS, ids=lambda format_: format_.media_type)
def test_reader_process_returns_the_same_triples_as_oxigraph_in_every_rdf_format(world, format_):
    for text in CONSTRUCTS:
        triples = pyoxigraph.parse(world.answer(text, format_), format=format_.oxigraph_format)
        expected = pyoxigraph.parse(evaluate_locally(world, text, format_), format=format_.oxigraph_format)
        assert sorted(map(str, triples)) == sorted(map(str, expected)), text


@pytest.mark.parametrize(
    "options",
    [
        {"union_default_graph": True},
        {"default_graphs": (GRAPH,), "named_graphs": ()},
        {"default_graphs": (), "named_graphs": (GRAPH,)},
        {"default_graphs": (GRAPH, NamedNode(f"{EX}h")), "named_graphs": (GRAPH,)},
        {"default_graphs": (), "named_graphs": (), "union_default_graph": True},
    ],
)
def test_reader_process_applies_requested_graphs_and_union_default_graph_like_oxigraph(world, options):
    for text in SELECTS[:3]:
        assert world.answer(text, **options) == evaluate_locally(world, text, JSON_RESULTS_FORMAT, **options)


def test_reader_preserves_blank_node_labels(world):
    assert world.values("SELECT ?s ?o { ?s :p ?o FILTER ISBLANK(?s) }") == ["_:x,_:y"]


def test_query_form_is_reported_correctly_despite_keywords_in_comments_or_prefixes(world):
    for text, form in [
        ("SELECT * {}", QueryForm.SELECT),
        ("ASK {}", QueryForm.ASK),
        ("DESCRIBE :a", QueryForm.CONSTRUCT),
        ("# SELECT\nCONSTRUCT {} WHERE {}", QueryForm.CONSTRUCT),
        ("PREFIX ask: <http://x/> SELECT * {}", QueryForm.SELECT),
    ]:
        sink = File()
        world.pool.run_query(
            question(text),
            lambda form: N_TRIPLES if form.returns_triples else CSV_RESULTS_FORMAT,
            sink,
            wanted,
        )
        assert sink.form is form
        assert sink.format is (N_TRIPLES if form.returns_triples else CSV_RESULTS_FORMAT)


@pytest.mark.parametrize(
    "text",
    [
        "SELECT * { ?s ?p",
        "",
        "SELECT ?x { BIND(<http://example.org/f>(1) AS ?x) }",
        "SELECT * { SERVICE <http://127.0.0.1:9/> { ?s ?p ?o } }",
        "SELECT \N{GREEK SMALL LETTER ALPHA} {}",
    ],
)
def test_reader_raises_the_same_errors_as_oxigraph_and_survives(world, text):
    with pytest.raises((SyntaxError, ValueError, RuntimeError, OSError)) as expected:
        evaluate_locally(world, text, JSON_RESULTS_FORMAT)
    with pytest.raises((SyntaxError, ValueError, RuntimeError, OSError)) as actual:
        world.answer(text, JSON_RESULTS_FORMAT)
    assert type(actual.value).__name__ in {kind.__name__ for kind in type(expected.value).__mro__[:2]}
    assert str(actual.value) == str(expected.value)
    assert world.answer("ASK {}", CSV_RESULTS_FORMAT) == b"true"
    assert world.pool.statistics().forks == 1


def test_error_during_serialization_is_raised_and_the_reader_survives(make):
    world = make([])
    text = (
        "SELECT * { VALUES ?x { 1 2 3 4 5 6 7 8 } VALUES ?y { 1 2 3 4 5 6 7 8 } VALUES ?z { 1 2 3 4 5 6 7 8 }"
        " { SELECT ?w { VALUES ?w { 1 2 } } } "
        " BIND(IF(?x * ?y * ?z * ?w = 1024, <urn:f>(1), 0) AS ?bad) }"
    )
    with pytest.raises(RuntimeError, match="urn:f"):
        world.answer(text)
    assert world.answer("ASK {}", CSV_RESULTS_FORMAT) == b"true"


def test_serializing_select_results_as_turtle_raises_engine_error(make):
    world = make()
    with pytest.raises(EngineError, match="TypeError"):
        world.answer("SELECT * {}", TURTLE)
    assert world.answer("ASK {}", CSV_RESULTS_FORMAT) == b"true"


@pytest.mark.parametrize("text", ["SELECT * { ?s ?p ?o }", "ASK {}", "CONSTRUCT WHERE { ?s ?p ?o }"])
def test_format_negotiation_error_propagates_and_the_reader_is_reused(world, text):

    def choose(form):
        raise NotAcceptable(form.value)

    for _ in range(3):
        with pytest.raises(NotAcceptable, match=text.split()[0]):
            world.pool.run_query(question(text), choose, File(), wanted)
        assert len(world.values("SELECT ?o { ?s ?p ?o }")) == 3
    assert world.pool.statistics().forks == 1


def test_syntax_error_takes_precedence_over_an_unacceptable_format(world):

    def choose(form):
        raise NotAcceptable(form.value)

    with pytest.raises(SyntaxError, match="error at"):
        world.pool.run_query(question("SELECT"), choose, File(), wanted)


def test_run_ask_query_returns_a_bool_and_rejects_a_select_query(world):
    assert world.pool.run_ask_query(question(ASKS[0]), wanted) is True
    assert world.pool.run_ask_query(question(ASKS[1]), wanted) is False
    with pytest.raises(ValueError, match="not an ASK but a SELECT"):
        world.pool.run_ask_query(question("SELECT * {}"), wanted)
    assert world.pool.statistics().forks == 1


@pytest.mark.slow
def test_large_results_arrive_complete_in_large_chunks(make):
    world = make([])
    numbers = " ".join(map(str, range(200)))
    text = f"SELECT * {{ VALUES ?x {{ {numbers} }} VALUES ?y {{ {numbers} }} BIND('{'x' * 50}' AS ?z) }}"
    sizes = []

    class Sink(File):
        def write(self, data):
            sizes.append(len(data))
            return super().write(data)

    sink = Sink()
    world.pool.run_query(question(text), lambda _: CSV_RESULTS_FORMAT, sink, wanted)
    assert sink.getvalue() == evaluate_locally(world, text, CSV_RESULTS_FORMAT)
    assert len(sizes) > 10 and min(sizes[:-1]) >= 64 * 1024


def test_forks_generate_different_uuids_and_random_numbers(make):
    """A fork inherits the state of the broker's random generator."""
    world = make(count=3)
    text = "SELECT (STRUUID() AS ?a) (STR(RAND()) AS ?b) {}"
    BlankNode()  # initializes the generator
    with world.quiet:
        frozen_readers = [world.pool.reserve_point_in_time_reader() for _ in range(3)]
    values = [value for row in world.store.query(text) for value in row]
    for reader in frozen_readers:
        sink = File()
        reader.run_query(question(text), lambda _: JSON_RESULTS_FORMAT, sink, wanted)
        (row,) = parse_query_results(sink.getvalue(), format=QueryResultsFormat.JSON)
        values += row
        reader.close()
    assert len(set(values)) == 8


@pytest.mark.parametrize("late_s", [0, pytest.param(1, marks=pytest.mark.slow)])
def test_query_over_its_cpu_limit_raises_time_budget_exceeded(make, late_s):
    """On a busy machine, the exit status may be reported late."""
    world = make()
    assert world.answer("ASK {}")
    (reader,) = world.pool._running_processes
    poll, known_at = reader._process.poll, time.monotonic() + late_s
    reader._process.poll = lambda: poll() if time.monotonic() > known_at else None
    endless = (
        f"SELECT (COUNT(*) AS ?n) {{ "
        f"{' '.join(f'VALUES ?{name} {{ 0 1 2 3 4 5 6 7 8 9 }}' for name in 'abcdefghij')} }}"
    )
    with pytest.raises(EvaluationTooSlow):
        world.answer(endless, max_cpu_s=0.1)
    assert world.answer("ASK {}", max_cpu_s=30)
