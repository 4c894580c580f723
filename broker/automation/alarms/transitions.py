"""The triggers of an alarm rule.

Theory of operation. The state of a key is in the dataset, and each *transition* between two states is a trigger::

                 notice              raise            clear
    no alarm  ---------->  pending  -------->  open  -------->  no alarm; the record remains until it expires
              <----------
                 settle

A rule without a delay has no pending alarms, and raises an alarm in place of noticing it.

Each transition removes its own solution, so a restart or a takeover repeats nothing. The conditions of the transitions
exclude each other, so the order of the triggers does not matter. That order is lost when their initial results come
from background evaluations, or when a run fails.

If the rule sets `time`, each reading is considered valid until the time of the next one. A backlog of readings then
raises the same alarms as readings that arrive on time. So if the reading that ends the condition was taken after the
delay had passed, *settle* still raises the alarm, and *clear* then clears it. A row's time is that of its newest
reading (`shape.py`).

A key can have rows from several sensors, whose clocks need not agree. Only the row that has ended the condition shows
how long it has lasted. So a pending alarm names a *witness*: a row that meets the condition. If only other rows still
meet it, *settle* names one of those. Rows without an ID have no witness, and must all be from after the delay.

The delay also expires by the broker's clock, in case no further reading arrives. That timer starts when the broker
notices the row. If it started at the row's own time, every short peak in a backlog would raise an alarm at once.

An open alarm whose key has no row gets `tw:missingSince`, and ends only if it is acknowledged after that. The order of
the two is stored in flags, because clocks can be wrong. `tw:seenBeforeMissing` says that the first acknowledgment does
not count, and a further one adds `tw:seenWhileMissing`. *clear* also maintains these triples, since another transition
that reads the rows would add to the cost of every reading. With `missing = "clear"`, such an alarm ends at once.

The state is in triples whose subject is the alarm, because updates often replace all triples of a key. The one
exception is `tw:openAlarm`, which no transition relies on, and which a further transition, *relink*, restores.
"""

from __future__ import annotations

from typing import NamedTuple

from pyoxigraph import NamedNode

from triplewire.broker.model import alarm_terms
from triplewire.broker.model.alarm_terms import RuleTerms, get_graph_iri
from triplewire.broker.model.derived_graphs import SourceGraph
from triplewire.broker.values.namespaces import RDF, XSD
from triplewire.spu.deadlines import NS_PER_SECOND

from .query import NO_VALUE, AlarmQuery

_EARLIEST_TIME = f'"0001-01-01T00:00:00Z"^^<{XSD}dateTime>'


def format_in_graph(graph: SourceGraph, triples: str) -> str:
    """Return triple patterns for a graph, in a form that suits both templates and WHERE clauses."""
    return f"GRAPH {graph} {{ {triples} }}" if isinstance(graph, NamedNode) else f"{triples} ."


def _format_all_rows_have(variable: str) -> str:
    """Return an aggregate for the pattern of `_format_rows_of_pending_alarms`, which has one solution without a row."""
    return f"COUNT({variable}) > 0 && COUNT({variable}) = COUNT(*) - 1"


class _Reading(NamedTuple):
    """The variables of a value, its unit and the ID of its row. An empty string stands for none."""

    value: str = ""
    unit: str = ""
    row_id: str = ""


class TransitionWriter:
    """A writer of the SPARQL updates of one rule."""

    def __init__(
        self, query: AlarmQuery, terms: RuleTerms, graph: SourceGraph, delay_ns: int, *, clears_missing: bool
    ) -> None:
        self._query = query
        self._terms = terms
        self._graph = graph
        self._delay_ns = delay_ns
        self._clears_missing = clears_missing
        self._alarm = query.create_variable("alarm")
        self._since = query.create_variable("since")
        self._noticed_at = query.create_variable("noticedAt")
        self._raised_at = query.create_variable("raisedAt")
        unit = query.create_variable("unit")
        self._unit_pattern = query.format_unit(unit)
        self._reading = _Reading(query.value, unit if self._unit_pattern else "", query.row_id)
        self._first_reading = _Reading(*map(query.create_variable, ["firstValue", "firstUnit", "witness"]))

    def write_transitions(self) -> dict[str, str]:
        """Return the update of each transition, by the transition's name."""
        if self._delay_ns:
            transitions = {"notice": self._write_notice(), "raise": self._write_raise(), "settle": self._write_settle()}
        else:
            transitions = {"raise": self._write_raise_without_delay()}
        return transitions | {"clear": self._write_clear(), "relink": self._write_relink()}

    def write_row_check(self) -> str:
        """Return an update that changes nothing, and whose solutions are the rows that the rule cannot judge."""
        query = self._query
        checks = [f"!isLITERAL({query.key})", f"IF({query.format_when()}, true, true)"]  # IF passes on an error
        if until := query.format_until():
            checks.append(f"IF({until}, true, true)")
        if query.time:
            checks.append(self._format_has_time())
        return self._format_update(where=f"{query.format_rows()} FILTER(!COALESCE({' && '.join(checks)}, false))")

    def write_key_count(self) -> str:
        """Return a query for the number of keys that have a row. The query needs the dataset of the updates."""
        query = self._query
        column = f"(COUNT(DISTINCT {query.key}) AS {query.create_variable('count')})"
        return f"{query.base_declaration} SELECT {column} {self._format_rows()}"

    def write_adoption(self) -> str:
        """Return an update that lets each pending alarm without a valid witness begin at its row's newest reading.

        An earlier version began its delay without following all times of the row. The broker has noticed the row at or
        after the true beginning, and the row's readings may have been replaced since, so the earlier of both counts.
        """
        query = self._query
        terms = self._terms
        newest, witness, bound, start = map(query.create_variable, ["newest", "newWitness", "bound", "start"])
        old_witness = self._first_reading.row_id
        return self._format_update(
            delete=self._format_state({terms.pending_since: self._since, terms.pending_row: old_witness}),
            insert=self._format_state({terms.pending_since: start, terms.pending_row: witness}),
            where=f"""
                {self._format_pending_template(_Reading())}
                {self._format_optional_state({terms.pending_row: old_witness})}
                FILTER(STRLEN(REPLACE(COALESCE({old_witness}, ""), "[^ ]", "")) != {query.row_id_size})
                {{
                    SELECT {query.key} (MIN({query.row_time}) AS {newest}) (MAX({query.row_id}) AS {witness})
                    {{ {self._format_rows()} FILTER{query.format_when()} FILTER(BOUND({query.row_id})) }}
                    GROUP BY {query.key}
                }}
                BIND(IF({newest} < {self._noticed_at}, {newest}, {self._noticed_at}) AS {bound})
                BIND(IF(COALESCE({bound} > {self._since}, false), {bound}, {self._since}) AS {start})""",
        )

    # --- transitions --------------------------------------------------------------------------------------------------

    def _write_notice(self) -> str:
        return self._format_update(
            insert=f"{self._format_pending_template(self._reading)} {self._format_stored_in()}",
            where=f"{self._format_new_alarms()} BIND(NOW() AS {self._noticed_at})",
        )

    def _write_raise_without_delay(self) -> str:
        return self._format_update(
            insert=f"{self._format_alarm_template(self._reading)} {self._format_stored_in()}",
            where=f"{self._format_new_alarms()} BIND(NOW() AS {self._raised_at})",
        )

    def _write_raise(self) -> str:
        is_due = f"{self._noticed_at} + {self._format_delay()} <= NOW() || {self._format_has_lasted()}"
        return self._format_update(
            delete=self._format_pending_template(self._first_reading),
            insert=self._format_alarm_template(self._reading),
            where=f"""
                {self._format_pending_alarms()} {self._format_rows()} {self._unit_pattern}
                FILTER{self._query.format_when()} FILTER({is_due})
                BIND(NOW() AS {self._raised_at})""",
        )

    def _write_settle(self) -> str:
        query = self._query
        if query.row_id:
            return self._write_settle_with_witness()
        is_met, has_lasted, is_raised, raised = map(query.create_variable, ["isMet", "hasLasted", "isRaised", "raised"])
        # If `raised` stays unbound, no alarm is inserted, because INSERT skips triples with an unbound variable.
        return self._format_update(
            delete=self._format_pending_template(self._first_reading),
            insert=self._format_alarm_template(self._first_reading, raised),
            where=f"""
                {self._format_pending_alarms()}
                {{
                    SELECT {self._alarm} ({_format_all_rows_have(has_lasted)} AS {is_raised})
                    {{ {self._format_rows_of_pending_alarms(is_met, has_lasted)} }}
                    GROUP BY {self._alarm} HAVING(COUNT({is_met}) = 0)
                }}
                BIND(IF({is_raised}, {self._alarm}, {NO_VALUE}) AS {raised})
                BIND(NOW() AS {self._raised_at})""",
        )

    def _write_settle_with_witness(self) -> str:
        query = self._query
        alarm = self._alarm
        is_met, has_lasted, is_raised, raised = map(query.create_variable, ["isMet", "hasLasted", "isRaised", "raised"])
        is_over, settled, continued, successor = map(query.create_variable, ["isOver", "settled", "continued", "next"])
        is_witness, holds, ends_late, met_id = map(query.create_variable, ["isWitness", "holds", "endsLate", "metId"])
        pending_row = self._terms.pending_row
        witness = self._first_reading.row_id
        binds = f"""
            {self._format_optional_state({pending_row: witness})}
            BIND(COALESCE({witness} = {query.row_id}, false) AS {is_witness})
            BIND(IF({is_witness}, {is_met}, {NO_VALUE}) AS {holds})
            BIND(IF({is_witness}, {has_lasted}, {NO_VALUE}) AS {ends_late})
            BIND(IF(BOUND({is_met}), {query.row_id}, "") AS {met_id})"""
        return self._format_update(
            delete=f"""
                {self._format_pending_template(self._first_reading, settled)}
                {self._format_state({pending_row: witness})}""",
            insert=f"""
                {self._format_alarm_template(self._first_reading, raised)}
                {self._format_state({pending_row: successor}, continued)}""",
            where=f"""
                {self._format_pending_alarms()}
                {{
                    SELECT {alarm} (COUNT({is_met}) = 0 AS {is_over}) (MAX(COALESCE({met_id}, "")) AS {successor})
                        (COUNT({ends_late}) > 0 || {_format_all_rows_have(has_lasted)} AS {is_raised})
                    {{ {self._format_rows_of_pending_alarms(is_met, has_lasted, binds)} }}
                    GROUP BY {alarm} HAVING(COUNT({holds}) = 0)
                }}
                FILTER({is_over} || {successor} != "")
                BIND(IF({is_over}, {alarm}, {NO_VALUE}) AS {settled})
                BIND(IF({is_over}, {NO_VALUE}, {alarm}) AS {continued})
                BIND(IF({is_over} && {is_raised}, {alarm}, {NO_VALUE}) AS {raised})
                BIND(NOW() AS {self._raised_at})""",
        )

    def _write_clear(self) -> str:
        create_variable = self._query.create_variable
        alarm = self._alarm
        has_rows, is_normal, last_time = map(create_variable, ["hasRows", "isNormal", "lastTime"])
        missing_since, seen_at, seen_before, seen_while = map(create_variable, ["missing", "seenAt", "before", "while"])
        is_over, ended_at, was_seen, now = map(create_variable, ["isOver", "endedAt", "wasSeen", "now"])
        # These stand for the alarm if it ends, or if it has lost its rows. If a row has returned, both are unbound.
        cleared, lost = map(create_variable, ["cleared", "lost"])
        missing_state = {
            alarm_terms.MISSING_SINCE: missing_since,
            alarm_terms.SEEN_BEFORE_MISSING: seen_before,
            alarm_terms.SEEN_WHILE_MISSING: seen_while,
        }
        state = missing_state | {alarm_terms.SEEN_AT: seen_at, alarm_terms.SINCE: self._since}
        is_dismissed = f"BOUND({missing_since}) && (BOUND({seen_while}) || BOUND({seen_at}) && !BOUND({seen_before}))"
        ends_without_rows = "true" if self._clears_missing else is_dismissed
        return self._format_update(
            delete=f"""
                {self._format_is_open(cleared)} {self._format_link(cleared)} {self._format_state(missing_state)}""",
            insert=f"""
                {self._format_state({alarm_terms.CLEARED_AT: now, alarm_terms.ENDED_AT: ended_at}, cleared)}
                {self._format_state({alarm_terms.MISSING_SINCE: now, alarm_terms.SEEN_BEFORE_MISSING: was_seen}, lost)}
                """,
            where=f"""
                {self._format_is_open()} {self._format_row_summary(has_rows, is_normal, last_time)}
                {self._format_optional_state(state)}
                BIND(IF({has_rows}, {is_normal}, {ends_without_rows}) AS {is_over})
                FILTER({is_over} || {has_rows} = BOUND({missing_since}))
                BIND(IF({is_over}, {alarm}, {NO_VALUE}) AS {cleared})
                BIND(IF({is_over} || {has_rows}, {NO_VALUE}, {alarm}) AS {lost})
                BIND(IF({last_time} > {self._since}, {last_time}, {NO_VALUE}) AS {ended_at})
                BIND(IF(BOUND({seen_at}), true, {NO_VALUE}) AS {was_seen})
                BIND(NOW() AS {now})""",
        )

    def _write_relink(self) -> str:
        link = self._format_link()
        return self._format_update(insert=link, where=f"{self._format_is_open()} FILTER NOT EXISTS {{ {link} }}")

    # --- patterns and expressions -------------------------------------------------------------------------------

    def _format_rows(self) -> str:
        return f"{{ {self._query.format_rows()} FILTER(!isLITERAL({self._query.key})) }}"

    def _format_new_alarms(self) -> str:
        """Return a pattern for the rows that meet `when` although their key has no alarm, each with a new alarm."""
        query = self._query
        patterns = [self._format_rows(), self._unit_pattern, f"FILTER{query.format_when()}"]
        for state in (self._terms.open_for, self._terms.pending_for):
            other_alarm = format_in_graph(self._graph, f"[] {state} {query.key}")
            patterns.append(f"FILTER NOT EXISTS {{ {other_alarm} }}")
        since = "NOW()"
        if query.time:
            since = f"IF(COALESCE({self._format_has_time()}, false), {query.row_time}, NOW())"
        patterns.append(f"BIND({since} AS {self._since})")
        patterns.append(f'BIND(IRI(CONCAT("{self._terms.alarm_prefix}", STRUUID())) AS {self._alarm})')
        return " ".join(patterns)

    def _format_row_summary(self, has_rows: str, is_normal: str, last_time: str) -> str:
        """Return a pattern that says whether each open alarm has rows, whether all are normal, and their last time."""
        query = self._query
        is_abnormal = query.create_variable("isAbnormal")
        columns = f"(COUNT(*) > 1 AS {has_rows}) (COUNT({is_abnormal}) = 0 AS {is_normal})"
        if query.time:
            # Without the times of abnormal rows, a further high reading does not change the summary.
            is_usable = f"!BOUND({is_abnormal}) && COALESCE({self._format_has_time()}, false)"
            columns += f" (MAX(IF({is_usable}, {query.row_time}, {_EARLIEST_TIME})) AS {last_time})"
        is_open = self._format_is_open()
        return f"""{{
            SELECT {self._alarm} {columns} {{
                {{ {is_open} }} UNION {{
                    {is_open} {self._format_rows()}
                    BIND(IF({query.format_is_normal()}, {NO_VALUE}, true) AS {is_abnormal})
                }}
            }}
            GROUP BY {self._alarm}
        }}"""

    def _format_rows_of_pending_alarms(self, is_met: str, has_lasted: str, further_patterns: str = "") -> str:
        """Return a pattern for each pending alarm's rows, and for one more solution, so that each alarm has a group."""
        query = self._query
        pending = self._format_state({self._terms.pending_for: query.key, self._terms.pending_since: self._since})
        return f"""
            {{ {pending} }} UNION {{
                {pending} {self._format_rows()}
                BIND(IF({query.format_when()}, true, {NO_VALUE}) AS {is_met})
                BIND(IF({self._format_has_lasted()}, true, {NO_VALUE}) AS {has_lasted})
                {further_patterns}
            }}"""

    def _format_pending_alarms(self) -> str:
        terms = self._terms
        value, unit, witness = self._first_reading
        state = {terms.pending_value: value, terms.pending_unit: unit, terms.pending_row: witness}
        return f"{self._format_pending_template(_Reading())} {self._format_optional_state(state)}"

    def _format_optional_state(self, variables_by_property: dict[NamedNode, str]) -> str:
        patterns = [self._format_state({property_: name}) for property_, name in variables_by_property.items()]
        return " ".join(f"OPTIONAL {{ {pattern} }}" for pattern in patterns)

    def _format_has_time(self) -> str:
        return f"(DATATYPE({self._query.row_time}) IN (<{XSD}dateTime>, <{XSD}dateTimeStamp>))"

    def _format_has_lasted(self) -> str:
        """Return an expression that is true if the time of a row is after the delay of a pending alarm."""
        time = self._query.row_time
        return f"{self._since} + {self._format_delay()} <= {time}" if time else "false"

    def _format_delay(self) -> str:
        seconds, nanoseconds = divmod(self._delay_ns, NS_PER_SECOND)
        return f'"PT{seconds}.{nanoseconds:09}S"^^<{XSD}dayTimeDuration>'

    # --- triples ------------------------------------------------------------------------------------------------

    def _format_state(self, objects_by_property: dict[NamedNode, str], alarm: str = "") -> str:
        """Return triples about the alarm, except for those whose object is an empty string."""
        pairs = [f"{property_} {object_}" for property_, object_ in objects_by_property.items() if object_]
        return format_in_graph(self._graph, f"{alarm or self._alarm} {' ; '.join(pairs)}")

    def _format_is_open(self, alarm: str = "") -> str:
        return self._format_state({self._terms.open_for: self._query.key}, alarm)

    def _format_link(self, alarm: str = "") -> str:
        return format_in_graph(self._graph, f"{self._query.key} {alarm_terms.OPEN_ALARM} {alarm or self._alarm}")

    def _format_stored_in(self) -> str:
        return format_in_graph(self._graph, f"{self._terms.rule} {alarm_terms.STORED_IN} {get_graph_iri(self._graph)}")

    def _format_pending_template(self, reading: _Reading, alarm: str = "") -> str:
        terms = self._terms
        return self._format_state(
            {
                terms.pending_for: self._query.key,
                terms.pending_since: self._since,
                terms.noticed_at: self._noticed_at,
                terms.pending_value: reading.value,
                terms.pending_unit: reading.unit,
                terms.pending_row: reading.row_id,
            },
            alarm,
        )

    def _format_alarm_template(self, reading: _Reading, alarm: str = "") -> str:
        objects_by_property = {
            NamedNode(f"{RDF}type"): str(alarm_terms.ALARM),
            alarm_terms.RULE: str(self._terms.rule),
            alarm_terms.ABOUT: self._query.key,
            alarm_terms.SINCE: self._since,
            alarm_terms.RAISED_AT: self._raised_at,
            alarm_terms.VALUE: reading.value,
            alarm_terms.UNIT: reading.unit,
            self._terms.open_for: self._query.key,
        }
        return f"{self._format_state(objects_by_property, alarm)} {self._format_link(alarm)}"

    def _format_update(self, *, delete: str = "", insert: str = "", where: str) -> str:
        query = self._query
        templates = f"DELETE {{ {delete} }} INSERT {{ {insert} }}"
        return f"{query.base_declaration} {templates} {query.using_clauses} WHERE {{ {where} }}"
