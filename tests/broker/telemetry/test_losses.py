"""The report of lost data. `tests/data_paths` has the brokers that lose some."""

from __future__ import annotations

from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.losses import REPORT_DURATION_S, LossReport


def test_reporting_period_starts_with_the_last_loss():
    now_s = 5.0
    report = LossReport("streams", lambda: now_s)
    assert not report.describe_problem()
    for description in "first", "second":
        report.record("streams.a", description)
        now_s += REPORT_DURATION_S - 1
        assert description in report.describe_problem()
    now_s += 1
    assert not report.describe_problem()


def test_ongoing_loss_is_counted_each_time_and_logged_less_often(caplog):
    now_s = 0.0
    report = LossReport("inputs", lambda: now_s)
    count_before = metrics.LOSSES_BY_COMPONENT["inputs"].value
    for _ in range(1000):
        report.record("inputs.a", "dropped", is_ongoing=True)
    assert report.count == metrics.LOSSES_BY_COMPONENT["inputs"].value - count_before == 1000
    assert 0 < len(caplog.records) < 10
    assert report.record("inputs.a", "another loss")
    now_s += 60
    assert report.record("inputs.a", "dropped", is_ongoing=True)
