"""A list of callbacks that are notified of each change until they unregister."""

from __future__ import annotations

import logging
from collections.abc import Callable

_log = logging.getLogger("triplewire.broker.security")


class ChangeNotifier:
    """Registry of listeners for changes to one subject, which `log_name` identifies in the log. Event loop only."""

    def __init__(self, log_name: str) -> None:
        self._log_name = log_name
        self._listeners: dict[int, Callable[[], None]] = {}
        self._last_listener_id = 0

    def add_listener(self, on_change: Callable[[], None]) -> Callable[[], None]:
        """Register `on_change` to be called at each change, and return a function that unregisters it."""
        self._last_listener_id += 1
        listener_id = self._last_listener_id
        self._listeners[listener_id] = on_change

        def unregister() -> None:
            self._listeners.pop(listener_id, None)

        return unregister

    def notify(self) -> None:
        """Call every listener, even if some listeners raise exceptions."""
        for listener in tuple(self._listeners.values()):
            try:
                listener()
            except Exception:  # noqa: BLE001 - the remaining listeners must still be notified
                _log.exception("a listener for %s failed", self._log_name)
