"""The alert rules that come with the broker, judged by the broker itself: for those who have no Prometheus yet."""

from __future__ import annotations

import re
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from importlib.resources import files
from typing import TYPE_CHECKING, Any

import yaml

from .promql import STALE_S, Evaluation, Labels, Points, parsed

if TYPE_CHECKING:
    from prometheus_client.core import Metric


_SPAN = {"s": 1, "m": 60, "h": 3600}
_INSERTED = re.compile(r"\{\{\s*\$(?:labels\.(\w+)|(value))(?:\s*\|\s*(\w+))?\s*\}\}")
_HERE = "this broker"


@dataclass(slots=True)
class Rule:
    """One alert, and since when its expression has held for which labels."""

    name: str
    holds: Evaluation
    for_s: float
    severity: str
    summary: str
    description: str
    since: dict[Labels, float] = field(default_factory=dict)
    values: dict[Labels, float] = field(default_factory=dict)

    def look(self, readings: Alerts, now: float) -> None:
        """Evaluate it at this moment."""
        found = self.holds(readings, now)
        assert isinstance(found, dict), self.name
        self.values = found
        self.since = {labels: self.since.get(labels, now) for labels in found}

    def told(self, now: float) -> list[dict[str, Any]]:
        """What is wrong by it, in words."""
        return [
            {
                "alert": self.name,
                "severity": self.severity,
                "state": "firing" if now - since >= self.for_s else "pending",
                "since": since,
                "summary": _said(self.summary, dict(labels), self.values[labels]),
                "description": _said(self.description, dict(labels), self.values[labels]),
            }
            for labels, since in self.since.items()
        ]


class Alerts:
    """Readings of the metrics that the rules speak of, as far back as they look, and what the rules say."""

    def __init__(self, read: Callable[[], Iterable[Metric]], now: Callable[[], float] = time.time) -> None:
        self._read = read
        self._now = now
        self._series: dict[str, dict[Labels, deque[tuple[float, float]]]] = defaultdict(dict)
        self._reach: dict[str, float] = {}
        self.rules = [self._rule(document) for document in _shipped()]

    def _rule(self, document: dict[str, Any]) -> Rule:
        holds, reach = parsed(document["expr"])
        for name, span in reach.items():
            self._reach[name] = max(span, STALE_S, self._reach.get(name, 0.0))
        waits, said = document.get("for", "0s"), document["annotations"]
        for_s = float(waits[:-1]) * _SPAN[waits[-1]]
        severity = document["labels"]["severity"]
        return Rule(document["alert"], holds, for_s, severity, said["summary"], said.get("description", ""))

    def series(self, name: str) -> Mapping[Labels, Points]:
        """See `promql.Readings`."""
        return self._series.get(name, {})

    def look(self) -> None:
        """Read the metrics, and judge."""
        now = self._now()
        for metric in self._read():
            for sample in metric.samples:
                if sample.name in self._reach:
                    self.add(sample.name, frozenset(sample.labels.items()), now, sample.value)
        self.judge(now)

    def add(self, name: str, labels: Labels, moment: float, value: float) -> None:
        """One reading; those that no rule looks back to go."""
        points = self._series[name].setdefault(labels, deque())
        points.append((moment, value))
        while points[0][0] < moment - self._reach[name]:
            points.popleft()

    def judge(self, now: float) -> None:
        """Evaluate all rules."""
        for rule in self.rules:
            rule.look(self, now)

    def told(self) -> list[dict[str, Any]]:
        """What is wrong, what is urgent first."""
        found = [alert for rule in self.rules for alert in rule.told(self._now())]
        return sorted(found, key=lambda alert: (alert["state"] != "firing", alert["severity"] != "page"))


def _shipped() -> list[dict[str, Any]]:
    text = files("triplewire.conf.operations").joinpath("alerts.yml").read_text(encoding="utf-8")
    return [rule for group in yaml.safe_load(text)["groups"] for rule in group["rules"]]


def _said(text: str, labels: dict[str, str], value: float) -> str:
    def inserted(found: re.Match[str]) -> str:
        if found[1]:
            return labels.get(found[1], _HERE if found[1] == "instance" else "")
        return f"{value:.3g} s" if found[3] == "humanizeDuration" else _short(value)

    said = _INSERTED.sub(inserted, text)
    return said[:1].upper() + said[1:]


def _short(value: float) -> str:
    for size, name in ((1 << 30, " Gi"), (1 << 20, " Mi")):
        if value >= size:
            return f"{value / size:.3g}{name}"
    return f"{value:.4g}"
