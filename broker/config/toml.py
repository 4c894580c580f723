"""Format settings as TOML that `config.load` can read, without the passwords in URLs and the keys of feeds."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import fields, is_dataclass, replace
from typing import Any

from .connector_kinds import FEED
from .connectors import InputConfig
from .sections import Config

_URL_CREDENTIALS_PATTERN = re.compile(r"//[^/?#\s<>\"]*@")
_QUERY_VALUE_PATTERN = re.compile(r"(?<==)[^&]+|(?<![^&])[^&=]+(?=&|$)")  # or a parameter without a name
_REDACTED_CREDENTIALS = "//***@"


def as_toml(config: Config, defaults: Config) -> str:
    """Format all settings as TOML. A value that differs from its default gets a comment with that default."""
    return "".join(f"{line}\n" for line in _format_table(config, defaults, "")).lstrip("\n")


def _format_table(settings: Any, defaults: Any, path: str) -> Iterator[str]:
    subtables: list[tuple[str, Any, Any]] = []
    lines = []
    shown = _redact_feed(settings) if isinstance(settings, InputConfig) and settings.kind is FEED else settings
    for name, value in _list_setting_names_and_values(shown):
        default = _default_value(defaults, name)
        if is_dataclass(value) or (isinstance(value, dict) and any(map(is_dataclass, value.values()))):
            subtables.append((name, value, default))
            continue
        comment = "" if value == default else f"  # default: {_format_value(default)}" if default is not None else ""
        formatted = _format_value(value)
        if _REDACTED_CREDENTIALS in formatted:
            comment = f"{comment or '  #'} without its name and password"
        elif shown is not settings and value != getattr(settings, name):
            comment = f"{comment or '  #'} without the values that may be keys"
        lines.append(f"{_format_key(name)} = {formatted}{comment}")
    if lines:
        yield from ("", f"[{path}]", *lines)
    for name, value, default in subtables:
        yield from _format_table(value, default, f"{path}.{_format_key(name)}" if path else name)


def _redact_feed(feed: InputConfig) -> InputConfig:
    address, separator, query = feed.url.partition("?")
    url = address + separator + _QUERY_VALUE_PATTERN.sub("***", query)
    return replace(feed, url=url, headers=dict.fromkeys(feed.headers, "***"))


def _list_setting_names_and_values(settings: Any) -> list[tuple[str, Any]]:
    if isinstance(settings, dict):
        return list(settings.items())
    return [(setting.name, getattr(settings, setting.name)) for setting in fields(settings)]


def _default_value(defaults: Any, name: str) -> Any:
    """Return the default of a setting, or None for a stream or connector that does not exist by default."""
    return defaults.get(name) if isinstance(defaults, dict) else getattr(defaults, name, None)


def _format_key(name: str) -> str:
    return name if name.replace("_", "").replace("-", "").isalnum() and name.isascii() else json.dumps(name)


def _format_value(value: Any) -> str:
    """Format a value as TOML, whose strings, numbers and booleans are written as in JSON."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_format_key(name)} = {_format_value(entry)}" for name, entry in value.items()) + "}"
    if isinstance(value, tuple):
        return "[" + ", ".join(map(_format_value, value)) + "]"
    return json.dumps(redact_url_credentials(value) if isinstance(value, str) else value, ensure_ascii=False)


def redact_url_credentials(text: str) -> str:
    """Replace the user name and password in every URL in `text` with asterisks."""
    return _URL_CREDENTIALS_PATTERN.sub(_REDACTED_CREDENTIALS, text)
