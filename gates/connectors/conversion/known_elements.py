"""The updates of the elements that a feed of present state has had, most of which its next document repeats."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from triplewire.broker.model import Update

from .elements import Element
from .repetition import RepetitionBudget, count_long_chars
from .values import ValueReader


class _Conversion(NamedTuple):
    values: dict[str, object]
    update: Update
    long_chars: int


class KnownElements:
    """A cache of conversions, by the spelling of an element's values. It has at most three documents' elements."""

    def __init__(self) -> None:
        self._conversions: dict[str, _Conversion] = {}

    def restore(self, elements: Sequence[Element], reader: ValueReader, budget: RepetitionBudget) -> dict[Element, str]:
        """Give the known elements of a document their values and updates. Return the others, each with its key.

        Raises:
            RequestTooLarge: The values exceed the `budget`.
        """
        new_elements = {}
        used = {}
        long_chars = 0
        for element in elements:
            try:
                key = reader.describe(element.context)
            except (ValueError, RecursionError):
                key = ""
            if (conversion := self._conversions.get(key)) is None:
                new_elements[element] = key
            else:
                used[key] = conversion
                element.values = conversion.values
                element.update = conversion.update
                long_chars += conversion.long_chars
        if len(self._conversions) > 2 * len(elements):
            self._conversions = used
        budget.spend_chars(long_chars)
        return new_elements

    def remember(self, keys_by_element: Mapping[Element, str]) -> None:
        """Keep the conversions of the elements that `restore` has returned, unless they are left out."""
        for element, key in keys_by_element.items():
            values = element.values
            if key and values is not None and element.update is not None and element.outcome is None:
                self._conversions[key] = _Conversion(values, element.update, count_long_chars(values.values()))
