"""Edits of a history, and the text with which a journal record carries one.

The text is the record's origin, and the record has no quads.

::

    history-edit {"history": ..., "id": ..., "kind": ...}
    ARGUMENTS AS JSON
"""

from __future__ import annotations

import json
from bisect import bisect_left
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum
from itertools import accumulate
from operator import sub
from typing import Any, TypeAlias

from triplewire.broker.errors import BrokerError, Conflict, Forbidden
from triplewire.broker.history.points import Value
from triplewire.broker.history.storage.packed_points import Point
from triplewire.broker.model import HISTORY_EDIT_PREFIX
from triplewire.broker.rights import GraphSet

UNDO_DAYS = 7

# The counts for the client, or the reason why this broker's history has not applied the edit.
EditOutcome: TypeAlias = dict[str, int] | BrokerError

# A chunk of a backfill is one record. The core thread compresses it, and a Kafka topic accepts about 1 MB.
_MAX_CHUNK_BYTES = 300_000
_BYTES_PER_POINT = 40


class EditKind(StrEnum):
    """The kinds of edits. Their values are part of the journal's format."""

    DELETE = "delete"
    RENAME = "rename"
    BACKFILL = "backfill"
    UNDO = "undo"


@dataclass(frozen=True, slots=True, kw_only=True)
class Edit:
    """A change of a history's points that does not come from the dataset.

    Attributes:
        history: The name of the history.
        id: A random text. A history recognizes a repeated record by this ID, and a client passes it to undo the edit.
        chunk: The number of this record among those of a backfill.
        graphs: The graphs that the client may both read and write, or None for all.
        key_column_count: The number of terms in a key of the history for which the edit was made.
        has_time: Whether that history has `time`.
        arguments: The JSON text that `editing` interprets. Only the history's thread parses it.
    """

    history: str
    id: str
    chunk: int = 0
    kind: EditKind
    graphs: GraphSet
    key_column_count: int
    has_time: bool
    arguments: str

    def encode(self) -> str:
        """Return the text for a journal record."""
        head = {
            "history": self.history,
            "id": self.id,
            "part": self.chunk,
            "kind": self.kind,
            "graphs": None if self.graphs is None else sorted(self.graphs),
            "key_columns": self.key_column_count,
            "time": self.has_time,
        }
        return f"{HISTORY_EDIT_PREFIX}{json.dumps(head)}\n{self.arguments}"

    @classmethod
    def decode(cls, text: str) -> Edit | None:
        """Return the edit in a record's origin, or None if there is none of a kind that this version knows."""
        if not text.startswith(HISTORY_EDIT_PREFIX):
            return None
        line, _, arguments = text.partition("\n")
        try:
            head = json.loads(line.removeprefix(HISTORY_EDIT_PREFIX))
            return cls(
                history=str(head["history"]),
                id=str(head["id"]),
                chunk=int(head["part"]),
                kind=EditKind(head["kind"]),
                graphs=None if head["graphs"] is None else frozenset(head["graphs"]),
                key_column_count=head["key_columns"],
                has_time=head["time"],
                arguments=arguments,
            )
        except (ValueError, KeyError, TypeError, OverflowError, RecursionError):
            return None

    def check_fits(self, graphs: GraphSet, key_column_count: int, *, has_time: bool) -> None:
        """Check the edit against one broker's history, whose settings may differ from another broker's.

        Raises:
            Forbidden: The client may not change points from these graphs.
            Conflict: The edit was made for another kind of history.
        """
        if self.graphs is not None and (graphs is None or not graphs <= self.graphs):
            raise Forbidden(f"changing the history {self.history} needs the right to write all its graphs")
        if (self.key_column_count, self.has_time) != (key_column_count, has_time):
            raise Conflict(f"the brokers have different settings for the key or time of the history {self.history}")


def encode_arguments(arguments: Any) -> str:
    """Encode the arguments of an edit as compact JSON."""
    return json.dumps(arguments, separators=(",", ":"), allow_nan=False)


def encode_backfill_chunks(values_by_key: Mapping[str, Mapping[int, Value]]) -> Iterator[str]:
    """Split a backfill into chunks that each fit into a record, and yield the arguments of each chunk as JSON.

    A chunk is a list of `[key, steps, types, numbers, texts]`. The last four are columns with an item for each point.
    The first step is a time, and each further step is the difference from the previous time.
    """
    chunk: list[Any] = []
    size = 0
    for key, values in values_by_key.items():
        times = sorted(values)
        sorted_values = list(map(values.__getitem__, times))
        offsets = [0, *accumulate([_BYTES_PER_POINT + len(text or "") for _, _, text in sorted_values])]
        start = 0
        size += len(key)
        while start < len(times):
            end = bisect_left(offsets, offsets[start] + _MAX_CHUNK_BYTES - size, start + 1, len(times))
            steps = list(map(sub, times[start:end], [0, *times[start:end]]))
            chunk.append([key, steps, *zip(*sorted_values[start:end], strict=True)])
            size += offsets[end] - offsets[start]
            start = end
            if size >= _MAX_CHUNK_BYTES:
                yield encode_arguments(chunk)
                chunk, size = [], 0
    if chunk:
        yield encode_arguments(chunk)


def decode_backfill_chunk(chunk: list[Any]) -> Iterator[tuple[str, list[Point]]]:
    """Yield each key in the parsed arguments of a backfill, with its points in the order of their times."""
    for key, steps, *columns in chunk:
        yield key, list(zip(accumulate(steps), *columns, strict=True))
