"""The detection of messages that wait at an MQTT server, from samples that are taken once a second."""

from __future__ import annotations

import pytest

from triplewire.clients.mqtt.server_queue import ServerQueueDetector, WindowSample


@pytest.mark.parametrize(
    ("samples", "expected"),
    [
        pytest.param([(0, 0), (20, 5), (20, 90), (20, 90), (7, 200)], [None, None, 1, 1, None], id="hidden window"),
        pytest.param([(0, 0), (100, 0), (100, 0), (99, 1)], [None, 1, 1, None], id="window of in_flight"),
        pytest.param([(0, 0), (20, 0), (20, 0), (115, 5), (110, 10)], [None, None, None, 1, None], id="growing window"),
        pytest.param([(10, 5), (30, 10), (60, 15), (40, 35)], [None] * 4, id="all messages arrive"),
        pytest.param([(3, 0), (3, 0), (3, 0)], [None] * 3, id="client is stuck"),
        pytest.param([(2, 9), (1, 20), (2, 30), (0, 40), (0, 50)], [None] * 5, id="steady flow"),
    ],
)
def test_server_holds_messages_only_while_it_keeps_its_window_full(samples, expected):
    detector = ServerQueueDetector(in_flight=100, connected_at=0)
    results = []
    for now, sample in enumerate(samples, 1):
        detector.add_sample(WindowSample(*sample), now)
        results.append(detector.holding_since)
    assert results == expected


@pytest.mark.parametrize(
    ("samples", "first_proof"),
    [
        pytest.param([(0, 0)], 1, id="no backlog"),
        pytest.param([(20, 0), (400, 19), (790, 40), (600, 900)], 4, id="a window for each acknowledgment"),
        pytest.param([(20, 0), (20, 0), (20, 50), (3, 90)], 4, id="fixed window"),
        pytest.param([(3, 0), (5, 0)], 2, id="window with room"),
    ],
)
def test_backlog_ends_only_when_a_sample_proves_the_queue_empty(samples, first_proof):
    detector = ServerQueueDetector(in_flight=1000, connected_at=0)
    for now, sample in enumerate(samples, 1):
        detector.add_sample(WindowSample(*sample), now)
        assert detector.has_been_empty == (now >= first_proof)
