"""The mistakes that the parser accepts and Oxigraph refuses: invalid terms, and misused variables.

Oxigraph's positions refer to the translated text, and its messages list grammar rules. So the cause is looked for again
in the client's own text. This happens only after a refusal, so a valid text costs nothing.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain
from uuid import uuid4

import pyoxigraph

from triplewire.broker.errors import SparqlSyntaxError, UnsupportedPattern
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from . import placeholders
from .diagnosis import syntax_error
from .expressions.evaluation import run_translated_query
from .lexer import Token, tokens
from .misplaced_aggregates import find_misplaced_aggregates
from .parser import SparqlTextRewriter, parse_query_or_where_clauses, parse_update
from .prologue import Prologue
from .translation import translate_pattern_for_oxigraph, translate_query_for_oxigraph
from .tree import (
    AGGREGATES,
    Bind,
    Column,
    Expression,
    FunctionCall,
    GroupGraphPattern,
    ModifyUpdate,
    Select,
    TreeNode,
    Variable,
    variables_in_scope,
    walk,
)
from .workarounds.patterns import list_basic_graph_patterns

# Among the things that Oxigraph "expected" are a few whole sentences, such as "Duplicated variable name in SELECT".
_OXIGRAPH_ERROR_SENTENCE_PATTERN = re.compile(r"(?:expected |of |, )([A-Z\\][A-Za-z]*(?: [A-Za-z\\*()]+){2,})(?=, |$)")
_OXIGRAPH_ERROR_POSITION_PATTERN = re.compile(r"^Parser error[^:]*: | \(line \d+\)$")
_PLACEHOLDER_IRI_PATTERN = re.compile(f"{placeholders.IRI_NAMESPACE}(?:variable:)?")
_MAX_ERROR_REASON_CHARS = 200


def check_syntax(sparql: str, defaults: Prologue, *, update: bool) -> None:
    """Check that a query or update is valid SPARQL, as the broker would, without evaluating any of it.

    The text must have passed the complexity limits of `guard`.

    Raises:
        SparqlSyntaxError: The text is invalid.
    """
    try:
        if update:
            _check_update_syntax(sparql, defaults)
        else:
            _check_syntax_in_oxigraph(translate_query_for_oxigraph(sparql, defaults).build_text(), defaults.base_iri)
    except SyntaxError as error:
        raise explain_oxigraph_syntax_error(sparql, defaults, str(error), update=update) from error
    except UnsupportedPattern:
        pass  # the text has been parsed, and a remote store may support the pattern


def _check_update_syntax(sparql: str, defaults: Prologue) -> None:
    parsed = parse_update(sparql, defaults)
    rewriter = SparqlTextRewriter(parsed)
    for operation in parsed.syntax_tree:
        if isinstance(operation, ModifyUpdate):
            pattern = translate_pattern_for_oxigraph(
                rewriter.text_between(operation.where.start_offset, operation.where.end_offset)
            )
            _check_syntax_in_oxigraph(f"ASK {pattern}", defaults.base_iri)
    if mistake := next(_find_invalid_terms(sparql, defaults), None):
        raise syntax_error(sparql, *mistake)


def _check_syntax_in_oxigraph(query: str, base_iri: str | None) -> None:
    # Oxigraph refuses a substitution for an unknown variable after it has parsed the query, and before it evaluates any
    # of it.
    unknown = {pyoxigraph.Variable(uuid4().hex): pyoxigraph.Literal(0)}
    with suppress(RuntimeError, ValueError, OSError):
        run_translated_query(OxigraphStore(), query, {"base_iri": base_iri, "substitutions": unknown})


def explain_oxigraph_syntax_error(
    sparql: str, defaults: Prologue | None, message: str, *, update: bool
) -> SparqlSyntaxError:
    """Build the error for a text that Oxigraph has refused with `message`. See `parse_query` for `defaults`."""
    try:
        roots = parse_query_or_where_clauses(sparql, defaults, update=update)
    except SparqlSyntaxError as error:
        return error
    aggregates = (mistake for root in roots for mistake in find_misplaced_aggregates(root))
    mistakes = (mistake for root in roots for node in walk(root) for mistake in _find_misused_variables(node))
    reused = (mistake for root in roots for mistake in _find_reused_blank_nodes(root))
    if mistake := next(chain(aggregates, mistakes, _find_invalid_terms(sparql, defaults or Prologue()), reused), None):
        return syntax_error(sparql, *mistake)
    if message.startswith("error at"):
        reason = (
            "; ".join(dict.fromkeys(_OXIGRAPH_ERROR_SENTENCE_PATTERN.findall(message)))
            or "the store does not support this syntax"
        )
    else:
        reason = _PLACEHOLDER_IRI_PATTERN.sub("?", _OXIGRAPH_ERROR_POSITION_PATTERN.sub("", message))
    refusal = SparqlSyntaxError(f"Parsing failed: {reason:.{_MAX_ERROR_REASON_CHARS}}")
    refusal.reason = reason[:_MAX_ERROR_REASON_CHARS]
    return refusal


def _find_invalid_terms(sparql: str, defaults: Prologue) -> Iterator[tuple[int, str]]:
    prologue = defaults.copy()
    checked = set[str]()
    body_start = prologue.apply_declarations(sparql)
    for token in tokens(sparql):
        term = (
            _token_to_term_text(token, prologue) if token.kind != "pname" or token.start_offset >= body_start else None
        )
        if term is None or term in checked:
            continue
        checked.add(term)
        try:
            list(pyoxigraph.parse(f"<urn:s> <urn:p> {term} .", pyoxigraph.RdfFormat.TURTLE, base_iri="http://base/"))
        except SyntaxError as error:
            term_kind = {"string": "string", "lang": "language tag"}.get(token.kind, "IRI")
            yield (
                token.start_offset,
                (
                    f"this {term_kind} is not valid: "
                    f"{_OXIGRAPH_ERROR_POSITION_PATTERN.sub('', error.msg):.{_MAX_ERROR_REASON_CHARS}}"
                ),
            )


def _token_to_term_text(token: Token, prologue: Prologue) -> str | None:
    """Return a token as a Turtle term that Oxigraph can validate, or None if the token needs no validation."""
    match token.kind:
        case "iri":
            return token.text
        case "pname":
            return prologue.expand_prefixed_name(token.text)
        case "lang":
            return f'""{token.text}'
        case "string" if "\\" in token.text:
            return token.text
    return None


def _find_reused_blank_nodes(root: TreeNode) -> Iterator[tuple[int, str]]:
    """Yield an offset and an error message for each blank node label that occurs in two basic graph patterns.

    See SPARQL 1.1 Query, 4.1.4. A FILTER does not end a basic graph pattern.
    """
    uses: list[tuple[int, int, str]] = []  # the offset of the triples, that of their basic graph pattern, and the label
    for node in walk(root):
        for blocks in list_basic_graph_patterns(node) if isinstance(node, GroupGraphPattern) else ():
            for block in blocks:
                labels = (name for name in variables_in_scope(block) if name.startswith("_:"))
                uses += [(block.start_offset, blocks[0].start_offset, label) for label in labels]
    first_pattern: dict[str, int] = {}
    for start, pattern, label in sorted(uses):
        if first_pattern.setdefault(label, pattern) != pattern:
            yield start, f"the blank node {label} is used in two groups; use a variable instead"


def _find_misused_variables(node: TreeNode) -> Iterator[tuple[int, str]]:
    match node:
        case Select():
            yield from _find_invalid_select_columns(node)
        case GroupGraphPattern(elements):
            bound: set[str] = set()
            for element in elements:
                if isinstance(element, Bind) and element.variable in bound:
                    yield (
                        element.expression.start_offset,
                        f"?{element.variable} is already bound before this BIND; use a new name",
                    )
                bound |= variables_in_scope(element)


def _find_invalid_select_columns(select: Select) -> Iterator[tuple[int, str]]:
    visible = variables_in_scope(select.where)
    if select.has_grouping:
        if select.star_text_span is not None:
            yield (
                select.star_text_span[0],
                "SELECT * cannot be used with GROUP BY or aggregates; name the columns",
            )
        visible = {
            key.variable if isinstance(key, Column) else key.name
            for key in select.group_by
            if isinstance(key, Column | Variable)
        }
        for item in select.columns:
            used = [item.variable] if item.expression is None else _variables_outside_aggregates(item.expression)
            for name in used:
                if name not in visible and all(name != other.variable for other in select.columns if other.expression):
                    yield (
                        item.start_offset,
                        f"?{name} is neither grouped nor aggregated; add it to GROUP BY, or use SAMPLE(?{name})",
                    )
    names: set[str] = set()
    for item in select.columns:
        if item.variable in names:
            yield item.start_offset, f"there are two columns named ?{item.variable}"
        if item.expression is not None and item.variable in visible:
            yield (
                item.start_offset,
                f"?{item.variable} is already bound in WHERE; give this column a new name",
            )
        names.add(item.variable)


def _variables_outside_aggregates(expression: Expression) -> list[str]:
    if isinstance(expression, Variable):
        return [expression.name]
    if isinstance(expression, FunctionCall) and expression.name in AGGREGATES:
        return []
    return [name for child in expression.children for name in _variables_outside_aggregates(child)]
