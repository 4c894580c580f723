"""The table of the settings that have no effect on a kind of input or output."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from triplewire.broker.errors import ConfigError

from .connector_kinds import FEED, KAFKA, MQTT, POST, WEBHOOK
from .connectors import InputConfig, OutputConfig
from .sections import Config


class _Inapplicable(NamedTuple):
    """The settings that have no effect on one kind of connector.

    The `refused` ones are an error. The `ignored` ones only get a warning, because an earlier release accepted them.
    """

    refused: tuple[str, ...]
    ignored: tuple[str, ...] = ()


_TLS = ("ca", "certificate", "certificate_key")
_SASL = ("sasl", "token_url", "token_scope", "sasl_extensions")
_FEED = ("every_s", "headers", "secret_header", "follow_pages", "before")
_TOPIC = ("ignore", "retained", "batch", "in_flight", "client_id", "mqtt_version", *_SASL)
_TEMPLATES = ("body", "body_removed", "repeat_s", "headers", "escape", "zone")
_WEBHOOK = ("content_type", "not_found_s")

_INAPPLICABLE_SETTINGS = {
    (InputConfig, MQTT): _Inapplicable(_FEED, _SASL),
    (InputConfig, KAFKA): _Inapplicable((*_FEED, "ignore"), ("retained", "mqtt_version")),
    (InputConfig, FEED): _Inapplicable(_TOPIC),
    (InputConfig, POST): _Inapplicable(("url", "timeout_s", "max_lag_s", *_TLS, *_FEED, *_TOPIC)),
    (OutputConfig, WEBHOOK): _Inapplicable(("retain", "client_id"), ("mqtt_version", *_SASL)),
    (OutputConfig, MQTT): _Inapplicable(_TEMPLATES, (*_WEBHOOK, *_SASL)),
    (OutputConfig, KAFKA): _Inapplicable(("retain", "client_id", *_TEMPLATES), (*_WEBHOOK, "mqtt_version")),
}


def refuse_inapplicable_settings(path: str, connector: InputConfig | OutputConfig) -> None:
    """Raise `ConfigError` if the connector in the section `path` has a setting that its kind refuses."""
    for problem in _describe_changed_settings(path, connector, _look_up(connector).refused):
        raise ConfigError(problem)


def describe_ignored_settings(config: Config) -> list[str]:
    """Return a warning for each setting that the kind of its input or output ignores."""
    return [
        f"{problem}, and is ignored"
        for section, connectors in (("inputs", config.inputs), ("outputs", config.outputs))
        for name, connector in connectors.items()
        for problem in _describe_changed_settings(f"{section}.{name}", connector, _look_up(connector).ignored)
    ]


def _look_up(connector: InputConfig | OutputConfig) -> _Inapplicable:
    if connector.kind is None:
        return _Inapplicable(())
    return _INAPPLICABLE_SETTINGS[type(connector), connector.kind]


def _describe_changed_settings(path: str, connector: InputConfig | OutputConfig, names: Iterable[str]) -> Iterator[str]:
    defaults = type(connector)()
    role = "input" if isinstance(connector, InputConfig) else "output"
    for name in names:
        if connector.kind is not None and getattr(connector, name) != getattr(defaults, name):
            yield f"{path}.{name} does not apply to an {role} of {connector.kind.name} messages"
