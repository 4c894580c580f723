"""Type-checked access to the members of a JSON document. Each error names the dotted path of the invalid member."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, TypeAlias

from triplewire.broker.errors import ProfileError

JsonMembers: TypeAlias = Mapping[str, Any]

_JSON_TYPE_NAMES = {
    dict: "an object",
    list: "an array",
    str: "a string",
    bool: "a boolean",
    type(None): "null",
}


def json_type_name(value: object) -> str:
    """Return the name of a value's JSON type, such as "an object", for error messages."""
    return next((name for python_type, name in _JSON_TYPE_NAMES.items() if isinstance(value, python_type)), "a number")


def get_object(document: JsonMembers, name: str, path: str = "") -> JsonMembers:
    """Return the object in the member `name`, or an empty mapping if the member is absent."""
    value = document.get(name)
    if value is None:
        return {}
    if not isinstance(value, Mapping):
        raise ProfileError(join_dotted_path(path, name), f"expected an object, not {json_type_name(value)}")
    return value


def get_string(document: JsonMembers, name: str, path: str = "") -> str | None:
    """Return the string in the member `name`, or None if the member is absent."""
    value = document.get(name)
    if value is not None and not isinstance(value, str):
        raise ProfileError(join_dotted_path(path, name), f"expected a string, not {json_type_name(value)}")
    return value


def get_boolean(document: JsonMembers, name: str, path: str = "", *, default: bool) -> bool:
    """Return the boolean in the member `name`, or `default`. The strings "true" and "false" are accepted too."""
    value = document.get(name)
    if value is None:
        return default
    if isinstance(value, str) and value.lower() in {"true", "false"}:
        return value.lower() == "true"
    if not isinstance(value, bool):
        raise ProfileError(join_dotted_path(path, name), f"expected true or false, not {json_type_name(value)}")
    return value


def get_strings(document: JsonMembers, name: str, path: str = "") -> tuple[str, ...] | None:
    """Return the string or array of strings in the member `name` as a tuple, or None if the member is absent."""
    value = document.get(name)
    if value is None:
        return None
    items = [value] if isinstance(value, str) else value
    if not isinstance(items, list | tuple) or not all(isinstance(item, str) for item in items):
        raise ProfileError(join_dotted_path(path, name), "expected a string or an array of strings")
    return tuple(items)


def join_dotted_path(path: str, name: str) -> str:
    """Append a member name to a dotted path."""
    return f"{path}.{name}" if path else name


def copy_json_as_immutable(value: Any) -> Any:
    """Make an immutable deep copy of a JSON value, with read-only mappings and tuples."""
    if isinstance(value, Mapping):
        return MappingProxyType({key: copy_json_as_immutable(member) for key, member in value.items()})
    if isinstance(value, list | tuple):
        return tuple(copy_json_as_immutable(item) for item in value)
    return value


def copy_json_as_mutable(value: Any) -> Any:
    """Make a mutable deep copy of a JSON value, with plain dicts and lists."""
    if isinstance(value, Mapping):
        return {key: copy_json_as_mutable(member) for key, member in value.items()}
    if isinstance(value, list | tuple):
        return [copy_json_as_mutable(item) for item in value]
    return value
