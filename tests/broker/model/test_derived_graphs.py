"""The graphs that only the broker writes: their names, permissions, protection, dumps and removal."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from pyoxigraph import BlankNode, DefaultGraph, NamedNode, RdfFormat, Store, parse, serialize
from support.automation import PREFIXES, AutomatedBroker, retention
from support.stores import EX

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import Forbidden, InvalidSetting
from triplewire.broker.model import ClockTick, JournalReplayRequest, QuadDelta
from triplewire.broker.model.derived_graphs import (
    INFERRED_GRAPH,
    REPORT_GRAPH,
    DerivedKind,
    GraphSelection,
    extend_rights,
    parse_derived_graph,
)
from triplewire.broker.rdf_files.dumps import DumpMarkers
from triplewire.broker.rights import ALL_RIGHTS, Rights

G = NamedNode(f"{EX}g")
REPORT_OF_G = f"<urn:triplewire:report:{EX}g>"
INFERRED_OF_G = f"<urn:triplewire:inferred:{EX}g>"
DERIVED_GRAPHS = [str(INFERRED_GRAPH), str(REPORT_GRAPH), REPORT_OF_G, INFERRED_OF_G]
ASSERTED = ":a :p 1 GRAPH :g { :a :p 2 } GRAPH <urn:triplewire:dashboards> { :a :p 1 }"
DERIVED = f""":a :p 2 GRAPH :g {{ :a :p 1 }} GRAPH {INFERRED_GRAPH} {{ :a :p 2 }} GRAPH {INFERRED_OF_G} {{ :a :p 1 }}
    GRAPH {REPORT_GRAPH} {{ :a :p 1 }} GRAPH {REPORT_OF_G} {{ :a :p 2 }}"""


def parse_quads(*texts):
    store = Store()
    store.update(f"INSERT DATA {{ {' '.join(texts)} }}", prefixes=PREFIXES)
    return set(store)


@pytest.mark.parametrize("kind", DerivedKind)
@pytest.mark.parametrize(
    "iri", [None, "urn:a", "http://example.org/é?x=%5B#y", "http://[::1]:80/a%2F", "urn:triplewire:report"]
)
def test_name_leads_back_to_its_source(kind, iri):
    source = DefaultGraph() if iri is None else NamedNode(iri)
    assert parse_derived_graph(kind.name_graph(source)) == (kind, source)


@pytest.mark.parametrize("name", ["dashboards", "reports", "reports:urn:a", "report:", "report:7", "report:urn%3Aa"])
def test_other_names_of_the_namespace_are_ordinary_graphs(name):
    with AutomatedBroker(inference={"rules": ["rdfs-plus"]}) as broker:
        broker.update(f"INSERT DATA {{ GRAPH <urn:triplewire:{name}> {{ :a :p 1 }} }}")
        assert len(broker.quads) == 1


def test_selection_has_iris_and_prefixes_but_never_the_names_of_the_broker():
    graphs = [DefaultGraph(), G, NamedNode(f"{EX}g/1"), NamedNode("urn:a"), REPORT_GRAPH, BlankNode()]

    def select(*entries):
        return [number for number, graph in enumerate(graphs) if graph in GraphSelection(entries, "graphs")]

    assert select(G.value) == [1]
    assert select("default", f"{EX}g/*") == [0, 2]
    assert select("urn:*") == [3]
    assert select("*") == [0, 1, 2, 3]


@pytest.mark.parametrize("entry", ["", "site", "site*", "urn:a b", "urn:*:a", "urn:triplewire:*", "urn:triplewire:a"])
def test_invalid_entry_of_a_selection_names_the_setting(entry):
    with pytest.raises(InvalidSetting, match=r"some\.graphs"):
        GraphSelection([entry], "some.graphs")


@pytest.mark.parametrize(
    ("listed", "readable"),
    [
        ({G.value}, {G.value, INFERRED_OF_G[1:-1]}),
        ({"", G.value}, {"", REPORT_GRAPH.value, G.value, REPORT_OF_G[1:-1], INFERRED_OF_G[1:-1]}),
        ({""}, {"", REPORT_GRAPH.value}),
        ({"urn:unselected"}, {"urn:unselected"}),
        ({graph[1:-1] for graph in DERIVED_GRAPHS}, {INFERRED_GRAPH.value}),
    ],
)
def test_derived_graph_is_readable_with_its_source(listed, readable):
    selections = dict.fromkeys(DerivedKind, GraphSelection(["default", f"{EX}*"], "graphs"))
    assert extend_rights(Rights(frozenset(listed)), selections).readable_graphs == readable
    assert extend_rights(ALL_RIGHTS, selections) is ALL_RIGHTS


@pytest.mark.parametrize("graph", DERIVED_GRAPHS)
@pytest.mark.parametrize("rules", [[], ["rdfs-plus"]])
@pytest.mark.parametrize("update", ["CREATE GRAPH %s", "INSERT DATA { GRAPH %s { :a :p 1 } }", "ADD :g TO %s"])
def test_client_cannot_write_a_derived_graph(graph, rules, update):
    with AutomatedBroker(inference={"rules": rules}) as broker:
        broker.update(f"INSERT DATA {{ {ASSERTED} }}")
        with pytest.raises(Forbidden):
            broker.update(update % graph)
        assert broker.quads == parse_quads(ASSERTED)


@pytest.fixture
def reporting():
    """A broker with a report that no update changes."""
    with AutomatedBroker(retention=retention()) as broker:
        quads = parse_quads(f'GRAPH {REPORT_GRAPH} {{ :a :p 1 ; :at "2000-01-01T00:00:00Z"^^xsd:dateTime }}')
        broker.store.derivers.by_kind[DerivedKind.REPORT] = SimpleNamespace(
            recompute=lambda: QuadDelta(quads, frozenset())
        )
        broker.store.recompute_derived_graphs(DerivedKind.REPORT)
        yield broker


@pytest.mark.parametrize(
    "update",
    [
        *["DROP ALL", "CLEAR NAMED", "DROP GRAPH %s", "CLEAR GRAPH %s", "MOVE %s TO :g"],
        "CREATE GRAPH :empty ; COPY :empty TO %s",
        "DELETE DATA { GRAPH %s { :a :p 1 } }",
        "DELETE WHERE { GRAPH %s { :a :p ?o } }",
        "DELETE WHERE { GRAPH ?g { ?s ?p ?o } }",
        "INSERT { GRAPH ?g { :b :p 1 } } WHERE { GRAPH ?g {} }",
    ],
)
def test_update_leaves_a_derived_graph_as_it_is(reporting, update):
    before = reporting.quads
    reporting.update(update.replace("%s", str(REPORT_GRAPH)))
    assert {quad for quad in reporting.quads if quad.graph_name == REPORT_GRAPH} == before


def test_insertion_is_refused_even_if_the_derived_graph_has_the_triple(reporting):
    with pytest.raises(Forbidden):
        reporting.update(f"INSERT DATA {{ GRAPH {REPORT_GRAPH} {{ :a :p 1 }} }}")


def test_retention_ignores_derived_graphs(reporting):
    reporting.advance(3600)
    assert len(reporting.quads) == 2
    assert reporting.core.status().report["retention"]["watched"] == 0


def test_only_the_asserted_quads_of_a_dump_are_selected():
    dump = serialize(parse_quads(ASSERTED, DERIVED), format=RdfFormat.N_QUADS)
    markers = DumpMarkers(parse(dump, RdfFormat.N_QUADS))
    assert set(markers.select_asserted(parse(dump, RdfFormat.N_QUADS))) == parse_quads(ASSERTED)


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_start_removes_the_derived_graphs_of_features_that_are_off(tmp_path, engine):
    dataset = open_dataset(StoreConfig(data=str(tmp_path), engine=engine), JournalConfig())
    dataset.write_delta(QuadDelta(parse_quads(ASSERTED, DERIVED), frozenset()))
    dataset.close()
    with AutomatedBroker(store={"data": str(tmp_path), "engine": engine}) as broker:
        assert broker.quads == parse_quads(ASSERTED)
        assert broker.select("SELECT ?g { GRAPH ?g {} }") == ["g", "urn:triplewire:dashboards"]


def test_new_writer_removes_the_derived_graphs_of_features_that_are_off():
    with AutomatedBroker() as broker:
        broker.core.end_term()
        broker.execute(JournalReplayRequest(QuadDelta(parse_quads(ASSERTED, DERIVED), frozenset()), 1))
        assert broker.quads == parse_quads(ASSERTED, DERIVED)
        broker.core.start_term()
        broker.execute(ClockTick())
        assert broker.quads == parse_quads(ASSERTED)


@pytest.mark.parametrize(
    "update",
    [
        *["CREATE GRAPH %s", "CREATE SILENT GRAPH %s", "INSERT DATA { GRAPH %s { :a :p 1 } }"],
        "INSERT { GRAPH %s { :a :p 1 } } WHERE {}",
    ],
)
def test_writing_what_a_derived_graph_already_has_is_refused_too(reporting, update):
    with pytest.raises(Forbidden):
        reporting.update(update % REPORT_GRAPH)


def test_only_self_selects_the_own_graphs_of_users():
    graphs = [NamedNode("urn:triplewire:user:client:ann"), NamedNode("urn:triplewire:dashboards"), G, DefaultGraph()]
    assert [graph in GraphSelection(["self"], "graphs") for graph in graphs] == [True, False, False, False]
    assert [graph in GraphSelection(["*", "urn:*"], "graphs") for graph in graphs] == [False, False, True, True]
