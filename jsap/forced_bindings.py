"""Forced bindings: terms in the place of a text's variables.

The text is cut into tokens, so strings, comments, IRIs and longer names are never touched, and what stands in the place
of a variable is one term, whatever the value.  Where SPARQL wants a variable, the term comes in another way:

    SELECT ?v             SELECT (term AS ?v)      the column stays; a subselect drops it, being the same in each row
    GROUP BY ?v           GROUP BY (term)          ORDER BY alike
    BOUND(?v)             (true)
    LIMIT ?v              LIMIT 10                 OFFSET alike; only a non-negative integer is accepted
    expr AS ?v, VALUES ?v                          refused: the text itself gives ?v its values

Several values for a variable of a query leave the variable, and begin its WHERE group with `VALUES ?v { ... }`.  In
`IN (?v)` and `NOT IN (?v)`, in updates too, the values become the members of the list.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from triplewire.broker.errors import ProfileError
from triplewire.broker.sparql.lexer import splice

from .lexical import INTEGERS
from .places import Place, Reading, Scope, Use, read
from .shape import at
from .terms import ForcedBinding, term

if TYPE_CHECKING:
    Change = tuple[int, int, str]

_MOST_NAMED = 10
_ABSOLUTE = re.compile(r"<[A-Za-z][A-Za-z0-9+.-]*:")  # RFC 3986, 3.1
# Oxigraph evaluates `?s NOT IN ()` to an error if ?s is an IRI, so an empty list gets a member that matches nothing.
_EMPTY_LIST = "<urn:triplewire:empty-list>"
_COUNT = re.compile(r'"\+?([0-9]+)"(?:\^\^<(.*)>)?')  # a literal as `term` writes it


def bind(
    sparql: str,
    forced_bindings: Mapping[str, ForcedBinding],
    values: Mapping[str, object],
    namespaces: Mapping[str, str],
    *,
    path: str = "",
) -> str:
    """`sparql` with a term in the place of each variable in `forced_bindings`.

    Where `values` has none for a variable, or None, its default stands.  A list, tuple or set is several values.

    Raises:
        ProfileError: a value is missing, is none of its type, or is for a variable that is not one of these; or the
            text assigns the variable itself.  It starts with `path`.
    """
    return splice(sparql, changes(sparql, forced_bindings, values, namespaces, path=path))


def check_names(sparql: str, values: Mapping[str, object]) -> None:
    """Raises ProfileError where a value is for no variable of the text: it would be left out without a word."""
    known = read(sparql).names()
    for name in values:
        if name not in known:
            raise ProfileError(name, f"there is no ?{name} in the text{near(name, known)}")


def changes(
    sparql: str,
    forced_bindings: Mapping[str, ForcedBinding],
    values: Mapping[str, object],
    namespaces: Mapping[str, str],
    *,
    path: str = "",
) -> list[Change]:
    """What `bind` does to the text, as changes for `splice`."""
    given = _values(forced_bindings, values, path)
    if not given:
        return []
    single: dict[str, str] = {}
    several: dict[str, list[str]] = {}
    for name, value in given.items():
        declared, place = forced_bindings[name], at(path, name)
        if isinstance(value, list | tuple):
            several[name] = [term(item, declared, namespaces, place) for item in value]
        elif isinstance(value, set | frozenset):
            several[name] = sorted(term(item, declared, namespaces, place) for item in value)
        else:
            single[name] = term(value, declared, namespaces, place)
    reading = read(sparql)
    _check_references(reading, single, values, path)
    found = [*_Single(reading, single, path).changes(), *_Several(reading, several, path).changes()]
    return sorted(found, key=lambda change: change[:2])


def did_you_mean(name: str, known: Iterable[str]) -> str:
    """The end of a sentence: which of the known names was probably meant; empty where none is close."""
    close = difflib.get_close_matches(name, known, n=3, cutoff=0.6)
    return f"; did you mean {' or '.join(close)}?" if close else ""


def near(name: str, known: Iterable[str]) -> str:
    """The same, or else which names there are."""
    names = list(known)
    if hint := did_you_mean(name, names):
        return hint
    if len(names) > _MOST_NAMED:
        return f"; there are {', '.join(sorted(names)[:_MOST_NAMED])} and {len(names) - _MOST_NAMED} more"
    return f"; there are {', '.join(sorted(names))}" if names else "; there are none"


def _values(
    forced_bindings: Mapping[str, ForcedBinding], values: Mapping[str, object], path: str
) -> dict[str, object]:
    """A value for each forced variable: the caller's, or the default."""
    for name in values:
        if name not in forced_bindings:
            raise ProfileError(
                at(path, name), f"no forced binding is called {name!r}{near(name, forced_bindings)}"
            )
    given: dict[str, object] = {}
    for name, declared in forced_bindings.items():
        value = values.get(name)
        if value is None:
            if declared.is_required:
                raise ProfileError(at(path, name), f"?{name} needs a value; it has no default")
            value = declared.value
        given[name] = value
    return given


def _check_references(
    reading: Reading, terms: Mapping[str, str], given: Mapping[str, object], path: str
) -> None:
    """A relative reference means what the text's BASE says; without one, whoever wrote `room1` meant something else."""
    if any(token.is_word("BASE") for token in reading.tokens):
        return
    for name, written in terms.items():
        if written.startswith("<") and given.get(name) is not None and not _ABSOLUTE.match(written):
            raise ProfileError(
                at(path, name), f"{written} is not an absolute IRI, and the text has no BASE to complete it"
            )


@dataclass
class _Single:
    """The changes that one value for each variable makes."""

    reading: Reading
    terms: Mapping[str, str]
    path: str

    def changes(self) -> Iterable[Change]:
        """In the order of the text."""
        for use in self.reading.uses:
            written = self.terms.get(use.name)
            if written is not None and (written != "UNDEF" or use.place is Place.DATA):
                yield self._change(use, written)

    def _change(self, use: Use, written: str) -> Change:
        if use.place is Place.ASSIGNED:
            raise ProfileError(
                at(self.path, use.name), f"?{use.name} can't be forced: the text assigns it by AS or VALUES"
            )
        if use.place is Place.COUNT:
            return self._over(use.at, use.at, self._count(use, written))
        if written.startswith("_:"):
            self._check_node(use, written)
        if use.place is Place.BOUND:
            return self._over(use.at - 2, use.at + 1, "(true)")  # FILTER wants the parentheses
        if use.place is Place.CONDITION:
            return self._over(use.at, use.at, f"({written})")
        if use.place is Place.PROJECTED:
            return self._over(use.at, use.at, self._column(use, written))
        return self._over(use.at, use.at, written)

    def _count(self, use: Use, written: str) -> str:
        """Return the bare digits that LIMIT and OFFSET require; a string of digits is accepted too."""
        match = _COUNT.fullmatch(written)
        if match is None or (match[2] is not None and match[2] not in INTEGERS):
            raise ProfileError(
                at(self.path, use.name),
                f"LIMIT and OFFSET take a non-negative xsd:integer, not {written:.100}",
            )
        return match[1]

    def _check_node(self, use: Use, written: str) -> None:
        """A label makes a node where a text makes triples, and in a pattern SPARQL takes it for any node at all."""
        place = at(self.path, use.name)
        if use.place in {Place.PROJECTED, Place.CONDITION}:
            raise ProfileError(
                place, f"a blank node can't stand {use.place.value} ({written} for ?{use.name})"
            )
        if not self.reading.makes_triples(use.at):
            raise ProfileError(
                place,
                f"SPARQL can't name a blank node: {written} would match any term; give the node an IRI, or find it by "
                "what it has",
            )

    def _column(self, use: Use, written: str) -> str:
        if use.scope == 0:
            return f"({written} AS ?{use.name})"
        # Outside of the subselect the term stands for the variable too, and its name there may be taken by a column.
        scope = self.reading.scopes[use.scope]
        if self._keeps_a_column(scope) or use.name != scope.projected[0]:
            return ""
        return f"({written} AS ?{self._fresh(use.name)})"

    def _keeps_a_column(self, scope: Scope) -> bool:
        return scope.projects_expressions or any(
            self.terms.get(name, "UNDEF") == "UNDEF" for name in scope.projected
        )

    def _fresh(self, name: str) -> str:
        while name in self.reading.names():
            name += "_"
        return name

    def _over(self, first: int, last: int, replacement: str) -> Change:
        """The tokens from `first` to `last` replaced; spaces keep the neighbors from growing into the term."""
        tokens = self.reading.tokens
        start, end = tokens[first].start, tokens[last].end
        touches_before = first > 0 and tokens[first - 1].end == start and tokens[first - 1].text not in "({,"
        touches_after = (
            last + 1 < len(tokens) and tokens[last + 1].start == end and tokens[last + 1].text not in ")},"
        )
        return start, end, " " * touches_before + replacement + " " * touches_after


@dataclass
class _Several:
    """The changes that several values for a variable of a query make: the variable stays, and VALUES says what it may be.

    The block begins the WHERE group of the query, or that of the subselect which the variable stands in.  A variable that
    stands in a subselect and outside of it is one variable only if the subselect returns it; if not, no block could hold
    both to the same value, and the binding is refused.
    """

    reading: Reading
    terms: Mapping[str, list[str]]
    path: str

    def changes(self) -> Iterator[Change]:
        """In no order.

        Raises:
            ProfileError: these values can't stand in this text.
        """
        blocks: dict[int, str] = {}
        for name, terms in self.terms.items():
            if any(term.startswith("_:") for term in terms):
                raise ProfileError(at(self.path, name), "a blank node can't be one of several values")
            yield from self._spelled_out(name, " ".join(terms))
            yield from self._expand_lists(name, terms)
            for scope in self._scopes(name):
                blocks[scope] = blocks.get(scope, "") + f" VALUES ?{name} {{ {' '.join(terms)} }}"
        for scope, block in blocks.items():
            yield from self._insert(self.reading.scopes[scope], block)

    def _spelled_out(self, name: str, terms: str) -> Iterator[Change]:
        """The values themselves, where a list of terms may stand: in data, and after DESCRIBE."""
        for use in self.reading.uses:
            if use.name == name and (use.place is Place.DATA or self._is_described(use.scope)):
                token = self.reading.tokens[use.at]
                yield token.start, token.end, terms

    def _is_expanded(self, use: Use) -> bool:
        """Return whether all values of the variable replace this use, as members of the list of IN or NOT IN.

        A query that returns, groups or sorts by the variable asks which of the values matched.  There IN keeps the
        variable, and compares with one value in each row.
        """
        if use.name not in self.terms or use.place not in {Place.IN_LIST, Place.NOT_IN_LIST}:
            return False
        return use.place is Place.NOT_IN_LIST or not any(
            other.name == use.name and other.place in {Place.PROJECTED, Place.CONDITION}
            for other in self.reading.uses
        )

    def _expand_lists(self, name: str, terms: list[str]) -> Iterator[Change]:
        """Put the values into the lists of IN and NOT IN."""
        tokens = self.reading.tokens
        for use in self.reading.uses:
            if use.name == name and self._is_expanded(use):
                if "UNDEF" in terms:
                    raise ProfileError(at(self.path, name), f"UNDEF can't stand {use.place.value}")
                yield tokens[use.at].start, tokens[use.at].end, ", ".join(terms) or _EMPTY_LIST

    def _scopes(self, name: str) -> list[int]:
        """Return the indexes of the scopes whose WHERE group needs the VALUES block."""
        uses = [
            use
            for use in self.reading.uses
            if use.name == name and use.place is not Place.DATA and not self._is_expanded(use)
        ]
        if any(use.place is Place.COUNT for use in uses):
            raise ProfileError(at(self.path, name), "LIMIT and OFFSET take one value")
        if any(use.place is Place.ASSIGNED for use in uses):
            raise ProfileError(
                at(self.path, name), f"?{name} can't be forced: the text assigns it by AS or VALUES"
            )
        found = sorted({use.scope for use in uses if not self._is_described(use.scope)})
        scopes = [self.reading.scopes[index] for index in found]
        if not all(scope.form for scope in scopes):
            raise ProfileError(at(self.path, name), "an update takes one value at a time")
        hidden = [
            scope for scope in scopes if scope.depth and not (scope.projects_all or name in scope.projected)
        ]
        if hidden and len(scopes) > 1:
            raise ProfileError(
                at(self.path, name),
                f"?{name} stands in a subselect that does not return it: one value at a time",
            )
        return found

    def _is_described(self, index: int) -> bool:
        scope = self.reading.scopes[index]
        return scope.form == "DESCRIBE" and scope.opening is None

    def _insert(self, scope: Scope, block: str) -> Iterator[Change]:
        tokens = self.reading.tokens
        opening, closing = scope.opening, scope.closing
        if opening is None or closing is None:
            return  # braces that do not match; Oxigraph will say so
        start, end = tokens[opening].end, tokens[closing].start
        if scope.form == "CONSTRUCT" and scope.template is None:
            # CONSTRUCT WHERE { } takes triples only; VALUES may end every query.
            yield tokens[-1].end, tokens[-1].end, block
        elif self.reading.word(opening + 1, "SELECT"):
            yield start, start, f"{block} {{"
            yield end, end, "}"
        else:
            yield start, start, f"{block} "
