"""The doubts of a draft: what the file does not prove, although it can change a stored value or time (`doubts.py`).

A doubt has its answers as data, so that the mapping's marker, the terminal and the web interface offer the same ones.

A file settles these questions by itself:

- The zone, by a zone in the header of the times, or as an offset above the only table.
- The order in a date, as `date_order.py` describes.
- The decimal mark in `1.012`, by another number such as `21,5`. In a comma-separated file, a point is the decimal mark,
  unless the column also has whole numbers such as `998`.
- Whether `-999` means no value, by that number above the table.
- Whether a line with numbers or dates is the header, by a name such as `Time` above the times.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from triplewire.clients.historic.doubts import DOUBT_MARKER

DATE_ORDER_SUBJECT: Final = "date order"
ENCODING_SUBJECT: Final = "encoding"
HEADER_SUBJECT: Final = "header"
ROLES_SUBJECT: Final = "roles"
TABLE_SUBJECT: Final = "table"  # Which sheet or list is read.
ZONE_COLUMN_SUBJECT: Final = "zone column"
ZONE_SUBJECT: Final = "zone"  # The answers are only examples.
READING_ROLES: Final = ("time", "sensor", "quantity", "value", "unit", "ignored")
"""The roles of a column of readings. `DraftCorrections` has a field `ROLE_columns` for each."""
_ROLE_OPTIONS: Final = "--time-column, --sensor-column or --sensor, --quantity-column, --column and --leave-out"


class ProposedColumn(NamedTuple):
    """A column with some of its cells, and the one of `READING_ROLES` that a draft gives it."""

    name: str
    examples: str
    role: str


@dataclass(frozen=True, slots=True)
class Answer:
    """One reading of a doubtful cell, with the fields of `DraftCorrections` and the options that choose it."""

    meaning: str
    corrections: Mapping[str, Any]
    options: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Doubt:
    """An open question. `question` is the start of a sentence that each answer completes. A draft has the first answer.

    Doubts with the same `subject` are settled together. The doubt about roles has `columns`, and a single answer, which
    confirms their roles. To change a role, move a name between the lists of that answer, and set `asks_roles`.
    Its `sensor_name` is that of all rows, if they have one sensor. The answer does not confirm a guessed name, because
    the user cannot see whether another device has the same.
    """

    subject: str
    question: str
    answers: tuple[Answer, ...]
    columns: tuple[ProposedColumn, ...] = ()
    sensor_name: str = ""

    def describe(self) -> str:
        """Return the question with all its answers, in one line."""
        if self.columns:
            return f"{self.question}. The draft has {self.answers[0].meaning} (state roles with {_ROLE_OPTIONS})"
        answers = (
            f"{answer.meaning} (draft with {shlex.join(answer.options)})" if answer.options else answer.meaning
            for answer in self.answers
        )
        return " ".join(f"{self.question} {' or '.join(answers)}".split())


class DraftLine(NamedTuple):
    """A setting of a draft in TOML, with the reason why it is only a guess, or with the description of its doubts."""

    setting: str
    guess: str = ""
    doubt: str = ""

    def format(self) -> str:
        """Return the line of the mapping. A doubt takes the place of a guess."""
        if self.doubt:
            return f"{self.setting}  {DOUBT_MARKER} {self.doubt}"
        if self.guess:
            return f"{self.setting}  # guess: {self.guess}"
        return self.setting


class DoubtMarker:
    """A collector of the doubts whose lines a draft has marked."""

    def __init__(self) -> None:
        self._doubts: dict[str, Doubt] = {}

    @property
    def doubts(self) -> tuple[Doubt, ...]:
        """The first doubt about each subject."""
        return tuple(self._doubts.values())

    def add(self, *doubts: Doubt | None) -> None:
        """Record doubts."""
        for doubt in filter(None, doubts):
            self._doubts.setdefault(doubt.subject, doubt)

    def mark(self, line: str, *doubts: Doubt | None) -> str:
        """Append doubts to a line of TOML, and record them. Without any, return the line unchanged."""
        return self.build_line(line, *doubts).format()

    def build_line(self, setting: str, *doubts: Doubt | None) -> DraftLine:
        """Record doubts, and return a setting together with them."""
        self.add(*doubts)
        return DraftLine(setting, doubt="; ".join(map(Doubt.describe, filter(None, doubts))))
