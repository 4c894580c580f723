"""The persistent state of an input."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace

import pytest

from triplewire.broker.telemetry import losses
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.state.input_state import IdempotencyKey, InputConnectorStateFile


def message(mark, *, is_new=False):
    return InputMessage("a", b"", None, delivery_id=mark, is_first_delivery=is_new)


def test_redelivered_message_gets_the_same_idempotency_key_after_a_restart(tmp_path):
    with closing(InputConnectorStateFile(tmp_path / "a.db")) as state:
        first = [key.text for key in state.assign_idempotency_keys([message("1"), message("2"), message("")])]
    with closing(InputConnectorStateFile(tmp_path / "a.db")) as again:
        assert again.mqtt_or_kafka_client_name == state.mqtt_or_kafka_client_name
        assert again.assign_idempotency_keys([message("2"), message("1")]) == [
            IdempotencyKey(first[1], True),
            IdempotencyKey(first[0], True),
        ]
        new = again.assign_idempotency_keys([message("2", is_new=True), message("3")])
        assert len({*first, *(key.text for key in new)}) == 5
        assert not any(key.is_from_earlier_delivery for key in new)
        assert first[2] == ""
        assert again.assign_idempotency_keys([message("2")]) == [IdempotencyKey(new[0].text, True)]


def test_idempotency_keys_share_a_prefix_and_have_rising_numbers():
    with closing(InputConnectorStateFile(None)) as state:
        keys = state.assign_idempotency_keys([message(str(number % 7), is_new=True) for number in range(50)])
    names, numbers = zip(*(key.text.split(":") for key in keys), strict=True)
    assert len(set(names)) == 1
    assert [*map(int, numbers)] == sorted({*map(int, numbers)})


@pytest.mark.slow
def test_redelivery_is_recognized_with_twelve_thousand_messages_in_flight():
    with closing(InputConnectorStateFile(None, in_flight=12_000)) as state:
        state.assign_idempotency_keys([message(str(number)) for number in range(12_000)])
        assert state.assign_idempotency_keys([message("0")])[0].is_from_earlier_delivery


def test_loss_outlasts_a_restart_until_its_report_has_ended(tmp_path, monkeypatch):
    with closing(InputConnectorStateFile(tmp_path / "a.db")) as state:
        state.losses.record("inputs.a", "a loss")
    with closing(InputConnectorStateFile(tmp_path / "a.db")) as state:
        assert (state.losses.description, state.losses.needs_upkeep) == ("a loss", False)
    with monkeypatch.context() as patch:
        patch.setattr(losses, "REPORT_DURATION_S", 0)
        with closing(InputConnectorStateFile(tmp_path / "a.db")) as state:
            assert state.losses.needs_upkeep
            state.losses.run_upkeep()
            assert not state.losses.needs_upkeep
    with closing(InputConnectorStateFile(tmp_path / "a.db")) as state:
        assert not state.losses.description


def test_loss_whose_report_ends_while_the_input_runs_is_not_reported_after_a_restart(tmp_path, monkeypatch):
    with monkeypatch.context() as patch, closing(InputConnectorStateFile(tmp_path / "a.db")) as state:
        state.losses.record("inputs.a", "a loss")
        assert not state.losses.needs_upkeep
        patch.setattr(losses, "REPORT_DURATION_S", 0)
        state.losses.report.resume("a loss")
        assert state.losses.needs_upkeep
        state.losses.run_upkeep()
    with closing(InputConnectorStateFile(tmp_path / "a.db")) as state:
        assert not state.losses.description


def test_previous_mqtt_topic_is_reported_as_stale_until_the_new_subscription_is_confirmed():
    with closing(InputConnectorStateFile(None)) as state:
        assert state.record_pending_mqtt_subscription("a") == ([], False)
        state.confirm_mqtt_subscription("a")
        assert state.record_pending_mqtt_subscription("a") == ([], True)
        assert state.record_pending_mqtt_subscription("b") == (["a"], False)
        assert state.record_pending_mqtt_subscription("a") == (["b"], False)
        state.confirm_mqtt_subscription("a")
        assert state.record_pending_mqtt_subscription("a") == ([], True)


@pytest.mark.parametrize("are_received_together", [False, True])
def test_reused_packet_identifier_no_longer_marks_a_repetition(are_received_together):
    def publish(packet_id, body, *, is_new=True):
        return replace(message(f"{packet_id} {body}", is_new=is_new), released_id_prefix=f"{packet_id} ")

    messages = [publish(1, "open"), publish(11, "open"), publish(1, "closed")]
    messages += [
        publish(1, "closed", is_new=False),
        publish(1, "open", is_new=False),
        publish(11, "open", is_new=False),
    ]
    with closing(InputConnectorStateFile(None)) as state:
        reads = [messages] if are_received_together else [[each] for each in messages]
        keys = [key for read in reads for key in state.assign_idempotency_keys(read)]
    assert [key.is_from_earlier_delivery for key in keys[3:]] == [True, False, True]
