"""The journal record with which the writer or leader tells the other brokers that a history has a new definition.

The record has the form of an edit (`edits.py`). `peers.py` explains what the other brokers do with it.

::

    history-edit {"history": ..., "kind": "define"}
    {"old": FINGERPRINT, "new": FINGERPRINT, "since": [SEQUENCE, TIME]}
"""

from __future__ import annotations

import json
from typing import NamedTuple

from triplewire.broker.history.points import Position
from triplewire.broker.model import HISTORY_EDIT_PREFIX

_KIND = "define"


class Redefinition(NamedTuple):
    """The change of a history from one `HistoryDefinition.fingerprint` to another.

    Attributes:
        since: None if the writer has recorded with the old definition up to this record. If the history was off
            instead, this is its last record, and the writer applies the new definition to all later ones.
    """

    history: str
    old_fingerprint: str
    new_fingerprint: str
    since: Position | None = None

    def encode(self) -> str:
        """Return the text for a journal record."""
        head = {"history": self.history, "kind": _KIND}
        arguments = {"old": self.old_fingerprint, "new": self.new_fingerprint, "since": self.since}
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
            return cls(str(head["history"]), str(arguments["old"]), str(arguments["new"]), since)
        except (ValueError, KeyError, TypeError, OverflowError, RecursionError):
            return None
