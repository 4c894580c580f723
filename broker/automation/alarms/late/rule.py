"""The SPARQL with which a rule judges late readings."""

from __future__ import annotations

import uuid
from collections.abc import Collection, Mapping, Sequence
from datetime import datetime, timedelta

from pyoxigraph import Literal, NamedNode

from triplewire.broker.automation.alarms.query import AlarmQuery
from triplewire.broker.automation.alarms.shape import Pattern, QueryPatterns, SingleReading
from triplewire.broker.automation.alarms.transitions import format_in_graph
from triplewire.broker.config import Config, HistoryConfig
from triplewire.broker.errors import InvalidSetting, RequestError
from triplewire.broker.model import alarm_terms
from triplewire.broker.model.alarm_terms import RuleTerms
from triplewire.broker.model.derived_graphs import SourceGraph
from triplewire.broker.readings.lateness import compute_horizon
from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.values.namespaces import HISTORY

from .notes import LateNotes, Note, Period, StoredAlarm, build_time_literal
from .stretches import Stretch

_EARLIER_POINT_COUNT = 10  # these show the state before a period, and how often the sensor reports


class LateRule:
    """The part of the rule at `path` that judges readings which are up to `max_lateness` older than the stored one.

    Attributes:
        notes: The rule's notes in the dataset.
        source: The name of the history, and the term for each of its key columns. An empty string stands for the key.

    Raises:
        InvalidSetting: No history records the rule's reading.
    """

    def __init__(
        self,
        path: str,
        query: AlarmQuery,
        reading: SingleReading,
        *,
        terms: RuleTerms,
        graph: SourceGraph,
        max_lateness: timedelta,
        config: Config,
    ) -> None:
        self.max_lateness = max_lateness
        self.notes = LateNotes(reading, terms, graph)
        self._query = query
        self._reading = reading
        self._terms = terms
        self._graph = graph
        for name, history in config.history.items():
            if (key_columns := _match_history(history, reading, query.key, config)) is not None:
                self.source = name, key_columns
                return
        reason = "it needs a history of the rule's readings with their times; set `history` on the input"
        raise InvalidSetting(f"{path}.late", reason)

    def write_points_query(self, key: NamedNode, period: Period) -> str:
        """Return a query for the fields of `JudgedPoint`, in a period and just before it."""
        query = self._query
        earlier_range = {"to": build_time_literal(period.start), "last": _EARLIER_POINT_COUNT}
        points = f"{self._format_clause(key, _describe_range(period))} UNION {self._format_clause(key, earlier_range)}"
        rows = query.format_past_rows(self._reading, f"VALUES {query.key} {{ {key} }} {points}")
        is_met, is_normal, value, unit = map(query.create_variable, ["isMet", "isNormal", "storedValue", "unit"])
        return f"""{query.base_declaration}
            SELECT {query.time} {is_met} {is_normal} {value} {unit} {{
                {rows} {query.format_unit(unit)}
                BIND(COALESCE(IF({query.format_when()}, true, false), false) AS {is_met})
                BIND(IF({query.format_is_normal()}, true, false) AS {is_normal})
                BIND(COALESCE({query.value}) AS {value})
            }}"""

    def write_history_check(self, key: NamedNode, period: Period) -> str:
        """Return a query that has a row if the history has a point of a key in a period."""
        return f"SELECT * {self._format_clause(key, _describe_range(period))} LIMIT 1"

    def _format_clause(self, key: NamedNode, parameters: Mapping[str, object]) -> str:
        history_name, key_columns = self.source
        properties: dict[str, object] = {column: term or key for column, term in key_columns.items()}
        properties |= {"time": self._reading.time.object, "value": self._reading.value.object, **parameters}
        pairs = " ; ".join(f"<{HISTORY}{name}> {term}" for name, term in properties.items())
        return f"{{ SERVICE <{HISTORY}{history_name}> {{ [] {pairs} }} }}"

    def write_late_alarm(self, key: NamedNode, stretch: Stretch) -> list[str]:
        """Return the updates that store an ended stretch. Its alarm is open at first, so that outputs send its page."""
        alarm = NamedNode(f"{self._terms.alarm_prefix}{alarm_terms.LATE_ALARM_START}{uuid.uuid4()}")
        state = f"{alarm} {alarm_terms.LATE} true ; {alarm_terms.ENDED_AT} {build_time_literal(stretch.end.time)}"
        triples = self._in_graph(f"{self._format_alarm(alarm, key, stretch)} . {state}")
        return [f"INSERT {{ {triples} }} WHERE {{ BIND(NOW() AS ?now) }}", self.write_clear(key, alarm)]

    def write_open_alarm(self, key: NamedNode, stretch: Stretch) -> str:
        """Return the update that opens an ordinary alarm for a running stretch, unless the triggers have got ahead."""
        terms = self._terms
        alarm = NamedNode(f"{terms.alarm_prefix}{uuid.uuid4()}")
        # The alarm would cover any readings that have arrived since the points were read, so those get a note.
        note = self.notes.build_note(key, Period(stretch.end.time, compute_horizon()))
        state = [f"{alarm} {terms.open_for} {key}", *(str(quad.triple) for quad in note)]
        triples = self._in_graph(" . ".join([self._format_alarm(alarm, key, stretch), *state]))
        pending = self._in_graph(f"[] {terms.pending_for} {key}")
        raised = self._in_graph(
            f"[] {alarm_terms.ABOUT} {key} ; {alarm_terms.RULE} {terms.rule} ; {alarm_terms.SINCE} ?since"
        )
        return f"""INSERT {{ {triples} }} WHERE {{
            BIND(NOW() AS ?now)
            FILTER NOT EXISTS {{ {pending} }}
            FILTER NOT EXISTS {{ {raised} FILTER(?since >= {build_time_literal(stretch.start.time)}) }} }}"""

    def _format_alarm(self, alarm: NamedNode, key: NamedNode, stretch: Stretch) -> str:
        objects_by_property = {
            alarm_terms.RULE: self._terms.rule,
            alarm_terms.ABOUT: key,
            alarm_terms.SINCE: build_time_literal(stretch.start.time),
            alarm_terms.RAISED_AT: "?now",
            alarm_terms.VALUE: stretch.start.value,
            alarm_terms.UNIT: stretch.start.unit,
        }
        pairs = " ; ".join(f"{name} {term}" for name, term in objects_by_property.items() if term is not None)
        return f"{alarm} a {alarm_terms.ALARM} ; {pairs} . {key} {alarm_terms.OPEN_ALARM} {alarm}"

    def write_start(self, alarm: StoredAlarm, time: datetime) -> str:
        """Return the update that moves the start of an alarm. It changes nothing if that alarm is no longer pending."""
        property_ = self._terms.pending_since if alarm.is_pending else alarm_terms.SINCE
        old = f"{alarm.node} {property_} ?since"
        new = f"{alarm.node} {property_} {build_time_literal(time)}"
        if alarm.is_pending and time > alarm.period.start:  # the timer belongs to the run that was interrupted
            old += f" ; {self._terms.noticed_at} ?noticedAt"
            new += f" ; {self._terms.noticed_at} ?now"
        old = self._in_graph(old)
        return f"DELETE {{ {old} }} INSERT {{ {self._in_graph(new)} }} WHERE {{ {old} BIND(NOW() AS ?now) }}"

    def write_end(self, key: NamedNode, alarm: NamedNode, time: datetime) -> str:
        """Return the update that sets the end of an alarm, and clears it if it is open."""
        old = self._in_graph(f"{alarm} {alarm_terms.ENDED_AT} ?end")
        new = self._in_graph(f"{alarm} {alarm_terms.ENDED_AT} {build_time_literal(time)}")
        where = f"{self._in_graph(f'{alarm} a {alarm_terms.ALARM}')} OPTIONAL {{ {old} }}"
        return f"DELETE {{ {old} }} INSERT {{ {new} }} WHERE {{ {where} }} ; {self.write_clear(key, alarm)}"

    def write_clear(self, key: NamedNode, alarm: NamedNode) -> str:
        """Return the update that clears an alarm, unless it is cleared already."""
        links = self._in_graph(f"{key} {alarm_terms.OPEN_ALARM} {alarm} . {alarm} {self._terms.open_for} {key}")
        cleared = self._in_graph(f"{alarm} {alarm_terms.CLEARED_AT} ?now")
        return f"""DELETE {{ {links} }} INSERT {{ {cleared} }} WHERE {{
            {self._in_graph(f"{alarm} a {alarm_terms.ALARM}")}
            FILTER NOT EXISTS {{ {self._in_graph(f"{alarm} {alarm_terms.CLEARED_AT} []")} }}
            BIND(NOW() AS ?now) }}"""

    def write_note_removal(self, notes: Collection[Note]) -> str:
        """Return the update that deletes some notes."""
        triples = self._in_graph("?mark ?property ?value")
        nodes = " ".join(str(note.node) for note in notes)
        return f"DELETE {{ {triples} }} WHERE {{ VALUES ?mark {{ {nodes} }} {triples} }}"

    def _in_graph(self, triples: str) -> str:
        return format_in_graph(self._graph, triples)


def _describe_range(period: Period) -> dict[str, Literal]:
    end = period.end + timedelta(microseconds=1)  # `to` is exclusive
    return {"from": build_time_literal(period.start), "to": build_time_literal(end)}


def _match_history(history: HistoryConfig, reading: SingleReading, key: str, config: Config) -> dict[str, str] | None:
    """Return the term for each key column of a history that records a reading, or None. `key` gets an empty string."""
    try:
        parsed = parse_query(history.query, Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes))
    except RequestError:  # the check of the history reports it
        return None
    patterns = QueryPatterns(parsed).own
    value = _find_pattern(patterns, reading.value.predicate, history.value)
    time = _find_pattern(patterns, reading.time.predicate, history.time)
    if value is None or time is None or value.subject != time.subject:
        return None
    terms = {value.subject: ""} if reading.value.subject == key else {}
    constants = {pattern.predicate: pattern.object for pattern in reading.constants}
    for subject, predicate, object_ in patterns:
        if subject == value.subject and predicate in constants:
            if not object_.startswith("?") and object_ != constants[predicate]:
                return None
            terms[object_] = constants[predicate]
        elif reading.link is not None and (predicate, object_) == (reading.link.predicate, value.subject):
            terms[subject] = ""
    names = [name.removeprefix("?") for name in history.key]
    if not all(f"?{name}" in terms for name in names):
        return None
    return {f"key_{name}" if len(names) > 1 else "key": terms[f"?{name}"] for name in names}


def _find_pattern(patterns: Sequence[Pattern], predicate: str, variable: str) -> Pattern | None:
    return next((each for each in patterns if each[1:] == (predicate, f"?{variable.removeprefix('?')}")), None)
