"""The loading of a query's initial state: the contents of its operators, and its results.

Each operator queries the store for its own state. But the store must not be asked for rows that depend on an earlier
operator's free choice, so the rules compute those from that operator's rows. The loader compiles the rules for a
`Network` of its own, because the dataset may be a snapshot, and the thread need not be the core thread.

The store reads whole predicates for many queries about one resource. So on a large dataset, a background task first
lets the rules try to compute the whole state.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from triplewire.broker.errors import DeadlineExceeded, RequestError
from triplewire.broker.model import Bindings, DatasetView, Query
from triplewire.broker.runtime.write_budget import WriteBudget
from triplewire.spu.analysis.analysis import QueryAnalyzer
from triplewire.spu.instances import ParameterValue
from triplewire.spu.units.unit import BackgroundLoad, LoadTimedOut, StateUnavailable

from .network import DataflowLimits, Network
from .operators.operator import QueryState
from .parameters import ParameterRow, ParameterTable
from .program import Program
from .rules import Plan
from .run import Run, TooManySteps

_MAX_STEPS = 20_000_000


class StateLoader(NamedTuple):
    """A loader of the state of one plan's queries. `core_budget` limits the loads on the core thread."""

    plan: Plan
    analyze: QueryAnalyzer
    limits: DataflowLimits
    core_budget: WriteBudget

    def load(
        self,
        query: Query,
        values: tuple[ParameterValue, ...],
        dataset: DatasetView,
        evaluated: Bindings | None = None,
        background: BackgroundLoad | None = None,
    ) -> QueryState:
        """Return the state of the query with these parameter values. `evaluated` are the store's results, if known.

        Raises:
            StateUnavailable: The query is valid, but its state exceeds a limit.
            CannotRunOnCore: The state must be loaded in the background.
        """
        with self._open_program(values, dataset, background, has_results=evaluated is not None) as (program, run):
            state = program.create_state(query, ParameterRow(values), run, use_store=True)
        if self.plan.is_loaded_by_store(self.plan.output):
            state.results.update((evaluated or dataset.evaluate(query)).bag().items())
        elif sum(state.results.counts.values()) > self.limits.result_rows:
            raise StateUnavailable("the results have too many rows (limits.result_rows)")
        return state

    def try_rules(
        self,
        query: Query,
        values: tuple[ParameterValue, ...],
        dataset: DatasetView,
        background: BackgroundLoad,
        steps: int,
    ) -> QueryState | None:
        """Compute a query's state with the rules, or return None if the store is likely faster. Raises like `load`."""
        with self._open_program(values, dataset, background) as (program, run):
            if not program.is_selective:
                return None
            return run.budget.attempt(
                min(steps, self.limits.result_rows),
                lambda: program.create_state(query, ParameterRow(values), run, use_store=False),
            )

    @contextmanager
    def _open_program(
        self,
        values: tuple[ParameterValue, ...],
        dataset: DatasetView,
        background: BackgroundLoad | None,
        *,
        has_results: bool = False,
    ) -> Iterator[tuple[Program, Run]]:
        """Compile the rules for one instance. An exceeded limit in the block raises StateUnavailable."""
        network = Network(self.limits, self.core_budget if background is None else None)
        network.connect(dataset)
        tables = network.acquire_tables(self.plan)
        program = Program(self.plan, ParameterTable(values), tables, self.analyze, self.limits.result_rows)
        run = Run.start(dataset, network.budget)
        run.needs_large_reserves = background is not None and background.is_return
        run.budget.restart(_MAX_STEPS)
        try:
            with network.guard_memory(run, None if background is None else background.check_canceled):
                yield program, run
        except (RequestError, DeadlineExceeded, TooManySteps) as error:
            if isinstance(error, DeadlineExceeded) and not has_results:
                raise LoadTimedOut(error.description) from error
            raise StateUnavailable(f"the query's state cannot be loaded: {error.description}") from error
        finally:
            program.close()
            network.release_tables(tables)
