"""The settings of a history, checked and with the plan of its query."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from triplewire.broker.config import Config
from triplewire.broker.config.problems import translate_setting_errors
from triplewire.broker.config.short_form import find_units, find_value_ranges, list_quantities
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.model import Query, QueryForm
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.sparql.internal_graphs import add_graph_filters
from triplewire.broker.sparql.prologue import format_prefix_declarations, is_valid_prefix_name, select_used_prefixes
from triplewire.broker.values.durations import parse_duration_ns
from triplewire.spu.analysis.analysis import QueryAnalysis, ResultOrder, analyze_query
from triplewire.spu.analysis.occurrence import UnsupportedQuery
from triplewire.spu.dataflow.cost_warnings import WarningKind, find_cost_warnings
from triplewire.spu.dataflow.network import DataflowLimits
from triplewire.spu.dataflow.planner.queries import plan_query

from .meaning import Meaning, is_same_meaning

_TRIGGER_ADVICE = "let a trigger write the result into the dataset, and record that"


def list_key_columns(key_variables: Sequence[str]) -> tuple[str, ...]:
    """Return the names that the variables of a key have as columns of a response."""
    return tuple(f"key_{variable}" for variable in key_variables) if len(key_variables) > 1 else ("key",)


class HistoryDefinition:
    """The parsed settings of the history `name`.

    Attributes:
        key_indexes: The positions of the key variables in a row of the query.
        key_columns: The names of the key's columns in responses.
        quantities: The IRIs of the properties that the inputs name.
        units: The unit in which the inputs record each quantity, by the IRI of its property.
        restarts: Whether the meters start again from zero, or None if their readings must show it.
        graphs: The graphs that the query reads, or None if it may read any.
        fingerprint: A text made of all settings that decide which points are recorded. The history's file stores it,
            and is reconciled if its meaning changes.

    Raises:
        InvalidSetting: The query cannot be recorded, or another setting does not fit it.
    """

    def __init__(self, name: str, config: Config, analyze_query: Callable[[Query], QueryAnalysis]) -> None:
        self.name = name
        self._config = config
        self.settings = settings = config.history[name]
        # A reload evaluates the query before the store knows the prefixes that the same reload adds.
        used_prefixes = select_used_prefixes(config.sparql.prefixes, settings.query)
        declared_prefixes = {prefix: iri for prefix, iri in used_prefixes.items() if is_valid_prefix_name(prefix)}
        self.query = Query(f"{format_prefix_declarations(declared_prefixes)} {settings.query}")
        self.analyze_query = analyze_query
        self.limits = DataflowLimits.from_config(config.limits)
        with translate_setting_errors(f"history.{name}.query"):
            check_query_limits(settings.query, config.limits)
            analysis = analyze_query(Query(settings.query))
            analysis.parse()
        self._plan_query(analysis)
        self.key_variables = tuple(variable.removeprefix("?") for variable in settings.key)
        self.value_variable = settings.value.removeprefix("?")
        self.time_variable = settings.time.removeprefix("?")
        self.key_indexes = tuple(self._find_column("key", variable) for variable in self.key_variables)
        if len(set(self.key_indexes)) < len(self.key_indexes):
            raise self._invalid("key", "a variable is listed twice")
        self.value_index = self._find_column("value", self.value_variable)
        self.time_index = self._find_column("time", self.time_variable) if settings.time else None
        self.key_columns = list_key_columns(self.key_variables)
        self.max_age_us = self._parse_duration("max_age", settings.max_age)
        self.value_ranges = find_value_ranges(name, config)
        self.quantities = list_quantities(name, config)
        self.units = find_units(name, config)
        self.max_hold_us = self._parse_duration("max_hold", settings.max_hold)
        if settings.max_hold and not settings.time:
            raise self._invalid("max_hold", "it needs `time`, because otherwise a repeated value gives no point")
        self.restarts = None if settings.restarts == "auto" else settings.restarts
        self.graphs = analysis.list_graphs()
        sparql = config.sparql
        text = add_graph_filters(settings.query)
        self.fingerprint = json.dumps(
            [
                *(text, self.key_variables, self.value_variable, self.time_variable),
                # These decide what the query means.
                *(sparql.base_iri, sorted(sparql.prefixes.items()), sparql.union_default_graph),
                None if self.graphs is None else sorted(self.graphs),
            ]
        )

    def has_same_meaning(self, fingerprint: str) -> bool:
        """Check whether a fingerprint differs at most in unused prefixes, or in filters that remove nothing."""
        if not fingerprint:
            return False
        # Before 2.0, `GRAPH ?g` could match the graphs of inferred triples, and then the query had no filters.
        inference = self._config.inference
        normalize = partial(_normalize_fingerprint, adds_filters=not (inference.rules or inference.graphs))
        return normalize(fingerprint) == normalize(self.fingerprint)

    def with_meaning(self, fingerprint: str) -> HistoryDefinition | None:
        """Return a definition with these settings, but with the query, key, value and time of another fingerprint.

        The result is this object if it has that meaning, and None if this broker cannot record what the other does.
        """
        if is_same_meaning(self.fingerprint, fingerprint):
            return self
        if (meaning := Meaning.from_fingerprint(fingerprint)) is None:
            return None
        settings = replace(self.settings, query=meaning.query, key=meaning.key, value=meaning.value, time=meaning.time)
        if not meaning.time:
            settings = replace(settings, max_hold="")
        sparql = replace(self._config.sparql, prefixes=meaning.prefixes)
        analyze = partial(
            analyze_query,
            base_iri=sparql.base_iri,
            prefixes=sparql.prefixes,
            union_default_graph=sparql.union_default_graph,
        )
        try:
            other = HistoryDefinition(
                self.name, replace(self._config, sparql=sparql, history={self.name: settings}), analyze
            )
        except InvalidSetting:
            return None
        # The store evaluates every query with this broker's base and default graph.
        return other if is_same_meaning(other.fingerprint, fingerprint) else None

    def is_cross_product(self) -> bool:
        """Check whether the query combines patterns that nothing links."""
        return any(warning.kind is WarningKind.CROSS_PRODUCT for warning in find_cost_warnings(self._planned_query))

    def _plan_query(self, analysis: QueryAnalysis) -> None:
        """Plan the query. Refuse it unless a record alone determines its changed rows, without any stored state."""
        if analysis.form not in {QueryForm.SELECT, None}:
            raise self._invalid("query", "it must be a SELECT")
        if analysis.time_dependence is not None:
            raise self._invalid("query", "it must not use NOW(); without `time`, a point has the time of its update")
        try:
            self._planned_query = plan_query(analysis)
        except UnsupportedQuery as error:
            raise self._invalid("query", f"it needs full evaluation, which can skip values: {error}") from error
        self.plan, self.instance = self._planned_query[:2]
        if self.plan.stages:
            raise self._invalid(
                "query",
                f"it must not use aggregates, LIMIT, or a DISTINCT without a subject among its columns; "
                f"remove that, or {_TRIGGER_ADVICE}",
            )
        if analysis.result_order is not ResultOrder.UNORDERED:
            raise self._invalid("query", "remove ORDER BY; points are ordered by key and time")

    def _find_column(self, setting: str, variable: str) -> int:
        columns = self.instance.column_names
        if variable not in columns:
            raise self._invalid(setting, f"{variable!r:.80} is not a column of the query; it has {', '.join(columns)}")
        return columns.index(variable)

    def _parse_duration(self, setting: str, text: str) -> int | None:
        if not text:
            return None
        duration_us = (parse_duration_ns(text) or 0) // 1000
        if duration_us <= 0:
            raise self._invalid(
                setting,
                f"{text!r:.80} is not a positive duration of a fixed length; "
                'write it like "30d", "12h" or "P30D", and a year as "365d"',
            )
        return duration_us

    def _invalid(self, setting: str, reason: str) -> InvalidSetting:
        return InvalidSetting(f"history.{self.name}.{setting}", reason)


def _normalize_fingerprint(fingerprint: str, *, adds_filters: bool) -> object:
    match json.loads(fingerprint):
        case [query, key, value, time, base_iri, prefixes, *rest]:
            query = add_graph_filters(query) if adds_filters else query
            return [query, key, value, time, base_iri, select_used_prefixes(dict(prefixes), query), *rest]
    return fingerprint
