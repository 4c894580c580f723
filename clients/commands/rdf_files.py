"""RDF files as people have them: the format by the name or by how the file begins, compression and encoding by its bytes."""

from __future__ import annotations

import codecs
import gzip
import io
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Final, cast

from pyoxigraph import RdfFormat

from triplewire.broker.wire.marked_text import encoding_of

FORMATS: Final = {
    "ntriples": RdfFormat.N_TRIPLES,
    "nquads": RdfFormat.N_QUADS,
    "turtle": RdfFormat.TURTLE,
    "trig": RdfFormat.TRIG,
    "rdfxml": RdfFormat.RDF_XML,
    "jsonld": RdfFormat.JSON_LD,
}
EXTENSIONS: Final = ".nt, .nq, .ttl, .trig, .rdf, .owl, .jsonld, each also with .gz"
# Protégé saves any format as .owl, and people Turtle as .rdf.
_VAGUE: Final = ("rdf", "xml", "txt")
# What begins a gzip file (RFC 1952 2.3.1).
_GZIP: Final = b"\x1f\x8b"
_START: Final = 64 << 10
_DECLARED: Final = re.compile(rb"""^\s*<\?xml\s[^>]*?encoding\s*=\s*["']([A-Za-z0-9._-]+)["']""")
_TERM: Final = r'(?:<[^>\s]*>|_:\S+|"(?:[^"\\\n]|\\.)*"(?:\^\^<[^>\s]*>|@[\w-]+)?)'
# In the order in which they are tried: TriG has all of Turtle and N-Triples.
_BEGINNINGS: Final = (
    (re.compile(r"<(?:\?xml|!--|!DOCTYPE|rdf:RDF|[\w.-]+:RDF)\b"), RdfFormat.RDF_XML),
    (re.compile(r"[{\[]\s*(?:[\"{}\[\]]|$)"), RdfFormat.JSON_LD),
    (re.compile(rf"{_TERM}[ \t]+<[^>\s]*>[ \t]+{_TERM}[ \t]+(?:<[^>\s]*>|_:\S+)[ \t]*\."), RdfFormat.N_QUADS),
    (
        re.compile(r"@prefix\b|@base\b|prefix\s|base\s+<|<[^>\s]*>|_:|\[|\{|[\w.-]*:\S*\s", re.IGNORECASE),
        RdfFormat.TRIG,
    ),
)
_COMMENTS: Final = re.compile(r"(?:\s+|#[^\n]*(?:\n|$))*")


def format_of(path: Path) -> RdfFormat | None:
    """By the file's ending, else by its first statement; None where neither tells."""
    ending = path.name.lower().removesuffix(".gz").rpartition(".")[2]
    named = RdfFormat.from_extension(ending) or FORMATS.get(ending)
    if named is not None and ending not in _VAGUE:
        return named
    with rdf_bytes(path) as source:
        try:
            text = source.read(_START).decode("utf-8", "replace")
        except (EOFError, OSError):
            return named
    text = text[_COMMENTS.match(text).end() :]  # type: ignore[union-attr]  # it matches nothing, too
    return next((format_ for start, format_ in _BEGINNINGS if start.match(text)), None) or named


@contextmanager
def rdf_bytes(path: Path, advance: Callable[[int], None] = lambda _: None) -> Iterator[IO[bytes]]:
    """The file's text in UTF-8 without a byte order mark; `advance` hears how many bytes of the file were read."""
    with path.open("rb") as raw:
        is_packed = raw.read(2) == _GZIP or path.suffix.lower() == ".gz"
        raw.seek(0)
        counted = cast("IO[bytes]", _Counted(raw, advance))
        if not is_packed:
            yield _in_utf_8(counted)
            return
        with gzip.open(counted) as unpacked:
            yield _in_utf_8(cast("IO[bytes]", unpacked))


def _in_utf_8(source: IO[bytes]) -> IO[bytes]:
    start = source.read(_START)
    encoding, length = encoding_of(start)
    start = start[length:]
    if not length and (declared := _DECLARED.match(start)):
        encoding = declared[1].decode()
        try:
            is_utf_8 = codecs.lookup(encoding).name in ("utf-8", "ascii")
        except LookupError:
            is_utf_8 = True  # the parser says what is wrong
        if not is_utf_8:
            start = start[: declared.start(1)] + b"UTF-8" + start[declared.end(1) :]
        else:
            encoding = "utf-8"
    joined = cast("IO[bytes]", _Joined(start, source))
    if encoding == "utf-8":
        return joined
    return cast("IO[bytes]", _Recoded(joined, encoding))


class _Counted:
    """A file that tells how much of it has been read."""

    def __init__(self, raw: IO[bytes], advance: Callable[[int], None]) -> None:
        self._raw = raw
        self._advance = advance

    def read(self, size: int = -1) -> bytes:
        data = self._raw.read(size)
        self._advance(len(data))
        return data


class _Joined:
    """What was read already, and then the rest."""

    def __init__(self, start: bytes, rest: IO[bytes]) -> None:
        self._start = io.BytesIO(start)
        self._rest = rest

    def read(self, size: int = -1) -> bytes:
        return self._start.read(size) or self._rest.read(size)


class _Recoded:
    """Bytes of another encoding as UTF-8."""

    def __init__(self, source: IO[bytes], encoding: str) -> None:
        self._source = source
        self._decoder = codecs.getincrementaldecoder(encoding)()

    def read(self, size: int = -1) -> bytes:
        # A letter may take three bytes where it had one, and readers take no more than they asked for.
        while data := self._source.read(max(1, size // 3) if size > 0 else _START):
            if text := self._decoder.decode(data):
                return text.encode()
        return self._decoder.decode(b"", final=True).encode()
