"""Property tests that compare replays with an overlap against a simple list model."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from support.stepped import ids, item

from triplewire.broker.config import StreamConfig
from triplewire.broker.wire.items import HEARTBEAT_COMMAND, create_command_event
from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.replay.buffer import ReplayBuffer

STEPS = st.lists(st.tuples(st.integers(0, 30), st.booleans()), max_size=40)
SET_BACK = st.lists(st.tuples(st.integers(-60, 60), st.booleans()), max_size=40)


class HistoryModel:
    """A history together with plain lists of all its entries and of the retained ones."""

    def __init__(self, steps, most):
        self.history = ReplayBuffer("events", StreamConfig(history_items=most), lambda: 1e6)
        self.all = []
        now = 1000.0
        for number, (later, is_sign) in enumerate(steps, 1):
            now += later / 10
            created = create_command_event(HEARTBEAT_COMMAND, f"e{number}") if is_sign else item(f"e{number}")
            self.all.append(StreamEntry(number, created, now))
            self.history.add(self.all[-1:])
        self.kept = [entry for entry in self.all if entry.event.command is None][-most:]

    def replay(self, entry, overlap_s):
        """Return the expected event IDs, found by walking back from `entry` while entries are within the overlap."""
        begin = sum(kept.event_number <= entry.event_number for kept in self.kept)
        while begin and self.kept[begin - 1].accepted_at >= entry.accepted_at - overlap_s:
            begin -= 1
        return ids(self.kept[begin:])


@given(STEPS, st.integers(1, 40), st.integers(0, 100))
def test_overlap_replay_matches_list_model(steps, most, tenths):
    model = HistoryModel(steps, most)
    overlap_s = tenths / 10
    for entry in model.all:
        event_id = entry.event.event_id
        if model.history.find_last_seen_event_number(event_id) is None:
            assert ids(model.history.select_events_to_replay(event_id, overlap_s=overlap_s)) == ids(model.kept)
            assert model.history.seconds_retained_before_event(event_id, overlap_s) is None
            continue
        expected = (
            model.replay(entry, overlap_s)
            if overlap_s
            else ids(model.history.select_events_to_replay(event_id).entries)
        )
        assert ids(model.history.select_events_to_replay(event_id, overlap_s=overlap_s)) == expected
        assert 0 <= model.history.seconds_retained_before_event(event_id, overlap_s) <= overlap_s


@given(SET_BACK, st.integers(1, 40), st.integers(1, 100))
def test_clock_set_back_never_shortens_replay(steps, most, tenths):
    model = HistoryModel(steps, most)
    for entry in model.all:
        if model.history.find_last_seen_event_number(entry.event.event_id) is not None:
            results = ids(model.history.select_events_to_replay(entry.event.event_id, overlap_s=tenths / 10))
            expected = model.replay(entry, tenths / 10)
            assert results[len(results) - len(expected) :] == expected
