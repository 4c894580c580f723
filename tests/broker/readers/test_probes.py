"""The figures that probes measure."""

import pytest
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad, Store

from triplewire.broker.readers.probes import MAX_COUNTED_SIZE, MAX_TERM_COUNT, GraphSet, Probe, run_probes

P, G, H = map(NamedNode, ["urn:p", "urn:g", "urn:h"])
DEFAULT = GraphSet(frozenset({DefaultGraph()}))


def fill(store, count, per_subject, per_object, graph=None):
    subjects = [BlankNode() for _ in range(count // per_subject)]
    store.extend(Quad(subjects[n % len(subjects)], P, Literal(n // per_object), graph) for n in range(count))
    return store


def measure(store, graphs=DEFAULT, subject=None, predicate="<urn:p>", object_=None):
    (measurement,) = run_probes(store, [Probe(graphs, subject, predicate, object_)])
    return measurement


@pytest.mark.parametrize("count", [600, 3 * MAX_TERM_COUNT])
@pytest.mark.parametrize("is_on_disk", [False, True])
def test_predicate_has_its_size_and_the_matches_of_a_subject_and_an_object(tmp_path, count, is_on_disk):
    store = fill(Store(tmp_path) if is_on_disk else Store(), count, per_subject=3, per_object=8)
    for predicate in ("<urn:p>", None):
        assert measure(store, predicate=predicate).figures[:3] == pytest.approx((count, 3, 8))


@pytest.mark.slow
def test_very_large_predicate_is_not_counted_but_stays_larger_than_any_counted_one():
    figures = measure(fill(Store(), MAX_COUNTED_SIZE + 10, per_subject=1, per_object=MAX_COUNTED_SIZE)).figures
    assert figures.size > MAX_COUNTED_SIZE + 10
    assert figures.per_object > MAX_TERM_COUNT


def test_constant_is_counted_by_its_value_up_to_the_limit():
    store = fill(Store(), MAX_TERM_COUNT + 100, per_subject=1, per_object=MAX_TERM_COUNT + 60)
    counts = [measure(store, object_=text).figures.size for text in ("0", "01", "2", "<not an IRI>")]
    assert counts == [MAX_TERM_COUNT, 40, 0, 0]


def measure_path(store, graphs=DEFAULT, subject=None, object_=None):
    (measurement,) = run_probes(store, [Probe(graphs, subject, "( <urn:p> )", object_, hop_predicates=("<urn:p>",))])
    return measurement.figures


@pytest.mark.parametrize("create_node", [BlankNode, lambda name: NamedNode(f"urn:{name}")])
@pytest.mark.parametrize("graphs", [GraphSet(frozenset({G})), GraphSet(None, is_named=True)])
def test_path_is_searched_in_both_directions_and_only_in_its_graphs(create_node, graphs):
    nodes = [NamedNode("urn:top"), *(create_node(f"n{number}") for number in range(1, 85))]
    store = Store()
    store.extend(Quad(nodes[number], P, nodes[(number - 1) // 4], G) for number in range(1, 85))
    store.add(Quad(nodes[0], P, NamedNode("urn:hidden")))
    size, upward, downward, _ = measure_path(store, graphs)
    assert size == 84
    assert upward < 4 < downward
    assert measure_path(store, graphs, object_="<urn:top>").size == 84
    assert measure_path(store, graphs, subject="<urn:top>").size == 0


@pytest.mark.parametrize("width", [1, 50])
def test_search_of_a_long_or_wide_path_is_cut_short(width):
    store = Store()
    store.extend(Quad(NamedNode(f"urn:{n // width}"), P, NamedNode(f"urn:{n + 1}")) for n in range(2 * MAX_TERM_COUNT))
    assert measure_path(store, subject="<urn:0>").size == MAX_TERM_COUNT


def test_probe_reads_only_its_graphs():
    store = Store()
    for graph, count in ((None, 1), (G, 10), (H, 100)):
        fill(store, count, per_subject=1, per_object=1, graph=graph)
    graph_sets = [
        DEFAULT,
        GraphSet(frozenset({G})),
        GraphSet(frozenset({G, DefaultGraph()})),
        GraphSet(frozenset()),
        GraphSet(None),
        GraphSet(None, is_named=True),
        GraphSet(frozenset({H}), is_named=True),
        GraphSet(frozenset(), is_named=True),
    ]
    assert [measure(store, graphs).figures.size for graphs in graph_sets] == [1, 10, 11, 0, 111, 110, 100, 0]
