"""The parser's layer for triples, property paths and the reifiers of SPARQL 1.2. See `parser` for the whole."""

from __future__ import annotations

from triplewire.broker.values.namespaces import RDF

from .term_parser import IRI_START_TOKENS, LITERAL_START_TOKENS, TermParser
from .tree import (
    RDF_TYPE,
    AlternativePath,
    Constant,
    InversePath,
    NegatedPropertySet,
    PredicatePath,
    PropertyPath,
    RepeatedPath,
    SequencePath,
    SubjectOrObject,
    SyntaxExtension,
    TermKind,
    TriplesBlock,
    TripleTerm,
)

SUBJECT_OR_OBJECT_START_TOKENS = IRI_START_TOKENS | LITERAL_START_TOKENS | {"variable", "bnode", "[", "(", "<<", "<<("}
_PREDICATE_START_TOKENS = IRI_START_TOKENS | {"variable", "a"}
_PATH_START_TOKENS = _PREDICATE_START_TOKENS | {"^", "!", "("}
_ERROR_EXCERPT_CHARS = 40


def _rdf_vocabulary_iri(name: str) -> Constant:
    return Constant(TermKind.IRI, f"<{RDF}{name}>")


_RDF_FIRST, _RDF_REST, _RDF_NIL, _RDF_REIFIES = map(_rdf_vocabulary_iri, ("first", "rest", "nil", "reifies"))


class TripleParser(TermParser):
    """The parser layer for triples, which expands collections, `[ ]` and reifiers into plain triples."""

    is_in_template_or_data = False  # templates and data have no property paths
    _blank_node_count = 0

    def read_triples(self) -> TriplesBlock:
        """Read consecutive triples, and the dot after them if there is one."""
        triples = TriplesBlock(start_offset=self.token.start_offset)
        while True:
            self.read_subject_triples(triples)
            has_dot = self.accept(".")
            if self.lookahead not in SUBJECT_OR_OBJECT_START_TOKENS:
                triples.end_offset = self.previous_token.end_offset
                return triples
            if not has_dot:
                self.raise_missing_dot_error()

    def raise_missing_dot_error(self) -> None:
        """Raise SparqlSyntaxError for a term that directly follows a complete triple."""
        before, after = (token.text[:_ERROR_EXCERPT_CHARS] for token in (self.previous_token, self.token))
        reason = f"a dot is missing between {before} and {after} (or a ; to keep the subject)"
        self.raise_syntax_error(self.token.start_offset, reason)

    def read_subject_triples(self, into: TriplesBlock) -> None:
        """Read a subject and its predicates and objects."""
        opener = self.lookahead
        subject = self.read_subject_or_object(into)
        is_empty = self.previous_token.text in {"]", ")"} and self.normalized_token_texts[-2:-1] == [opener]
        may_stand_alone = opener in {"[", "(", "<<"} and not is_empty
        if not may_stand_alone or self.is_at_predicate():
            self.read_property_list(subject, into)

    def add_triple(
        self,
        into: TriplesBlock,
        subject: SubjectOrObject,
        path: PropertyPath,
        object_: SubjectOrObject,
        verb: str,
    ) -> None:
        """Append a parsed triple pattern to the block `into`. `verb` is the text of its predicate or path."""
        into.add(subject, path, object_, verb)

    def finish_reifier_syntax(self) -> None:
        """Let a subclass respell the tokens so far, which end with a reifier, or where one is implied."""

    def name_blank_node(self, label: str | None, offset: int) -> str:
        """Return the name of a blank node at `offset`: its label, or a new name."""
        self._blank_node_count += 1
        return label or f"_:[{self._blank_node_count}]"

    # --- nodes ------------------------------------------------------------------------------------------------------

    def read_subject_or_object(self, into: TriplesBlock) -> SubjectOrObject:
        """Read a subject or an object. The triples that it implies are added to `into`."""
        key = self.lookahead
        start = self.token.start_offset
        if key == "variable":
            return self.read_variable()
        if key in IRI_START_TOKENS:
            return self.read_iri()
        if key == "bnode":
            return self.name_blank_node(self.consume().text, start)
        if self.accept("["):
            blank = self.name_blank_node(None, start)
            if self.lookahead != "]":
                self.read_property_list(blank, into)
            self.expect("]", "; or ]")
            return blank
        if self.accept("("):
            return self._read_collection(into)
        if key == "<<(":
            return self.read_triple_term()
        if self.accept("<<"):
            reifier = self._read_reifier(self._read_quoted_triple_content(into), into)
            self.expect(">>")
            return reifier
        return self.read_literal()

    def _read_collection(self, into: TriplesBlock) -> SubjectOrObject:
        head: SubjectOrObject = _RDF_NIL
        last: str | None = None
        while not self.accept(")"):
            cell = self.name_blank_node(None, self.token.start_offset)
            if last is None:
                head = cell
            else:
                self.add_triple(into, last, PredicatePath(_RDF_REST), cell, _RDF_REST.text)
            self.add_triple(into, cell, PredicatePath(_RDF_FIRST), self.read_subject_or_object(into), _RDF_FIRST.text)
            last = cell
        if last is not None:
            self.add_triple(into, last, PredicatePath(_RDF_REST), _RDF_NIL, _RDF_REST.text)
        return head

    def read_triple_term(self) -> TripleTerm | Constant:
        """Read `<<( subject predicate object )>>`."""
        self.syntax_extensions.add(SyntaxExtension.TRIPLE_TERM)
        first_piece = len(self.normalized_token_texts)
        start = self.consume().start_offset
        term = self._read_quoted_triple_content(TriplesBlock())
        self.expect(")>>")
        if term.variables or any(start <= offset < self.previous_token.end_offset for offset in self._slots_by_offset):
            return term
        return Constant(TermKind.TRIPLE, self.normalized_text_since(first_piece), start, self.previous_token.end_offset)

    def _read_quoted_triple_content(self, into: TriplesBlock) -> TripleTerm:
        subject = self.read_subject_or_object(into)
        predicate = self._read_predicate()
        return TripleTerm((subject, predicate, self.read_subject_or_object(into)))

    def _read_reifier(self, triple: TripleTerm, into: TriplesBlock) -> SubjectOrObject:
        """Read an optional `~ name`, and return the node that reifies `triple`."""
        self.syntax_extensions.add(SyntaxExtension.REIFIER)
        is_named = self.accept("~") and (
            self.lookahead in IRI_START_TOKENS or self.lookahead in {"variable", "bnode", "["}
        )
        reifier = (
            self.read_subject_or_object(into)
            if is_named
            else self.name_blank_node(None, self.previous_token.start_offset)
        )
        self.finish_reifier_syntax()
        self.add_triple(into, reifier, PredicatePath(_RDF_REIFIES), triple, _RDF_REIFIES.text)
        return reifier

    # --- predicates and objects -------------------------------------------------------------------------------------

    def read_property_list(self, subject: SubjectOrObject, into: TriplesBlock) -> None:
        """Read the predicates and objects of a subject."""
        while True:
            first_piece = len(self.normalized_token_texts)
            path = (
                self._read_predicate()
                if self.is_in_template_or_data or self.lookahead == "variable"
                else self._read_path()
            )
            verb = self.normalized_text_since(first_piece)
            self._read_object(subject, path, verb, into)
            while self.accept(","):
                self._read_object(subject, path, verb, into)
            if self.lookahead != ";":
                return
            while self.accept(";"):
                pass
            if not self.is_at_predicate():
                return

    def _read_object(self, subject: SubjectOrObject, path: PropertyPath, verb: str, into: TriplesBlock) -> None:
        if self.lookahead not in SUBJECT_OR_OBJECT_START_TOKENS:
            self.raise_expected("an object: a variable, an IRI or a literal")
        object_ = self.read_subject_or_object(into)
        self.add_triple(into, subject, path, object_, verb)
        while self.lookahead in {"~", "{|"}:
            reifier = self._read_reifier(TripleTerm((subject, path, object_)), into)
            if self.accept("{|"):
                self.read_property_list(reifier, into)
                self.expect("|}")

    def is_at_predicate(self) -> bool:
        """Check whether the current token can begin a predicate or a path."""
        return self.lookahead in (_PREDICATE_START_TOKENS if self.is_in_template_or_data else _PATH_START_TOKENS)

    def _read_predicate(self) -> PredicatePath:
        if self.lookahead == "variable":
            return PredicatePath(self.read_variable())
        return PredicatePath(self._read_predicate_iri())

    def _read_predicate_iri(self) -> Constant:
        if self.lookahead == "a":
            token = self.consume()
            return Constant(TermKind.IRI, RDF_TYPE, token.start_offset, token.end_offset)
        if self.lookahead not in IRI_START_TOKENS:
            self.raise_expected("a predicate: a variable, an IRI, or the keyword a")
        return self.read_iri()

    # --- property paths ---------------------------------------------------------------------------------------------

    def _read_path(self) -> PropertyPath:
        alternatives = [self._read_path_sequence()]
        while self.accept("|"):
            alternatives.append(self._read_path_sequence())
        return alternatives[0] if len(alternatives) == 1 else AlternativePath(tuple(alternatives))

    def _read_path_sequence(self) -> PropertyPath:
        steps = [self._read_path_element()]
        while self.accept("/"):
            steps.append(self._read_path_element())
        return steps[0] if len(steps) == 1 else SequencePath(tuple(steps))

    def _read_path_element(self) -> PropertyPath:
        is_inverse = self.accept("^")
        if self.accept("!"):
            path: PropertyPath = self._read_negated_property_set()
        elif self.accept("("):
            path = self._read_path()
            self.expect(")")
        else:
            path = PredicatePath(self._read_predicate_iri())
        if self.lookahead in {"*", "?", "+"} and not self.at_signed_number():
            modifier = self.consume().text
            path = RepeatedPath(path, allows_zero_length=modifier != "+", is_transitive=modifier != "?")
        return InversePath(path) if is_inverse else path

    def _read_negated_property_set(self) -> NegatedPropertySet:
        forward: list[Constant] = []
        inverse: list[Constant] = []
        is_bracketed = self.accept("(")
        while not (forward or inverse) or (is_bracketed and self.accept("|")):
            predicates = inverse if self.accept("^") else forward
            predicates.append(self._read_predicate_iri())
        if is_bracketed:
            self.expect(")", "| or )")
        return NegatedPropertySet(tuple(forward), tuple(inverse))
