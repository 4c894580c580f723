"""The RDF documents in the files of a form, which are found as `triplewire load` finds them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, suppress

from pyoxigraph import RdfFormat

from triplewire.broker.errors import MalformedRequest, RequestTooLarge, UnsupportedMediaType
from triplewire.broker.wire.media import rdf_format

from .compression import ZIP_MAGICS, UnreadableFile, decompress
from .files import RdfFile, RdfFileOpener
from .formats import SUPPORTED_EXTENSIONS, detect_format, detect_format_by_content


class UploadUnpacker:
    """An unpacker of the files of one request, which may have `max_bytes` in all after decompression."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._unpacked_bytes = 0

    def unpack(self, data: bytes, file_name: str, content_type: str | None) -> Iterator[tuple[str, bytes, RdfFormat]]:
        """Yield the name, the content in its original encoding, and the format of each document in a file or archive.

        Raises:
            UnsupportedMediaType: The format of a document cannot be detected.
            MalformedRequest: The file is cut off or damaged.
            RequestTooLarge: The files of the request exceed the limit.
        """
        try:
            with closing(RdfFileOpener()) as opener:
                for file in opener.open_bytes(file_name, data):
                    content = b"".join(self._decompress(file))
                    declared_type = None if data.startswith(ZIP_MAGICS) else content_type
                    yield file.name, content, _find_format(RdfFile.from_bytes(file.name, content), declared_type)
        except UnreadableFile as error:
            raise MalformedRequest(f"cannot read the file {file_name!r:.100}: {error}") from error

    def _decompress(self, file: RdfFile) -> Iterator[bytes]:
        start = self._unpacked_bytes
        raw_bytes = content_bytes = 0

        def check_size() -> None:
            # A member of an archive can be compressed again, and be much larger than its content.
            self._unpacked_bytes = start + max(raw_bytes, content_bytes)
            if self._unpacked_bytes > self._max_bytes:
                raise RequestTooLarge(f"the unpacked files are over {self._max_bytes} bytes (limits.body_bytes)")

        def count_raw_chunk(chunk: bytes) -> bytes:
            nonlocal raw_bytes
            raw_bytes += len(chunk)
            check_size()
            return chunk

        with closing(file.read_raw_chunks()) as raw_chunks:
            for chunk in decompress(map(count_raw_chunk, raw_chunks)):
                content_bytes += len(chunk)
                check_size()
                yield chunk


def _find_format(file: RdfFile, content_type: str | None) -> RdfFormat:
    try:
        format_ = rdf_format(content_type)
    except UnsupportedMediaType as error:
        # A part without a file name is a field of the form, and not a file.
        if file.name and (detected_format := detect_format(file)):
            return detected_format
        advice = f"or the extensions {SUPPORTED_EXTENSIONS}"
        raise UnsupportedMediaType(f"the file {file.name!r:.100}: {error.description}, {advice}") from error
    # A browser derives this type from the extension .owl or .rdf, although such a file can have any format.
    if format_ == RdfFormat.RDF_XML:
        with suppress(UnreadableFile):  # the charset may explain it
            return detect_format_by_content(file) or format_
    return format_
