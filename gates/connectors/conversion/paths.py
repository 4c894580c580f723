"""Paths to the values in a message, as written in the settings `bindings` and `each`.

A path is compiled once, at startup, into a function that returns the value, or None if the message has none.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import islice, takewhile
from typing import Any

from jsonpath import JSONPath, JSONPathError

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.wire.mqtt_topics import strip_shared_subscription_prefix
from triplewire.gates.connectors.message import InputMessage

from .exact_jsonpath import ExactJsonPathEnvironment

_JSONPATH_ENVIRONMENT = ExactJsonPathEnvironment(strict=True)  # RFC 9535
_TOPIC_LEVEL_PATH_PATTERN = re.compile(r"\$topic\.([1-9][0-9]{0,2})(\.\.)?")
_NAME_LEVEL_PATH_PATTERN = re.compile(r"\$name\.([1-9][0-9]{0,2})")
_PARENT_PATH_PATTERN = re.compile(r"\$parent(\.\$parent)*(?=[./[])")
_ARRAY_INDEX_PATTERN = re.compile(r"0|[1-9][0-9]{0,8}")
# Wildcards, subscripts, quotes and escapes of other path languages. A unit, as in `temp[C]`, is part of a name.
_INVALID_DOTTED_PATH_PATTERN = re.compile(r"""(^|\.)(\*?(\.|$)|["'])|\[(-?[0-9]*\]|[*?"'])|\\\.""")


class MissingListError(ValueError):
    """A message has nothing at the path of the setting `each`."""


@dataclass(slots=True)
class MessagePathContext:
    """A received message and its current JSON element, from which the values of an update's variables are read.

    Without the setting `each`, the element is the whole JSON document. If `each` has wildcards or filters,
    `element_location` has the names and indexes that lead from the document to the element. `parent_paths` are the
    input's paths that start with `$parent`.
    """

    message: InputMessage
    json_document: Any
    current_json_element: Any
    element_key_or_index: str | int | None = None
    element_location: tuple[str | int, ...] = ()
    parent_paths: Sequence[MessageValuePath] = ()

    def list_parents(self) -> list[dict[str, Any]]:
        """Return the objects around the element, the outermost first. `each` must have a wildcard or a filter."""
        parents = []
        value = self.json_document
        for step in self.element_location:
            if isinstance(value, dict):
                parents.append(value)
            value = value[step]
        return parents


@dataclass(frozen=True, slots=True)
class MessageValuePath:
    """A compiled path that extracts the value of one update variable from a message.

    The extraction raises ValueError if the message is invalid for the path.
    """

    extract_value: Callable[[MessagePathContext], Any]
    needs_parsed_json_body: bool = False
    starts_at_parent: bool = False

    def extract_or_none(self, context: MessagePathContext) -> Any:
        """Return the value, or None if the message has none or is invalid for the path."""
        try:
            return self.extract_value(context)
        except ValueError:
            return None


_MESSAGE_METADATA_GETTERS: dict[str, Callable[[MessagePathContext], Any]] = {
    "$body": lambda context: context.message.body.decode(),
    "$key": lambda context: context.message.kafka_record_key,
    "$name": lambda context: context.element_key_or_index,
    "$time": lambda context: context.message.timestamp,
    "$topic": lambda context: context.message.topic,
}


def compile_variable_value_path(path: str, config: InputConfig, *, has_elements: bool) -> MessageValuePath:
    """Compile a path such as `$topic.1` or `sensor.temp` into a getter that reads that value from a message.

    `config` has the settings of the input that gets the messages.

    Raises:
        ValueError: If the path is malformed or can never match.
    """
    kind = config.kind
    if kind is not None and path == "$key" and not kind.has_keys:
        raise ValueError(f"{kind.name} messages have no key")
    if kind is not None and path.partition(".")[0] == "$topic" and not kind.has_topics:
        raise ValueError(f"{kind.name} messages have no topic")
    if path == "$name" and not has_elements:
        raise ValueError("$name needs the setting `each`")
    if path in _MESSAGE_METADATA_GETTERS:
        return MessageValuePath(_MESSAGE_METADATA_GETTERS[path])
    if level := _TOPIC_LEVEL_PATH_PATTERN.fullmatch(path):
        address = None if kind is None else TopicAddress.parse(config.url)
        return _compile_topic_level_getter(int(level[1]), address, includes_rest=bool(level[2]))
    if level := _NAME_LEVEL_PATH_PATTERN.fullmatch(path):
        return _compile_name_level_getter(int(level[1]), config.each)
    if parents := _PARENT_PATH_PATTERN.match(path):
        return _compile_parent_getter(parents[0].count("$"), path[parents.end() :], config)
    if path.startswith(("$message.", "$message/", "$message[")):
        find_in_document = _compile_subpath(path.removeprefix("$message"))
        return MessageValuePath(lambda context: find_in_document(context.json_document), needs_parsed_json_body=True)
    find_in_element = _compile_json_value_getter(path)
    return MessageValuePath(lambda context: find_in_element(context.current_json_element), needs_parsed_json_body=True)


def compile_json_elements_path(
    path: str, *, needs_container: bool = False
) -> Callable[[Any], Iterable[tuple[tuple[str | int, ...], Any]]]:
    """Compile the path in the setting `each` into a function that lists the JSON elements found at that path.

    Each element is returned with its location, which ends with its member name or array index.

    The function raises ValueError if the path leads to neither an array nor an object. A JSONPath with a wildcard or a
    filter just has no matches then, unless `needs_container` requires the part before these to lead to one.

    Raises:
        ValueError: If the path is malformed.
    """
    if _is_jsonpath(path) and not (query := _parse_jsonpath(path)).singular_query():
        start = takewhile(lambda segment: JSONPath(env=query.env, segments=[segment]).singular_query(), query.segments)
        check_container = compile_json_elements_path("$" + "".join(map(str, start))) if needs_container else None

        def matches(document: Any) -> Iterable[tuple[tuple[str | int, ...], Any]]:
            if check_container is not None:
                check_container(document)
            return ((match.parts, match.obj) for match in _find_jsonpath_matches(query, document))

        return matches
    find = _compile_json_value_getter("$" if path == "$body" else path)

    def elements(document: Any) -> Iterable[tuple[tuple[str | int, ...], Any]]:
        container = find(document)
        if isinstance(container, dict):
            return zip(zip(container), container.values(), strict=True)
        if isinstance(container, list):
            return zip(zip(range(len(container))), container, strict=True)
        error_class = MissingListError if container is None else ValueError
        raise error_class(f"the message has no array or object at {path}")

    return elements


def _compile_subpath(subpath: str) -> Callable[[Any], Any]:
    """Compile what follows `$message` or `$parent`."""
    is_jsonpath = subpath.startswith("[") or (
        subpath.startswith(".") and _INVALID_DOTTED_PATH_PATTERN.search(subpath[1:])
    )
    return _compile_json_value_getter(f"${subpath}" if is_jsonpath else subpath.removeprefix("."))


def _compile_parent_getter(level: int, subpath: str, config: InputConfig) -> MessageValuePath:
    """Compile a path that starts at an object around the element. The nearest one has the level 1."""
    each = config.each
    if config.format == "senml" or not _is_jsonpath(each) or (query := _parse_jsonpath(each)).singular_query():
        raise ValueError("$parent needs the setting `each` with a wildcard, as in $.orders[*].lines[*]; use $message")
    if level > len(query.segments) and ".." not in each:
        raise ValueError(f"the elements of each = {each!r} do not have {level} parents")
    find_in_parent = _compile_subpath(subpath)

    def find(context: MessagePathContext) -> Any:
        parents = context.list_parents()
        return find_in_parent(parents[-level]) if level <= len(parents) else None

    return MessageValuePath(find, needs_parsed_json_body=True, starts_at_parent=True)


def _compile_name_level_getter(level: int, each: str) -> MessageValuePath:
    if not _is_jsonpath(each) or (query := _parse_jsonpath(each)).singular_query():
        raise ValueError(f"$name.{level} needs the setting `each` with a wildcard, as in $.*[*]")
    if level > len(query.segments) and ".." not in each:
        raise ValueError(f"each = {each!r} has no level {level}")
    return MessageValuePath(lambda context: next(iter(context.element_location[level - 1 :]), None))


def _compile_topic_level_getter(level: int, address: TopicAddress | None, *, includes_rest: bool) -> MessageValuePath:
    if address is not None and not address.topic.endswith("#"):
        count = strip_shared_subscription_prefix(address.topic).count("/") + 1
        if level > count:
            raise ValueError(f"the topic {address.topic} has no level {level}")

    def find(context: MessagePathContext) -> str | None:
        levels = context.message.topic.split("/", level - 1 if includes_rest else -1)
        return levels[level - 1] if level <= len(levels) else None

    return MessageValuePath(find)


def _compile_json_value_getter(path: str) -> Callable[[Any], Any]:
    if path == "$":
        return lambda value: value
    if _is_jsonpath(path):
        query = _parse_jsonpath(path)
        return lambda value: _find_single_jsonpath_match(query, value, path)
    if path.startswith("$"):
        raise ValueError(
            f"expected one of {', '.join(_MESSAGE_METADATA_GETTERS)}, $topic.1, $topic.2.., $name.1, "
            "$parent.NAME, $message.NAME, or a JSONPath such as $.NAME"
        )
    names = path.split(".")
    if path.startswith("/"):
        return _compile_json_pointer(path, names)
    if _INVALID_DOTTED_PATH_PATTERN.search(path):
        raise ValueError(
            "a dotted path has only names and indexes, as in rx.0.rssi; a JSONPath starts with $., "
            "and the setting `each` selects all elements of an array or object"
        )

    def find(root: Any) -> Any:
        value = root
        for name in names:
            if type(value) is not dict or (value := value.get(name)) is None:
                return _follow_dotted_json_path(root, names)
        return value

    return find


def _compile_json_pointer(path: str, dotted_names: list[str]) -> Callable[[Any], Any]:
    """Compile a JSON Pointer (RFC 6901) into a function that returns the value it points to, or None.

    If the pointer matches nothing, it is read as a dotted path whose names contain slashes.
    """
    if re.search(r"~(?![01])", path):
        raise ValueError("in a JSON Pointer, ~ must be followed by 0 or 1")
    names = [name.replace("~1", "/").replace("~0", "~") for name in path.split("/")[1:]]
    if "*" in names:
        raise ValueError("a JSON Pointer has no wildcards; use the setting `each` to select all elements")

    def find(root: Any) -> Any:
        value = root
        for name in names:
            value = _get_json_child(value, name)
        return _follow_dotted_json_path(root, dotted_names) if value is None else value

    return find


def _follow_dotted_json_path(value: Any, names: Sequence[str]) -> Any:
    """Return the JSON value at a dotted path such as `rx.0.rssi`, already split into `names`, or None.

    A dot separates two names if that leads to a value, and is part of a name otherwise.
    """
    if not names:
        return value
    for count in range(1, len(names) + 1):
        child = _get_json_child(value, ".".join(names[:count]))
        if child is not None and (result := _follow_dotted_json_path(child, names[count:])) is not None:
            return result
    return None


def _get_json_child(value: Any, name: str) -> Any:
    if isinstance(value, dict):
        return value.get(name)
    if isinstance(value, list) and _ARRAY_INDEX_PATTERN.fullmatch(name) and int(name) < len(value):
        return value[int(name)]
    return None


def _is_jsonpath(path: str) -> bool:
    return path.startswith(("$.", "$["))


def _parse_jsonpath(path: str) -> Any:
    try:
        return _JSONPATH_ENVIRONMENT.compile(path)
    except JSONPathError as error:
        raise ValueError(f"invalid JSONPath: {str(error).splitlines()[0]}") from error


def _find_jsonpath_matches(query: Any, value: Any) -> Iterable[Any]:
    # The library would parse a string as JSON.
    return query.finditer(value) if isinstance(value, dict | list) else []


def _find_single_jsonpath_match(query: Any, value: Any, path: str) -> Any:
    matches = list(islice(_find_jsonpath_matches(query, value), 2))
    if len(matches) > 1:
        raise ValueError(f"{path} matches several values; use the setting `each` to process them")
    return matches[0].obj if matches else None
