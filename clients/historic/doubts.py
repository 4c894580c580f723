"""Doubts: open questions whose answers can change a stored value, time, unit or series. A doubt stops an import.

A *guess* only proposes a name, a unit or a datatype. A choice that drops, merges or moves readings is a doubt unless
the file proves it, and so is a contradiction between a file and its mapping. Doubts arise in these places:

- A draft marks a line of its mapping with `# doubt:` (`short_mapping/draft_doubts.py`). The user settles that doubt by
  removing the mark, or by drafting again with an option.
- Both engines compare the start of each CSV file with the mapping (`sources/file_doubts.py`).
- The result can contradict itself, which this module checks.
- A sensor whose name a draft has guessed can already have the readings of another file.
- The same file can have stored its readings with another mapping (`clients/commands/historic/earlier_imports.py`).

Each message names the doubt, shows both readings, and says what settles it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from .conflicts import ValueConflicts
from .errors import HistoryError
from .plan import MappingPlan, TimeFormat

DOUBT_MARKER: Final = "# doubt:"
GUESSED_SENSOR_REASON: Final = "the file has no column for the sensor, and another device can get the same name"
_GUESSED_SENSOR_REGEX: Final = re.compile(rf'(?m)^sensor = "(sensor/[^"]*)"\s+# guess: {GUESSED_SENSOR_REASON}')
# Releases before 2.0 marked the same doubts as guesses, and their drafts are still in use. They always guessed UTC, so
# any other zone was stated by the user.
_MARKED_LINE_REGEX: Final = re.compile(
    r"(?!zone = \"(?!UTC\")[^#]*# guess:)"
    r"(?P<setting>[^#\s].*?)\s+(?P<mark># doubt:|# guess:(?= (?:the zone of the clock|the file does not state the zone"
    r"|all dates can also be read|or decimal|or grouping|or neither))) *(?P<question>.*)"
)
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_LARGER_UNIT_BY_EPOCH_FORMAT: Final = {"epoch_ms": "epoch_s", "epoch_us": "epoch_ms", "epoch_ns": "epoch_us"}


class OpenDoubts(HistoryError):
    """An import has stopped before it loaded anything, because it has `doubts`."""

    def __init__(self, doubts: Sequence[str]) -> None:
        super().__init__("\n".join([*doubts, "Settle that, or pass force=True to read the files as the mapping says"]))
        self.doubts = tuple(doubts)


def find_marked_doubts(mapping_text: str, file_name: str) -> tuple[str, ...]:
    """Return a message for each line of a short mapping that is still marked as a doubt."""
    return tuple(
        f"{file_name}:{number} has {match['setting']:.200}, but {match['question'].rstrip('.')}. Correct that line if "
        f"it is wrong, and remove its mark `{match['mark']}`"
        for number, line in enumerate(mapping_text.split("\n"), start=1)
        if (match := _MARKED_LINE_REGEX.fullmatch(line.strip()))
    )


def describe_unchecked_guesses(mapping_file: Path) -> tuple[str, ...]:
    """Return a note for the load report if a mapping still has lines that its draft marked as guesses."""
    if mapping_file.suffix.lower() == ".toml" and "  # guess: " in mapping_file.read_text("utf-8", "replace"):
        return (f"{mapping_file.name} still has guesses: check each line marked `# guess:`",)
    return ()


def find_guessed_sensor(mapping_text: str, base_iri: str) -> str:
    """Return the IRI of a short mapping's sensor if its name is still marked as a guess, or else an empty string."""
    match = _GUESSED_SENSOR_REGEX.search(mapping_text)
    return base_iri + match[1] if match else ""


def describe_shared_sensor(sensor: str) -> str:
    """Return the doubt about a guessed sensor that has readings from elsewhere."""
    return (
        f"the name of the sensor <{sensor}> is a guess, and it already has readings that are not from this file. If "
        "the file is from another device, give `sensor` another name. If it is from the same, remove that line's mark "
        "`# guess:`"
    )


def find_result_doubts(mapping: MappingPlan, first_time: str | None, conflicts: ValueConflicts | None) -> list[str]:
    """Return the doubts that the readings raise: a wrong unit of time, and two values for one reading in one file."""
    doubts = list(_doubt_time_in_1970(mapping, first_time)) if first_time and first_time.startswith("1970-") else []
    if conflicts is not None and conflicts.is_within_one_file:
        doubts.append(conflicts.describe())
    return doubts


def _doubt_time_in_1970(mapping: MappingPlan, time: str) -> Iterator[str]:
    time_formats = (rule.object.value_format for rule in mapping.rules)
    patterns = {pattern for each in time_formats if isinstance(each, TimeFormat) for pattern in each.formats}
    for pattern in sorted(patterns):
        if (larger_unit := _LARGER_UNIT_BY_EPOCH_FORMAT.get(pattern)) and time.startswith("1970-01"):
            other_time = _EPOCH + (datetime.fromisoformat(time) - _EPOCH) * 1000
            yield (
                f"the first time is {time} as {pattern}, and {other_time:%Y-%m-%dT%H:%M:%SZ} as {larger_unit}. If that "
                f'is right, write formats = ["{larger_unit}"]'
            )
        elif not pattern.startswith("epoch_") and not re.search("[yu]", re.sub("'[^']*'", "", pattern)):
            yield (
                f"the first time is {time}, because the format {pattern!r} has no year. Add it to the time, as in "
                'template = "2026 {time}", and to its format'
            )
