"""Open RDF files, detecting their format, compression and character encoding."""

from __future__ import annotations

import codecs
import gzip
import io
import re
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Final, cast

from pyoxigraph import RdfFormat, parse

from triplewire.broker.text_files import detect_encoding
from triplewire.broker.wire.plain_json import MAX_EMPTY_GRAPH_BYTES, is_plain_json

RDF_FORMATS: Final = {
    "ntriples": RdfFormat.N_TRIPLES,
    "nquads": RdfFormat.N_QUADS,
    "turtle": RdfFormat.TURTLE,
    "trig": RdfFormat.TRIG,
    "rdfxml": RdfFormat.RDF_XML,
    "jsonld": RdfFormat.JSON_LD,
}
SUPPORTED_EXTENSIONS: Final = ".nt, .nq, .ttl, .trig, .rdf, .owl, .jsonld, each also with .gz"
# Protégé saves any format as .owl, and people save Turtle as .rdf.
_AMBIGUOUS_EXTENSIONS: Final = ("rdf", "xml", "txt")
# RFC 1952, 2.3.1.
_GZIP_MAGIC: Final = b"\x1f\x8b"
_SNIFF_BYTES: Final = 64 << 10
_XML_ENCODING_DECLARATION: Final = re.compile(rb"""^\s*<\?xml\s[^>]*?encoding\s*=\s*["']([A-Za-z0-9._-]+)["']""")
_NTRIPLES_TERM_PATTERN: Final = r'(?:<[^>\s]*>|_:\S+|"(?:[^"\\\n]|\\.)*"(?:\^\^<[^>\s]*>|@[\w-]+)?)'
# Tried in this order. TriG includes Turtle and N-Triples.
_FORMAT_DETECTION_PATTERNS: Final = (
    (re.compile(r"<(?:\?xml\b|!--|!DOCTYPE\b|[\w.-]+:RDF\b|[\w.:-]+\s)"), RdfFormat.RDF_XML),
    # In Turtle, `[]` is a subject, so more text follows it.
    (re.compile(r"(?!\[\s*\]\s*\S)[{\[]\s*(?:[\"{}\[\]]|$)"), RdfFormat.JSON_LD),
    (
        re.compile(
            rf"{_NTRIPLES_TERM_PATTERN}[ \t]+<[^>\s]*>[ \t]+{_NTRIPLES_TERM_PATTERN}[ \t]+(?:<[^>\s]*>|_:\S+)[ \t]*\."
        ),
        RdfFormat.N_QUADS,
    ),
    (
        re.compile(r"@prefix\b|@base\b|prefix\s|base\s+<|<[^>\s]*>|_:|\[|\{|[\w.-]*:\S*\s", re.IGNORECASE),
        RdfFormat.TRIG,
    ),
)
_JSON_LD_KEYWORD_REGEX: Final = re.compile(rb'"@(?:context|graph|id)"')
_LEADING_COMMENTS_REGEX: Final = re.compile(r"(?:\s+|#[^\r\n]*)*")


def detect_format(path: Path) -> RdfFormat | None:
    """Detect a file's format from its extension, or else from its first statement. Return None if neither helps."""
    extension = path.name.lower().removesuffix(".gz").rpartition(".")[2]
    by_extension = RdfFormat.from_extension(extension) or RDF_FORMATS.get(extension)
    if by_extension is not None and extension not in _AMBIGUOUS_EXTENSIONS:
        return by_extension
    try:
        with open_rdf_file(path) as source:
            text = source.read(_SNIFF_BYTES).decode("utf-8", "replace")
    except (EOFError, OSError, ValueError, zlib.error):
        return by_extension  # reading the file will report the error
    text = text[_LEADING_COMMENTS_REGEX.match(text).end() :]  # type: ignore[union-attr]  # the pattern always matches
    return next((format_ for start, format_ in _FORMAT_DETECTION_PATTERNS if start.match(text)), None) or by_extension


def has_triples(path: Path, format_: RdfFormat) -> bool | None:
    """Return whether a file has a triple, by parsing it up to the first. Return None if an error comes first."""
    try:
        with open_rdf_file(path) as source:
            return next(parse(source, format_, base_iri=path.resolve().as_uri()), None) is not None
    except (SyntaxError, EOFError, OSError, ValueError, MemoryError, zlib.error):
        return None


def is_plain_json_file(path: Path, format_: RdfFormat, *, is_valid: bool) -> bool:
    """Return whether a file without triples is JSON or JSON Lines, rather than empty or invalid JSON-LD."""
    try:
        with open_rdf_file(path) as source:
            head = b""
            while len(head) <= MAX_EMPTY_GRAPH_BYTES and (block := source.read(_SNIFF_BYTES)):
                head += block
    except (EOFError, OSError, ValueError, zlib.error):
        return False
    return is_plain_json(head, format_) and (is_valid or not _JSON_LD_KEYWORD_REGEX.search(head))


def describe_parse_error(error: Exception) -> str:
    """Return the message to show for an RDF parse error, with a clearer one for a remote JSON-LD context."""
    if "remote context" in str(error):
        return "its @context is a document on the Web, which is not fetched: write the context into the file"
    return str(error)


def read_rdf_file(path: Path) -> bytes:
    """Return all that `open_rdf_file` provides."""
    with open_rdf_file(path) as source:
        return b"".join(iter(lambda: source.read(_SNIFF_BYTES), b""))


@contextmanager
def open_rdf_file(path: Path, advance: Callable[[int], None] = lambda _: None) -> Iterator[IO[bytes]]:
    """Open a file as uncompressed UTF-8 without a byte order mark.

    `advance` is called with the size of each raw read.
    """
    with path.open("rb") as raw:
        is_gzipped = raw.read(2) == _GZIP_MAGIC  # a browser may unpack a download and keep its name
        raw.seek(0)
        counted = cast("IO[bytes]", _ProgressReader(raw, advance))
        if not is_gzipped:
            yield _convert_to_utf_8(counted)
            return
        with gzip.open(counted) as unpacked:
            yield _convert_to_utf_8(cast("IO[bytes]", unpacked))


def _convert_to_utf_8(source: IO[bytes]) -> IO[bytes]:
    prefix = source.read(_SNIFF_BYTES)
    encoding, bom_length = detect_encoding(prefix)
    text = cast("IO[bytes]", _PrefixedReader(prefix[bom_length:], source))
    if encoding == "utf-8" and not bom_length and (declared := _XML_ENCODING_DECLARATION.match(prefix)):
        try:
            encoding = codecs.lookup(declared[1].decode()).name
        except LookupError:
            return text  # The parser will report the unknown encoding.
        if encoding.startswith(("ascii", "utf-16")):  # the declaration itself was not in UTF-16
            encoding = "utf-8"
    if encoding != "utf-8":
        text = cast("IO[bytes]", _TranscodingReader(text, encoding))
    prefix = text.read(_SNIFF_BYTES)
    if declared := _XML_ENCODING_DECLARATION.match(prefix):
        prefix = prefix[: declared.start(1)] + b"UTF-8" + prefix[declared.end(1) :]
    return cast("IO[bytes]", _PrefixedReader(prefix, text))


class _ProgressReader:
    """A file wrapper that reports the number of bytes of each read."""

    def __init__(self, raw_file: IO[bytes], on_bytes_read: Callable[[int], None]) -> None:
        self._raw_file = raw_file
        self._on_bytes_read = on_bytes_read

    def read(self, size: int = -1) -> bytes:
        data = self._raw_file.read(size)
        self._on_bytes_read(len(data))
        return data


class _PrefixedReader:
    """A file wrapper that first returns bytes that were already read from the file."""

    def __init__(self, start: bytes, rest_of_file: IO[bytes]) -> None:
        self._already_read_bytes = io.BytesIO(start)
        self._rest_of_file = rest_of_file

    def read(self, size: int = -1) -> bytes:
        return self._already_read_bytes.read(size) or self._rest_of_file.read(size)


class _TranscodingReader:
    """A file wrapper that converts another encoding to UTF-8."""

    def __init__(self, source: IO[bytes], encoding: str) -> None:
        self._source = source
        self._decoder = codecs.getincrementaldecoder(encoding)()

    def read(self, size: int = -1) -> bytes:
        # One byte can become three in UTF-8, and a read must not return more than `size`.
        while data := self._source.read(max(1, size // 3) if size > 0 else _SNIFF_BYTES):
            if text := self._decoder.decode(data):
                return text.encode()
        return self._decoder.decode(b"", final=True).encode()
