"""Makes a settings dataclass of a table, and checks its values, both by the types of its fields.

A field's type says all that holds for that setting alone: `Annotated` gives it a `Bound`, and no number may be
negative.  Rules between several settings are in checks.py.
"""

from __future__ import annotations

import contextlib
import difflib
from collections.abc import Callable
from dataclasses import fields, is_dataclass
from typing import Annotated, Any, NamedTuple, TypeVar, get_args, get_origin

from triplewire.broker.errors import ConfigError

T = TypeVar("T")

_KINDS = {int: "a whole number", float: "a number", bool: "true or false", str: "a text"}
_TRUTHS = {"true": True, "false": False}


class Bound(NamedTuple):
    """A condition on a value; `must` completes the error message "the setting must ..."."""

    must: str
    holds: Callable[[Any], bool]


def one_of(*choices: str) -> Bound:
    """One of these words."""
    return Bound(f"be one of {', '.join(choices)}", lambda word: word in choices)


def between(least: int, most: int) -> Bound:
    """A number from `least` to `most`."""
    return Bound(f"be {least} to {most}", lambda number: least <= number <= most)


def url_of(*schemes: str) -> Bound:
    """A URL with one of these schemes, or nothing."""
    starts = tuple(f"{scheme}://" for scheme in schemes)
    return Bound(f"be {' or '.join(starts)} and so on", lambda url: not url or url.startswith(starts))


AT_LEAST_ONE = Bound("be at least 1", lambda number: number >= 1)
Count = Annotated[int, AT_LEAST_ONE]
UrlPath = Annotated[str, Bound("start with /", lambda path: path.startswith("/"))]
HttpUrl = Annotated[str, url_of("http", "https")._replace(must="be an http or https URL")]


def check_bounds(path: str, section: Any) -> None:
    """Raises ConfigError where a setting of the section at `path` is not what its type allows."""
    for setting in fields(section):
        name, value = f"{path}.{setting.name}", getattr(section, setting.name)
        if isinstance(value, int | float) and value < 0:
            raise ConfigError(f"{name} must not be negative: {value}")
        for bound in getattr(setting.type, "__metadata__", ()):
            if not bound.holds(value):
                raise ConfigError(f"{name} must {bound.must}, not {value!r:.200}")


def build(cls: type[T], table: Any, path: str = "") -> T:
    """A settings dataclass from a table, whose values may be text (environment, command line).

    Raises:
        ConfigError: with the path of the offending key.
    """
    if not isinstance(table, dict):
        raise ConfigError(f"{path or 'the configuration'} must be a table")
    kinds = {setting.name: setting.type for setting in fields(cls)}  # type: ignore[arg-type]  # it is a dataclass
    for key in table:
        if key not in kinds:
            near = difflib.get_close_matches(str(key), kinds, 1)
            hint = (
                f"did you mean {_join(path, near[0])}?" if near else f"there are {', '.join(sorted(kinds))}"
            )
            raise ConfigError(f"{_join(path, key)} is not a setting; {hint}")
    values = {key: _value(kinds[key], value, _join(path, key)) for key, value in table.items()}
    for key, value in values.items():
        if isinstance(value, dict):  # a table adds to its default: nobody means to lose rdf: by declaring ex:
            values[key] = getattr(cls(), key) | value
    return cls(**values)


def _join(path: str, key: str) -> str:
    return f"{path}.{key}" if path else str(key)


def _value(kind: Any, value: Any, path: str) -> Any:
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is Annotated:
        return _value(arguments[0], value, path)
    if origin is tuple:
        return _strings(value, path)
    if origin is dict:
        return _table(value, path) if arguments[1] is str else _tables(arguments[1], value, path)
    if isinstance(kind, type) and is_dataclass(kind):
        return build(kind, value, path)
    return _scalar(kind, value, path)


def _scalar(kind: Any, value: Any, path: str) -> Any:
    if type(value) is kind or (kind is float and type(value) is int):
        return kind(value)
    if isinstance(value, str):
        with contextlib.suppress(KeyError, ValueError):
            return _TRUTHS[value.strip().lower()] if kind is bool else kind(value.strip())
    raise ConfigError(f"{path} must be {_KINDS[kind]}, not {value!r:.200}")


def _strings(value: Any, path: str) -> tuple[str, ...]:
    if isinstance(value, str):
        return tuple(part.strip() for part in value.split(",") if part.strip())
    if isinstance(value, list | tuple) and all(isinstance(part, str) for part in value):
        return tuple(value)
    raise ConfigError(f"{path} must be a list of texts, not {value!r:.200}")


def _table(value: Any, path: str) -> dict[str, str]:
    if isinstance(value, str):
        pairs = [part.partition("=") for part in value.split(",") if part.strip()]
        value = {name.strip(): text.strip() for name, _, text in pairs}
    if isinstance(value, dict) and all(isinstance(part, str) for part in value.values()):
        return dict(value)
    raise ConfigError(f"{path} must be a table of texts, not {value!r:.200}")


def _tables(kind: Any, value: Any, path: str) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise ConfigError(f"{path} must be a table of tables: [{path}.NAME]")
    return {name: build(kind, table, _join(path, name)) for name, table in value.items()}
