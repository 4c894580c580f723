"""Opening RDF files, pipes and the members of zip archives."""

from __future__ import annotations

import io
import sys
import zlib
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import IO, TYPE_CHECKING, Final
from urllib.parse import quote

from pyoxigraph import Quad, RdfFormat, parse

from .chunks import open_chunks, read_chunks
from .compression import ZIP_MAGICS, UnreadableFile, decompress, read_zip_member, remove_compression_extension
from .encodings import convert_to_utf_8
from .rdf_xml import open_rdf_xml
from .spool import Spool

if TYPE_CHECKING:
    from zipfile import ZipFile

_RDF_MEMBER_EXTENSIONS: Final = (".nt", ".nq", ".ttl", ".trig", ".n3", ".rdf", ".owl", ".jsonld")
_GZIP_WINDOW_BITS: Final = 31


@dataclass(frozen=True, slots=True)
class RdfFile:
    """One RDF document that can be read repeatedly.

    Attributes:
        name: The path as the user gave it, for messages. A member of an archive is `ARCHIVE/MEMBER`.
        base_iri: The IRI against which relative IRIs are resolved.
        size_bytes: The size of what `read_raw_chunks` yields.
        read_raw_chunks: Yields the content, which may still be compressed.
    """

    name: str
    base_iri: str
    size_bytes: int
    read_raw_chunks: Callable[[], Generator[bytes, None, None]]

    @classmethod
    def from_path(cls, path: Path) -> RdfFile:
        """Create an `RdfFile` for a regular file, without opening it."""
        read = partial(_read_file, lambda: path.open("rb"))
        return cls(str(path), path.resolve().as_uri(), path.stat().st_size, read)

    @classmethod
    def from_bytes(cls, name: str, data: bytes) -> RdfFile:
        """Create an `RdfFile` without a base IRI for content that is in memory."""
        return cls(name, "", len(data), partial(_read_file, lambda: io.BytesIO(data)))

    @contextmanager
    def open(self, on_progress: Callable[[int], None] = lambda _: None) -> Iterator[IO[bytes]]:
        """Open the document as uncompressed UTF-8 without a byte order mark.

        Args:
            on_progress: Called with the size of each raw chunk that is read.

        Raises:
            UnreadableFile, OSError: The file cannot be read. Reading from the result can raise these too.
        """

        def report_progress(chunk: bytes) -> bytes:
            on_progress(len(chunk))
            return chunk

        with closing(self.read_raw_chunks()) as chunks:
            yield open_chunks(convert_to_utf_8(decompress(map(report_progress, chunks))))

    def open_for_parser(
        self, format_: RdfFormat, on_progress: Callable[[int], None] = lambda _: None
    ) -> AbstractContextManager[IO[bytes]]:
        """Open the document like `open`, in the form that Oxigraph must get. The caller parses it within the block."""
        if format_ != RdfFormat.RDF_XML:
            return self.open(on_progress)
        return open_rdf_xml(partial(self.open, on_progress), self.base_iri)

    def read_quads(self, format_: RdfFormat, on_progress: Callable[[int], None] = lambda _: None) -> Iterator[Quad]:
        """Yield the document's quads. Raise `SyntaxError` if it is invalid, and the errors of `open`."""
        with self.open_for_parser(format_, on_progress) as source:
            yield from parse(source, format_, base_iri=self.base_iri)


class RdfFileOpener:
    """A factory of `RdfFile`s. The files are readable until the opener is closed.

    Args:
        warn: Called with a message for each member of an archive that is left out.
    """

    def __init__(self, warn: Callable[[str], None] = lambda _: None) -> None:
        self._warn = warn
        self._spool = Spool()
        self._members_by_iri: dict[str, RdfFile] = {}
        # Only the archive that was used last stays open, because there can be thousands.
        self._archive: tuple[Callable[[], IO[bytes]], ZipFile] | None = None
        self._archive_closer = ExitStack()

    def open_path(self, path: Path) -> list[RdfFile]:
        """Return the documents in a file or pipe: one, or those of a zip archive. Raise `UnreadableFile`, `OSError`."""
        if path.is_file():
            return self._unpack(RdfFile.from_path(path), lambda: path.open("rb"))
        with path.open("rb") as pipe:
            return self._copy_pipe(pipe, str(path), Path.cwd() / path.name)

    def open_standard_input(self) -> list[RdfFile]:
        """Read standard input to its end, and return its documents like `open_path`."""
        return self._copy_pipe(sys.stdin.buffer, "standard input", Path.cwd() / "stdin")

    def open_bytes(self, name: str, data: bytes) -> list[RdfFile]:
        """Return the documents in the content of a file, like `open_path`."""
        return self._unpack(RdfFile.from_bytes(name, data), lambda: io.BytesIO(data))

    def find_member(self, iri: str) -> RdfFile | None:
        """Return the member of an archive that has this base IRI, even if `open_path` has left it out."""
        return self._members_by_iri.get(iri)

    def create_temporary_file(self, name: str, chunks: Iterable[bytes], base_iri: str = "") -> RdfFile:
        """Store chunks in a temporary file, compressed. Raise `OSError` if there is no space."""
        open_copy, size = self._spool.add(_compress_quickly(chunks))
        return RdfFile(name, base_iri, size, partial(_read_file, open_copy))

    def replace_content(self, file: RdfFile, chunks: Iterable[bytes]) -> RdfFile:
        """Return a temporary file with the name and base IRI of `file`, and other content."""
        return self.create_temporary_file(file.name, chunks, file.base_iri)

    def _copy_pipe(self, pipe: IO[bytes], name: str, base: Path) -> list[RdfFile]:
        open_copy, size = self._spool.add(read_chunks(pipe))
        return self._unpack(RdfFile(name, base.as_uri(), size, partial(_read_file, open_copy)), open_copy)

    def _unpack(self, file: RdfFile, open_raw: Callable[[], IO[bytes]]) -> list[RdfFile]:
        with open_raw() as raw:
            if not raw.read(4).startswith(ZIP_MAGICS):
                return [file]
        members = []
        for info in self._open_archive(open_raw).infolist():
            # macOS adds a hidden file with the same extension for each file.
            if not info.is_dir() and not info.filename.rpartition("/")[2].startswith("."):
                iri = f"{file.base_iri}/{quote(info.filename)}"
                read = partial(self._read_member, open_raw, info.filename)
                members.append(RdfFile(f"{file.name}/{info.filename}", iri, info.file_size, read))
        if not members:
            raise UnreadableFile("the zip archive has no files")
        if len({member.name for member in members}) < len(members):
            raise UnreadableFile("the zip archive has several files with the same name")
        self._members_by_iri |= {member.base_iri: member for member in members}
        if not any(map(_has_rdf_extension, members)):
            return members
        for member in members:
            if not _has_rdf_extension(member):
                self._warn(f"{member.name} is left out, because its name has no RDF extension")
        return list(filter(_has_rdf_extension, members))

    def _open_archive(self, open_raw: Callable[[], IO[bytes]]) -> ZipFile:
        import zipfile

        if self._archive is None or self._archive[0] is not open_raw:
            self._archive = None
            self._archive_closer.close()
            raw = self._archive_closer.enter_context(open_raw())
            try:
                self._archive = open_raw, self._archive_closer.enter_context(zipfile.ZipFile(raw))
            except (zipfile.BadZipFile, NotImplementedError, ValueError) as error:
                raise UnreadableFile("the zip archive is cut off or damaged") from error
        return self._archive[1]

    def _read_member(self, open_raw: Callable[[], IO[bytes]], name: str) -> Generator[bytes, None, None]:
        archive = self._open_archive(open_raw)
        try:
            yield from read_zip_member(archive, name)
        except RuntimeError as error:  # a password, or an unknown method of compression
            raise UnreadableFile(f"cannot unpack the file: {error}") from error
        except Exception as error:  # each method of compression has its own errors
            raise UnreadableFile(f"the zip archive is damaged: {error}") from error

    def close(self) -> None:
        """Delete the temporary copies. The files cannot be read afterwards."""
        self._archive_closer.close()
        self._spool.close()


def _read_file(open_raw: Callable[[], IO[bytes]]) -> Generator[bytes, None, None]:
    with open_raw() as raw:
        raw.seek(0)  # on macOS, each opening of /dev/stdin shares one position
        yield from read_chunks(raw)


def _has_rdf_extension(file: RdfFile) -> bool:
    return remove_compression_extension(file.name).lower().endswith(_RDF_MEMBER_EXTENSIONS)


def _compress_quickly(chunks: Iterable[bytes]) -> Iterator[bytes]:
    compressor = zlib.compressobj(level=1, wbits=_GZIP_WINDOW_BITS)
    yield from filter(None, map(compressor.compress, chunks))
    yield compressor.flush()
