r"""Spark's datetime patterns as people mean them: `HH` reads 9:00, too, and 24:00 is the next midnight (ISO 8601-1:2019, 4.3.8)."""

from __future__ import annotations

import re
from functools import cache
from typing import Final

_RUNS: Final = re.compile(r"'(?:[^']|'')*'|([A-Za-z])\1*|[^A-Za-z']")
# Of these one letter reads one digit or two, if no digits follow at once.
_PADDED: Final = frozenset(("dd", "MM", "HH", "hh", "kk"))
_DIGITS: Final = dict.fromkeys("yudM", "[0-9]{%s}") | dict.fromkeys("ms", "0{%s}")
EPOCHS: Final = {"epoch_s": 0, "epoch_ms": 1, "epoch_us": 2, "epoch_ns": 3}
"""Counts from 1970, and by how many thousands each is divided for seconds."""

OFFSET: Final = r"(?:Z|[+-](?:(?:0[0-9]|1[0-3])(?::?[0-5][0-9])?|14(?::?00)?))"
_DATE: Final = "[0-9]{4}-[0-9]{1,2}-[0-9]{1,2}"
ISO: Final = rf"^{_DATE}(?:T(?:[01]?[0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:\.[0-9]{{1,9}})?{OFFSET}?)?$"
"""Dates and times as Spark's cast takes them, once they are in one spelling."""
ISO_END_OF_DAY: Final = rf"^({_DATE}T)24(:00:00(?:\.0+)?{OFFSET}?)$"
"""One whose hour is 24, in two groups around it."""
ISO_SPELLINGS: Final = (
    (r"^([0-9]{4})/([0-9]{1,2})/", "$1-$2-"),
    (r"^([0-9]{4})([0-9]{2})([0-9]{2})(?=[Tt]|$)", "$1-$2-$3"),
    (r"^([0-9-]+)[Tt]([0-9]{2})([0-9]{2})([0-9]{2})(?![0-9])", "$1T$2:$3:$4"),
    (r"^([0-9-]+)(?:[Tt]| +)(?=[0-9]{1,2}:)", "$1T"),
    (r"^([^:]*:[0-9]{2})(?![0-9:.,])", "$1:00"),
    (r"(:[0-9]{2}),(?=[0-9])", "$1."),
    (r"(:[0-9.]+) *(?:UTC|GMT|[Zz])(?:\[[A-Za-z/_+-]+\])?$", "$1Z"),
    (r"(:[0-9.]+) *([+-][0-9]{2}(?::?[0-9]{2})?)(?:\[[A-Za-z/_+-]+\])?$", "$1$2"),
)
"""What people, loggers and Java write for ISO 8601, in turn: 2026/3/1, 20260301T063000, no seconds, a comma, UTC, a space."""


def relaxed(pattern: str) -> str:
    """The pattern that reads numbers with and without a zero before them; `k`, the hour from 1 to 24, is `H` then."""
    runs = _runs(pattern)
    found = []
    for place, run in enumerate(runs):
        alone = not any(
            0 <= other < len(runs) and runs[other][0].isalpha() for other in (place - 1, place + 1)
        )
        run = run[0] if run in _PADDED and alone else run  # noqa: PLW2901 - the same, shorter
        found.append(run.replace("k", "H") if run[0] == "k" else run)
    return "".join(found)


@cache
def end_of_day(pattern: str) -> str | None:
    """What matches a text of this pattern whose hour is 24 and all behind it 0, in two groups around the hour."""
    runs = _runs(pattern)
    hours = [run for run in runs if run[0] in "Hk"]
    if len(hours) != 1 or any(run[0] in "ha" for run in runs):
        return None
    return "^(" + "".join(_matching(run) for run in runs) + ")$"


def _matching(run: str) -> str:
    letter, count = run[0], len(run)
    if letter in "Hk":
        return ")24("
    if letter == "'":
        return re.escape(run[1:-1].replace("''", "'") or "'")
    if not letter.isalpha():
        return re.escape(run)
    if letter == "S":
        return "0+"
    if letter in _DIGITS and count < (3 if letter == "M" else 9):
        return _DIGITS[letter] % ("1,2" if count == 1 else count)
    return ".+?"


def _runs(pattern: str) -> list[str]:
    return [found.group() for found in _RUNS.finditer(pattern)]
