"""Records that a follower holds back, and their merging."""

from __future__ import annotations

from random import Random

import pytest
from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad

from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.journal.authors import LOAD_ORIGIN, encode_author, read_author
from triplewire.broker.journal.feed import JournalFeedParser, JournalHeartbeat
from triplewire.broker.journal.quad_lines import WRITER_VERSION
from triplewire.broker.journal.record import JournalRecord, encode_record
from triplewire.broker.journal.record_kinds import RecordKind
from triplewire.broker.model import QuadDelta
from triplewire.broker.replication.held_records import HeldRecords, merge_records
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

KINDS = {"u": RecordKind.UPDATE, "l": RecordKind.LOAD, "i": RecordKind.INFERENCE, "e": RecordKind.END_OF_INFERENCE}
LATE_MS = 3_600_000
GRAPHS = [NamedNode("urn:g1"), NamedNode("urn:g2")]
QUADS = [Quad(GRAPHS[0], GRAPHS[1], Literal(n), graph) for n in range(3) for graph in (DefaultGraph(), *GRAPHS)]


def build_frame(sequence, kind, delta):
    origin = LOAD_ORIGIN if kind is RecordKind.LOAD else encode_author(kind.value)
    record = JournalRecord.from_delta(delta, sequence, sequence, origin)
    (frame,) = JournalFeedParser(10**6).feed(encode_record(record))
    return frame


@pytest.mark.parametrize(
    ("changes", "released_by_heartbeat"),
    [("u lli u", ""), ("l l u i", ""), ("eului u", ""), ("u", "l l"), ("", "lle u l"), ("li", "e")],
)
def test_records_without_rules_wait_for_the_inference_or_a_heartbeat(changes, released_by_heartbeat):
    letters = (changes + released_by_heartbeat).replace(" ", "")
    frames = [build_frame(n, KINDS[letter], QuadDelta(set(), set())) for n, letter in enumerate(letters)]

    def describe(groups):
        return " ".join("".join(letters[frame.sequence_number] for frame in group) for group in groups)

    record_buffer = HeldRecords()
    assert describe(group for frame in frames for group in record_buffer.add(frame)) == changes
    assert record_buffer.release_at_heartbeat(JournalHeartbeat(len(frames), LATE_MS)) == []
    if letters.endswith("e"):  # the leader may be restarted with its rules at any moment
        assert record_buffer.release_at_heartbeat(JournalHeartbeat(len(frames) - 1, 1000)) == []
    assert (
        describe(record_buffer.release_at_heartbeat(JournalHeartbeat(len(frames) - 1, LATE_MS)))
        == released_by_heartbeat
    )


@pytest.mark.parametrize("name", ["load", "inference", "first inference", "end of inference"])
def test_update_of_a_client_with_the_name_of_a_kind_is_not_held(name):
    record = JournalRecord.from_delta(QuadDelta(set(), set()), 1, 1, encode_author(name))
    (frame,) = JournalFeedParser(10**6).feed(encode_record(record))
    assert RecordKind.from_origin(record.receipt_and_client) is RecordKind.UPDATE
    assert read_author(record).client_id == name
    assert HeldRecords().add(frame) == [[frame]]


@pytest.mark.parametrize("seed", range(50))
def test_merged_records_are_the_exact_difference_of_the_two_states(seed):
    rng = Random(seed)
    leader, follower = OxigraphStore(), OxigraphStore()

    def write_random_delta():
        old = set(leader.quads_for_pattern(None, None, None))
        dropped = frozenset(graph for graph in leader.named_graphs() if rng.random() < 0.3)
        new = {quad for quad in QUADS if quad.graph_name not in dropped and rng.random() < 0.3}
        delta = QuadDelta(new - old, old - new, dropped_graphs=dropped)
        write_delta(leader, delta)
        return delta

    write_delta(follower, write_random_delta())
    frames = [build_frame(sequence, RecordKind.LOAD, write_random_delta()) for sequence in range(rng.randint(2, 5))]
    delta = merge_records(frames, WRITER_VERSION, follower).delta
    old, new = (set(store.quads_for_pattern(None, None, None)) for store in (follower, leader))
    assert (set(delta.inserted), set(delta.deleted)) == (new - old, old - new)
    assert delta.dropped_graphs == set(follower.named_graphs()) - set(leader.named_graphs())
    write_delta(follower, delta)
    assert set(follower.named_graphs()) == set(leader.named_graphs())
