"""The author of a journal record: the client, input, trigger or other part of the broker that sent its update.

The author is stored in the record's origin (record.py), in a form that all versions of the broker can read:

- Without an idempotency key, the origin is the author. It is percent-encoded, so that it cannot look like a receipt or
  like an edit of a history.
- With a key, the author is the key's owner, unless the receipt names another one (receipts.py).

Up to version 0.5.0, only records with a client's key have an author.
"""

from __future__ import annotations

from functools import lru_cache
from typing import NamedTuple
from urllib.parse import quote, unquote

from triplewire.broker.model.key_owners import split_key_owner
from triplewire.broker.rights import strip_issuer

from .receipts import decode_receipt_from_record, read_author_of_receipt
from .record import JournalRecord

LOAD_ORIGIN = "load"  # of the records of a load into a stopped broker
_UNDO_SEPARATOR = "\N{NO-BREAK SPACE}undoes\N{NO-BREAK SPACE}"  # no client can register a name with these spaces


class Author(NamedTuple):
    """The sender of an update. `client_id` is empty if it is unknown. An undo also names the record that it undoes."""

    client_id: str
    undone_sequence: int | None = None

    @classmethod
    def parse(cls, text: str) -> Author:
        """Parse the result of `format`."""
        client_id, separator, number = text.rpartition(_UNDO_SEPARATOR)
        return cls(client_id, int(number)) if separator and number.isdecimal() else cls(text)

    def format(self) -> str:
        """Return the text for `Update.author`."""
        if self.undone_sequence is None:
            return self.client_id
        return f"{self.client_id}{_UNDO_SEPARATOR}{self.undone_sequence}"

    @property
    def name(self) -> str:
        """The name that people see and search for."""
        return strip_issuer(self.client_id).replace("\N{NO-BREAK SPACE}", " ").strip()


@lru_cache(maxsize=1024)
def encode_author(author: str) -> str:
    """Return the origin of a record that has no idempotency key."""
    if author == LOAD_ORIGIN:  # A client can have this name, and its updates must not look like such a load.
        return "%6Coad"
    return quote(author, safe="")


def read_author(record: JournalRecord) -> Author:
    """Return the author of a record."""
    if record.history_edit:
        return Author("")
    receipt = decode_receipt_from_record(record.receipt_and_client, record.sequence_number, record.time_ms)
    if receipt is None:
        return Author.parse(unquote(record.client))
    client_id, _ = split_key_owner(receipt.sender_client_id)
    return Author.parse(read_author_of_receipt(record.idempotency_receipt) or client_id)
