"""Opens and unpacks the local files of a source. No other module of the import detects how a file is packed.

The packing is detected from a file's first bytes, because browsers unpack downloads without renaming them. There are
two ways to read the content:

- `open_source_file` decompresses gzip, bzip2 and xz while the caller reads. Spark does the same for gzip and bzip2,
  but trusts the suffix.
- `unpack_source` writes everything else into a temporary folder: the members of zip archives, the chosen sheets of each
  workbook as CSV, and compressed files that the reader cannot handle. A source has one path, so its other files are
  copied there too. A source without such files is read in place.

A copy is named so that the column `$file` has the same value as for the original. The copies also keep the order of
the originals.
"""

from __future__ import annotations

import codecs
import io
import os
import shutil
import tempfile
import zlib
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path, PurePath
from typing import Final, cast
from zipfile import BadZipFile, ZipFile

from triplewire.broker.rdf_files.chunks import open_chunks, read_chunks
from triplewire.broker.rdf_files.compression import (
    ZIP_MAGICS,
    UnreadableFile,
    compress_by_name,
    decompress,
    detect_compression,
)
from triplewire.broker.runtime.text_files import detect_encoding
from triplewire.broker.values.listings import shorten_listing
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.origins import FileOrigins
from triplewire.clients.historic.part_files import is_local_path, to_local_path
from triplewire.clients.historic.plan import MappingSource

from .lake_tables import has_local_match, refuse_archived_lake_tables, refuse_lake_tables
from .local_files import LocalListing, is_hidden_name, is_housekeeping_name, list_local_files
from .partitions import COLUMNAR_FORMATS, Partitions, is_partition_name
from .spreadsheets import SPREADSHEET_SUFFIXES, UNREADABLE_WORKBOOK_ADVICE, describe_unread_sheets, open_workbook

_ARCHIVE_SUFFIXES: Final = (".zip", *SPREADSHEET_SUFFIXES)
_COMPRESSION_SUFFIXES: Final = (".gz", ".bz2", ".xz")
_SUFFIXES_FOR_BOTH_ENGINES: Final = (".gz", ".bz2")
SUFFIXES_ONLY_FOR_SPARK: Final = (".zst", ".lz4", ".snappy", ".deflate")
SUFFIXES_READ_BY_SPARK: Final = _SUFFIXES_FOR_BOTH_ENGINES + SUFFIXES_ONLY_FOR_SPARK
_XLSX_WORKBOOK_MEMBER: Final = "xl/workbook.xml"
_EXCEL_LOCK_FILE_PREFIX: Final = "~$"
_MAGIC_BYTES: Final = 16
_GZIP_WINDOW_BITS: Final = 16 + zlib.MAX_WBITS
_MAX_LISTED_NAMES: Final = 5
_MAX_ARCHIVE_DEPTH: Final = 4
# zipfile raises a RuntimeError for an encrypted member and for an unknown compression.
_UNPACKING_ERRORS: Final = (UnreadableFile, BadZipFile, EOFError, zlib.error, OSError, RuntimeError)


@dataclass(frozen=True, slots=True)
class _Content:
    """An open file or member of an archive, which may be compressed. `copy_path` is the relative path of its copy."""

    stream: io.BufferedReader
    original: str
    copy_path: PurePath
    is_workbook: bool = False
    is_hidden: bool = False


def remove_compression_suffix(name: str) -> str:
    """Return a file name or a path without `.gz`, `.bz2` or `.xz`."""
    stem, dot, suffix = name.rpartition(".")
    return stem if dot + suffix.lower() in _COMPRESSION_SUFFIXES else name


def build_file_name_cell(file: PurePath) -> str:
    """Return the value of the column `$file` for the rows of a file."""
    return PurePath(remove_compression_suffix(file.name)).stem


def has_packed_suffix(path: str) -> bool:
    """Return whether a name says that a file is packed in a way that Spark cannot read."""
    is_packed = path.lower().endswith(_ARCHIVE_SUFFIXES + _COMPRESSION_SUFFIXES)
    return is_packed and not path.endswith(_SUFFIXES_FOR_BOTH_ENGINES)


def read_content_heads(path: Path, max_count: int, size: int) -> list[tuple[str, bytes]]:
    """Return the name and the first decompressed bytes of the first files at a path, or of their members.

    The head of a workbook is empty.

    Raises:
        SourceError: A file cannot be read.
    """
    heads: list[tuple[str, bytes]] = []
    with _translate_errors(str(path)):
        for file in list_local_files(str(path)):
            with closing(_read_contents(file, str(file), PurePath(file.name))) as contents:
                for content in contents:
                    if content.is_hidden:
                        continue
                    head = b"" if content.is_workbook else _open_decompressed(content.stream).read(size)
                    heads.append((remove_compression_suffix(content.copy_path.name), head))
                    if len(heads) == max_count:
                        return heads
    return heads


def read_stored_sample(file: Path, size: int) -> bytes | None:
    """Read the first `size` bytes of a file as it is stored, and decompress them if the file is in gzip format.

    Return None for a file that is packed in any other way, because those formats decompress only whole blocks.

    Raises:
        SourceError: The file cannot be read.
    """
    with _translate_errors(str(file)), file.open("rb") as stream:
        head = stream.read(size)
        compression = detect_compression(head)
        if compression == ".gz":
            return zlib.decompressobj(_GZIP_WINDOW_BITS).decompress(head)
    is_packed = compression or _is_archive(file.name, head) or file.suffix in SUFFIXES_ONLY_FOR_SPARK
    return None if is_packed else head


def has_compressed_suffix(name: str) -> bool:
    """Return whether a name says that a file is an archive, a workbook or compressed in any way."""
    return name.lower().endswith(_ARCHIVE_SUFFIXES + _COMPRESSION_SUFFIXES + SUFFIXES_ONLY_FOR_SPARK)


def _open_decompressed(stream: io.BufferedReader) -> io.BufferedReader:
    """Return a stream that decompresses another, or that same stream if it is not compressed.

    Raises:
        UnreadableFile: The data is damaged or unsupported. Reading from the result can raise this too.
    """
    if not detect_compression(stream.peek(_MAGIC_BYTES)):
        return stream
    return cast("io.BufferedReader", open_chunks(decompress(read_chunks(stream))))


@contextmanager
def open_source_file(file: Path) -> Iterator[tuple[io.BufferedReader, Callable[[], int]]]:
    """Yield the decompressed content of a file, and a function that returns how many stored bytes have been read.

    Raises:
        SourceError: The file cannot be read, at once or within the block.
    """
    try:
        with file.open("rb") as stored:
            yield _open_decompressed(stored), stored.tell
    except (OSError, UnreadableFile) as error:
        raise SourceError(f"{file} can't be read: {error}") from error


def decode_content(content: io.BufferedReader, encoding: str, errors: str) -> io.TextIOWrapper:
    """Return the text of a stream, without a byte order mark. Content in UTF-16 overrides `encoding`.

    Raises:
        LookupError: The encoding is unknown.
    """
    head = content.peek(_MAGIC_BYTES)
    detected_encoding = detect_encoding(head)
    if detected_encoding == "utf-8-sig":
        content.read(len(codecs.BOM_UTF8))
    return io.TextIOWrapper(
        content, encoding if detected_encoding.startswith("utf-8") else detected_encoding, errors, ""
    )


@contextmanager
def open_unpacked_files(
    path: Path, format_: str, sheets: tuple[str, ...] = ()
) -> Iterator[tuple[MappingSource, tuple[Path, ...]]]:
    """Unpack a file, a folder or a glob for a draft, and yield the source and its files.

    Raises:
        SourceError: There is no file with content, or a file cannot be unpacked.
    """
    with unpack_source(MappingSource(path.name, str(path), format_, sheets=sheets)) as source:
        files = tuple(list_local_files(source.path))
        if not files:
            raise SourceError(f"{path}: the source is empty: there is no file or sheet with content")
        yield source, files


@contextmanager
def unpack_source(source: MappingSource, *, for_spark: bool = False) -> Iterator[MappingSource]:
    """Yield a source whose files `open_source_file` can read, or Spark if `for_spark` is set.

    The copies are deleted when the block exits. An error that the block raises names the user's files in place of the
    copies. The source's `notes` name the files and sheets that are not read.

    Raises:
        SourceError: A file cannot be listed or unpacked, or belongs to a Delta, Iceberg or Hudi table.
    """
    listing = _list_unpackable_files(source)
    files = listing.files
    skipped = list(map(str, listing.skipped))
    if files != [to_local_path(source.path)]:
        refuse_lake_tables(map(_normalize_path, files), has_local_match)
    if not any(_needs_unpacking(file, source, for_spark=for_spark) for file in files):
        yield _add_folder_notes(source, files, skipped)
        return
    with tempfile.TemporaryDirectory(prefix="triplewire-") as folder_name:
        folder = Path(folder_name)
        originals: dict[Path, str] = {}
        workbooks = set()
        for file, copy_path in plan_copies(source, files).items():
            original = source.origins.find_original(file)
            # An archive's name must not become a partition. The IRIs of blank nodes depend on the paths of RDF files.
            is_flat = len(files) == 1 or source.format in COLUMNAR_FORMATS
            for content in _read_contents(file, original, copy_path, is_flat=is_flat):
                if content.is_hidden:
                    skipped.append(content.original)
                    continue
                with _translate_errors(content.original):
                    target = _write_copy(content, source, folder, for_spark=for_spark)
                originals[target] = content.original
                if content.is_workbook:
                    workbooks.add(target)
        source = _add_folder_notes(redirect_source(source, folder, originals), list(originals), skipped)
        if workbooks:
            with source.origins.restore_names_in_errors():
                source = _convert_workbooks(source, workbooks, originals)
        with source.origins.restore_names_in_errors():
            try:
                yield source
            except SourceError as error:  # The missing table or column may be on another sheet.
                error.args = ("; ".join([str(error), *source.notes[:_MAX_LISTED_NAMES]]),)
                raise


def _add_folder_notes(source: MappingSource, files: Sequence[Path], skipped: Sequence[str]) -> MappingSource:
    notes = list(source.notes)
    if skipped:
        names = ", ".join(shorten_listing(skipped, _MAX_LISTED_NAMES))
        notes.append(f"not read, because a name that starts with _ is hidden: {names}")
    if source.format in ("csv", "json", "jsonl") and (columns := Partitions(source.path, files).types):
        notes.append(
            f"{source.name}: the names of folders state {', '.join(columns)}, but give CSV and JSON files no columns: "
            "if the rows lack these values, use Spark's reader by setting `options`"
        )
    return replace(source, notes=tuple(notes))


def redirect_source(source: MappingSource, folder: Path, originals: Mapping[Path, str]) -> MappingSource:
    """Return a source that reads the copies in a temporary folder. `originals` has the origin of each copy."""
    names = {copy.relative_to(folder).as_posix(): original for copy, original in originals.items()}
    origins = FileOrigins(str(folder), source.origins.source_path or source.path, names)
    return replace(source, path=str(folder), origins=origins)


def plan_copies(source: MappingSource, files: Sequence[Path]) -> dict[Path, PurePath]:
    """Return for each file of a source the relative path of a copy, in the same subfolders and partitions."""
    path = to_local_path(source.path)
    root = (
        path.absolute() if path.is_dir() else Path(os.path.commonpath([_normalize_path(file).parent for file in files]))
    )
    # All matches of a glob can be in one partition.
    common_partitions = Partitions(source.path, ()).list_names(root) if source.format in COLUMNAR_FORMATS else []
    copy_paths = {}
    for file in files:
        *subfolders, name = (file.absolute() if path.is_dir() else _normalize_path(file)).relative_to(root).parts
        copy_paths[file] = PurePath(*common_partitions, *map(_make_visible, subfolders), name)
    return copy_paths


def _read_contents(file: Path, original: str, copy_path: PurePath, *, is_flat: bool = False) -> Generator[_Content]:
    """Yield a file, or if it is a zip archive, its members and those of the archives within it.

    Each stream is closed when the next is requested. The members are placed in a folder with the name of their archive,
    or if `is_flat` is set, where the archive would be.

    Raises:
        SourceError: The file cannot be read, or an archive is damaged.
    """
    with _translate_errors(original), file.open("rb") as stream:
        yield from _expand_archives(_Content(stream, original, copy_path), 0, is_flat=is_flat)


def _expand_archives(content: _Content, depth: int, *, is_flat: bool) -> Iterator[_Content]:
    if content.copy_path.name.startswith(_EXCEL_LOCK_FILE_PREFIX):
        return
    if not _is_archive(content.copy_path.name, content.stream.peek(_MAGIC_BYTES)):
        yield content
        return
    if depth == _MAX_ARCHIVE_DEPTH:
        raise SourceError(f"{content.original} is nested in {depth} archives: unpack the outer ones first")
    is_named_as_workbook = content.copy_path.suffix.lower() in SPREADSHEET_SUFFIXES
    advice = f"; {UNREADABLE_WORKBOOK_ADVICE}" if is_named_as_workbook else ""
    with _translate_errors(content.original, advice), ExitStack() as stack:
        if depth:  # An archive is read out of order, and each seek in a member would decompress it again.
            spooled = stack.enter_context(tempfile.TemporaryFile(buffering=0))
            shutil.copyfileobj(content.stream, spooled)
            content = replace(content, stream=io.BufferedReader(spooled))
        archive = stack.enter_context(ZipFile(content.stream))
        if _XLSX_WORKBOOK_MEMBER in archive.namelist():
            content.stream.seek(0)
            yield replace(content, is_workbook=True)
            return
        folder = (
            content.copy_path.parent if is_flat else content.copy_path.with_name(_make_visible(content.copy_path.name))
        )
        paths = [PurePath("/", name) for name in archive.namelist()]
        refuse_archived_lake_tables(paths, content.original)
        for member, path in zip(archive.infolist(), paths, strict=True):
            if not member.file_size or any(is_housekeeping_name(name) for name in path.parts if name != ".."):
                continue
            # Only partitions are kept as folders. On Windows, a name with a drive would lead out of the folder.
            partitions = [name for name in path.parent.parts if is_partition_name(name) and not PurePath(name).drive]
            copy_path = folder.joinpath(*partitions, path.name)
            with cast("io.BufferedReader", archive.open(member)) as stream:
                inner = _Content(stream, f"{content.original}/{member.filename}", copy_path)
                if not path.name or is_hidden_name(path.name):
                    yield replace(inner, is_hidden=True)
                else:
                    yield from _expand_archives(inner, depth + 1, is_flat=is_flat)


def _list_unpackable_files(source: MappingSource) -> LocalListing:
    if not is_local_path(source.path):
        return LocalListing()
    if source.uses_spark_reader or source.format == "journal":
        # The path may name a table, or a folder whose layout only the reader knows.
        path = to_local_path(source.path)
        return LocalListing([path] if has_packed_suffix(path.name) and path.is_file() else [])
    return LocalListing.read(source.path)


def _needs_unpacking(file: Path, source: MappingSource, *, for_spark: bool) -> bool:
    with _translate_errors(str(file)):
        magic = _read_magic(file)
    return _is_archive(file.name, magic) or _needs_decompression(file.name, magic, source, for_spark=for_spark)


def _needs_decompression(name: str, magic: bytes, source: MappingSource, *, for_spark: bool) -> bool:
    """Return whether the reader would fail on a file as it is stored and named."""
    compression = detect_compression(magic)
    if source.format in COLUMNAR_FORMATS:
        return bool(compression)  # Writers also name a file .gz if only its columns are compressed.
    if not for_spark:
        return False
    suffix = PurePath(name).suffix
    if suffix.lower() in _COMPRESSION_SUFFIXES:
        return suffix != compression or suffix not in _SUFFIXES_FOR_BOTH_ENGINES
    return bool(compression)


def _is_archive(name: str, magic: bytes) -> bool:
    return magic.startswith(ZIP_MAGICS) or name.lower().endswith(_ARCHIVE_SUFFIXES)


def _read_magic(file: Path) -> bytes:
    with file.open("rb", buffering=0) as stream:
        return stream.read(_MAGIC_BYTES)


def _write_copy(content: _Content, source: MappingSource, folder: Path, *, for_spark: bool) -> Path:
    """Copy a file or member into `folder`, and return the copy. A workbook gets the name of its future CSV file."""
    stream = content.stream
    name = content.copy_path.name
    if content.is_workbook:
        name = f"{content.copy_path.stem}.csv"
    elif _needs_decompression(name, stream.peek(_MAGIC_BYTES), source, for_spark=for_spark):
        stream = _open_decompressed(stream)
        name = remove_compression_suffix(name)
    if name != _make_visible(name):
        raise SourceError(f"{content.original}: a name that starts with {name[0]!r} is hidden: rename the file")
    target = folder / content.copy_path.with_name(name)
    numbers = count(2)
    while target.exists():  # `may.csv` and `may.xlsx` must both keep their `$file`.
        target = folder / content.copy_path.parent / f"{name.replace('=', '-').lstrip('_')}-{next(numbers)}" / name
    target.parent.mkdir(parents=True, exist_ok=True)
    with target.open("wb") as copy:
        shutil.copyfileobj(stream, copy)
    return target


def _convert_workbooks(source: MappingSource, workbooks: set[Path], originals: Mapping[Path, str]) -> MappingSource:
    """Replace the copies of workbooks with CSV, and return the source with a dialect that fits all its files."""
    other_files = originals.keys() - workbooks
    if not other_files:
        source = replace(source, format="csv", delimiter=",", quote='"', encoding="UTF-8", multiline=True)
    elif source.format != "csv":
        raise SourceError(f"{min(workbooks)} is a workbook, but the other files are read as {source.format}")
    delimiter = source.delimiter if len(source.delimiter) == 1 else ","
    is_multiline = source.multiline
    new_originals = {file: originals[file] for file in other_files}
    unread_sheets = {}
    for file in sorted(workbooks):
        with _translate_errors(str(file)), open_workbook(file.read_bytes(), str(file)) as workbook:
            file.unlink()
            titles = workbook.choose_sheets(source.sheets)
            unread_sheets[originals[file]] = tuple(title for title in workbook.filled_sheets if title not in titles)
            for number, title in enumerate(titles):
                # A folder for each sheet keeps the order of the sheets, and the workbook's `$file`.
                target = file / f"{number:05}" / file.name if source.sheets else file
                target.parent.mkdir(parents=True, exist_ok=True)
                new_originals[target] = f"{originals[file]}/{title}" if source.sheets else originals[file]
                with target.open("w", encoding="utf-8", newline="") as table:
                    is_multiline |= workbook.write_sheet_as_csv(title, table, delimiter, source.quote or '"')
    if source.encoding.upper().replace("-", "") != "UTF8":  # That encoding may lack characters of the workbooks.
        for file in sorted(other_files):
            _convert_to_utf_8(file, source.encoding)
    source = redirect_source(source, Path(source.path), new_originals)
    notes = (*source.notes, *describe_unread_sheets(unread_sheets))
    return replace(source, encoding="UTF-8", multiline=is_multiline, notes=notes)


def _convert_to_utf_8(file: Path, encoding: str) -> None:
    """Rewrite a text file. Bytes that are invalid in `encoding` stay, so that their rows are rejected."""
    converted = file.with_name(f".{file.name}")
    try:
        with open_source_file(file) as (content, _), converted.open("wb") as copy:
            text = decode_content(content, encoding, "surrogateescape")
            with compress_by_name(copy, file.name) as output:  # Spark trusts the suffix.
                output.writelines(line.encode(errors="surrogateescape") for line in text)
    except (LookupError, UnicodeError) as error:
        raise SourceError(f"{file} can't be read: {error}") from error
    converted.replace(file)


def _normalize_path(file: Path) -> Path:
    """Return an absolute path without `..`, and keep symbolic links, whose names give `$file`."""
    return Path(os.path.normpath(file.absolute()))


def _make_visible(name: str) -> str:
    """Return a name that Spark does not skip."""
    return f"x{name}" if is_hidden_name(name) else name


@contextmanager
def _translate_errors(name: str, advice: str = "") -> Iterator[None]:
    try:
        yield
    except _UNPACKING_ERRORS as error:
        raise SourceError(f"{name} can't be unpacked: {error}{advice}") from error
