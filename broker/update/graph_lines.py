"""The lines of a stored graph, from which a large write computes its delta.

A line is one triple of N-Triples without its dot (`broker/journal/line_sets.py`).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from itertools import filterfalse

import pyoxigraph
from pyoxigraph import BlankNode, QuerySolutions, RdfFormat

from triplewire.broker.derived_graphs import DerivedKind
from triplewire.broker.errors import MalformedRequest
from triplewire.broker.journal.line_sets import BYTES_PER_BLOCK, LINE_END, parse_lines, split_ntriples
from triplewire.broker.journal.quad_lines import DAMAGED_IRI_MESSAGE
from triplewire.broker.model import GraphName

# Matches a line that has three terms, if it also has no backslash and no line feed. A literal must have no `>`, which
# could be the end of a damaged IRI.
_PLAIN_LINE_PATTERN = (
    rb'(?:<[^>]*+>|_:[^ ]++) <[^>]*+> (?:<[^>]*+>|_:[^ ]++|"[^">]*+"(?>\^\^<[^>]*+>|@[-a-zA-Z0-9]++)?+)'
)
_PLAIN_LINE_REGEX = re.compile(_PLAIN_LINE_PATTERN)
_PLAIN_BLOCK_REGEX = re.compile(rb"(?>%b \.\n)*+" % _PLAIN_LINE_PATTERN)


def read_graph_lines(
    store: pyoxigraph.Store, graph: GraphName, take_lines: Callable[[list[bytes]], None], pause: Callable[[], None]
) -> None:
    """Call `take_lines` and then `pause` for each batch of a graph's lines, which include the inferred triples.

    A lenient parser can let in an IRI that contains `>`. Its line would read back as another triple or as several, or
    make the journal unreadable. So the lines are checked, as `serialize_quads` checks its output.

    Raises:
        MalformedRequest: A triple of the graph can't be written as N-Triples.
    """
    line_count = 0

    def take_block(block: bytes) -> None:
        nonlocal line_count
        lines = split_ntriples(block)
        if block.count(b"\n") != len(lines):
            raise MalformedRequest(DAMAGED_IRI_MESSAGE)
        if b"\\" in block or not _PLAIN_BLOCK_REGEX.fullmatch(block):
            _check_lines_are_stored(store, graph, filterfalse(_is_plain_line, lines))
        line_count += len(lines)
        if lines:
            take_lines(lines)
        pause()

    file = _BlockWriter(take_block)
    store.dump(file, RdfFormat.N_TRIPLES, from_graph=graph)  # type: ignore[arg-type]  # write() and flush() are enough
    file.finish()
    if line_count != _count_triples(store, graph):
        raise MalformedRequest(DAMAGED_IRI_MESSAGE)


def read_asserted_lines(
    store: pyoxigraph.Store, graph: GraphName, take_lines: Callable[[list[bytes]], None], pause: Callable[[], None]
) -> None:
    """Do what `read_graph_lines` does, but leave out the inferred triples."""
    inferred_lines = read_inferred_lines(store, graph, pause)

    def take_asserted_lines(lines: list[bytes]) -> None:
        take_lines([line for line in lines if line not in inferred_lines])

    read_graph_lines(store, graph, take_asserted_lines if inferred_lines else take_lines, pause)


def read_inferred_lines(store: pyoxigraph.Store, graph: GraphName, pause: Callable[[], None]) -> set[bytes]:
    """Return the lines of a graph's inferred triples, which its marker graph repeats. Raises MalformedRequest."""
    lines: set[bytes] = set()
    if isinstance(graph, BlankNode):
        return lines
    try:
        marker_graph = DerivedKind.INFERRED.name_graph(graph)
    except ValueError:  # a lenient parser has admitted the graph's name
        return lines
    if store.contains_named_graph(marker_graph):
        read_graph_lines(store, marker_graph, lines.update, pause)
    return lines


def _is_plain_line(line: bytes) -> bool:
    return b"\\" not in line and _PLAIN_LINE_REGEX.fullmatch(line) is not None


def _check_lines_are_stored(store: pyoxigraph.Store, graph: GraphName, lines: Iterable[bytes]) -> None:
    """Raise `MalformedRequest` unless each line reads back as a quad of the graph."""
    try:
        for quad in parse_lines(graph, list(lines)):
            # Unlike `in`, a pattern also finds inferred quads.
            matches = store.quads_for_pattern(quad.subject, quad.predicate, quad.object, graph)
            if quad.graph_name != graph or not list(matches):
                raise MalformedRequest(DAMAGED_IRI_MESSAGE)
    except SyntaxError as error:
        raise MalformedRequest(DAMAGED_IRI_MESSAGE) from error


def _count_triples(store: pyoxigraph.Store, graph: GraphName) -> int:
    solutions = store.query("SELECT (COUNT(*) AS ?n) { ?s ?p ?o }", default_graph=graph)
    assert isinstance(solutions, QuerySolutions)
    return sum(int(solution[0].value) for solution in solutions)


class _BlockWriter:
    """A binary file that passes what is written to `take_block`, in blocks of whole lines."""

    def __init__(self, take_block: Callable[[bytes], None]) -> None:
        self._take_block = take_block
        self._parts: list[bytes] = []
        self._size = 0

    def write(self, data: bytes) -> int:
        self._size += len(data)
        if self._size < BYTES_PER_BLOCK or LINE_END not in data:
            self._parts.append(data)
            return len(data)
        end = data.rindex(LINE_END) + len(LINE_END)
        block = b"".join([*self._parts, data[:end]])
        self._parts = [data[end:]]
        self._size = len(data) - end
        self._take_block(block)
        return len(data)

    def flush(self) -> None:
        """Do nothing, because Oxigraph may flush within a line."""

    def finish(self) -> None:
        """Pass on the last block."""
        self._take_block(b"".join(self._parts))
