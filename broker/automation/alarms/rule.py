"""A checked section `[alarms.NAME]`, with its triggers and its retention, and the update that acknowledges alarms."""

from __future__ import annotations

import contextlib
from dataclasses import replace
from datetime import timedelta
from weakref import WeakValueDictionary

from pyoxigraph import DefaultGraph, NamedNode

from triplewire.broker.automation.expiry_rule import ExpiryRule, parse_iri_setting
from triplewire.broker.automation.trigger_update import TriggerUpdate
from triplewire.broker.config import Config, NamedUpdateConfig, RetentionConfig
from triplewire.broker.config.problems import translate_setting_errors
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.model import Update
from triplewire.broker.model.alarm_terms import (
    ALARM,
    CLEARED_AT,
    MISSING_SINCE,
    SEEN_AT,
    SEEN_BY,
    SEEN_WHILE_MISSING,
    RuleTerms,
)
from triplewire.broker.model.derived_graphs import SourceGraph, is_derived_graph
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.values.durations import parse_duration_ns
from triplewire.spu.deadlines import NS_PER_SECOND

from .late.rule import LateRule
from .query import AlarmQuery
from .transitions import TransitionWriter, format_in_graph

_MAX_DELAY_DAYS = 36_500


class AlarmRule:
    """The parsed settings of the rule `name`.

    Attributes:
        path: The full name of the section.
        graph: The graph that holds the rule's alarms.
        transitions: The updates of the rule's triggers, by the name of their transition.
        row_check: An update whose solutions are the rows with an invalid key or time, or for which a condition
            cannot be evaluated.
        key_count_query: The query for the number of keys that the rule watches.
        adoption: An update for the pending alarms whose delay began at the time of one reading among several, or an
            empty string if the rule has only one.
        late: The judge of late readings, if the rule sets `late`.
        source_graphs: The graphs that the rule's query and conditions can read.

    Raises:
        InvalidSetting: One of the rule's settings is invalid.
    """

    def __init__(self, name: str, config: Config) -> None:
        section = config.alarms[name]
        terms = RuleTerms.from_name(name)
        self.path = f"alarms.{name}"
        self.graph = _parse_graph(name, config)
        self.delay_ns = _parse_duration_setting(f"{self.path}.for", section.for_)
        self.expiry_rule = _AlarmExpiryRule(self.path, section.max_age, terms, self.graph)
        self.query = AlarmQuery(self.path, section, self.graph, config)
        if self.delay_ns and self.query.is_condition_on_time_alone():
            reason = "the clock makes this condition true, so the delay cannot follow the readings; remove `time`"
            raise InvalidSetting(f"{self.path}.time", reason)
        if section.missing not in {"keep", "clear"}:
            raise InvalidSetting(f"{self.path}.missing", f'it must be "keep" or "clear", not {section.missing!r:.80}')
        self._clears_missing = section.missing == "clear"
        if not self._clears_missing and self.query.is_condition_in_filter():
            reason = (
                "every row of `query` meets this condition, so no alarm would clear; remove that FILTER from the "
                'query, which must also list the keys that are normal, or set missing = "clear"'
            )
            raise InvalidSetting(f"{self.path}.when", reason)
        writer = TransitionWriter(self.query, terms, self.graph, self.delay_ns, clears_missing=self._clears_missing)
        with translate_setting_errors(f"{self.path}.query"):
            self.transitions = {
                transition: _load_update(text, config) for transition, text in writer.write_transitions().items()
            }
            self.row_check = _load_update(writer.write_row_check(), config)
        self.key_count_query = replace(self.row_check.query, sparql=writer.write_key_count())
        self.source_graphs = self.row_check.analysis.list_graphs()
        self.adoption = writer.write_adoption() if self.delay_ns and self.query.row_time != self.query.time else ""
        self.late = self._load_late_rule(section.late, terms, config)

    def _load_late_rule(self, text: str, terms: RuleTerms, config: Config) -> LateRule | None:
        setting = f"{self.path}.late"
        if not (lateness_ns := _parse_duration_setting(setting, text)):
            return None
        if not self.query.time:
            raise InvalidSetting(setting, "it needs `time`, the variable with the time of a reading")
        if lateness_ns > self.expiry_rule.max_age_ns:
            raise InvalidSetting(setting, "it must be at most `max_age`, or a replay would raise deleted alarms again")
        if (reading := self.query.shape.find_single_reading()) is None:
            raise InvalidSetting(setting, "it works only for a rule that compares one value of its key; remove it")
        max_lateness = timedelta(microseconds=lateness_ns // 1000)
        return LateRule(
            self.path, self.query, reading, terms=terms, graph=self.graph, max_lateness=max_lateness, config=config
        )

    @property
    def late_advice(self) -> str:
        """Advice for the operator about late readings that the rule has not judged."""
        if self.late is not None:
            return "`late` is too short for them, or they have several values that the rule compares"
        if self.query.shape.has_one_reading:
            return 'unless they are repetitions, set late = "1d"'
        return "a rule over several readings cannot do that, so look at their history"

    def list_warnings(self) -> list[str]:
        """Return warnings about settings that are valid, but probably not what the operator intended."""
        warnings = []
        if self.query.has_constant_condition and not self._clears_missing:
            warnings.append(
                f"{self.path}: every row of `query` meets `when`, so an alarm ends only if it is acknowledged after "
                "its row has gone; for an all-clear, let the query also list the keys that are normal, or set "
                'missing = "clear"'
            )
        if self.query.shape.ignores_a_time:
            warnings.append(
                f"{self.path}.time: the rule seems to compare several readings, but {self.query.time} is the time of "
                "only one, so alarms can be false or missed; if the other value is a reading and not a limit, name the "
                "later time, as with BIND(IF(?t1 > ?t2, ?t1, ?t2) AS ?time)"
            )
        return warnings


_RULES_IN_USE: WeakValueDictionary[str, AlarmRule] = WeakValueDictionary()


def load_alarm_rule(name: str, config: Config) -> AlarmRule:
    """Return a rule like `AlarmRule`, but reuse one with equal settings, so that a reload parses only new rules."""
    section = config.alarms[name]
    # These are all the settings that a rule reads.
    key = repr((name, section, config.sparql, config.limits, config.history if section.late else None))
    rule = _RULES_IN_USE.get(key)
    if rule is None:
        rule = _RULES_IN_USE[key] = AlarmRule(name, config)
    return rule


class _AlarmExpiryRule(ExpiryRule):
    """The expiry of one rule's cleared alarms."""

    deletes_dependents = False  # a key can be a blank node to which only its alarm refers

    def __init__(self, path: str, max_age: str, terms: RuleTerms, graph: SourceGraph) -> None:
        graph_name = str(graph) if isinstance(graph, NamedNode) else "default"
        policy = RetentionConfig(time_property=str(CLEARED_AT), max_age=max_age, graphs=(graph_name,))
        super().__init__(path, policy, Prologue())
        self.subject_prefix = terms.alarm_prefix

    def describe_reach(self) -> dict[str, object]:
        return {"section": self.path, "max_age_ns": self.max_age_ns}

    def is_within(self, reach: object) -> bool:
        match reach:
            case {"section": self.path, "max_age_ns": int(max_age_ns)}:
                return max_age_ns <= self.max_age_ns
        return False


def find_rule_graphs(config: Config) -> dict[str, SourceGraph]:
    """Return the graph of each enabled rule by the rule's name, without compiling the rules."""
    graphs = {}
    for name, section in config.alarms.items():
        if section.is_enabled:
            with contextlib.suppress(InvalidSetting):  # the check of the rule reports it
                graphs[name] = _parse_graph(name, config)
    return graphs


def build_acknowledge_update(config: Config) -> NamedUpdateConfig:
    """Return the settings of the named update that acknowledges an alarm of any rule.

    Acknowledging the same alarm again changes nothing, unless its key has no row, in which case the alarm ends.
    """
    operations: list[str] = []
    for graph in dict.fromkeys(find_rule_graphs(config).values()):
        # With `sparql.union_default_graph`, the default graph also matches the other graphs' alarms, so it comes last.
        operations.insert(0 if isinstance(graph, NamedNode) else len(operations), _format_acknowledgment(graph))
    if not operations:
        return NamedUpdateConfig()
    return NamedUpdateConfig(update=" ;\n".join(operations), types={"alarm": "iri"}, caller="me")


def _format_acknowledgment(graph: SourceGraph) -> str:
    def format_triples(properties: str) -> str:
        return format_in_graph(graph, f"?alarm {properties}")

    is_alarm = format_triples(f"a {ALARM}")
    acknowledgment = format_triples(f"{SEEN_AT} ?now ; {SEEN_BY} ?me")
    is_seen = format_triples(f"{SEEN_AT} ?earlier")
    is_missing = format_triples(f"{MISSING_SINCE} ?missingSince")
    dismissal = format_triples(f"{SEEN_WHILE_MISSING} true")
    return f"""
        INSERT {{ {acknowledgment} }} WHERE {{ {is_alarm} FILTER NOT EXISTS {{ {is_seen} }} BIND(NOW() AS ?now) }} ;
        INSERT {{ {dismissal} }} WHERE {{ {is_missing} FILTER NOT EXISTS {{ {dismissal} }} }}"""


def _load_update(text: str, config: Config) -> TriggerUpdate:
    return TriggerUpdate(Update(text), config, removes_own_solutions=True)


def _parse_graph(name: str, config: Config) -> SourceGraph:
    setting = f"alarms.{name}.graph"
    text = config.alarms[name].graph
    if text in {"", "default"}:
        return DefaultGraph()
    graph = parse_iri_setting(setting, text, Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes))
    if is_derived_graph(graph):
        raise InvalidSetting(setting, f"the broker computes the content of {graph}; choose another graph")
    return graph


def _parse_duration_setting(setting: str, text: str) -> int:
    delay_ns = parse_duration_ns(text) if text else 0
    if delay_ns is None:
        raise InvalidSetting(
            setting, f'{text!r:.80} is not a duration of a fixed length; write it like "10m" or "PT10M"'
        )
    if delay_ns > _MAX_DELAY_DAYS * 86_400 * NS_PER_SECOND:
        raise InvalidSetting(setting, f"it must be at most {_MAX_DELAY_DAYS} days")
    return delay_ns
