"""Simple facts about a text: whether it is a query or an update, and which graphs it names."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from pyoxigraph import NamedNode, RdfFormat, parse

from triplewire.broker.model import QueryForm

from .lexer import tokens
from .parser import parse_query
from .prologue import Prologue, end_of_declarations
from .query_parser import UPDATE_KEYWORDS
from .tree import Constant


def first_keyword(sparql: str) -> str:
    """Return the first keyword after the declarations, in upper case; or an empty string."""
    token = next(tokens(sparql, end_of_declarations(sparql)), None)
    if token is None or token.kind not in {"word", "pname"}:
        return ""
    # A keyword may be joined to a prefixed name, as in `DESCRIBE:a`.
    return next(tokens(token.text.partition(":")[0] or ":")).text.upper().removesuffix(":")


def is_update(sparql: str) -> bool:
    """Check whether the text begins like an update."""
    return first_keyword(sparql) in UPDATE_KEYWORDS


def query_form(sparql: str) -> QueryForm | None:
    """Return the form of a query by its first keyword, or None if it begins with none of the four."""
    if sparql.startswith("SELECT "):  # most translated queries, which then need no lexer
        return QueryForm.SELECT
    try:
        return QueryForm(first_keyword(sparql))
    except ValueError:
        return None


def read_dataset_clauses(sparql: str, defaults: Prologue) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the graphs that a query names with FROM and with FROM NAMED (SPARQL 1.1 Query, 13.2).

    Raises:
        SparqlSyntaxError: The text is not a query.
    """
    if "FROM" not in sparql.upper():
        return (), ()
    select = parse_query(sparql, defaults).syntax_tree
    return constants_to_iris(select.default_graphs), constants_to_iris(select.named_graphs)


def constants_to_iris(constants: Iterable[Constant]) -> tuple[str, ...]:
    """Convert IRI nodes of the syntax tree to plain IRI strings, leaving out invalid ones."""
    iris = []
    for constant in constants:
        with suppress(SyntaxError):
            iris.append(parse_named_node(constant.text).value)
    return tuple(iris)


def parse_named_node(iri: str) -> NamedNode:
    """Read an absolute IRI in angle brackets, which may have escapes.

    Raises:
        SyntaxError: The IRI is invalid.
    """
    (quad,) = parse(f"<urn:s> <urn:p> {iri} .", format=RdfFormat.TURTLE)
    assert isinstance(quad.object, NamedNode)
    return quad.object


def summarize_query(sparql: str, max_chars: int = 500) -> str:
    """Return the start of a query on one line, without its PREFIX and BASE declarations, for the log."""
    start = end_of_declarations(sparql)
    return " ".join(sparql[start : start + 8 * max_chars].split())[:max_chars]
