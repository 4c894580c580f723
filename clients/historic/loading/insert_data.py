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
_IRI_PATTERN = rb"<[^<>\"\s]*>"
_LITERAL_PATTERN = rb'"[^"\\\n\r]*(?:\\.[^"\\\n\r]*)*"(?:@[A-Za-z0-9-]+|\^\^' + _IRI_PATTERN + rb")?"
_TRIPLE_PATTERN = rb"%b[ \t]*%b[ \t]*(?:%b|%b)" % (_IRI_PATTERN, _IRI_PATTERN, _IRI_PATTERN, _LITERAL_PATTERN)
_LINE_END_PATTERN = rb"[ \t]*(?:#[^\n\r]*)?[\r\n]*"
_NQUADS_LINE_REGEX = re.compile(
    rb"[ \t]*(%b)[ \t]*(%b)?[ \t]*\.%b" % (_TRIPLE_PATTERN, _IRI_PATTERN, _LINE_END_PATTERN)
)
_EMPTY_LINE_REGEX = re.compile(_LINE_END_PATTERN)
_BLANK_NODE_REGEX = re.compile(rb'(?:^|[ \t>"])_:')
_PROLOGUE_KEYWORDS = (b"prefix", b"base", b"version")
_CHARACTER_TO_ESCAPE_REGEX = re.compile(rb"[{}]|(?<!@)\b[pbv](?=(?:refix|ase|ersion)\b)", re.IGNORECASE)
# One request costs the broker as much as tokenizing this many lines.
_MIN_LINES_PER_REQUEST = 50


class UnloadableLineError(ValueError):
    """A line is not a quad, or has a blank node. `line_index` is the line's position in the input."""

    def __init__(self, line_index: int, reason: str) -> None:
        super().__init__(reason)
        self.line_index = line_index


def build_insert_updates(
    lines: Sequence[bytes], default_graph: str | None = None, *, operation: bytes = b"INSERT"
) -> list[bytes]:
    """Convert N-Quads lines to INSERT DATA updates: one per graph, or a single one if the graphs are small.

    Triples without a graph go into `default_graph`. With the `operation` DELETE, the updates remove the quads.

    Raises:
        UnloadableLineError: A line is invalid or has a blank node.
    """
    default_graph_term = b"" if default_graph is None else b"<" + default_graph.encode() + b">"
    triples_by_graph = _group_by_graph(lines, default_graph_term)
    blocks = [_build_graph_block(graph, triples) for graph, triples in triples_by_graph.items()]
    if len(triples_by_graph) > 1 and len(lines) < _MIN_LINES_PER_REQUEST * len(triples_by_graph):
        blocks = [b"".join(blocks)]
    return [operation + b" DATA {\n" + block + b"}" for block in blocks]


def _group_by_graph(lines: Iterable[bytes], default_graph_term: bytes) -> dict[bytes, list[bytes]]:
    triples_by_graph: dict[bytes, list[bytes]] = {}
    for index, line in enumerate(lines):
        match = _NQUADS_LINE_REGEX.fullmatch(line)
        if match is None:
            if _EMPTY_LINE_REGEX.fullmatch(line) is None:
                raise UnloadableLineError(index, _describe_invalid_line(line))
            continue
        triple, graph = match.groups()
        triples_by_graph.setdefault(graph or default_graph_term, []).append(triple)
    return triples_by_graph


def _describe_invalid_line(line: bytes) -> str:
    if _BLANK_NODE_REGEX.search(line) is not None:
        return "the line has a blank node, which would be a new node each time it is sent; parts must use IRIs"
    return f"the line is not valid N-Quads: {line.decode(errors='replace').strip()!r:.200}"


def _build_graph_block(graph: bytes, triples: list[bytes]) -> bytes:
    text = b" .\n".join(triples) + b" .\n"
    if _has_brace_or_prologue_keyword(text):
        text = _CHARACTER_TO_ESCAPE_REGEX.sub(lambda match: b"\\u%04X" % ord(match[0]), text)
    return b"GRAPH " + graph + b" {\n" + text + b"}\n" if graph else text


def _has_brace_or_prologue_keyword(text: bytes) -> bool:
    lower = text.lower()  # This check is ten times as fast as the case-insensitive regular expression.
    return b"{" in text or b"}" in text or any(word in lower for word in _PROLOGUE_KEYWORDS)
