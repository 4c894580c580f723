"""Turns a message into an update: the values in the message become the update's forced bindings."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from typing import Any, NamedTuple

from triplewire.broker.config import Config
from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import ConfigError, MalformedRequest, ProfileError, RequestTooLarge
from triplewire.broker.model import Update
from triplewire.gates.connectors.message import InputMessage

from . import senml
from .batch_warning import warn_if_batches_lose_points
from .configured_update import load_configured_update
from .conversion_digest import digest_conversion
from .documents import check_size, parse_pages
from .paths import MessagePathContext, compile_json_elements_path
from .prepared_template import PreparedTemplate
from .repeated_hour import resolve_repeated_hour
from .snapshot import load_before_update
from .values import ValueReader


class MessageConversionResult(NamedTuple):
    """The SPARQL updates built from one message, and the number of its JSON elements that were skipped.

    `before` must run first, in the same transaction, and only if none of the elements is left out.
    """

    updates: Sequence[Update]
    skipped_element_count: int = 0
    before: Update | None = None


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
        if broker_config is not None:
            sparql = self._profile.updates[self._update_id].sparql
            warn_if_batches_lose_points(path, sparql, config.batch, broker_config)

    def convert(self, message: InputMessage) -> MessageConversionResult:
        """Build the SPARQL updates for a message by filling the configured update's variables with its values.

        Raises:
            MalformedRequest: If a value is missing or invalid.
            RequestTooLarge: If the message exceeds `document_bytes` or `elements`.
        """
        if message.is_mqtt_retained and not self._config.retained:
            return MessageConversionResult([], skipped_element_count=1)
        check_size(message.body, self._config)
        pages, json_error = parse_pages(message.body, self._config) if self._needs_parsed_json_body else ([None], "")
        try:
            if self._find_json_elements is not None:
                return self._convert_elements(self._list_elements(message, pages))
            values = self._value_reader.read(MessagePathContext(message, pages[0], pages[0]))
            return MessageConversionResult([self._fill_update(values)], before=self._before)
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

    def _list_elements(self, message: InputMessage, pages: Sequence[Any]) -> list[MessagePathContext]:
        assert self._find_json_elements is not None
        limit = self._config.elements
        contexts: list[MessagePathContext] = []
        for page in pages:
            elements = list(islice(self._find_json_elements(page), limit + 1))
            if len(contexts) + len(elements) > limit:
                raise RequestTooLarge(f"the message has more elements than the {limit} that `elements` allows")
            if self._config.format == "senml":
                elements = senml.resolve_senml_records((record for _, record in elements), message.timestamp)
            contexts += [MessagePathContext(message, page, element, name) for name, element in elements]
        return contexts

    def _convert_elements(self, contexts: Sequence[MessagePathContext]) -> MessageConversionResult:
        required = [name for name, variable in self._update_variables.items() if variable.is_required]
        rows = []
        updates = []
        missing = None
        try:
            for context in contexts:
                rows.append(self._value_reader.read(context))  # noqa: PERF401 - an error names the element
            if self._config.zone:
                resolve_repeated_hour(rows)
            for context, values in zip(contexts, rows, strict=True):  # noqa: B007 - as above
                absent = [variable for variable in required if values[variable] is None]
                if absent and self._before is None:  # a snapshot would delete the thing whose element it skips
                    missing = absent[0]
                else:
                    updates.append(self._fill_update(values))
        except ValueError as error:
            raise ValueError(f"element {context.element_key_or_index!r:.50}: {error}") from error
        if not updates and missing is not None:
            raise ValueError(f"no element has all required values; ?{missing} needs a value")
        return MessageConversionResult(updates, len(contexts) - len(updates), self._before)
