"""The parser's layer for updates. See `parser` for the whole.

Data blocks and templates are checked here but get no tree. They are written out as TriG while they are read, so that a
block of millions of quads needs little memory beyond its text.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from . import placeholders
from .query_parser import QUERY_KEYWORDS, UPDATE_KEYWORDS, QueryParser
from .term_parser import LITERAL_STARTS
from .tree import (
    Constant,
    DataUpdate,
    GraphUpdate,
    ModifyUpdate,
    Node,
    Path,
    QuadBlock,
    Triples,
    UpdateOperation,
)
from .triple_parser import NODE_STARTS

_PIECES_PER_CHUNK = 4096


@dataclass(slots=True)
class _OpenBlock:
    """The state of the quad block that is being read."""

    clause: str  # INSERT DATA, DELETE DATA, INSERT or DELETE
    first_token_index: int
    chunks: list[str] = field(default_factory=list)
    blank_node_labels: set[str] = field(default_factory=set)


class UpdateParser(QueryParser):
    """The top parser layer, which reads update requests."""

    _block: _OpenBlock | None = None
    _earlier_labels: set[str]  # of blank nodes in the request's INSERT DATA operations so far

    def read_update(self) -> list[UpdateOperation]:
        """Read a whole request. Declarations may stand between its operations."""
        operations: list[UpdateOperation] = []
        self._earlier_labels = set()
        if (
            self.accept(";") and self.lookahead != "end"
        ):  # Oxigraph accepts a request that is only a semicolon
            self.raise_syntax_error(self.previous.start, "there is no operation before this ;")
        while self.lookahead != "end":
            operations.append(self._read_operation())
            if self.lookahead != "end":
                self.expect(";", "; between operations, or the end of the update")
                self.read_prologue()
        return operations

    def _read_operation(self) -> UpdateOperation:
        keyword, start = self.lookahead, self.token.start
        if keyword in QUERY_KEYWORDS:
            self.raise_syntax_error(start, "this is a query, where an update is expected")
        if keyword not in UPDATE_KEYWORDS:
            self.raise_expected("an update, such as INSERT DATA or DELETE WHERE")
        self.consume()
        if keyword == "WITH":
            graph = self.read_iri()
            keyword, start = self.lookahead, self.token.start
            if not (self.accept("DELETE") or self.accept("INSERT")):
                self.raise_expected("DELETE or INSERT")
            return self._read_modify(keyword, start, graph)
        if keyword not in {"INSERT", "DELETE"}:
            return self._read_graph_update(keyword)
        if self.accept("DATA"):
            return DataUpdate(keyword == "INSERT", self._read_quad_block(f"{keyword} DATA"))
        if self.lookahead not in {"{", "WHERE"}:
            self.raise_expected("DATA or a template in braces")
        return self._read_modify(keyword, start, None)

    def _read_modify(self, keyword: str, start: int, with_graph: Constant | None) -> ModifyUpdate:
        base = self.prologue.base_declaration
        if keyword == "DELETE" and self.accept("WHERE"):
            pattern_start = self.token.start
            template = self._read_quad_block("DELETE")
            self.seek(pattern_start)  # the template is also the pattern
            return ModifyUpdate(template, None, self.read_group(), base, with_graph)
        delete = self._read_quad_block("DELETE") if keyword == "DELETE" else None
        insert = self._read_quad_block("INSERT") if keyword == "INSERT" or self.accept("INSERT") else None
        using: list[Constant] = []
        using_named: list[Constant] = []
        while self.accept("USING"):
            graphs = using_named if self.accept("NAMED") else using
            graphs.append(self.read_iri())
        if self.lookahead in {"end", ";"}:
            alternative = "" if delete and insert else f", or write {keyword} DATA"
            self.raise_syntax_error(
                start, f"{keyword} {{ … }} needs a pattern: add WHERE {{ … }}{alternative}"
            )
        self.expect("WHERE")
        return ModifyUpdate(delete, insert, self.read_group(), base, with_graph, using, using_named)

    def _read_graph_update(self, keyword: str) -> GraphUpdate:
        silent = self.accept("SILENT")
        if keyword == "LOAD":
            source = self.read_iri()
            return GraphUpdate(
                keyword,
                silent,
                self._read_graph_reference("GRAPH") if self.accept("INTO") else "DEFAULT",
                source,
            )
        if keyword == "CREATE":
            return GraphUpdate(keyword, silent, self._read_graph_reference("GRAPH"))
        if keyword in {"CLEAR", "DROP"}:
            return GraphUpdate(
                keyword, silent, self._read_graph_reference("GRAPH", "DEFAULT", "NAMED", "ALL")
            )
        origin = (
            self._read_graph_reference("GRAPH", "DEFAULT")
            if self.lookahead in {"GRAPH", "DEFAULT"}
            else self.read_iri()
        )
        self.expect("TO")
        target = (
            self._read_graph_reference("GRAPH", "DEFAULT")
            if self.lookahead in {"GRAPH", "DEFAULT"}
            else self.read_iri()
        )
        return GraphUpdate(keyword, silent, target, origin)

    def _read_graph_reference(self, *keywords: str) -> Constant | str:
        """Read one of the keywords, and after GRAPH its IRI."""
        keyword = self.lookahead
        if keyword not in keywords:
            self.raise_expected(" or ".join(keywords))
        self.consume()
        if keyword != "GRAPH":
            return keyword
        graph = self.read_iri()
        self.graph_names[graph.text] = graph
        return graph

    # --- data blocks and templates ----------------------------------------------------------------------------------

    def _read_quad_block(self, clause: str) -> QuadBlock:
        first_piece = len(self.token_spellings)
        self.expect("{")
        self.token_spellings[-1] = ""
        block = self._block = _OpenBlock(clause, first_piece)
        self.in_template = True
        self._read_statements()
        while self.accept("GRAPH"):
            self.read_graph_name()
            self.expect("{")
            self._read_statements()
            self._close_block()
            if self.accept("."):
                self.token_spellings[-1] = ""  # TriG has no dot after a graph
            self._read_statements()
        self._close_block()
        self.token_spellings[-1] = ""
        self._write_chunk(block)
        self._block, self.in_template = None, False
        self._earlier_labels |= block.blank_node_labels
        return QuadBlock(tuple(block.chunks))

    def _close_block(self) -> None:
        self.expect("}", "an IRI to begin a triple, GRAPH, or } (data and templates have only triples)")

    def _read_statements(self) -> None:
        while self.lookahead in NODE_STARTS:
            if self.lookahead in LITERAL_STARTS:
                self.raise_syntax_error(self.token.start, "a literal cannot be the subject of a triple")
            self.read_subject_triples(Triples())
            if not self.accept("."):
                if self.lookahead in NODE_STARTS:
                    self.raise_missing_dot()
                self.token_starts.append(self.previous.end)
                self.token_spellings.append(".")  # TriG requires it

    def _write_chunk(self, block: _OpenBlock) -> None:
        block.chunks.append(self.spelling_since(block.first_token_index) + " ")
        del self.token_spellings[block.first_token_index :], self.token_starts[block.first_token_index :]

    def add_triple(self, into: Triples, subject: Node, path: Path, object_: Node, verb: str) -> None:
        """Record a triple of a pattern. In a quad block, write out what has been read instead."""
        if self._block is None:
            super().add_triple(into, subject, path, object_, verb)
        elif len(self.token_spellings) - self._block.first_token_index >= _PIECES_PER_CHUNK:
            self._write_chunk(self._block)

    def read_variable(self) -> str:
        """Read a variable. In a template, write it as a placeholder."""
        if self._block is None:
            return super().read_variable()
        if self._block.clause.endswith("DATA"):
            keyword = self._block.clause.split()[0]
            reason = f"{self._block.clause} cannot have variables; write {keyword} {{ … }} WHERE {{ … }}"
            self.raise_syntax_error(self.token.start, f"{reason}, or give {self.token.text:.40} a value")
        name = self.consume().text[1:]
        self.token_spellings[-1] = placeholders.for_variable(name)
        return name

    def name_blank_node(self, label: str | None, offset: int) -> str:
        """Return the name of a blank node, and refuse it where the standard does (grammar notes 8 and 9)."""
        if self._block is not None and self._block.clause.startswith("DELETE"):
            self.raise_syntax_error(
                offset, "DELETE cannot name a blank node; match it with a variable in WHERE"
            )
        if self._block is not None and self._block.clause == "INSERT DATA" and label is not None:
            if label in self._earlier_labels:
                self.raise_syntax_error(
                    offset, f"the blank node {label:.40} is already used in an earlier operation"
                )
            self._block.blank_node_labels.add(label)
        return super().name_blank_node(label, offset)
