"""Turns a message into an update of a profile: the values in the message become the update's forced bindings."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from decimal import Decimal
from typing import Any, NamedTuple

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.errors import ConfigError, MalformedRequest, ProfileError
from triplewire.broker.model import Update
from triplewire.broker.namespaces import XSD
from triplewire.jsap.forced_bindings import suggest_names
from triplewire.jsap.profile import Profile
from triplewire.jsap.terms import expand_iri

from . import senml
from .message import InputMessage
from .paths import PathContext, ValuePath, compile_binding, compile_each
from .times import TimeReader

_TIME_TYPES = {XSD + "dateTime", XSD + "dateTimeStamp"}
_NUMBER = re.compile(r"\s*[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]{1,3})?\s*", re.ASCII)
_MAX_EXPONENT = 400  # beyond any double; writing out 1e999999999 would take a gigabyte


class MessageConversion(NamedTuple):
    """The instances of the update that a message yields, and the number of its skipped elements."""

    updates: Sequence[Update]
    skipped: int = 0


class UpdateMapper:
    """A converter from messages to updates, which fills the forced bindings of a JSAP update with values from the message.

    A variable without an entry in `bindings` takes the JSON member of the same name. With `each`, the update is
    instantiated once per element.
    """

    def __init__(self, path: str, config: InputConfig) -> None:
        """Compile the settings of the input at `path`.

        Raises:
            ConfigError: If the update does not exist, or a setting can never apply to a message.
        """
        self._profile = _load_profile(path, config)
        self._config = config
        self._variables = self._profile.updates[config.id].forced_bindings
        self._datatypes = {
            name: expand_iri(variable.datatype, self._profile.namespaces)
            for name, variable in self._variables.items()
            if variable.datatype
        }
        each = config.each or ("$body" if config.format == "senml" else "")
        try:
            self._find_elements = compile_each(each) if each else None
        except ValueError as error:
            raise ConfigError(f"{path}.each = {each!r}: {error}") from error
        self._value_paths = {name: self._compile_binding_path(path, name) for name in self._variables}
        self._needs_json = bool(each) or any(compiled.needs_json for compiled in self._value_paths.values())
        self._time_reader = TimeReader(path, config)
        if (config.times or config.zone) and _TIME_TYPES.isdisjoint(self._datatypes.values()):
            raise ConfigError(
                f"{path}: times and zone apply to forced bindings of the datatype xsd:dateTime, and {config.id} has none"
            )

    def convert(self, message: InputMessage) -> MessageConversion:
        """Instantiate the update for a message.

        Raises:
            MalformedRequest: If a value is missing or invalid.
        """
        if message.is_retained and not self._config.retained:
            return MessageConversion([], skipped=1)
        document, json_error = _parse_json(message.body) if self._needs_json else (None, "")
        try:
            if self._find_elements is not None:
                return self._convert_elements(message, document, self._find_elements(document))
            values = self._read_values(PathContext(message, document, document))
            return MessageConversion([self._profile.update(self._config.id, values)])
        except (ProfileError, ValueError) as error:
            raise MalformedRequest(f"{error}{json_error}") from error

    def _compile_binding_path(self, path: str, name: str) -> ValuePath:
        source = self._config.bindings.get(name, name)
        address = TopicAddress.parse(self._config.url) if self._config.url else None
        try:
            return compile_binding(source, address, has_elements=self._find_elements is not None)
        except ValueError as error:
            raise ConfigError(f"{path}.bindings.{name} = {source!r}: {error}") from error

    def _convert_elements(
        self, message: InputMessage, document: Any, elements: Sequence[tuple[str | int, Any]]
    ) -> MessageConversion:
        if len(elements) > self._config.elements:
            raise ValueError(
                f"the message has {len(elements)} elements, and the setting elements allows {self._config.elements}"
            )
        if self._config.format == "senml":
            elements = list(enumerate(senml.resolve((record for _, record in elements), message.time)))
        required = [name for name, variable in self._variables.items() if variable.is_required]
        updates, missing = [], None
        for name, element in elements:
            try:
                values = self._read_values(PathContext(message, document, element, name))
                if absent := [variable for variable in required if values[variable] is None]:
                    missing = absent[0]
                else:
                    updates.append(self._profile.update(self._config.id, values))
            except (ProfileError, ValueError) as error:
                raise ValueError(f"element {name!r:.50}: {error}") from error
        if not updates and missing is not None:
            raise ValueError(f"no element has all values; ?{missing} needs a value")
        return MessageConversion(updates, len(elements) - len(updates))

    def _read_values(self, context: PathContext) -> dict[str, object]:
        """Find the value of each variable. None selects the variable's default."""
        values = {}
        for name, path in self._value_paths.items():
            try:
                values[name] = self._coerce_to_datatype(
                    path.find(context), self._datatypes.get(name), context.message
                )
            except ValueError as error:
                raise ValueError(f"?{name}: {error}") from error
        return values

    def _coerce_to_datatype(self, value: object, datatype: str | None, message: InputMessage) -> object:
        if datatype in _TIME_TYPES:
            return self._time_reader.read(value, message.time)
        if datatype == XSD + "decimal" and isinstance(value, str) and _NUMBER.fullmatch(value):
            return Decimal(value)  # like a JSON number, it may have an exponent or too many digits
        return value


def _load_profile(path: str, config: InputConfig) -> Profile:
    """Load the profile, and check that it has the update and the variables that the settings name."""
    try:
        profile = Profile.load(config.jsap)
    except ProfileError as error:
        raise ConfigError(f"{path}.jsap = {config.jsap!r}: {error}") from error
    updates = profile.updates
    if config.id not in updates:
        raise ConfigError(
            f"{path}.id: there is no {config.id!r} among the updates{suggest_names(config.id, updates)}"
        )
    variables = updates[config.id].forced_bindings
    for name in config.bindings:
        if name not in variables:
            raise ConfigError(
                f"{path}.bindings: {config.id} has no forced binding {name!r}{suggest_names(name, variables)}"
            )
    return profile


def _parse_json(body: bytes) -> tuple[Any, str]:
    """Parse a body. Return the document, and a remark to append to the error if a value turns out to be missing."""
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
    if number is None or abs(number.adjusted()) > _MAX_EXPONENT:
        raise ValueError(f"the number {text:.50} is out of range")
    return number
