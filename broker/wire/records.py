"""The paths below `/journal` for searching and undoing records, and the request for an undo.

Without `as_of`, that request asks for a preview. The preview has the `as_of` with which a second request confirms it.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from enum import StrEnum

from triplewire.broker.errors import MalformedRequest

SEARCH_SUBPATH = "/search"  # `broker/journal/search.py` has its request and response
UNDO_SUBPATH = "/undo"
DEFAULT_LISTED_QUADS = 20
MAX_LISTED_QUADS = 10_000


class ConflictRule(StrEnum):
    """What an undo does with a value that has changed since its record. The values are the names in requests."""

    SKIP = "skip"
    OVERWRITE = "overwrite"  # removes the newer values
    KEEP_BOTH = "keep-both"  # restores the old values beside the newer ones


@dataclass(frozen=True, slots=True)
class UndoRequest:
    """A request to preview or to apply the undo of a record. The field names are the keys in JSON.

    Attributes:
        as_of: The last record that the confirmed preview knew.
        limit: The number of quads in each list of the response.
    """

    sequence: int
    on_conflict: ConflictRule = ConflictRule.SKIP
    as_of: int | None = None
    limit: int = DEFAULT_LISTED_QUADS

    @classmethod
    def decode(cls, body: bytes) -> UndoRequest:
        """Decode the result of `encode`. Raise `MalformedRequest` for any other body."""
        try:
            members = json.loads(body)
            request = cls(**{**members, "on_conflict": ConflictRule(members.get("on_conflict", "skip"))})
        except (ValueError, TypeError, AttributeError, RecursionError) as error:
            raise MalformedRequest(f'the body is not an undo such as {{"sequence": 7}}: {error!s:.200}') from error
        if type(request.sequence) is not int or request.sequence < 1:
            raise MalformedRequest("sequence must be the number of a record")
        if request.as_of is not None and (type(request.as_of) is not int or request.as_of < request.sequence):
            raise MalformedRequest("as_of must be the number that the preview has")
        if type(request.limit) is not int or not 0 <= request.limit <= MAX_LISTED_QUADS:
            raise MalformedRequest(f"limit must be a number from 0 to {MAX_LISTED_QUADS}")
        return request

    def encode(self) -> bytes:
        """Encode the request as JSON."""
        return json.dumps(asdict(self)).encode()
