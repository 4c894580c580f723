"""The estimated times at which the messages of a backlog were sent, against their true times."""

import math
import random
from collections import deque
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from triplewire.gates.connectors.inputs.delivery import Delivery
from triplewire.gates.connectors.inputs.send_times import SendTimes
from triplewire.gates.connectors.message import InputMessage

START_S = 1_700_000_000
HOUR_S = 3600


def deliver(device, time_s, arrival_s=100 * HOUR_S):
    element = SimpleNamespace(time=datetime.fromtimestamp(START_S + time_s, UTC), values={"sensor": device})
    message = InputMessage("topic", b"", datetime.fromtimestamp(START_S + arrival_s, UTC))
    return Delivery(message, converted=SimpleNamespace(elements=[element]))


def list_turns(deliveries, interrupted_at_s=-math.inf):
    """Return the time that the other inputs have reached when each message is applied."""
    send_times = SendTimes(START_S + interrupted_at_s)
    remaining, window = deque(deliveries), deque()
    turns = [-math.inf]
    while remaining or window:
        while remaining and len(window) < 64:
            window.extend(remaining.popleft() for _ in range(min(50, len(remaining))))
        send_times.estimate(window)
        turns.append(max(turns[-1], window.popleft().sent_at_s - START_S))
    return turns[1:]


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("burst_size", [1, 5])
@pytest.mark.parametrize(
    "errors_s", [[HOUR_S], [120], [-HOUR_S], [HOUR_S, HOUR_S], [2 * HOUR_S, HOUR_S], [HOUR_S, -HOUR_S], [-600, -HOUR_S]]
)
def test_devices_with_right_clocks_get_their_turns_on_time(errors_s, burst_size, seed):
    generator = random.Random(seed)
    messages = []
    for device, error_s in enumerate([*errors_s, 0, 0, 0, 0, 0, 0]):
        sent_at_s = generator.randrange(300)
        while sent_at_s < 3 * HOUR_S:
            messages += [(sent_at_s + step / 8, device, error_s) for step in range(burst_size if error_s else 1)]
            sent_at_s += generator.randrange(20, 400)
    messages.sort()
    turns = list_turns([deliver(device, sent_at_s + error_s) for sent_at_s, device, error_s in messages])
    errors = [turn - sent_at_s for turn, (sent_at_s, _, error_s) in zip(turns, messages, strict=True) if not error_s]
    assert max(map(abs, errors[:-6])) <= 1  # the last messages have too few others after them


def test_reading_from_the_future_decides_between_two_devices():
    messages = [("ahead", HOUR_S), ("right", 10), ("ahead", 2 * HOUR_S), ("right", HOUR_S + 10)]
    turns = list_turns([deliver(*message, arrival_s=HOUR_S + 20) for message in messages])
    assert turns[1::2] == [10, HOUR_S + 10]


def test_states_that_a_gateway_publishes_again_are_no_evidence():
    live = [("valve", 600), ("window", 1200), ("valve", 1800)]
    cached = [*live[1:], *((f"idle {number}", -100 * number) for number in range(1, 20))]
    assert list_turns([deliver(*message) for message in live + cached], interrupted_at_s=0)[:3] == [600, 1200, 1800]


def test_missed_readings_that_follow_the_live_ones_are_no_evidence():
    live = [(device, HOUR_S) for device in "abc"]
    missed = [(device, time_s) for device in "bc" for time_s in (600, 1200)]
    assert list_turns([deliver(*message) for message in live + missed])[:3] == [HOUR_S] * 3


def test_message_keeps_its_time_against_a_single_other_device():
    messages = [("right", 600), ("behind", 10), ("right", 1200), ("behind", 610)]
    assert list_turns([deliver(*message) for message in messages])[::2] == [600, 1200]
