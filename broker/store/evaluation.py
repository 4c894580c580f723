"""The answer to a query as rows: evaluated here, or by a reader process that can be ended."""

from __future__ import annotations

import pickle
import time
from collections.abc import Callable, Iterable, Sequence
from itertools import chain
from typing import TypeAlias, TypeVar

import pyoxigraph
from pyoxigraph import (
    Literal,
    NamedNode,
    Quad,
    QueryBoolean,
    QueryResultsFormat,
    QuerySolutions,
    QueryTriples,
    RdfFormat,
    Triple,
)

from triplewire.broker.errors import OverBudget, RequestTooLarge
from triplewire.broker.model import Bindings, Given, QueryForm, Row
from triplewire.broker.readers.question import Question
from triplewire.broker.wire.media import JSON, N_TRIPLES, AnswerFormat

Ask: TypeAlias = Callable[[Question], Bindings]

_T = TypeVar("_T")
_SAID_AT_ONCE = 1000
_CHECKED_ROWS = 64  # so many are taken between two looks at the clock


def evaluated(question: Question, given: Sequence[Given] | None, as_values: bool, ask: Ask) -> Bindings:
    """See `model.Dataset.evaluate`; `ask` answers one question."""
    if given is None:
        return ask(question.as_of_now())
    answers = [ask(one) for one in _restricted(question, given, as_values)]
    if len(answers) == 1:
        return answers[0]
    if not answers:
        return Bindings((), ())
    return Bindings(answers[0].vars, tuple(chain.from_iterable(answer.rows for answer in answers)))


def _restricted(question: Question, given: Sequence[Given], as_values: bool) -> Iterable[Question]:
    """What is given is said in the text where that can be: of a blank node the text would make a variable."""
    said: list[Given] = []
    for one in given:
        if as_values and all(isinstance(term, NamedNode | Literal) for term in one.values()):
            said.append(one)
        else:
            yield question.restricted(one).as_of_now()
    for start in range(0, len(said), _SAID_AT_ONCE):
        part = said[start : start + _SAID_AT_ONCE]
        rows = " ".join([f"({' '.join(map(str, one.values()))})" for one in part])
        values = f" VALUES ({' '.join(map(str, part[0]))}) {{ {rows} }} "
        yield question.as_of_now(values)


def bindings(
    result: QuerySolutions | QueryBoolean | QueryTriples, most_rows: int, within_s: float | None = None
) -> Bindings:
    """The rows of an answer of Oxigraph's, which take this thread so long at most.

    Raises:
        RequestTooLarge: there are more than `most_rows`.
        OverBudget: it takes longer.
    """
    if isinstance(result, QueryBoolean):
        return Bindings(("boolean",), ((Literal(bool(result)),),))
    if isinstance(result, QuerySolutions):
        variables = tuple(variable.value for variable in result.variables)
        return Bindings(variables, tuple(_bounded(map(tuple, result), most_rows, within_s)))
    return _graph(result, most_rows, within_s)


def _graph(triples: Iterable[Triple | Quad], most_rows: int, within_s: float | None = None) -> Bindings:
    rows = _bounded(((one.subject, one.predicate, one.object) for one in triples), most_rows, within_s)
    return Bindings(("subject", "predicate", "object"), tuple(dict.fromkeys(rows)))


def _bounded(rows: Iterable[Row], most: int, within_s: float | None) -> Iterable[Row]:
    for count, row in enumerate(rows if within_s is None else in_time(rows, within_s), 1):
        if count > most:
            raise RequestTooLarge(f"the answer has more than {most} rows (limits.answer_rows)")
        yield row


def in_time(rows: Iterable[_T], within_s: float) -> Iterable[_T]:
    """The rows of an answer as long as they take this thread no longer.  Raises OverBudget."""
    until = 0.0
    for count, row in enumerate(rows, 1):
        yield row
        if not count % _CHECKED_ROWS:
            now = time.thread_time()  # not asked for before: that takes longer than the first rows
            until = until or now + within_s
            if now > until:
                raise OverBudget("the answer takes the core too long")


class Rows:
    """A sink that makes rows of what a reader process writes."""

    def __init__(self, most_bytes: int, setting: str = "limits.subscription_bytes") -> None:
        self._most_bytes = most_bytes
        self._setting = setting
        self._parts: list[bytes] = []
        self._size = 0
        self._is_graph = False

    def choose(self, form: QueryForm) -> AnswerFormat:
        """The format that loses nothing, labels of blank nodes included."""
        return N_TRIPLES if form.is_graph else JSON

    def start(self, form: QueryForm, format_: AnswerFormat) -> None:  # noqa: ARG002 - as chosen
        """See `Sink`."""
        self._is_graph = form.is_graph

    def write(self, data: bytes) -> int:
        """See `Sink`.  Raises RequestTooLarge."""
        self._parts.append(data)
        self._size += len(data)
        if self._size > self._most_bytes:
            raise RequestTooLarge(f"the answer has more than {self._most_bytes} bytes ({self._setting})")
        return len(data)

    def noted(self) -> list[Row]:
        """The answer to a rehearsal."""
        return list(pickle.loads(b"".join(self._parts)))  # noqa: S301 - from a process of ours

    def bindings(self, most_rows: int) -> Bindings:
        """The answer.  Raises RequestTooLarge."""
        data = b"".join(self._parts)
        self._parts = []
        if self._is_graph:
            return _graph(pyoxigraph.parse(data, format=RdfFormat.N_TRIPLES), most_rows)
        return bindings(pyoxigraph.parse_query_results(data, format=QueryResultsFormat.JSON), most_rows)
