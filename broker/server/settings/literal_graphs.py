"""The warning that a setting expands a name such as `ex:site`, although the dataset has a graph `<ex:site>`.

The graph can appear at any time, as in a store that starts empty. So the broker looks for it after each start and
reload, and then at growing intervals. A broker without such settings never looks.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging

from triplewire.broker.config.graph_settings import list_always_expanded_graph_names
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import BrokerError
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.values.graph_names import expand_graph_name, find_literal_meaning

from .applying import SettingsApplier

log = logging.getLogger("triplewire.broker.settings")

_FIRST_INTERVAL_S = 2.0
_MAX_INTERVAL_S = 3600.0


class LiteralGraphWatcher:
    """The background task that logs each such setting once after each start or reload."""

    def __init__(self, applier: SettingsApplier, scheduler: Scheduler) -> None:
        self._applier = applier
        self._scheduler = scheduler
        self._settings_applied = asyncio.Event()
        applier.add_listener(lambda _: self._settings_applied.set())

    async def run(self) -> None:
        """Look for the graphs until the task is canceled."""
        while True:
            self._settings_applied.clear()
            await self._watch_current_settings()

    async def _watch_current_settings(self) -> None:
        config = self._applier.settings.config
        prefixes = config.sparql.prefixes
        iri_by_entry = {
            (setting, name): expand_graph_name(name, prefixes)
            for setting, name in list_always_expanded_graph_names(config)
            if find_literal_meaning(name, prefixes)
        }
        for (setting, name), iri in iri_by_entry.items():
            log.info("%s: %s means <%s>", setting, name, iri)
        backoff = Backoff(_FIRST_INTERVAL_S, _MAX_INTERVAL_S)
        while not self._settings_applied.is_set():
            for setting, name in list(iri_by_entry):
                if await self._has_graph(name):
                    iri = iri_by_entry.pop((setting, name))
                    message = '%s: %s means <%s>, but the dataset has a graph <%s>; write "<%s>" if you mean that one'
                    log.warning(message, setting, name, iri, name, name)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(backoff.next_delay_s() if iri_by_entry else None):
                    await self._settings_applied.wait()

    async def _has_graph(self, iri: str) -> bool:
        try:
            return await self._scheduler.check_graph_exists(iri)
        except BrokerError:  # the store reports its own failures, and the next round asks again
            return False
