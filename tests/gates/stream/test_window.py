"""Tests for the adaptive batching window."""

from __future__ import annotations

import math
import random

import pytest

from triplewire.gates.stream.window import (
    BATCH_PERIOD_TO_SEND_TIME_RATIO,
    SEND_TIME_DECAY_HALF_LIFE_S,
    BatchingWindow,
)


def test_first_event_after_quiet_period_is_due_immediately():
    window = BatchingWindow(0.5, 1.0)
    assert window.next_batch_due_at(5.0) == -math.inf
    window.record_batch_sent(10.0, 1)
    assert window.next_batch_due_at(10.2) == 10.5
    assert window.next_batch_due_at(99.0) == 10.5


def test_event_after_a_batch_of_several_events_waits_the_minimum_batching_delay():
    window = BatchingWindow(0.5, 1.0)
    window.record_batch_sent(10.0, 3)
    assert window.next_batch_due_at(10.1) == 10.6
    assert window.next_batch_due_at(12.0) == 12.5
    window.record_batch_send_duration(0.4)
    assert window.next_batch_due_at(10.1) == 10.8
    window.record_batch_sent(12.5, 1)
    assert window.next_batch_due_at(14.0) < 14.0


@pytest.mark.parametrize(("rate", "most"), [(4, 1.5), (40, 2.0)])
def test_adaptive_batching_sends_fewer_batches_than_a_fixed_interval_timer(rate, most):
    """A tick of 0.5 s sends 1.73 and 2 batches per second at these rates."""
    rng = random.Random(1)
    window, now, batches, waiting, due = BatchingWindow(0.5, 0.5), 0.0, 0, 0, math.inf
    for _ in range(20_000):
        now += rng.expovariate(rate)
        if now >= due:
            window.record_batch_sent(due, waiting)
            batches, waiting = batches + 1, 0
        if not waiting:
            due = max(now, window.next_batch_due_at(now))
            assert due <= now + 0.5
        waiting += 1
    assert batches / now < most


def test_batching_with_a_minimum_delay_of_zero_adds_no_delay_without_load():
    window = BatchingWindow(0.0, 1.0)
    window.record_batch_sent(10.0, 1)
    assert window.next_batch_due_at(10.1) == 10.0
    assert window.batch_period_s == 0.0


def test_slow_send_immediately_lengthens_the_delay_before_the_next_batch():
    window = BatchingWindow(0.0, 1.0)
    window.record_batch_sent(10.0, 1)
    window.record_batch_send_duration(0.1)
    assert window.next_batch_due_at(10.1) == 10.0 + BATCH_PERIOD_TO_SEND_TIME_RATIO * 0.1


def test_batching_delay_never_exceeds_its_maximum():
    window = BatchingWindow(0.1, 1.0)
    window.record_batch_sent(10.0, 1)
    window.record_batch_send_duration(60.0)
    assert window.batch_period_s == 1.0


@pytest.mark.parametrize(("least", "most"), [(0.0, 0.0), (0.5, 0.0), (0.5, 0.5)])
def test_batching_delay_stays_at_its_minimum_if_the_maximum_is_not_higher(least, most):
    window = BatchingWindow(least, most)
    window.record_batch_sent(1.0, 1)
    window.record_batch_send_duration(60.0)
    window.record_batch_sent(2.0, 1)
    assert window.batch_period_s == least


def test_batching_delay_decays_to_its_minimum_when_load_ends():
    window = BatchingWindow(0.01, 1.0)
    window.record_batch_sent(0.0, 1)
    window.record_batch_send_duration(0.2)
    window.record_batch_sent(1.0, 1)
    assert window.batch_period_s == BATCH_PERIOD_TO_SEND_TIME_RATIO * 0.2
    window.record_batch_sent(1.0 + SEND_TIME_DECAY_HALF_LIFE_S, 1)
    assert window.batch_period_s == pytest.approx(BATCH_PERIOD_TO_SEND_TIME_RATIO * 0.1)
    window.record_batch_sent(1.0 + 10 * SEND_TIME_DECAY_HALF_LIFE_S, 1)
    assert window.batch_period_s == 0.01


def test_batching_delay_is_proportional_to_the_longest_reported_send_duration():
    window = BatchingWindow(0.0, 1.0)
    window.record_batch_sent(0.0, 1)
    for seconds in (0.01, 0.2, 0.03):
        window.record_batch_send_duration(seconds)
    assert window.batch_period_s == BATCH_PERIOD_TO_SEND_TIME_RATIO * 0.2
