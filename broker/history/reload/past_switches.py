"""The definitions through which a closed file must go, because the writer has changed them since its last record."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import NamedTuple

from triplewire.broker.errors import Gone
from triplewire.broker.history.definition import HistoryDefinition
from triplewire.broker.history.meaning import is_same_meaning
from triplewire.broker.history.points import Position
from triplewire.broker.history.record.file import HistoryFile
from triplewire.broker.journal.record_kinds import RecordKind

from .catch_up import RecordSource
from .redefinition import Redefinition, RedefinitionReader


class PastSwitch(NamedTuple):
    """A redefinition in the journal, with the position of the record at which it takes effect, and the one before."""

    redefinition: Redefinition
    position: Position
    previous_position: Position


class Stage(NamedTuple):
    """A definition with which a file is to catch up to the record `end`.

    Attributes:
        since: The `Redefinition.since` of the record that has brought this definition.
    """

    definition: HistoryDefinition
    end: Position
    since: Position | None = None


def find_switches(
    name: str, start: Position, last_sequence: int, source: RecordSource, check_canceled: Callable[[], None]
) -> list[PastSwitch]:
    """Read the records after `start`, and return those that redefine a history. There are none if any is gone."""
    if start.sequence >= last_sequence:
        return []
    switches, previous_position = [], start
    reader = RedefinitionReader()
    try:
        with contextlib.closing(source.read_records(start.sequence + 1, last_sequence, start.time_ms)) as records:
            for record in records:
                check_canceled()
                position = Position(record.sequence_number, record.time_ms)
                if (redefinition := reader.read(record.receipt_and_client).get(name)) is not None:
                    switches.append(PastSwitch(redefinition, position, previous_position))
                previous_position = position
    except Gone:
        return []
    return switches


def find_end_of_run(
    start: Position, end: Position, source: RecordSource, check_canceled: Callable[[], None]
) -> Position:
    """Return the last record up to `end` before another program, or a broker without the rules, began to write."""
    if start.sequence >= end.sequence:
        return end
    position = start
    with (
        contextlib.suppress(Gone),
        contextlib.closing(source.read_records(start.sequence + 1, end.sequence, start.time_ms)) as records,
    ):
        for record in records:
            check_canceled()
            if RecordKind.from_origin(record.receipt_and_client) in {RecordKind.LOAD, RecordKind.END_OF_INFERENCE}:
                return position
            position = Position(record.sequence_number, record.time_ms)
    return end


def plan_stages(own: HistoryDefinition, file: HistoryFile, switches: list[PastSwitch]) -> list[Stage]:
    """Return the stages that take a file through those switches that start from the definition it has by then."""
    fingerprint = file.read_last_fingerprint()
    stages: list[Stage] = []
    for redefinition, position, previous_position in switches:
        old, new = own.with_meaning(fingerprint), own.with_meaning(redefinition.new_fingerprint)
        if old is None or new is None:
            break
        if is_same_meaning(fingerprint, redefinition.old_fingerprint):
            if len(old.key_indexes) != len(new.key_indexes) and file.has_keys():
                break
            stages.append(Stage(old, redefinition.since or previous_position))
            stages.append(Stage(new, position, redefinition.since))
            fingerprint = new.fingerprint
        elif is_same_meaning(fingerprint, new.fingerprint) and not (file.fingerprint or stages):
            stages.append(Stage(new, position))  # a kill has interrupted this switch
    return stages
