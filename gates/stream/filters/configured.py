"""The filter of a stream of kind `filter`, built from its settings `only` and `python`."""

from __future__ import annotations

import importlib
from collections.abc import Callable
from typing import cast

from triplewire.broker.config import LimitsConfig, StreamConfig
from triplewire.broker.errors import BrokerError, ConfigError
from triplewire.broker.telemetry.losses import LossReport
from triplewire.broker.wire.gap_markers import GAP_EVENT_TYPE
from triplewire.broker.wire.items import Item
from triplewire.gates.stream.filters.filters import UrlParameterFilter, parse_filter
from triplewire.gates.stream.filters.parsed_event import ParsedEvent


class ConfiguredFilter:
    """The filter, defined in the settings, that selects which events a stream copies from other streams.

    It consists of conditions written like URL parameters, and an optional Python plug-in that may keep state.

    An event that the conditions or the plug-in cannot check does not pass, because the stream may feed an alarm, or
    have other readers than its source. `losses` reports such events.
    """

    def __init__(
        self,
        stream_name: str,
        url_parameter_filter: UrlParameterFilter,
        plugin_predicate: Callable[[Item], object] | None,
    ) -> None:
        self.losses = LossReport("streams")
        self._section = f"streams.{stream_name}"
        self._url_parameter_filter = url_parameter_filter
        self._plugin_predicate = plugin_predicate

    def accepts_event(self, event: Item) -> bool:
        """Return whether an event passes the filter. If the plug-in raises an exception, the event does not pass.

        Gap markers always pass, because some of the missing events might have passed.
        """
        if event.event_type == GAP_EVENT_TYPE:
            return True
        if self._url_parameter_filter and not self._meets_conditions(event):
            return False
        if self._plugin_predicate is None:
            return True
        try:
            return bool(self._plugin_predicate(event))
        except Exception as error:  # noqa: BLE001 - the user's code may raise anything
            loss = f"skipped the event {event.event_id:.60}, because the plug-in failed: {error!r:.200}"
            self.losses.record(self._section, loss, is_ongoing=True, exc_info=True)
            return False

    def _meets_conditions(self, event: Item) -> bool:
        reasons: list[str] = []

        def reject(reason: str) -> bool:
            reasons.append(reason)
            return False

        passes = self._url_parameter_filter.accepts_event(ParsedEvent(event, reject))
        if reasons and not passes:
            self.losses.record(self._section, f"skipped an event: {reasons[0]}", is_ongoing=True)
        return passes


def build_configured_filter(name: str, config: StreamConfig, limits: LimitsConfig) -> ConfiguredFilter:
    """Build a stream's filter from its settings.

    Raises:
        ConfigError: A condition is invalid, or the plug-in cannot be loaded.
    """
    setting = f"streams.{name}"
    pairs = []
    for line in config.only:
        kind, separator, value = line.partition("=")
        if not separator:
            raise ConfigError(f"{setting}.only: expected kind=value, not {line!r}")
        pairs.append((kind.strip(), value.strip()))
    try:
        url_filter = parse_filter(pairs, limits)
    except BrokerError as error:
        raise ConfigError(f"{setting}.only: {error.description}") from error
    if len(set(pairs)) > url_filter.canonical_query_string.count("=") or (pairs and not url_filter):
        raise ConfigError(f"{setting}.only: {config.only!r} has an unknown or empty filter")
    return ConfiguredFilter(name, url_filter, _load_filter_plugin(config.python, f"{setting}.python"))


def _load_filter_plugin(reference: str, setting: str) -> Callable[[Item], object] | None:
    if not reference:
        return None
    module, _, name = reference.partition(":")
    try:
        plugin = getattr(importlib.import_module(module), name)()
    except Exception as error:  # The user's module may raise anything.
        raise ConfigError(f"{setting} = {reference!r}: {error!s:.300}") from error
    if not callable(plugin):
        raise ConfigError(f"{setting} = {reference!r}: the factory did not return a callable")
    return cast("Callable[[Item], object]", plugin)
