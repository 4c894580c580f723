"""The numbers of keys that each alarm rule watches, and of its pending and open alarms.

Keeping them up to date would add to the cost of every reading. So they are counted when someone asks, and each count is
reused for a multiple of the time that it took. The alarms are counted apart from the watched keys, because they change
more often and are much cheaper to count.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, TypeAlias

from triplewire.broker.automation.alarms.rule import AlarmRule
from triplewire.broker.automation.alarms.stored import StoredAlarms
from triplewire.broker.errors import BrokerError
from triplewire.broker.rights import Rights, graph_name_for_rights
from triplewire.broker.server.engine import Engine
from triplewire.gates.history.keys_query import evaluate_keys_query

_Fields: TypeAlias = dict[str, Any]
_FieldsByRule: TypeAlias = dict[str, _Fields]

_REUSE_TO_WORK_RATIO = 100
_MAX_KEYS_REUSE_S = 300.0
_MAX_ALARMS_REUSE_S = 10.0
_MAX_NO_KEYS_REUSE_S = 1.0
_MAX_WAIT_S = 0.5  # /health must also answer while the store is blocked
_NO_KEYS_WARNING = "the rule watches nothing; if its data has arrived, check the properties and graphs in `query`"


class AlarmCounts:
    """The counts for the rules in force. Only the event loop may read them."""

    def __init__(self, rules: Mapping[str, AlarmRule], engine: Engine) -> None:
        self._rules = rules
        self._engine = engine
        self._keys = {
            name: PacedCount(partial(self._count_keys, rule), _limit_keys_reuse) for name, rule in rules.items()
        }
        self._keys_lock = asyncio.Lock()  # many rules must not occupy all readers
        self._alarms = PacedCount(partial(asyncio.to_thread, self._count_alarms), lambda _: _MAX_ALARMS_REUSE_S)

    async def report(self, rights: Rights) -> _FieldsByRule:
        """Return the counts of each rule whose alarms the client may read.

        `watched`, `warning` and `properties` also need the right to read all graphs that the rule reads.
        """
        alarms, *keys = await asyncio.gather(self._alarms.read(), *(count.read() for count in self._keys.values()))
        report = {}
        for (name, rule), rule_keys in zip(self._rules.items(), keys, strict=True):
            if rights.may_read(graph_name_for_rights(rule.graph)):
                properties = {"properties": rule.query.quantities} if rule.query.quantities else {}
                readable_keys = rule_keys | properties if rights.may_read_all(rule.source_graphs) else {}
                report[name] = readable_keys | alarms.get(name, {})
        return report

    async def _count_keys(self, rule: AlarmRule) -> _Fields:
        try:
            async with self._keys_lock:
                _header, text = (await evaluate_keys_query(self._engine.scheduler, rule.key_count_query)).split()
        except BrokerError as error:
            return {"warning": f"the watched keys cannot be counted: {error.description:.200}"}
        count = int(text)
        return {"watched": count, "warning": "" if count else _NO_KEYS_WARNING}

    def _count_alarms(self) -> _FieldsByRule:
        store = self._engine.require_embedded_store()
        counts = {}
        for name, rule in self._rules.items():
            with store.store_lock:
                alarms = StoredAlarms(name, rule.graph, store.match_quads)
                counts[name] = {"pending": alarms.count_pending_alarms(), "open": alarms.count_open_alarms()}
        return counts


def _limit_keys_reuse(fields: _Fields) -> float:
    """Return how long a count of keys may be reused. The warning of no keys must end soon after data has arrived."""
    return _MAX_NO_KEYS_REUSE_S if fields.get("watched") == 0 else _MAX_KEYS_REUSE_S


class PacedCount:
    """A cache of the result of `count`, which runs on demand and once at a time.

    `limit_reuse` returns the longest time for which a result may be reused, in seconds.
    """

    def __init__(
        self,
        count: Callable[[], Awaitable[_Fields]],
        limit_reuse: Callable[[_Fields], float],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._count = count
        self._limit_reuse = limit_reuse
        self._clock = clock
        self._result: _Fields = {}
        self._due_at = clock()
        self._task: asyncio.Task[None] | None = None

    async def read(self) -> _Fields:
        """Count again if that is due. If the count is slow, return the previous result, or nothing if that is old."""
        if self._task is None and self._due_at <= self._clock():
            self._task = asyncio.create_task(self._refresh())
        if self._task is not None:
            await asyncio.wait([self._task], timeout=_MAX_WAIT_S)
        expires_at = self._due_at + max(self._limit_reuse(self._result), _MAX_ALARMS_REUSE_S)
        return self._result if self._clock() < expires_at else {}

    async def _refresh(self) -> None:
        started_at = self._clock()
        try:
            self._result = await self._count()
        finally:
            self._task = None
        now = self._clock()
        self._due_at = now + min(_REUSE_TO_WORK_RATIO * (now - started_at), self._limit_reuse(self._result))
