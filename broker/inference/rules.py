"""Reading and checking rules. A rule file is a sequence of CONSTRUCT queries that share their declarations."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from importlib.resources import files
from pathlib import Path
from typing import NamedTuple, TypeAlias

from pyoxigraph import Literal, NamedNode, Quad, Triple

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.errors import ConfigError, InvalidSetting, RequestError, SparqlSyntaxError
from triplewire.broker.model import Term
from triplewire.broker.runtime.text_files import decode_text
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.parser import ParsedSparql, parse_query
from triplewire.broker.sparql.prologue import Prologue, end_of_declarations
from triplewire.broker.sparql.validation import check_syntax
from triplewire.broker.update.canonical import canonicalize_quads
from triplewire.broker.update.templates import QuadTemplate, TemplateTerm, TemplateVariable

# The subject, predicate and object of a triple pattern. A string is the name of a variable.
Pattern: TypeAlias = tuple[Term | str, ...]

_BUILT_IN_RULE_SET = "rdfs-plus"
_UNSUPPORTED_KEYWORDS = (
    *("FILTER", "OPTIONAL", "BIND", "MINUS", "UNION", "VALUES", "GRAPH", "SERVICE", "LATERAL"),
    *("SELECT", "FROM", "GROUP", "HAVING", "ORDER", "LIMIT", "OFFSET"),
)
_ANY_IRI = NamedNode("urn:any")


class Rule(NamedTuple):
    """A rule: each solution of the patterns in `body` implies the triples in `head`.

    `location` is its file and line.
    """

    location: str
    head: tuple[Pattern, ...]
    body: tuple[Pattern, ...]


class _InvalidRuleError(Exception):
    """A valid query that is not a valid rule. The arguments are the offset in its text, and the reason."""


def load_rules(sources: Iterable[str], sparql: SparqlConfig, limits: LimitsConfig) -> list[Rule]:
    """Read the rules of built-in rule sets and of files.

    Raises:
        ConfigError: A file cannot be read, or has an invalid rule.
    """
    return [
        rule
        for source in dict.fromkeys(sources)
        for rule in _parse_rules(source, _read_rule_source(source), sparql, limits)
    ]


def _read_rule_source(source: str) -> str:
    if source == _BUILT_IN_RULE_SET:
        return files(__package__).joinpath(f"{source}.rq").read_text(encoding="utf-8")
    try:
        return decode_text(Path(source).read_bytes())
    except (OSError, ValueError) as error:
        raise InvalidSetting(
            "inference.rules",
            f'cannot read {source}: {error}; name a file of CONSTRUCT queries, or "{_BUILT_IN_RULE_SET}"',
        ) from error


def _parse_rules(source: str, text: str, sparql: SparqlConfig, limits: LimitsConfig) -> Iterator[Rule]:
    def locate(offset: int) -> str:
        line = text.count("\n", 0, offset) + 1
        return f"{source}, line {line}"

    prologue = Prologue(sparql.base_iri, sparql.prefixes)
    for start, query in _split_queries(text):
        first_token = next(tokens(query, end_of_declarations(query)), None)
        if first_token is None:
            continue
        location = locate(start + first_token.start_offset)
        if not first_token.is_keyword("CONSTRUCT", "PREFIX", "BASE"):
            raise ConfigError(f"{location}: write a rule as CONSTRUCT {{ ... }} WHERE {{ ... }}")
        try:
            check_query_limits(query, limits)
            parsed = parse_query(query, prologue)
            check_syntax(query, prologue, update=False)
            yield _build_rule(location, parsed, sparql.base_iri)
        except _InvalidRuleError as error:
            offset, reason = error.args
            raise ConfigError(f"{locate(start + offset)}: {reason}") from None
        except SparqlSyntaxError as error:
            offset = first_token.start_offset if error.offset is None else error.offset
            raise ConfigError(f"{locate(start + offset)}: {error.reason or error}") from error
        except RequestError as error:
            raise ConfigError(f"{location}: {error}") from error
        prologue = parsed.prologue


def _split_queries(text: str) -> Iterator[tuple[int, str]]:
    """Yield the offset and the text of each query, with the declarations that precede it."""
    start, is_in_query = 0, False
    for token in tokens(text):
        if token.is_keyword("CONSTRUCT", "PREFIX", "BASE"):
            if is_in_query:
                yield start, text[start : token.start_offset].rstrip()
                start = token.start_offset
            is_in_query = token.is_keyword("CONSTRUCT")
    yield start, text[start:].rstrip()


def _build_rule(location: str, parsed: ParsedSparql[tree.Select], base_iri: str) -> Rule:
    for token in tokens(parsed.text):
        if token.is_keyword(*_UNSUPPORTED_KEYWORDS):
            remedy = "write one rule for each branch" if token.is_keyword("UNION") else "use a trigger"
            raise _InvalidRuleError(
                token.start_offset, f"a rule cannot have {token.text.upper()}, only triple patterns; {remedy}"
            )
    query = parsed.syntax_tree
    assert query.construct_template is not None
    head = _read_patterns(query.construct_template, base_iri)
    body = _read_patterns(query.where, base_iri)
    offset = query.construct_template.start_offset
    if head.blank_node_variables:
        raise _InvalidRuleError(offset, "a rule cannot create blank nodes; use a trigger")
    for name in head.variables:
        if name not in body.variables:
            raise _InvalidRuleError(offset, f"?{name} has no value; use it in the WHERE clause, or remove it")
    return Rule(location, _convert_patterns(head, offset), _convert_patterns(body, query.where.start_offset))


def _read_patterns(group: tree.GroupGraphPattern, base_iri: str) -> QuadTemplate:
    template = QuadTemplate.from_pattern_group(group, base_iri)
    if template is None or not template.quads:
        raise _InvalidRuleError(
            group.start_offset,
            "expected one or more plain triple patterns; write a property path as several patterns or as a "
            "recursive rule, and use a trigger for anything else",
        )
    return template


def _convert_patterns(template: QuadTemplate, offset: int) -> tuple[Pattern, ...]:
    def convert(term: TemplateTerm) -> Term | str:
        if isinstance(term, TemplateVariable):
            return term.name
        if not isinstance(term, NamedNode | Literal | Triple):
            raise _InvalidRuleError(offset, "a rule cannot look inside a triple term; use a trigger")
        return canonicalize_quads([Quad(_ANY_IRI, _ANY_IRI, term)])[0].object

    return tuple(tuple(map(convert, quad[:3])) for quad in template.quads)
