"""Build a settings dataclass from a table, and validate its values, using the types of its fields.

A field's type holds every rule for that setting alone: `Annotated` adds a `SettingConstraint`, and no number may be
negative. Rules that involve several settings are in `checks.py`.
"""

from __future__ import annotations

import contextlib
import difflib
import math
import re
import tomllib
from collections.abc import Callable, Collection
from dataclasses import fields, is_dataclass
from typing import Annotated, Any, Literal, NamedTuple, TypeVar, get_args, get_origin

from triplewire.broker.errors import ConfigError
from triplewire.broker.values.redaction import redact_url

from .problems import ProblemCollector

T = TypeVar("T")

BoolOrAuto = bool | Literal["auto"]
NumberRange = tuple[float, ...]  # the lowest and the highest number, or empty

_TYPE_DESCRIPTIONS = {
    int: "a whole number",
    float: "a number",
    bool: "true or false",
    BoolOrAuto: 'true, false or "auto"',
    str: "a string",
}
# A list whose quotes a shell has removed, or that is not closed. An IPv6 address also has brackets.
_BROKEN_LIST_PATTERN = re.compile(r"""\[\s*["'].*|\[(?![0-9A-Fa-f]*:[0-9A-Fa-f:.]*(?:%\w+)?\])[^\]]*\]""", re.DOTALL)
_BOOLEANS_BY_TEXT = {"true": True, "false": False}


class SettingConstraint(NamedTuple):
    """A condition on a setting's value. `requirement_text` completes the error message "the setting must ..."."""

    requirement_text: str
    is_satisfied: Callable[[Any], bool]


class Shorthand(NamedTuple):
    """The annotation of a setting with shorter spellings. `expand` spells those out, and returns others unchanged."""

    expand: Callable[[object], object]


def one_of(*choices: str) -> SettingConstraint:
    """Return a constraint that allows a setting to be only one of the strings `choices`."""
    return SettingConstraint(f"be one of {', '.join(choices)}", lambda word: word in choices)


def between(minimum: int, maximum: int) -> SettingConstraint:
    """Return a constraint that allows a setting to be a number from `minimum` to `maximum`, inclusive."""
    return SettingConstraint(f"be {minimum} to {maximum}", lambda number: minimum <= number <= maximum)


def url_with_scheme(*schemes: str) -> SettingConstraint:
    """Return a constraint that allows a setting to be empty, or a URL with one of `schemes`."""
    prefixes = tuple(f"{scheme}://" for scheme in schemes)
    return SettingConstraint(f"start with {' or '.join(prefixes)}", lambda url: not url or url.startswith(prefixes))


AT_LEAST_ONE = SettingConstraint("be at least 1", lambda number: number >= 1)
PositiveInt = Annotated[int, AT_LEAST_ONE]
Port = Annotated[int, between(0, 65535)]
UrlPath = Annotated[str, SettingConstraint("start with /", lambda path: path.startswith("/"))]
HttpUrl = Annotated[str, url_with_scheme("http", "https")._replace(requirement_text="be an http or https URL")]


def get_setting_name(field_name: str) -> str:
    """Return the name that users write for a field. The field of a Python keyword, such as `for`, ends with `_`."""
    return field_name.removesuffix("_")


def check_setting_constraints(path: str, section: Any) -> None:
    """Raise `ConfigError` if settings in `section` are negative or violate a constraint annotated on their type.

    `path` is the section's name, for the error message.
    """
    problems = ProblemCollector()
    for setting in fields(section):
        with problems.collect():
            _check_constraints(setting.type, getattr(section, setting.name), f"{path}.{setting.name}")
    problems.raise_if_any()


def _check_constraints(field_type: Any, value: Any, path: str) -> None:
    if isinstance(value, float) and math.isnan(value):
        raise ConfigError(f"{path} must be a number, not nan")
    if isinstance(value, int | float) and value < 0:
        raise ConfigError(f"{path} must not be negative: {value}")
    for bound in getattr(field_type, "__metadata__", ()):
        if isinstance(bound, SettingConstraint) and not bound.is_satisfied(value):
            shown = redact_url(value) if isinstance(value, str) else value
            raise ConfigError(f"{path} must {bound.requirement_text}, not {shown!r:.200}")


def build_section(cls: type[T], table: Any, path: str = "") -> T:
    """Build the settings dataclass `cls` from a table. Strings from the environment or command line are converted.

    Raises:
        ConfigError: Keys are unknown, or values have the wrong type or are out of range. The message names each key.
    """
    if not isinstance(table, dict):
        raise ConfigError(f"{path or 'the configuration'} must be a table")
    fields_by_key = {get_setting_name(setting.name): setting for setting in fields(cls)}  # type: ignore[arg-type]  # it is a dataclass
    problems = ProblemCollector()
    values = {}
    for key, value in table.items():
        name = _join_setting_path(path, key)
        with problems.collect():
            if key not in fields_by_key:
                raise ConfigError(f"{name} is not a setting; {_suggest_setting(path, key, fields_by_key)}")
            setting = fields_by_key[key]
            values[setting.name] = _convert_setting_value(setting.type, value, name)
            _check_constraints(setting.type, values[setting.name], name)
    problems.raise_if_any()
    for key, value in values.items():
        if isinstance(value, dict):
            # A table extends its default: declaring the prefix ex: must not remove rdf:.
            values[key] = getattr(cls(), key) | value
    return cls(**values)


def _suggest_setting(path: str, key: str, names: Collection[str]) -> str:
    similar = difflib.get_close_matches(str(key).lower(), names, 1)
    return (
        f"did you mean {_join_setting_path(path, similar[0])}?" if similar else f"there are {', '.join(sorted(names))}"
    )


def _join_setting_path(path: str, key: str) -> str:
    return f"{path}.{key}" if path else str(key)


def _convert_setting_value(field_type: Any, value: Any, path: str) -> Any:
    origin = get_origin(field_type)
    arguments = get_args(field_type)
    if origin is Annotated:
        if isinstance(arguments[1], Shorthand):
            value = arguments[1].expand(value)
        return _convert_setting_value(arguments[0], value, path)
    if field_type == NumberRange:
        return _convert_range(value, path)
    if origin is tuple:
        return _convert_string_list(value, path)
    if origin is dict:
        return (
            _convert_string_table(value, path)
            if arguments[1] is str
            else _convert_subsections(arguments[1], value, path)
        )
    if isinstance(field_type, type) and is_dataclass(field_type):
        return build_section(field_type, value, path)
    return _convert_scalar(field_type, value, path)


def _convert_scalar(field_type: Any, value: Any, path: str) -> Any:
    if field_type == BoolOrAuto:
        if (word := str(value).strip().lower()) in {"auto", *_BOOLEANS_BY_TEXT}:
            return _BOOLEANS_BY_TEXT.get(word, word)
    elif type(value) is field_type or (field_type is float and type(value) is int):
        return field_type(value)
    elif isinstance(value, str):
        with contextlib.suppress(KeyError, ValueError):
            return _BOOLEANS_BY_TEXT[value.strip().lower()] if field_type is bool else field_type(value.strip())
    if field_type is str:
        raise ConfigError(f"{path} must be {_TYPE_DESCRIPTIONS[str]} in quotes")  # the value may be a secret
    raise ConfigError(f"{path} must be {_TYPE_DESCRIPTIONS[field_type]}, not {value!r:.200}")


def _read_toml_value(value: Any) -> Any:
    """Read a text from `--set` or the environment that spells a list or a table as TOML does. Keep any other value."""
    if isinstance(value, str) and value.lstrip().startswith(("[", "{")):
        with contextlib.suppress(tomllib.TOMLDecodeError):  # such as the address [::1]
            return tomllib.loads(f"value = {value}")["value"]
    return value


def _convert_range(value: Any, path: str) -> NumberRange:
    value = _read_toml_value(value)
    if isinstance(value, list | tuple):
        bounds = tuple(_convert_scalar(float, bound, path) for bound in value)
        if not bounds or (len(bounds) == 2 and bounds[0] <= bounds[1]):
            return bounds
    raise ConfigError(f"{path} must be [lowest, highest], not {value!r:.200}")


def _convert_string_list(value: Any, path: str) -> tuple[str, ...]:
    value = _read_toml_value(value)
    if isinstance(value, str):
        if _BROKEN_LIST_PATTERN.fullmatch(value.strip()):
            raise ConfigError(f"""{path} is not a list as TOML spells it; write '["a", "b"]' with all quotes, or a,b""")
        return tuple(part.strip() for part in value.split(",") if part.strip())
    if isinstance(value, list | tuple) and all(isinstance(part, str) for part in value):
        return tuple(value)
    raise ConfigError(f"{path} must be a list of strings, not {value!r:.200}")


def _convert_string_table(value: Any, path: str) -> dict[str, str]:
    value = _read_toml_value(value)
    if isinstance(value, str):
        pairs = [part.partition("=") for part in value.split(",") if part.strip()]
        value = {name.strip(): text.strip() for name, _, text in pairs}
    if isinstance(value, dict) and all(isinstance(part, str) for part in value.values()):
        return dict(value)
    raise ConfigError(f"{path} must be a table of strings")  # without the value, which may have a token


def _convert_subsections(section_type: Any, value: Any, path: str) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise ConfigError(f"{path} must be a table of tables: [{path}.NAME]")
    problems = ProblemCollector()
    sections = {}
    for name, table in value.items():
        with problems.collect():
            if not isinstance(table, dict):
                raise ConfigError(f"{path}.{name} must be a table; put settings below a header [{path}.NAME]")
            sections[name] = build_section(section_type, table, _join_setting_path(path, name))
    problems.raise_if_any()
    return sections
