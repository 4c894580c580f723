"""Where the table stands in a CSV file as loggers and spreadsheets save it: below titles and comments, above units.

The mapping knows the names of the columns, so the header is the line that has most of them, cut at the delimiter by which it
has most.  Lines above it, and lines of units right below it, are no rows.
"""

from __future__ import annotations

import csv
import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from triplewire.clients.historic.plan import (
    Expression,
    Mapping,
    Moment,
    Reading,
    Reference,
    Source,
    TermMap,
    references_in,
)

if TYPE_CHECKING:
    from _csv import Reader


DELIMITERS: Final = (",", ";", "\t", "|")
WHITESPACE: Final = "whitespace"
"""The delimiter of columns that are aligned: any run of spaces and tabs."""
_MOST_LINES: Final = 200
_MOST_BELOW: Final = 5
_DIGIT: Final = re.compile(r"[0-9]")
# How wide a column is, and of what: the US Geological Survey's files have `20d` below a time's name.
_FORM: Final = re.compile(r"[0-9]+[a-z]")
_NUMBER: Final = re.compile(r"\s*[+-]?[0-9][0-9., ]*(?:[eE][+-]?[0-9]+)?\s*")


@dataclass(frozen=True, slots=True)
class Wanted:
    """The columns that a mapping names, and those of them in which it expects times."""

    names: frozenset[str] = frozenset()
    times: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class Layout:
    """The columns by the mapping's names, and the lines that are no rows, as they stand in the file."""

    columns: tuple[str, ...]
    delimiter: str
    head: tuple[str, ...] = ()
    records: tuple[tuple[str, ...], ...] = ()
    """The same lines as cells."""


@dataclass(frozen=True, slots=True)
class _Record:
    cells: tuple[str, ...]
    end: int


def layout_of(text: str, source: Source, wanted: Wanted = Wanted()) -> Layout:
    """Of the start of a file, which ends with a whole line; without a header the columns are the source's."""
    lines = re.split(r"\r\n?|\n", text, maxsplit=_MOST_LINES)[:_MOST_LINES]
    found = []
    for delimiter in dict.fromkeys((source.delimiter, *DELIMITERS)):
        records = list(_records(lines, delimiter, source.quote))
        best = max(records, key=lambda record: _matches(record.cells, wanted.names), default=None)
        if best is not None:
            found.append((delimiter, records, best))
    if not found:
        return Layout((), source.delimiter)
    delimiter, records, header = max(found, key=lambda one: _matches(one[2].cells, wanted.names))
    if not _matches(header.cells, wanted.names):
        delimiter, records, _ = found[0]
        header = next((record for record in records if any(map(str.strip, record.cells))), records[0])
    columns = names_of(header.cells, wanted.names)
    below = [record for record in records if record.end > header.end]
    last = header
    for record in below[:_MOST_BELOW]:
        if not _is_of_units(record.cells, columns, wanted):
            break
        last = record
    head = tuple(dict.fromkeys(line for line in lines[: last.end] if line.strip()))
    return Layout(columns, delimiter, head, tuple(one.cells for one in records if one.end <= last.end))


def _records(lines: Sequence[str], delimiter: str, quote: str) -> Iterator[_Record]:
    quotes: dict[str, Any] = {"quotechar": quote} if quote else {"quoting": csv.QUOTE_NONE}
    reader = reader_of((f"{line}\n" for line in lines), delimiter, **quotes)
    try:
        for cells in islice(reader, _MOST_LINES):
            if cells:
                yield _Record(tuple(cells), reader.line_num)
    except csv.Error:
        return


def reader_of(lines: Iterable[str], delimiter: str, **options: Any) -> Reader:
    """Python's reader of CSV, for aligned columns too."""
    if delimiter == WHITESPACE:
        lines, delimiter = (re.sub(r"[ \t]+", " ", line.strip()) for line in lines), " "
    return csv.reader(lines, delimiter=delimiter, **options)


def _tidy(name: str) -> str:
    """A name as it is meant: without white space around it, and each within as one space."""
    return " ".join(name.replace("\ufeff", "").split())


def _plain(name: str) -> str:
    """`Temp Max` is `temp_max`, too."""
    return re.sub(r"[ _-]+", " ", _tidy(name)).casefold()


def _named(cells: Iterable[str], names: Collection[str]) -> dict[str, int]:
    """The wanted names that stand in a header once, by their place: as they are, else as `_plain` ones."""
    found: dict[str, int] = {}
    for change in (_tidy, _plain):
        places: dict[str, list[int]] = {}
        for place, cell in enumerate(cells):
            places.setdefault(change(cell), []).append(place)
        for name in names:
            there = places.get(change(name), [])
            if name not in found and len(there) == 1 and there[0] not in found.values():
                found[name] = there[0]
    return found


def names_of(cells: tuple[str, ...], names: Collection[str] = ()) -> tuple[str, ...]:
    """The columns of a header, each with a name of its own: `column 5` where there is none, `t (1)` and `t (2)` where one stands twice."""
    wanted = {place: name for name, place in _named(cells, names).items()}
    own = [wanted.get(place) or _tidy(cell) or f"column {place + 1}" for place, cell in enumerate(cells)]
    counts, seen = Counter(own), Counter[str]()
    columns = []
    for name in own:
        seen[name] += 1
        columns.append(name if counts[name] == 1 else f"{name} ({seen[name]})")
    return tuple(columns)


def _matches(cells: tuple[str, ...], names: Collection[str]) -> int:
    """How many of the names a line has as a header, `t (2)` included; an empty cell tells nothing."""
    return sum(name in names for cell, name in zip(cells, names_of(cells, names), strict=True) if _tidy(cell))


def _is_of_units(cells: tuple[str, ...], columns: tuple[str, ...], wanted: Wanted) -> bool:
    """Whether a line below the header has no time where one must be, and no number where one may be."""
    row = dict(zip(columns, cells, strict=False))
    times = [row[name] for name in wanted.times if name in row]
    others = [row[name] for name in wanted.names - wanted.times if name in row]
    is_row = any(_DIGIT.search(time) and not _FORM.fullmatch(time) for time in times) or any(
        map(_NUMBER.fullmatch, others)
    )
    return bool(wanted.times & set(columns)) and not is_row


def wanted_of(mapping: Mapping, source: str) -> Wanted:
    """Which columns of a source a mapping names, and in which of them it expects times."""
    names: set[str] = set()
    times: set[str] = set()
    for expression, reading in _expressions(mapping, source):
        for reference in references_in(expression):
            names.update(_columns(reference))
            of_term = reading if reference is expression else None
            if isinstance(of_term or reference.reading, Moment):
                times.update(_columns(reference))
    return Wanted(frozenset(names), frozenset(times))


def _expressions(mapping: Mapping, source: str) -> Iterator[tuple[Expression | str | None, Reading | None]]:
    """All that the rules evaluate on the rows of a source, each with the reading of its term map."""
    terms: list[TermMap | None] = []
    for rule in mapping.rules:
        if rule.source == source:
            terms += [rule.subject, rule.predicate, rule.graph, None if rule.join else rule.object]
            yield from ((child, None) for child, _ in (rule.join.on if rule.join else ()))
        if rule.join is not None and rule.join.parent == source:
            terms.append(rule.object)
            yield from ((parent, None) for _, parent in rule.join.on)
    for term in filter(None, terms):
        yield from ((term.expression, term.reading), (term.language, None), (term.datatype, None))


def _columns(reference: Reference) -> list[str]:
    if not reference.joined:
        return [reference.name]
    return [name for part in reference.joined if isinstance(part, Reference) for name in _columns(part)]
