"""Unpacks sources that Spark can't read as they are: spreadsheets, zip files, and gzip files whose name is in capitals.

They are unpacked into a folder that is there as long as the run.
"""

from __future__ import annotations

import csv
import gzip
import re
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import IO, Final
from xml.etree.ElementTree import Element, ParseError, iterparse
from zipfile import BadZipFile, ZipFile

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.part_files import is_local, local_path
from triplewire.clients.historic.plan import Mapping, Source

_PACKED: Final = (".zip", ".xlsx", ".xlsm", ".gz")
_BOOK: Final = "xl/workbook.xml"
_DATES: Final = frozenset((*range(14, 23), *range(45, 48)))
"""The numbers of built-in formats that show a date or a time (18.8.30)."""
_LITERAL: Final = re.compile(r'"[^"]*"|\\.|\[[^\]]*\]')
_REFERENCE: Final = re.compile(r"([A-Z]{1,3})[0-9]+")


@contextmanager
def unpacked(mapping: Mapping) -> Iterator[Mapping]:
    """The mapping with the unpacked files in the place of such sources.

    Raises:
        SourceError: one can't be unpacked.
    """
    with ExitStack() as kept:
        sources = []
        for source in mapping.sources:
            path = local_path(source.path) if is_local(source.path) else None
            if path is None or not _is_packed(path):
                sources.append(source)
                continue
            folder = Path(kept.enter_context(tempfile.TemporaryDirectory(prefix="triplewire-")))
            sources.append(_unpacked(source, path, folder / path.name))
        yield replace(mapping, sources=tuple(sources))


def _is_packed(path: Path) -> bool:
    """Whether Spark would not unpack it itself, which it does with names in .gz."""
    return path.suffix.lower() in _PACKED and path.suffix != ".gz" and path.is_file()


def _unpacked(source: Source, path: Path, folder: Path) -> Source:
    folder.mkdir()
    try:
        if path.suffix.lower() == ".gz":
            with gzip.open(path) as packed, (folder / path.stem).open("wb") as out:
                shutil.copyfileobj(packed, out)
            return replace(source, path=str(folder))
        with ZipFile(path) as archive:
            if _BOOK in archive.namelist():
                with (folder / f"{path.stem}.csv").open("w", encoding="utf-8", newline="") as table:
                    _write(archive, table)
                plain = replace(source, delimiter=",", quote='"', encoding="UTF-8", multiline=True)
                return replace(plain, format="csv", path=str(folder))
            for number, member in enumerate(archive.infolist()):
                name = Path(member.filename).name
                if (
                    not member.is_dir()
                    and not name.startswith((".", "_"))
                    and "__MACOSX" not in member.filename
                ):
                    # Their folders don't matter, and two may have the same name.
                    there = folder / (name if not (folder / name).exists() else f"{number}-{name}")
                    with archive.open(member) as packed, there.open("wb") as out:
                        shutil.copyfileobj(packed, out)
    except (BadZipFile, gzip.BadGzipFile, EOFError, OSError, RuntimeError, NotImplementedError) as error:
        raise SourceError(f"{path} can't be unpacked: {error}") from error
    return replace(source, path=str(folder))


def _write(archive: ZipFile, table: IO[str]) -> None:
    """Rows end with their last filled cell: all are made as wide as the widest."""
    width = max(map(len, _sheet_rows(archive)), default=0)
    writer = csv.writer(table, lineterminator="\n")
    writer.writerows([*row, *[""] * (width - len(row))] for row in _sheet_rows(archive))


def _sheet_rows(archive: ZipFile) -> Iterator[list[str]]:
    """The rows of the first sheet of an .xlsx file (ECMA-376 part 1, 18): what its cells mean, not how they look.

    Each has as many cells as are filled, and those before them.  Dates are numbers with a style that shows them as dates;
    they become ISO 8601.

    Raises:
        SourceError: it has no sheet that can be read.
    """
    try:
        strings = [_text(item) for item in _elements(archive, "xl/sharedStrings.xml", "si")]
        dates = _date_styles(archive)
        start = _first_day(archive)
        for row in _elements(archive, _sheet(archive), "row"):
            cells: list[str] = []
            for cell in row:
                found = _REFERENCE.fullmatch(cell.get("r", ""))
                place = _column(found[1]) if found else len(cells)
                cells += [""] * (place - len(cells)) + [_value(cell, strings, dates, start)]
            yield cells
    except (ParseError, KeyError, ValueError, IndexError, OverflowError) as error:
        raise SourceError(f"{archive.filename}: the spreadsheet can't be read: {error}") from error


def _elements(archive: ZipFile, name: str, tag: str) -> Iterator[Element]:
    """Elements of that name, whatever their namespace, each given free behind it."""
    if name not in archive.namelist():
        return
    with archive.open(name) as file:
        parents: list[Element] = []
        # The user's own file, and expat bounds what entities become
        for event, element in iterparse(file, ("start", "end")):  # noqa: S314
            if event == "start":
                parents.append(element)
                continue
            parents.pop()
            if _name(element) == tag:
                yield element
                if parents:
                    parents[-1].remove(element)


def _name(element: Element) -> str:
    return element.tag.rpartition("}")[2]


def _text(element: Element) -> str:
    """All runs of a text, without how it is pronounced."""
    return "".join(
        text.text or ""
        for part in element
        if _name(part) != "rPh"
        for text in part.iter()
        if _name(text) == "t"
    )


def _sheet(archive: ZipFile) -> str:
    """The first sheet of the book, by its relation."""
    first = next(_elements(archive, _BOOK, "sheet"))
    relation = next(value for key, value in first.attrib.items() if key.endswith("}id"))
    for found in _elements(archive, "xl/_rels/workbook.xml.rels", "Relationship"):
        if found.get("Id") == relation:
            target = found.get("Target", "")
            return target.lstrip("/") if target.startswith("/") else f"xl/{target}"
    raise KeyError(relation)


def _date_styles(archive: ZipFile) -> set[str]:
    """The numbers of cell styles that show dates."""
    name = "xl/styles.xml"
    formats = {
        found.get("numFmtId"): _LITERAL.sub("", found.get("formatCode", ""))
        for found in _elements(archive, name, "numFmt")
    }
    shown = [found.get("numFmtId", "0") for cells in _elements(archive, name, "cellXfs") for found in cells]
    return {
        str(style)
        for style, number in enumerate(shown)
        if int(number) in _DATES or re.search("[ymdhs]", formats.get(number, ""), re.IGNORECASE)
    }


def _first_day(archive: ZipFile) -> datetime:
    """Day 0: Excel takes 1900 for a leap year, and old files of the Mac begin in 1904."""
    properties = next(_elements(archive, _BOOK, "workbookPr"), None)
    is_1904 = properties is not None and properties.get("date1904") in ("1", "true")
    return datetime(1904, 1, 1) if is_1904 else datetime(1899, 12, 30)  # noqa: DTZ001 - a clock on a wall


def _value(cell: Element, strings: list[str], dates: set[str], start: datetime) -> str:
    kind = cell.get("t", "n")
    if kind == "inlineStr":
        return "".join(map(_text, (part for part in cell if _name(part) == "is")))
    written = next((part.text or "" for part in cell if _name(part) == "v"), "")
    if not written or kind in ("str", "e", "d"):
        return written
    if kind == "s":
        return strings[int(written)]
    if kind == "n" and cell.get("s") in dates:
        moment = start + timedelta(milliseconds=round(float(written) * 86_400_000))
        # A time alone has no day.
        return moment.isoformat(" ") if float(written) >= 1 else moment.time().isoformat()
    if kind == "n":
        # Excel counts with 15 digits, and writes 17: 0.1 + 0.2 is 0.3 there.
        return f"{float(written):.15g}"
    return written


def _column(letters: str) -> int:
    number = 0
    for letter in letters:
        number = number * 26 + ord(letter) - ord("A") + 1
    return number - 1
