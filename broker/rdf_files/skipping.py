"""Skipping the invalid statements of a file without losing or changing any valid one.

Oxigraph's parsers continue after an error, but unreliably. In N-Triples, a missing quote or bracket loses the next
lines, and a line with a graph name becomes a triple. In Turtle, the rest of the statement is lost. In TriG, later
triples move into the default graph, and in RDF/XML, properties become classes. So their recovery is never used.

N-Triples and N-Quads have one statement on each line. A block of lines that fails is parsed again line by line.

In Turtle, TriG, N3 and RDF/XML, the end of a statement with a syntax error is unknown, so that error stays fatal.
The usual mistakes, invalid IRIs and language tags, leave the structure intact. Oxigraph's lenient mode accepts them,
and each triple is then checked on its own.

A JSON-LD processor must itself drop the triples with such terms, without an error (JSON-LD 1.1 API, 8.1.2), and also
the members whose names no context maps. The file is then loaded as it is, and the lenient mode only shows what is lost.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import IO, Final, NamedTuple, cast

from pyoxigraph import Literal, NamedNode, Quad, RdfFormat, Triple, parse, serialize

from triplewire.broker.errors import TermTooLong
from triplewire.broker.values.namespaces import RDF

from .chunks import CHUNK_BYTES
from .compression import UnreadableFile
from .files import RdfFile, RdfFileOpener
from .parse_errors import describe_parse_error
from .plain_json import JSON_LD_FORMATS
from .rdf_xml import RdfXmlReader

LINE_FORMATS: Final = (RdfFormat.N_TRIPLES, RdfFormat.N_QUADS)
_MAX_LINE_BYTES: Final = 4 * TermTooLong.MAX_BYTES
_QUADS_PER_CHUNK: Final = 1000
_LANGUAGE_DATATYPES: Final = (NamedNode(f"{RDF}langString"), NamedNode(f"{RDF}dirLangString"))


class InvalidStatement(NamedTuple):
    """A statement that is left out, or a number of them that cannot be told apart.

    If it spans several lines, `line_number` is where the parser completed it. For JSON-LD, the line is unknown.
    """

    line_number: int | None
    reason: str
    text: str
    statement_count: int = 1


def skip_invalid_statements(
    file: RdfFile, format_: RdfFormat, opener: RdfFileOpener, report: Callable[[InvalidStatement], None]
) -> tuple[RdfFile, RdfFormat]:
    """Return a file with the valid statements of `file`, and its format. Call `report` for each other statement.

    Raises:
        SyntaxError: The file has an error that cannot be skipped without affecting other statements.
        UnreadableFile, OSError: The file cannot be read, or its copy cannot be written.
    """
    if format_ in LINE_FORMATS:
        return opener.replace_content(file, _select_valid_lines(file, format_, report)), format_
    if format_ in JSON_LD_FORMATS:
        _report_dropped_json_ld(file, format_, report)
        return file, format_
    if not _has_errors(file, format_):
        return file, format_
    quads = _select_valid_quads(file, format_, report)
    chunks = iter(lambda: serialize(islice(quads, _QUADS_PER_CHUNK), format=RdfFormat.N_QUADS) or b"", b"")
    return opener.replace_content(file, chunks), RdfFormat.N_QUADS


def can_skip_first_error(file: RdfFile, format_: RdfFormat) -> bool:
    """Return whether `skip_invalid_statements` would get past the first syntax error of a file."""
    if format_ in LINE_FORMATS:
        return True
    if format_ in JSON_LD_FORMATS:
        return False
    skipped: list[InvalidStatement] = []
    try:
        _has_errors(file, format_)  # raises `SyntaxError` for an unclosed quote or bracket, which cannot be skipped
        for _ in _select_valid_quads(file, format_, skipped.append):
            if skipped:
                break
    except (SyntaxError, UnreadableFile, MemoryError):
        return bool(skipped)
    return True


def _select_valid_lines(
    file: RdfFile, format_: RdfFormat, report: Callable[[InvalidStatement], None]
) -> Iterator[bytes]:
    line_count = 0
    with file.open() as source:
        while block := source.read(CHUNK_BYTES):
            rest_of_line = source.readline(_MAX_LINE_BYTES)
            block += rest_of_line
            lines = block.splitlines()
            if len(rest_of_line) == _MAX_LINE_BYTES:
                raise UnreadableFile(f"line {line_count + len(lines)} has no end within {_MAX_LINE_BYTES} bytes")
            if _find_syntax_error(block, format_) is None:
                yield block
            else:
                for line_number, line in enumerate(lines, line_count + 1):
                    if (reason := _find_syntax_error(line, format_)) is None:
                        yield line + b"\n"
                    else:
                        report(InvalidStatement(line_number, reason, line.decode(errors="backslashreplace")))
            line_count += len(lines)


def _find_syntax_error(data: bytes, format_: RdfFormat) -> str | None:
    try:
        for _ in parse(data, format_):
            pass
    except (SyntaxError, MemoryError) as error:
        return describe_parse_error(error, with_position=False)
    return None


def _has_errors(file: RdfFile, format_: RdfFormat) -> bool:
    """Return whether a file is invalid. Raise `SyntaxError` for a quote or bracket that is not closed on its line.

    The lenient mode would take the following statements for a part of that term.
    """
    has_errors = False
    with file.open_for_parser(format_) as source:
        quads = parse(source, format_, base_iri=file.base_iri)
        while True:
            try:
                for _ in quads:
                    pass
            except SyntaxError as error:
                if format_ == RdfFormat.RDF_XML:  # XML itself delimits the terms
                    return True
                if error.end_lineno != error.lineno:
                    raise
                has_errors = True
            else:
                return has_errors


def _select_valid_quads(
    file: RdfFile, format_: RdfFormat, report: Callable[[InvalidStatement], None]
) -> Iterator[Quad]:
    with file.open() as source:
        reader: RdfXmlReader | _LineReader = _LineReader(source)
        if format_ == RdfFormat.RDF_XML:
            reader = RdfXmlReader(source, file.base_iri, is_lenient=True, tracks_lines=True)
        # RDF/XML allows labels of blank nodes that N-Quads does not.
        quads = parse(cast("IO[bytes]", reader), format_, base_iri=file.base_iri, lenient=True, rename_blank_nodes=True)
        try:
            for quad in quads:
                try:
                    for term in quad:
                        _check_term(term)
                except ValueError as error:
                    if format_ != RdfFormat.RDF_XML and any(map(_has_unclosed_iri, quad)):
                        raise SyntaxError("an IRI lacks its closing >") from error
                    report(InvalidStatement(reader.line_number, str(error), f"{quad} ."))
                else:
                    yield quad
        except SyntaxError as error:
            error.lineno = error.lineno or reader.line_number
            raise


def _report_dropped_json_ld(file: RdfFile, format_: RdfFormat, report: Callable[[InvalidStatement], None]) -> None:
    kept_count = sum(1 for _ in file.read_quads(format_))
    valid_count = 0
    with file.open() as source:
        try:
            for quad in parse(source, format_, base_iri=file.base_iri, lenient=True):
                try:
                    for term in quad:
                        _check_term(term)
                except ValueError as error:
                    is_mapped = ":" in quad.predicate.value
                    reason = str(error) if is_mapped else "No @context maps this name to an IRI"
                    report(InvalidStatement(None, reason, f"{quad} ."))
                else:
                    valid_count += 1
        except SyntaxError as error:  # the strict mode has ignored this value
            report(InvalidStatement(None, "A dropped value is invalid, so this list may lack others", error.msg))
    if (nested_count := valid_count - kept_count) > 0:
        report(InvalidStatement(None, "Nested in the dropped values", f"{nested_count} more", nested_count))


def _check_term(term: object) -> None:
    """Raise `ValueError` if the strict parser would refuse a term."""
    if isinstance(term, NamedNode):
        NamedNode(term.value)
    elif isinstance(term, Literal):
        if term.language is not None:
            Literal("", language=term.language)
        elif term.datatype in _LANGUAGE_DATATYPES:
            raise ValueError(f"A literal of the datatype {term.datatype} needs a language tag")
        else:
            _check_term(term.datatype)
    elif isinstance(term, Triple):
        for part in term:
            _check_term(part)


def _has_unclosed_iri(term: object) -> bool:
    """Return whether an IRI in a term runs into the next IRI, so that the text between the two would be lost."""
    if isinstance(term, Triple):
        return any(map(_has_unclosed_iri, term))
    iri = term.datatype if isinstance(term, Literal) else term
    return isinstance(iri, NamedNode) and "<" in iri.value


class _LineReader:
    """A file that returns one line per read. A parser reads on demand, so `line_number` is the line that it is on."""

    def __init__(self, source: IO[bytes]) -> None:
        self.line_number = 0
        self._source = source
        self._is_at_line_start = True

    def read(self, size: int = -1) -> bytes:
        if data := self._source.readline(size):
            self.line_number += self._is_at_line_start
            self._is_at_line_start = data.endswith(b"\n")
        return data
