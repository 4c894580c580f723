"""Validating reader for the tables of a TOML or YAML mapping.

Keys that the parser never requests are reported as unknown.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from triplewire.clients.historic.errors import MappingProblemCollector, format_did_you_mean

T = TypeVar("T")


class ConfigTable:
    """A validating reader for one table of a TOML or YAML mapping file, found at `key_path`.

    Invalid values are recorded in `problems` and not raised.
    """

    def __init__(self, values: dict[str, Any], key_path: str, problems: MappingProblemCollector) -> None:
        self.key_path = key_path
        self._values = values
        self._problems = problems
        self._known_keys: list[str] = []

    def __contains__(self, name: str) -> bool:
        """Return whether the key has a value, and exempt the key from `reject_unknown_keys`."""
        return self.get(name) is not None

    def full_key_path(self, name: str) -> str:
        """Return the full path of a key, or the table's own path if `name` is empty."""
        return ".".join(part for part in (self.key_path, name) if part)

    def add_validation_problem(self, name: str, problem: object) -> None:
        """Record a problem with the value of a key."""
        self._problems.add(self.full_key_path(name), problem)

    def reject_unknown_keys(self) -> None:
        """Record a problem for each key of the table that the parser has not asked for, such as a misspelled one."""
        for name in self._values:
            if name not in self._known_keys:
                self.add_validation_problem(
                    name,
                    (
                        f"is not a valid key{format_did_you_mean(name, self._known_keys)}; "
                        f"the valid keys are {', '.join(sorted(self._known_keys))}"
                    ),
                )

    def get(self, name: str) -> Any:
        """Return the unvalidated value of a key, or None, and exempt the key from `reject_unknown_keys`."""
        if name not in self._known_keys:
            self._known_keys.append(name)
        return self._values.get(name)

    def get_required(self, name: str) -> Any:
        """Return the raw value of a key. If it is missing, record a problem and return None."""
        raw_value = self.get(name)
        if raw_value is None:
            self.add_validation_problem(name, "is missing")
        return raw_value

    def get_string(self, name: str, default: str = "") -> str:
        """Return the value of a key that must be a string."""
        raw_value = self.get(name)
        if isinstance(raw_value, str | None):
            return default if raw_value is None else raw_value
        self.add_validation_problem(name, f"must be a string, not {raw_value!r}")
        return default

    def get_choice(self, name: str, choices: tuple[str, ...], default: str) -> str:
        """Return the value of a key that must be one of `choices`."""
        raw_value = self.get_string(name, default)
        if raw_value in choices:
            return raw_value
        self.add_validation_problem(
            name,
            f"must be one of {', '.join(choices)}, not {raw_value!r}{format_did_you_mean(raw_value, choices)}",
        )
        return default

    def get_boolean(self, name: str, *, default: bool) -> bool:
        """Return the value of a key that must be true or false."""
        raw_value = self.get(name)
        if isinstance(raw_value, bool | None):
            return default if raw_value is None else raw_value
        self.add_validation_problem(name, f"must be true or false, not {raw_value!r}")
        return default

    def get_strings(self, name: str) -> tuple[str, ...]:
        """Return the value of a key that must be a string or a list of strings."""
        raw_value = self.get(name)
        if all(isinstance(text, str) for text in as_list(raw_value)):
            return tuple(as_list(raw_value))
        self.add_validation_problem(name, f"must be a string or a list of strings, not {raw_value!r}")
        return ()

    def get_scalars_as_strings(self, name: str, default: tuple[str, ...] = ()) -> tuple[str, ...]:
        """Return the value of a key that must be a string, a number or a list of them, converted to strings."""
        raw_value = self.get(name)
        if all(isinstance(scalar, str | int | float) and not isinstance(scalar, bool) for scalar in as_list(raw_value)):
            return default if raw_value is None else tuple(map(str, as_list(raw_value)))
        self.add_validation_problem(name, f"must be strings or numbers, not {raw_value!r}")
        return default

    def get_table(self, name: str) -> ConfigTable:
        """Return a nested table, which is empty if the key is missing."""
        raw_value = self.get(name)
        if not isinstance(raw_value, dict | None):
            self.add_validation_problem(name, f"must be a table, not {raw_value!r}")
        return ConfigTable(
            raw_value if isinstance(raw_value, dict) else {},
            self.full_key_path(name),
            self._problems,
        )

    def get_tables(self, name: str) -> list[ConfigTable]:
        """Return the tables of an array of tables, `[[name]]`."""
        raw_value = self.get(name)
        if not isinstance(raw_value, list | None) or not all(isinstance(entry, dict) for entry in as_list(raw_value)):
            self.add_validation_problem(name, f"must be an array of tables: write [[{name}]]")
            return []
        return [
            ConfigTable(entry, f"{self.full_key_path(name)}[{number}]", self._problems)
            for number, entry in enumerate(as_list(raw_value), start=1)
        ]

    def list_keys_and_mark_valid(self) -> list[str]:
        """Return all keys and exempt them from `reject_unknown_keys`, for a table whose keys the user chooses."""
        self._known_keys += [name for name in self._values if name not in self._known_keys]
        return list(self._values)

    def parse_or_record_problem(self, name: str, parse: Callable[[], T], fallback: T) -> T:
        """Call `parse`. If it raises a `MappingProblem`, record the problem at the key and return `fallback`."""
        with self._problems.catch_problem_at(self.full_key_path(name)):
            return parse()
        return fallback


def as_list(value: Any) -> list[Any]:
    """Return a list unchanged, wrap a single value in a list, and convert None to an empty list."""
    return value if isinstance(value, list) else [] if value is None else [value]
