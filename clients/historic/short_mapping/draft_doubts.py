"""The doubts of a draft: what the file does not prove, although it can change a stored value or time (`doubts.py`).

A doubt has its answers as data, so that the mapping's mark, the terminal and the web interface offer the same ones.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from triplewire.clients.historic.doubts import DOUBT_MARK

ENCODING_SUBJECT: Final = "encoding"
HEADER_SUBJECT: Final = "header"
# The answers about these two subjects are only examples.
VALUES_SUBJECT: Final = "values"
ZONE_SUBJECT: Final = "zone"


@dataclass(frozen=True, slots=True)
class Answer:
    """One reading of a doubtful cell, with the fields of `DraftCorrections` and the options that choose it."""

    meaning: str
    corrections: Mapping[str, Any]
    options: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Doubt:
    """An open question. `question` is the start of a sentence that each answer completes. A draft has the first answer.

    Doubts with the same `subject` are settled together.
    """

    subject: str
    question: str
    answers: tuple[Answer, ...]

    def describe(self) -> str:
        """Return the question with all its answers, in one line."""
        answers = (
            f"{answer.meaning} (draft with {shlex.join(answer.options)})" if answer.options else answer.meaning
            for answer in self.answers
        )
        return " ".join(f"{self.question} {' or '.join(answers)}".split())


class DoubtMarker:
    """A collector of the doubts whose lines a draft has marked."""

    def __init__(self) -> None:
        self._doubts: dict[str, Doubt] = {}

    @property
    def doubts(self) -> tuple[Doubt, ...]:
        """The first doubt about each subject."""
        return tuple(self._doubts.values())

    def mark(self, line: str, *doubts: Doubt | None) -> str:
        """Append doubts to a line of TOML, and record them. Without any, return the line unchanged."""
        open_doubts = list(filter(None, doubts))
        for doubt in open_doubts:
            self._doubts.setdefault(doubt.subject, doubt)
        return f"{line}  {DOUBT_MARK} {'; '.join(map(Doubt.describe, open_doubts))}" if open_doubts else line
