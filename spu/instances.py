"""The identity of a query among those that share one SPU."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TypeAlias

from triplewire.broker.model import Term

from .watch_list import WatchList

ParameterValue: TypeAlias = Term | WatchList


@dataclass(slots=True)
class QueryTemplateInstance:
    """One of several queries that have the same plan: its parameters, and the names of its columns.

    Instances are dictionary keys on the hot path, so the hash is cached.
    """

    _hash: int = field(init=False, repr=False)  # first, so that equality compares it first
    parameter_values: tuple[ParameterValue, ...]
    column_names: tuple[str, ...]

    def __post_init__(self) -> None:
        self._hash = hash((self.parameter_values, self.column_names))

    def __hash__(self) -> int:
        return self._hash


# The instance of an SPU that serves a single query and needs no parameters.
UNPARAMETERIZED_QUERY_INSTANCE = QueryTemplateInstance((), ())
