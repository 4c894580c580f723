"""The history definitions that the writer or leader publishes to the other brokers (`broker/history/peers.py`).

Every broker needs this module, so it is outside of `broker.history`, which only a broker with histories imports.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import NamedTuple


class WriterDefinitions(NamedTuple):
    """The fingerprint of each history, from the record `sequence` until that history's next `Redefinition`."""

    sequence: int
    fingerprints: Mapping[str, str]

    def encode(self) -> str:
        """Return the statement as JSON."""
        return json.dumps({"sequence": self.sequence, "histories": self.fingerprints})

    @classmethod
    def decode(cls, text: str | bytes) -> WriterDefinitions | None:
        """Parse the result of `encode`. Return None for any other text."""
        try:
            document = json.loads(text)
            return cls(int(document["sequence"]), {name: str(each) for name, each in document["histories"].items()})
        except (ValueError, KeyError, TypeError, AttributeError):
            return None
