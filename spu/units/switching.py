"""The rule by which an `AdaptiveSpu` switches between incremental and full evaluation.

Switching costs time, and so does finding out what the other method would cost. The rule therefore tracks the *regret*:
how much more the current method has cost than the other would have, since it was last ahead. It acts only when the
regret pays for the attempt. A few expensive writes, such as a bulk load, thus change nothing, and a lasting
disadvantage ends after a bounded loss.

During full evaluation the incremental cost is estimated from the number of changed quads. It may also have fallen, so
incremental evaluation is tried again when full evaluation has cost several times as much as the last attempt, and half
as often after each attempt.
"""

from __future__ import annotations

import math

# Incremental evaluation that is at most this much slower stays, because its cost does not grow with the data.
_TOLERATED_RATIO, _TOLERATED_EXCESS_S = 1.25, 0.0001
# Until it is measured, a full evaluation is assumed to cost no more than planning the query and reading its rows.
_MIN_EVALUATION_S, _EVALUATION_S_PER_ROW = 0.00025, 0.000005
_REGRET_IN_EVALUATIONS = 16
_MIN_EXPENSIVE_WRITES = 3
_FIRST_RETRY_FACTOR, _MAX_RETRY_FACTOR = 8, 128


class SwitchingRule:
    """The measured costs of one SPU's two methods, in seconds, and the decisions that follow from them.

    Attributes:
        evaluation_s: An optimistic estimate of the time for the full evaluation of one query.
    """

    def __init__(self) -> None:
        self.evaluation_s = math.inf
        self._min_regret_for_measurement_s = 0.0
        self._retry_factor = _FIRST_RETRY_FACTOR
        self._retry_after_s = 0.0
        self._incremental_quad_s = 0.0
        self.reset_regret()

    def reset_regret(self) -> None:
        """Forget the writes so far."""
        self._regret_s = self._total_s = 0.0
        self._write_count = self._quad_count = self._expensive_write_count = 0

    def is_full_evaluation_cheaper(self, seconds: float) -> bool:
        """Check whether a full evaluation of this duration would have clearly beaten the recent incremental writes."""
        return seconds * _TOLERATED_RATIO * self._write_count < self._total_s

    def record_load(self, seconds: float, row_count: int) -> None:
        """Record the time and the size of a query's initial results, which bound the cost of a full evaluation."""
        self.evaluation_s = min(self.evaluation_s, seconds, _MIN_EVALUATION_S + _EVALUATION_S_PER_ROW * row_count)
        self._min_regret_for_measurement_s = max(self._min_regret_for_measurement_s, 2 * seconds)

    def record_slow_measurement(self, seconds: float, query_count: int) -> None:
        """Record that full evaluation was not cheaper.

        A busy machine can have misled, so a close call is repeated later.
        """
        self.evaluation_s = seconds / query_count / 2
        self._min_regret_for_measurement_s = 2 * (self._min_regret_for_measurement_s + seconds)
        self.reset_regret()

    def record_incremental_write(self, seconds: float, quad_count: int, query_count: int) -> bool:
        """Record the cost of a write, and return whether the full evaluation of all queries should be measured."""
        full_s = query_count * self.evaluation_s * _TOLERATED_RATIO + _TOLERATED_EXCESS_S
        return self._record_write(seconds, quad_count, full_s) and self._regret_s > self._min_regret_for_measurement_s

    def start_full_evaluation(self) -> None:
        """Record that the SPU gives up incremental evaluation, because of the writes recorded last."""
        self._incremental_quad_s = self._total_s / max(self._quad_count, 1)
        self._retry_after_s = self._retry_factor * self._total_s
        self._retry_factor = min(2 * self._retry_factor, _MAX_RETRY_FACTOR)
        self.reset_regret()

    def record_full_write(self, seconds: float, quad_count: int, query_count: int) -> bool:
        """Record the cost of evaluating `query_count` queries, and return whether to try incremental evaluation."""
        self.evaluation_s = seconds / query_count
        self._retry_after_s -= seconds
        return (
            self._record_write(seconds, quad_count, quad_count * self._incremental_quad_s) or self._retry_after_s <= 0
        )

    def record_failed_attempt(self, seconds: float, quad_count: int) -> None:
        """Record that incremental evaluation failed after this time."""
        self._total_s, self._write_count, self._quad_count = seconds, 1, quad_count

    def _record_write(self, seconds: float, quad_count: int, alternative_s: float) -> bool:
        self._regret_s += seconds - alternative_s
        if self._regret_s <= 0:
            self.reset_regret()
            return False
        self._total_s += seconds
        self._write_count += 1
        self._quad_count += quad_count
        self._expensive_write_count += seconds > alternative_s
        return (
            self._expensive_write_count >= _MIN_EXPENSIVE_WRITES
            and self._regret_s > _REGRET_IN_EVALUATIONS * alternative_s
        )
