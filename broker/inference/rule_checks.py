"""The checks that a valid CONSTRUCT query must pass to be a rule. Each raises `InvalidRuleError`."""

from __future__ import annotations

from collections.abc import Collection

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.mistakes import Findings
from triplewire.broker.sparql.parser import ParsedSparql
from triplewire.broker.sparql.unbound_variables import describe_unbound_variables

from .branches import InvalidRuleError

_REMEDY_BY_UNSUPPORTED_KEYWORD = {
    **dict.fromkeys(("GRAPH", "FROM"), "a rule applies to the default graph, and to each graph in inference.graphs"),
    **dict.fromkeys(("SERVICE", "LATERAL"), "use a subscription"),
    **dict.fromkeys(("ORDER", "LIMIT", "OFFSET", "SAMPLE"), "choose with MIN or MAX in a sub-SELECT"),
    "GROUP_CONCAT": "infer a triple for each value, and concatenate them in a query",
}
_REMEDY_BY_UNREPEATABLE_FUNCTION = {
    **dict.fromkeys(("NOW", "RAND"), "use a subscription or a trigger"),
    **dict.fromkeys(("UUID", "STRUUID", "BNODE"), "write a blank node in the template, or build an IRI"),
}


def check_keywords(query: str, allowed_functions: Collection[str] = ()) -> None:
    """Refuse the keywords and functions that the reasoner cannot evaluate."""
    for token in tokens(query):
        name = token.text.upper()
        if token.is_keyword(*_REMEDY_BY_UNSUPPORTED_KEYWORD):
            reason = f"a rule cannot have {name}; {_REMEDY_BY_UNSUPPORTED_KEYWORD[name]}"
        elif token.is_keyword(*_REMEDY_BY_UNREPEATABLE_FUNCTION) and name not in allowed_functions:
            remedy = _REMEDY_BY_UNREPEATABLE_FUNCTION[name]
            reason = f"a rule cannot call {name}(), whose value does not follow from the data; {remedy}"
        else:
            continue
        raise InvalidRuleError(token.start_offset, reason)


def check_structure(parsed: ParsedSparql[tree.Select]) -> None:
    """Refuse the forms of a query that the reasoner cannot evaluate."""
    query = parsed.syntax_tree
    assert query.construct_template is not None
    offset = query.construct_template.start_offset
    if tree.SyntaxExtension.REIFIER in parsed.syntax_extensions:
        raise InvalidRuleError(offset, "a rule cannot look inside a triple term; use a trigger")
    if not (query.construct_template.elements and query.where.elements):
        raise InvalidRuleError(offset, "expected one or more triple patterns in the template and in the WHERE clause")
    if query.is_aggregate:
        reason = "write the groups as a sub-SELECT, such as { SELECT ?x (SUM(?n) AS ?sum) { ... } GROUP BY ?x }"
        raise InvalidRuleError(query.where_end_offset, reason)
    for select in tree.walk(query.where):
        if isinstance(select, tree.Select) and select.has_trailing_values and select.has_grouping:
            raise InvalidRuleError(select.where_end_offset, "move the VALUES into the WHERE clause of its sub-SELECT")


def check_for_mistakes(query: tree.Select) -> None:
    """Refuse a query that the reasoner could evaluate, but whose author has probably meant something else."""
    assert query.construct_template is not None
    offset = query.construct_template.start_offset
    bound_names = tree.variables_in_scope(query.where)
    for name in sorted(tree.variables_in_scope(query.construct_template)):
        # `describe_unbound_variables` would accept a variable that BOUND tests, but a template needs its value.
        if name not in bound_names and not name.startswith("_:"):
            raise InvalidRuleError(offset, f"?{name} has no value; use it in the WHERE clause, or remove it")
    mistakes = [mistake.message for mistake in Findings([query]).list_mistakes()]
    for message in mistakes + describe_unbound_variables(query):
        raise InvalidRuleError(query.where_body_start_offset, message)
