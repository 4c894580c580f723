"""The paths in the settings of an input's short form, which name themselves in errors."""

from __future__ import annotations

import re
import unicodedata
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import islice

from pyoxigraph import NamedNode

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.values.ids import PADDING, format_id
from triplewire.broker.values.iri_encoding import encode_iri_component

from .paths import MessagePathContext, compile_variable_value_path
from .repetition import check_id_length

_PLACEHOLDER_PATTERN = re.compile(r"\{([^{}]+)\}")
_MAX_LISTED_PATH_CHARS = 200


class MissingFieldError(ValueError):
    """A message lacks a part of a reading. Unlike an invalid part, that is intended if the input `filters`."""


class SettingPath:
    """The compiled path `text` of a setting. The constructor raises `InvalidSetting` if the path can never match."""

    def __init__(self, setting: str, text: str, config: InputConfig) -> None:
        try:
            path = compile_variable_value_path(text, config, has_elements=config.has_elements)
        except ValueError as error:
            raise InvalidSetting(setting, f"{text!r}: {error}") from error
        self.text = text
        self.compiled = path
        self._trims_ids = config.trim_ids
        self._max_id_chars = config.id_chars
        self.extract_value = path.extract_value
        self.needs_parsed_json_body = path.needs_parsed_json_body

    def read_id(self, context: MessagePathContext, noun: str) -> str:
        """Return the ID or name at the path. Raise `ValueError` if it is missing or invalid."""
        try:
            value = self.extract_value(context)
            check_id_length(value, self._max_id_chars)
            text = format_id(value, trim=self._trims_ids)
        except ValueError as error:
            raise ValueError(f"{self.text}: {error}") from error
        if text is None:
            raise MissingFieldError(f"there is no {noun} at {self.text}")
        return text


class SensorTemplate:
    """The setting `sensor`, as the `text` of a template for an IRI. As in a mapping, only the IDs are encoded.

    Attributes:
        warning: A warning about the last ID that only looks like another, or an empty string. Such an ID is not
            corrected by default, because its sensor would get another IRI.
    """

    def __init__(self, setting: str, config: InputConfig, base: str) -> None:
        is_template = "{" in config.sensor and not config.sensor.startswith("$")  # a JSONPath can have braces
        parts = _PLACEHOLDER_PATTERN.split(config.sensor) if is_template else ["", config.sensor, ""]
        self.warning = ""
        self._setting = setting
        self._start = f"{base}sensor/{parts[0]}"
        self._separators = parts[2::2]
        self.paths = [SettingPath(setting, text, config) for text in parts[1::2]]
        self.text = self._join([f"{{{path.text}}}" for path in self.paths])
        try:
            NamedNode(self._join(["id"] * len(self.paths)))
        except ValueError as error:
            raise InvalidSetting(setting, f"{config.sensor!r} does not give a valid IRI: {error}") from error

    def fill(self, context: MessagePathContext) -> str:
        """Return the IRI of a message's sensor. Raise `ValueError` if an ID is missing or invalid."""
        ids = [path.read_id(context, "ID") for path in self.paths]
        for id_ in ids:
            plain_id = unicodedata.normalize("NFC", " ".join(id_.strip(PADDING).split()))
            if id_ != plain_id:
                self.warning = f"{self._setting}: the ID {id_!a:.50} is another sensor than {plain_id!a:.50}"
            if id_ != id_.strip(PADDING):
                self.warning += "; to remove the padding, as an import of CSV does, write trim_ids = true"
        return self._join([encode_iri_component(id_) for id_ in ids])

    def check_names(self, contexts: Sequence[MessagePathContext]) -> None:
        """Warn if the sensor is only an index, which the elements of several lists share."""
        if [path.text for path in self.paths] == ["$name"]:
            lists = {each.element_location[:-1] for each in contexts if isinstance(each.element_key_or_index, int)}
            if len(lists) > 1:
                level = len(min(lists, key=len))
                self.warning = (
                    f"{self._setting}: $name is an index in each of several lists; the list's name is $name.{level}"
                )

    def _join(self, ids: list[str]) -> str:
        iri = self._start
        for id_, separator in zip(ids, self._separators, strict=True):
            iri += id_ + separator
        return iri


def list_paths(document: object) -> Iterator[str]:
    """Yield the paths of the values in a JSON document, level by level. An array's first element stands for all."""
    queue: deque[tuple[str, object]] = deque([("", document)])
    while queue:
        path, value = queue.popleft()
        if len(path) > _MAX_LISTED_PATH_CHARS:
            continue
        if isinstance(value, dict):
            queue += [(f"{path}.{name}", child) for name, child in value.items()]
        elif isinstance(value, list):
            queue += [(f"{path}.0", child) for child in islice(value, 1)]
        elif path and value is not None:
            yield path.removeprefix(".")
