"""Finding the relative IRIs in a file that are resolved against the file's location.

Such IRIs are legal (RFC 3986, 5.1.3), but they put the name of a local folder into the data. Oxigraph does not report
whether it has used the base IRI. So the file is parsed with a probe: a base IRI in an otherwise unused scheme. Any
parsed IRI in that scheme must have been relative. The parser itself thus decides what the file's own `@base` covers.

Parsing a large file again would slow down its load, so a search of the bytes first rules out nearly all files without
such an IRI. In JSON-LD, the context decides which strings are IRIs, so only the first triples are checked instead.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from typing import IO, Final

from pyoxigraph import Literal, NamedNode, Quad, RdfFormat, Triple, parse

from triplewire.broker.errors import TermTooLong

from .compression import UnreadableFile
from .files import RdfFile
from .plain_json import JSON_LD_FORMATS
from .skipping import LINE_FORMATS

_PROBE_SCHEME: Final = "x-triplewire-probe:"
_PROBE_BASE_IRI: Final = f"{_PROBE_SCHEME}///"
_MAX_WARNINGS: Final = 5
_MAX_JSON_LD_QUADS: Final = 10_000
_SCAN_BYTES: Final = 1 << 20
_OVERLAP_BYTES: Final = 1024  # for a match across two blocks
_SCHEME: Final = rb"[A-Za-z][A-Za-z0-9+.-]*+:"
_TURTLE_COMMENT: Final = rb"#[^\r\n]*+[\r\n]"
_TURTLE_OWN_BASE_REGEX: Final = re.compile(
    rb"(?>\s++|\.|%b|@?prefix\s++[^\s<]*+\s*+<%b[^>]*+>)*+@?base\s*+<%b" % (_TURTLE_COMMENT, _SCHEME, _SCHEME),
    re.IGNORECASE,
)
# Matches up to the first relative IRI, or to a token that is cut off. Literals often contain HTML tags, such as <b>.
_TURTLE_WITHOUT_RELATIVE_IRIS_REGEX: Final = re.compile(
    rb"""(?>[^<"'#\\]*+(?><%b[^>]*+>|%b|%b|%b|<[<=]|\\.))*+[^<"'#\\]*+"""
    % (
        _SCHEME,
        rb'"(?!"")[^"\\]*+(?>\\.[^"\\]*+)*+"(?=.)|"""[^"\\]*+(?>(?:\\.|"(?!""))[^"\\]*+)*+"""',
        rb"'(?!'')[^'\\]*+(?>\\.[^'\\]*+)*+'(?=.)|'''[^'\\]*+(?>(?:\\.|'(?!''))[^'\\]*+)*+'''",
        _TURTLE_COMMENT,
    ),
    re.DOTALL,
)
_TURTLE_IRI_REGEX: Final = re.compile(rb"<[^>]*+>")
_XML_OWN_BASE_REGEX: Final = re.compile(
    rb"""(?>[^<]++|<!--.*?-->|<[?!])*+<[^>]*?\sxml:base\s*+=\s*+["']%b""" % _SCHEME, re.DOTALL
)
# A value that starts with an entity, as in "&owl;Thing", is judged by the entity's declaration.
_XML_RELATIVE_VALUE: Final = rb"""\s*+["'](?!%b|&[\w.-]++;)[^"']*+["']""" % _SCHEME
_XML_RELATIVE_IRI_REGEXES: Final = (
    re.compile(rb"=(?:(?<=about=)|(?<=resource=)|(?<=type=)|(?<=base=)|(?<=:ID=)|(?<=\s=))%b" % _XML_RELATIVE_VALUE),
    re.compile(rb"<!ENTITY\s++\S++%b" % _XML_RELATIVE_VALUE),
)


def find_base_warnings(formats: Mapping[RdfFile, RdfFormat]) -> Iterator[str]:
    """Yield a warning for each of the first few files whose location is the base of one of their IRIs."""
    warnings = (
        f"{file.name} has relative IRIs, such as <{iri:.100}>, which are resolved against its location {file.base_iri}"
        for file, format_ in formats.items()
        if (iri := find_relative_iri(file, format_)) is not None
    )
    return islice(warnings, _MAX_WARNINGS)


def find_relative_iri(file: RdfFile, format_: RdfFormat) -> str | None:
    """Return the first IRI in a file's quads that depends on `file.base_iri`, as a relative IRI, or None.

    The search ends silently at an error in the file, because loading the file reports that error.
    """
    with suppress(SyntaxError, UnreadableFile, MemoryError):
        if not _may_have_relative_iris(file, format_):
            return None
        with replace(file, base_iri=_PROBE_BASE_IRI).open_for_parser(format_) as source:
            quads = parse(source, format_, base_iri=_PROBE_BASE_IRI, lenient=format_ not in JSON_LD_FORMATS)
            for quad in islice(quads, _MAX_JSON_LD_QUADS if format_ in JSON_LD_FORMATS else None):
                if _PROBE_SCHEME in str(quad) and (iri := next(_find_probe_iris(quad), None)):
                    return iri.removeprefix(_PROBE_BASE_IRI).removeprefix(_PROBE_SCHEME)
    return None


def _find_probe_iris(term: object) -> Iterator[str]:
    if isinstance(term, NamedNode) and term.value.startswith(_PROBE_SCHEME):
        yield term.value
    elif isinstance(term, Literal):
        yield from _find_probe_iris(term.datatype)
    elif isinstance(term, Quad | Triple):
        for part in term:
            yield from _find_probe_iris(part)


def _may_have_relative_iris(file: RdfFile, format_: RdfFormat) -> bool:
    if format_ in LINE_FORMATS:
        return False
    if format_ in JSON_LD_FORMATS:
        return True
    with file.open() as source:
        return _search_xml(source) if format_ == RdfFormat.RDF_XML else _search_turtle(source)


def _search_turtle(source: IO[bytes]) -> bool:
    text = source.read(_SCAN_BYTES)
    if _TURTLE_OWN_BASE_REGEX.match(text):
        return False
    while True:
        rest = text[_TURTLE_WITHOUT_RELATIVE_IRIS_REGEX.match(text).end() :]  # type: ignore[union-attr]  # it always matches
        if _TURTLE_IRI_REGEX.match(rest) or len(rest) > TermTooLong.MAX_BYTES:
            return True
        block = source.read(_SCAN_BYTES)
        if not block:
            return False
        text = rest + block


def _search_xml(source: IO[bytes]) -> bool:
    text = source.read(_SCAN_BYTES)
    if _XML_OWN_BASE_REGEX.match(text):
        return False
    while not any(regex.search(text) for regex in _XML_RELATIVE_IRI_REGEXES):
        block = source.read(_SCAN_BYTES)
        if not block:
            return False
        text = text[-_OVERLAP_BYTES:] + block
    return True
