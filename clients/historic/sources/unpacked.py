"""Unpacks sources that Spark cannot read directly: spreadsheets, zip files, and gzip files with an uppercase suffix.

The files are unpacked into a temporary folder that exists for the duration of the run.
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
from triplewire.clients.historic.part_files import is_local_path, to_local_path
from triplewire.clients.historic.plan import MappingPlan, MappingSource

_COMPRESSED_FILE_SUFFIXES: Final = (".zip", ".xlsx", ".xlsm", ".gz")
_XLSX_WORKBOOK_MEMBER: Final = "xl/workbook.xml"
_EXCEL_DATE_FORMAT_IDS: Final = frozenset((*range(14, 23), *range(45, 48)))
"""The IDs of the built-in number formats that show a date or a time (ECMA-376 part 1, 18.8.30)."""
_EXCEL_FORMAT_LITERAL_REGEX: Final = re.compile(r'"[^"]*"|\\.|\[[^\]]*\]')
_EXCEL_CELL_ADDRESS_REGEX: Final = re.compile(r"([A-Z]{1,3})[0-9]+")


@contextmanager
def unpack_sources(mapping: MappingPlan) -> Iterator[MappingPlan]:
    """Unpack the zip files, spreadsheets and `.GZ` files among a mapping's sources into temporary folders.

    Yield a copy of the mapping that reads the unpacked files.

    Raises:
        SourceError: A source cannot be unpacked.
    """
    with ExitStack() as stack:
        sources = []
        for source in mapping.sources:
            path = to_local_path(source.path) if is_local_path(source.path) else None
            if path is None or not _needs_unpacking(path):
                sources.append(source)
                continue
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="triplewire-")))
            sources.append(_unpack_source(source, path, folder / path.name))
        yield replace(mapping, sources=tuple(sources))


def _needs_unpacking(path: Path) -> bool:
    """Return whether a file is packed in a way that Spark cannot read. Spark itself handles the lowercase suffix .gz."""
    return path.suffix.lower() in _COMPRESSED_FILE_SUFFIXES and path.suffix != ".gz" and path.is_file()


def _unpack_source(source: MappingSource, path: Path, folder: Path) -> MappingSource:
    folder.mkdir()
    try:
        if path.suffix.lower() == ".gz":
            with gzip.open(path) as packed, (folder / path.stem).open("wb") as out:
                shutil.copyfileobj(packed, out)
            return replace(source, path=str(folder))
        with ZipFile(path) as archive:
            if _XLSX_WORKBOOK_MEMBER in archive.namelist():
                with (folder / f"{path.stem}.csv").open("w", encoding="utf-8", newline="") as table:
                    _write_sheet_as_csv(archive, table)
                csv_source = replace(source, delimiter=",", quote='"', encoding="UTF-8", multiline=True)
                return replace(csv_source, format="csv", path=str(folder))
            for number, member in enumerate(archive.infolist()):
                name = Path(member.filename).name
                if (
                    not member.is_dir()
                    and not name.startswith((".", "_"))
                    and "__MACOSX" not in member.filename
                ):
                    # The folder structure is flattened, so two members may have the same name.
                    target = folder / (name if not (folder / name).exists() else f"{number}-{name}")
                    with archive.open(member) as packed, target.open("wb") as out:
                        shutil.copyfileobj(packed, out)
    except (BadZipFile, gzip.BadGzipFile, EOFError, OSError, RuntimeError, NotImplementedError) as error:
        raise SourceError(f"{path} can't be unpacked: {error}") from error
    return replace(source, path=str(folder))


def _write_sheet_as_csv(archive: ZipFile, table: IO[str]) -> None:
    """Write the first sheet as CSV. Spreadsheet rows end at their last filled cell, so all are padded to the widest."""
    width = max(map(len, _iter_sheet_rows(archive)), default=0)
    writer = csv.writer(table, lineterminator="\n")
    writer.writerows([*row, *[""] * (width - len(row))] for row in _iter_sheet_rows(archive))


def _iter_sheet_rows(archive: ZipFile) -> Iterator[list[str]]:
    """Yield the rows of the first sheet of an .xlsx file (ECMA-376 part 1, 18), as cell values without formatting.

    Each row ends at its last filled cell. A number with a date style is converted to ISO 8601.

    Raises:
        SourceError: The file has no readable sheet.
    """
    try:
        strings = [
            _read_excel_rich_text(item) for item in _iter_xml_elements(archive, "xl/sharedStrings.xml", "si")
        ]
        date_styles = _find_excel_date_styles(archive)
        epoch = _read_excel_date_epoch(archive)
        for row in _iter_xml_elements(archive, _find_first_sheet(archive), "row"):
            cells: list[str] = []
            for cell in row:
                match = _EXCEL_CELL_ADDRESS_REGEX.fullmatch(cell.get("r", ""))
                index = _column_letters_to_index(match[1]) if match else len(cells)
                cells += [""] * (index - len(cells)) + [_read_cell_value(cell, strings, date_styles, epoch)]
            yield cells
    except (ParseError, KeyError, ValueError, IndexError, OverflowError) as error:
        raise SourceError(f"{archive.filename}: the spreadsheet can't be read: {error}") from error


def _iter_xml_elements(archive: ZipFile, name: str, tag: str) -> Iterator[Element]:
    """Yield the elements with a tag in any namespace from a zip member, and free each element after use."""
    if name not in archive.namelist():
        return
    with archive.open(name) as file:
        parents: list[Element] = []
        # The file is the user's own, and expat limits entity expansion.
        for event, element in iterparse(file, ("start", "end")):  # noqa: S314
            if event == "start":
                parents.append(element)
                continue
            parents.pop()
            if _local_tag_name(element) == tag:
                yield element
                if parents:
                    parents[-1].remove(element)


def _local_tag_name(element: Element) -> str:
    return element.tag.rpartition("}")[2]


def _read_excel_rich_text(element: Element) -> str:
    """Concatenate the runs of a rich text, without its phonetic annotations."""
    return "".join(
        text.text or ""
        for part in element
        if _local_tag_name(part) != "rPh"
        for text in part.iter()
        if _local_tag_name(text) == "t"
    )


def _find_first_sheet(archive: ZipFile) -> str:
    """Return the zip member name of the workbook's first sheet."""
    first_sheet = next(_iter_xml_elements(archive, _XLSX_WORKBOOK_MEMBER, "sheet"))
    relation_id = next(value for key, value in first_sheet.attrib.items() if key.endswith("}id"))
    for relationship in _iter_xml_elements(archive, "xl/_rels/workbook.xml.rels", "Relationship"):
        if relationship.get("Id") == relation_id:
            target = relationship.get("Target", "")
            return target.lstrip("/") if target.startswith("/") else f"xl/{target}"
    raise KeyError(relation_id)


def _find_excel_date_styles(archive: ZipFile) -> set[str]:
    """Return the indexes of the cell styles that display dates."""
    name = "xl/styles.xml"
    formats = {
        element.get("numFmtId"): _EXCEL_FORMAT_LITERAL_REGEX.sub("", element.get("formatCode", ""))
        for element in _iter_xml_elements(archive, name, "numFmt")
    }
    format_ids = [
        element.get("numFmtId", "0")
        for cells in _iter_xml_elements(archive, name, "cellXfs")
        for element in cells
    ]
    return {
        str(style)
        for style, number in enumerate(format_ids)
        if int(number) in _EXCEL_DATE_FORMAT_IDS
        or re.search("[ymdhs]", formats.get(number, ""), re.IGNORECASE)
    }


def _read_excel_date_epoch(archive: ZipFile) -> datetime:
    """Return day 0 of the workbook's dates. Excel treats 1900 as a leap year, and old Mac files count from 1904."""
    properties = next(_iter_xml_elements(archive, _XLSX_WORKBOOK_MEMBER, "workbookPr"), None)
    is_1904 = properties is not None and properties.get("date1904") in ("1", "true")
    return datetime(1904, 1, 1) if is_1904 else datetime(1899, 12, 30)  # noqa: DTZ001 - wall-clock time


def _read_cell_value(cell: Element, strings: list[str], date_styles: set[str], epoch: datetime) -> str:
    cell_type = cell.get("t", "n")
    if cell_type == "inlineStr":
        return "".join(map(_read_excel_rich_text, (part for part in cell if _local_tag_name(part) == "is")))
    raw = next((part.text or "" for part in cell if _local_tag_name(part) == "v"), "")
    if not raw or cell_type in ("str", "e", "d"):
        return raw
    if cell_type == "s":
        return strings[int(raw)]
    if cell_type == "n" and cell.get("s") in date_styles:
        timestamp = epoch + timedelta(milliseconds=round(float(raw) * 86_400_000))
        # A value below 1 is a time of day without a date.
        return timestamp.isoformat(" ") if float(raw) >= 1 else timestamp.time().isoformat()
    if cell_type == "n":
        # Excel calculates with 15 digits but stores 17, and shows 0.1 + 0.2 as 0.3.
        return f"{float(raw):.15g}"
    return raw


def _column_letters_to_index(letters: str) -> int:
    number = 0
    for letter in letters:
        number = number * 26 + ord(letter) - ord("A") + 1
    return number - 1
