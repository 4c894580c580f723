"""The subset of PromQL that the bundled alert rules use.

A recursive descent parser compiles an expression to a function of a sample source and a time. The function returns a
number, or a vector that maps label sets to values. Unlike in Prometheus, a rate is not extrapolated beyond the first
and last sample of its range, which is exact enough for thresholds.
"""

from __future__ import annotations

import operator
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Protocol, TypeAlias

from triplewire.broker.values.durations import parse_duration_ns

Labels: TypeAlias = frozenset[tuple[str, str]]
InstantVector: TypeAlias = "dict[Labels, float]"
TimeSeriesSamples: TypeAlias = "Sequence[tuple[float, float]]"
PromqlExpression: TypeAlias = "Callable[[SampleSource, float], InstantVector | float]"
RangeSelector: TypeAlias = "Callable[[SampleSource, float], dict[Labels, list[tuple[float, float]]]]"

LOOKBACK_S = 300.0  # as in Prometheus, a series without a sample in this period is stale
_LEXER_TOKEN_PATTERN = re.compile(r'\s*([A-Za-z_:][\w:]*|\d+(?:\.\d+)?[smhd]?|"[^"]*"|=~|==|[-+*(){}\[\],<>=])')
_COMPARISON_OPERATORS = {"==": operator.eq, ">": operator.gt, "<": operator.lt}
_ARITHMETIC_OPERATORS = {"+": operator.add, "-": operator.sub, "*": operator.mul}
_AGGREGATIONS: dict[str, Callable[[Iterable[float]], float]] = {"sum": sum, "max": max}


class SampleSource(Protocol):
    """Source of time series, each a sequence of (time, value) with the oldest sample first."""

    def get_metric_series(self, name: str) -> Mapping[Labels, TimeSeriesSamples]:
        """Return all series of a metric, by label set."""


class UnsupportedPromqlError(ValueError):
    """Error for an expression that is invalid or outside the supported subset of PromQL."""


def parse_promql_duration_s(text: str) -> float:
    """Parse a duration such as `5m` into seconds, or raise `UnsupportedPromqlError`."""
    length_ns = parse_duration_ns(text)
    if length_ns is None:
        raise UnsupportedPromqlError(f"expected a duration, found {text!r}")
    return length_ns / 10**9


def compile_promql(text: str) -> tuple[PromqlExpression, dict[str, float]]:
    """Compile a PromQL expression to a function. Also return how many seconds it looks back for each metric.

    Raises:
        UnsupportedPromqlError: The expression is outside the supported subset.
    """
    parser = _PromqlParser(text)
    expression = parser.parse_expression()
    if parser.lookahead:
        raise UnsupportedPromqlError(f"unexpected {parser.lookahead!r} in {text!r}")
    return expression, parser.lookback_s_by_metric


class _PromqlParser:
    """A recursive descent parser that turns a PromQL expression into a Python function that evaluates it."""

    def __init__(self, text: str) -> None:
        self._tokens = _tokenize(text)
        self.lookahead = next(self._tokens, "")
        self.lookback_s_by_metric: dict[str, float] = {}

    def consume(self, expected: str = "") -> str:
        """Return the next token and advance. If `expected` is given, the token must equal it."""
        token = self.lookahead
        if expected and token != expected:
            raise UnsupportedPromqlError(f"expected {expected!r}, found {token!r}")
        self.lookahead = next(self._tokens, "")
        return token

    def parse_expression(self) -> PromqlExpression:
        left = self._parse_comparison()
        while self.lookahead == "and":
            self.consume()
            on = None
            if self.lookahead == "on":
                self.consume()
                on = self._parse_label_names()
            left = _build_and_operator(left, self._parse_comparison(), on)
        return left

    def _parse_comparison(self) -> PromqlExpression:
        left = self._parse_sum()
        while self.lookahead in _COMPARISON_OPERATORS:
            left = _build_comparison(_COMPARISON_OPERATORS[self.consume()], left, self._parse_sum())
        return left

    def _parse_sum(self) -> PromqlExpression:
        left = self._parse_product()
        while self.lookahead in {"+", "-"}:
            left = _build_arithmetic(_ARITHMETIC_OPERATORS[self.consume()], left, self._parse_product())
        return left

    def _parse_product(self) -> PromqlExpression:
        left = self._parse_primary()
        while self.lookahead == "*":
            left = _build_arithmetic(_ARITHMETIC_OPERATORS[self.consume()], left, self._parse_primary())
        return left

    def _parse_primary(self) -> PromqlExpression:
        if self.lookahead == "(":
            self.consume()
            expression = self.parse_expression()
            self.consume(")")
            return expression
        if self.lookahead[:1].isdigit():
            number = float(self.consume())
            return lambda _source, _now: number
        name = self.consume()
        if name in _AGGREGATIONS:
            return self._parse_aggregation(name)
        if self.lookahead == "(":
            return self._parse_function_call(name)
        return self._parse_instant_selector(name)

    def _parse_aggregation(self, name: str) -> PromqlExpression:
        modifier = "by"
        label_names = frozenset[str]()
        if self.lookahead in {"by", "without"}:
            modifier = self.consume()
            label_names = self._parse_label_names()
        self.consume("(")
        inner = self.parse_expression()
        self.consume(")")

        def evaluate(source: SampleSource, now: float) -> InstantVector:
            groups = defaultdict(list)
            for labels, value in _as_vector(inner(source, now)).items():
                groups[_keep_or_drop_labels(labels, label_names, keep=modifier == "by")].append(value)
            return {labels: _AGGREGATIONS[name](values) for labels, values in groups.items()}

        return evaluate

    def _parse_function_call(self, name: str) -> PromqlExpression:
        self.consume("(")
        expression = self._parse_quantile() if name == "histogram_quantile" else self._parse_range_function(name)
        self.consume(")")
        return expression

    def _parse_quantile(self) -> PromqlExpression:
        quantile = float(self.consume())
        self.consume(",")
        buckets = self.parse_expression()
        return lambda source, now: _histogram_quantile(quantile, _as_vector(buckets(source, now)))

    def _parse_range_function(self, name: str) -> PromqlExpression:
        select, span_s = self._parse_range_selector()
        reduce_points = self._parse_range_function_arguments(name, span_s)

        def evaluate(source: SampleSource, now: float) -> InstantVector:
            results = ((labels, reduce_points(points, now)) for labels, points in select(source, now).items())
            return {labels: result for labels, result in results if result is not None}

        return evaluate

    def _parse_range_function_arguments(
        self, name: str, span_s: float
    ) -> Callable[[TimeSeriesSamples, float], float | None]:
        """Parse a range function's remaining arguments, and return the function that reduces a range to a value."""
        if name == "predict_linear":
            self.consume(",")
            horizon_s = float(self.consume())
            return lambda points, now: _predict_linear(points, now + horizon_s)
        if name == "max_over_time":
            return lambda points, _now: max(value for _, value in points)
        if name in {"rate", "increase"}:
            factor = span_s if name == "increase" else 1.0
            return lambda points, _now: _compute_rate(points, factor)
        raise UnsupportedPromqlError(f"unsupported function {name}")

    def _parse_range_selector(self) -> tuple[RangeSelector, float]:
        name = self.consume()
        matchers = self._parse_label_matchers()
        self.consume("[")
        span_s = parse_promql_duration_s(self.consume())
        self.consume("]")
        return self._build_selector(name, matchers, span_s), span_s

    def _parse_instant_selector(self, name: str) -> PromqlExpression:
        select = self._build_selector(name, self._parse_label_matchers(), LOOKBACK_S)
        offset_s = 0.0
        if self.lookahead == "offset":
            self.consume()
            offset_s = parse_promql_duration_s(self.consume())
            self.lookback_s_by_metric[name] = max(offset_s + LOOKBACK_S, self.lookback_s_by_metric[name])
        return lambda source, now: {labels: points[-1][1] for labels, points in select(source, now - offset_s).items()}

    def _build_selector(self, name: str, matchers: list[tuple[str, re.Pattern[str]]], span_s: float) -> RangeSelector:
        self.lookback_s_by_metric[name] = max(span_s, self.lookback_s_by_metric.get(name, 0.0))

        def select(source: SampleSource, now: float) -> dict[Labels, list[tuple[float, float]]]:
            selected = {}
            for labels, points in source.get_metric_series(name).items():
                label_values = dict(labels)
                if all(pattern.fullmatch(label_values.get(label, "")) for label, pattern in matchers):
                    points_in_range = [point for point in points if now - span_s <= point[0] <= now]
                    if points_in_range:
                        selected[labels] = points_in_range
            return selected

        return select

    def _parse_label_matchers(self) -> list[tuple[str, re.Pattern[str]]]:
        matchers: list[tuple[str, re.Pattern[str]]] = []
        if self.lookahead != "{":
            return matchers
        while self.consume() != "}" and self.lookahead != "}":
            label = self.consume()
            match_operator = self.consume()
            value = self.consume()[1:-1]
            matchers.append((label, re.compile(value if match_operator == "=~" else re.escape(value))))
        return matchers

    def _parse_label_names(self) -> frozenset[str]:
        self.consume("(")
        names = set()
        while self.lookahead != ")":
            names.add(self.consume())
            if self.lookahead == ",":
                self.consume()
        self.consume(")")
        return frozenset(names)


def _tokenize(text: str) -> Iterator[str]:
    offset = 0
    text = text.rstrip()
    while offset < len(text):
        match = _LEXER_TOKEN_PATTERN.match(text, offset)
        if match is None:
            raise UnsupportedPromqlError(f"unsupported syntax at {text[offset:]!r}")
        yield match[1]
        offset = match.end()


def _as_vector(value: InstantVector | float) -> InstantVector:
    return value if isinstance(value, dict) else {frozenset(): value}


def _keep_or_drop_labels(labels: Labels, names: frozenset[str], *, keep: bool) -> Labels:
    """Return only the named labels if `keep` is true, otherwise all other labels."""
    return frozenset(pair for pair in labels if (pair[0] in names) == keep)


def _build_and_operator(left: PromqlExpression, right: PromqlExpression, on: frozenset[str] | None) -> PromqlExpression:
    """Build the `and` operator, which keeps the samples of `left` whose labels also occur in `right`."""

    def key(labels: Labels) -> Labels:
        return labels if on is None else _keep_or_drop_labels(labels, on, keep=True)

    def evaluate(source: SampleSource, now: float) -> InstantVector:
        right_keys = {key(labels) for labels in _as_vector(right(source, now))}
        left_vector = _as_vector(left(source, now))
        return {labels: value for labels, value in left_vector.items() if key(labels) in right_keys}

    return evaluate


def _pair_operands_by_labels(
    left: InstantVector | float, right: InstantVector | float
) -> Iterator[tuple[Labels, float, float]]:
    """Yield (labels, left value, right value) for each time series to which a binary PromQL operator applies.

    Vectors are matched by labels, and a number matches every sample.
    """
    if isinstance(left, dict):
        for labels, value in left.items():
            other = right.get(labels) if isinstance(right, dict) else right
            if other is not None:
                yield labels, value, other
    else:
        for labels, other in _as_vector(right).items():
            yield labels, left, other


def _build_comparison(
    compare: Callable[[float, float], bool], left: PromqlExpression, right: PromqlExpression
) -> PromqlExpression:
    return lambda source, now: {
        labels: left_value
        for labels, left_value, right_value in _pair_operands_by_labels(left(source, now), right(source, now))
        if compare(left_value, right_value)
    }


def _build_arithmetic(
    operation: Callable[[float, float], float], left: PromqlExpression, right: PromqlExpression
) -> PromqlExpression:
    return lambda source, now: {
        labels: operation(left_value, right_value)
        for labels, left_value, right_value in _pair_operands_by_labels(left(source, now), right(source, now))
    }


def _compute_rate(points: TimeSeriesSamples, factor: float) -> float | None:
    """Return a counter's increase per second, multiplied by `factor`. After a reset the counter starts from zero."""
    if len(points) < 2:
        return None
    increase = sum(
        current - previous if current >= previous else current for (_, previous), (_, current) in pairwise(points)
    )
    return factor * increase / (points[-1][0] - points[0][0])


def _predict_linear(points: TimeSeriesSamples, target_time: float) -> float | None:
    """Return the value at `target_time` of the least-squares line through the points."""
    if len(points) < 2:
        return None
    mean_time = sum(sample_time for sample_time, _ in points) / len(points)
    mean_value = sum(value for _, value in points) / len(points)
    time_variation = sum((sample_time - mean_time) ** 2 for sample_time, _ in points)
    slope = sum((sample_time - mean_time) * (value - mean_value) for sample_time, value in points) / time_variation
    return mean_value + slope * (target_time - mean_time)


def _histogram_quantile(quantile: float, buckets: InstantVector) -> InstantVector:
    """Estimate a quantile of each histogram by linear interpolation within a bucket, as Prometheus does."""
    groups: dict[Labels, list[tuple[float, float]]] = defaultdict(list)
    for labels, count in buckets.items():
        le = dict(labels).get("le")
        if le is not None:
            groups[_keep_or_drop_labels(labels, frozenset({"le"}), keep=False)].append((float(le), count))
    quantiles = {}
    for labels, counts in groups.items():
        counts.sort()
        rank = quantile * counts[-1][1]
        lower_bound = lower_count = 0.0
        for bound, count in counts:
            if count >= rank > 0:
                fraction = (rank - lower_count) / (count - lower_count) if count > lower_count else 1.0
                quantiles[labels] = (
                    lower_bound if bound == float("inf") else lower_bound + (bound - lower_bound) * fraction
                )
                break
            lower_bound, lower_count = bound, count
    return quantiles
