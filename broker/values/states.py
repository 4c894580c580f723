"""The settings `on` and `off`, which translate the states of a device to booleans in an input and in a mapping."""

from __future__ import annotations

import re
from collections.abc import Iterable
from decimal import Decimal
from functools import lru_cache

from .missing import build_missing_value_pattern


class States:
    """Two lists of states, which match in any letter case, and as numbers by their value.

    `true` and `false` keep their meaning unless they are listed. The patterns are also valid in Java, for Spark.

    Raises:
        ValueError: A list is empty, or a state is in both.
    """

    def __init__(self, on: tuple[str, ...], off: tuple[str, ...]) -> None:
        if not on or not off:
            raise ValueError('`on` and `off` need each other, as in on = ["heat"], off = ["idle"]')
        self._listed_regex = re.compile(_build_pattern((*on, *off)))
        self.on_pattern = _build_pattern(on if self.lists("true") else (*on, "true"))
        self.off_pattern = _build_pattern(off if self.lists("false") else (*off, "false"))
        self._on_regex = re.compile(self.on_pattern)
        self._off_regex = re.compile(self.off_pattern)
        for state in off:
            if self._on_regex.match(state):
                raise ValueError(f"{state!r:.80} is in both `on` and `off`")

    def lists(self, text: str) -> bool:
        """Return whether a text is in one of the lists. It is then a state even if it usually means no value."""
        return self._listed_regex.match(text) is not None

    def translate(self, value: str | bool | float | Decimal) -> bool | None:
        """Return the boolean for a state, or None if neither list has the state."""
        text = f"{value:f}" if isinstance(value, Decimal) else str(value)
        if self._on_regex.match(text):
            return True
        return False if self._off_regex.match(text) else None


def format_states_setting(value: object) -> object:
    """Return one state or a list of states from TOML as a list of texts, and any other value unchanged."""
    states = value if isinstance(value, list | tuple) else [value]
    if not all(isinstance(state, str | int | float) for state in states):
        return value
    return [str(state).lower() if isinstance(state, bool) else str(state) for state in states]


@lru_cache(maxsize=1024)
def parse_states(on: tuple[str, ...], off: tuple[str, ...]) -> States | None:
    """Parse the two lists, or return None if both are empty. Raise `ValueError` if they are invalid."""
    return States(on, off) if on or off else None


def _build_pattern(states: Iterable[str]) -> str:
    return f"(?u){build_missing_value_pattern(states)}"  # without the flag, Java ignores only the case of ASCII
