"""The queries that an output derives from a query that lists alarms. `state/alarm_ledger.py` explains their use."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import TypeAlias

from pyoxigraph import Literal, NamedNode

from triplewire.broker.errors import RequestError
from triplewire.broker.model import BindingsDelta, Notification, Query
from triplewire.broker.model.alarm_terms import ABOUT, ALARM, CLEARED_AT, ENDED_AT, NAMESPACE, OPEN_ALARM, RULE, SINCE
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.now import format_now_literal
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, parse_query, unused_variable_names
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.values.namespaces import RDF
from triplewire.broker.values.times import parse_xsd_datetime
from triplewire.gates.connectors.events import AlarmState, QueryResultsChange

TriplePattern: TypeAlias = tuple[tree.SubjectOrObject, tree.Constant | None, tree.SubjectOrObject]

_PROPERTIES_OF_ALL_ALARMS = {str(ABOUT), str(RULE), str(SINCE)}
_UNUSED_PROPERTY = f"<{NAMESPACE}unused>"
# The property that shows an ended alarm as it was while it was open, by the property that the query has.
_REOPENED_PROPERTIES = {
    str(OPEN_ALARM): f"(^{ABOUT})",
    str(CLEARED_AT): _UNUSED_PROPERTY,
    str(ENDED_AT): _UNUSED_PROPERTY,
}
_LEDGER_COLUMN_COUNT = 3


class AlarmListQuery:
    """A SELECT query that has an alarm in the variable `alarm_variable`, and selects it."""

    def __init__(self, query: Query, parsed: ParsedSparql[tree.Select], alarm_variable: str) -> None:
        self._query = query
        self._parsed = parsed
        self._alarm_variable = alarm_variable

    @classmethod
    def recognize(cls, query: Query, prologue: Prologue) -> AlarmListQuery | None:
        """Return an `AlarmListQuery` if a query lists alarms, and otherwise None."""
        try:
            parsed = parse_query(query.sparql, prologue)
        except RequestError:  # the dialect of a remote store
            return None
        select = parsed.syntax_tree
        if select.form != "SELECT":
            return None
        selected = list_selected_variables(select)
        for block in _list_blocks(select):
            for pattern in split_patterns(block):
                alarm = find_alarm_term(*pattern)
                if isinstance(alarm, str) and alarm in selected:
                    return cls(query, parsed, alarm)
        return None

    def add_ledger(self, start_time: float) -> Query:
        """Return the query with a further row for each alarm that is open, or has ended since `start_time`."""
        parsed, select = self._parsed, self._parsed.syntax_tree
        rewriter = SparqlTextRewriter(parsed)
        dataset_clauses = ""
        if graphs := [*select.default_graphs, *select.named_graphs]:
            start = parsed.token_start_offsets[parsed.normalized_token_texts.index("FROM")]
            end = max(graph.end_offset for graph in graphs)
            dataset_clauses = rewriter.text_between(start, end)
            rewriter.replace(start, end, "")  # a subquery cannot have them
        own_query = rewriter.text_between(select.form_keyword_and_template_span[0], len(parsed.text))
        variables = (f"?{name}" for name in unused_variable_names("ledger", parsed.variable_names()))
        alarm, cleared_at, is_linked, key = (next(variables) for _ in range(4))

        def in_any_graph(pattern: str) -> str:
            return f"{{ {pattern} }} UNION {{ GRAPH {next(variables)} {{ {pattern} }} }}"

        ledger = f"""
            SELECT DISTINCT {alarm} {cleared_at} (BOUND({key}) AS {is_linked}) {{
                {in_any_graph(f"{alarm} {ABOUT} []")}
                OPTIONAL {{ {in_any_graph(f"{alarm} {CLEARED_AT} {cleared_at}")} }}
                OPTIONAL {{ {in_any_graph(f"{key} {OPEN_ALARM} {alarm}")} }}
                FILTER(!BOUND({cleared_at}) || {cleared_at} >= {format_now_literal(int(start_time) * 10**9)})
            }}"""
        columns = "*"
        if select.columns:
            columns = " ".join([*(f"?{column.variable}" for column in select.columns), alarm, cleared_at, is_linked])
        where = f"{{ {{ {own_query} }} UNION {{ {ledger} }} }}"
        return replace(
            self._query, sparql=f"{parsed.prologue.base_declaration} SELECT {columns} {dataset_clauses} {where}"
        )

    @staticmethod
    def read_change(notification: Notification) -> QueryResultsChange:
        """Divide a notification of the query from `add_ledger` into the change of the rows and that of the alarms."""
        delta = notification.delta
        width = len(delta.vars) - _LEDGER_COLUMN_COUNT
        states: dict[str, AlarmState | None] = {}
        for row in delta.removed:
            if isinstance(alarm := row[width], NamedNode):
                states[alarm.value] = None
        for row in delta.added:
            alarm, cleared_at, is_linked = row[width:]
            if isinstance(alarm, NamedNode):
                states[alarm.value] = AlarmState(_read_time(cleared_at), is_linked == Literal(True))
        added, removed = (
            Counter({row[:width]: count for row, count in rows.items() if row[width] is None})
            for rows in (delta.added, delta.removed)
        )
        own_notification = replace(notification, delta=BindingsDelta(delta.vars[:width], added, removed))
        return replace(QueryResultsChange.from_notification(own_notification), alarm_states=states)

    def reopen(self, alarms: Iterable[str]) -> Query:
        """Return a query for the rows that some ended alarms would have if they were open."""
        rewriter = SparqlTextRewriter(self._parsed)
        values = f"VALUES ?{self._alarm_variable} {{ {' '.join(f'<{alarm}>' for alarm in alarms)} }}"
        for block in _list_blocks(self._parsed.syntax_tree):
            patterns = list(split_patterns(block))
            for subject, predicate, object_ in patterns:
                if predicate is not None and predicate.text in _REOPENED_PROPERTIES:
                    alarm = object_ if predicate.text == str(OPEN_ALARM) else subject
                    if alarm == self._alarm_variable:
                        text = _REOPENED_PROPERTIES[predicate.text]
                        rewriter.replace(predicate.start_offset, predicate.end_offset, text)
            # In the outermost group, VALUES would also join the rows in which OPTIONAL or UNION has left no alarm.
            if any(find_alarm_term(*pattern) == self._alarm_variable for pattern in patterns):
                rewriter.insert_before(block.start_offset, values)
        return replace(self._query, sparql=rewriter.text())


def find_alarm_term(
    subject: tree.SubjectOrObject, predicate: tree.Constant | None, object_: tree.SubjectOrObject
) -> tree.SubjectOrObject | None:
    """Return the term of a triple pattern that can only be an alarm, if there is one."""
    if predicate is None:
        return None
    if predicate.text == str(OPEN_ALARM):
        return object_
    has_class = predicate.text == f"<{RDF}type>" and isinstance(object_, tree.Constant) and object_.text == str(ALARM)
    return subject if has_class or predicate.text in _PROPERTIES_OF_ALL_ALARMS else None


def split_patterns(block: tree.TriplesBlock) -> Iterator[TriplePattern]:
    """Yield the triple patterns of a block, with one for each step of a sequence. Only an IRI counts as a predicate."""
    for triple in block.triple_patterns:
        for subject, path, object_ in tree.split_sequence_path(triple, tree.unused_blank_nodes()):
            match path:
                case tree.PredicatePath(tree.Constant() as predicate):
                    yield subject, predicate, object_
                case _:
                    yield subject, None, object_


def list_selected_variables(select: tree.Select) -> set[str]:
    """Return the variables whose values are in a query's results, under their own name or another."""
    selected = {name for name in tree.variables_in_scope(select) if not name.startswith("_:")}
    selected.update(column.expression.name for column in select.columns if isinstance(column.expression, tree.Variable))
    return selected


def _list_blocks(select: tree.Select) -> list[tree.TriplesBlock]:
    return [node for node in tree.walk(select, services=False) if isinstance(node, tree.TriplesBlock)]


def _read_time(term: object) -> float | None:
    """Return a time in seconds since 1970, or None for an unbound one. A time that Python cannot hold counts as 0."""
    if not isinstance(term, Literal):
        return None
    with contextlib.suppress(ValueError, OverflowError):
        return parse_xsd_datetime(term.value).timestamp()
    return 0.0
