"""The broker's own evaluation of the alert rules, checked against the test cases for promtool."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml

from triplewire.gates.web.alerts import AlertEvaluator
from triplewire.gates.web.promql import UnsupportedPromqlError, compile_promql

EXAMPLES = yaml.safe_load((Path(__file__).parents[2] / "conf" / "alerts_test.yml").read_text(encoding="utf-8"))
_SERIES = re.compile(r"([\w:]+)(?:\{(.*)\})?")
_LABEL = re.compile(r'(\w+)="([^"]*)"')
_VALUE = re.compile(r"(-?[\d.e]+)(?:([+-][\d.e]+))?(?:x(\d+))?$")


def parse_duration(text):
    """Convert a duration such as 1m, 2h or 1h5m to seconds."""
    return sum(int(count) * {"s": 1, "m": 60, "h": 3600}[unit] for count, unit in re.findall(r"(\d+)([smh])", text))


def expand_values(text):
    """Expand promtool's series notation: 0+10x3 is 0 10 20 30, 5x2 is 5 5 5, and _ is a missing sample."""
    samples = []
    for part in text.split():
        if part.startswith("_"):
            samples += [None] * (int(part[2:] or 1) if "x" in part else 1)
            continue
        start, step, count = _VALUE.match(part).groups()
        samples += [float(start) + float(step or 0) * number for number in range(int(count or 0) + 1)]
    return samples


@pytest.mark.slow
@pytest.mark.parametrize("example", EXAMPLES["tests"], ids=lambda example: example["name"][:40])
def test_built_in_alert_evaluator_fires_the_same_alerts_as_prometheus(example):
    alerts = AlertEvaluator(list, lambda: now)
    interval = parse_duration(example.get("interval", "1m"))
    series = []
    for case in example["input_series"]:
        name, labels = _SERIES.fullmatch(case["series"]).groups()
        series.append((name, frozenset(_LABEL.findall(labels or "")), expand_values(str(case["values"]))))
    evaluation_times = {parse_duration(case["eval_time"]) for case in example["alert_rule_test"]}
    firing_by_time = {}
    for now in range(0, max(evaluation_times) + 1, 60):
        for name, labels, samples in series:
            index = now // interval
            if (
                now % interval == 0
                and index < len(samples)
                and samples[index] is not None
                and name in alerts._sample_retention_s_by_metric
            ):
                alerts.add_sample(name, labels, now, samples[index])
        alerts.evaluate_rules(now)
        firing_by_time[now] = [
            (rule.name, dict(labels).get("instance"), dict(labels).get("part"))
            for rule in alerts.rules
            for labels, since in rule.active_since_by_labels.items()
            if now - since >= rule.duration_before_firing_s
        ]
    for case in example["alert_rule_test"]:
        expected = [
            (
                case["alertname"],
                expected_alert["exp_labels"].get("instance"),
                expected_alert["exp_labels"].get("part"),
            )
            for expected_alert in case.get("exp_alerts", [])
        ]
        firing = [alert for alert in firing_by_time[parse_duration(case["eval_time"])] if alert[0] == case["alertname"]]
        assert sorted(firing, key=str) == sorted(expected, key=str), case


def test_unsupported_promql_is_rejected():
    """Evaluating a rule with another meaning would be worse than not evaluating it."""
    for text in ("topk(3, a)", "a / b", "rate(a[5m]) offset 1h", "a > 1 or b"):
        with pytest.raises(UnsupportedPromqlError):
            compile_promql(text)


def test_low_disk_alert_summary_says_this_broker_and_gives_the_free_space_in_mib():
    alerts = AlertEvaluator(list, lambda: 600.0)
    for timestamp in range(0, 601, 60):
        alerts.add_sample("triplewire_journal_free_bytes", frozenset(), timestamp, 5e8)
        alerts.evaluate_rules(timestamp)
    (alert,) = alerts.list_alerts()
    assert alert["state"] == "firing"
    assert "477 MiB" in alert["summary"]
    assert "this broker" in alert["summary"].lower()
