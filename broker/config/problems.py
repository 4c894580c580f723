"""Collecting the problems of the settings, so that one run reports them all."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from triplewire.broker.errors import ConfigError, InvalidSettings


class ProblemCollector:
    """The errors of several independent checks."""

    def __init__(self) -> None:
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

    def raise_if_any(self) -> None:
        """Raise the only recorded error, or `InvalidSettings` if there are several."""
        errors = list(self._errors.values())
        if errors:
            raise errors[0] if len(errors) == 1 else InvalidSettings(errors)


def list_problems(error: ConfigError) -> list[ConfigError]:
    """Return the errors that `error` combines, or else the error itself."""
    return error.errors if isinstance(error, InvalidSettings) else [error]
