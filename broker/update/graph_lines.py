"""The lines of a stored graph, from which a large write computes its delta.

A line is one triple of N-Triples without its dot (`broker/journal/line_sets.py`).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable
from itertools import filterfalse, islice

from pyoxigraph import BlankNode, RdfFormat

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.journal.line_sets import (
    LINE_END,
    DumpedLines,
    format_line,
    parse_lines,
    split_ntriples,
)
from triplewire.broker.journal.long_nquads import BYTES_PER_BLOCK
from triplewire.broker.journal.quad_lines import DAMAGED_IRI_MESSAGE
from triplewire.broker.model import GraphName
from triplewire.broker.model.derived_graphs import DerivedKind
from triplewire.broker.runtime.memory import MAX_UNCHECKED_TEXT_BYTES, require_memory
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

# Matches a line that has three terms, if it also has no backslash and no line feed. A literal must have no `>`, which
# could be the end of a damaged IRI.
_PLAIN_LINE_PATTERN = (
    rb'(?:<[^>]*+>|_:[^ ]++) <[^>]*+> (?:<[^>]*+>|_:[^ ]++|"[^">]*+"(?>\^\^<[^>]*+>|@[-a-zA-Z0-9]++)?+)'
)
_PLAIN_BLOCK_REGEX = re.compile(rb"(?>%b \.\n)*+" % _PLAIN_LINE_PATTERN)
# A slower test for the lines of other blocks, which allows escapes and `>` in a literal. Damaged IRIs can imitate only
# a typed literal, whose text would then include the end of the real predicate and the start of the real object.
_IRI_PATTERN = rb"<[^>\\]*+>"
_RESOURCE_PATTERN = rb"%b|_:[^ \\]++" % _IRI_PATTERN
_STRING_PATTERN = rb'"(?>[^"\\]++|\\.)*+"(?>@[-a-zA-Z0-9]++)?+'
_TYPED_LITERAL_PATTERN = rb'"(?>[^">\\]++|\\[^>]|>(?! [<"_]))*+"\^\^%b' % _IRI_PATTERN
_OBJECT_PATTERN = b"|".join([_RESOURCE_PATTERN, _STRING_PATTERN, _TYPED_LITERAL_PATTERN])
_INTACT_LINE_REGEX = re.compile(rb"(?:%b) %b (?:%b)" % (_RESOURCE_PATTERN, _IRI_PATTERN, _OBJECT_PATTERN))
_MAX_TRIPLES_IN_SMALL_GRAPH = 20  # reading these as quads is cheaper than starting a dump or a query


def dump_graph(store: OxigraphStore, graph: GraphName, pause: Callable[[], None]) -> DumpedLines:
    """Return the lines of a graph, including its inferred triples.

    Raises:
        MalformedRequest: An IRI is damaged.
        NotEnoughMemory: The lines do not fit.
    """
    lines = DumpedLines()
    _read_blocks(store, graph, lines.append, pause)
    return lines


def read_asserted_lines(
    store: OxigraphStore, graph: GraphName, take_lines: Callable[[list[bytes]], None], pause: Callable[[], None]
) -> None:
    """Call `take_lines` for each batch of a graph's lines, without the inferred triples.

    Raises:
        MalformedRequest: A triple of the graph can't be written as N-Triples.
    """
    inferred_lines = read_inferred_lines(store, graph, pause)

    def take_block(block: bytes) -> None:
        lines = split_ntriples(block)
        take_lines([line for line in lines if line not in inferred_lines] if inferred_lines else lines)

    _read_blocks(store, graph, take_block, pause)


def is_unchanged_small_graph(store: OxigraphStore, graph: GraphName, lines: Collection[bytes]) -> bool:
    """Return True if a graph is small, and certainly consists of exactly these lines, none of which is inferred."""
    if len(lines) > _MAX_TRIPLES_IN_SMALL_GRAPH:
        return False
    quads = list(islice(store.quads_for_pattern(None, None, None, graph), len(lines) + 1))
    return (
        set(map(format_line, quads)) == set(lines)
        and all(map(_INTACT_LINE_REGEX.fullmatch, lines))
        and not read_inferred_lines(store, graph, lambda: None)
    )


def read_inferred_lines(store: OxigraphStore, graph: GraphName, pause: Callable[[], None]) -> set[bytes]:
    """Return the lines of a graph's inferred triples, which its marker graph repeats.

    Raises:
        MalformedRequest: A triple of the marker graph can't be written as N-Triples.
    """
    if isinstance(graph, BlankNode):
        return set()
    try:
        marker_graph = DerivedKind.INFERRED.name_graph(graph)
    except ValueError:  # a lenient parser has admitted the graph's name
        return set()
    lines: set[bytes] = set()
    if store.contains_named_graph(marker_graph):
        _read_blocks(store, marker_graph, lambda block: lines.update(split_ntriples(block)), pause)
    return lines


def _read_blocks(
    store: OxigraphStore, graph: GraphName, take_block: Callable[[bytes], None], pause: Callable[[], None]
) -> None:
    """Call `take_block` and then `pause` for each block of a graph's N-Triples.

    A lenient parser can let in an IRI that contains `>`. Its line would read back as another triple or as several, or
    make the journal unreadable. So the lines are checked, as `serialize_quads` checks its output.

    Raises:
        MalformedRequest: A triple of the graph can't be written as N-Triples.
    """
    line_count = size = 0

    def check_block(block: bytes) -> None:
        nonlocal line_count, size
        if b"\\" in block or not _PLAIN_BLOCK_REGEX.fullmatch(block):
            _check_lines_are_stored(store, graph, filterfalse(_INTACT_LINE_REGEX.fullmatch, split_ntriples(block)))
        size += len(block)
        if size > MAX_UNCHECKED_TEXT_BYTES:
            require_memory()
        line_count += block.count(b"\n")
        take_block(block)
        pause()

    file = _BlockWriter(check_block)
    store.dump(file, RdfFormat.N_TRIPLES, from_graph=graph)  # type: ignore[arg-type]  # write() and flush() are enough
    file.finish()
    if not _has_triple_count(store, graph, line_count):
        raise MalformedRequest(DAMAGED_IRI_MESSAGE)


def _check_lines_are_stored(store: OxigraphStore, graph: GraphName, lines: Iterable[bytes]) -> None:
    """Raise `MalformedRequest` unless each line reads back as a quad of the graph."""
    try:
        for quad in parse_lines(graph, list(lines)):
            # Unlike `in`, a pattern also finds inferred quads.
            matches = store.quads_for_pattern(quad.subject, quad.predicate, quad.object, graph)
            if quad.graph_name != graph or not list(matches):
                raise MalformedRequest(DAMAGED_IRI_MESSAGE)
    except SyntaxError as error:
        raise MalformedRequest(DAMAGED_IRI_MESSAGE) from error


def _has_triple_count(store: OxigraphStore, graph: GraphName, count: int) -> bool:
    if count <= _MAX_TRIPLES_IN_SMALL_GRAPH:
        return count == len(list(store.quads_for_pattern(None, None, None, graph)))
    solutions = store.query("SELECT (COUNT(*) AS ?n) { ?s ?p ?o }", default_graph=graph)
    assert isinstance(solutions, Solutions)
    return count == sum(int(solution[0].value) for solution in solutions)


class _BlockWriter:
    """A binary file that passes what is written to `take_block`, in blocks of whole lines."""

    def __init__(self, take_block: Callable[[bytes], None]) -> None:
        self._take_block = take_block
        self._pieces: list[bytes] = []
        self._size = 0

    def write(self, data: bytes) -> int:
        self._size += len(data)
        if self._size < BYTES_PER_BLOCK or LINE_END not in data:
            self._pieces.append(data)
            return len(data)
        end = data.rindex(LINE_END) + len(LINE_END)
        block = b"".join([*self._pieces, data[:end]])
        self._pieces = [data[end:]]
        self._size = len(data) - end
        self._take_block(block)
        return len(data)

    def flush(self) -> None:
        """Do nothing, because Oxigraph may flush within a line."""

    def finish(self) -> None:
        """Pass on the last block."""
        if self._size:
            self._take_block(b"".join(self._pieces))
