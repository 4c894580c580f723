"""The journal record with which the writer or leader tells the other brokers that a history has a new definition.

The record has the form of an edit (`edits.py`). `peers.py` explains what the other brokers do with it.

::

    history-edit {"history": ..., "kind": "define"}
    {"old": FINGERPRINT, "new": FINGERPRINT, "since": [SEQUENCE, TIME], "awaits_inference": false}
"""

from __future__ import annotations

import json
from typing import NamedTuple

from triplewire.broker.history.points import Position
from triplewire.broker.journal.record_kinds import RecordKind
from triplewire.broker.model import HISTORY_EDIT_PREFIX

_KIND = "define"


class Redefinition(NamedTuple):
    """The change of a history from one `HistoryDefinition.fingerprint` to another.

    Attributes:
        since: None if the writer has recorded with the old definition up to this record. If the history was off
            instead, this is its last record, and the writer applies the new definition to all later ones.
        awaits_inference: Whether the rules change too. The history then changes at the record of their recomputation,
            which follows the redefinitions directly. If another record does, the writer has failed to write it, and
            the redefinition is void.
    """

    history: str
    old_fingerprint: str
    new_fingerprint: str
    since: Position | None = None
    awaits_inference: bool = False

    def encode(self) -> str:
        """Return the text for a journal record."""
        head = {"history": self.history, "kind": _KIND}
        arguments: dict[str, object] = {"old": self.old_fingerprint, "new": self.new_fingerprint, "since": self.since}
        arguments["awaits_inference"] = self.awaits_inference
        return f"{HISTORY_EDIT_PREFIX}{json.dumps(head)}\n{json.dumps(arguments)}"

    @classmethod
    def decode(cls, text: str) -> Redefinition | None:
        """Return the redefinition in a record's origin, or None if there is none."""
        if not text.startswith(HISTORY_EDIT_PREFIX):
            return None
        line, _, body = text.partition("\n")
        try:
            head = json.loads(line.removeprefix(HISTORY_EDIT_PREFIX))
            if head["kind"] != _KIND:
                return None
            arguments = json.loads(body)
            since = None if arguments["since"] is None else Position(*map(int, arguments["since"]))
            awaits_inference = bool(arguments.get("awaits_inference"))
            return cls(str(head["history"]), str(arguments["old"]), str(arguments["new"]), since, awaits_inference)
        except (ValueError, KeyError, TypeError, OverflowError, RecursionError):
            return None


class RedefinitionReader:
    """The reader of consecutive records that says at which of them each redefinition takes effect."""

    def __init__(self) -> None:
        self._waiting: dict[str, Redefinition] = {}

    def read(self, origin: str) -> dict[str, Redefinition]:
        """Take the origin of the next record, and return the redefinitions that take effect with it, by history."""
        if (redefinition := Redefinition.decode(origin)) is not None:
            if not redefinition.awaits_inference:
                return {redefinition.history: redefinition}
            self._waiting[redefinition.history] = redefinition
            return {}
        waiting, self._waiting = self._waiting, {}
        return waiting if waiting and RecordKind.from_origin(origin).is_recomputation else {}
