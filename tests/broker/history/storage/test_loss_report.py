"""A lost period is a problem for a limited time. `tests/data_paths` has the brokers that lose one."""

from __future__ import annotations

from triplewire.broker.history.points import Period
from triplewire.broker.history.storage.loss_report import REPORT_DURATION_S, LossReport


def test_report_names_the_period_and_ends_by_itself():
    now_s = 5.0
    report = LossReport(lambda: now_s)
    assert not report.describe_problem()
    report.record(Period(None, 86_400 * 10**6))
    now_s += REPORT_DURATION_S - 1
    assert "1970-01-02" in report.describe_problem()
    now_s += 1
    assert not report.describe_problem()
