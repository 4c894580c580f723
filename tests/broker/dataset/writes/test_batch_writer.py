"""Writing in batches gives the dataset that one transaction gives, also after an interruption."""

from __future__ import annotations

from dataclasses import replace
from unittest import mock

import pyoxigraph
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import DefaultGraph
from support.deltas import ModelDataset, examples, histories

from triplewire.broker.dataset.writes.batch_writer import BatchWriter
from triplewire.broker.journal import line_sets
from triplewire.broker.journal.line_sets import QuadLines
from triplewire.broker.journal.quad_lines import parse_quads
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.model import QuadDelta


@given(histories(), st.sampled_from([frozenset, QuadLines]))
@examples()
def test_deltas_lead_to_the_states_of_the_model(history, make_set):
    store = pyoxigraph.Store()
    for delta, world in zip(history.deltas, history.worlds[1:], strict=True):
        emptied_graphs = frozenset({DefaultGraph()} - {quad.graph_name for quad in world.quads})
        sets = {"inserted": make_set(delta.inserted), "deleted": make_set(delta.deleted)}
        with mock.patch.object(line_sets, "LINES_PER_BATCH", 2):
            BatchWriter(store).write_delta(replace(delta, emptied_graphs=emptied_graphs, **sets))
        assert ModelDataset.of(store) == world


@given(histories(), st.data())
@examples()
def test_replay_completes_a_store_that_has_any_part_of_the_records(history, data):
    records = [JournalRecord.from_delta(delta, 1, 0, "") for delta in history.deltas]
    flushed_count = data.draw(st.integers(0, len(records)))
    written_count = data.draw(st.integers(flushed_count, len(records)))
    store = pyoxigraph.Store()
    writer = BatchWriter(store)
    for record in records[:written_count]:
        writer.write_record(record)
    for delta in history.deltas[written_count : written_count + 1]:
        for quads, change in ((delta.deleted, store.remove), (delta.inserted, store.add)):
            for quad in sorted(quads, key=str):
                if data.draw(st.booleans()):
                    change(quad)
    for record in records[flushed_count:]:
        writer.write_record(record)
    assert ModelDataset.of(store) == history.worlds[-1]


def test_each_odd_term_is_deleted_and_its_lookalike_stays():
    lines = [
        r'<urn:s> <urn:p> "\\u0041 \" } \n \u0000 # \uFFFF" .',
        '<urn:s> <urn:p> "a"@en--rtl .',
        '<urn:s> <urn:p> "1x"^^<http://www.w3.org/2001/XMLSchema#integer> .',
        "<urn:s> <urn:p> <relative> .",
        "<urn:s> <urn:p> <http://e/a/../b> .",
        "<urn:s> <urn:p> <<( <urn:s> <urn:p> _:b )>> .",
        "<urn:s> <urn:p> <<( <urn:s> <urn:p> <urn:o> )>> .",
        "<urn:s> <urn:p> <urn:o> <urn:g> .",
    ]
    kept = '<urn:s> <urn:p> <urn:o> .\n<urn:s> <urn:p> <http://e/b> .\n<urn:s> <urn:p> "a"@en .'
    for line in lines:
        store = pyoxigraph.Store()
        store.extend(parse_quads(f"{kept}\n{line}\n".encode()))
        BatchWriter(store).write_delta(QuadDelta(frozenset(), QuadLines(parse_quads(line.encode()))))
        assert set(store) == set(parse_quads(kept.encode())), line
