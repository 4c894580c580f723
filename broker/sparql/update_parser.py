"""The parser's layer for updates. See `parser` for the whole.

Data blocks and templates are checked here but get no tree. They are written out as TriG while they are read, so that a
block of millions of quads needs little memory beyond its text.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from . import placeholders
from .query_parser import QUERY_KEYWORDS, UPDATE_KEYWORDS, QueryParser
from .term_parser import LITERAL_START_TOKENS
from .tree import (
    Constant,
    DataUpdate,
    GraphUpdate,
    ModifyUpdate,
    PropertyPath,
    QuadBlock,
    SubjectOrObject,
    TriplesBlock,
    UpdateOperation,
)
from .trig import OMITTED_TERM, respell_reifier
from .triple_parser import SUBJECT_OR_OBJECT_START_TOKENS

_TOKENS_PER_TRIG_CHUNK = 4096


@dataclass(slots=True)
class _OpenQuadBlock:
    """The parser's state inside the braces of an update's data or template, which it converts to TriG."""

    clause_keywords: str  # INSERT DATA, DELETE DATA, INSERT or DELETE
    first_token_index: int
    trig_chunks: list[str] = field(default_factory=list)
    blank_node_labels: set[str] = field(default_factory=set)


class UpdateParser(QueryParser):
    """The top parser layer, which reads update requests."""

    _open_quad_block: _OpenQuadBlock | None = None
    _earlier_blank_node_labels: set[str]  # of blank nodes in the request's INSERT DATA operations so far

    def read_update(self) -> list[UpdateOperation]:
        """Read a whole SPARQL update and return its operations. Declarations may stand between them."""
        operations: list[UpdateOperation] = []
        self._earlier_blank_node_labels = set()
        if self.accept(";") and self.lookahead != "end":  # Oxigraph accepts a request that is only a semicolon
            self.raise_syntax_error(self.previous_token.start_offset, "there is no operation before this ;")
        while self.lookahead != "end":
            operations.append(self._read_operation())
            if self.lookahead != "end":
                self.expect(";", "; between operations, or the end of the update")
                self.read_prologue()
        return operations

    def _read_operation(self) -> UpdateOperation:
        keyword = self.lookahead
        start = self.token.start_offset
        if keyword in QUERY_KEYWORDS:
            self.raise_syntax_error(start, "this is a query, where an update is expected")
        if keyword not in UPDATE_KEYWORDS:
            self.raise_expected("an update, such as INSERT DATA or DELETE WHERE")
        self.consume()
        if keyword == "WITH":
            graph = self.read_iri()
            keyword = self.lookahead
            start = self.token.start_offset
            if not (self.accept("DELETE") or self.accept("INSERT")):
                self.raise_expected("DELETE or INSERT")
            return self._read_delete_insert_where(keyword, start, graph)
        if keyword not in {"INSERT", "DELETE"}:
            return self._read_graph_update(keyword)
        if self.accept("DATA"):
            return DataUpdate(keyword == "INSERT", self._read_quad_block(f"{keyword} DATA"))
        if self.lookahead not in {"{", "WHERE"}:
            self.raise_expected("DATA or a template in braces")
        return self._read_delete_insert_where(keyword, start, None)

    def _read_delete_insert_where(self, keyword: str, start: int, with_graph: Constant | None) -> ModifyUpdate:
        base = self.prologue.base_declaration
        if keyword == "DELETE" and self.accept("WHERE"):
            pattern_start = self.token.start_offset
            template = self._read_quad_block("DELETE")
            self.seek(pattern_start)  # the template is also the pattern
            return ModifyUpdate(template, None, self.read_group_pattern(), base, with_graph)
        delete = self._read_quad_block("DELETE") if keyword == "DELETE" else None
        insert = self._read_quad_block("INSERT") if keyword == "INSERT" or self.accept("INSERT") else None
        using: list[Constant] = []
        using_named: list[Constant] = []
        while self.accept("USING"):
            graphs = using_named if self.accept("NAMED") else using
            graphs.append(self.read_iri())
        if self.lookahead in {"end", ";"}:
            alternative = "" if delete and insert else f", or write {keyword} DATA"
            self.raise_syntax_error(start, f"{keyword} {{ … }} needs a pattern: add WHERE {{ … }}{alternative}")
        self.expect("WHERE")
        return ModifyUpdate(
            delete_template=delete,
            insert_template=insert,
            where=self.read_group_pattern(),
            base_declaration=base,
            with_graph=with_graph,
            using_graphs=using,
            using_named_graphs=using_named,
        )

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
            return GraphUpdate(keyword, silent, self._read_graph_reference("GRAPH", "DEFAULT", "NAMED", "ALL"))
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
        """Read `GRAPH <iri>` and return the IRI, or read and return another of `keywords`, such as DEFAULT."""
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
        first_piece = len(self.normalized_token_texts)
        self.expect("{")
        self.normalized_token_texts[-1] = ""
        block = self._open_quad_block = _OpenQuadBlock(clause, first_piece)
        self.is_in_template_or_data = True
        self._read_quad_block_triples()
        while self.accept("GRAPH"):
            self.read_graph_name()
            self.expect("{")
            self._read_quad_block_triples()
            self._expect_closing_brace()
            if self.accept("."):
                self.normalized_token_texts[-1] = ""  # TriG has no dot after a graph
            self._read_quad_block_triples()
        self._expect_closing_brace()
        self.normalized_token_texts[-1] = ""
        self._flush_tokens_to_trig_chunk(block)
        self._open_quad_block = None
        self.is_in_template_or_data = False
        self._earlier_blank_node_labels |= block.blank_node_labels
        return QuadBlock(tuple(block.trig_chunks))

    def _expect_closing_brace(self) -> None:
        self.expect("}", "an IRI to begin a triple, GRAPH, or } (data and templates have only triples)")

    def _read_quad_block_triples(self) -> None:
        while self.lookahead in SUBJECT_OR_OBJECT_START_TOKENS:
            self._read_quad_block_subject_triples()
            if not self.accept("."):
                if self.lookahead in SUBJECT_OR_OBJECT_START_TOKENS:
                    self.raise_missing_dot_error()
                self.token_start_offsets.append(self.previous_token.end_offset)
                self.normalized_token_texts.append(".")  # TriG requires it

    def _read_quad_block_subject_triples(self) -> None:
        """Read a subject with its predicates and objects, and stand in for what TriG cannot express."""
        assert self._open_quad_block is not None
        opener, start, triples = self.lookahead, self.token.start_offset, TriplesBlock()
        if opener in LITERAL_START_TOKENS or opener == "<<(":
            if self._open_quad_block.clause_keywords.endswith("DATA"):
                kind = "a triple term" if opener == "<<(" else "a literal"
                self.raise_syntax_error(start, f"{kind} cannot be the subject of a triple")
            first = len(self.normalized_token_texts)
            subject = self.read_subject_or_object(triples)
            del self.normalized_token_texts[first + 1 :], self.token_start_offsets[first + 1 :]
            self.normalized_token_texts[-1] = OMITTED_TERM
            self.read_property_list(subject, triples)
        elif opener == "(":
            subject = self.read_subject_or_object(triples)
            if self.is_at_predicate() or isinstance(subject, Constant):  # `()` is rdf:nil, which needs a predicate
                self.read_property_list(subject, triples)
            else:
                self.token_start_offsets.append(self.previous_token.end_offset)
                self.normalized_token_texts.append(f"{OMITTED_TERM} {OMITTED_TERM}")
        else:
            self.read_subject_triples(triples)

    def finish_reifier_syntax(self) -> None:
        """In data or a template, spell a reifier so that Oxigraph's TriG reader understands it."""
        if self._open_quad_block is not None:
            respell_reifier(self.normalized_token_texts)

    def _flush_tokens_to_trig_chunk(self, block: _OpenQuadBlock) -> None:
        block.trig_chunks.append(self.normalized_text_since(block.first_token_index) + " ")
        del (
            self.normalized_token_texts[block.first_token_index :],
            self.token_start_offsets[block.first_token_index :],
        )

    def add_triple(
        self,
        into: TriplesBlock,
        subject: SubjectOrObject,
        path: PropertyPath,
        object_: SubjectOrObject,
        verb: str,
    ) -> None:
        """Append a triple pattern of a WHERE clause to `into`. In data or a template, collect TriG text instead."""
        if self._open_quad_block is None:
            super().add_triple(into, subject, path, object_, verb)
        elif len(self.normalized_token_texts) - self._open_quad_block.first_token_index >= _TOKENS_PER_TRIG_CHUNK:
            self._flush_tokens_to_trig_chunk(self._open_quad_block)

    def read_variable(self) -> str:
        """Read a variable and return its name. In an INSERT or DELETE template, output a placeholder IRI for it."""
        if self._open_quad_block is None:
            return super().read_variable()
        if self._open_quad_block.clause_keywords.endswith("DATA"):
            keyword = self._open_quad_block.clause_keywords.split()[0]
            reason = (
                f"{self._open_quad_block.clause_keywords} cannot have variables; write {keyword} {{ … }} WHERE {{ … }}"
            )
            self.raise_syntax_error(self.token.start_offset, f"{reason}, or give {self.token.text:.40} a value")
        name = self.consume().text[1:]
        self.normalized_token_texts[-1] = placeholders.for_variable(name)
        return name

    def name_blank_node(self, label: str | None, offset: int) -> str:
        """Return a blank node's name. Reject one in DELETE, or a label that an earlier INSERT DATA has used.

        See notes 8 and 9 of the SPARQL 1.1 grammar.
        """
        if self._open_quad_block is not None and self._open_quad_block.clause_keywords.startswith("DELETE"):
            self.raise_syntax_error(offset, "DELETE cannot name a blank node; match it with a variable in WHERE")
        if (
            self._open_quad_block is not None
            and self._open_quad_block.clause_keywords == "INSERT DATA"
            and label is not None
        ):
            if label in self._earlier_blank_node_labels:
                self.raise_syntax_error(offset, f"the blank node {label:.40} is already used in an earlier operation")
            self._open_quad_block.blank_node_labels.add(label)
        return super().name_blank_node(label, offset)
