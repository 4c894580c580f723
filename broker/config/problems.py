"""Collecting the problems of the settings, so that one run reports them all."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator
from typing import Any

from triplewire.broker.errors import ConfigError, InvalidSetting, InvalidSettings, RequestError, SparqlSyntaxError


class ProblemCollector:
    """The errors of several independent checks.

    Attributes:
        warnings: What looks wrong, but is no reason to refuse the settings.
    """

    def __init__(self) -> None:
        self.warnings: list[str] = []
        self._errors: dict[str, ConfigError] = {}  # by message, because two checks can find the same problem

    def add(self, error: ConfigError) -> None:
        """Record an error, or each one that it combines."""
        for each in list_problems(error):
            self._errors.setdefault(str(each), each)

    @contextlib.contextmanager
    def collect(self) -> Iterator[None]:
        """Record a `ConfigError` of the block, and continue after the block."""
        try:
            yield
        except ConfigError as error:
            self.add(error)

    def combine(self) -> ConfigError:
        """Return the only recorded error, or `InvalidSettings` if there are several."""
        errors = list(self._errors.values())
        return errors[0] if len(errors) == 1 else InvalidSettings(errors)

    def raise_if_any(self) -> None:
        """Raise the combination of the recorded errors, if there are any."""
        if self._errors:
            raise self.combine()


@contextlib.contextmanager
def translate_setting_errors(setting: str) -> Iterator[None]:
    """Translate a `RequestError` of the block into an `InvalidSetting` that names `setting`."""
    try:
        yield
    except SparqlSyntaxError as error:
        raise InvalidSetting(setting, error.reason or error.description, error.line or 1) from error
    except RequestError as error:
        raise InvalidSetting(setting, error.description) from error


def list_problems(error: ConfigError) -> list[ConfigError]:
    """Return the errors that `error` combines, or else the error itself."""
    return error.errors if isinstance(error, InvalidSettings) else [error]


def remove_invalid_sections(table: dict[str, Any], error: ConfigError, kinds: Iterable[str]) -> bool:
    """Remove the named sections of some `kinds` that `error` blames, and return whether there were any."""
    sections = [(kind, name) for kind in kinds if isinstance(table.get(kind), dict) for name in table[kind]]
    messages = [str(problem) for problem in list_problems(error)]
    invalid = [
        (kind, name)
        for kind, name in sections
        if any(message.startswith(tuple(f"{kind}.{name}{end}" for end in ".: ")) for message in messages)
    ]
    for kind, name in invalid:
        section = table[kind].pop(name)
        if kind == "history" or (kind == "inputs" and isinstance(section, dict) and section.get("history")):
            _remove_late_settings(table.get("alarms"))
    return bool(invalid)


def _remove_late_settings(alarms: object) -> None:
    """Remove `late` from all rules, which would otherwise be blamed for the lack of a history that was removed."""
    for rule in alarms.values() if isinstance(alarms, dict) else ():
        if isinstance(rule, dict):
            rule.pop("late", None)
