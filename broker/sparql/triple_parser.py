"""The parser's layer for triples, property paths and the reifiers of SPARQL 1.2. See `parser` for the whole."""

from __future__ import annotations

from triplewire.broker.namespaces import RDF

from .term_parser import IRI_STARTS, LITERAL_STARTS, TermParser
from .tree import (
    RDF_TYPE,
    Alternative,
    Closure,
    Constant,
    Feature,
    Inverse,
    Link,
    Negated,
    Node,
    Path,
    Sequence,
    TermKind,
    Triples,
    TripleTerm,
    variables_of,
)

NODE_STARTS = IRI_STARTS | LITERAL_STARTS | {"variable", "bnode", "[", "(", "<<", "<<("}
_PREDICATE_STARTS = IRI_STARTS | {"variable", "a"}
_PATH_STARTS = _PREDICATE_STARTS | {"^", "!", "("}
_EXCERPT_CHARS = 40


def _rdf_term(name: str) -> Constant:
    return Constant(TermKind.IRI, f"<{RDF}{name}>")


_RDF_FIRST, _RDF_REST, _RDF_NIL, _RDF_REIFIES = map(_rdf_term, ("first", "rest", "nil", "reifies"))


class TripleParser(TermParser):
    """The parser layer that reads triples, expanding collections, bracketed blank nodes and reifiers into plain triples."""

    in_template = False  # templates and data have no property paths
    _blank_node_count = 0

    def read_triples(self) -> Triples:
        """Read consecutive triples, and the dot after them if there is one."""
        triples = Triples(start=self.token.start)
        while True:
            self.read_subject_triples(triples)
            has_dot = self.accept(".")
            if self.lookahead not in NODE_STARTS:
                triples.end = self.previous.end
                return triples
            if not has_dot:
                self.raise_missing_dot()

    def raise_missing_dot(self) -> None:
        """Raise SparqlSyntaxError for a term that directly follows a complete triple."""
        before, after = (token.text[:_EXCERPT_CHARS] for token in (self.previous, self.token))
        reason = f"a dot is missing between {before} and {after} (or a ; to keep the subject)"
        self.raise_syntax_error(self.token.start, reason)

    def read_subject_triples(self, into: Triples) -> None:
        """Read a subject and its predicates and objects."""
        opener = self.lookahead
        subject = self.read_node(into)
        is_empty = self.previous.text in {"]", ")"} and self.token_spellings[-2:-1] == [opener]
        may_stand_alone = opener in {"[", "(", "<<"} and not is_empty
        if not may_stand_alone or self._at_verb():
            self._read_property_list(subject, into)

    def add_triple(self, into: Triples, subject: Node, path: Path, object_: Node, verb: str) -> None:
        """Record a triple that was read."""
        into.add(subject, path, object_, verb)

    def name_blank_node(self, label: str | None, offset: int) -> str:  # noqa: ARG002 - for subclasses, which refuse some
        """Return the name of a blank node at `offset`: its label, or a new name."""
        self._blank_node_count += 1
        return label or f"_:[{self._blank_node_count}]"

    # --- nodes ------------------------------------------------------------------------------------------------------

    def read_node(self, into: Triples) -> Node:
        """Read a subject or an object. The triples that it implies are added to `into`."""
        key, start = self.lookahead, self.token.start
        if key == "variable":
            return self.read_variable()
        if key in IRI_STARTS:
            return self.read_iri()
        if key == "bnode":
            return self.name_blank_node(self.consume().text, start)
        if self.accept("["):
            blank = self.name_blank_node(None, start)
            if self.lookahead != "]":
                self._read_property_list(blank, into)
            self.expect("]", "; or ]")
            return blank
        if self.accept("("):
            return self._read_collection(into)
        if key == "<<(":
            return self.read_triple_term()
        if self.accept("<<"):
            reifier = self._read_reifier(self._read_inner_triple(into), into)
            self.expect(">>")
            return reifier
        return self.read_literal()

    def _read_collection(self, into: Triples) -> Node:
        head: Node = _RDF_NIL
        last: str | None = None
        while not self.accept(")"):
            cell = self.name_blank_node(None, self.token.start)
            if last is None:
                head = cell
            else:
                self.add_triple(into, last, Link(_RDF_REST), cell, _RDF_REST.text)
            self.add_triple(into, cell, Link(_RDF_FIRST), self.read_node(into), _RDF_FIRST.text)
            last = cell
        if last is not None:
            self.add_triple(into, last, Link(_RDF_REST), _RDF_NIL, _RDF_REST.text)
        return head

    def read_triple_term(self) -> TripleTerm | Constant:
        """Read `<<( subject predicate object )>>`."""
        self.features.add(Feature.TRIPLE_TERM)
        first_piece, start = len(self.token_spellings), self.consume().start
        term = self._read_inner_triple(Triples())
        self.expect(")>>")
        if term.variables or any(start <= offset < self.previous.end for offset in self._slots):
            return term
        return Constant(TermKind.TRIPLE, self.spelling_since(first_piece), start, self.previous.end)

    def _read_inner_triple(self, into: Triples) -> TripleTerm:
        subject = self.read_node(into)
        predicate = self._read_predicate()
        return TripleTerm(frozenset(variables_of((subject, predicate, self.read_node(into)))))

    def _read_reifier(self, triple: TripleTerm, into: Triples) -> Node:
        """Read an optional `~ name`, and return the node that reifies `triple`."""
        self.features.add(Feature.REIFIER)
        is_named = self.accept("~") and (
            self.lookahead in IRI_STARTS or self.lookahead in {"variable", "bnode", "["}
        )
        reifier = self.read_node(into) if is_named else self.name_blank_node(None, self.previous.start)
        self.add_triple(into, reifier, Link(_RDF_REIFIES), triple, _RDF_REIFIES.text)
        return reifier

    # --- predicates and objects -------------------------------------------------------------------------------------

    def _read_property_list(self, subject: Node, into: Triples) -> None:
        while True:
            first_piece = len(self.token_spellings)
            path = (
                self._read_predicate()
                if self.in_template or self.lookahead == "variable"
                else self._read_path()
            )
            verb = self.spelling_since(first_piece)
            self._read_object(subject, path, verb, into)
            while self.accept(","):
                self._read_object(subject, path, verb, into)
            if self.lookahead != ";":
                return
            while self.accept(";"):
                pass
            if not self._at_verb():
                return

    def _read_object(self, subject: Node, path: Path, verb: str, into: Triples) -> None:
        if self.lookahead not in NODE_STARTS:
            self.raise_expected("an object: a variable, an IRI or a literal")
        object_ = self.read_node(into)
        self.add_triple(into, subject, path, object_, verb)
        while self.lookahead in {"~", "{|"}:
            reifier = self._read_reifier(TripleTerm(frozenset(variables_of((subject, path, object_)))), into)
            if self.accept("{|"):
                self._read_property_list(reifier, into)
                self.expect("|}")

    def _at_verb(self) -> bool:
        return self.lookahead in (_PREDICATE_STARTS if self.in_template else _PATH_STARTS)

    def _read_predicate(self) -> Link:
        if self.lookahead == "variable":
            return Link(self.read_variable())
        return Link(self._read_predicate_iri())

    def _read_predicate_iri(self) -> Constant:
        if self.lookahead == "a":
            token = self.consume()
            return Constant(TermKind.IRI, RDF_TYPE, token.start, token.end)
        if self.lookahead not in IRI_STARTS:
            self.raise_expected("a predicate: a variable, an IRI, or the keyword a")
        return self.read_iri()

    # --- property paths ---------------------------------------------------------------------------------------------

    def _read_path(self) -> Path:
        alternatives = [self._read_path_sequence()]
        while self.accept("|"):
            alternatives.append(self._read_path_sequence())
        return alternatives[0] if len(alternatives) == 1 else Alternative(tuple(alternatives))

    def _read_path_sequence(self) -> Path:
        steps = [self._read_path_step()]
        while self.accept("/"):
            steps.append(self._read_path_step())
        return steps[0] if len(steps) == 1 else Sequence(tuple(steps))

    def _read_path_step(self) -> Path:
        is_inverse = self.accept("^")
        if self.accept("!"):
            path: Path = self._read_negated_set()
        elif self.accept("("):
            path = self._read_path()
            self.expect(")")
        else:
            path = Link(self._read_predicate_iri())
        if self.lookahead in {"*", "?", "+"} and not self.at_signed_number():
            path = Closure(path, allows_zero_length=self.consume().text != "+")
        return Inverse(path) if is_inverse else path

    def _read_negated_set(self) -> Negated:
        inverted: list[bool] = []
        is_bracketed = self.accept("(")
        while not inverted or (is_bracketed and self.accept("|")):
            inverted.append(self.accept("^"))
            self._read_predicate_iri()
        if is_bracketed:
            self.expect(")", "| or )")
        return Negated(forward=not all(inverted), backward=any(inverted))
