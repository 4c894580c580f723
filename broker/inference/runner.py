"""Running a computation of inferred triples where it holds up no query.

Its cost is not known in advance: one schema triple can change a million types. So it starts on the calling thread, and
is abandoned if it proves too long for that thread. From the event loop it moves to the core thread, and from there to a
fork of the broker, for which the core waits with the store lock released. A store on disk cannot be forked. There the
core thread continues, and releases the lock at intervals.
"""

from __future__ import annotations

import contextlib
import pickle
import time
from collections.abc import Callable
from functools import partial
from itertools import count, islice
from typing import TypeAlias

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.errors import CannotRunInline, DeadlineExceeded, RequestTooLarge, TimeBudgetExceeded
from triplewire.broker.journal.quad_lines import parse_quads, serialize_quads
from triplewire.broker.readers.forking import run_job_in_forked_process
from triplewire.broker.update.general_planner import WhereClauseEvaluator

from .correction import DeltaCorrection
from .graphs import STEPS_PER_CHECKPOINT

# A function that takes the `checkpoint` of a `ClosureComputation`, and runs that computation.
Computation: TypeAlias = Callable[[Callable[[str], None]], DeltaCorrection]

_MAX_CORE_THREAD_STEPS = 10_000
_QUADS_PER_CHUNK = 1000
# A fork reports its own timeout, because it knows the current rule. It is killed if it fails to.
_KILL_DELAY_S = 1.0


class ComputationRunner:
    """The choice of the thread or process for a computation. Without an `evaluator`, it is the calling thread."""

    def __init__(self, dataset: Dataset, evaluator: WhereClauseEvaluator | None) -> None:
        self.fork_count = 0
        self._dataset = dataset
        self._evaluator = evaluator

    def run(self, compute: Computation, timeout_s: float) -> DeltaCorrection:
        """Run a computation and return its result. The caller holds the store lock.

        Raises:
            CannotRunInline: The computation is too long for the event loop.
            DeadlineExceeded: It takes longer than `timeout_s`.
            RequestTooLarge: It infers too many triples.
            StoreError: The fork failed.
        """
        evaluator = self._evaluator
        deadline = time.monotonic() + timeout_s
        check_deadline = partial(_check_deadline, deadline, timeout_s)
        if evaluator is None:
            return compute(check_deadline)
        step_counts = count(STEPS_PER_CHECKPOINT, STEPS_PER_CHECKPOINT)

        def checkpoint(rule_location: str) -> None:
            if evaluator.is_on_event_loop:
                raise CannotRunInline
            if next(step_counts) > _MAX_CORE_THREAD_STEPS and self._dataset.has_forked_reader_processes:
                raise TimeBudgetExceeded("the inference takes too long for the core thread")
            check_deadline(rule_location)
            evaluator.release_store_lock_briefly()

        with contextlib.suppress(TimeBudgetExceeded):
            return compute(checkpoint)
        self.fork_count += 1
        with evaluator.release_store_lock():
            return _decode_result(
                run_job_in_forked_process(
                    self._dataset.store_lock,
                    partial(_compute_and_encode, compute, check_deadline),
                    partial(_check_deadline, deadline + _KILL_DELAY_S, timeout_s, ""),
                )
            )


def _check_deadline(deadline: float, timeout_s: float, rule_location: str) -> None:
    if time.monotonic() > deadline:
        rule = f", last in the rule at {rule_location}" if rule_location else ""
        raise DeadlineExceeded(
            f"the inference took longer than {timeout_s:g} s (limits.update_s){rule}: nothing has changed"
        )


def _compute_and_encode(compute: Computation, checkpoint: Callable[[str], None]) -> bytes:
    """Return the pickled error, or the result in chunks of N-Quads, between which the parent releases the GIL."""
    try:
        correction = compute(checkpoint)
    except (RequestTooLarge, DeadlineExceeded) as error:
        return pickle.dumps(error)
    chunks = []
    for number, quads in enumerate(map(iter, correction)):
        while batch := list(islice(quads, _QUADS_PER_CHUNK)):
            chunks.append((number, serialize_quads(batch)))
    return pickle.dumps(chunks)


def _decode_result(data: bytes) -> DeltaCorrection:
    result = pickle.loads(data)  # noqa: S301 - from our own fork
    if isinstance(result, Exception):
        raise result
    correction = DeltaCorrection.create_empty()
    for number, chunk in result:
        correction[number].update(parse_quads(chunk))
    return correction
