"""A core with background evaluation, in which the test decides what is slow and when background work finishes."""

from __future__ import annotations

from triplewire.broker.config import LimitsConfig
from triplewire.broker.model import OffloadedTaskDone, Query, UnsubscribeRequest, Update
from triplewire.broker.runtime.write_budget import WriteBudget
from triplewire.spu.dataflow.network import DataflowLimits

from .background_evaluation import RandomlyDeferringCore
from .clocked import PROLOGUE

STEP_S = 0.5e-6


class LimitedCore(RandomlyDeferringCore):
    """A core whose dataflow has the given limits. Its clock advances by `step_s` for each step, and by `pause`."""

    def __init__(self, evaluation_s=1.0, step_s=STEP_S, **limit_settings):
        self._step_s = step_s
        self._pauses_s = {}
        super().__init__(0, forks=False, write_budget=WriteBudget(evaluation_s, self.read_clock, self.read_clock))
        self.timeout_probability = 0
        limits = DataflowLimits.from_config(LimitsConfig(**limit_settings), has_background=True)
        self.subscriptions.network.limits = limits

    def read_clock(self):
        """Return the simulated processor time."""
        step_count = self.subscriptions.network.budget.step_count
        return step_count * self._step_s + sum(pause_s for at, pause_s in self._pauses_s.items() if at <= step_count)

    def pause(self, seconds, *, after_steps):
        """Let the clock jump once, when the rules have taken further steps."""
        self._pauses_s[self.subscriptions.network.budget.step_count + after_steps] = seconds

    def update(self, text):
        self.take(Update(PROLOGUE + text))

    def start(self, text, later_updates=None):
        """Subscribe to a query, and return its `ReceivedResults`.

        With `later_updates`, the initial results are loaded in the background, and these updates arrive meanwhile.
        """
        self.timeout_probability = int(later_updates is not None)
        self.subscribe(Query(PROLOGUE + text))
        self.timeout_probability = 0
        loads, self.tasks = self.tasks, []
        assert loads or later_updates is None
        for task in loads:
            task.run()
        for update in later_updates or ():
            self.update(update)
        for task in loads:
            self.take(OffloadedTaskDone(task))
        while self.tasks:
            self.work()
        return list(self.results_by_spuid.values())[-1]

    def stop(self, results):
        self.take(UnsubscribeRequest(results.spuid, 1))
        del self.results_by_spuid[results.spuid]

    def get_label(self, results):
        """Return the label that a subscription now has in the metrics."""
        return self.subscriptions.find_query_group(results.spuid).evaluation_strategy.value
