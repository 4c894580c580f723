"""The store of an input's refused messages, against a list."""

from __future__ import annotations

import json
import random
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from triplewire.broker.replication.journal_state import JournalState, encode_state_changes
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS, Refusal
from triplewire.gates.connectors.state.shared_tables import ConnectorSession

MAX_BYTES = 4000
TIME = datetime(2026, 5, 4, 12, 0, 0, 123456, UTC)


class ImmediateState:
    """Shared state that commits each change at once."""

    def __init__(self):
        self.state = JournalState()

    def open_session(self, namespace):
        return SimpleNamespace(
            initial_entries=dict(self.state.get_entries(namespace)),
            put=lambda changes: self.state.apply_message(b"".join(encode_state_changes(namespace, changes))),
        )


def content(message):
    return message.topic, message.body, message.timestamp, message.kafka_record_key, message.is_mqtt_retained


@pytest.mark.slow
@pytest.mark.parametrize("is_shared", [False, True], ids=["file", "kafka"])
@pytest.mark.parametrize("seed", range(3))
def test_each_message_is_stored_removed_or_counted_as_lost_across_restarts(tmp_path, seed, is_shared):
    rng, shared = random.Random(seed), ImmediateState()

    def open_state():
        if is_shared:
            return InputConnectorStateFile(None, session=ConnectorSession(shared, "inputs/a"))
        return InputConnectorStateFile(tmp_path / "a.db")

    state, added, removed = open_state(), [], set()
    for _ in range(25):
        body = rng.randbytes(rng.choice([0, 10, 700, 700, MAX_BYTES]))
        message = InputMessage(
            "é/1", body, rng.choice([TIME, None]), rng.choice(["k", None]), is_mqtt_retained=not body
        )
        added.append(content(message))
        state.set_aside.add([Refusal(message, "why", f"key:{len(added)}")], MAX_BYTES)
        if rng.random() < 0.3 and state.set_aside.remove(range(number := rng.randint(1, len(added)), number + 1)):
            removed.add(number)
        summary = state.set_aside.summary
        state.close()
        state = open_state()
        page = state.set_aside.read_page(ALL_NUMBERS)
        assert state.set_aside.summary == summary
        assert [content(stored.message) for stored in page] == [added[stored.number - 1] for stored in page]
        assert (summary.message_count, summary.dropped_count) == (len(page), len(added) - len(removed) - len(page))
        assert sum(len(stored.message.body) for stored in page) <= summary.size_bytes <= MAX_BYTES
        assert len(body) == MAX_BYTES or len(added) in {*removed, *(stored.number for stored in page)}
    assert state.set_aside.find_deliveries(["key:1", "key:99"]) == {"key:1"}
    state.close()


def test_main_namespace_has_only_the_tables_that_earlier_versions_can_load():
    shared = ImmediateState()
    state = InputConnectorStateFile(None, session=ConnectorSession(shared, "inputs/a"))
    message = InputMessage("t", b"x", None, delivery_id="1")
    state.assign_idempotency_keys([message])
    state.confirm_mqtt_subscription("t")
    state.set_aside.add([Refusal(message, "why")], MAX_BYTES)
    state.close()
    assert {json.loads(key)[0] for key in shared.state.get_entries("inputs/a")} == {"input", "taken", "subscriptions"}
