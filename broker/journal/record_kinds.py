"""The kinds of records, which tell a reader of the journal where the inferred triples are out of date.

A record usually has an update together with its consequences. Two writers do not know the rules: an offline load, and a
broker that runs without its settings. The next broker with the rules corrects the inferred triples in one record, and
the states before that record must not be taken for what the rules imply. So histories
(`broker/history/record/outdated_spans.py`) and followers (`broker/replication/held_records.py`) combine those records
with the correction.

A record's author has its kind. So any version can read these records, and takes them for ordinary updates.
"""

from __future__ import annotations

import enum

from triplewire.broker.model import HISTORY_EDIT_PREFIX

from .authors import LOAD_ORIGIN, encode_author


class RecordKind(enum.Enum):
    """The cause of a record. The value is its author, and no client can register a name with a no-break space."""

    UPDATE = ""
    HISTORY_EDIT = HISTORY_EDIT_PREFIX
    LOAD = LOAD_ORIGIN  # into a stopped broker
    INFERENCE = "inference\N{NO-BREAK SPACE}"  # a start, a reload or a takeover has recomputed the inferred triples
    FIRST_INFERENCE = "first\N{NO-BREAK SPACE}inference"  # likewise, and the dataset had none before
    # A start with neither rules nor histories has removed the inferred triples, so no history has seen what follows.
    END_OF_INFERENCE = "end\N{NO-BREAK SPACE}of\N{NO-BREAK SPACE}inference"

    @classmethod
    def from_origin(cls, origin: str) -> RecordKind:
        """Return the kind of the record that has an origin, including its receipt."""
        if origin.startswith(HISTORY_EDIT_PREFIX):
            return cls.HISTORY_EDIT
        return _KINDS_BY_ORIGIN.get(origin, cls.UPDATE)

    @property
    def is_recomputation(self) -> bool:
        """Whether such a record makes the inferred triples agree with the settings of its writer."""
        return self in {RecordKind.INFERENCE, RecordKind.FIRST_INFERENCE, RecordKind.END_OF_INFERENCE}


_KINDS_BY_ORIGIN = {encode_author(kind.value): kind for kind in RecordKind if kind.is_recomputation}
_KINDS_BY_ORIGIN[LOAD_ORIGIN] = RecordKind.LOAD
