"""Finds the values of an input's short form in a message. `ValueRule` decides what each means."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.values.reading_values import ReadingValue, ValueRule

from .paths import MessagePathContext
from .short_form_paths import SettingPath

_ANY_VALUE = ValueRule()


class Finding(NamedTuple):
    """The result of looking for a quantity: its `value`, an `error`, or neither if the message lacks the quantity.

    A *gap* is a marker such as `n/a` in place of the value.
    """

    name: str
    unit: str = ""
    value: ReadingValue | None = None
    error: ValueError | None = None
    is_gap: bool = False

    @property
    def is_present(self) -> bool:
        """Whether the message has something for the quantity, even if that is invalid."""
        return self.value is not None or self.error is not None


class ListedQuantities:
    """The quantities in the setting `values`, each of which has paths of its own.

    Attributes:
        paths: All paths that are read.
        description: The place of the values, for a message that has none.
    """

    def __init__(self, section: str, config: InputConfig) -> None:
        self._rules = {name: quantity.build_rule() for name, quantity in config.values.items()}
        self._paths_by_name = {
            name: [SettingPath(f"{section}.values.{name}", text, config) for text in quantity.path or [name]]
            for name, quantity in config.values.items()
        }
        self.paths = [path for paths in self._paths_by_name.values() for path in paths]
        self.description = f"at {', '.join(path.text for path in self.paths)}"

    def find(self, context: MessagePathContext) -> list[Finding]:
        """Return a finding for each quantity."""
        return [_find_value(name, rule, self._paths_by_name[name], context) for name, rule in self._rules.items()]


class NamedQuantities:
    """The quantities whose names a message has at `property`. The attributes are those of `ListedQuantities`."""

    def __init__(self, section: str, config: InputConfig) -> None:
        self._rules = {name: quantity.build_rule() for name, quantity in config.values.items()}
        self._name_path = SettingPath(f"{section}.property", config.property_, config)
        self._value_path = SettingPath(f"{section}.value", config.value or "value", config)
        self.paths = [self._name_path, self._value_path]
        self.description = f"at {self._value_path.text}"
        if config.values:
            self.description += f" whose {config.property_} is one of {', '.join(config.values)}"

    def find(self, context: MessagePathContext) -> list[Finding]:
        """Return the finding for the quantity that the message names, or none if `values` does not select it."""
        try:
            name = self._name_path.read_id(context, "name")
        except ValueError as error:
            has_value = _find_value("", _ANY_VALUE, [self._value_path], context).is_present
            return [Finding("", error=error)] if has_value else []
        if self._rules and name not in self._rules:
            return []
        return [_find_value(name, self._rules.get(name, _ANY_VALUE), [self._value_path], context)]


def _find_value(name: str, rule: ValueRule, paths: Sequence[SettingPath], context: MessagePathContext) -> Finding:
    is_gap = False
    for path in paths:
        try:
            raw_value = path.extract_value(context)
            if (value := rule.read(raw_value)) is not None:
                return Finding(name, rule.unit, value)
            is_gap |= raw_value is not None
        except ValueError as error:
            return Finding(name, error=ValueError(f"{path.text}: {error}"))
    return Finding(name, is_gap=is_gap)
