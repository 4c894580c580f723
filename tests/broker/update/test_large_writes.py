"""Writes that are staged as lines have the results of those that are staged as quads."""

from __future__ import annotations

import random
from dataclasses import replace

import pyoxigraph
import pytest
from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad, RdfFormat
from support.automation import AutomatedBroker, random_triple
from support.examples import examples
from support.large_writes import EX, are_isomorphic, make_forest, shuffle, to_ntriples, use_lines_for_few_quads
from support.stores import embedded

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import Forbidden, RequestError, TermTooLong
from triplewire.broker.journal import line_sets
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, Update, deltas
from triplewire.broker.rdf_files.documents import RdfDocument, to_nquads
from triplewire.broker.rights import Rights
from triplewire.broker.update.document_lines import read_document_lines

GRAPHS = [None, f"{EX}g", f"{EX}h"]
PREFIXES = f"PREFIX : <{EX}> PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#> PREFIX owl: <http://www.w3.org/2002/07/owl#> PREFIX rdf: <http://www.w3.org/1999/02/22-rdf-syntax-ns#> "  # noqa: E501
QUERIES = [
    "SELECT * { ?s ?p ?o }",
    f"SELECT * {{ GRAPH ?g {{ ?s <{EX}p> ?o . ?o <{EX}q> ?v }} }}",
    f"SELECT ?g (COUNT(*) AS ?n) {{ GRAPH ?g {{ ?s <{EX}q> ?o }} }} GROUP BY ?g",
    "SELECT ?g { GRAPH ?g {} }",
]


def make_write(rng, pool):
    """Return a random write of whole graphs. Its document is a part of `pool`, so that much of it is stored already."""
    triples = shuffle(rng, [triple for part in pool if rng.random() < 0.8 for triple in part * rng.choice([1, 1, 2])])
    operation = rng.choice([GraphStoreOperation.REPLACE, GraphStoreOperation.REPLACE, GraphStoreOperation.MERGE])
    kind = rng.choice(["graph", "graph", "dataset", "update", "update", "drop"])
    if kind == "graph":
        return GraphStoreWrite(operation, rng.choice(GRAPHS), to_ntriples(triples))
    if kind == "drop":
        return GraphStoreWrite(GraphStoreOperation.DROP, rng.choice(GRAPHS))
    if kind == "dataset":
        graphs = [DefaultGraph() if graph is None else NamedNode(graph) for graph in GRAPHS]
        quads = [Quad(*triple, rng.choice(graphs)) for triple in triples]
        text = pyoxigraph.serialize(quads, format=RdfFormat.N_QUADS).decode()
        return GraphStoreWrite(operation, None, text, is_whole_dataset=True)
    operations = [make_operation(rng) for _ in range(rng.randint(1, 3))]
    if rng.random() < 0.3:
        operations.insert(rng.randint(0, len(operations)), f"INSERT DATA {{ GRAPH :g {{ {to_ntriples(triples)} }} }}")
    return Update(PREFIXES + " ; ".join(operations))


def make_operation(rng):
    source, target = (rng.choice(["DEFAULT", "GRAPH :g", "GRAPH :h"]) for _ in range(2))
    transfers = [f"{verb} SILENT {source} TO {target}" for verb in ("COPY", "MOVE", "ADD")]
    clears = [f"{verb} SILENT {rng.choice([source, source, 'NAMED', 'ALL'])}" for verb in ("CLEAR", "DROP")]
    return rng.choice([*transfers, *clears, f"DELETE DATA {{ GRAPH :g {{ {random_triple(rng)} }} }}"])


def make_pool(rng):
    rules = pyoxigraph.parse(PREFIXES + "".join(f"{random_triple(rng)} .\n" for _ in range(6)), RdfFormat.TURTLE)
    return [[quad.triple] for quad in rules] + [make_forest(rng, 1) for _ in range(3)]


def add_prepared_quads(write):
    """Return a write as the Graph Store's gate submits it for a large document."""
    if not isinstance(write, GraphStoreWrite) or write.operation is GraphStoreOperation.DROP:
        return write
    documents = [RdfDocument(write.triples.encode(), RdfFormat.N_QUADS)]
    return replace(write, prepared_quads=read_document_lines(replace(write, triples=to_nquads(documents, EX, 10))))


def try_write(broker, write):
    try:
        broker.execute(write)
    except RequestError as error:
        return type(error)
    return None


@pytest.mark.slow
@pytest.mark.hypothesis
@pytest.mark.parametrize(
    "sections", [{}, {"inference": {"rules": ["rdfs-plus"], "graphs": ["*"]}}], ids=["plain", "inference"]
)
def test_random_writes_as_lines_equal_those_as_quads(monkeypatch, sections):
    for seed in range(examples(200)):
        rng = random.Random(seed)
        pool = make_pool(rng)
        with AutomatedBroker(**sections) as general, AutomatedBroker(**sections) as fast:
            for query in QUERIES:
                fast.subscribe(query)
            for step in range(6):
                write = make_write(rng, pool)
                error = try_write(general, write)
                with monkeypatch.context() as patch:
                    use_lines_for_few_quads(patch)
                    patch.setattr(deltas, "_MAX_SMALL_DELTA_QUADS", 2)
                    assert try_write(fast, add_prepared_quads(write)) is error, (seed, step)
                stores = [broker.store.dataset.store for broker in (general, fast)]
                assert are_isomorphic(*stores), (seed, step)
                assert set(stores[0].named_graphs()) == set(stores[1].named_graphs()), (seed, step)
                assert fast.store.dataset.deleted_quad_tracker.current_quad_count == len(stores[1]), (seed, step)
                fast.check_subscriptions()


@pytest.mark.hypothesis
@pytest.mark.parametrize(("engine", "isolation"), [("memory", "thread"), ("memory", "process"), ("disk", "thread")])
def test_deltas_of_random_writes_are_exact_and_recovered(tmp_path, monkeypatch, engine, isolation):
    use_lines_for_few_quads(monkeypatch)
    monkeypatch.setattr("triplewire.broker.dataset.writes.delta_writer.QUADS_PER_INSERT_BATCH", 2)
    monkeypatch.setattr("triplewire.broker.dataset.writes.delta_writer._MAX_QUADS_DELETED_ONE_BY_ONE", 2)
    rng = random.Random(engine)
    pool = make_pool(rng)
    settings = {"data": str(tmp_path), "engine": engine, "isolation": isolation, "journal": JournalConfig()}
    store = embedded(**settings)
    quads = set()
    for step in range(examples(400)):
        write = add_prepared_quads(make_write(rng, pool))
        written = []
        try:
            (store.apply_update if isinstance(write, Update) else store.write_graph)(write, written.append)
        except RequestError:
            continue
        earlier, quads = quads, set(store.dataset.store)
        assert (set(written[0].inserted), set(written[0].deleted)) == (quads - earlier, earlier - quads), step
    graphs = set(store.dataset.store.named_graphs())
    store.close()
    store = embedded(**settings)
    assert (set(store.dataset.store), set(store.dataset.store.named_graphs())) == (quads, graphs)
    store.close()


def test_prepared_quads_need_the_same_rights():
    store = embedded()
    rights = Rights(None, frozenset([GRAPHS[1]]), frozenset())
    for graph, operation in [(GRAPHS[2], GraphStoreOperation.MERGE), (GRAPHS[1], GraphStoreOperation.REPLACE)]:
        for write in (
            GraphStoreWrite(operation, graph, "<urn:s> <urn:p> <urn:o> .\n", rights),
            GraphStoreWrite(operation, None, f"<urn:s> <urn:p> <urn:o> <{graph}> .\n", rights, is_whole_dataset=True),
        ):
            with pytest.raises(Forbidden):
                store.write_graph(add_prepared_quads(write))
    assert not len(store.dataset.store)
    store.close()


@pytest.mark.slow
def test_prepared_quads_refuse_a_literal_that_is_too_long():
    text = f"<urn:s> <urn:p> {Literal(chr(1) * (TermTooLong.MAX_BYTES // 6 + 10))} .\n"
    with pytest.raises(TermTooLong):
        read_document_lines(GraphStoreWrite(GraphStoreOperation.MERGE, None, text))


def test_large_delta_is_parsed_once_for_all_subscriptions_and_only_where_they_read(monkeypatch):
    parsed_lines = []

    def parse_quads(text):
        parsed_lines.extend(line for line in text.splitlines() if line.startswith(b"<urn:row"))
        return pyoxigraph.parse(text, RdfFormat.N_QUADS)

    triples = "".join(f"<urn:row{number}> <urn:p{number % 10}> <urn:o> .\n" for number in range(6000))
    write = add_prepared_quads(GraphStoreWrite(GraphStoreOperation.REPLACE, GRAPHS[1], triples))
    monkeypatch.setattr("triplewire.spu.dataflow.network._MAX_STORED_CHANGES", 100)
    monkeypatch.setattr(line_sets, "parse_quads", parse_quads)
    with AutomatedBroker() as broker:
        for number in range(3):
            broker.subscribe(f"SELECT * {{ GRAPH ?g {{ ?s <urn:p{number}> ?o }} }}")
            broker.subscribe(f"SELECT (COUNT(*) AS ?n) FROM <{GRAPHS[1]}> {{ ?s <urn:p{number}> ?o }}")
        broker.execute(write)
        broker.check_subscriptions()
    assert len(parsed_lines) == len(set(parsed_lines)) == 1800


def test_reasoner_sees_only_the_asserted_difference_of_a_large_put(monkeypatch):
    use_lines_for_few_quads(monkeypatch)
    subclass = f"<{EX}C> <http://www.w3.org/2000/01/rdf-schema#subClassOf> <{EX}D> .\n"
    members = [f"<{EX}s{n}> <http://www.w3.org/1999/02/22-rdf-syntax-ns#type> <{EX}C> .\n" for n in range(9)]
    with AutomatedBroker(inference={"rules": ["rdfs-plus"]}) as broker:
        broker.execute(GraphStoreWrite(GraphStoreOperation.REPLACE, None, "".join([subclass, *members])))
        reasoner = broker.store.derivers.reasoner
        sizes = []
        add_consequences = reasoner.add_consequences

        def record_size(delta, rights):
            sizes.append((len(delta.inserted), len(delta.deleted)))
            return add_consequences(delta, rights)

        monkeypatch.setattr(reasoner, "add_consequences", record_size)
        broker.execute(GraphStoreWrite(GraphStoreOperation.REPLACE, None, "".join([subclass, *members[1:]])))
        assert sizes == [(0, 1)]
        assert len(broker.select("SELECT ?s { ?s a :D }")) == 8
