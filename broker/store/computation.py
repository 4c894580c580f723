"""Running a computation of derived quads, by inference or validation, where it holds up no query.

Its cost is not known in advance: one schema triple can change a million types. So it starts on the calling thread, and
is abandoned if it proves too long for that thread. From the event loop it moves to the core thread, and from there to a
fork of the broker, for which the core waits with the store lock released. A store on disk cannot be forked. There the
core thread continues, and releases the lock at intervals.
"""

from __future__ import annotations

import contextlib
import math
import pickle
import time
from collections.abc import Callable, Sequence
from functools import partial
from itertools import count, islice
from typing import Generic, NamedTuple, TypeAlias, TypeVar

from pyoxigraph import Quad

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.errors import CannotRunInline, Conflict, EvaluationTooSlow, RequestTooLarge, UpdateTimedOut
from triplewire.broker.journal.quad_lines import parse_quads, serialize_quads
from triplewire.broker.readers.forking import run_job_in_forked_process
from triplewire.broker.runtime.memory import require_memory
from triplewire.broker.update.general_planner import WhereClauseEvaluator

from .computation_watch import ComputationWatch

_ResultT = TypeVar("_ResultT")

# A function that only reads the store. After each `STEPS_PER_CHECKPOINT` units of work it calls its argument, which may
# raise, with the location of its current rule or shape.
Computation: TypeAlias = Callable[[Callable[[str], None]], _ResultT]

STEPS_PER_CHECKPOINT = 500
_MAX_CORE_THREAD_STEPS = 10_000
_QUADS_PER_CHUNK = 1000
_BYTES_TO_GROW_SET_PER_QUAD = 64
# A fork reports its own timeout, because it knows the current location. It is killed if it fails to.
_KILL_DELAY_S = 1.0


class ResultCodec(NamedTuple, Generic[_ResultT]):
    """The way in which a fork passes a result to its parent. `decode` must release the GIL at intervals."""

    encode: Callable[[_ResultT], bytes]
    decode: Callable[[bytes], _ResultT]


class ComputationRunner(Generic[_ResultT]):
    """The choice of the thread or process for a computation. Without an `evaluator`, it is the calling thread.

    Errors call the computation `name`, and put `location_words` before its location. A computation leaves the core
    thread after `max_core_steps`. `watch` shows the location of a long computation, and can cancel one that has no time
    limit.
    """

    def __init__(
        self,
        dataset: Dataset,
        evaluator: WhereClauseEvaluator | None,
        codec: ResultCodec[_ResultT],
        name: str,
        location_words: str,
        *,
        watch: ComputationWatch,
        max_core_steps: int = _MAX_CORE_THREAD_STEPS,
    ) -> None:
        self.fork_count = 0
        self._codec = codec
        self._max_core_steps = max_core_steps
        self._dataset = dataset
        self._evaluator = evaluator
        self._watch = watch
        self._is_described = False
        self._name = name
        self._location_words = location_words

    def run(self, compute: Computation[_ResultT], timeout_s: float) -> _ResultT:
        """Run a computation and return its result. The caller holds the store lock.

        Raises:
            CannotRunInline: The computation is too long for the event loop.
            UpdateTimedOut: It takes longer than `timeout_s`.
            RequestTooLarge: Its result is too large, or does not fit into memory.
            Conflict: The computation has raised that error.
            StoreError: The fork failed.
            BrokerError: The watch has canceled it.
        """
        try:
            return self._run(compute, timeout_s)
        finally:
            if self._is_described:
                self._is_described = False
                self._watch.set_description("")

    def _run(self, compute: Computation[_ResultT], timeout_s: float) -> _ResultT:
        evaluator = self._evaluator
        deadline = time.monotonic() + timeout_s
        step_counts = count(STEPS_PER_CHECKPOINT, STEPS_PER_CHECKPOINT)
        checked_step_counts = count(STEPS_PER_CHECKPOINT, STEPS_PER_CHECKPOINT)

        def check_limits(location: str) -> None:
            self._check_deadline(deadline, timeout_s, location)
            if next(checked_step_counts) > _MAX_CORE_THREAD_STEPS:
                require_memory()
                self._describe(location)

        def check_on_this_thread(location: str) -> None:
            self._check_canceled(timeout_s)
            check_limits(location)

        if evaluator is None:
            return compute(check_on_this_thread)

        def checkpoint(location: str) -> None:
            if evaluator.is_on_event_loop:
                raise CannotRunInline
            if next(step_counts) > self._max_core_steps and self._dataset.has_forked_reader_processes:
                raise EvaluationTooSlow(f"{self._name} takes too long for the core thread")
            check_on_this_thread(location)
            evaluator.release_store_lock_briefly()

        with contextlib.suppress(EvaluationTooSlow):
            return compute(checkpoint)
        return self._run_in_fork(partial(self._compute_and_encode, compute, check_limits), deadline, timeout_s)

    def _run_in_fork(self, job: Callable[[], bytes], deadline: float, timeout_s: float) -> _ResultT:
        def check_while_waiting() -> None:
            self._check_canceled(timeout_s)
            self._check_deadline(deadline + _KILL_DELAY_S, timeout_s, "")

        assert self._evaluator is not None
        self.fork_count += 1
        self._is_described = True  # by the fork
        with self._evaluator.release_store_lock():
            data = run_job_in_forked_process(self._dataset.store_lock, job, check_while_waiting, has_low_priority=False)
            result = pickle.loads(data)  # noqa: S301 - from our own fork
            if isinstance(result, Exception):
                raise result
            return self._codec.decode(result)

    def _compute_and_encode(self, compute: Computation[_ResultT], checkpoint: Callable[[str], None]) -> bytes:
        """Return the pickled error, or the pickled bytes of the result."""
        try:
            result = compute(checkpoint)
        except (Conflict, RequestTooLarge, UpdateTimedOut) as error:
            return pickle.dumps(error)
        return pickle.dumps(self._codec.encode(result))

    def _check_canceled(self, timeout_s: float) -> None:
        if timeout_s == math.inf:  # an update that the broker has accepted may finish
            self._watch.check_canceled()

    def _describe(self, location: str) -> None:
        self._is_described = True
        self._watch.set_description(f"{self._name} of {self._location_words} {location}" if location else self._name)

    def _check_deadline(self, deadline: float, timeout_s: float, location: str) -> None:
        if time.monotonic() > deadline:
            place = f", last in {self._location_words} {location}" if location else ""
            raise UpdateTimedOut(
                f"{self._name} took longer than {timeout_s:g} s (limits.update_s){place}: nothing has changed"
            )


def _encode_quad_sets(quad_sets: Sequence[set[Quad]]) -> bytes:
    """Pickle sets of quads as chunks of N-Quads, between which the parent releases the GIL."""
    return pickle.dumps([_encode_quads(quads) for quads in quad_sets])


def _encode_quads(quads: set[Quad]) -> list[bytes]:
    remaining = iter(quads)
    return list(iter(lambda: serialize_quads(list(islice(remaining, _QUADS_PER_CHUNK))), b""))


def _decode_quad_sets(data: bytes) -> Sequence[set[Quad]]:
    result = pickle.loads(data)  # noqa: S301 - from our own fork
    quad_sets: list[set[Quad]] = [set() for _ in result]
    for quads, chunks in zip(quad_sets, result, strict=True):
        for chunk in chunks:
            require_memory(len(quads) * _BYTES_TO_GROW_SET_PER_QUAD)
            quads.update(parse_quads(chunk))
    return quad_sets


QUAD_SETS_CODEC = ResultCodec(_encode_quad_sets, _decode_quad_sets)
