"""The long form of an input, in which the values in a message become the forced bindings of the user's update."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from itertools import pairwise

from triplewire.broker.config import Config
from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.model import ElementOutcome, Update
from triplewire.broker.readings.lateness import parse_reading_time
from triplewire.broker.sparql.lexer import tokens

from .binder import UpdateBinder
from .configured_update import load_configured_update
from .conversion_digest import digest_conversion
from .elements import Element
from .iri_templates import parse_iri_templates
from .paths import MessagePathContext
from .reading_checks import check_readings
from .repeated_hour import resolve_repeated_hour
from .repetition import RepetitionBudget
from .snapshot import load_before_update
from .timeless_messages import TimelessReadings
from .times import ReadingYearCheck
from .values import ValueReader

_KEYWORDS_BEFORE_GRAPH = ("GRAPH", "WITH", "ADD", "COPY", "MOVE", "TO", "SILENT")


class LongForm:
    """The conversion of elements with the setting `update`, or with an update in a JSAP file.

    A variable without an entry in `bindings` takes the JSON member of the same name.

    Raises:
        ConfigError: The update does not exist, or a setting of the section `path` can never apply to a message.
    """

    def __init__(self, path: str, config: InputConfig, broker_config: Config) -> None:
        profile, update_id = load_configured_update(path, config, broker_config)
        entry = profile.updates[update_id]
        self._config = config
        self._binder = UpdateBinder(profile, update_id)
        self.before = None
        if config.before:
            self.before = load_before_update(f"{path}.before", config.before, profile.namespaces, broker_config)
        self._value_reader = ValueReader(path, config, entry.forced_bindings, profile.namespaces)
        self._time_name = config.newest_by.removeprefix("?")
        self._year_check = ReadingYearCheck(config)
        self._required_names = [name for name, variable in entry.forced_bindings.items() if variable.is_required]
        self._timeless_by_name = {
            name: TimelessReadings(f"{path}.bindings.{name}", config.bindings.get(name, name), 'write "$time"')
            for name in sorted(self._value_reader.time_names)
        }
        self.digest = digest_conversion(config, profile, update_id, broker_config.sparql)
        self.needs_parsed_json_body = self._value_reader.needs_parsed_json_body
        self.has_variable_graph = _has_variable_graph(entry.sparql)
        self.iri_templates = [
            f"{template.start}{{{config.bindings.get(name, name)}}}{template.end}"
            for name, template in parse_iri_templates(config.types, profile.namespaces).items()
        ]
        check_readings(path, config, entry.sparql, self._value_reader.time_names, broker_config)

    @property
    def warning(self) -> str:
        """A warning about missing times, or times without a zone, or an empty string."""
        warnings = [timeless.warning for timeless in self._timeless_by_name.values()]
        return "; ".join(filter(None, [*warnings, self._value_reader.warning]))

    def convert(
        self, contexts: Sequence[MessagePathContext], json_error: str, budget: RepetitionBudget, *, may_skip: bool
    ) -> tuple[list[Element], int]:
        """Return an element for each context, and no gaps. Raise `RequestTooLarge` if values exceed the `budget`."""
        elements = list(map(Element, contexts))
        for element in elements:
            try:
                element.values = self._value_reader.read(element.context)
                budget.spend(element.values.values())
            except ValueError as error:
                element.leave_out(ElementOutcome.REFUSED, f"{error}{json_error}")
        if self._config.zone:
            resolve_repeated_hour([element.values for element in elements if element.values is not None])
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
                if self._time_name:
                    element.time = self._parse_time(values[self._time_name])
            except ValueError as error:
                element.leave_out(ElementOutcome.REFUSED, f"{error}{json_error}")
        return elements, 0

    def _fill_update(self, values: Mapping[str, object]) -> Update:
        """Give the update's variables their values. Raise ValueError, which names the variable, if one is invalid."""
        update = self._binder.bind(values)
        return replace(update, must_change=True) if self._config.must_change else update

    def _parse_time(self, value: object) -> datetime:
        try:
            time = parse_reading_time(str(value.get("value") if isinstance(value, dict) else value))
        except ValueError:
            raise ValueError(f"?{self._time_name}: newest_by needs a time in the years 1 to 9999") from None
        self._year_check.check(time)
        return time


def _has_variable_graph(sparql: str) -> bool:
    return any(
        token.kind == "variable" and previous.is_keyword(*_KEYWORDS_BEFORE_GRAPH)
        for previous, token in pairwise(tokens(sparql))
    )
