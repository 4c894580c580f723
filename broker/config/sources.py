"""Reads settings from the file, the environment and the command line, each as a table, and merges the tables."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from triplewire.broker.errors import ConfigError
from triplewire.broker.wire.marked_text import toml_of

_PREFIX = "TRIPLEWIRE_"
# Settings that have a better name by now: the older ones go on working.
OLDER: Final = {
    ("security", "plain"): "tokens_without_tls",
    ("security", "attempts"): "attempts_per_minute",
    ("stream", "silence_s"): "heartbeat_s",
}


def from_file(path: Path) -> dict[str, Any]:
    """The settings in a TOML file.  Raises ConfigError."""
    try:
        return toml_of(path.read_bytes())
    except RecursionError:
        raise ConfigError(f"{path}: its values are nested too deep") from None
    except (OSError, ValueError) as error:
        raise ConfigError(f"{path}: {error}") from error


def from_environment(environment: Mapping[str, str]) -> dict[str, Any]:
    """Those in variables like TRIPLEWIRE_SECTION__KEY.  Raises ConfigError."""
    table: dict[str, Any] = {}
    for name, value in sorted(environment.items()):
        section, separator, key = name.removeprefix(_PREFIX).lower().partition("__")
        if name.startswith(_PREFIX) and separator:
            _put(table, [section, *key.rsplit("__", 1)], value)
    return table


def from_override(override: str) -> dict[str, Any]:
    """The one in `section.key=value`.  Raises ConfigError."""
    path, separator, value = override.partition("=")
    section, dot, key = path.strip().partition(".")
    if not separator or not dot:
        raise ConfigError(f"{override}: expected section.key=value")
    table: dict[str, Any] = {}
    _put(table, [section, *key.rsplit(".", 1)], value)
    return table


def _put(table: dict[str, Any], path: list[str], value: str) -> None:
    """Put a value where its path leads: section and key, or section, name and key (streams.events.window_s)."""
    *above, key = path
    for name in above:
        table = table.setdefault(name, {})
        if not isinstance(table, dict):
            raise ConfigError(f"{'.'.join(path)} can't be set beside {'.'.join(above)}")
    table[key] = value


def merged(layers: Iterable[Mapping[str, Any]], defaults: Any) -> dict[str, Any]:
    """One table, under the names of today; of a setting in several layers the last counts.  Raises ConfigError."""
    found: dict[str, Any] = {}
    for layer in layers:
        found = _merge(found, _with_todays_names(layer, defaults))
    return found


def _merge(lower: Mapping[str, Any], upper: Mapping[str, Any]) -> dict[str, Any]:
    found = dict(lower)
    for key, value in upper.items():
        below = found.get(key)
        found[key] = _merge(below, value) if isinstance(below, dict) and isinstance(value, dict) else value
    return found


def _with_todays_names(layer: Mapping[str, Any], defaults: Any) -> dict[str, Any]:
    """The settings of one source under the names of today.

    A copy of conf/broker.toml has both: then the one counts that was changed.

    Raises:
        ConfigError: both were, to different values.
    """
    found = dict(layer)
    for (section, older), name in OLDER.items():
        table = found.get(section)
        if not isinstance(table, dict) or older not in table:
            continue
        found[section] = table = dict(table)
        value = table.pop(older)
        default = getattr(getattr(defaults, section), name)
        if table.setdefault(name, value) in {value, default}:
            table[name] = value
        elif value != default:
            raise ConfigError(f"{section}.{older} is the older name of {section}.{name}: set one of them")
    return found
