"""A connector that starts from the shared state continues exactly like one that kept its SQLite file."""

import random
from collections import Counter

import pytest

from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.replication.journal_state import JournalState, encode_state_changes
from triplewire.broker.replication.topic import STATE_KEY, split_into_messages
from triplewire.gates.connectors.events import QueryResultsChange
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.state.event_queue import UndeliveredEventQueue
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.state.positions import PartitionPosition


class ImmediateSession:
    """A session that commits each change at once, in small messages."""

    def __init__(self):
        self.state = JournalState()

    @property
    def initial_entries(self):
        return dict(self.state.get_entries("test"))

    def put(self, changes):
        for message in split_into_messages(STATE_KEY, b"".join(encode_state_changes("test", changes)), 100):
            self.state.apply_message(message.value)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_queue_is_the_same_after_each_takeover(seed):
    rng, session, config = random.Random(seed), ImmediateSession(), OutputConfig()
    queue = UndeliveredEventQueue(None, config, session=session)
    for _ in range(15):
        rows = Counter(f'{{"o":{{"type":"literal","value":"é{rng.randrange(5)}"}}}}' for _ in range(4))
        results = QueryResultsChange(("o",), rows, Counter(), is_initial_results=True)
        queue.enqueue_result_changes([results])
        if (oldest := queue.peek(2)) and rng.random() < 0.5:
            queue.remove_delivered(oldest)
        elif oldest:
            queue.split_oversized_event(oldest[0], 1000, must_shrink=True)
        previous, queue = queue, UndeliveredEventQueue(None, config, session=session)
        queue.enqueue_result_changes([results])
        assert (queue.subscription_id, queue.peek(1000)) == (previous.subscription_id, previous.peek(1000))


def test_existing_file_becomes_the_shared_state_and_is_replaced_by_it_later(tmp_path):
    session, message = ImmediateSession(), InputMessage("t", b"", None, delivery_id="1")
    states = []
    for name, shared in ("a", None), ("b", None), ("a", session), ("b", session):
        state = InputConnectorStateFile(tmp_path / name, session=shared)
        states.append((state.mqtt_or_kafka_client_name, state.assign_idempotency_keys([message])[0].text))
        state.close()
    assert states[0] == states[2] == states[3] != states[1]


def test_reused_delivery_id_replaces_its_shared_key():
    session, message = (
        ImmediateSession(),
        InputMessage("t", b"", None, delivery_id="1", is_first_delivery=True),
    )
    _, key = InputConnectorStateFile(None, session=session).assign_idempotency_keys([message, message])
    redelivered = InputMessage("t", b"", None, delivery_id="1")
    assert InputConnectorStateFile(None, session=session).assign_idempotency_keys([redelivered])[0].text == key.text


def test_position_is_shared_together_with_the_next_keys():
    session, position = ImmediateSession(), PartitionPosition.start_at("cluster", "id", 7)
    state = InputConnectorStateFile(None, session=session)
    state.positions.update("t", [(0, position)], is_durable=False)
    assert InputConnectorStateFile(None, session=session).positions.read("t") == {}
    state.assign_idempotency_keys([InputMessage("t", b"", None, delivery_id="1")])
    assert InputConnectorStateFile(None, session=session).positions.read("t") == {0: position}
