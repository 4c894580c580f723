"""Finds the values of an input's short form in a message, and decides which are missing or invalid."""

from __future__ import annotations

import math
from collections.abc import Sequence
from decimal import Decimal
from typing import NamedTuple

from triplewire.broker.config.connectors import InputConfig, QuantityConfig

from .documents import parse_decimal
from .paths import MessagePathContext
from .short_form_paths import SettingPath
from .values import NUMBER_PATTERN

_MISSING_TEXTS = frozenset({"", "-", "nan", "n/a", "null", "unknown", "unavailable"})
_PADDING = "\ufeff\0"  # a byte order mark, and the end of a string in C
_BOOLEANS_BY_TEXT = {"true": True, "false": False}
_ANY_QUANTITY = QuantityConfig()


class Finding(NamedTuple):
    """The result of looking for a quantity: its `value`, an `error`, or neither if the message lacks the quantity."""

    name: str
    unit: str = ""
    value: Decimal | bool | str | None = None
    error: ValueError | None = None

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
        self._quantities = config.values
        self._paths_by_name = {
            name: [SettingPath(f"{section}.values.{name}", text, config) for text in quantity.path or [name]]
            for name, quantity in config.values.items()
        }
        self.paths = [path for paths in self._paths_by_name.values() for path in paths]
        self.description = f"at {', '.join(path.text for path in self.paths)}"

    def find(self, context: MessagePathContext) -> list[Finding]:
        """Return a finding for each quantity."""
        return [
            _find_value(name, quantity, self._paths_by_name[name], context)
            for name, quantity in self._quantities.items()
        ]


class NamedQuantities:
    """The quantities whose names a message has at `property`. The attributes are those of `ListedQuantities`."""

    def __init__(self, section: str, config: InputConfig) -> None:
        self._quantities = config.values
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
            has_value = _find_value("", _ANY_QUANTITY, [self._value_path], context).is_present
            return [Finding("", error=error)] if has_value else []
        if self._quantities and name not in self._quantities:
            return []
        return [_find_value(name, self._quantities.get(name, _ANY_QUANTITY), [self._value_path], context)]


def _find_value(
    name: str, quantity: QuantityConfig, paths: Sequence[SettingPath], context: MessagePathContext
) -> Finding:
    for path in paths:
        try:
            value = _parse_value(path.extract_value(context), quantity.unit)
            if value is not None:
                _check_value(value, quantity)
                return Finding(name, quantity.unit, value)
        except ValueError as error:
            return Finding(name, error=ValueError(f"{path.text}: {error}"))
    return Finding(name)


def _parse_value(value: object, unit: str) -> Decimal | bool | str | None:
    """Return the meaning of a JSON value, which is None if it is missing. Raise `ValueError` if it has none."""
    match value:
        case None | Decimal() | bool():
            return value
        case int():
            return Decimal(value)
        case str():
            return _parse_text(value.strip(_PADDING).strip(), unit)
        case float() if math.isnan(value):
            return None
        case float():  # finite numbers are parsed as decimals
            raise ValueError("the number is infinite")
    raise ValueError("an object or an array is not a value; give the path of one of its members")


def _parse_text(text: str, unit: str) -> Decimal | bool | str | None:
    # A unit such as "1" can look like the end of the number.
    bare_text = text if NUMBER_PATTERN.fullmatch(text) else text.removesuffix(unit).rstrip()
    if NUMBER_PATTERN.fullmatch(bare_text):
        return parse_decimal(bare_text)
    if text.lower() in _MISSING_TEXTS or (bare_text and bare_text.lower() in _MISSING_TEXTS):
        return None
    text.encode()  # raises a ValueError for a lone surrogate
    return _BOOLEANS_BY_TEXT.get(text.lower(), text)


def _check_value(value: Decimal | bool | str, quantity: QuantityConfig) -> None:
    if not isinstance(value, Decimal):
        if quantity.unit or quantity.range:
            in_unit = f" in {quantity.unit}" if quantity.unit else ""
            raise ValueError(f"{value!r:.50} is not a number{in_unit}")
        return
    number = float(value)  # the bounds are floats, and the decimal 0.1 is less than the float
    if math.isinf(number):
        raise ValueError(f"{value:.3e} is too large")
    if quantity.range:
        lowest, highest = quantity.range
        if not lowest <= number <= highest:
            raise ValueError(f"{value!s:.50} is outside the range from {lowest:.15g} to {highest:.15g}")
