"""Converts lines of N-Quads to INSERT DATA updates that take the broker's fastest path.

N-Triples is valid between the braces of INSERT DATA (SPARQL 1.1 Update 3.1.1). But if the text has a brace or
a word such as `prefix`, the broker must tokenize it to rule out a GRAPH block or a declaration. Such
characters are therefore written as escapes. N-Quads can have them only in IRIs and literals, where an escape
means the same (SPARQL 1.1 Query 19.2).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

# The grammar of N-Quads 4.1, without blank nodes. The broker validates the IRIs.
_IRI = rb"<[^<>\"\s]*>"
_LITERAL = rb'"[^"\\\n\r]*(?:\\.[^"\\\n\r]*)*"(?:@[A-Za-z0-9-]+|\^\^' + _IRI + rb")?"
_OPTIONAL_SPACE = rb"[ \t]*"
_TRIPLE = rb"(" + _IRI + _OPTIONAL_SPACE + _IRI + _OPTIONAL_SPACE + rb"(?:" + _IRI + rb"|" + _LITERAL + rb"))"
_LINE_END = _OPTIONAL_SPACE + rb"(?:#[^\n\r]*)?[\r\n]*"
_QUAD_LINE = re.compile(
    _OPTIONAL_SPACE + _TRIPLE + _OPTIONAL_SPACE + rb"(" + _IRI + rb")?" + _OPTIONAL_SPACE + rb"\." + _LINE_END
)
_EMPTY_LINE = re.compile(_LINE_END)
_BLANK_NODE = re.compile(rb'(?:^|[ \t>"])_:')
_PROLOGUE_KEYWORDS = (b"prefix", b"base", b"version")
_NEEDS_ESCAPE = re.compile(rb"[{}]|(?<!@)\b[pbv](?=(?:refix|ase|ersion)\b)", re.IGNORECASE)
# One request costs the broker as much as tokenizing this many lines.
_MIN_LINES_PER_REQUEST = 50


class UnloadableLine(ValueError):
    """A line is not a quad, or has a blank node. `index` is the line's position in the input."""

    def __init__(self, index: int, reason: str) -> None:
        super().__init__(reason)
        self.index = index


def build_insert_updates(lines: Sequence[bytes], default_graph: str | None = None) -> list[bytes]:
    """Build the updates that add these quads: one update for each graph, or a single update if the graphs are small.

    Triples without a graph go into `default_graph`.

    Raises:
        UnloadableLine: A line is invalid or has a blank node.
    """
    default_graph_term = b"" if default_graph is None else b"<" + default_graph.encode() + b">"
    triples_by_graph = _group_by_graph(lines, default_graph_term)
    blocks = [_build_graph_block(graph, triples) for graph, triples in triples_by_graph.items()]
    if len(triples_by_graph) > 1 and len(lines) < _MIN_LINES_PER_REQUEST * len(triples_by_graph):
        blocks = [b"".join(blocks)]
    return [b"INSERT DATA {\n" + block + b"}" for block in blocks]


def _group_by_graph(lines: Iterable[bytes], default_graph_term: bytes) -> dict[bytes, list[bytes]]:
    triples_by_graph: dict[bytes, list[bytes]] = {}
    for index, line in enumerate(lines):
        match = _QUAD_LINE.fullmatch(line)
        if match is None:
            if _EMPTY_LINE.fullmatch(line) is None:
                raise UnloadableLine(index, _describe_invalid_line(line))
            continue
        triple, graph = match.groups()
        triples_by_graph.setdefault(graph or default_graph_term, []).append(triple)
    return triples_by_graph


def _describe_invalid_line(line: bytes) -> str:
    if _BLANK_NODE.search(line) is not None:
        return (
            "the line has a blank node, which would be a new node each time it is sent; parts must use IRIs"
        )
    return f"the line is not valid N-Quads: {line.decode(errors='replace').strip()!r:.200}"


def _build_graph_block(graph: bytes, triples: list[bytes]) -> bytes:
    text = b" .\n".join(triples) + b" .\n"
    if _may_need_escapes(text):
        text = _NEEDS_ESCAPE.sub(lambda match: b"\\u%04X" % ord(match[0]), text)
    return b"GRAPH " + graph + b" {\n" + text + b"}\n" if graph else text


def _may_need_escapes(text: bytes) -> bool:
    lower = text.lower()  # This check is ten times as fast as the case-insensitive regular expression.
    return b"{" in text or b"}" in text or any(word in lower for word in _PROLOGUE_KEYWORDS)
