"""A first mapping for a CSV file, made by looking at its first rows: what it is sure of, and in comments what it is not."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import Mapping, Source
from triplewire.clients.historic.sources.unpacked import unpacked

from .drafted_times import Times, times_of
from .roles import Roles, clash_in, doubtful_in, gaps_in, is_missing, roles_of
from .sheet import NUMBER, Sheet, sheet_of
from .units import SYMBOLS

_IN_NAME: Final = re.compile(
    r"^(.*?)[\s,_]*[(\[]\s*([^()\[\]]+?)\s*[)\]]\s*$|^(.*?)\s*[,;]\s*([^\s,;]+)(?:\s*\(.*\))?$"
)
# What surely is a unit at the end of a name: `Energy Wh`, but not `Phase A`.
_CERTAIN: Final = frozenset(
    symbol for symbol in SYMBOLS if len(symbol) > 1 and re.search(r"[A-Z\u00b0/%]", symbol)
)
# In a column of units they are what they are nowhere else.
_IN_COLUMN: Final = {"C": "unit:DEG_C", "F": "unit:DEG_F"}
_BY_COMMAS: Final = re.compile(r"[+-]?[1-9][0-9]{0,2}(?:,[0-9]{3})+(?:\.[0-9]+)?")
_BY_POINTS: Final = re.compile(r"[+-]?[1-9][0-9]{0,2}(?:\.[0-9]{3})+(?:,[0-9]+)?")


def draft(path: Path) -> str:
    """The mapping, in the short form.

    Raises:
        SourceError: the file can't be read, or has no rows with a time and a number.
    """
    with unpacked(Mapping((Source(path.name, str(path), "csv"),), ())) as ready:
        there = Path(ready.sources[0].path)
        sheet = sheet_of(min(there.iterdir(), default=there) if there.is_dir() else there)
    times = times_of(sheet)
    if times is None:
        raise SourceError(f"{path}: no column has times in a form that is known: write the mapping by hand")
    roles = roles_of(sheet, times.places)
    if not roles.values:
        raise SourceError(f"{path}: no column has numbers: write the mapping by hand")
    lines = [
        'base = "http://example.org/"',
        *_sensor(sheet, roles.sensor, path),
        "",
        *_source(sheet, path),
        "",
        *_time(sheet, times),
    ]
    named: set[str] = set()
    for place in roles.values:
        lines += ["", *_observation(sheet, place, roles, named)]
    if clash := clash_in(sheet, times.places, roles):
        time, differing = clash
        lines += [
            "",
            f"# rows with the same sensor, property and time differ in {', '.join(map(repr, differing))}:",
            "# if a column tells them apart, name it as `sensor`, as `property` or in [time];",
            f"# if {time} is in the hour that comes twice in autumn, name the `zone`",
        ]
    for places, why in (
        (roles.beside, "a row has one property"),
        (roles.empty, "the first rows have no value"),
        (roles.rest, "they seem to have no readings"),
    ):
        if places:
            lines += ["", f"# left out, as {why}: {', '.join(repr(sheet.names[place]) for place in places)}"]
    for place in roles.mixed:
        example = next(filter(None, sheet.column(place)))
        lines += ["", f"# left out: {sheet.names[place]!r} has text beside its numbers, as {example!r}"]
    if not sheet.is_whole:
        lines += [
            "",
            f"# by the first {len(sheet.rows) + len(sheet.later):,} rows: other codes for no value may stand further down",
        ]
    return "\n".join(lines) + "\n"


def _sensor(sheet: Sheet, place: int | None, path: Path) -> list[str]:
    if place is not None:
        return [f"sensor = {{ column = {_quoted(sheet.names[place])} }}"]
    stem = re.sub(r"[^A-Za-z0-9]+", "-", path.name.partition(".")[0]).strip("-").lower()
    return [f'sensor = "sensor/{stem or "1"}"  # its name: no column has one']


def _source(sheet: Sheet, path: Path) -> list[str]:
    lines = ["[source]", f"path = {_quoted(path.name)}"]
    if not re.search(r"(?i)\.(?:csv|tsv|txt|xlsx|xlsm)(?:\.gz)?$", path.name):
        lines.append('format = "csv"')
    if sheet.delimiter != ",":
        lines.append(f"delimiter = {_quoted(sheet.delimiter)}")
    if sheet.encoding == "windows-1252":
        lines.append('encoding = "windows-1252"  # it is not in UTF-8')
    if not sheet.has_header:
        names = ", ".join(map(_quoted, sheet.names))
        lines += ["header = false", f"columns = [{names}]  # the file has no names: give them yours"]
    return lines


def _time(sheet: Sheet, times: Times) -> list[str]:
    names = [sheet.names[place] for place in times.places]
    if len(names) == 1:
        lines = ["[time]", f"column = {_quoted(names[0])}"]
    else:
        joined = " ".join("{" + re.sub(r"([{}\\])", r"\\\1", name) + "}" for name in names)
        lines = ["[time]", f"template = {_quoted(joined)}"]
    if times.format:
        note = "  # or the month first: no row tells" if times.is_unsure else ""
        lines.append(f"formats = [{_quoted(times.format)}]{note}")
    if times.zone:
        lines.append(f"zone = {_quoted(times.zone)}")
    elif not times.has_zone:
        said = f"says {times.hint!r}: name that zone" if times.hint else "does not say"
        lines.append(f'zone = "UTC"  # where the clock was, as "Europe/Berlin": the file {said}')
    return lines


def _observation(sheet: Sheet, place: int, roles: Roles, named: set[str]) -> list[str]:
    """`named` are the properties so far: the same in two units are two."""
    name = sheet.names[place]
    called, symbol = _named_unit(name)
    if symbol not in SYMBOLS:
        said = (name, *(row[place].strip(" []()") for row in sheet.below))
        keys = (f"{name} unit".casefold(), f"{name} units".casefold())
        above = next(
            (unit for key, unit in sheet.facts if key.casefold() in keys and not is_missing(unit)), ""
        )
        symbol = next((one for one in said if one in SYMBOLS), _IN_COLUMN.get(above.upper(), above) or symbol)
    slugs = [re.sub(r"[^\w.]+", "-", text).strip("-") for text in (called, name, f"column {place + 1}")]
    slug = next(slug for slug in slugs if slug and slug not in named)
    named.add(slug)
    kind = _quoted(slug) if roles.kind is None else f"{{ column = {_quoted(sheet.names[roles.kind])} }}"
    lines = ["[[observation]]", f"property = {kind}", f"value = {_quoted(name)}"]
    if (unit := roles.unit_of(place)) is not None:
        lines += _unit(sheet, unit, place)
    elif symbol in SYMBOLS or symbol in _IN_COLUMN.values():
        lines.append(f"unit = {_quoted(symbol)}")
    elif symbol and roles.kind is None:
        lines.append(f"# unit: the file says {symbol!r}, which is not known: write its IRI, as unit:DEG_C")
    elif maybe := _maybe_unit(name):
        lines.append(f"# unit = {_quoted(maybe)}, if that is what the name means")
    lines += _marks(sheet, sheet.column(place))
    cells = sheet.cells(place)
    if codes := gaps_in(cells, roles.codes):
        lines.append(f"nulls = [{', '.join(codes)}]")
    if (code := doubtful_in(cells)) and code not in codes:
        lines.append(
            f"# nulls = [{', '.join([*codes, code])}], if {code} stands for no value: no other is below zero"
        )
    return lines


def _marks(sheet: Sheet, cells: Sequence[str]) -> list[str]:
    """1,013 is a thousand where commas are between cells, and 1.013 where other numbers have a decimal comma."""
    commas, points = ([cell for cell in cells if mark in cell and NUMBER.fullmatch(cell)] for mark in ",.")
    if commas and all(map(_BY_COMMAS.fullmatch, commas)):
        if points:
            return ['grouping = ","']
        if sheet.delimiter == ",":
            return [f'grouping = ","  # or decimal = ",", if {commas[0]} is no thousands']
        return [f'decimal = ","  # or grouping = ",", if {commas[0]} is thousands']
    if points and all(map(_BY_POINTS.fullmatch, points)):
        if commas:
            return ['decimal = ","', 'grouping = "."']
        others = (cell.strip() for row in sheet.rows for cell in row if "," in cell)
        if any(NUMBER.fullmatch(cell) and not _BY_COMMAS.fullmatch(cell) for cell in others):
            return ['decimal = ","', f'grouping = "."  # or neither, if {points[0]} is no thousands']
    return ['decimal = ","'] if commas else []


def _maybe_unit(name: str) -> str:
    """A word of a name that may be its unit, or something else: `Peak W`, but also `Phase A`."""
    *words, last = re.split(r"[ _.]", name)
    return (
        last
        if last in SYMBOLS and not last.isdigit()
        else next((word for word in words if word in _CERTAIN), "")
    )


def _unit(sheet: Sheet, place: int, value: int) -> list[str]:
    """A column of units: those that are not known by themselves get IRIs, or it is left out."""
    name = _quoted(sheet.names[place])
    rows = zip(sheet.column(place), sheet.column(value), strict=True)
    said = {cell for cell, number in rows if cell and not (is_missing(cell) and is_missing(number))}
    others = sorted(said - SYMBOLS.keys())
    if unknown := [symbol for symbol in others if symbol not in _IN_COLUMN]:
        told = ", ".join(map(repr, unknown[:5]))
        return [f"# unit: the column {name} has {told}, which are not known: give them `names`"]
    names = ", ".join(f"{_quoted(symbol)} = {_quoted(_IN_COLUMN[symbol])}" for symbol in others)
    return [f"unit = {{ column = {name}{f', names = {{ {names} }}' if names else ''} }}"]


def _named_unit(name: str) -> tuple[str, str]:
    """`Temp (\u00b0C)`, `Temp, \u00b0F (LGR S/N: 1)`, `Barometer - in Hg` and `Energy Wh` are a name and a unit."""
    plain = re.sub(r"\s*\([^()]*:[^()]*\)$", "", name)
    for mark, known in ((" - ", SYMBOLS), (" ", _CERTAIN)):
        called, _, symbol = plain.rpartition(mark)
        if called and symbol in known:
            return called, symbol
    found = _IN_NAME.match(plain)
    if found is None:
        return plain, ""
    called, symbol = (found[1], found[2]) if found[2] else (found[3], found[4])
    before, _, last = called.rpartition(" ")
    if before and last in _CERTAIN and re.fullmatch(r"[ABC]|L?[123]", symbol):
        return f"{before} {symbol}", last  # `Energy Wh (A)` is of a phase, and not in amperes
    # `Usage (1)` is the first of two with that name, and not without a unit.
    return (plain, "") if symbol.isdigit() and plain.endswith(")") else (called or plain, symbol)


def _quoted(text: str) -> str:
    """A text of TOML; one with quotes or backslashes in it escapes them."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"').replace("\t", "\\t") + '"'
