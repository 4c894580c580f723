"""Evaluates the core's queries and updates' WHERE: on its own thread where that is short, else in a process that can be ended."""

from __future__ import annotations

import contextlib
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from triplewire.broker.config import LimitsConfig
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.errors import DeadlineExceeded, NotAtOnce, OverBudget, RequestTooLarge
from triplewire.broker.model import Bindings, Given, Match, Query, Term
from triplewire.broker.readers.engine_errors import engine_errors_of
from triplewire.broker.readers.pool import ReaderProcesses
from triplewire.broker.readers.process import StoreCopy
from triplewire.broker.readers.question import Check, Question
from triplewire.broker.readers.rehearsal import rehearsed
from triplewire.broker.sparql.budget import Budget, form_of
from triplewire.broker.update.plan import solved

from .evaluation import Rows, bindings, evaluated, in_time

_FEW_BYTES = 1024 * 1024  # of an answer that the core waits for
# On a busy machine a process comes to its turn later: it is waited for so many times as long as it may work.
_BUSY = 5


class Evaluators:
    """Lives on the core thread, which holds `quiet`."""

    def __init__(
        self, dataset: Dataset, pool: ReaderProcesses, limits: LimitsConfig, budget_s: float
    ) -> None:
        """One evaluation may take the core `budget_s`."""
        self.pool = pool
        self._dataset = dataset
        self._limits = limits
        self._budget = Budget(budget_s)
        # Whether the changed quads that evaluations are for are there.  If not, answers are short, and say nothing
        # of how long others take
        self.finds = True
        # Set while an update is carried out that must be short: what is not known to be is not begun
        self.is_inline = False
        dataset.listen(lambda delta: self._budget.wrote(len(delta.inserted)))

    def evaluate(self, question: Question, given: Sequence[Given] | None, as_values: bool) -> Bindings:
        """See `model.Dataset`.

        Raises:
            RequestError: the query can't be evaluated.
            StoreError: Oxigraph failed.
            OverBudget: it takes longer than the core has time.
        """
        budget, live = self._budget, self._dataset.churn.live
        keys = None if given is None else len(given)
        form = question.form if given is None else (question.form, self.finds)
        is_short = budget.allows(form, question.text, keys, live)
        if self.is_inline and not is_short:
            raise NotAtOnce
        clock = budget.clock(form) if is_short else time.perf_counter
        began = clock()
        try:
            if is_short:
                return evaluated(question, given, as_values, self._here)
            limited = replace(question, cpu_s=budget.seconds)
            until = began + _BUSY * budget.seconds
            return evaluated(limited, given, as_values, lambda asked: self._elsewhere(asked, until))
        finally:
            certain = clock is time.thread_time or not is_short
            budget.saw(form, keys, live, clock() - began, certain=certain)

    @contextlib.contextmanager
    def release_store_lock(self) -> Iterator[None]:
        """The core is at something long, and not inside the store: others may copy it."""
        self._dataset.quiet.release()
        try:
            yield
        finally:
            self._dataset.quiet.acquire()

    def pause(self) -> None:
        """Let others copy the store now."""
        with self.release_store_lock():
            pass

    def make_solver(self, update: str) -> Callable[..., Iterable[Iterable[Term | None]]]:
        """What solves the patterns of an update: all of them together within limits.update_s, from now."""
        return partial(self._solve, update, time.perf_counter() + self._limits.update_s)

    def _solve(
        self,
        update: str,
        until: float,
        sparql: str,
        options: Mapping[str, Any],
        *,
        is_dry_run: bool = False,
    ) -> Iterable[Iterable[Term | None]]:
        """The solutions of one pattern, or of a rehearsal.  Others can ask meanwhile; other updates wait.

        Raises:
            SyntaxError, ValueError, RuntimeError, OSError: as Oxigraph raised it.
            DeadlineExceeded: it takes longer than limits.update_s.
            RequestTooLarge: they have more bytes than limits.answer_bytes.
        """
        if self.is_inline:
            raise NotAtOnce
        budget, live, form = self._budget, self._dataset.churn.live, (form_of(update), is_dry_run)
        began = time.perf_counter()
        try:
            # A rehearsal goes through what it has written itself, too: a quad takes two characters at least
            if budget.allows(form, sparql, None, live + len(update) // 2 if is_dry_run else live):
                if is_dry_run:
                    return rehearsed(self._dataset.store, sparql, options)
                return list(in_time(solved(self._dataset.store, sparql, options), until - began))
            rows = Rows(self._limits.answer_bytes, "limits.answer_bytes")
            self._ask(Question(sparql, dataset=options, is_rehearsal=is_dry_run), rows, until)
            return rows.noted() if is_dry_run else rows.bindings(sys.maxsize).rows
        except OverBudget as error:
            raise DeadlineExceeded(
                f"the update's WHERE took longer than {self._limits.update_s:g} s (limits.update_s): nothing has changed"
            ) from error
        finally:
            budget.saw(form, None, live, time.perf_counter() - began)

    def _here(self, question: Question) -> Bindings:
        with engine_errors_of(question):
            result = self._dataset.store.query(question.text, **question.options())
            return bindings(result, self._limits.answer_rows, self._budget.seconds)

    def _elsewhere(self, question: Question, until: float) -> Bindings:
        rows = Rows(_FEW_BYTES)
        try:
            with engine_errors_of(question):
                self._ask(question, rows, until)
        except RequestTooLarge as error:
            raise OverBudget("the answer is too large for the core") from error
        return rows.bindings(self._limits.answer_rows)

    def _ask(self, question: Question, rows: Rows, until: float) -> None:
        """Ask a process."""

        def check() -> None:
            if time.perf_counter() > until:
                raise OverBudget("the answer takes too long")

        with self.release_store_lock():
            self.pool.answer(question, rows.choose, rows, check)


class CopiedDataset:
    """One moment's dataset, in a process of its own: for units that are evaluated beside the core."""

    def __init__(
        self,
        question_of: Callable[[Query], Question],
        copy: StoreCopy,
        limits: LimitsConfig,
        check: Check,
        now: int,
    ) -> None:
        """`check` is called while answers are waited for."""
        self._question_of = question_of
        self._copy = copy
        self._limits = limits
        self._check = check
        self.now = now
        self.close = copy.close

    @property
    def match(self) -> Match:
        """Nobody may ask for it here."""
        raise AssertionError("a copy answers queries only")

    def evaluate(
        self, query: Query, given: Sequence[Given] | None = None, as_values: bool = False
    ) -> Bindings:
        """See `model.Dataset`.  Raises RequestError, StoreError, and what `check` raises."""
        question = self._question_of(query)
        return evaluated(question, given, as_values, self._ask)

    def _ask(self, question: Question) -> Bindings:
        rows = Rows(self._limits.subscription_bytes)
        with engine_errors_of(question):
            self._copy.answer(question, rows.choose, rows, self._check)
        return rows.bindings(self._limits.answer_rows)
