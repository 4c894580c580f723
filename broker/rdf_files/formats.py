"""Detecting the format of an RDF file."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Final

from pyoxigraph import RdfFormat, parse

from .compression import UnreadableFile, remove_compression_extension
from .files import RdfFile
from .plain_json import MAX_EMPTY_GRAPH_BYTES, is_plain_json

RDF_FORMATS: Final = {
    "ntriples": RdfFormat.N_TRIPLES,
    "nquads": RdfFormat.N_QUADS,
    "turtle": RdfFormat.TURTLE,
    "trig": RdfFormat.TRIG,
    "n3": RdfFormat.N3,
    "rdfxml": RdfFormat.RDF_XML,
    "jsonld": RdfFormat.JSON_LD,
}
SUPPORTED_EXTENSIONS: Final = ".nt, .nq, .ttl, .trig, .n3, .rdf, .owl, .jsonld, each also with .gz, .bz2, .xz or .zip"
# Protégé saves any format as .owl, and people save Turtle as .rdf.
_AMBIGUOUS_EXTENSIONS: Final = ("rdf", "xml", "txt")
_SNIFF_BYTES: Final = 64 << 10
_MAX_LINE_BYTES: Final = 16 << 20
_NTRIPLES_TERM_PATTERN: Final = r'(?:<[^>\s]*>|_:\S+|"(?:[^"\\\n]|\\.)*"(?:\^\^<[^>\s]*>|@[\w-]+)?)'
# Tried in this order. TriG includes Turtle and N-Triples.
_FORMAT_DETECTION_PATTERNS: Final = (
    (re.compile(r"<(?:\?xml\b|\?[^>]*\?>|!--|(?i:!DOCTYPE\b|html>)|[\w.-]+:RDF\b|[\w.:-]+\s)"), RdfFormat.RDF_XML),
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
_QUICK_TERM_PATTERN: Final = (
    r'(?:<[^>\n]*+>|_:[^\s.]++|"[^"\\\n]*+(?>\\.[^"\\\n]*+)*+"(?:\^\^<[^>\n]*+>|@[\w-]++)?|<<\(.*\)>>)[ \t]++'
)
_TRIPLE_LINES_REGEX: Final = re.compile(rf"(?>(?:{_QUICK_TERM_PATTERN}){{3}}\.\s*+|#.*+|\s++)*+".encode())
_QUAD_REGEX: Final = re.compile(rf"(?:{_QUICK_TERM_PATTERN}){{4}}\.".encode())


def find_format_by_name(name: str) -> RdfFormat | None:
    """Return the format that a file's extension stands for, ignoring an extension such as `.gz`."""
    extension = _get_extension(name)
    return RdfFormat.from_extension(extension) or RDF_FORMATS.get(extension)


def _get_extension(name: str) -> str:
    return remove_compression_extension(name).lower().rpartition(".")[2]


def detect_format(file: RdfFile) -> RdfFormat | None:
    """Detect a file's format from its extension, or else from its first statements. Return None if neither helps.

    Raises:
        UnreadableFile, OSError: The content is needed, and cannot be read.
    """
    by_extension = find_format_by_name(file.name)
    if by_extension is not None and _get_extension(file.name) not in _AMBIGUOUS_EXTENSIONS:
        return by_extension
    return detect_format_by_content(file) or by_extension


def detect_format_by_content(file: RdfFile) -> RdfFormat | None:
    """Detect a file's format from its first statements, or return None. Raise the errors of `RdfFile.open`."""
    with file.open() as source:
        text = source.read(_SNIFF_BYTES).decode("utf-8", "replace")
    text = text[_LEADING_COMMENTS_REGEX.match(text).end() :]  # type: ignore[union-attr]  # the pattern always matches
    by_content = next((format_ for start, format_ in _FORMAT_DETECTION_PATTERNS if start.match(text)), None)
    if by_content == RdfFormat.TRIG and _has_quad_after_triples(file):
        return RdfFormat.N_QUADS
    return by_content


def _has_quad_after_triples(file: RdfFile) -> bool:
    """Return whether the first statement that is not plain N-Triples is a quad, as in a dump of several graphs."""
    with file.open() as source:
        while lines := source.read(_SNIFF_BYTES) + source.readline(_MAX_LINE_BYTES):
            end = _TRIPLE_LINES_REGEX.match(lines).end()  # type: ignore[union-attr]  # the pattern always matches
            if end < len(lines):
                return _QUAD_REGEX.match(lines, end) is not None
    return False


def has_triples(file: RdfFile, format_: RdfFormat) -> bool | None:
    """Return whether a file has a triple, by parsing it up to the first. Return None if an error comes first."""
    with suppress(SyntaxError, UnreadableFile, ValueError, MemoryError), file.open_for_parser(format_) as source:
        return next(parse(source, format_, base_iri=file.base_iri), None) is not None
    return None


def is_plain_json_file(file: RdfFile, format_: RdfFormat, *, is_valid: bool) -> bool:
    """Return whether a file without triples is JSON or JSON Lines, rather than empty or invalid JSON-LD.

    Raises:
        UnreadableFile, OSError: The file cannot be read.
    """
    with file.open() as source:
        head = source.read(MAX_EMPTY_GRAPH_BYTES + 1)
    return is_plain_json(head, format_) and (is_valid or not _JSON_LD_KEYWORD_REGEX.search(head))
