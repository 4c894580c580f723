"""Formats RDF terms for display, with the prefixes that a query declares and the well-known ones."""

from __future__ import annotations

import re
from collections.abc import Mapping

from pyoxigraph import Literal, NamedNode, Triple

from triplewire.broker.model import Term
from triplewire.broker.sparql.prologue import WELL_KNOWN_PREFIXES, Prologue
from triplewire.broker.values.control_characters import escape_control_characters as escape_control_characters  # noqa: PLC0414
from triplewire.broker.values.namespaces import STANDARD_PREFIXES, XSD
from triplewire.jsap.prologue import prefixes_declared_at_start, used_prefixes

# For each datatype, the pattern of its unquoted literals in Turtle, and the suffix that a value may need to match it.
_UNQUOTED_LITERAL_DATATYPES = {
    XSD + "integer": (r"[+-]?[0-9]+", ""),
    XSD + "decimal": (r"[+-]?[0-9]*\.[0-9]+", ".0"),
    XSD + "double": (r"[+-]?[0-9]+(\.[0-9]*)?[eE][+-]?[0-9]+", "e0"),
    XSD + "boolean": ("true|false", ""),
}
# Narrower than PN_LOCAL: only names that need no escapes and do not end with a period.
_PREFIXED_LOCAL_NAME_PATTERN = re.compile(r"[A-Za-z0-9_](?:[\w.\-]*[\w\-])?")


def needs_broker_prefixes(query: str) -> bool:
    """Return whether a query uses a prefix that is neither declared nor a standard one."""
    return bool(used_prefixes(query).keys() - prefixes_declared_at_start(query) - STANDARD_PREFIXES.keys())


class TermFormatter:
    """A formatter that abbreviates IRIs with prefixes. The longest matching namespace wins."""

    def __init__(self, namespaces: Mapping[str, str]) -> None:
        prefix_by_namespace = {iri: prefix for prefix, iri in {**WELL_KNOWN_PREFIXES, **namespaces}.items() if iri}
        self._namespaces_longest_first = sorted(prefix_by_namespace.items(), key=lambda pair: -len(pair[0]))

    @classmethod
    def from_query(cls, sparql: str, broker_prefixes: Mapping[str, str] | None = None) -> TermFormatter:
        """Create a formatter with the prefixes that a query declares, besides the broker's and the well-known ones."""
        prologue = Prologue()
        prologue.apply_declarations(sparql)
        return cls({**(broker_prefixes or {}), **prologue.prefixes})

    def format(self, term: Term) -> str:
        """Return a term in SPARQL syntax, with prefixed names and escaped control characters."""
        return escape_control_characters(self._format_term(term))

    def format_exactly(self, term: Term) -> str:
        """Return a term as `format` does, but spell a number so that it has the same datatype when it is read back."""
        if not isinstance(term, Literal) or term.datatype.value not in _UNQUOTED_LITERAL_DATATYPES:
            return self.format(term)
        pattern, suffix = _UNQUOTED_LITERAL_DATATYPES[term.datatype.value]
        for text in (term.value, term.value + suffix):
            if re.fullmatch(pattern, text):
                return text
        return escape_control_characters(self._quote_literal(term))

    def _format_term(self, term: Term) -> str:
        if isinstance(term, NamedNode):
            return self._format_iri(term)
        if isinstance(term, Literal):
            return self._format_literal(term)
        if isinstance(term, Triple):
            parts = (self._format_term(part) for part in (term.subject, term.predicate, term.object))
            return f"<<( {' '.join(parts)} )>>"
        return str(term)

    def _format_iri(self, node: NamedNode) -> str:
        for namespace, prefix in self._namespaces_longest_first:
            local_name = node.value.removeprefix(namespace)
            if len(local_name) < len(node.value) and _PREFIXED_LOCAL_NAME_PATTERN.fullmatch(local_name):
                return f"{prefix}:{local_name}"
        return str(node)

    def _format_literal(self, literal: Literal) -> str:
        datatype = literal.datatype
        if literal.language is not None or datatype.value == XSD + "string":
            return str(literal)
        if datatype.value in _UNQUOTED_LITERAL_DATATYPES:
            return literal.value
        return self._quote_literal(literal)

    def _quote_literal(self, literal: Literal) -> str:
        return f"{Literal(literal.value)}^^{self._format_iri(literal.datatype)}"
