"""Subscriptions and writes outlive an endpoint that is slow, or can't answer for a while.

The core waits for an answer or a write for a moment only, so that a slow endpoint holds up nobody.  A write goes on
without it.  A query that takes longer, or fails in a way that can pass, is followed beside the core
(`broker/engine/background.py`), where it is asked again.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from functools import partial

from triplewire.broker.errors import DeadlineExceeded, EndpointAway, OverBudget, StillWriting
from triplewire.broker.model import (
    Bindings,
    BindingsDelta,
    Candidates,
    Dataset,
    Given,
    Match,
    QuadDelta,
    Query,
)
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.runtime.threads import Workers
from triplewire.broker.store.protocol import Before
from triplewire.spu.units.naive import NaiveSpu

_FIRST_S, _MOST_S = 0.25, 30.0  # between two tries; twice as long each time
_TRIES = 8  # of one that answers that it can't: that may be due to the query
_STEP_S = 0.1


class PatientSpu(NaiveSpu):
    """Where the endpoint can't answer after an update, the subscribers hear later what has changed."""

    def after(self, delta: QuadDelta | None, dataset: Dataset) -> BindingsDelta:
        """See `Spu`."""
        try:
            return super().after(delta, dataset)
        except EndpointAway as error:
            raise OverBudget(error.description) from error


class PatientDataset:
    """The endpoint for who has time."""

    def __init__(self, ask: Callable[[Query], Bindings], check: Callable[[], None]) -> None:
        """`check` raises where nobody wants the answer any more, or it has taken too long."""
        self._ask = ask
        self._check = check
        self.now = 0  # the endpoint has a clock of its own

    @property
    def match(self) -> Match:
        """See `EndpointStore`."""
        raise AssertionError("only units of a store that tells its changes look for quads")

    def evaluate(
        self,
        query: Query,
        given: Sequence[Given] | None = None,
        as_values: bool = False,  # noqa: ARG002 - as the others
    ) -> Bindings:
        """See `Store`.  Raises RequestError, EndpointError, and what `check` raises."""
        assert given is None, "nothing can be given to an endpoint"
        backoff, refusals = Backoff(_FIRST_S, _MOST_S, jitter=False), 0
        while True:
            try:
                return self._ask(query)
            except EndpointAway as error:
                refusals += error.there
                if refusals == _TRIES:
                    raise
                try:
                    self._wait(max(backoff.next_s(), error.retry_after_s or 0.0))
                except DeadlineExceeded:
                    raise error from None  # which says why it took so long

    def close(self) -> None:
        """There is nothing to let go of."""

    def _wait(self, seconds: float) -> None:
        until = time.monotonic() + seconds
        while (left := until - time.monotonic()) > 0:
            self._check()
            time.sleep(min(left, _STEP_S))
        self._check()


class Writes:
    """Carries out writes on other threads; it lives on the core thread."""

    def __init__(
        self, at_once: int, wait_s: float | None, failed: Callable[[Candidates | None], None]
    ) -> None:
        """Without `wait_s` the core waits for the end.

        What a write that `failed` may have changed all the same is told there.
        """
        self._wait_s = wait_s
        self._workers = None if wait_s is None else Workers(at_once, "endpoint")
        self._failed = failed
        self._slow = 0  # how many the core has let go

    def carry_out(self, work: Callable[[], bool], known: Candidates | None) -> bool:
        """Do `work`, which changes at most what is `known`; what it returns.

        Raises:
            BrokerError: it failed.
            StillWriting: it takes longer, and goes on.
        """
        writing: Future[bool] = Future()
        if self._workers is None or self._wait_s is None:
            _run(work, writing)
            return self._ended(writing, known)
        self._workers.submit(partial(_run, work, writing))
        try:
            # An endpoint that is slow for all, as one that writes one at a time, takes a second of the core together
            writing.exception(self._wait_s / 2**self._slow)
        except TimeoutError:
            self._slow += 1
            raise StillWriting(writing, partial(self._end_late, writing, known)) from None
        return self._ended(writing, known)

    def close(self) -> None:
        """Begin no more."""
        if self._workers is not None:
            self._workers.stop()

    def _end_late(self, writing: Future[bool], known: Candidates | None, before: Before) -> bool:
        """What follows the change was not worked out before it: units of an endpoint know what they have told."""
        self._slow -= 1
        result = self._ended(writing, known)
        before(known)
        return result

    def _ended(self, writing: Future[bool], known: Candidates | None) -> bool:
        if writing.exception() is not None:
            self._failed(known)
        return writing.result()


def _run(work: Callable[[], bool], writing: Future[bool]) -> None:
    try:
        writing.set_result(work())
    except BaseException as error:  # noqa: BLE001 - whatever it is, the core raises it
        writing.set_exception(error)
