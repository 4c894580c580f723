"""Observations to which different rows give different values, and the columns that would separate those rows.

An observation is identified by its sensor, property and time. If rows disagree about one, either a later file corrects
an earlier one, or the mapping has taken the wrong time column, or overlooked a column that names a sensor or a place.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from typing import Final, TypeAlias, TypeVar

from .part_files import display_path
from .plan import MappingSource

_MAX_SEPARATING_COLUMNS: Final = 4
_MIN_SHARE_IN_TURN: Final = 0.8

ColumnT = TypeVar("ColumnT", bound=Hashable)
ConflictGroup: TypeAlias = Sequence[tuple[int, Hashable]]
"""The index and the value of each row that maps to one observation."""


@dataclass(frozen=True, slots=True)
class ValueConflicts:
    """The observations to which rows give different values. The field names are keys of the JSON report.

    Attributes:
        observations: Their number.
        example: The IRI of one of them.
        separating_columns: The columns in which their rows differ, or None if the rows were not compared.
        files: The files of the example's first row and of its last row, which wins. Empty if all values are kept.
    """

    observations: int
    example: str
    separating_columns: tuple[str, ...] | None = None
    files: tuple[str, ...] = ()

    @classmethod
    def from_subject(cls, observations: int, subject: str, *files: str) -> ValueConflicts:
        """Create conflicts whose example is an IRI in angle brackets, or a point's key and time in TSV."""
        return cls(observations, " ".join(cell.strip("<>") for cell in subject.split("\t")), files=files)

    def name_files(self, sources: Iterable[MappingSource]) -> ValueConflicts:
        """Return a copy with the paths of the user's files in place of the URIs that were read."""
        files = tuple(map(display_path, self.files))
        for source in sources:
            files = tuple(map(source.origins.restore_names, files))
        return replace(self, files=files)

    @property
    def is_within_one_file(self) -> bool:
        """Whether a row replaces another row of its own file, which is no correction. The example prefers such rows."""
        return len(set(self.files)) == 1

    def describe(self, unused_columns: Sequence[str] = ()) -> str:
        """Return the warning for the user. `unused_columns` are suggested if the rows were not compared."""
        count = "1 observation gets" if self.observations == 1 else f"{self.observations:,} observations get"
        if self.separating_columns:
            names = " and ".join(map(repr, self.separating_columns))
            advice = f"The rows differ in {names}: use that for the time, the sensor or the property."
        elif self.separating_columns is None:
            names = f", perhaps one of {', '.join(map(repr, unused_columns))}" if unused_columns else ""
            advice = f"Name the column that separates the rows{names}, or the zone if an hour repeats in autumn."
        else:
            advice = (
                "If the times are local, set `zone` under [time], because an hour repeats in autumn. If the file has "
                'several tables, each below the name of its sensor, set `sensor = { column = "$title" }`. Otherwise '
                "correct the file, because no column separates the rows."
            )
        outcome = "Only the last row counts" if self.files else "All values are kept"
        verdict = "The mapping is probably wrong."
        if len(set(self.files)) > 1:
            verdict = f"That is right if {self.files[1]} corrects {self.files[0]}. If not, the mapping is wrong:"
        example = f"{self.example} in {self.files[0]}" if self.is_within_one_file else self.example
        return f"{count} different values from different rows. {outcome}. {verdict} {advice} An example is {example}"


def recurs_in_turn(cells: Sequence[str]) -> bool:
    """Return whether a column goes round its values, as one of depths or devices does, even with gaps or in any order.

    A reading mostly returns to a recent value. Here, a value comes back only after at least half of the others.
    """
    cells = list(filter(None, cells))
    count = len(set(cells))
    # Several rows can share a turn. But without its repetitions, any column with two values would alternate.
    turns = [cell for cell, _ in groupby(cells)] if count > 2 else cells
    if count < 2 or len(turns) < 2 * count:
        return False
    min_distance = min(count, max(3, count / 2))
    positions: dict[str, int] = {}
    late_returns = 0
    for position, cell in enumerate(turns):
        late_returns += position - positions.get(cell, position) >= min_distance
        positions[cell] = position
    return late_returns >= _MIN_SHARE_IN_TURN * (len(turns) - count)


def select_conflicting_groups(groups: Iterable[ConflictGroup]) -> list[ConflictGroup]:
    """Return the groups whose rows have different values."""
    return [group for group in groups if len(group) > 1 and len({value for _, value in group}) > 1]


def count_surplus_values(groups: Iterable[ConflictGroup]) -> int:
    """Return how many values would have to go so that each observation has only one."""
    return sum(len({value for _, value in group}) - 1 for group in groups)


def split_groups(groups: Iterable[ConflictGroup], cells: Sequence[Hashable]) -> list[ConflictGroup]:
    """Return the conflicts that remain if a column, which has `cells`, also identifies observations."""
    subgroups: defaultdict[tuple[int, Hashable], list[tuple[int, Hashable]]] = defaultdict(list)
    for number, group in enumerate(groups):
        for entry in group:
            subgroups[number, cells[entry[0]]].append(entry)
    return select_conflicting_groups(subgroups.values())


def find_separating_columns(
    groups: Sequence[ConflictGroup], cells_by_column: Mapping[ColumnT, Sequence[Hashable]]
) -> tuple[list[ColumnT], Sequence[ConflictGroup]]:
    """Choose a few columns that together separate the rows of `groups`. Return them, and the conflicts that remain.

    Each step takes the column that leaves the fewest conflicts, and among equals the earliest.
    """
    chosen: list[ColumnT] = []
    while groups and cells_by_column and len(chosen) < _MAX_SEPARATING_COLUMNS:
        splits = ((column, split_groups(groups, cells)) for column, cells in cells_by_column.items())
        column, remaining = min(splits, key=lambda split: count_surplus_values(split[1]))
        if count_surplus_values(remaining) >= count_surplus_values(groups):
            break
        chosen.append(column)
        groups = remaining
    return chosen, groups
