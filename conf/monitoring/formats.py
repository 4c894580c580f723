r"""Extraction of numbers from MQTT payloads, which have no standard format.

A format in `extended.formats` applies to the topics that its regular expression `topic` matches in full. The first
applicable format that finds a number in the payload is used. A format has one of these members::

    "value": "^(?<value>\\d+) °C$"              a regular expression with a group `value`; each match is a reading
    "json": {"{topic}/humidity": "air.rh"}     names of readings, and the paths to their JSON members

Mappings refer to a reading by its name. The name is a template: {topic} is the MQTT topic, and any named group of the
two expressions, such as {id}, is the text that it matched. For JSON, {id} is the member at the path `id`. With `value`,
the template is the member `name`, which defaults to `{topic}`. A sensor's identifier can thus come from either the
topic or the payload.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, TypeAlias

from pyoxigraph import Literal, NamedNode

from triplewire.broker.errors import ProfileError
from triplewire.broker.values.namespaces import XSD
from triplewire.jsap.json_members import get_object, get_string, join_dotted_path

Groups: TypeAlias = Mapping[str, str]

FORMATS_JSAP_KEY_PATH = "extended.formats"

# Sensor messages are smaller than this, and a regular expression can be slow on a large payload.
_MAX_PAYLOAD_BYTES = 64 * 1024

# Precision that every store supports: Oxigraph has 18 digits after the decimal point and slightly more before it.
_MAX_DECIMAL_DIGITS = 18
_MAX_DOUBLE_EXPONENT = 308  # 1e308 is the largest power of ten that fits in a double

_XSD_DECIMAL = NamedNode(XSD + "decimal")
_XSD_DOUBLE = NamedNode(XSD + "double")
_NUMBER_PATTERN = re.compile(r"[-+]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+)?")
_PLACEHOLDER_PATTERN = re.compile(r"\{(\w+)\}")
# Other languages write (?<name>...) for Python's (?P<name>...); (?<= and (?<! are the same in all of them.
_NAMED_GROUP_START_PATTERN = re.compile(r"\(\?<(?=[A-Za-z_])")


@dataclass(frozen=True, slots=True)
class SensorReading:
    """Number extracted from an MQTT message, with the name by which mappings refer to it."""

    name: str
    value: Literal


class PayloadFormats:
    """Ordered list of the MQTT payload formats in a profile."""

    def __init__(self, formats: Sequence[PayloadFormat]) -> None:
        self._formats = formats

    @classmethod
    def from_jsap_extended_section(cls, extended: Mapping[str, Any]) -> PayloadFormats:
        """Parse the formats in the `extended` member of a profile.

        Raises:
            ProfileError: A format is invalid.
        """
        entries = extended.get("formats")
        if not isinstance(entries, list) or not all(isinstance(item, dict) for item in entries):
            raise ProfileError(FORMATS_JSAP_KEY_PATH, "expected an array of objects")
        return cls(
            [PayloadFormat.from_json(item, f"{FORMATS_JSAP_KEY_PATH}[{index}]") for index, item in enumerate(entries)]
        )

    def extract_readings(self, topic: str, payload: bytes) -> list[SensorReading]:
        """Return the readings of the first format that finds a number in the payload, or an empty list."""
        if len(payload) > _MAX_PAYLOAD_BYTES:
            return []
        try:
            content = payload.decode()
        except UnicodeDecodeError:
            return []
        return next(
            filter(None, (payload_format.extract_readings(topic, content) for payload_format in self._formats)),
            [],
        )


@dataclass(frozen=True, slots=True)
class PayloadFormat:
    """A rule that locates numbers in an MQTT payload, by `value_pattern` or by `json_paths_by_reading_name`."""

    topic_pattern: re.Pattern[str]
    reading_name_template: str = "{topic}"
    value_pattern: re.Pattern[str] | None = None
    json_paths_by_reading_name: Mapping[str, str] | None = None
    sensor_id_json_path: str | None = None

    @classmethod
    def from_json(cls, item: Mapping[str, Any], path: str) -> PayloadFormat:
        """Parse one entry of `extended.formats`.

        Raises:
            ProfileError: The entry is invalid.
        """
        topic = _compile_pattern(get_string(item, "topic", path) or ".*", join_dotted_path(path, "topic"))
        pattern = get_string(item, "value", path)
        paths = get_object(item, "json", path)
        if bool(pattern) == bool(paths):
            raise ProfileError(path, "expected either value or json")
        if pattern:
            value = _compile_pattern(pattern, join_dotted_path(path, "value"))
            name = get_string(item, "name", path) or "{topic}"
            if "value" not in value.groupindex:
                raise ProfileError(
                    join_dotted_path(path, "value"), "the regular expression needs a group (?<value>...)"
                )
            _check_template_placeholders(
                name, {"topic", *topic.groupindex, *value.groupindex}, join_dotted_path(path, "name")
            )
            return cls(topic, name, value)
        identifier = get_string(item, "id", path)
        for template in paths:
            get_string(paths, template, join_dotted_path(path, "json"))
            placeholders = {"topic", *topic.groupindex, *(["id"] if identifier else [])}
            _check_template_placeholders(template, placeholders, join_dotted_path(path, "json"))
        return cls(topic, json_paths_by_reading_name=paths, sensor_id_json_path=identifier)

    def extract_readings(self, topic: str, content: str) -> list[SensorReading]:
        """Return the readings in a message, or an empty list if the message is not in this format."""
        topic_match = self.topic_pattern.fullmatch(topic)
        if topic_match is None:
            return []
        groups = {"topic": topic, **_named_groups(topic_match)}
        candidates = (
            self._extract_from_json(content, groups)
            if self.json_paths_by_reading_name
            else self._extract_from_text(content, groups)
        )
        return [SensorReading(name, value) for name, value in candidates if value is not None]

    def _extract_from_text(self, content: str, groups: Groups) -> Iterator[tuple[str, Literal | None]]:
        assert self.value_pattern is not None
        for value_match in self.value_pattern.finditer(content):
            yield (
                _fill_reading_name_template(self.reading_name_template, {**groups, **_named_groups(value_match)}),
                parse_numeric_literal(value_match["value"] or ""),
            )

    def _extract_from_json(self, content: str, groups: Groups) -> Iterator[tuple[str, Literal | None]]:
        assert self.json_paths_by_reading_name is not None
        try:
            # Keep numbers as text, so that 0.1 is not rounded to a float.
            document = json.loads(content, parse_float=str, parse_int=str, parse_constant=str)
        except (ValueError, RecursionError):
            return
        if self.sensor_id_json_path is not None:
            identifier = _get_json_member(document, self.sensor_id_json_path)
            if identifier is None:
                return
            groups = {**groups, "id": identifier}
        for template, path in self.json_paths_by_reading_name.items():
            yield (
                _fill_reading_name_template(template, groups),
                parse_numeric_literal(_get_json_member(document, path) or ""),
            )


def parse_numeric_literal(number_text: str) -> Literal | None:
    """Parse a number into an xsd:decimal or xsd:double literal; return None for other text, NaN and infinity."""
    if _NUMBER_PATTERN.fullmatch(number_text.strip()) is None:  # Decimal would also accept NaN and 1_000
        return None
    value = Decimal(number_text.strip())
    fixed_point = format(value, "f") if abs(value.adjusted()) <= _MAX_DECIMAL_DIGITS else ""
    whole, _, fraction = fixed_point.lstrip("+-").partition(".")
    if fixed_point and "e" not in number_text.lower() and len(fraction) <= _MAX_DECIMAL_DIGITS >= len(whole):
        return Literal(fixed_point, datatype=_XSD_DECIMAL)
    return Literal(repr(float(value)), datatype=_XSD_DOUBLE) if value.adjusted() < _MAX_DOUBLE_EXPONENT else None


def _compile_pattern(pattern: str, path: str) -> re.Pattern[str]:
    try:
        return re.compile(_NAMED_GROUP_START_PATTERN.sub("(?P<", pattern))
    except re.error as error:
        raise ProfileError(path, f"{pattern!r} is not a regular expression: {error}") from error


def _check_template_placeholders(template: str, allowed: set[str], path: str) -> None:
    unknown = set(_PLACEHOLDER_PATTERN.findall(template)) - allowed
    if unknown:
        raise ProfileError(
            path,
            f"unknown placeholder {', '.join(sorted(unknown))} in {template!r}; use {', '.join(sorted(allowed))}",
        )


def _named_groups(match: re.Match[str]) -> Groups:
    return {name: group or "" for name, group in match.groupdict().items()}


def _fill_reading_name_template(template: str, groups: Groups) -> str:
    return _PLACEHOLDER_PATTERN.sub(lambda match: groups[match[1]], template)


def _get_json_member(document: Any, path: str) -> str | None:
    """Return the number or string at a path such as `air.sensors.0.t`, or None if there is none."""
    for step in path.split("."):
        if isinstance(document, dict):
            document = document.get(step)
        elif isinstance(document, list) and step.isdigit() and int(step) < len(document):
            document = document[int(step)]
        else:
            return None
    return document if isinstance(document, str) else None
