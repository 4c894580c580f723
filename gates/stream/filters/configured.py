"""The filter of a stream of kind `filter`, built from its settings `only` and `python`."""

from __future__ import annotations

import importlib
import logging
from collections.abc import Callable
from typing import cast

from triplewire.broker.config import LimitsConfig, StreamConfig
from triplewire.broker.errors import BrokerError, ConfigError
from triplewire.broker.wire.gap_items import GAP
from triplewire.broker.wire.items import Item
from triplewire.gates.stream.filters.filters import Filter, filter_of
from triplewire.gates.stream.filters.parsed_event import ParsedItem

log = logging.getLogger("triplewire.gates.stream")


class EventFilter:
    """Which items pass: a filter as in URLs, and a function of the user's own, which may remember what it saw."""

    def __init__(self, chosen: Filter, own: Callable[[Item], object] | None) -> None:
        self.failures = 0  # of the function
        self._filter = chosen
        self._own = own

    def passes(self, item: Item) -> bool:
        """Whether it does; one that makes the function raise does not.  Markers of gaps do: some of it may have passed."""
        if item.event_type == GAP:
            return True
        if self._filter and not self._filter.passes(ParsedItem(item)):
            return False
        if self._own is None:
            return True
        try:
            return bool(self._own(item))
        except Exception:
            self.failures += 1
            log.exception("! a filter of the user's own")
            return False


def passing_of(name: str, config: StreamConfig, limits: LimitsConfig) -> EventFilter:
    """What the settings of a stream say.

    Raises:
        ConfigError: they are not as they should be, or the user's own filter can't be had.
    """
    path = f"streams.{name}"
    pairs = []
    for line in config.only:
        kind, separator, value = line.partition("=")
        if not separator:
            raise ConfigError(f"{path}.only: expected kind=value, not {line!r}")
        pairs.append((kind.strip(), value.strip()))
    try:
        chosen = filter_of(pairs, limits)
    except BrokerError as error:
        raise ConfigError(f"{path}.only: {error.description}") from error
    if len(set(pairs)) > chosen.key.count("=") or (pairs and not chosen):
        raise ConfigError(f"{path}.only: {config.only!r} has what is no filter")
    return EventFilter(chosen, _own(config.python, f"{path}.python"))


def _own(place: str, path: str) -> Callable[[Item], object] | None:
    if not place:
        return None
    module, _, name = place.partition(":")
    try:
        made = getattr(importlib.import_module(module), name)()
    except Exception as error:  # whatever the user's module does
        raise ConfigError(f"{path} = {place!r}: {error!s:.300}") from error
    if not callable(made):
        raise ConfigError(f"{path} = {place!r}: what it makes can't be called")
    return cast("Callable[[Item], object]", made)
