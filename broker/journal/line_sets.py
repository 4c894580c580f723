"""The set of quads for large deltas, which holds lines of N-Triples instead of Python objects.

Theory of operation. Oxigraph dumps, loads and serializes text several times faster than Python can handle `Quad`
objects, and equal triples are equal lines (quad_lines.py). So a large write compares the lines of a document with those
of a dump, and passes the difference to the journal and the store as text.

In this module, a *line* is one triple without the final dot and line feed. A line has no graph, so that COPY and MOVE
can put the same lines into another graph.

Subscriptions, histories and retention need objects, but only for the predicates that they watch. The lines are
therefore grouped by predicate once, and each group is parsed when it is first read. Later readers get the same objects,
unless the set is so large that they would take too much memory.

A line that can be looked up takes about 170 bytes. The lines of a whole graph, as for CLEAR, and those of a long record
are seldom looked up. They stay in compressed blocks, where a line takes about 10 bytes.

Iterating over a large delta parses all of it. So ask a delta for the predicates or graphs that you need, with
`QuadDelta.narrow` or `broker/model/quad_sets.py`.
"""

from __future__ import annotations

import re
import zlib
from collections import defaultdict
from collections.abc import Collection, Container, Iterable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from itertools import islice, repeat
from typing import Any, TypeVar

from pyoxigraph import DefaultGraph, NamedNode, Quad

from triplewire.broker.model import GraphName
from triplewire.broker.model.quad_sets import CountedQuads, LargeQuadSet
from triplewire.broker.runtime.memory import MAX_UNCHECKED_QUADS, MAX_UNCHECKED_TEXT_BYTES, has_memory, require_memory

from .long_nquads import BYTES_PER_BLOCK, NQuads, iter_blocks
from .quad_lines import parse_quads, serialize_quads

LINE_END = b" .\n"
LINES_PER_BATCH = 256
_MAX_CACHED_QUADS = 500_000
_BYTES_PER_CACHED_QUAD = 500
_FREE_MEMORY_TO_CACHE_RATIO = 4  # a cache must leave room for what its readers build from the quads
_BYTES_PER_INDEXED_LINE = 80  # besides its text
_BYTES_PER_LINE_TO_GROW_INDEX = 48  # a dictionary grows by building a larger copy of itself
_MAX_QUADS_PARSED_AT_ONCE = 5000
_MAX_BYTES_PARSED_AT_ONCE = 1_000_000

_RESOURCE_PATTERN = rb"<[^>]*+>|_:[^ ]++"
_OBJECT_PATTERN = rb'<<\( .* \)>>|%b|"[^"\\]*+(?>\\.[^"\\]*+)*+"(?>\^\^<[^>]*+>|@[^ ]++)?+' % _RESOURCE_PATTERN
_TRIPLE_AND_GRAPH_REGEX = re.compile(
    rb"^((?:%b) <[^>]*+> (?:%b))(?: (%b))? \.$" % (_RESOURCE_PATTERN, _OBJECT_PATTERN, _RESOURCE_PATTERN), re.MULTILINE
)
_PREDICATE_REGEX = re.compile(rb"(?:%b) (<[^>]*+>).*+\n?" % _RESOURCE_PATTERN)

_T = TypeVar("_T")


class DumpedLines(Collection[bytes]):
    """Distinct lines that are held as compressed blocks of N-Triples, and are split only on demand.

    Attributes:
        size: The number of bytes of the N-Triples.
    """

    __slots__ = ("_compressed_blocks", "_count", "_last_block", "size")

    def __init__(self) -> None:
        self.size = 0
        self._count = 0
        self._compressed_blocks: list[bytes] = []
        self._last_block = bytearray()

    def append(self, text: bytes) -> None:
        """Add N-Triples that Oxigraph has written. None of the lines may be in this collection already."""
        self.size += len(text)
        self._count += text.count(b"\n")
        self._last_block += text
        if len(self._last_block) >= BYTES_PER_BLOCK // 2:
            self._compressed_blocks.append(zlib.compress(self._last_block, 1))
            self._last_block = bytearray()

    def iter_blocks(self) -> Iterator[bytes]:
        """Yield the lines as blocks of N-Triples."""
        yield from map(zlib.decompress, self._compressed_blocks)
        if self._last_block:
            yield bytes(self._last_block)

    def __iter__(self) -> Iterator[bytes]:
        for block in self.iter_blocks():
            yield from split_ntriples(block)

    def __contains__(self, line: object) -> bool:
        return any(line == own_line for own_line in self)

    def __len__(self) -> int:
        return self._count


class QuadLines(LargeQuadSet):
    """A set of quads, held as the lines of each graph in the order in which they were added.

    Only the thread that builds the set may change it. After that, any thread may read it.
    """

    def __init__(self, quads: Iterable[Quad] = ()) -> None:
        self._lines_by_graph: dict[GraphName, dict[bytes, None] | DumpedLines] = {}
        self._count = 0
        self._groups: dict[NamedNode, _PredicateGroup] | None = None
        self.update(quads)

    def get_lines(self, graph: GraphName) -> Collection[bytes]:
        """Return the lines of one graph. The result is valid until the set changes or is freed."""
        return self._lines_by_graph.get(graph, ())

    def add_lines(self, graph: GraphName, lines: Iterable[bytes]) -> None:
        """Add lines to a graph. Oxigraph must have written them, and they must read back as the same triples.

        Raises:
            NotEnoughMemory: The lines do not fit.
        """
        earlier_count = len(self.get_lines(graph))
        if isinstance(lines, DumpedLines) and not earlier_count:
            if self._count > MAX_UNCHECKED_QUADS:  # many small graphs are not compressed
                require_memory()
            self._lines_by_graph[graph] = lines
        elif isinstance(lines, dict):  # from `get_lines`; a copy needs no lookups, and takes 30 ms for a million lines
            _require_memory_for_index(earlier_count + len(lines))
            self._index_lines(graph).update(lines)
        else:
            own_lines = self._index_lines(graph)
            for batch in split_into_batches(lines):
                _require_memory_for_index(self._count - earlier_count + len(own_lines))
                own_lines.update(zip(batch, repeat(None)))
        self._record_change(graph, earlier_count)

    def remove_lines(self, graph: GraphName, lines: Iterable[bytes]) -> list[bytes]:
        """Remove lines from a graph, and return those that it did not have."""
        own_lines = self._index_lines(graph)
        earlier_count = len(own_lines)
        missing_lines = [line for line in lines if own_lines.pop(line, True)]
        self._record_change(graph, earlier_count)
        return missing_lines

    def remove_graph(self, graph: GraphName) -> None:
        """Remove all lines of a graph. They are freed one by one, so that other threads can run meanwhile."""
        lines = self._lines_by_graph.pop(graph, {})
        self._count -= len(lines)
        self._groups = None
        while isinstance(lines, dict) and lines:
            lines.popitem()

    def _index_lines(self, graph: GraphName) -> dict[bytes, None]:
        """Return the lines of a graph in the form in which they can be looked up and changed."""
        lines = self._lines_by_graph.get(graph, ())
        if isinstance(lines, dict):
            return lines
        if isinstance(lines, DumpedLines) and len(lines) > MAX_UNCHECKED_QUADS:
            require_memory(lines.size + len(lines) * _BYTES_PER_INDEXED_LINE)
        index = self._lines_by_graph[graph] = dict.fromkeys(lines)
        return index

    def _record_change(self, graph: GraphName, earlier_count: int) -> None:
        count = len(self._lines_by_graph[graph])
        self._count += count - earlier_count
        self._groups = None
        if not count:
            del self._lines_by_graph[graph]

    def update(self, quads: Iterable[Quad]) -> None:
        """Add quads to the set. Raise `MalformedRequest` if a quad can't be serialized."""
        if isinstance(quads, QuadLines):
            for graph in quads.count_by_graph():
                self.add_lines(graph, quads.get_lines(graph))
            return
        for batch in split_into_batches(quads):
            quads_by_graph = defaultdict(list)
            for quad in batch:
                quads_by_graph[quad.graph_name].append(quad)
            for graph, group in quads_by_graph.items():
                text = serialize_quads(group)
                if len(text) > MAX_UNCHECKED_TEXT_BYTES:
                    require_memory(2 * len(text))  # for its lines, and for the next batch
                self.add_lines(graph, text.split(_format_line_end(graph))[:-1])

    def difference_update(self, quads: Iterable[Quad]) -> None:
        """Remove quads from the set, and ignore those that it does not contain."""
        if isinstance(quads, QuadLines):
            for graph in quads.count_by_graph():
                self.remove_lines(graph, quads.get_lines(graph))
            return
        lines_by_graph = defaultdict(list)
        for quad in quads:
            if (graph := quad.graph_name) in self._lines_by_graph:
                lines_by_graph[graph].append(format_line(quad))
        for graph, lines in lines_by_graph.items():
            self.remove_lines(graph, lines)

    def clear(self) -> None:
        """Remove all quads."""
        for graph in list(self._lines_by_graph):
            self.remove_graph(graph)

    def count_by_graph(self) -> Mapping[GraphName, int]:
        """Implement `LargeQuadSet`."""
        return {graph: len(lines) for graph, lines in self._lines_by_graph.items()}

    def iter_nquads(self, excluded_graphs: Container[GraphName] = ()) -> Iterator[bytes]:
        """Implement `LargeQuadSet`, optionally without the quads of some graphs."""
        # This is a generator, so an iteration holds a reference to the set. Otherwise `__del__` could free the lines
        # during the iteration.
        graphs = self._lines_by_graph.items()
        yield from _join_into_blocks({graph: lines for graph, lines in graphs if graph not in excluded_graphs})

    def measure_nquads(self) -> int:
        """Implement `LargeQuadSet`."""
        size = 0
        for graph, lines in self._lines_by_graph.items():
            if isinstance(lines, DumpedLines):
                size += lines.size - len(lines) * len(LINE_END)
            else:
                size += sum(sum(map(len, batch)) for batch in split_into_batches(lines))
            size += len(lines) * len(_format_line_end(graph))
        return size

    def group_by_predicate(self) -> Mapping[NamedNode, Collection[Quad]]:
        """Implement `LargeQuadSet`."""
        groups = self._groups
        if groups is None:
            groups = self._groups = self._build_groups()
        return groups

    def _build_groups(self) -> dict[NamedNode, _PredicateGroup]:
        lines_by_predicate: dict[bytes, dict[GraphName, list[bytes] | DumpedLines]] = defaultdict(dict)
        for graph, lines in self._lines_by_graph.items():
            groups = _group_dumped_lines(lines) if isinstance(lines, DumpedLines) else _group_lines(lines)
            for predicate, group in groups.items():
                lines_by_predicate[predicate][graph] = group
        is_cached = self._can_cache_quads()
        return {
            _parse_line(b"<urn:s> %b <urn:o>" % predicate).predicate: _PredicateGroup(groups, is_cached=is_cached)
            for predicate, groups in lines_by_predicate.items()
        }

    def _can_cache_quads(self) -> bool:
        cache_bytes = self._count * _BYTES_PER_CACHED_QUAD
        return self._count <= _MAX_CACHED_QUADS and has_memory(cache_bytes * _FREE_MEMORY_TO_CACHE_RATIO)

    def __contains__(self, quad: object) -> bool:
        if not isinstance(quad, Quad):
            return False
        graph = quad.graph_name
        return graph in self._lines_by_graph and format_line(quad) in self._index_lines(graph)

    def __iter__(self) -> Iterator[Quad]:
        if self._count > _MAX_CACHED_QUADS:
            yield from _parse_blocks(self._lines_by_graph)
        else:
            for group in self.group_by_predicate().values():
                yield from group

    def __len__(self) -> int:
        return self._count

    def __del__(self) -> None:
        self.clear()


class _PredicateGroup(CountedQuads):
    """The quads of a `QuadLines` that have one predicate. With `is_cached`, they are parsed only once."""

    def __init__(self, lines_by_graph: dict[GraphName, list[bytes] | DumpedLines], *, is_cached: bool) -> None:
        self._lines_by_graph = lines_by_graph
        self._count = sum(map(len, lines_by_graph.values()))
        self._is_cached = is_cached
        self._quads_by_block: dict[int, list[Quad]] = {}

    def __iter__(self) -> Iterator[Quad]:
        # This is a generator, so an iteration holds a reference to the group. Otherwise `__del__` could empty the lists
        # during the iteration.
        for number, block in enumerate(_join_into_blocks(self._lines_by_graph)):  # a reader may stop at the first quad
            quads = self._quads_by_block.get(number) or list(parse_quads(block))
            if self._is_cached:
                self._quads_by_block[number] = quads
            yield from quads

    def count_by_graph(self) -> Mapping[GraphName, int]:
        """Implement `CountedQuads`."""
        return {graph: len(lines) for graph, lines in self._lines_by_graph.items()}

    def __contains__(self, quad: object) -> bool:
        return any(quad == own_quad for own_quad in self)

    def __len__(self) -> int:
        return self._count

    def __del__(self) -> None:
        """Free the lines and quads in batches, so that other threads can run meanwhile."""
        collections: list[Collection[Any]] = [*self._quads_by_block.values(), *self._lines_by_graph.values()]
        for items in collections:
            while isinstance(items, list) and items:
                del items[-LINES_PER_BATCH:]


def _require_memory_for_index(line_count: int) -> None:
    if line_count > MAX_UNCHECKED_QUADS:
        require_memory(line_count * _BYTES_PER_LINE_TO_GROW_INDEX)


def _group_lines(lines: Iterable[bytes]) -> dict[bytes, list[bytes]]:
    """Return lines by their predicate."""
    groups = defaultdict(list)
    for batch in split_into_batches(lines):
        for predicate, line in zip(_PREDICATE_REGEX.findall(b"\n".join(batch)), batch, strict=True):
            groups[predicate].append(line)
    return groups


def _group_dumped_lines(lines: DumpedLines) -> dict[bytes, DumpedLines]:
    groups: dict[bytes, DumpedLines] = defaultdict(DumpedLines)
    for block in lines.iter_blocks():
        for predicate, group in _group_lines(split_ntriples(block)).items():
            groups[predicate].append(join_ntriples(group))
    return groups


def format_line(quad: Quad) -> bytes:
    """Return the line of a quad's triple."""
    return str(quad.triple).encode()


def split_ntriples(text: bytes) -> list[bytes]:
    """Split N-Triples that Oxigraph has written into lines."""
    return text.split(LINE_END)[:-1]


def join_ntriples(lines: Iterable[bytes]) -> bytes:
    """Join lines into N-Triples."""
    return LINE_END.join([*lines, b""])


def parse_lines(graph: GraphName, lines: Collection[bytes]) -> Iterator[Quad]:
    """Yield the quad of each line in a graph, in order."""
    return _parse_blocks({graph: lines})


def split_nquads(text: bytes) -> list[tuple[bytes, bytes]]:
    """Return the line and the graph of each quad that Oxigraph has written. The default graph is `b""`.

    Raises:
        SyntaxError: The text has another form.
    """
    statements: list[tuple[bytes, bytes]] = _TRIPLE_AND_GRAPH_REGEX.findall(text)
    if len(statements) != text.count(b"\n"):
        raise SyntaxError("a line is not a quad as Oxigraph writes it")
    return statements


def split_nquads_by_graph(text: bytes) -> dict[GraphName, list[bytes]]:
    """Return the lines of each graph in N-Quads that Oxigraph has written. Raise `SyntaxError` for other text."""
    lines_by_name = defaultdict(list)
    for line, name in split_nquads(text):
        lines_by_name[name].append(line)
    return {_parse_line(b"<urn:s> <urn:p> <urn:o> " + name).graph_name: lines for name, lines in lines_by_name.items()}


def read_quad_set(text: NQuads) -> AbstractSet[Quad]:
    """Return the distinct quads of an N-Quads text that Oxigraph has written. A large text becomes a `QuadLines`.

    Raises:
        SyntaxError: The text is invalid.
        NotEnoughMemory: The quads do not fit.
    """
    if len(text) <= _MAX_BYTES_PARSED_AT_ONCE:
        return frozenset(parse_quads(bytes(text)))
    quads = QuadLines()
    dumps: dict[GraphName, DumpedLines] = defaultdict(DumpedLines)
    for block in iter_blocks(text):
        for graph, lines in split_nquads_by_graph(block).items():
            if isinstance(text, bytes):
                quads.add_lines(graph, lines)
            else:
                require_memory()
                dumps[graph].append(join_ntriples(lines))
    for graph, dump in dumps.items():
        quads.add_lines(graph, dump)
    return quads


def parse_if_small(quads: AbstractSet[Quad]) -> AbstractSet[Quad]:
    """Convert a small `QuadLines` to a built-in set, which is faster at that size. Return other sets unchanged."""
    if isinstance(quads, QuadLines) and len(quads) <= _MAX_QUADS_PARSED_AT_ONCE:
        return {quad for block in quads.iter_nquads() for quad in parse_quads(block)}
    return quads


def amend_quad_set(base: AbstractSet[Quad], removed: AbstractSet[Quad], added: AbstractSet[Quad]) -> AbstractSet[Quad]:
    """Return `(base - removed) | added`, without parsing a large set."""
    if not (removed or added):
        return base
    if not base:
        return added
    if not (isinstance(base, QuadLines) or isinstance(added, QuadLines)):
        return (base - removed) | added
    quads = QuadLines(base)
    quads.difference_update(removed)
    quads.update(added)
    return quads


def exclude_graphs(quads: AbstractSet[Quad], graphs: Container[GraphName]) -> AbstractSet[Quad]:
    """Return the quads that are in none of `graphs`, without parsing a large set."""
    if not isinstance(quads, QuadLines):
        return {quad for quad in quads if quad.graph_name not in graphs}
    remaining = QuadLines()
    for graph in quads.count_by_graph():
        if graph not in graphs:
            remaining.add_lines(graph, quads.get_lines(graph))
    return remaining


def split_into_batches(items: Iterable[_T]) -> Iterator[list[_T]]:
    """Yield lines or quads in lists that are small enough for one call that holds the GIL."""
    remaining = iter(items)
    while batch := list(islice(remaining, LINES_PER_BATCH)):
        yield batch


def _format_line_end(graph: GraphName) -> bytes:
    """Return what follows a line in the N-Quads of a graph."""
    return LINE_END if isinstance(graph, DefaultGraph) else f" {graph}".encode() + LINE_END


def _join_into_blocks(lines_by_graph: Mapping[GraphName, Collection[bytes]]) -> Iterator[bytes]:
    for graph, lines in lines_by_graph.items():
        line_end = _format_line_end(graph)
        if isinstance(lines, DumpedLines):
            yield from (block.replace(LINE_END, line_end) for block in lines.iter_blocks())
        else:
            yield from (line_end.join([*batch, b""]) for batch in split_into_batches(lines))


def _parse_blocks(lines_by_graph: Mapping[GraphName, Collection[bytes]]) -> Iterator[Quad]:
    for block in _join_into_blocks(lines_by_graph):
        # The parser must not outlive this step, because it is bound to the thread that created it.
        yield from list(parse_quads(block))


def _parse_line(line: bytes) -> Quad:
    (quad,) = parse_quads(line + LINE_END)
    return quad
