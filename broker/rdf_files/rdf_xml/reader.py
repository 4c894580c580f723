"""An RDF/XML document as a file for Oxigraph's parser, and the lines of that parser's errors."""

from __future__ import annotations

import io
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from itertools import chain
from typing import IO, Final, cast

from pyoxigraph import RdfFormat, parse

from .rewriter import LINE_MARKER, Rewriter

_CHUNK_BYTES: Final = 64 << 10


class RdfXmlReader:
    """A file with the same triples as `source`, in a form of RDF/XML that Oxigraph reads correctly.

    Args:
        source: The document in UTF-8. An empty file has no triples.
        base_iri: The base IRI that the parser gets.
        max_depth: The limit on the nesting of elements, if any.
        is_lenient: Whether to pass on an invalid literal, because the caller checks each term.
        tracks_lines: Whether to return one tag for each read, which is slower.

    Attributes:
        line_number: With `tracks_lines`, the source's line of the last tag. A parser reads on demand, so it is there.
    """

    def __init__(
        self,
        source: IO[bytes],
        base_iri: str | None,
        max_depth: int | None = None,
        *,
        is_lenient: bool = False,
        tracks_lines: bool = False,
    ) -> None:
        self.line_number = 1
        self._current = io.BytesIO()
        self._chunks: Iterator[bytes] = iter(())
        if head := source.read(_CHUNK_BYTES):
            rewriter = Rewriter(base_iri, max_depth, is_lenient=is_lenient, marks_lines=tracks_lines)
            chunks = rewriter.rewrite(chain([head], iter(partial(source.read, _CHUNK_BYTES), b"")))
            self._chunks = self._split_into_tags(chunks) if tracks_lines else chunks

    def read(self, size: int = -1) -> bytes:
        """Return at most `size` bytes, and empty bytes only at the end.

        Raises:
            SyntaxError: The document is not well-formed, or has an element that is not RDF/XML.
            XmlLimitExceeded: The document is nested too deeply, or expands too much.
        """
        while not (data := self._current.read(size)) and (chunk := next(self._chunks, None)) is not None:
            self._current = io.BytesIO(chunk)
        return data

    def as_file(self) -> IO[bytes]:
        """Return this reader with the type that Oxigraph's functions declare. They call only `read`."""
        return cast("IO[bytes]", self)

    def _split_into_tags(self, chunks: Iterator[bytes]) -> Iterator[bytes]:
        for chunk in chunks:
            text, *parts = chunk.split(LINE_MARKER.encode())
            yield text
            for line_number, tag in zip(parts[::2], parts[1::2], strict=True):
                self.line_number = int(line_number)
                yield tag


@contextmanager
def open_rdf_xml(
    open_source: Callable[[], AbstractContextManager[IO[bytes]]], base_iri: str | None, max_depth: int | None = None
) -> Iterator[IO[bytes]]:
    """Open a document as an `RdfXmlReader`, and add the line to a `SyntaxError` that Oxigraph raises within the block.

    Oxigraph knows no positions in RDF/XML, so the document is then read again, tag by tag.
    """
    try:
        with open_source() as source:
            yield RdfXmlReader(source, base_iri, max_depth).as_file()
    except SyntaxError as error:
        if error.lineno is None:
            with open_source() as source:
                error.lineno = _find_error_line(RdfXmlReader(source, base_iri, max_depth, tracks_lines=True), base_iri)
        raise


def _find_error_line(reader: RdfXmlReader, base_iri: str | None) -> int | None:
    try:
        for _ in parse(reader.as_file(), RdfFormat.RDF_XML, base_iri=base_iri):
            pass
    except SyntaxError:
        return reader.line_number
    return None
