"""Reads the values of an update's variables from a message, in the forms that their datatypes need."""

from __future__ import annotations

import json
from collections.abc import Mapping
from decimal import Decimal

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import ConfigError
from triplewire.broker.values.namespaces import RDF, XSD
from triplewire.broker.values.reading_values import NUMBER_PATTERN
from triplewire.broker.values.xsd import INTEGER_DATATYPES
from triplewire.gates.connectors.message import InputMessage
from triplewire.jsap.terms import ForcedBinding, expand_iri

from .iri_templates import parse_iri_templates
from .paths import MessagePathContext, MessageValuePath, compile_variable_value_path
from .repetition import check_id_length
from .times import MessageTimestampParser

_XSD_DECIMAL = XSD + "decimal"
_DATETIME_DATATYPES = {XSD + "dateTime", XSD + "dateTimeStamp"}
_JSON_DATATYPES = {"http://www.opengis.net/ont/geosparql#geoJSONLiteral", RDF + "JSON"}
# For these, an empty string can only mean that the value is missing.
_NEVER_EMPTY_DATATYPES = {
    *INTEGER_DATATYPES,
    *_DATETIME_DATATYPES,
    *(XSD + name for name in ("decimal", "double", "float", "boolean", "date", "time", "duration")),
}


class ValueReader:
    """The paths and datatypes of an update's `variables`. `path` names the input's settings in errors.

    Attributes:
        needs_parsed_json_body: Whether a path leads into the JSON of a message.
        parent_paths: The paths that start with `$parent`.
        time_names: The variables whose values are times.

    Raises:
        ConfigError: A path, `times` or `zone` can never apply to a message.
    """

    def __init__(
        self, path: str, config: InputConfig, variables: Mapping[str, ForcedBinding], namespaces: Mapping[str, str]
    ) -> None:
        self._paths = {name: _compile_path(path, config, name) for name in variables}
        self._datatypes = {
            name: expand_iri(variable.datatype, namespaces) for name, variable in variables.items() if variable.datatype
        }
        self._iri_templates = parse_iri_templates(config.types, namespaces)
        self._max_id_chars = config.id_chars
        self.needs_parsed_json_body = any(compiled.needs_parsed_json_body for compiled in self._paths.values())
        self.parent_paths = [compiled for compiled in self._paths.values() if compiled.starts_at_parent]
        self.time_names = {
            name
            for name in variables
            if self._datatypes.get(name) in _DATETIME_DATATYPES
            or (name not in self._datatypes and config.bindings.get(name) == "$time")
        }
        self._timestamp_parser = MessageTimestampParser(path, config)
        if (config.times or config.zone) and _DATETIME_DATATYPES.isdisjoint(self._datatypes.values()):
            raise ConfigError(
                f"{path}: times and zone apply to variables of the datatype xsd:dateTime, "
                f"and {config.id or f'{path}.types'} has none"
            )

    def describe(self, context: MessagePathContext) -> str:
        """Return a text that two elements share only if they spell all values alike. Raises `ValueError`."""
        return repr([path.extract_value(context) for path in self._paths.values()])

    def has_json_value(self, context: MessagePathContext) -> bool:
        """Return whether the JSON of a message has a value for any variable of an element."""
        return any(
            path.needs_parsed_json_body and path.extract_or_none(context) is not None for path in self._paths.values()
        )

    def read(self, context: MessagePathContext) -> dict[str, object]:
        """Return the value of each variable, or None for a variable that has no value in the message.

        Raises:
            ValueError: A value is invalid. The error names its variable.
        """
        values: dict[str, object] = {}
        for name, path in self._paths.items():
            try:
                value = path.extract_value(context)
                if name in self._iri_templates:
                    check_id_length(value, self._max_id_chars)
                    values[name] = self._iri_templates[name].fill(value)
                else:
                    values[name] = self._coerce(value, self._datatypes.get(name), context.message)
            except ValueError as error:
                raise ValueError(f"?{name}: {error}") from error
        return values

    def _coerce(self, value: object, datatype: str | None, message: InputMessage) -> object:
        if isinstance(value, str):
            if datatype in _NEVER_EMPTY_DATATYPES and not value.strip():
                return None
            if datatype == _XSD_DECIMAL and NUMBER_PATTERN.fullmatch(value):
                return Decimal(value)  # like a JSON number, it may have an exponent or too many digits
        elif datatype in _JSON_DATATYPES and isinstance(value, dict | list) and not _is_json_term(value):
            return json.dumps(value, default=float, separators=(",", ":"), ensure_ascii=False, allow_nan=False)
        if isinstance(value, dict) and _is_json_time(value, datatype):
            return {**value, "value": self._timestamp_parser.convert_timestamp(value["value"], message.timestamp)}
        if datatype in _DATETIME_DATATYPES:
            return self._timestamp_parser.convert_timestamp(value, message.timestamp)
        return value


def _is_json_term(value: object) -> bool:
    """Return whether a value is a literal in the form of SPARQL's JSON results, which any variable accepts."""
    return (
        isinstance(value, dict)
        and isinstance(value.get("value"), str)
        and value.keys() <= {"type", "value", "datatype"}
    )


def _is_json_time(value: dict[str, object], variable_datatype: str | None) -> bool:
    datatype = value.get("datatype", variable_datatype)
    return _is_json_term(value) and isinstance(datatype, str) and datatype in _DATETIME_DATATYPES


def _compile_path(path: str, config: InputConfig, name: str) -> MessageValuePath:
    source = config.bindings.get(name, name)
    try:
        return compile_variable_value_path(source, config, has_elements=config.has_elements)
    except ValueError as error:
        raise ConfigError(f"{path}.bindings.{name} = {source!r}: {error}") from error
