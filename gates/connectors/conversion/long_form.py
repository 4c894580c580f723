"""The long form of an input, in which the values in a message become the forced bindings of the user's update."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import lru_cache
from itertools import pairwise

from triplewire.broker.config import Config
from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.model import ElementOutcome, Update
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.values.times import parse_xsd_datetime

from .binder import UpdateBinder
from .configured_update import load_configured_update
from .conversion_digest import digest_conversion
from .elements import Element
from .feed_graph import find_feed_graph
from .iri_templates import parse_iri_templates
from .known_elements import KnownElements
from .optional_values import check_optional_values, writes_nothing_without
from .paths import MessagePathContext
from .reading_checks import check_readings
from .repeated_hour import resolve_repeated_hour
from .repetition import RepetitionBudget
from .snapshot import load_before_update
from .timeless_messages import TimelessReadings
from .times import ReadingYearCheck, RepeatedLocalTime
from .type_names import list_optional_names
from .values import ValueReader

_MAX_BINDERS = 256  # one for each combination of absent values
_KEYWORDS_BEFORE_GRAPH = ("GRAPH", "WITH", "ADD", "COPY", "MOVE", "TO", "SILENT")


class LongForm:
    """The conversion of elements with the setting `update`, or with an update in a JSAP file.

    A variable without an entry in `bindings` takes the JSON member of the same name.

    Raises:
        ConfigError: The update does not exist, or a setting of the section `path` can never apply to a message.
    """

    def __init__(self, path: str, config: InputConfig, broker_config: Config) -> None:
        self._configured = load_configured_update(path, config, broker_config)
        profile, update_id = self._configured
        entry = profile.updates[update_id]
        self._config = config
        self._sparql_config = broker_config.sparql
        self._optional_names = list_optional_names(config.types)
        check_optional_values(path, self._configured, self._optional_names, broker_config.sparql)
        self._binder = UpdateBinder(profile, update_id)
        self._find_binder_without = lru_cache(_MAX_BINDERS)(self._create_binder_without)
        self._known_elements = KnownElements()
        self.before = self.feed_graph = None
        if config.before:
            self.before = load_before_update(f"{path}.before", config.before, profile.namespaces, broker_config)
            self.feed_graph = find_feed_graph(self.before, self._configured, broker_config.sparql)
        self._value_reader = ValueReader(path, config, entry.forced_bindings, profile.namespaces)
        self._time_name = config.newest_by.removeprefix("?")
        self._year_check = ReadingYearCheck(config)
        self._required_names = [
            name
            for name, variable in entry.forced_bindings.items()
            if variable.is_required and name not in self._optional_names
        ]
        if self._time_name in self._optional_names:
            raise InvalidSetting(f"{path}.newest_by", f"?{self._time_name} cannot be optional")
        self._timeless_by_name = {
            name: TimelessReadings(f"{path}.bindings.{name}", config.bindings.get(name, name), 'write "$time"')
            for name in sorted(self._value_reader.time_names)
        }
        self.digest = digest_conversion(config, profile, update_id, broker_config.sparql)
        self.needs_parsed_json_body = self._value_reader.needs_parsed_json_body
        self.parent_paths = self._value_reader.parent_paths
        self.has_variable_graph = _has_variable_graph(entry.sparql)
        self.iri_templates = [
            f"{template.start}{{{config.bindings.get(name, name)}}}{template.end}"
            for name, template in parse_iri_templates(config.types, profile.namespaces).items()
        ]
        check_readings(path, config, entry.sparql, self._value_reader.time_names, broker_config)

    @property
    def warning(self) -> str:
        """A warning about missing times, or an empty string."""
        return "; ".join(filter(None, [timeless.warning for timeless in self._timeless_by_name.values()]))

    def convert(
        self, contexts: Sequence[MessagePathContext], json_error: str, budget: RepetitionBudget, *, may_skip: bool
    ) -> tuple[list[Element], int]:
        """Return an element for each context, and no gaps. Raise `RequestTooLarge` if values exceed the `budget`."""
        elements = list(map(Element, contexts))
        new_elements = elements
        keys = None
        if self.before is not None:
            keys = self._known_elements.restore(elements, self._value_reader, budget)
            new_elements = list(keys)
            # The members of a server's error document look like elements to skip, and `before` would remove everything.
            may_skip = may_skip and any(map(self._value_reader.has_json_value, contexts))
        self._read_values(new_elements, json_error, budget)
        if self._config.zone and _has_repeated_time(new_elements):
            resolve_repeated_hour([element.values for element in elements if element.values is not None])
            keys = None  # the meaning of such a time depends on the document
        self._bind_values(new_elements, json_error, may_skip=may_skip)
        if keys:
            self._known_elements.remember(keys)
        return elements, 0

    def _read_values(self, elements: Iterable[Element], json_error: str, budget: RepetitionBudget) -> None:
        for element in elements:
            try:
                element.values = self._value_reader.read(element.context)
                budget.spend(element.values.values())
            except ValueError as error:
                element.leave_out(ElementOutcome.REFUSED, f"{error}{json_error}")

    def _bind_values(self, elements: Iterable[Element], json_error: str, *, may_skip: bool) -> None:
        """Give each element that has values its update or its outcome."""
        for element in elements:
            if (values := element.values) is None:
                continue
            if may_skip and (absent := [name for name in self._required_names if values[name] is None]):
                element.leave_out(ElementOutcome.SKIPPED, f"?{absent[0]} needs a value")
                if self._config.filters and self._timeless_by_name.keys() >= set(absent):
                    self._timeless_by_name[absent[0]].record(element.context)
                continue
            try:
                element.update = self._fill_update(values)
                if element.update is None:  # It is intended, so it gets no reason, and is not set aside.
                    element.outcome = ElementOutcome.SKIPPED
                elif self._time_name:
                    element.time = self._parse_time(values[self._time_name])
            except ValueError as error:
                element.leave_out(ElementOutcome.REFUSED, f"{error}{json_error}")

    def _fill_update(self, values: Mapping[str, object]) -> Update | None:
        """Give the update's variables their values, or return None if the update would write nothing.

        Raises:
            ValueError: A value is invalid. The error names its variable.
        """
        binder: UpdateBinder | None = self._binder
        if absent := [name for name in self._optional_names if values[name] is None]:
            binder = self._find_binder_without(frozenset(absent))
        if binder is None:
            # An element without a required value is faulty, and must not pass for one that has nothing to say.
            if missing := [name for name in self._required_names if values[name] is None]:
                raise ValueError(f"?{missing[0]} needs a value")
            return None
        update = binder.bind(values)
        return replace(update, must_change=True) if self._config.must_change else update

    def _create_binder_without(self, absent: frozenset[str]) -> UpdateBinder | None:
        if writes_nothing_without(self._configured, absent, self._sparql_config):
            return None
        return UpdateBinder(*self._configured, absent)

    def _parse_time(self, value: object) -> datetime:
        try:
            time = parse_xsd_datetime(str(value.get("value") if isinstance(value, dict) else value))
        except ValueError:
            raise ValueError(f"?{self._time_name}: newest_by needs a time in the years 1 to 9999") from None
        self._year_check.check(time)
        return time


def _has_repeated_time(elements: Iterable[Element]) -> bool:
    return any(isinstance(value, RepeatedLocalTime) for each in elements for value in (each.values or {}).values())


def _has_variable_graph(sparql: str) -> bool:
    return any(
        token.kind == "variable" and previous.is_keyword(*_KEYWORDS_BEFORE_GRAPH)
        for previous, token in pairwise(tokens(sparql))
    )
