"""The part of PromQL that our alert rules are written in, evaluated over readings of this process.

An expression becomes a function of the readings and the time.  What it gives is a vector, labels -> value, or a number.
Rates are those between the first and the last reading of the range: no extrapolation, which no threshold needs.
"""

from __future__ import annotations

import operator
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Protocol, TypeAlias

Labels: TypeAlias = frozenset[tuple[str, str]]
Vector: TypeAlias = "dict[Labels, float]"
Points: TypeAlias = "Sequence[tuple[float, float]]"
Evaluation: TypeAlias = "Callable[[Readings, float], Vector | float]"
Ranges: TypeAlias = "Callable[[Readings, float], dict[Labels, list[tuple[float, float]]]]"

STALE_S = 300.0  # a series without a reading for so long is not there (Prometheus' lookback)
_UNITS = {"s": 1, "m": 60, "h": 3600, "d": 86400}
_TOKEN = re.compile(r'\s*([A-Za-z_:][\w:]*|\d+(?:\.\d+)?[smhd]?|"[^"]*"|=~|==|[-+*(){}\[\],<>=])')
_COMPARED = {"==": operator.eq, ">": operator.gt, "<": operator.lt}
_COMPUTED = {"+": operator.add, "-": operator.sub, "*": operator.mul}
_JOINED: dict[str, Callable[[Iterable[float]], float]] = {"sum": sum, "max": max}


class Readings(Protocol):
    """What is known of each series: (time, value), the oldest first."""

    def series(self, name: str) -> Mapping[Labels, Points]:
        """All of this name."""


class Unreadable(ValueError):
    """An expression has what is not of this part."""


def parsed(text: str) -> tuple[Evaluation, dict[str, float]]:
    """An expression, and how far back it looks at each metric, in seconds.

    Raises:
        Unreadable: it is more than the rules need.
    """
    parser = _Parser(text)
    found = parser.whole()
    if parser.next:
        raise Unreadable(f"{parser.next!r} is not expected in {text!r}")
    return found, parser.reach


class _Parser:
    def __init__(self, text: str) -> None:
        self._tokens = _tokens(text)
        self.next = next(self._tokens, "")
        self.reach: dict[str, float] = {}

    def take(self, wanted: str = "") -> str:
        found = self.next
        if wanted and found != wanted:
            raise Unreadable(f"{wanted!r} is expected, not {found!r}")
        self.next = next(self._tokens, "")
        return found

    def whole(self) -> Evaluation:
        left = self._compared()
        while self.next == "and":
            self.take()
            on = None
            if self.next == "on":
                self.take()
                on = self._names()
            left = _both(left, self._compared(), on)
        return left

    def _compared(self) -> Evaluation:
        left = self._sum()
        while self.next in _COMPARED:
            left = _filtered(_COMPARED[self.take()], left, self._sum())
        return left

    def _sum(self) -> Evaluation:
        left = self._product()
        while self.next in {"+", "-"}:
            left = _computed(_COMPUTED[self.take()], left, self._product())
        return left

    def _product(self) -> Evaluation:
        left = self._part()
        while self.next == "*":
            left = _computed(_COMPUTED[self.take()], left, self._part())
        return left

    def _part(self) -> Evaluation:
        if self.next == "(":
            self.take()
            found = self.whole()
            self.take(")")
            return found
        if self.next[:1].isdigit():
            number = float(self.take())
            return lambda _readings, _now: number
        name = self.take()
        if name in _JOINED:
            return self._joined(name)
        if self.next == "(":
            return self._called(name)
        series = self._series(name, STALE_S)
        return lambda readings, now: {
            labels: points[-1][1] for labels, points in series(readings, now).items()
        }

    def _joined(self, name: str) -> Evaluation:
        how, names = "by", frozenset[str]()
        if self.next in {"by", "without"}:
            how, names = self.take(), self._names()
        self.take("(")
        inner = self.whole()
        self.take(")")

        def evaluate(readings: Readings, now: float) -> Vector:
            groups = defaultdict(list)
            for labels, value in _vector(inner(readings, now)).items():
                groups[_of(labels, names, kept=how == "by")].append(value)
            return {labels: _JOINED[name](values) for labels, values in groups.items()}

        return evaluate

    def _called(self, name: str) -> Evaluation:
        self.take("(")
        if name == "histogram_quantile":
            part = float(self.take())
            self.take(",")
            inner = self.whole()
            found: Evaluation = lambda readings, now: _quantiles(part, _vector(inner(readings, now)))  # noqa: E731
        else:
            found = self._over_time(name)
        self.take(")")
        return found

    def _over_time(self, name: str) -> Evaluation:
        ranges, span = self._range()
        if name == "predict_linear":
            self.take(",")
            ahead = float(self.take())
            value: Callable[[Points, float], float | None] = lambda points, now: _line(points, now + ahead)  # noqa: E731
        elif name == "max_over_time":
            value = lambda points, _now: max(value for _, value in points)  # noqa: E731
        elif name in {"rate", "increase"}:
            factor = span if name == "increase" else 1.0
            value = lambda points, _now: _rate(points, factor)  # noqa: E731
        else:
            raise Unreadable(f"the function {name}")

        def evaluate(readings: Readings, now: float) -> Vector:
            all_of_them = ((labels, value(points, now)) for labels, points in ranges(readings, now).items())
            return {labels: found for labels, found in all_of_them if found is not None}

        return evaluate

    def _range(self) -> tuple[Ranges, float]:
        name = self.take()
        matchers = self._matchers()
        self.take("[")
        text = self.take()
        self.take("]")
        span = float(text[:-1]) * _UNITS[text[-1]]
        return self._selected(name, matchers, span), span

    def _series(self, name: str, span: float) -> Ranges:
        return self._selected(name, self._matchers(), span)

    def _selected(self, name: str, matchers: list[tuple[str, re.Pattern[str]]], span: float) -> Ranges:
        self.reach[name] = max(span, self.reach.get(name, 0.0))

        def select(readings: Readings, now: float) -> dict[Labels, list[tuple[float, float]]]:
            found = {}
            for labels, points in readings.series(name).items():
                known = dict(labels)
                if all(pattern.fullmatch(known.get(label, "")) for label, pattern in matchers):
                    seen = [point for point in points if now - span <= point[0] <= now]
                    if seen:
                        found[labels] = seen
            return found

        return select

    def _matchers(self) -> list[tuple[str, re.Pattern[str]]]:
        found: list[tuple[str, re.Pattern[str]]] = []
        if self.next != "{":
            return found
        while self.take() != "}" and self.next != "}":
            label, how, value = self.take(), self.take(), self.take()[1:-1]
            found.append((label, re.compile(value if how == "=~" else re.escape(value))))
        return found

    def _names(self) -> frozenset[str]:
        self.take("(")
        found = set()
        while self.next != ")":
            found.add(self.take())
            if self.next == ",":
                self.take()
        self.take(")")
        return frozenset(found)


def _tokens(text: str) -> Iterator[str]:
    at, text = 0, text.rstrip()
    while at < len(text):
        found = _TOKEN.match(text, at)
        if found is None:
            raise Unreadable(f"{text[at:]!r}")
        yield found[1]
        at = found.end()


def _vector(value: Vector | float) -> Vector:
    return value if isinstance(value, dict) else {frozenset(): value}


def _of(labels: Labels, names: frozenset[str], *, kept: bool) -> Labels:
    return frozenset(pair for pair in labels if (pair[0] in names) == kept)


def _both(left: Evaluation, right: Evaluation, on: frozenset[str] | None) -> Evaluation:
    def key(labels: Labels) -> Labels:
        return labels if on is None else _of(labels, on, kept=True)

    def evaluate(readings: Readings, now: float) -> Vector:
        there = {key(labels) for labels in _vector(right(readings, now))}
        found = _vector(left(readings, now))
        return {labels: value for labels, value in found.items() if key(labels) in there}

    return evaluate


def _pairs(left: Vector | float, right: Vector | float) -> Iterator[tuple[Labels, float, float]]:
    """What stands together: the same labels, or any and a number."""
    if isinstance(left, dict):
        for labels, value in left.items():
            other = right.get(labels) if isinstance(right, dict) else right
            if other is not None:
                yield labels, value, other
    else:
        for labels, other in _vector(right).items():
            yield labels, left, other


def _filtered(holds: Callable[[float, float], bool], left: Evaluation, right: Evaluation) -> Evaluation:
    return lambda readings, now: {
        labels: one
        for labels, one, other in _pairs(left(readings, now), right(readings, now))
        if holds(one, other)
    }


def _computed(work: Callable[[float, float], float], left: Evaluation, right: Evaluation) -> Evaluation:
    return lambda readings, now: {
        labels: work(one, other) for labels, one, other in _pairs(left(readings, now), right(readings, now))
    }


def _rate(points: Points, factor: float) -> float | None:
    """A second, times `factor`; what has begun anew counts from nothing."""
    if len(points) < 2:
        return None
    grown = sum(now - before if now >= before else now for (_, before), (_, now) in pairwise(points))
    return factor * grown / (points[-1][0] - points[0][0])


def _line(points: Points, moment: float) -> float | None:
    """Where the straight line through the points, by least squares, is at a moment."""
    if len(points) < 2:
        return None
    middle = sum(at for at, _ in points) / len(points)
    mean = sum(value for _, value in points) / len(points)
    spread = sum((at - middle) ** 2 for at, _ in points)
    slope = sum((at - middle) * (value - mean) for at, value in points) / spread
    return mean + slope * (moment - middle)


def _quantiles(part: float, buckets: Vector) -> Vector:
    """Linear within a bucket, as Prometheus has it."""
    groups: dict[Labels, list[tuple[float, float]]] = defaultdict(list)
    for labels, count in buckets.items():
        le = dict(labels).get("le")
        if le is not None:
            groups[_of(labels, frozenset({"le"}), kept=False)].append((float(le), count))
    found = {}
    for labels, counts in groups.items():
        counts.sort()
        wanted = part * counts[-1][1]
        low = seen = 0.0
        for bound, count in counts:
            if count >= wanted > 0:
                inner = (wanted - seen) / (count - seen) if count > seen else 1.0
                found[labels] = low if bound == float("inf") else low + (bound - low) * inner
                break
            low, seen = bound, count
    return found
