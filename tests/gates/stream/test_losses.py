"""Tests for the report of a stream's skipped events."""

from __future__ import annotations

import pytest

from triplewire.gates.stream.losses import MIN_PROBLEM_DURATION_S, LossReport


@pytest.mark.parametrize("has_success", [False, True])
@pytest.mark.parametrize("has_waited", [False, True])
def test_loss_is_a_problem_until_time_has_passed_and_an_event_has_succeeded(has_success, has_waited):
    now = 0.0
    report = LossReport("events", lambda: now)
    assert not report.problem
    report.record_loss("e1")
    if has_success:
        report.record_success()
    if has_waited:
        now += MIN_PROBLEM_DURATION_S
    assert report.problem == ("" if has_success and has_waited else "e1")
