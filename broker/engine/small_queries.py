"""Fast path for small SELECT queries, which the dataflow's rules answer on the event loop.

Theory of operation. Applications repeat a few queries with different constants. A query's text without its constants
is its *shape*. The first query of a shape is validated and planned like a subscription, for the graphs that its client
may read, and its rules are compiled. Later queries that share the plan cost a few index lookups, without a parser or a
reader process. Plain joins take an even faster path if the client may read all graphs (`store/prepared_queries.py`).

All work is bounded, because other clients wait meanwhile. Only simple queries are compiled, and compiling may take only
a small fraction of the time. A query that exceeds a bound falls back to the general path, where Oxigraph evaluates it.
So do similar queries during a cooldown. The fast path reports no errors: an invalid query falls back too.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from functools import partial

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import Bindings, Query, QueryForm
from triplewire.broker.sparql.budget import SlowQueryCooldowns
from triplewire.broker.sparql.guard import JENA_EXTENSION_IRI_SUBSTRINGS, check_query_limits
from triplewire.broker.sparql.internal_graphs import hide_internal_graphs
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import MAX_CACHEABLE_TEXT_CHARS, SparqlTextShape, split_into_shape_and_constants
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.prepared_queries import PreparedQueryCache
from triplewire.spu.analysis.analysis import QueryAnalyzer
from triplewire.spu.analysis.occurrence import UnsupportedQuery
from triplewire.spu.dataflow.planner.cache import ShapeCache
from triplewire.spu.dataflow.single_evaluation import CompiledSelect
from triplewire.spu.instances import ParameterValue

_MAX_COMPILED_QUERIES = 256
_MAX_PATTERNS = 16
_COMPILABLE_LIMITS = LimitsConfig(joins=_MAX_PATTERNS, operators=32, nesting=8)
_COMPILE_TIME_FRACTION, _COMPILE_WINDOW_S = 0.05, 5.0
_MAX_RESULT_BYTES = 512 * 1024
_JSON_OVERHEAD_BYTES_PER_TERM = 100


class SmallQueryEvaluator:
    """The evaluator of small queries on an in-memory store. Only the event loop's thread may use it."""

    def __init__(
        self,
        store: EmbeddedStore,
        analyze: QueryAnalyzer,
        limits: LimitsConfig,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._store = store
        self._analyze = analyze
        self._max_query_chars = limits.query_chars
        self._max_result_bytes = min(limits.result_bytes, _MAX_RESULT_BYTES)
        self._clock = clock
        self._may_compile_at = -math.inf
        self._reset_caches()

    def _reset_caches(self) -> None:
        self._config = self._store.sparql_config
        self._prologue = Prologue.get_cached(self._config.base_iri, self._config.prefixes)
        self._compiled = ShapeCache[CompiledSelect](_MAX_COMPILED_QUERIES)
        self._cooldowns = SlowQueryCooldowns()
        self._prepared = PreparedQueryCache(self._config)

    def try_evaluate(self, query: Query) -> Bindings | None:
        """Return a query's results, or None if the query needs the general path or the store is busy."""
        if self._config is not self._store.sparql_config:
            self._reset_caches()
        if len(query.sparql) > self._max_query_chars or not self._store.store_lock.acquire(timeout=0):
            return None
        try:
            return self._try_prepared(query) or self._try_rules(query)
        finally:
            self._store.store_lock.release()

    def _try_prepared(self, query: Query) -> Bindings | None:
        if query.default_graphs or query.named_graphs or query.readable_graphs is not None:
            return None
        return self._prepared.try_answer_query(query.sparql, self._store.match_quads)

    def _try_rules(self, query: Query) -> Bindings | None:
        if len(query.sparql) <= MAX_CACHEABLE_TEXT_CHARS:
            query = hide_internal_graphs(query)  # plans are cached by the shape that the analysis sees
        shaped = split_into_shape_and_constants(query.sparql, self._prologue)
        if shaped is None:
            return None
        shape, constants = shaped
        if any(map("".join(constants).__contains__, JENA_EXTENSION_IRI_SUBSTRINGS)):  # the guard may refuse them
            return None
        try:
            cached = self._compiled.get(query, shape, constants)
        except UnsupportedQuery:
            return None
        return self._try_compile_and_run(query, shape) if cached is None else self._try_run(query, *cached)

    def _try_compile_and_run(self, query: Query, shape: SparqlTextShape) -> Bindings | None:
        now = self._clock()
        if now < self._may_compile_at or self._cooldowns.should_skip_attempt(shape):
            return None
        started_at = time.thread_time()
        try:
            return self._try_run(query, *self._compile(query))  # the first run generates the rules' code
        except (BrokerError, UnsupportedQuery):
            self._cooldowns.start(shape)
            return None
        finally:
            pause_s = (time.thread_time() - started_at) / _COMPILE_TIME_FRACTION
            self._may_compile_at = max(self._may_compile_at, now - _COMPILE_WINDOW_S) + pause_s

    def _compile(self, query: Query) -> tuple[CompiledSelect, tuple[ParameterValue, ...]]:
        check_query_limits(query.sparql, _COMPILABLE_LIMITS)
        analysis = self._analyze(query)
        is_small_select = analysis.form is QueryForm.SELECT and len(analysis.triple_patterns) <= _MAX_PATTERNS
        if not is_small_select or not self._store.try_check_query(query):
            raise UnsupportedQuery("the query is not a small SELECT")
        return self._compiled.add(analysis, partial(CompiledSelect, analysis, self._analyze))

    def _try_run(self, query: Query, select: CompiledSelect, values: tuple[ParameterValue, ...]) -> Bindings | None:
        if self._cooldowns.should_skip_attempt(select):
            return None
        try:
            results = select.evaluate(query, values, self._store.match_quads)
        except BrokerError:
            results = None
        if results is None or not _is_within_size(results, self._max_result_bytes):
            self._cooldowns.start(select)
            return None
        return results


def _is_within_size(results: Bindings, max_bytes: int) -> bool:
    """Check that the estimated size of the results in JSON is at most `max_bytes`."""
    size = 0
    for row in results.rows:
        for term in row:
            size += _JSON_OVERHEAD_BYTES_PER_TERM + len(str(term))
        if size > max_bytes:
            return False
    return True
