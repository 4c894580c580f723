"""The selection of quads on the lines of a dump, compared with that on parsed quads."""

from __future__ import annotations

import io
from contextlib import closing
from itertools import groupby
from random import Random

import pytest
from pyoxigraph import DefaultGraph, NamedNode, Quad, RdfFormat, parse, serialize
from support.examples import examples
from support.random_quads import GRAPHS, generate_quads

from triplewire.broker.model.derived_graphs import INFERRED_GRAPH, DerivedKind
from triplewire.broker.rdf_files.dumps import DumpMarkers, build_marker
from triplewire.broker.rdf_files.line_spool import LineSpool
from triplewire.clients.commands.export_content import ExportContent

SELECTIONS = (None, None, DefaultGraph(), INFERRED_GRAPH, *(NamedNode(graph[1:-1]) for graph in GRAPHS[1:]))


def export(quads, selection, format_, chunk_bytes=4096):
    dump = serialize(quads, format=RdfFormat.N_QUADS)
    chunks = (dump[start : start + chunk_bytes] for start in range(0, len(dump), chunk_bytes))
    file = io.BytesIO()
    with closing(LineSpool()) as spool:
        content = ExportContent(chunks, selection, spool)
        content.check(format_)
        content.write(file, format_, {"e": "http://e/", "unused": "http://unused/"})
    return content, file.getvalue()


def generate_dump(random):
    quads = generate_quads(random, random.choice([0, 5, 50, 1500]))
    if random.random() < 0.7:
        markers = [build_marker(quad) for quad in quads if random.random() < 0.2]
        reports = [Quad(*quad.triple, DerivedKind.REPORT.name_graph(quad.graph_name)) for quad in quads[:2]]
        quads += markers + reports
    random.shuffle(quads)
    return quads


@pytest.mark.slow
@pytest.mark.hypothesis
def test_lines_select_the_same_quads_as_the_markers_of_parsed_quads():
    for seed in range(examples(1000)):
        random = Random(seed)
        dump = generate_dump(random)
        selection = random.choice(SELECTIONS)
        formats = [RdfFormat.N_QUADS, RdfFormat.TRIG]
        if selection is not None:
            formats += [RdfFormat.N_TRIPLES, RdfFormat.TURTLE]
        format_ = random.choice(formats)
        markers = DumpMarkers(dump)
        selected = [quad for quad in dump if selection is None or quad.graph_name == selection]
        expected = selected if selection == INFERRED_GRAPH else list(markers.select_asserted(selected))
        if not format_.supports_datasets:
            expected = [Quad(*quad.triple) for quad in expected]

        content, document = export(dump, selection, format_, random.choice([50, 100_000]))

        assert sorted(map(str, parse(document, format_))) == sorted(map(str, expected)), seed
        assert content.triple_count == len(expected), seed
        assert content.inferred_count == sum(map(markers.is_inferred, selected)), seed


@pytest.mark.parametrize(("format_", "selection"), [(RdfFormat.TRIG, None), (RdfFormat.TURTLE, DefaultGraph())])
def test_each_graph_and_each_of_its_subjects_is_written_once(format_, selection):
    _, document = export(generate_quads(Random(1), 500), selection, format_)

    quads = list(parse(document, format_))
    graphs = [graph for graph, _ in groupby(quad.graph_name for quad in quads)]
    subjects = [key for key, _ in groupby((quad.graph_name, quad.subject) for quad in quads)]
    assert graphs[0] == DefaultGraph()
    assert len(graphs) == len(set(graphs))
    assert len(subjects) == len(set(subjects))
    assert document.count(b" .\n") == len(subjects) + document.count(b"@prefix")
    assert b"unused" not in document
