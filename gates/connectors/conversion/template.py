"""Turns a message into an update: the values in the message become the update's forced bindings."""

from __future__ import annotations

from collections.abc import Collection, Container, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from itertools import islice, pairwise
from typing import Any

from triplewire.broker.config import Config
from triplewire.broker.config.connector_kinds import KAFKA, MQTT
from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import ConfigError, MalformedRequest, RequestError, RequestTooLarge
from triplewire.broker.model import ElementOutcome, Update
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.update.reading_order import parse_reading_time
from triplewire.gates.connectors.message import InputMessage

from . import senml
from .binder import UpdateBinder
from .configured_update import load_configured_update
from .conversion_digest import digest_conversion
from .documents import check_size, parse_pages
from .elements import ConvertedMessage, Element
from .excerpts import build_excerpt
from .paths import MessagePathContext, compile_json_elements_path
from .reading_checks import check_readings
from .repeated_hour import resolve_repeated_hour
from .snapshot import load_before_update
from .times import ReadingYearCheck
from .values import ValueReader

_MIN_EXCERPT_BODY_BYTES = 4096
_KEYWORDS_BEFORE_GRAPH = ("GRAPH", "WITH", "ADD", "COPY", "MOVE", "TO", "SILENT")


class MessageToUpdateConverter:
    """A converter that fills the variables of a SPARQL update template with values from an MQTT or Kafka message.

    The template is the setting `update` or an update in a JSAP file, and the variables are its forced bindings.

    A variable without an entry in `bindings` takes the JSON member of the same name. With `each`, the update is
    instantiated once per element. Two converters with the same `digest` build the same updates. `has_variable_graph`
    says whether the graphs of the update can differ between messages.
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
        self._binder = UpdateBinder(self._profile, self._update_id)
        self._before = None
        if config.before:
            namespaces = self._profile.namespaces
            self._before = load_before_update(f"{path}.before", config.before, namespaces, broker_config or Config())
        each = config.each or ("$body" if config.format == "senml" else "")
        try:
            self._find_json_elements = (
                compile_json_elements_path(each, needs_container=bool(config.before)) if each else None
            )
        except ValueError as error:
            raise ConfigError(f"{path}.each = {each!r}: {error}") from error
        self._value_reader = ValueReader(path, config, self._update_variables, self._profile.namespaces)
        self._needs_parsed_json_body = bool(each) or self._value_reader.needs_parsed_json_body
        self._time_name = config.newest_by.removeprefix("?")
        self._year_check = ReadingYearCheck(config)
        self._required_names = [name for name, variable in self._update_variables.items() if variable.is_required]
        sparql = self._profile.updates[self._update_id].sparql
        self.has_variable_graph = _has_variable_graph(sparql)
        check_readings(path, config, sparql, self._value_reader.time_names, broker_config or Config())

    @property
    def warning(self) -> str:
        """A warning if the messages converted so far suggest that a setting is missing, or else an empty string."""
        return self._value_reader.warning

    def convert(self, message: InputMessage, element_ids: Container[str] | None = None) -> ConvertedMessage:
        """Build an update for each element of a message, or leave the element out if a value is missing or invalid.

        With `element_ids`, the result has only those elements, each of which can be applied without the others.

        Raises:
            MalformedRequest: If the message has no list of elements.
            RequestTooLarge: If the message exceeds `document_bytes` or `elements`.
        """
        config = self._config
        if message.is_mqtt_retained and not config.retained:
            return _skip_message(message, "the message is retained")
        if self._is_deletion_marker(message) and not self._can_apply_without_body(message):
            return _skip_message(message, "the message is empty")
        check_size(message.body, config)
        pages, json_error = parse_pages(message.body, config) if self._needs_parsed_json_body else ([None], "")
        if self._find_json_elements is None:
            elements = [Element(MessagePathContext(message, pages[0], pages[0]))]
            may_skip = config.filters and not json_error
        else:
            try:
                elements = list(map(Element, self._list_elements(message, pages)))
            except ValueError as error:
                raise MalformedRequest(f"{error}{json_error}") from error
            may_skip = True
        # A snapshot would delete the thing whose element it skips.
        self._convert_elements(elements, json_error, may_skip=may_skip and self._before is None)
        if element_ids is not None:
            return ConvertedMessage(message, [element for element in elements if element.compute_id() in element_ids])
        is_atomic = config.receive and not config.accept_refused
        return ConvertedMessage(message, elements, self._before, is_atomic, config.filters)

    def shorten(self, converted: ConvertedMessage, kept: Collection[Element]) -> InputMessage:
        """Return a large message without the elements that are not `kept`, unless the kept ones depend on those."""
        message = converted.message
        if len(message.body) < _MIN_EXCERPT_BODY_BYTES:
            return message
        with suppress(RecursionError, RequestError):
            excerpt = replace(message, body=build_excerpt(converted.elements, kept))
            copies = self.convert(excerpt, {element.compute_id() for element in kept}).elements
            if [element.values for element in copies] == [element.values for element in kept]:
                return excerpt
        return message

    def _is_deletion_marker(self, message: InputMessage) -> bool:
        # MQTT deletes a retained message with an empty one. But an empty message can also come from a faulty device, so
        # it counts as a deletion only with `filters`.
        config = self._config
        return message.is_tombstone or (not message.body and config.filters and config.kind in {MQTT, KAFKA})

    def _can_apply_without_body(self, message: InputMessage) -> bool:
        """Return whether an empty message fills the update, as it does if the update needs only the record's key."""
        if self._find_json_elements is not None:
            return False
        element = Element(MessagePathContext(message, None, None))
        self._convert_elements([element], "", may_skip=False)
        return element.outcome is None

    def _fill_update(self, values: Mapping[str, object]) -> Update:
        """Give the update's variables their values. Raise ValueError, which names the variable, if one is invalid."""
        update = self._binder.bind(values)
        return replace(update, must_change=True) if self._config.must_change else update

    def _list_elements(self, message: InputMessage, pages: Sequence[Any]) -> list[MessagePathContext]:
        assert self._find_json_elements is not None
        limit = self._config.elements
        contexts: list[MessagePathContext] = []
        for page in pages:
            elements: Sequence[tuple[str | int, Any]] = list(islice(self._find_json_elements(page), limit + 1))
            if len(contexts) + len(elements) > limit:
                raise RequestTooLarge(f"the message has more elements than the {limit} that `elements` allows")
            if self._config.format == "senml":
                elements = senml.resolve_senml_records((record for _, record in elements), message.timestamp)
            contexts += [MessagePathContext(message, page, element, name) for name, element in elements]
        return contexts

    def _convert_elements(self, elements: Sequence[Element], json_error: str, *, may_skip: bool) -> None:
        for element in elements:
            try:
                element.values = self._value_reader.read(element.context)
            except ValueError as error:
                element.leave_out(ElementOutcome.REFUSED, f"{error}{json_error}")
        if self._config.zone:
            resolve_repeated_hour([element.values for element in elements if element.values is not None])
        for element in elements:
            if (values := element.values) is None:
                continue
            if may_skip and (absent := [name for name in self._required_names if values[name] is None]):
                element.leave_out(ElementOutcome.SKIPPED, f"?{absent[0]} needs a value")
                continue
            try:
                element.update = self._fill_update(values)
                if self._time_name:
                    element.time = self._parse_time(values[self._time_name])
            except ValueError as error:
                element.leave_out(ElementOutcome.REFUSED, f"{error}{json_error}")

    def _parse_time(self, value: object) -> datetime:
        try:
            time = parse_reading_time(str(value.get("value") if isinstance(value, dict) else value))
        except ValueError:
            raise ValueError(f"?{self._time_name}: newest_by needs a time in the years 1 to 9999") from None
        self._year_check.check(time)
        return time


def _skip_message(message: InputMessage, reason: str) -> ConvertedMessage:
    """Return a message that is only counted as skipped, and is not set aside."""
    element = Element(MessagePathContext(message, None, None))
    element.leave_out(ElementOutcome.SKIPPED, reason)
    return ConvertedMessage(message, [element], filters=True)


def _has_variable_graph(sparql: str) -> bool:
    return any(
        token.kind == "variable" and previous.is_keyword(*_KEYWORDS_BEFORE_GRAPH)
        for previous, token in pairwise(tokens(sparql))
    )
