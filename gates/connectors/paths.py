"""Paths to the values in a message, as written in the settings `bindings` and `each`.

A path is compiled once, at startup, into a function that returns the value, or None if the message has none.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from jsonpath import JSONPathEnvironment, JSONPathError

from triplewire.broker.config.topic_address import TopicAddress
from triplewire.clients.mqtt.settings import strip_share_prefix

from .message import InputMessage

_JSONPATH = JSONPathEnvironment(strict=True)  # RFC 9535
_TOPIC_LEVEL = re.compile(r"\$topic\.([1-9][0-9]{0,2})")
_ARRAY_INDEX = re.compile(r"0|[1-9][0-9]{0,8}")
# Wildcards, subscripts, quotes and escapes of other path languages. A unit, as in `temp[C]`, is part of a name.
_FOREIGN_SYNTAX = re.compile(r"""(^|\.)(\*?(\.|$)|["'])|\[(-?[0-9]*\]|[*?"'])|\\\.""")


@dataclass(frozen=True, slots=True)
class PathContext:
    """The data to which a path refers. Without `each`, the element is the whole JSON document."""

    message: InputMessage
    document: Any
    element: Any
    name: str | int | None = None


@dataclass(frozen=True, slots=True)
class ValuePath:
    """A compiled path of `bindings`. `find` raises ValueError if the message is invalid for the path."""

    find: Callable[[PathContext], Any]
    needs_json: bool = False


_METADATA_GETTERS: dict[str, Callable[[PathContext], Any]] = {
    "$body": lambda context: context.message.body.decode(),
    "$key": lambda context: context.message.key,
    "$name": lambda context: context.name,
    "$time": lambda context: context.message.time,
    "$topic": lambda context: context.message.topic,
}


def compile_binding(path: str, address: TopicAddress | None, *, has_elements: bool) -> ValuePath:
    """Compile the path of one variable, for messages from `address`.

    Raises:
        ValueError: If the path is malformed or can never match.
    """
    if path == "$key" and address is not None and address.is_mqtt:
        raise ValueError("MQTT messages have no key")
    if path == "$name" and not has_elements:
        raise ValueError("$name needs the setting each")
    if path in _METADATA_GETTERS:
        return ValuePath(_METADATA_GETTERS[path])
    if level := _TOPIC_LEVEL.fullmatch(path):
        return _compile_topic_level(int(level[1]), address)
    if path.startswith(("$message.", "$message/", "$message[")):
        subpath = path.removeprefix("$message")
        is_jsonpath = subpath.startswith("[") or (
            subpath.startswith(".") and _FOREIGN_SYNTAX.search(subpath[1:])
        )
        find_in_document = _compile_json(f"${subpath}" if is_jsonpath else subpath.removeprefix("."))
        return ValuePath(lambda context: find_in_document(context.document), needs_json=True)
    find_in_element = _compile_json(path)
    return ValuePath(lambda context: find_in_element(context.element), needs_json=True)


def compile_each(path: str) -> Callable[[Any], list[tuple[str | int, Any]]]:
    """Compile the path of `each` into a function that returns the names and values of a document's elements.

    The function raises ValueError if the path leads to neither an array nor an object.

    Raises:
        ValueError: If the path is malformed.
    """
    if _is_jsonpath(path) and not (query := _parse_jsonpath(path)).singular_query():
        return lambda document: [(match.parts[-1], match.obj) for match in _find_matches(query, document)]
    find = _compile_json("$" if path == "$body" else path)

    def elements(document: Any) -> list[tuple[str | int, Any]]:
        container = find(document)
        if isinstance(container, dict):
            return list(container.items())
        if isinstance(container, list):
            return list(enumerate(container))
        raise ValueError(f"the message has no array or object at {path}")

    return elements


def _compile_topic_level(level: int, address: TopicAddress | None) -> ValuePath:
    if address is not None and not address.topic.endswith("#"):
        count = strip_share_prefix(address.topic).count("/") + 1
        if level > count:
            raise ValueError(f"the topic {address.topic} has no level {level}")

    def find(context: PathContext) -> str | None:
        levels = context.message.topic.split("/")
        return levels[level - 1] if level <= len(levels) else None

    return ValuePath(find)


def _compile_json(path: str) -> Callable[[Any], Any]:
    if path == "$":
        return lambda value: value
    if _is_jsonpath(path):
        query = _parse_jsonpath(path)
        return lambda value: _find_single_match(query, value, path)
    if path.startswith("$"):
        raise ValueError(
            f"expected one of {', '.join(_METADATA_GETTERS)}, $topic.1, $message.NAME, or a JSONPath such as $.NAME"
        )
    names = path.split(".")
    if path.startswith("/"):
        return _compile_pointer(path, names)
    if _FOREIGN_SYNTAX.search(path):
        raise ValueError(
            "a dotted path has only names and indexes, as in rx.0.rssi; a JSONPath starts with $., "
            "and the setting each handles all elements of an array or object"
        )
    return lambda value: _follow_dotted(value, names)


def _compile_pointer(path: str, dotted_names: list[str]) -> Callable[[Any], Any]:
    """Compile a JSON Pointer (RFC 6901). Where it matches nothing, the slash is taken as part of a member's name."""
    if re.search(r"~(?![01])", path):
        raise ValueError("in a JSON Pointer, ~ must be followed by 0 or 1")
    names = [name.replace("~1", "/").replace("~0", "~") for name in path.split("/")[1:]]
    if "*" in names:
        raise ValueError("a JSON Pointer has no wildcards; the setting each handles all elements")

    def find(root: Any) -> Any:
        value = root
        for name in names:
            value = _get_child(value, name)
        return _follow_dotted(root, dotted_names) if value is None else value

    return find


def _follow_dotted(value: Any, names: Sequence[str]) -> Any:
    """Follow a dotted path. A dot separates two names if that leads to a value, and is part of a name otherwise."""
    if not names:
        return value
    for count in range(1, len(names) + 1):
        child = _get_child(value, ".".join(names[:count]))
        if child is not None and (result := _follow_dotted(child, names[count:])) is not None:
            return result
    return None


def _get_child(value: Any, name: str) -> Any:
    if isinstance(value, dict):
        return value.get(name)
    if isinstance(value, list) and _ARRAY_INDEX.fullmatch(name) and int(name) < len(value):
        return value[int(name)]
    return None


def _is_jsonpath(path: str) -> bool:
    return path.startswith(("$.", "$["))


def _parse_jsonpath(path: str) -> Any:
    try:
        return _JSONPATH.compile(path)
    except JSONPathError as error:
        raise ValueError(f"invalid JSONPath: {str(error).splitlines()[0]}") from error


def _find_matches(query: Any, value: Any) -> list[Any]:
    # The library would parse a string as JSON.
    return list(query.finditer(value)) if isinstance(value, dict | list) else []


def _find_single_match(query: Any, value: Any, path: str) -> Any:
    matches = _find_matches(query, value)
    if len(matches) > 1:
        raise ValueError(f"{path} matches {len(matches)} values; the setting each handles several")
    return matches[0].obj if matches else None
