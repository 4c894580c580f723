"""The inline fast path: applying a short update on the event loop instead of the core thread.

Handing an update to the core thread and back costs more than applying a typical small update. So while the write queue
is empty, the scheduler first tries the update inline. The same core code runs on both paths, and gives the same
outcome.

The event loop should not block, and the cost of an update is not known in advance. An attempt is therefore optimistic,
and is abandoned before anything changes if one of these conditions fails:

1. The store is in memory and has no journal, because a disk can stall.
2. The text is short, and updates of the same shape were not abandoned recently.
3. No other thread holds the store's lock.
4. The planner needs nothing that could be slow. In inline mode the store raises `CannotRunInline` instead of starting
   such work.
5. The update affects few query groups, very few that are fully evaluated, and none that the core would wait for.

After the last check inline mode ends, and the update runs to completion as it would on the core thread. An SPU may
then still wait for a reader process, within the time budget; a query that exceeds it moves to the background. An
abandoned update takes the general path from the beginning.

This is the only module of the engine that switches the store's inline mode or handles `CannotRunInline`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

from triplewire.broker.errors import CannotRunInline
from triplewire.broker.model import CoreRequestOutcome, Update
from triplewire.broker.sparql.budget import SlowQueryCooldowns, query_fingerprint
from triplewire.broker.store.protocol import Store
from triplewire.spu.units.unit import EvaluationStrategy

from .query_group import QueryGroup

_MAX_INLINE_UPDATE_CHARS = 4096
_MAX_AFFECTED_QUERY_GROUPS, _MAX_FULLY_EVALUATED_GROUPS = 32, 4


class InlineUpdatePolicy:
    """The rules that decide whether an update may run on the event loop."""

    def __init__(self, store: Store, apply_update: Callable[[Update, InlineUpdatePolicy], CoreRequestOutcome]) -> None:
        """Create the policy. `apply_update` is the function that executes an update, with the store's lock held.

        Before it writes, it must call `confirm_or_abandon`.
        """
        self._store = store
        self._store_lock = store.store_lock
        self._apply_update = apply_update
        self._store_supports_inline = store.set_runs_on_event_loop(enabled=False)
        # An abandoned attempt wastes its planning, so shapes that were abandoned are skipped for a while.
        self._slow_update_cooldowns = SlowQueryCooldowns()

    def try_update_on_event_loop(self, update: Update) -> CoreRequestOutcome | None:
        """Apply an update on the calling thread. Return None, with nothing changed, if the update could be slow."""
        text = update.sparql
        cooldowns = self._slow_update_cooldowns
        if not self._store_supports_inline or len(text) > _MAX_INLINE_UPDATE_CHARS:
            return None
        shape = query_fingerprint(text) if cooldowns else None
        if (shape is not None and cooldowns.should_skip_attempt(shape)) or not self._store_lock.acquire(timeout=0):
            return None
        try:
            self._store.set_runs_on_event_loop(enabled=True)
            outcome = self._apply_update(update, self)
        except CannotRunInline:  # the update may well be short, if an evaluation has just not been timed yet
            cooldowns.start(query_fingerprint(text), certain=False)
            return None
        finally:
            self._store.set_runs_on_event_loop(enabled=False)
            self._store_lock.release()
        if shape is not None:
            cooldowns.clear(shape)
        return outcome

    def confirm_or_abandon(self, affected_groups: Collection[QueryGroup]) -> None:
        """Raise CannotRunInline if an update affects too many subscribed queries to run on the event loop.

        Otherwise end the store's inline mode, so that the write runs to completion.
        """
        full_count = sum([group.evaluation_strategy is EvaluationStrategy.FULL for group in affected_groups])
        if len(affected_groups) > _MAX_AFFECTED_QUERY_GROUPS or full_count > _MAX_FULLY_EVALUATED_GROUPS:
            raise CannotRunInline
        for group in affected_groups:
            if group.is_awaited:
                raise CannotRunInline
        self._store.set_runs_on_event_loop(enabled=False)
