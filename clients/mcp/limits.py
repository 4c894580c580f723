"""The limits of the MCP server and their defaults, which `--set name=value` overrides."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass, fields

from triplewire.broker.errors import ConfigError


@dataclass(frozen=True, slots=True, kw_only=True)
class McpLimits:
    """The limits of the MCP server. All are positive, and names that end in `_s` are seconds."""

    rows: int = 200  # per response, and per change or results read; a caller can ask for fewer
    answer_bytes: int = 100_000  # per response, as JSON
    scanned_bytes: int = 16 * 1024 * 1024  # read from the broker, to count the rows that were cut
    sparql_bytes: int = 100_000  # per query or update
    request_bytes: int = 1024 * 1024  # per HTTP request
    subscriptions: int = 20  # per caller
    subscription_rows: int = 10_000  # in the current results of a subscription, which this server stores
    history_changes: int = 100  # stored per subscription until they are read
    history_rows: int = 2_000  # in all of those changes together
    notify_s: float = 0.1  # the minimum interval between two updates of one resource
    wait_s: float = 20.0  # the longest time that `read_subscription` waits for a change
    time_s: float = 30.0  # per tool call, not counting that wait
    abandoned_s: float = 300.0  # a subscription that is unused for this long yields to a new one
    idle_s: float = 3600.0  # over HTTP: a subscription that is unused for this long ends
    callers: int = 100  # over HTTP: distinct tokens at a time
    sessions: int = 100  # over HTTP: sessions of revisions before 2026-07-28, and update streams
    connections: int = 300  # over HTTP: concurrent requests
    items: int = 100  # stream events per response
    tools: int = 128  # including those generated from a profile

    @classmethod
    def from_overrides(cls, overrides: Iterable[str]) -> McpLimits:
        """Return the default limits with `name=value` overrides applied.

        Raises:
            ConfigError: A name is unknown, or a value is not a positive number of the limit's type.
        """
        types: dict[str, type[int | float]] = {
            field.name: float if field.name.endswith("_s") else int for field in fields(cls)
        }
        values: dict[str, int | float] = {}
        for override in overrides:
            name, _, value = override.partition("=")
            if name not in types:
                raise ConfigError(f"{name} is not a limit; choose from {', '.join(types)}")
            values[name] = _parse_positive_number(name, value, types[name])
        return cls(**values)  # type: ignore[arg-type]  # each value has its field's type


def _parse_positive_number(name: str, text: str, number_type: type[int | float]) -> int | float:
    try:
        value = number_type(text)
    except ValueError:
        value = 0
    if not (value > 0 and math.isfinite(value)):
        expected = "seconds" if number_type is float else "an integer"
        raise ConfigError(f"{name}: expected {expected} above zero, not {text!r}")
    return value
