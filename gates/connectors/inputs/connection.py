"""Deciding whether a reload must reconnect an input to its server. Many settings do not need that."""

from __future__ import annotations

import hashlib
from dataclasses import replace
from pathlib import Path

from triplewire.broker.config.connectors import SHORT_FORM_FIELDS, InputConfig

# The settings that an input can change while it stays connected.
_PROCESSING_SETTINGS = (
    *SHORT_FORM_FIELDS,
    "update",
    "before",
    "jsap",
    "id",
    "bindings",
    "types",
    "format",
    "each",
    "elements",
    "repeated_bytes",
    "id_chars",
    "times",
    "zone",
    "retained",
    "ignore",
    "batch",
    "newest_by",
    "old_readings",
    "filters",
    "must_change",
    "accept_refused",
    "max_lag_s",
    "max_silence_s",
    "set_aside_bytes",
    "every_s",
)


def describe_connection(config: InputConfig) -> tuple[object, ...]:
    """Return a value to compare before and after a reload. If the two values differ, the input must reconnect.

    The value covers all settings except `_PROCESSING_SETTINGS`, and the contents of the secret and the TLS files.
    """
    defaults = InputConfig()
    if config.receive:  # the HTTP handler checks the secret
        config = replace(config, secret="")
    files = (config.secret, config.ca, config.certificate, config.certificate_key)
    settings = replace(config, **{name: getattr(defaults, name) for name in _PROCESSING_SETTINGS})
    return settings, *(_digest_file(Path(file)) for file in files if file)


def _digest_file(path: Path) -> bytes:
    try:
        return hashlib.blake2b(path.read_bytes()).digest() if path.is_file() else b""
    except OSError:
        return b""
