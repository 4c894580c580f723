"""Tests for combining many records into one net change."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from support.deltas import ModelDataset, examples, histories

from triplewire.broker.journal.line_states import PRESENT
from triplewire.broker.journal.quad_lines import (
    format_graph_name,
    parse_graph_name,
    parse_quads,
    serialize_quads,
)
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.journal.recovery import NetDatasetChange


def make_records(history):
    return [JournalRecord.from_delta(delta, number, 0, "") for number, delta in enumerate(history.deltas, 1)]


def apply_net_change(net, world):
    """Return the dataset that results from applying a net change to `world`."""
    remaining = net.lines.exclude_from(serialize_quads(world.quads))
    text = remaining + b"".join(net.lines.iter_chunks(PRESENT, 100))
    named = dict.fromkeys(map(format_graph_name, world.graphs), True) | net.is_present_by_graph
    return ModelDataset(
        frozenset(parse_quads(text)),
        frozenset(parse_graph_name(name) for name, is_present in named.items() if is_present),
    )


@given(histories(), st.data())
@examples()
def test_redo_reaches_the_final_state_from_any_intermediate_state(history, data):
    """Replay is idempotent, which is why a snapshot may include later records."""
    snapshot_position = data.draw(st.integers(0, len(history.deltas)))
    since = data.draw(st.integers(0, snapshot_position))
    net = NetDatasetChange()
    for record in make_records(history)[since:]:
        net.apply_record(record)
    assert apply_net_change(net, history.worlds[snapshot_position]) == history.worlds[-1]


@given(histories(), st.data())
@examples()
def test_undo_restores_the_earlier_quads_and_at_least_the_earlier_graphs(history, data):
    target = data.draw(st.integers(0, len(history.deltas)))
    snapshot_position = data.draw(st.integers(target, len(history.deltas)))
    net = NetDatasetChange()
    for record in make_records(history)[target:]:
        net.revert_record(record)
    result = apply_net_change(net, history.worlds[snapshot_position])
    assert result.quads == history.worlds[target].quads
    assert result.graphs >= history.worlds[target].graphs


@given(histories(), st.data())
@examples()
def test_redo_and_undo_reach_the_target_from_any_snapshot(history, data):
    target, snapshot_position = (data.draw(st.integers(0, len(history.deltas))) for _ in range(2))
    since = data.draw(st.integers(0, min(target, snapshot_position)))
    net = NetDatasetChange()
    for record in make_records(history)[since:]:
        if record.sequence_number <= target:
            net.apply_record(record)
        else:
            net.revert_record(record)
    assert apply_net_change(net, history.worlds[snapshot_position]).quads == history.worlds[target].quads
