"""Turns a message into an update: the values in the message become the update's forced bindings."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from decimal import Decimal
from typing import Any, NamedTuple

from triplewire.broker.config import Config
from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import ConfigError, MalformedRequest, ProfileError
from triplewire.broker.model import Update
from triplewire.broker.namespaces import XSD
from triplewire.gates.connectors.message import InputMessage
from triplewire.jsap.terms import expand_iri

from . import senml
from .batch_warning import warn_if_batches_lose_points
from .configured_update import load_configured_update
from .conversion_digest import digest_conversion
from .paths import (
    MessagePathContext,
    MessageValuePath,
    compile_json_elements_path,
    compile_variable_value_path,
)
from .prepared_template import PreparedTemplate
from .times import MessageTimestampParser

_DATETIME_XSD_DATATYPES = {XSD + "dateTime", XSD + "dateTimeStamp"}
_NUMBER_PATTERN = re.compile(r"\s*[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]{1,3})?\s*", re.ASCII)
_MAX_DECIMAL_EXPONENT = 400  # beyond any double; writing out 1e999999999 would take a gigabyte


class MessageConversionResult(NamedTuple):
    """The SPARQL updates built from one message, and the number of its JSON elements that were skipped."""

    updates: Sequence[Update]
    skipped_element_count: int = 0


class MessageToUpdateConverter:
    """A converter that fills the variables of a SPARQL update template with values from an MQTT or Kafka message.

    The template is the setting `update` or an update in a JSAP file, and the variables are its forced bindings.

    A variable without an entry in `bindings` takes the JSON member of the same name. With `each`, the update is
    instantiated once per element. Two converters with the same `digest` build the same updates.
    """

    def __init__(self, path: str, config: InputConfig, broker_config: Config | None = None) -> None:
        """Load the update template, and compile the paths at which its variables' values are found in a message.

        `path` names the settings section in error messages. `broker_config` has the prefixes and limits for `update`.

        Raises:
            ConfigError: If the update does not exist, or a setting can never apply to a message.
        """
        self._profile, self._update_id = load_configured_update(path, config, broker_config or Config())
        self._config = config
        self.digest = digest_conversion(config, self._profile, self._update_id, (broker_config or Config()).sparql)
        self._update_variables = self._profile.updates[self._update_id].forced_bindings
        self._prepared_template: PreparedTemplate | None = None
        with suppress(ValueError):
            self._prepared_template = PreparedTemplate(self._profile, self._update_id)
        self._datatypes_by_variable = {
            name: expand_iri(variable.datatype, self._profile.namespaces)
            for name, variable in self._update_variables.items()
            if variable.datatype
        }
        each = config.each or ("$body" if config.format == "senml" else "")
        try:
            self._find_json_elements = compile_json_elements_path(each) if each else None
        except ValueError as error:
            raise ConfigError(f"{path}.each = {each!r}: {error}") from error
        self._value_paths_by_variable = {
            name: self._compile_variable_value_path(path, name) for name in self._update_variables
        }
        self._needs_parsed_json_body = bool(each) or any(
            compiled.needs_parsed_json_body for compiled in self._value_paths_by_variable.values()
        )
        self._timestamp_parser = MessageTimestampParser(path, config)
        if (config.times or config.zone) and _DATETIME_XSD_DATATYPES.isdisjoint(self._datatypes_by_variable.values()):
            raise ConfigError(
                f"{path}: times and zone apply to variables of the datatype xsd:dateTime, "
                f"and {config.id or f'{path}.types'} has none"
            )
        if broker_config is not None:
            sparql = self._profile.updates[self._update_id].sparql
            warn_if_batches_lose_points(path, sparql, config.batch, broker_config)

    def convert(self, message: InputMessage) -> MessageConversionResult:
        """Build the SPARQL updates for a message by filling the configured update's variables with its values.

        Raises:
            MalformedRequest: If a value is missing or invalid.
        """
        if message.is_mqtt_retained and not self._config.retained:
            return MessageConversionResult([], skipped_element_count=1)
        document, json_error = _parse_json(message.body) if self._needs_parsed_json_body else (None, "")
        try:
            if self._find_json_elements is not None:
                return self._convert_each_json_element(message, document, self._find_json_elements(document))
            values = self._extract_variable_values(MessagePathContext(message, document, document))
            return MessageConversionResult([self._fill_update(values)])
        except ValueError as error:
            raise MalformedRequest(f"{error}{json_error}") from error

    def _fill_update(self, values: Mapping[str, object]) -> Update:
        """Give the update's variables their values. Raise ValueError, which names the variable, if one is invalid."""
        if self._prepared_template is not None and (text := self._prepared_template.fill(values)) is not None:
            return Update(text, must_change=self._config.must_change)
        try:
            update = self._profile.update(self._update_id, values)
        except ProfileError as error:
            variable = error.path.partition(".forcedBindings.")[2]
            prefix = f"?{variable}: " if variable and f"?{variable}" not in error.description else ""
            raise ValueError(prefix + error.description) from error
        return replace(update, must_change=True) if self._config.must_change else update

    def _compile_variable_value_path(self, path: str, name: str) -> MessageValuePath:
        source = self._config.bindings.get(name, name)
        try:
            return compile_variable_value_path(source, self._config, has_elements=self._find_json_elements is not None)
        except ValueError as error:
            raise ConfigError(f"{path}.bindings.{name} = {source!r}: {error}") from error

    def _convert_each_json_element(
        self, message: InputMessage, document: Any, elements: Sequence[tuple[str | int, Any]]
    ) -> MessageConversionResult:
        if len(elements) > self._config.elements:
            raise ValueError(
                f"the message has {len(elements)} elements, but the setting `elements` allows {self._config.elements}"
            )
        if self._config.format == "senml":
            elements = senml.resolve_senml_records((record for _, record in elements), message.timestamp)
        required = [name for name, variable in self._update_variables.items() if variable.is_required]
        updates = []
        missing = None
        for name, element in elements:
            try:
                values = self._extract_variable_values(MessagePathContext(message, document, element, name))
                if absent := [variable for variable in required if values[variable] is None]:
                    missing = absent[0]
                else:
                    updates.append(self._fill_update(values))
            except ValueError as error:
                raise ValueError(f"element {name!r:.50}: {error}") from error
        if not updates and missing is not None:
            raise ValueError(f"no element has all required values; ?{missing} needs a value")
        return MessageConversionResult(updates, len(elements) - len(updates))

    def _extract_variable_values(self, context: MessagePathContext) -> dict[str, object]:
        """Extract the value of each variable of the SPARQL update from a message.

        A variable that has no value in the message maps to None, which makes the update use its default.
        """
        values = {}
        for name, path in self._value_paths_by_variable.items():
            try:
                values[name] = self._coerce_to_datatype(
                    path.extract_value(context), self._datatypes_by_variable.get(name), context.message
                )
            except ValueError as error:
                raise ValueError(f"?{name}: {error}") from error
        return values

    def _coerce_to_datatype(self, value: object, datatype: str | None, message: InputMessage) -> object:
        if datatype in _DATETIME_XSD_DATATYPES:
            return self._timestamp_parser.convert_timestamp(value, message.timestamp)
        if datatype == XSD + "decimal" and isinstance(value, str) and _NUMBER_PATTERN.fullmatch(value):
            return Decimal(value)  # like a JSON number, it may have an exponent or too many digits
        return value


def _parse_json(body: bytes) -> tuple[Any, str]:
    """Parse a message body as JSON. Return the document, or None if it is invalid, and a hint for error messages.

    The hint is appended to the error if a value turns out to be missing.
    """
    try:
        document = json.loads(body, parse_float=_parse_decimal)
    except (ValueError, RecursionError) as error:
        return None, f" (the message is not JSON: {error})"
    return document, "" if isinstance(document, dict | list) else " (the message is JSON, but not an object)"


def _parse_decimal(text: str) -> Decimal:
    try:
        number = Decimal(text)
    except ArithmeticError:
        number = None
    if number is None or abs(number.adjusted()) > _MAX_DECIMAL_EXPONENT:
        raise ValueError(f"the number {text:.50} is out of range")
    return number
