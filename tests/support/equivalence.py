"""Comparison of subscribers' notifications with the reference implementation, `NaiveSpu`.

`CheckedCore` pairs each subscribed query with a reference evaluator. After every write, the reference evaluates the
whole query, whether or not the core considered it affected, and each subscription must have received exactly the
difference. Steps are recorded, so that a mismatch can be replayed and minimized (`shrink_steps`).
"""

from __future__ import annotations

import re
import time
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import (
    BindingsDelta,
    GraphStoreWrite,
    Notification,
    Query,
    SubscribeRequest,
    UnsubscribeRequest,
    Update,
)
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.explanation import describe_evaluation_strategy
from triplewire.spu.units.naive import NaiveSpu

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
    """Description of what serves a query: the query form, the unit and strategy classes, and their explanation."""

    form: str
    unit: str
    words: str


@dataclass
class CoverageCounts:
    """Counts of the checked pairs of a query and an update. Rejected updates are not counted."""

    pairs: Counter[UnitKind] = field(default_factory=Counter)
    touched: Counter[UnitKind] = field(default_factory=Counter)
    changed: Counter[UnitKind] = field(default_factory=Counter)
    firsts: int = 0  # initial results that were compared
    beyond: int = 0  # queries that the reference evaluator could no longer evaluate

    def table(self) -> str:
        """Format one line per kind of processing unit, followed by the totals."""
        lines = [f"{'pairs':>9} {'touched':>9} {'changed':>9}  unit"]
        for kind, pairs in sorted(self.pairs.items()):
            name = f"{kind.form:9} {kind.unit:24} {kind.words}"
            lines.append(f"{pairs:9} {self.touched[kind]:9} {self.changed[kind]:9}  {name}")
        sums = self.pairs.total(), self.touched.total(), self.changed.total()
        lines.append("{:9} {:9} {:9}  in all".format(*sums))
        lines.append(f"{self.firsts} first results compared; {self.beyond} queries that Oxigraph gave up")
        return "\n".join(lines)


class _AffectedUnitRecorder(SubscriptionRegistry):
    """Recorder of the processing units that the core considered affected."""

    met: frozenset[int] = frozenset()

    def find_affected_query_groups(self, delta):
        found = super().find_affected_query_groups(delta)
        self.met = frozenset(map(id, found))
        return found


@dataclass
class _CheckedQuery:
    """Subscribed query with its reference evaluator, its processing unit, and each subscription's last sequence number."""

    judge: NaiveSpu
    unit: int
    kind: UnitKind
    sequences: dict[str, int]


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
        self._subscriptions = _AffectedUnitRecorder(LIMITS, analyze=self.analyse)
        self._core = Core(self.store, self._subscriptions)
        self._held: dict[Query, _CheckedQuery] = {}

    @property
    def queries(self) -> list[Query]:
        """Return the subscribed queries."""
        return list(self._held)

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
        held = self._held.get(query)
        judge = NaiveSpu(query) if held is None else held.judge
        try:
            ((_, told),) = self._core.execute_request(SubscribeRequest(query, 1)).subscriber_messages
        except BrokerError as error:
            with suppress(BrokerError):
                NaiveSpu(query).current_results(self.store)
                raise NotificationMismatch(f"{query} was refused: {error}") from error
            return False
        assert isinstance(told, Notification)
        self._check_first(query, told.delta)
        if held is None:
            unit, _ = self._subscriptions.find_or_create_query_group(query)
            kind = _classify_unit(self.analyse(query), unit)
            held = self._held[query] = _CheckedQuery(judge, id(unit), kind, {})
            judge.current_results(self.store)
        held.sequences[told.spuid] = told.sequence
        return True

    def _check_first(self, query: Query, told: BindingsDelta) -> None:
        fresh = NaiveSpu(query).current_results(self.store)
        self.tally.firsts += 1
        if told.vars != fresh.vars or told.added != fresh.bag() or told.removed:
            raise NotificationMismatch(f"first results of {query}\ntold {told}\nmust be {fresh}")
        if _ORDERED.search(query.sparql) and list(told.added) != list(dict.fromkeys(fresh.rows)):
            raise NotificationMismatch(f"the order of {query}\ntold {told}\nmust be {fresh}")

    def _leave(self, query: Query) -> bool:
        held = self._held.get(query)
        if held is None:
            return False
        spuid, _ = held.sequences.popitem()
        self._core.execute_request(UnsubscribeRequest(spuid, 1))
        if not held.sequences:
            del self._held[query]
        return True

    def _write(self, change: Update | GraphStoreWrite) -> bool:
        self._subscriptions.met = frozenset()
        accepted = True
        try:
            messages = self._core.execute_request(change).subscriber_messages
        except BrokerError:
            accepted, messages = False, ()
        told = {message.spuid: message for _, message in messages}
        if len(told) != len(messages):
            raise NotificationMismatch("somebody was told twice")
        for query, held in list(self._held.items()):
            self._judge(query, held, told, counts=accepted)
        if told:
            raise NotificationMismatch(f"told to nobody: {told}")
        return accepted

    def _judge(self, query: Query, held: _CheckedQuery, told: dict, *, counts: bool) -> None:
        messages = {spuid: told.pop(spuid, None) for spuid in held.sequences}
        try:
            expected = held.judge.reevaluate(None, self.store)
        except BrokerError:
            self._drop_failed_query(query, messages)
            return
        for spuid, message in messages.items():
            held.sequences[spuid] = _check_message(message, expected, held.sequences[spuid], query, held.kind)
        if counts:
            self.tally.pairs[held.kind] += 1
            self.tally.touched[held.kind] += held.unit in self._subscriptions.met
            self.tally.changed[held.kind] += bool(expected)

    def _drop_failed_query(self, query: Query, messages: dict) -> None:
        """Stop checking a query that the reference evaluator can no longer evaluate."""
        self.tally.beyond += 1
        del self._held[query]
        for spuid, message in messages.items():
            if message is None or isinstance(message, Notification):
                self._core.execute_request(UnsubscribeRequest(spuid, 1))


def _check_message(message, expected: BindingsDelta, sequence: int, query: Query, kind: UnitKind) -> int:
    """Check a message (None if nothing was sent) against the expected change, and return the new sequence number."""
    about = f"{query}\nserved by {kind}"
    if message is None:
        if expected:
            raise NotificationMismatch(f"{about}\ntold nothing\nmust be {expected}")
        return sequence
    if not isinstance(message, Notification):
        raise NotificationMismatch(f"{about}\nended: {message}\nmust be {expected}")
    told = message.delta
    same = (told.vars, told.added, told.removed) == (expected.vars, expected.added, expected.removed)
    if not expected or not same:
        raise NotificationMismatch(f"{about}\ntold {told}\nmust be {expected}")
    if message.sequence != sequence + 1:
        raise NotificationMismatch(f"{about}\nsequence {message.sequence} after {sequence}")
    return message.sequence


def _classify_unit(analysis, held) -> UnitKind:
    unit = held.spu
    way = getattr(unit, "changed_row_finder", None)
    name = type(unit).__name__.removesuffix("Spu")
    if way is not None:
        name += f" of {type(way).__name__}"
    if held.sharing_key != analysis.query:
        name += ", shared"
    form = "-" if analysis.form is None else analysis.form.value
    return UnitKind(
        form, name, _generalize_explanation(describe_evaluation_strategy(held.query_analysis, unit))
    )


def _generalize_explanation(words: str) -> str:
    """Remove variable names, terms and reasons from an explanation."""
    found = re.sub(r"by group.*? of solutions that are", "by group of solutions", words)
    parts = (re.split(r" \?|: | by |, no", part)[0] for part in found.split("; "))
    return "; ".join(sorted(dict.fromkeys(parts)))


# --- reproductions ----------------------------------------------------------------------------------------------


def replay_steps(steps: list[Step], *, union: bool = False) -> str | None:
    """Replay steps on a new core, and return the description of the mismatch, if any."""
    judged = CheckedCore(union=union)
    try:
        for step in steps:
            judged.take(step)
    except NotificationMismatch as error:
        return str(error)
    finally:
        judged.store.close()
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
