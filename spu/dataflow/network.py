"""The tables that all plans share, and the limits on their work and state."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import chain, islice, repeat
from typing import Any, TypeAlias

from pyoxigraph import DefaultGraph, Quad

from triplewire.broker.config import LimitsConfig
from triplewire.broker.model import DatasetView, GraphName, QuadDelta, QuadMatcher
from triplewire.broker.model.deltas import ChangedQuads, PredicateGroup
from triplewire.broker.runtime.memory import Purpose, has_memory, require_memory
from triplewire.broker.runtime.write_budget import WriteBudget
from triplewire.spu.units.unit import StateUnavailable

from .compile_queue import CompileQueue
from .paths.shared import SharedSearches
from .paths.table import PathTable
from .rules import PathSource, Plan, QuadSource, Source, list_links
from .run import Allowance, Budget, Run
from .tables import MAX_CACHED_BUCKET_SIZE, QuadTable

_MAX_CACHED_TERMS = 200_000  # about 35 MB; the caches start afresh when they are full
_MAX_STORED_CHANGES = 200_000  # the rows of a larger delta would take far more memory than its lines
_FREE_BYTES_TO_STORE_CHANGE = 2000  # the rules need most of that
_MAX_RULE_ROWS = 1_000_000
_MIN_STEPS_WITHOUT_BACKGROUND = 2_000_000
_STEPS_PER_CHANGED_QUAD, _EXTRA_S_PER_CHANGED_QUAD = 50, 0.0001  # a few times the cost of writing it
_STEPS_PER_INSTANCE = 20
_ANY_PREDICATE = ""

_QuadChanges: TypeAlias = Iterable[tuple[Quad, int]]


@dataclass(frozen=True, slots=True)
class DataflowLimits:
    """The limits of the dataflow.

    Attributes:
        base_steps: The steps that one rule may take for one write, besides some for each changed quad and instance.
        state_rows: The rows that all operators and path indexes may store together.
        state_rows_per_query: The rows that the operators of one query may store.
        result_rows: The rows of one query's results, and of one change of them.
        path_rows: The rows that the path indexes may store for one query.
    """

    base_steps: float
    state_rows: float
    state_rows_per_query: float
    result_rows: int
    path_rows: float = math.inf

    @classmethod
    def from_config(cls, limits: LimitsConfig, *, has_background: bool = False) -> DataflowLimits:
        """Create the limits for a dataflow with or without background evaluation.

        With `has_background`, a query that exceeds a limit moves to the background. The `WriteBudget` then limits the
        time of its rules, and their steps are unlimited. Without it, such a query fails. Its operators are then
        unlimited, and its rules are limited by steps, so that the outcome does not depend on the speed of the machine.
        """
        rows_per_query = limits.state_rows_per_query
        if has_background:
            return cls(math.inf, limits.state_rows, rows_per_query, limits.result_rows, rows_per_query)
        steps = max(limits.result_rows, _MIN_STEPS_WITHOUT_BACKGROUND)
        return cls(steps, math.inf, math.inf, limits.result_rows, rows_per_query)

    def grant_allowance(self, changed_quad_count: int, instance_count: int) -> Allowance:
        """Return the steps and the extra seconds that one rule may take for a write of this size."""
        steps = self.base_steps + _STEPS_PER_CHANGED_QUAD * changed_quad_count + _STEPS_PER_INSTANCE * instance_count
        return steps, _EXTRA_S_PER_CHANGED_QUAD * changed_quad_count


class Network:
    """The tables that the plans of one dataset share. Only one thread may use a network.

    Without a `write_budget`, rules have no limit on time.

    Attributes:
        changed_tables: The tables that the write in progress has changed.
        budget: The budget of the rule that is running. Tables count their lookups in the store toward it.
        cached_term_count: An estimate of what the tables have cached since `clear_caches` was last called.
        state_row_count: The rows that the operators and the path indexes of all plans store.
        window_row_count: The links that the window indexes of all plans store.
        compile_queue: The plans that have functions left to compile.
        path_searches: The searches from the roots of each path.
        open_searches: Those of them to which a plan has applied the write in progress.
    """

    _dataset: DatasetView

    def __init__(self, limits: DataflowLimits, write_budget: WriteBudget | None = None) -> None:
        self.limits = limits
        self.changed_tables: tuple[QuadTable | PathTable, ...] = ()
        self.budget = Budget(math.inf, write_budget)
        self.cached_term_count = 0
        self.state_row_count = 0
        self.window_row_count = 0
        self.compile_queue = CompileQueue()
        self.path_searches: dict[Source, SharedSearches] = {}
        self.open_searches: set[SharedSearches] = set()
        self._quad_tables: dict[str, _PredicateTables] = {}  # by their predicate's IRI
        self._path_tables: dict[PathSource, PathTable] = {}
        self._paths_by_link: dict[QuadTable, dict[PathTable, None]] = {}
        self._user_counts: Counter[QuadSource | PathSource] = Counter()

    @property
    def match_quads(self) -> QuadMatcher:
        """The dataset's function for lookups. It is not kept, because it would keep a replaced store open."""
        return self._dataset.match_quads

    def acquire_tables(self, plan: Plan) -> dict[Source, QuadTable | PathTable]:
        """Return the tables that a plan reads. Each exists until it has been released as often as acquired."""
        sources = dict.fromkeys(lookup.source for lookup in plan.list_lookups())
        for path in [source.path for source in sources if isinstance(source, PathSource)]:
            sources |= dict.fromkeys(link.source for link in list_links(path))  # for the root rules of the path
        return {source: self._acquire(source) for source in sources if isinstance(source, QuadSource | PathSource)}

    def release_tables(self, tables: Iterable[Source]) -> None:
        """Undo one call of `acquire_tables`."""
        for source in tables:
            assert isinstance(source, QuadSource | PathSource)
            self._release(source)

    def _acquire(self, source: QuadSource | PathSource) -> QuadTable | PathTable:
        if isinstance(source, QuadSource):
            return self._acquire_quad_table(source)
        self._user_counts[source] += 1
        if source not in self._path_tables:
            links = {link: self._acquire_quad_table(link) for link in {step.source for step in list_links(source.path)}}
            table = self._path_tables[source] = PathTable(source, links, self)
            self.path_searches[source] = SharedSearches(table)
            for link_table in links.values():
                self._paths_by_link.setdefault(link_table, {})[table] = None
        return self._path_tables[source]

    def _acquire_quad_table(self, source: QuadSource) -> QuadTable:
        self._user_counts[source] += 1
        tables = self._quad_tables.setdefault(_get_predicate_iri(source), _PredicateTables())
        if source not in tables.by_source:
            tables.add(QuadTable(source, self))
        return tables.by_source[source]

    def _release(self, source: QuadSource | PathSource) -> None:
        self._user_counts[source] -= 1
        if self._user_counts[source]:
            return
        del self._user_counts[source]
        if isinstance(source, QuadSource):
            predicate = _get_predicate_iri(source)
            quad_table = self._quad_tables[predicate].pop(source)
            quad_table.clear_caches()
            self._paths_by_link.pop(quad_table, None)
            if not self._quad_tables[predicate].by_source:
                del self._quad_tables[predicate]
            return
        table = self._path_tables.pop(source)
        del self.path_searches[source]
        table.clear_caches()
        for link, link_table in table.link_tables.items():
            del self._paths_by_link[link_table][table]
            self._release(link)

    def connect(self, dataset: DatasetView) -> None:
        """Set the dataset from which the tables read, and empty the caches if they are full."""
        self._dataset = dataset
        self.trim_caches()

    def begin_write(self, delta: QuadDelta, dataset: DatasetView) -> None:
        """Update the caches with a delta that the store has just written, and set `changed_tables`.

        Call this for every write, even one that affects no query, and call `end_write` once the plans have run.
        """
        if not self._quad_tables:
            return
        self._open(delta, dataset)
        is_large = delta.is_large
        new_subjects = () if is_large or len(self.changed_tables) <= 1 else _find_new_subjects(delta, self.match_quads)
        for table in self.changed_tables:
            if is_large:
                table.clear_caches()
            else:
                table.update_caches(new_subjects)

    def end_write(self) -> None:
        """Forget the delta, once all plans have run."""
        while self.open_searches:
            self.open_searches.pop().close()
        for table in self.changed_tables:
            table.close()
        self.changed_tables = ()
        self.budget.on_check = None

    @contextmanager
    def replay(self, delta: QuadDelta, dataset: DatasetView) -> Iterator[None]:
        """Present earlier writes as the write in progress, for an instance that has missed them.

        `delta` is the net change from a snapshot to the current dataset. The caches already include it, so only the
        tables' changes and old views are set during the block.
        """
        assert not self.changed_tables, "no write is in progress"
        try:
            self._open(delta, dataset)
            yield
        finally:
            self.end_write()

    def _open(self, delta: QuadDelta, dataset: DatasetView) -> None:
        """Give each table its part of a delta, and set `changed_tables`. This applies no change to the caches."""
        self.connect(dataset)
        self.budget.restart(math.inf, math.inf)
        # A deleted value can remain the key of an empty bucket, where a long one takes the room of many terms.
        self.cached_term_count += delta.weigh_deleted() - len(delta.deleted)
        changed_quads: list[QuadTable] = []
        changed_paths: dict[PathTable, None] = {}
        is_huge = False
        if delta.is_large:
            quad_count = len(delta.inserted) + len(delta.deleted)
            is_huge = quad_count > _MAX_STORED_CHANGES or not has_memory(quad_count * _FREE_BYTES_TO_STORE_CHANGE)
        quads_by_predicate = self._group_by_predicate(delta)
        for predicate in sorted(quads_by_predicate):  # a stable order, because `changed_tables` is a key of caches
            for table, quads in self._quad_tables[predicate].distribute(quads_by_predicate[predicate], is_huge=is_huge):
                table.open(quads, is_huge=is_huge)
                if table.changes:
                    changed_quads.append(table)
                    if table in self._paths_by_link:
                        changed_paths |= self._paths_by_link[table]
        for path_table in changed_paths:
            path_table.open()
        self.changed_tables = (*changed_quads, *changed_paths)
        if delta.is_large:  # Only now, because the store has the write: a rule may fail, but this method must not.
            self.budget.on_check = partial(require_memory, 0, Purpose.RESULTS)

    def _group_by_predicate(self, delta: QuadDelta) -> Mapping[str, _QuadChanges]:
        """Return the changed quads with their weights, for each predicate that has a table."""
        groups = self._share_groups(delta) if delta.is_large else self._build_groups(delta)
        return {**groups, _ANY_PREDICATE: _WeightedQuads(delta)} if _ANY_PREDICATE in self._quad_tables else groups

    def _share_groups(self, delta: QuadDelta) -> Mapping[str, _QuadChanges]:
        """Return the groups that a large delta has built for all its readers, such as the networks of histories."""
        return {
            predicate.value: _WeightedQuads(group)
            for predicate, group in delta.group_by_predicate().items()
            if predicate.value in self._quad_tables
        }

    def _build_groups(self, delta: QuadDelta) -> Mapping[str, _QuadChanges]:
        groups: dict[str, list[tuple[Quad, int]]] = {}
        for quads, weight in ((delta.deleted, -1), (delta.inserted, 1)):
            for quad in quads:
                if (predicate := quad.predicate.value) in self._quad_tables:
                    groups.setdefault(predicate, []).append((quad, weight))
        return groups

    @contextmanager
    def guard_memory(self, run: Run, check_canceled: Callable[[], None] | None) -> Iterator[None]:
        """Bound the memory of a load in the block, and let a background task cancel it. Raises StateUnavailable."""
        outer_check = self.budget.on_check

        def check() -> None:
            self.trim_caches()
            if len(run.evaluated_rows) > _MAX_RULE_ROWS:
                raise StateUnavailable("a rule has too many rows")
            for other_check in filter(None, (outer_check, check_canceled)):
                other_check()

        self.budget.on_check = check
        try:
            yield
        finally:
            self.budget.on_check = outer_check

    def trim_caches(self) -> None:
        """Empty the caches if they are full."""
        if self.cached_term_count > _MAX_CACHED_TERMS:
            self.clear_caches()

    def clear_caches(self) -> None:
        """Empty the caches."""
        for path_table in self._path_tables.values():
            path_table.clear_caches()
        for tables in self._quad_tables.values():
            for table in tables.by_source.values():
                table.clear_caches()
        self.cached_term_count = 0


class _PredicateTables:
    """The quad tables of one predicate. Each dataset that queries name with FROM has a table of its own."""

    def __init__(self) -> None:
        self.by_source: dict[QuadSource, QuadTable] = {}
        self._by_graph: dict[GraphName | None, dict[QuadTable, None]] = {}  # None stands for all named graphs

    def add(self, table: QuadTable) -> None:
        self.by_source[table.source] = table
        for graph in _list_graph_keys(table.source):
            self._by_graph.setdefault(graph, {})[table] = None

    def pop(self, source: QuadSource) -> QuadTable:
        table = self.by_source.pop(source)
        for graph in _list_graph_keys(source):
            del self._by_graph[graph][table]
            if not self._by_graph[graph]:
                del self._by_graph[graph]
        return table

    def distribute(self, quads: _QuadChanges, *, is_huge: bool) -> Iterable[tuple[QuadTable, _QuadChanges]]:
        """Return the tables that changed quads can concern, each with at least the quads of its own graphs."""
        if len(self.by_source) == 1:
            (table,) = self.by_source.values()
            return ((table, quads),)
        if is_huge:  # its quads must not be stored
            graphs = {quad.graph_name for quad, _ in quads}
            return {table: quads for graph in graphs for table in self._find_readers(graph)}.items()
        quads_by_graph: dict[GraphName, list[tuple[Quad, int]]] = {}
        for change in quads:
            quads_by_graph.setdefault(change[0].graph_name, []).append(change)
        quads_by_table: dict[QuadTable, list[tuple[Quad, int]]] = {}
        for graph, changes in quads_by_graph.items():
            for table in self._find_readers(graph):
                quads_by_table.setdefault(table, []).extend(changes)
        return quads_by_table.items()

    def _find_readers(self, graph: GraphName) -> Iterable[QuadTable]:
        tables = self._by_graph.get(graph, ())
        return tables if isinstance(graph, DefaultGraph) else (*tables, *self._by_graph.get(None, ()))


def _list_graph_keys(source: QuadSource) -> list[GraphName | None]:
    named = source.graphs.named_graphs
    return [*([None] if named is None else named), *[DefaultGraph()] * source.graphs.includes_default_graph]


def _get_predicate_iri(source: QuadSource) -> str:
    return _ANY_PREDICATE if source.predicate is None else source.predicate.value


def _find_new_subjects(delta: QuadDelta, match_quads: QuadMatcher) -> set[Any]:
    """Return the subjects that had no quads before a write, and have a few now.

    This costs one lookup in the store for each subject, and saves one for each table in which rules look it up.
    """
    counts: dict[Any, int] = {}
    for quad in delta.inserted:
        subject = quad.subject
        counts[subject] = counts.get(subject, 0) + 1
    for quad in delta.deleted:
        counts.pop(quad.subject, None)
    return {
        subject
        for subject, count in counts.items()
        if 1 < count <= MAX_CACHED_BUCKET_SIZE
        and next(islice(match_quads(subject, None, None, None), count, None), None) is None
    }


@dataclass(frozen=True, slots=True)
class _WeightedQuads:
    """The quads of a delta, or a part of them, each with its weight."""

    change: QuadDelta | ChangedQuads | PredicateGroup

    def __iter__(self) -> Iterator[tuple[Quad, int]]:
        return chain(zip(self.change.deleted, repeat(-1)), zip(self.change.inserted, repeat(1)))
