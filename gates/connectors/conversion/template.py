"""Turns a message into updates: it is split into elements, from which the input's form reads the values."""

from __future__ import annotations

import re
from collections.abc import Collection, Container, Sequence
from contextlib import suppress
from dataclasses import replace
from fnmatch import translate
from itertools import islice
from typing import Any

from triplewire.broker.config import Config
from triplewire.broker.config.connector_kinds import KAFKA, MQTT
from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import ConfigError, MalformedRequest, RequestError, RequestTooLarge
from triplewire.broker.model import ElementOutcome
from triplewire.gates.connectors.message import InputMessage

from . import senml
from .documents import check_size, parse_pages
from .elements import ConvertedMessage, Element
from .excerpts import build_excerpt
from .long_form import LongForm
from .paths import MessagePathContext, MissingListError, compile_json_elements_path
from .repetition import RepetitionBudget
from .short_form import ShortForm
from .snapshot import is_empty_gtfs_realtime_feed

_MIN_EXCERPT_BODY_BYTES = 4096


class MessageToUpdateConverter:
    """A converter from the messages of an input in the `ShortForm` or the `LongForm` to updates.

    Attributes:
        digest: A text that two converters share only if they build the same updates.
        has_variable_graph: Whether the graphs of the update can differ between messages.
        iri_templates: The IRIs that the input makes of IDs, each with the ID's path in braces.
    """

    def __init__(self, path: str, config: InputConfig, broker_config: Config | None = None) -> None:
        """Load the update template, and compile the paths at which its variables' values are found in a message.

        `path` names the settings section in error messages. `broker_config` has the prefixes and limits for `update`.

        Raises:
            ConfigError: If the update does not exist, or a setting can never apply to a message.
        """
        form_class = ShortForm if config.is_short_form else LongForm
        self._form = form_class(path, config, broker_config or Config())
        self._config = config
        # Only * is a wildcard, because topics can have the others.
        self._ignored_topics = [re.compile(translate(re.sub(r"[?[]", r"[\g<0>]", text))) for text in config.ignore]
        self.digest = self._form.digest
        self.has_variable_graph = self._form.has_variable_graph
        self.iri_templates = self._form.iri_templates
        each = config.each or ("$body" if config.format == "senml" else "")
        try:
            self._find_json_elements = (
                compile_json_elements_path(each, needs_container=bool(config.before)) if each else None
            )
        except ValueError as error:
            raise ConfigError(f"{path}.each = {each!r}: {error}") from error
        self._needs_parsed_json_body = bool(each) or self._form.needs_parsed_json_body

    @property
    def warning(self) -> str:
        """A warning if the messages converted so far suggest that a setting is missing, or else an empty string."""
        return self._form.warning

    @property
    def seen_entries(self) -> set[str]:
        """The entries of the setting `values` that some message has had."""
        return self._form.seen_entries if isinstance(self._form, ShortForm) else set()

    def mark_seen(self, entries: Container[str]) -> None:
        """Stop warning of the `seen_entries` of an earlier converter."""
        if isinstance(self._form, ShortForm):
            self._form.mark_seen(entries)

    def convert(self, message: InputMessage, element_ids: Container[str] | None = None) -> ConvertedMessage:
        """Build an update for each element of a message, or leave the element out if a value is missing or invalid.

        With `element_ids`, the result has only those elements, each of which can be applied without the others.

        Raises:
            MalformedRequest: If the message has no list of elements, and `filters` does not skip it.
            RequestTooLarge: If the message exceeds `document_bytes`, `elements` or `repeated_bytes`.
        """
        config = self._config
        if any(pattern.match(message.topic) for pattern in self._ignored_topics):
            return _skip_message(message, "the topic is in `ignore`")
        if message.is_mqtt_retained and not config.retained:
            return _skip_message(message, "the message is retained")
        if self._is_deletion_marker(message) and not self._can_apply_without_body(message):
            return _skip_message(message, "the message is empty")
        check_size(message.body, config)
        pages, json_error = parse_pages(message.body, config) if self._needs_parsed_json_body else ([None], "")
        whole = MessagePathContext(message, pages[0], pages[0])
        if self._find_json_elements is None or (len(pages) == 1 and self._is_single_report(whole)):
            contexts = [whole]
            may_skip = config.filters and not json_error
        else:
            try:
                contexts = self._list_elements(message, pages)
            except ValueError as error:
                is_list_missing = isinstance(error, MissingListError) and len(pages) == 1 and not json_error
                if not (is_list_missing and self._may_lack_list(whole)):
                    raise MalformedRequest(f"{error}{json_error}") from error
                if not config.before:
                    return _skip_message(message, str(error))
                contexts = []
            may_skip = True
        if config.before:  # which deletes the thing whose element is skipped, so that must be intended
            may_skip = config.filters and self._find_json_elements is not None
        elements, gap_count = self._form.convert(
            contexts, json_error, RepetitionBudget(message, config), may_skip=may_skip
        )
        if element_ids is not None:
            elements = [element for element in elements if element.compute_id() in element_ids]
            return ConvertedMessage(message, elements, contexts=contexts)
        is_atomic = config.receive and not config.accept_refused and not config.is_short_form
        return ConvertedMessage(
            message,
            elements,
            self._form.before,
            is_atomic,
            config.filters,
            contexts=contexts,
            gap_count=gap_count,
            feed_graph=self._form.feed_graph,
        )

    def shorten(self, converted: ConvertedMessage, kept: Collection[Element]) -> InputMessage:
        """Return a large message without the elements that are not `kept`, unless the kept ones depend on those."""
        message = converted.message
        if len(message.body) < _MIN_EXCERPT_BODY_BYTES:
            return message
        with suppress(RecursionError, RequestError):
            excerpt = replace(message, body=build_excerpt(converted.contexts, kept))
            copies = self.convert(excerpt, {element.compute_id() for element in kept}).elements
            if [element.values for element in copies] == [element.values for element in kept]:
                return excerpt
        return message

    def _is_single_report(self, whole: MessagePathContext) -> bool:
        """Return whether a message lacks the list that `each` names, and has the values of one moment instead."""
        assert self._find_json_elements is not None
        if not isinstance(self._form, ShortForm) or not isinstance(whole.json_document, dict):
            return False
        if self._config.each != "$body":
            with suppress(ValueError):
                self._find_json_elements(whole.json_document)
                return False
        return self._form.is_single_report(whole)

    def _may_lack_list(self, whole: MessagePathContext) -> bool:
        """Return whether `filters` accepts a message without its list. Values in another list show a wrong `each`."""
        if not self._config.filters:
            return False
        if self._config.before:
            return is_empty_gtfs_realtime_feed(whole.json_document)
        return not (isinstance(self._form, ShortForm) and self._form.has_listed_values(whole))

    def _is_deletion_marker(self, message: InputMessage) -> bool:
        # MQTT deletes a retained message with an empty one. But an empty message can also come from a faulty device, so
        # it counts as a deletion only with `filters`.
        config = self._config
        return message.is_tombstone or (not message.body and config.filters and config.kind in {MQTT, KAFKA})

    def _can_apply_without_body(self, message: InputMessage) -> bool:
        """Return whether an empty message fills the update, as it does if the update needs only the record's key."""
        if self._find_json_elements is not None:
            return False
        budget = RepetitionBudget(message, self._config)
        elements, _ = self._form.convert([MessagePathContext(message, None, None)], "", budget, may_skip=False)
        return any(element.outcome is None for element in elements)

    def _list_elements(self, message: InputMessage, pages: Sequence[Any]) -> list[MessagePathContext]:
        assert self._find_json_elements is not None
        limit = self._config.elements
        parent_paths = self._form.parent_paths
        contexts: list[MessagePathContext] = []
        for page in pages:
            elements = list(islice(self._find_json_elements(page), limit + 1))
            if len(contexts) + len(elements) > limit:
                raise RequestTooLarge(f"the message has more elements than the {limit} that `elements` allows")
            if self._config.format == "senml":
                records = (record for _, record in elements)
                resolved = senml.resolve_senml_records(records, message.timestamp, self._config.id_chars)
                elements = [((name,), record) for name, record in resolved]
            contexts += [
                MessagePathContext(message, page, element, place[-1], place, parent_paths)
                for place, element in elements
            ]
        return contexts


def _skip_message(message: InputMessage, reason: str) -> ConvertedMessage:
    """Return a message that is only counted as skipped, and is not set aside."""
    element = Element(MessagePathContext(message, None, None))
    element.leave_out(ElementOutcome.SKIPPED, reason)
    return ConvertedMessage(message, [element], filters=True)
