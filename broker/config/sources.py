"""Read settings from the file, the environment and the command line, each as a table, and merge the tables."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from triplewire.broker.errors import ConfigError
from triplewire.broker.runtime.text_files import parse_toml

_ENVIRONMENT_PREFIX = "TRIPLEWIRE_"


def read_settings_from_file(path: Path) -> dict[str, Any]:
    """Return the settings in a TOML file, or raise `ConfigError`."""
    try:
        return parse_toml(path.read_bytes())
    except RecursionError:
        raise ConfigError(f"{path}: its values are nested too deep") from None
    except (OSError, ValueError) as error:
        raise ConfigError(f"{path}: {error}") from error


def read_settings_from_environment(environment: Mapping[str, str]) -> dict[str, Any]:
    """Return the settings in variables of the form `TRIPLEWIRE_SECTION__KEY`, or raise `ConfigError`."""
    table: dict[str, Any] = {}
    for name, value in sorted(environment.items()):
        section, separator, key = name.removeprefix(_ENVIRONMENT_PREFIX).lower().partition("__")
        if name.startswith(_ENVIRONMENT_PREFIX) and separator:
            _set_nested(table, [section, *key.rsplit("__", 1)], value)
    return table


def parse_setting_override(override: str) -> dict[str, Any]:
    """Return the setting in a `section.key=value` argument, or raise `ConfigError`."""
    path, separator, value = override.partition("=")
    section, dot, key = path.strip().partition(".")
    if not separator or not dot:
        raise ConfigError(f"{path}: expected section.key=value")
    table: dict[str, Any] = {}
    _set_nested(table, [section, *key.rsplit(".", 1)], value)
    return table


def _set_nested(table: dict[str, Any], path: list[str], value: str) -> None:
    """Store `value` in nested tables at `path`, such as `["streams", "events", "window_s"]`."""
    *parents, key = path
    for name in parents:
        table = table.setdefault(name, {})
        if not isinstance(table, dict):
            raise ConfigError(f"{'.'.join(path)} cannot be set together with {'.'.join(parents)}")
    table[key] = value


def merge_settings_sources(layers: Iterable[Mapping[str, Any]]) -> dict[str, Any]:
    """Merge tables of settings, with later ones overriding earlier ones."""
    settings: dict[str, Any] = {}
    for layer in layers:
        settings = _merge_tables(settings, layer)
    return settings


def _merge_tables(lower: Mapping[str, Any], upper: Mapping[str, Any]) -> dict[str, Any]:
    result = dict(lower)
    for key, value in upper.items():
        lower_value = result.get(key)
        result[key] = (
            _merge_tables(lower_value, value) if isinstance(lower_value, dict) and isinstance(value, dict) else value
        )
    return result
