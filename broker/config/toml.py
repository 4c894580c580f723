"""Format settings as TOML that `config.load` can read, without the values that may be secrets."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import fields, is_dataclass
from typing import Any

from triplewire.broker.values.redaction import MASK, redact_secret_file_name, redact_url, redact_url_credentials

from .connectors import ConnectorConfig
from .file_names import SecretFileName
from .schema import get_setting_name
from .sections import Config

_URL_SETTING_SUFFIXES = ("url", "endpoint", "jwks")


def as_toml(config: Config, defaults: Config, *, with_secrets: bool = False) -> str:
    """Format all settings as TOML. A value that differs from its default gets a comment with that default."""
    return "".join(f"{line}\n" for line in _format_table(config, defaults, "", with_secrets)).lstrip("\n")


def _format_table(settings: Any, defaults: Any, path: str, with_secrets: bool) -> Iterator[str]:
    subtables: list[tuple[str, Any, Any]] = []
    lines = []
    for name, value in _list_setting_names_and_values(settings):
        default = type(value)() if isinstance(settings, dict) else getattr(defaults, name)
        has_sections = isinstance(value, dict) and any(map(is_dataclass, value.values()))
        if is_dataclass(value) or has_sections or isinstance(settings, Config):  # whose tables can be empty
            subtables.append((name, value, default))
            continue
        comment = "" if value == default else f"  # default: {_format_value(default)}"
        shown = value if with_secrets else _redact_setting(settings, name, value)
        if shown != value:
            comment = f"{comment or '  #'} without the values that may be secrets"
        lines.append(f"{get_setting_name(name)} = {_format_value(shown)}{comment}")
    if lines:
        yield from ("", f"[{path}]", *lines)
    for name, value, default in subtables:
        yield from _format_table(value, default, f"{path}.{_format_key(name)}" if path else name, with_secrets)


def _redact_setting(section: Any, name: str, value: Any) -> Any:
    if isinstance(value, dict):
        return {key: MASK if name == "headers" else redact_url_credentials(text) for key, text in value.items()}
    if isinstance(value, tuple):
        return tuple(redact_url_credentials(part) if isinstance(part, str) else part for part in value)
    if not isinstance(value, str):
        return value
    if any(setting.name == name and setting.type == SecretFileName for setting in fields(section)):
        return redact_secret_file_name(value)
    if name.endswith(_URL_SETTING_SUFFIXES):
        # Services such as Slack and Telegram have their tokens in the path.
        is_feed_or_webhook = name == "url" and isinstance(section, ConnectorConfig) and value.startswith("http")
        return redact_url(value, with_path=is_feed_or_webhook)
    return redact_url_credentials(value)


def _list_setting_names_and_values(settings: Any) -> list[tuple[str, Any]]:
    if isinstance(settings, dict):
        return list(settings.items())
    return [(setting.name, getattr(settings, setting.name)) for setting in fields(settings)]


def _format_key(name: str) -> str:
    return name if name.replace("_", "").replace("-", "").isalnum() and name.isascii() else json.dumps(name)


def _format_value(value: Any) -> str:
    """Format a value as TOML, whose strings, numbers and booleans are written as in JSON."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_format_key(name)} = {_format_value(entry)}" for name, entry in value.items()) + "}"
    if isinstance(value, tuple):
        return "[" + ", ".join(map(_format_value, value)) + "]"
    if isinstance(value, float):
        return repr(value)  # JSON spells `inf` differently
    return json.dumps(value, ensure_ascii=False)
