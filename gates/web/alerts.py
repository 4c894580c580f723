"""Evaluation of the bundled Prometheus alert rules inside the broker, for installations without a Prometheus server."""

from __future__ import annotations

import re
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from importlib.resources import files
from typing import Any

import yaml
from prometheus_client.core import Metric

from .promql import LOOKBACK_S, Labels, PromqlExpression, TimeSeriesSamples, compile_promql, parse_promql_duration_s

_ANNOTATION_VARIABLE_PATTERN = re.compile(r"\{\{\s*\$(?:labels\.(\w+)|(value))(?:\s*\|\s*(\w+))?\s*\}\}")
_DEFAULT_INSTANCE_LABEL = "this broker"


@dataclass(slots=True)
class AlertRule:
    """A Prometheus alert rule, with the time series (label sets) for which its condition currently holds."""

    name: str
    expression: PromqlExpression
    duration_before_firing_s: float
    severity: str
    summary: str
    description: str
    active_since_by_labels: dict[Labels, float] = field(default_factory=dict)
    current_values_by_labels: dict[Labels, float] = field(default_factory=dict)

    def evaluate(self, source: AlertEvaluator, now: float) -> None:
        """Evaluate the rule's condition at time `now`, and record since when it has held for each time series."""
        vector = self.expression(source, now)
        assert isinstance(vector, dict), self.name
        self.current_values_by_labels = vector
        self.active_since_by_labels = {labels: self.active_since_by_labels.get(labels, now) for labels in vector}

    def list_alerts(self, now: float) -> list[dict[str, Any]]:
        """Return the rule's pending and firing alerts as JSON objects."""
        return [
            {
                "alert": self.name,
                "severity": self.severity,
                "state": "firing" if now - since >= self.duration_before_firing_s else "pending",
                "since": since,
                "summary": _render_annotation(self.summary, dict(labels), self.current_values_by_labels[labels]),
                "description": _render_annotation(
                    self.description, dict(labels), self.current_values_by_labels[labels]
                ),
            }
            for labels, since in self.active_since_by_labels.items()
        ]


class AlertEvaluator:
    """Evaluator of the bundled alert rules, which retains as many metric samples as the rules need."""

    def __init__(self, collect_metrics: Callable[[], Iterable[Metric]], clock: Callable[[], float] = time.time) -> None:
        self._collect_metrics = collect_metrics
        self._clock = clock
        self._samples_by_metric: dict[str, dict[Labels, deque[tuple[float, float]]]] = defaultdict(dict)
        self._sample_retention_s_by_metric: dict[str, float] = {}
        self.rules = [self._compile_rule(document) for document in _load_bundled_rules()]

    def _compile_rule(self, document: dict[str, Any]) -> AlertRule:
        """Compile one rule of alerts.yml, and keep samples of the metrics it reads for as long as it looks back."""
        expression, lookback_s = compile_promql(document["expr"])
        for name, span_s in lookback_s.items():
            self._sample_retention_s_by_metric[name] = max(
                span_s, LOOKBACK_S, self._sample_retention_s_by_metric.get(name, 0.0)
            )
        duration = document.get("for", "0s")
        annotations = document["annotations"]
        for_s = parse_promql_duration_s(duration)
        severity = document["labels"]["severity"]
        return AlertRule(
            name=document["alert"],
            expression=expression,
            duration_before_firing_s=for_s,
            severity=severity,
            summary=annotations["summary"],
            description=annotations.get("description", ""),
        )

    def get_metric_series(self, name: str) -> Mapping[Labels, TimeSeriesSamples]:
        """Return the retained samples of a metric, by label set."""
        return self._samples_by_metric.get(name, {})

    def sample_and_evaluate(self) -> None:
        """Sample the current metrics, then evaluate all rules."""
        now = self._clock()
        for metric in self._collect_metrics():
            for sample in metric.samples:
                if sample.name in self._sample_retention_s_by_metric:
                    self.add_sample(sample.name, frozenset(sample.labels.items()), now, sample.value)
        self.evaluate_rules(now)

    def add_sample(self, name: str, labels: Labels, timestamp: float, value: float) -> None:
        """Store a sample, and drop the samples of its series that no rule needs any more."""
        points = self._samples_by_metric[name].setdefault(labels, deque())
        points.append((timestamp, value))
        while points[0][0] < timestamp - self._sample_retention_s_by_metric[name]:
            points.popleft()

    def evaluate_rules(self, now: float) -> None:
        """Evaluate all rules at time `now`."""
        for rule in self.rules:
            rule.evaluate(self, now)

    def list_alerts(self) -> list[dict[str, Any]]:
        """Return all pending and firing alerts, the most urgent first."""
        alerts = [alert for rule in self.rules for alert in rule.list_alerts(self._clock())]
        return sorted(alerts, key=lambda alert: (alert["state"] != "firing", alert["severity"] != "page"))


def _load_bundled_rules() -> list[dict[str, Any]]:
    text = files("triplewire.conf.operations").joinpath("alerts.yml").read_text(encoding="utf-8")
    # The broker is already serving, and libyaml takes a tenth of the time.
    document = yaml.load(text, yaml.CSafeLoader) if yaml.__with_libyaml__ else yaml.safe_load(text)
    return [rule for group in document["groups"] for rule in group["rules"]]


def _render_annotation(template: str, labels: dict[str, str], value: float) -> str:
    """Fill in `{{ $labels.name }}` and `{{ $value }}` in an alert's summary or description."""

    def substitute(match: re.Match[str]) -> str:
        if match[1]:
            return labels.get(match[1], _DEFAULT_INSTANCE_LABEL if match[1] == "instance" else "")
        return f"{value:.3g} s" if match[3] == "humanizeDuration" else _format_value(value)

    rendered = _ANNOTATION_VARIABLE_PATTERN.sub(substitute, template)
    return rendered[:1].upper() + rendered[1:]


def _format_value(value: float) -> str:
    for size, suffix in ((1 << 30, " Gi"), (1 << 20, " Mi")):
        if value >= size:
            return f"{value / size:.3g}{suffix}"
    return f"{value:.4g}"
