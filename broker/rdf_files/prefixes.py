"""Reading the prefixes that an RDF file declares."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from pyoxigraph import RdfFormat, parse

from .compression import UnreadableFile
from .files import RdfFile
from .plain_json import JSON_LD_FORMATS
from .skipping import LINE_FORMATS

_HEAD_BYTES: Final = 256 << 10


def read_prefixes(file: RdfFile, format_: RdfFormat) -> dict[str, str]:
    """Return the namespace of each prefix that is declared near the start of a file, and before any error in it."""
    prefixes: dict[str, str] = {}
    if format_ in LINE_FORMATS:
        return prefixes
    # Otherwise the parser would wait for the end of the outermost object before it reads the context.
    if format_ in JSON_LD_FORMATS:
        format_ = RdfFormat.STREAMING_JSON_LD
    with suppress(SyntaxError, UnreadableFile, MemoryError), file.open_for_parser(format_) as source:
        parser = parse(source.read(_HEAD_BYTES), format_, base_iri=file.base_iri, lenient=True)
        with suppress(SyntaxError):  # the head can end anywhere
            # In XML and JSON-LD, the parser forgets a prefix at the end of its element or object.
            next(parser, None)
            prefixes = parser.prefixes
            for _ in parser:
                pass
        prefixes |= parser.prefixes
    return prefixes
