"""What a change of an input's settings requires: many can be applied without leaving the MQTT or Kafka server."""

from __future__ import annotations

import hashlib
from dataclasses import replace
from pathlib import Path

from triplewire.broker.config.connectors import InputConfig

# The settings that concern only what happens to a message after it has arrived.
_PROCESSING_SETTINGS = (
    "update",
    "jsap",
    "id",
    "bindings",
    "types",
    "format",
    "each",
    "elements",
    "times",
    "zone",
    "retained",
    "batch",
    "max_lag_s",
    "max_silence_s",
    "set_aside_bytes",
)


def describe_connection(config: InputConfig) -> tuple[object, ...]:
    """Return a value that differs if an input must connect again, as for another topic or the contents of a secret."""
    defaults = InputConfig()
    files = (config.secret, config.ca, config.certificate, config.certificate_key)
    settings = replace(config, **{name: getattr(defaults, name) for name in _PROCESSING_SETTINGS})
    return settings, *(_digest_file(Path(file)) for file in files if file)


def _digest_file(path: Path) -> bytes:
    try:
        return hashlib.blake2b(path.read_bytes()).digest() if path.is_file() else b""
    except OSError:
        return b""
