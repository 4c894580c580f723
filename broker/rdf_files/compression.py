"""Compressed files: gzip, bzip2, xz and zip.

Reading detects the compression from a file's first bytes, because a browser may unpack a download and keep its name.
Writing chooses it by the file's extension. The less common modules are imported on demand, since Python can be built
without them.
"""

from __future__ import annotations

import copy
import gzip
import re
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import chain
from typing import IO, TYPE_CHECKING, Final, Protocol, cast

from .chunks import CHUNK_BYTES, open_chunks, peek, read_chunks

if TYPE_CHECKING:
    from zipfile import ZipFile

COMPRESSION_EXTENSIONS: Final = (".gz", ".bz2", ".xz", ".zip")
ZIP_MAGICS: Final = (b"PK\x03\x04", b"PK\x05\x06")
_GZIP_MAGIC: Final = b"\x1f\x8b"
_BZIP2_MAGIC_PATTERN: Final = re.compile(rb"BZh[1-9](?:1AY|\x17|\Z)")
_XZ_MAGIC: Final = b"\xfd7zXZ\x00"
_ZSTANDARD_MAGIC: Final = b"\x28\xb5\x2f\xfd"
_TAR_MAGIC_PATTERN: Final = re.compile(rb".{257}ustar(?:\x00|  \x00)", re.DOTALL)
_MAGIC_BYTES: Final = 265


class UnreadableFile(Exception):
    """A file is cut off, damaged, or packed in an unsupported way. The message does not name the file."""


class _Decompressor(Protocol):
    @property
    def eof(self) -> bool: ...

    @property
    def unused_data(self) -> bytes: ...

    @property
    def needs_input(self) -> bool: ...

    def decompress(self, data: bytes, max_length: int) -> bytes: ...


def remove_compression_extension(name: str) -> str:
    """Return a file name without an extension such as `.gz`."""
    stem, dot, extension = name.rpartition(".")
    return stem if dot + extension.lower() in COMPRESSION_EXTENSIONS else name


def detect_compression(head: bytes) -> str:
    """Return `.gz`, `.bz2` or `.xz` if a file starts like that format, and otherwise an empty string."""
    if head.startswith(_GZIP_MAGIC):
        return ".gz"
    if _BZIP2_MAGIC_PATTERN.match(head):
        return ".bz2"
    return ".xz" if head.startswith(_XZ_MAGIC) else ""


def decompress(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Return the content of a file that may be compressed with gzip, bzip2 or xz.

    Raises:
        UnreadableFile: The data is truncated, damaged or unsupported. Iterating over the result can raise this too.
    """
    head, chunks = peek(chunks, _MAGIC_BYTES)
    compression = detect_compression(head)
    if compression == ".gz":
        chunks = _decompress_gzip(chunks)
    elif compression == ".bz2":
        import bz2

        chunks = _decompress_streams(chunks, "bzip2", bz2.BZ2Decompressor, OSError)
    elif compression == ".xz":
        import lzma

        chunks = _decompress_streams(chunks, "xz", lzma.LZMADecompressor, lzma.LZMAError)
    head, chunks = peek(chunks, _MAGIC_BYTES)
    if head.startswith(_ZSTANDARD_MAGIC):
        raise UnreadableFile("Zstandard is not supported: unpack the file with `zstd -d`")
    if _TAR_MAGIC_PATTERN.match(head) or head.startswith(ZIP_MAGICS):
        raise UnreadableFile("a tar archive, or a zip archive that is packed again, is not supported: unpack it first")
    return chunks


def read_zip_member(archive: ZipFile, name: str) -> Iterator[bytes]:
    """Yield the content of a member in chunks of a bounded size. Raise the errors of `zipfile`, or `UnreadableFile`."""
    import zipfile

    info = archive.getinfo(name)
    if info.compress_type not in {zipfile.ZIP_BZIP2, zipfile.ZIP_LZMA}:
        with archive.open(name) as member:
            yield from read_chunks(member)
        return
    # With these methods, `zipfile` unpacks all that it has read in one step, and a kilobyte can be a gigabyte.
    packed = copy.copy(info)
    packed.compress_type = zipfile.ZIP_STORED
    packed.file_size = info.compress_size
    del packed.CRC
    checksum = 0
    with archive.open(packed) as member:
        for chunk in _decompress_member(member, info.file_size, is_lzma=info.compress_type == zipfile.ZIP_LZMA):
            checksum = zlib.crc32(chunk, checksum)
            yield chunk
    if checksum != info.CRC:
        raise UnreadableFile("a checksum is wrong")


def _decompress_member(member: IO[bytes], size: int, *, is_lzma: bool) -> Iterator[bytes]:
    if not is_lzma:
        import bz2

        return _decompress_streams(read_chunks(member), "bzip2", bz2.BZ2Decompressor, OSError)
    import lzma

    # After a version and a length come the five bytes with which a .lzma file starts (APPNOTE 5.8.8).
    header = member.read(9)[4:] + size.to_bytes(8, "little")
    return read_chunks(lzma.LZMAFile(open_chunks(chain([header], read_chunks(member))), format=lzma.FORMAT_ALONE))


def _decompress_gzip(chunks: Iterator[bytes]) -> Iterator[bytes]:
    try:
        with gzip.GzipFile(fileobj=open_chunks(chunks)) as file:
            yield from read_chunks(file)
    except EOFError as error:
        raise UnreadableFile("the gzip data is cut off") from error
    except (gzip.BadGzipFile, zlib.error) as error:
        raise UnreadableFile(f"the gzip data is damaged: {error}") from error


def _decompress_streams(
    chunks: Iterator[bytes], name: str, create_decompressor: Callable[[], _Decompressor], error_class: type[Exception]
) -> Iterator[bytes]:
    """Decompress one or more streams, as parallel compressors write them.

    `bz2.open` and `lzma.open` would stop silently if the header of a later stream is damaged.
    """
    decompressor = None
    for chunk in chunks:
        data = chunk
        while data or (decompressor is not None and not decompressor.needs_input):
            if decompressor is None:
                data = data.lstrip(b"\0")  # padding between streams
                if not data:
                    break
                decompressor = create_decompressor()
            try:
                content = decompressor.decompress(data, CHUNK_BYTES)
            except error_class as error:
                raise UnreadableFile(f"the {name} data is damaged: {error}") from error
            yield content
            data = b""
            if decompressor.eof:
                data = decompressor.unused_data
                decompressor = None
    if decompressor is not None:
        raise UnreadableFile(f"the {name} data is cut off")


@contextmanager
def compress_by_name(file: IO[bytes], name: str) -> Iterator[IO[bytes]]:
    """Yield a file that writes into `file`, with the compression that the extension of `name` stands for, if any."""
    content_name = remove_compression_extension(name)
    extension = name.removeprefix(content_name).lower()
    if extension == ".gz":
        with gzip.GzipFile(content_name, "wb", compresslevel=6, fileobj=file) as gzip_file:
            yield cast("IO[bytes]", gzip_file)
    elif extension == ".bz2":
        import bz2

        with bz2.BZ2File(file, "wb") as bzip2_file:
            yield bzip2_file
    elif extension == ".xz":
        import lzma

        with lzma.LZMAFile(file, "wb") as xz_file:
            yield xz_file
    elif extension == ".zip":
        import time
        import zipfile

        member = zipfile.ZipInfo(content_name, time.localtime()[:6])
        member.compress_type = zipfile.ZIP_DEFLATED
        with zipfile.ZipFile(file, "w") as archive, archive.open(member, "w", force_zip64=True) as member_file:
            yield member_file
    else:
        yield file
