"""Comparison of subscribers' notifications with the reference implementation, `NaiveSpu`.

`CheckedCore` pairs each subscribed query with a reference evaluator. After every write, the reference evaluates the
whole query, whether or not the core considered it affected, and each subscription must have received exactly the
difference. Steps are recorded, so that a mismatch can be replayed and minimized (`shrink_steps`).

One other difference is accepted: the MIN or MAX of `1` and `1.0` may be either. The query's comparison ends there. If
the dataflow makes a free choice for the outermost SELECT, an oracle (`choice_oracles`) takes the reference's place.
"""

from __future__ import annotations

import re
import time
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field
from decimal import Decimal
from functools import partial
from itertools import starmap
from typing import Any, NamedTuple

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import (
    Bindings,
    BindingsDelta,
    GraphStoreWrite,
    Notification,
    Query,
    Row,
    SubscribeRequest,
    Term,
    UnsubscribeRequest,
    Update,
)
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.expressions.numbers import parse_number
from triplewire.broker.sparql.sort_keys import encode_key_component
from triplewire.broker.sparql.tree import FunctionCall
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.units.naive import NaiveSpu

from .choice_oracles import create_choice_oracle
from .stores import embedded

LIMITS, SPARQL = LimitsConfig(), SparqlConfig()
_ORDERED = re.compile(r"ORDER\s+BY", re.IGNORECASE)


class NotificationMismatch(AssertionError):
    """Failure raised when a notification differs from the reference evaluator's result."""


class UnsubscribeStep(NamedTuple):
    """Test step in which one subscriber of a query unsubscribes."""

    query: Query


Step = Query | Update | GraphStoreWrite | UnsubscribeStep


class UnitKind(NamedTuple):
    """Description of what serves a query: the query form, the label of its evaluation, and the explanation."""

    form: str
    unit: str
    explanation: str


@dataclass
class CoverageCounts:
    """Counts of the checked pairs of a query and an update. Rejected updates are not counted."""

    pairs: Counter[UnitKind] = field(default_factory=Counter)
    touched: Counter[UnitKind] = field(default_factory=Counter)
    changed: Counter[UnitKind] = field(default_factory=Counter)
    initial_results: int = 0  # initial results that were compared
    abandoned: int = 0  # queries that the reference evaluator could no longer evaluate
    tied: int = 0  # queries whose MIN or MAX was another of two equal numbers than the reference evaluator's

    def table(self) -> str:
        """Format one line per kind of processing unit, followed by the totals."""
        lines = [f"{'pairs':>9} {'touched':>9} {'changed':>9}  unit"]
        for kind, pairs in sorted(self.pairs.items()):
            name = f"{kind.form:9} {kind.unit:24} {kind.explanation}"
            lines.append(f"{pairs:9} {self.touched[kind]:9} {self.changed[kind]:9}  {name}")
        sums = self.pairs.total(), self.touched.total(), self.changed.total()
        lines.append("{:9} {:9} {:9}  in all".format(*sums))
        lines.append(f"{self.initial_results} first results compared; {self.abandoned} queries that Oxigraph gave up")
        lines.append(f"{self.tied} queries whose MIN or MAX tied")
        return "\n".join(lines)


class _AffectedUnitRecorder(SubscriptionRegistry):
    """Recorder of the processing units that the core considered affected."""

    affected_ids: frozenset[int] = frozenset()

    def find_affected_query_groups(self, delta, dataset=None):
        found = super().find_affected_query_groups(delta, dataset)
        self.affected_ids = frozenset(map(id, found))
        return found


@dataclass
class _CheckedQuery:
    """A subscribed query with its reference evaluator, its SPU, and each subscription's last sequence number."""

    reference: NaiveSpu
    unit: int
    kind: UnitKind
    sequences: dict[str, int]
    min_and_max_columns: set[str]
    choice_oracle: Any = None
    rows: Counter[Row] = field(default_factory=Counter)  # that the subscribers have, if there is an oracle


class CheckedCore:
    """Broker core whose notifications are checked against reference evaluators."""

    def __init__(self, tally: CoverageCounts | None = None, *, union: bool = False) -> None:
        """Create the core. With `union`, the default graph is the union of all graphs."""
        self.tally = CoverageCounts() if tally is None else tally
        self.union = union
        self.steps: list[Step] = []
        self.store = embedded(union_default_graph=union)
        self.analyse = partial(
            analyze_query, base_iri=SPARQL.base_iri, prefixes=SPARQL.prefixes, union_default_graph=union
        )
        self._subscriptions = _AffectedUnitRecorder(LIMITS, analyze_query=self.analyse)
        self._core = Core(self.store, self._subscriptions)
        self._checked_queries: dict[Query, _CheckedQuery] = {}

    @property
    def queries(self) -> list[Query]:
        """Return the subscribed queries."""
        return list(self._checked_queries)

    def take(self, step: Step) -> bool:
        """Execute one step, and return whether the core accepted it.

        Raises:
            NotificationMismatch: A notification differs from the reference evaluator's result.
        """
        self.steps.append(step)
        match step:
            case Query():
                return self._subscribe(step)
            case UnsubscribeStep(query):
                return self._leave(query)
        return self._write(step)

    def _subscribe(self, query: Query) -> bool:
        checked = self._checked_queries.get(query)
        reference = NaiveSpu(query) if checked is None else checked.reference
        try:
            ((_, received),) = self._core.execute_request(SubscribeRequest(query, 1)).subscriber_messages
        except BrokerError as error:
            with suppress(BrokerError):
                NaiveSpu(query).current_results(self.store)
                raise NotificationMismatch(f"{query} was refused: {error}") from error
            return False
        assert isinstance(received, Notification)
        fresh = NaiveSpu(query).current_results(self.store)
        if checked is None:
            unit, _ = self._subscriptions.find_or_create_query_group(query)
            analysis = self.analyse(query)
            checked = self._checked_queries[query] = _CheckedQuery(
                reference, id(unit), _classify_unit(analysis, unit), {}, _find_min_and_max_columns(analysis)
            )
            reference.current_results(self.store)
            if checked.kind.unit != "whole":
                checked.choice_oracle = create_choice_oracle(analysis)
        if self._differs_only_by_tie(checked, received, BindingsDelta.first(fresh)):
            self.tally.tied += 1
            self._drop_query(query, {**dict.fromkeys(checked.sequences), received.spuid: received})
            return True
        if checked.choice_oracle is None:
            self._check_first(query, received.delta, fresh)
        else:
            self._check_choice(query, checked, Counter(received.delta.added))
        checked.sequences[received.spuid] = received.sequence
        return True

    def _check_first(self, query: Query, received: BindingsDelta, fresh: Bindings) -> None:
        self.tally.initial_results += 1
        if received.vars != fresh.vars or received.added != fresh.bag() or received.removed:
            raise NotificationMismatch(f"first results of {query}\nreceived {received}\nmust be {fresh}")
        select = self.analyse(query).syntax_tree
        # Groups and unions have the store's order, which a write can change without changing the stored rows.
        may_be_reordered = bool(self._checked_queries[query].sequences) and (
            select is None or (not select.order_by and (select.is_aggregate or "UNION" in query.sparql))
        )
        if (
            _ORDERED.search(query.sparql)
            and not may_be_reordered
            and _list_sort_keys(received.added, fresh.vars, select)
            != _list_sort_keys(dict.fromkeys(fresh.rows), fresh.vars, select)
        ):
            raise NotificationMismatch(f"the order of {query}\nreceived {received}\nmust be {fresh}")

    def _check_choice(self, query: Query, checked: _CheckedQuery, rows: Counter[Row]) -> None:
        if not checked.choice_oracle.accepts(checked.rows, rows, self.store):
            raise NotificationMismatch(f"{query}\nhad {checked.rows}\nmust not have {rows}")
        checked.rows = rows

    def _leave(self, query: Query) -> bool:
        checked = self._checked_queries.get(query)
        if checked is None:
            return False
        spuid, _ = checked.sequences.popitem()
        self._core.execute_request(UnsubscribeRequest(spuid, 1))
        if not checked.sequences:
            del self._checked_queries[query]
        return True

    def _write(self, change: Update | GraphStoreWrite) -> bool:
        self._subscriptions.affected_ids = frozenset()
        accepted = True
        try:
            messages = self._core.execute_request(change).subscriber_messages
        except BrokerError:
            accepted, messages = False, ()
        received = {message.spuid: message for _, message in messages}
        if len(received) != len(messages):
            raise NotificationMismatch("a subscription got two messages")
        for query, checked in list(self._checked_queries.items()):
            self._compare(query, checked, received, counts=accepted)
        if received:
            raise NotificationMismatch(f"messages for unknown subscriptions: {received}")
        return accepted

    def _compare(self, query: Query, checked: _CheckedQuery, received: dict, *, counts: bool) -> None:
        messages = {spuid: received.pop(spuid, None) for spuid in checked.sequences}
        try:
            expected = checked.reference.evaluate_in_full(None, self.store)
        except BrokerError:
            self.tally.abandoned += 1
            self._drop_query(query, messages)
            return
        if checked.choice_oracle is not None:
            first, old_rows = next(iter(messages.values())), checked.rows
            self._check_choice(
                query, checked, first.delta.apply(old_rows) if isinstance(first, Notification) else old_rows
            )
            expected = BindingsDelta.between(expected.vars, old_rows, checked.rows)
        elif all(self._differs_only_by_tie(checked, message, expected) for message in messages.values()):
            self.tally.tied += 1
            self._drop_query(query, messages)
            return
        for spuid, message in messages.items():
            checked.sequences[spuid] = _check_message(message, expected, checked.sequences[spuid], query, checked.kind)
        if counts:
            self.tally.pairs[checked.kind] += 1
            self.tally.touched[checked.kind] += checked.unit in self._subscriptions.affected_ids
            self.tally.changed[checked.kind] += bool(expected)

    def _differs_only_by_tie(self, checked: _CheckedQuery, message, expected: BindingsDelta) -> bool:
        """Check whether a MIN or MAX differs from the expected one only by being an equal stored number."""
        if not checked.min_and_max_columns or not isinstance(message, Notification | None):
            return False
        added, removed = (message.delta.added, message.delta.removed) if message else (Counter(), Counter())
        difference = BindingsDelta.between(expected.vars, expected.added + removed, added + expected.removed)
        if not difference:
            return False
        stored_terms = {quad.object for quad in self.store.dataset.store}
        columns = {index for index, name in enumerate(expected.vars) if name in checked.min_and_max_columns}
        count = partial(_count_by_value, columns=columns, stored_terms=stored_terms)
        return count(difference.added) == count(difference.removed)

    def _drop_query(self, query: Query, messages: dict) -> None:
        """Stop checking a query, and end those of its subscriptions that `messages` have not ended."""
        del self._checked_queries[query]
        for spuid, message in messages.items():
            if message is None or isinstance(message, Notification):
                self._core.execute_request(UnsubscribeRequest(spuid, 1))


def _find_min_and_max_columns(analysis) -> set[str]:
    """Return the names of the result columns that are a call of MIN or MAX."""
    return {
        column.variable
        for column in (analysis.syntax_tree.columns if analysis.syntax_tree else ())
        if isinstance(column.expression, FunctionCall) and column.expression.name in {"MIN", "MAX"}
    }


def _count_by_value(rows: Counter[Row], columns: set[int], stored_terms: set[Term]) -> Counter[tuple]:
    """Count rows, with the stored numbers in the given columns replaced by their values."""

    def to_value(column, term):
        number = parse_number(term) if column in columns and term in stored_terms else None
        return term if number is None else Decimal(term.value)

    return Counter(tuple(starmap(to_value, enumerate(row))) for row in rows.elements())


def _check_message(message, expected: BindingsDelta, sequence: int, query: Query, kind: UnitKind) -> int:
    """Check a message (None if nothing was sent) against the expected change, and return the new sequence number."""
    about = f"{query}\nserved by {kind}"
    if message is None:
        if expected:
            raise NotificationMismatch(f"{about}\nreceived nothing\nmust be {expected}")
        return sequence
    if not isinstance(message, Notification):
        raise NotificationMismatch(f"{about}\nended: {message}\nmust be {expected}")
    received = message.delta
    same = (received.vars, received.added, received.removed) == (
        expected.vars,
        expected.added,
        expected.removed,
    )
    if not expected or not same:
        raise NotificationMismatch(f"{about}\nreceived {received}\nmust be {expected}")
    if message.sequence != sequence + 1:
        raise NotificationMismatch(f"{about}\nsequence {message.sequence} after {sequence}")
    return message.sequence


def _classify_unit(analysis, group) -> UnitKind:
    form = "-" if analysis.form is None else analysis.form.value
    return UnitKind(form, group.evaluation_strategy.value, re.sub(r"\?\w+", "?", group.describe_evaluation())[:100])


# --- reproductions ----------------------------------------------------------------------------------------------


def replay_steps(steps: list[Step], *, union: bool = False) -> str | None:
    """Replay steps on a new core, and return the description of the mismatch, if any."""
    core = CheckedCore(union=union)
    try:
        for step in steps:
            core.take(step)
    except NotificationMismatch as error:
        return str(error)
    finally:
        core.store.close()
    return None


def shrink_steps(steps: list[Step], *, union: bool = False, within_s: float = 20) -> list[Step]:
    """Remove steps and inserted triples for as long as the mismatch still occurs."""
    deadline = time.monotonic() + within_s
    found = [part for step in steps for part in _split_update(step)]
    if replay_steps(found, union=union) is None:
        found = list(steps)
    size = max(1, len(found) // 2)
    while True:
        place = 0
        before = len(found)
        while place < len(found) and time.monotonic() < deadline:
            fewer = found[:place] + found[place + size :]
            if replay_steps(fewer, union=union) is None:
                place += size
            else:
                found = fewer
        if time.monotonic() >= deadline or (size == 1 and len(found) == before):
            return found
        size = max(1, size // 2)


def _split_update(step: Step) -> list[Step]:
    """Split a multi-line data update into one update per line."""
    if not isinstance(step, Update) or not step.sparql.startswith("# data\n"):
        return [step]
    return [Update(line) for line in step.sparql.splitlines()[1:]]


def format_reproduction(steps: list[Step], *, union: bool = False) -> str:
    """Format the steps and their outcome as a failure report."""
    lines = [f"union_default_graph = {union}"] if union else []
    for step in steps:
        match step:
            case Query(text):
                lines.append(f"SUBSCRIBE {' '.join(text.split())} {_format_dataset_clause(step)}")
            case Update(text):
                lines.append(f"UPDATE    {' '.join(text.split())}")
            case _:
                lines.append(str(step))
    return "\n".join([*lines, "", str(replay_steps(steps, union=union))])


def _format_dataset_clause(query: Query) -> str:
    if not query.default_graphs and not query.named_graphs:
        return ""
    return f"(default {query.default_graphs}, named {query.named_graphs})"


def _list_sort_keys(rows, variables, select):
    """Return what must agree between two orders of rows. Rows that tie in sorted columns, like 2 and 2.0, may swap."""
    keys = [key.expression for key in select.order_by] if select else []
    if not keys or not all(isinstance(key, tree.Variable) and key.name in variables for key in keys):
        return list(rows)
    return [[encode_key_component(row[variables.index(key.name)], False) for key in keys] for row in rows]
