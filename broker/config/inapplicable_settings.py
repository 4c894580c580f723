"""The table of the settings that have no effect on a kind of input or output."""

from __future__ import annotations

from triplewire.broker.errors import ConfigError

from .connector_kinds import FEED, KAFKA, MQTT, POST, WEBHOOK
from .connectors import InputConfig, OutputConfig

_TLS = ("ca", "certificate", "certificate_key")
_SASL = ("sasl", "token_url", "token_scope", "sasl_extensions")
_FEED = ("every_s", "headers", "secret_header", "follow_pages", "before")
_TOPIC = ("ignore", "retained", "batch", "in_flight", "client_id", "mqtt_version", *_SASL)
_WEBHOOK = ("body", "body_removed", "repeat_s", "headers", "escape", "zone", "content_type", "not_found_s")

_INAPPLICABLE_SETTINGS = {
    (InputConfig, MQTT): (*_FEED, *_SASL),
    (InputConfig, KAFKA): (*_FEED, "ignore", "retained", "mqtt_version"),
    (InputConfig, FEED): _TOPIC,
    (InputConfig, POST): ("url", "timeout_s", "max_lag_s", *_TLS, *_FEED, *_TOPIC),
    (OutputConfig, WEBHOOK): ("retain", "client_id", "mqtt_version", *_SASL),
    (OutputConfig, MQTT): (*_WEBHOOK, *_SASL),
    (OutputConfig, KAFKA): ("retain", "client_id", "mqtt_version", *_WEBHOOK),
}


def refuse_inapplicable_settings(path: str, connector: InputConfig | OutputConfig) -> None:
    """Raise `ConfigError` if the connector in the section `path` has a setting that has no effect on its kind."""
    if connector.kind is None:
        return
    defaults = type(connector)()
    role = "input" if isinstance(connector, InputConfig) else "output"
    for name in _INAPPLICABLE_SETTINGS[type(connector), connector.kind]:
        if getattr(connector, name) != getattr(defaults, name):
            raise ConfigError(f"{path}.{name} does not apply to an {role} of {connector.kind.name} messages; remove it")
