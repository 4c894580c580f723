"""Validating reader for the tables of a TOML or YAML mapping. Keys that the parser never requests are reported as unknown."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from triplewire.clients.historic.errors import Problems, near

T = TypeVar("T")


class Table:
    """One table of a mapping document, at the key path `path`. Invalid values are recorded in `problems` and not raised."""

    def __init__(self, values: dict[str, Any], path: str, problems: Problems) -> None:
        self.path = path
        self._values = values
        self._problems = problems
        self._known: list[str] = []

    def __contains__(self, name: str) -> bool:
        """Return whether the key has a value, and mark the key as valid."""
        return self.value(name) is not None

    def at(self, name: str) -> str:
        """Return the full path of a key, or the table's own path if `name` is empty."""
        return ".".join(part for part in (self.path, name) if part)

    def problem(self, name: str, problem: object) -> None:
        """Record a problem with the value of a key."""
        self._problems.add(self.at(name), problem)

    def end(self) -> None:
        """Record a problem for each key that was never requested."""
        for name in self._values:
            if name not in self._known:
                self.problem(
                    name,
                    f"is not a valid key{near(name, self._known)}; there are {', '.join(sorted(self._known))}",
                )

    def value(self, name: str) -> Any:
        """Return the raw value of a key, or None, and mark the key as valid."""
        if name not in self._known:
            self._known.append(name)
        return self._values.get(name)

    def required(self, name: str) -> Any:
        """Return the raw value of a key. If it is missing, record a problem and return None."""
        raw_value = self.value(name)
        if raw_value is None:
            self.problem(name, "is missing")
        return raw_value

    def text(self, name: str, default: str = "") -> str:
        """Return the value of a key that must be a string."""
        raw_value = self.value(name)
        if isinstance(raw_value, str | None):
            return default if raw_value is None else raw_value
        self.problem(name, f"must be a text, and is {raw_value!r}")
        return default

    def choice(self, name: str, choices: tuple[str, ...], default: str) -> str:
        """Return the value of a key that must be one of `choices`."""
        raw_value = self.text(name, default)
        if raw_value in choices:
            return raw_value
        self.problem(
            name, f"must be one of {', '.join(choices)}, and is {raw_value!r}{near(raw_value, choices)}"
        )
        return default

    def flag(self, name: str, *, default: bool) -> bool:
        """Return the value of a key that must be true or false."""
        raw_value = self.value(name)
        if isinstance(raw_value, bool | None):
            return default if raw_value is None else raw_value
        self.problem(name, f"must be true or false, and is {raw_value!r}")
        return default

    def texts(self, name: str, default: tuple[str, ...] = ()) -> tuple[str, ...]:
        """Return the value of a key that must be a string or a list of strings."""
        raw_value = self.value(name)
        if all(isinstance(text, str) for text in listed(raw_value)):
            return default if raw_value is None else tuple(listed(raw_value))
        self.problem(name, f"must be a text or a list of texts, and is {raw_value!r}")
        return default

    def marks(self, name: str, default: tuple[str, ...] = ()) -> tuple[str, ...]:
        """Return the value of a key that must be a string, a number or a list of them, converted to strings."""
        raw_value = self.value(name)
        if all(
            isinstance(scalar, str | int | float) and not isinstance(scalar, bool)
            for scalar in listed(raw_value)
        ):
            return default if raw_value is None else tuple(map(str, listed(raw_value)))
        self.problem(name, f"must be texts or numbers, and is {raw_value!r}")
        return default

    def table(self, name: str) -> Table:
        """Return a nested table, which is empty if the key is missing."""
        raw_value = self.value(name)
        if not isinstance(raw_value, dict | None):
            self.problem(name, f"must be a table, and is {raw_value!r}")
        return Table(raw_value if isinstance(raw_value, dict) else {}, self.at(name), self._problems)

    def tables(self, name: str) -> list[Table]:
        """Return the tables of an array of tables, `[[name]]`."""
        raw_value = self.value(name)
        if not isinstance(raw_value, list | None) or not all(
            isinstance(entry, dict) for entry in listed(raw_value)
        ):
            self.problem(name, f"must be tables, [[{name}]]")
            return []
        return [
            Table(entry, f"{self.at(name)}[{number}]", self._problems)
            for number, entry in enumerate(listed(raw_value), start=1)
        ]

    def names(self) -> list[str]:
        """Return all keys and mark them as valid, for a table whose keys the user chooses."""
        self._known += [name for name in self._values if name not in self._known]
        return list(self._values)

    def read(self, name: str, parse: Callable[[], T], fallback: T) -> T:
        """Call `parse`. If it raises a `MappingProblem`, record the problem at the key and return `fallback`."""
        with self._problems.within(self.at(name)):
            return parse()
        return fallback


def listed(value: Any) -> list[Any]:
    """Return a list unchanged, wrap a single value in a list, and convert None to an empty list."""
    return value if isinstance(value, list) else [] if value is None else [value]
