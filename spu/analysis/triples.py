"""The lower half of the parser: it reads terms, triples and paths; see `parser`."""

from __future__ import annotations

from typing import TYPE_CHECKING, NoReturn

from triplewire.broker.sparql.lexer import Token, tokens
from triplewire.broker.sparql.names import is_ambiguous

from .syntax import (
    Alternative,
    Closure,
    Constant,
    Inverse,
    Link,
    Negated,
    NotUnderstood,
    Quoted,
    Sequence,
    Triples,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from .syntax import Node, Path

END = Token("end", "", -1, -1)
BOOLEANS = ("TRUE", "FALSE")
RDF = "http://www.w3.org/1999/02/22-rdf-syntax-ns#"


class TermParser:
    """Takes the terminals one after the other, and reads the prologue and single terms."""

    def __init__(self, text: str, prefixes: Iterable[str], slots: Mapping[int, int]) -> None:
        """`prefixes` are declared beforehand; `slots` numbers open constants by where they start."""
        self.text = text
        self.found = list(tokens(text))
        self.place = 0
        self.slots = slots
        self._prefixes = {f"{name}:" for name in prefixes}
        self._blanks = 0

    @property
    def here(self) -> Token:
        """The next terminal."""
        return self.found[self.place] if self.place < len(self.found) else END

    @property
    def before(self) -> Token:
        """The one taken last."""
        return self.found[self.place - 1] if self.place else END

    def take(self) -> Token:
        """Take the next one."""
        token = self.here
        if token is END:
            self.fail("the text ends")
        self.place += 1
        return token

    def takes(self, *symbols: str) -> bool:
        """Whether one of these stands here; then it is taken.  Words in upper case are keywords."""
        if self.sees(*symbols):
            self.place += 1
            return True
        return False

    def sees(self, *symbols: str) -> bool:
        """Whether one of these stands here."""
        token = self.here
        return token.is_word(*symbols) or (token.kind == "symbol" and token.text in symbols)

    def expect(self, symbol: str) -> Token:
        """Take this one."""
        if not self.sees(symbol):
            self.fail(f"{symbol} is not here")
        return self.take()

    def fail(self, reason: str) -> NoReturn:
        """Give up here."""
        raise NotUnderstood(f"{reason} at {self.here.text!r}")

    def variable(self) -> str:
        """A variable's name."""
        token = self.take()
        if token.kind != "variable":
            self.fail("no variable")
        return token.text[1:]

    def blank(self) -> str:
        """A new blank node."""
        self._blanks += 1
        return f"_:[{self._blanks}]"

    def prologue(self) -> str:
        """Reads the declarations, and gives their text."""
        while self.sees("BASE", "PREFIX", "VERSION"):
            word = self.take()
            if word.is_word("PREFIX"):
                name = self.take()
                if name.kind != "pname" or not name.text.endswith(":"):
                    self.fail("no prefix")
                self._prefixes.add(name.text)
            declared = self.take()
            if declared.kind not in {"iri", "string"} or declared.start in self.slots:
                self.fail("a declaration")
        return self.text[: self.before.end] if self.place else ""

    def iri(self) -> Constant:
        """An IRI, in full or by a prefix."""
        token = self.take()
        if token.kind not in {"iri", "pname"}:
            self.fail("no IRI")
        if token.kind == "pname":
            self.check_name(token)
        return self._constant(token, token.end, written=token.kind == "iri")

    def _constant(self, first: Token, end: int, *, written: bool) -> Constant:
        suffix = self.text[first.end : end] if first.kind == "string" else ""
        return Constant(
            self.text[first.start : end], first.start, end, self.slots.get(first.start), suffix, written
        )

    def check_name(self, token: Token) -> None:
        """Give up where the name could be read as a keyword and a shorter name."""
        prefix = token.text[: token.text.index(":") + 1]
        if prefix not in self._prefixes:
            self.fail(f"{prefix} is not declared")
        if is_ambiguous(prefix, self._prefixes):
            self.fail(f"{prefix} can be read in two ways")

    def literal(self) -> Constant:
        """A literal, or a boolean."""
        token = self.take()
        if token.is_word(*BOOLEANS):
            return self._constant(token, token.end, written=False)
        if token.kind == "symbol" and token.text in {"+", "-"}:
            number = self.take()
            if number.kind != "number" or number.start != token.end:
                self.fail("a sign")
            return self._constant(token, number.end, written=True)
        if token.kind == "number":
            return self._constant(token, token.end, written=True)
        if token.kind != "string":
            self.fail("no term")
        end = token.end
        if self.here.kind == "lang" and self.here.start == end:
            end = self.take().end
        elif self.here.text == "^^":
            self.take()
            datatype = self.iri()
            if datatype.slot is not None:
                self.fail("a datatype apart")
            end = datatype.end
        elif self.here.kind == "lang":
            self.fail("a language tag apart")
        return self._constant(token, end, written=True)


class TripleParser(TermParser):
    """Reads triples and paths."""

    def node(self, into: Triples) -> Node:
        """A variable or a term; lists and bracketed nodes put their triples into `into`."""
        token = self.here
        if token.kind == "variable":
            return self.variable()
        if token.kind == "bnode":
            return self.take().text
        if token.kind in {"iri", "pname"}:
            return self.iri()
        if self.takes("["):
            blank = self.blank()
            if not self.takes("]"):
                self.properties(blank, into)
                self.expect("]")
            return blank
        if self.takes("("):
            return self._list(into)
        if self.takes("<<("):
            return self._triple_term()
        return self.literal()

    def _list(self, into: Triples) -> Node:
        members: list[Node] = []
        while not self.takes(")"):
            members.append(self.node(into))
        if not members:
            return self._known("nil")
        heads: list[str] = [self.blank() for _ in members]
        rests: list[Node] = [*heads[1:], self._known("nil")]
        for head, member, rest in zip(heads, members, rests, strict=True):
            for name, node in (("first", member), ("rest", rest)):
                verb = self._known(name)
                into.add(head, Link(verb), node, verb.text)
        return heads[0]

    @staticmethod
    def _known(name: str) -> Constant:
        return Constant(f"<{RDF}{name}>", -1, -1)

    def _triple_term(self) -> Quoted | Constant:
        first, inner, names = self.before, Triples(), set[str]()
        fixed = True
        for _ in range(3):
            if self.takes("A"):
                continue
            node = self.node(inner)
            fixed = fixed and isinstance(node, Constant)
            if isinstance(node, str):
                names.add(node)
            elif isinstance(node, Quoted):
                names |= node.variables
        self.expect(")>>")
        if inner.items:
            self.fail("a list in a triple term")
        if fixed and not any(first.start <= start < self.before.end for start in self.slots):
            return Constant(self.text[first.start : self.before.end], first.start, self.before.end)
        return Quoted(frozenset(names))

    def triples(self) -> Triples:
        """As many as there are."""
        found = Triples(start=self.here.start)
        while True:
            opened = self.sees("[", "(")
            subject = self.node(found)
            if not opened or self._begins_verb():
                self.properties(subject, found)
            dot = self.takes(".")
            if not self.begins_triples():
                found.end = self.before.end
                return found
            if not dot:
                self.fail("no dot between triples")

    def begins_triples(self) -> bool:
        """Whether triples begin here."""
        return self.here.kind in {"variable", "iri", "pname", "bnode", "string", "number"} or self.sees(
            "[", "(", "+", "-", "TRUE", "FALSE", "<<", "<<("
        )

    def properties(self, subject: Node, into: Triples) -> None:
        """`predicate object, object; predicate ...`."""
        while True:
            start = self.here.start
            path = self._verb()
            verb = self.text[start : self.before.end]
            while True:
                into.add(subject, path, self.node(into), verb)
                if self.sees("{|", "~"):
                    self.fail("an annotation")
                if not self.takes(","):
                    break
            if not self.sees(";"):
                return
            while self.takes(";"):
                pass
            if not self._begins_verb():
                return

    def _begins_verb(self) -> bool:
        return self.here.kind in {"variable", "iri", "pname"} or self.sees("A", "^", "!", "(")

    def _verb(self) -> Path:
        return Link(self.variable()) if self.here.kind == "variable" else self._alternatives()

    def _alternatives(self) -> Path:
        parts = [self._steps()]
        while self.takes("|"):
            parts.append(self._steps())
        return parts[0] if len(parts) == 1 else Alternative(tuple(parts))

    def _steps(self) -> Path:
        parts = [self._step()]
        while self.takes("/"):
            parts.append(self._step())
        return parts[0] if len(parts) == 1 else Sequence(tuple(parts))

    def _step(self) -> Path:
        if self.takes("^"):
            return Inverse(self._step())
        if self.takes("!"):
            return self._negated()
        if self.takes("("):
            path = self._alternatives()
            self.expect(")")
        else:
            path = Link(self._predicate())
        # `?` is also how a variable begins: `:p?o` is read as it is by Oxigraph, `:p? ?o` has the symbol
        if self.sees("*", "?"):
            self.take()
            return Closure(path, zero=True)
        if self.sees("+"):
            plus = self.take()
            if self.here.kind == "number" and self.here.start == plus.end:
                self.fail("a number or a path")
            return Closure(path, zero=False)
        return path

    def _predicate(self) -> Constant:
        if self.sees("A"):
            token = self.take()
            return Constant(f"<{RDF}type>", token.start, token.end)
        return self.iri()

    def _negated(self) -> Path:
        directions: list[bool] = []
        bracketed = self.takes("(")
        while not directions or (bracketed and self.takes("|")):
            directions.append(self.takes("^"))
            self._predicate()
        if bracketed:
            self.expect(")")
        return Negated(forward=not all(directions), backward=any(directions))
