"""The workaround for `IN` with a long list, which Oxigraph compares entry by entry for each solution.

The list becomes a binary search, here with lists of two entries at its leaves:

    ?n IN (4, 1, 3, 2)    becomes    IF(COALESCE(?n < 3, false), ?n IN (1, 2), ?n IN (3, 4))

If an entry equals the value, the search reaches such an entry. Otherwise all entries of one type give the same answer,
false or an error, so any leaf is right. Each type has its own search, and `||` joins them as the definition of IN does.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from triplewire.broker.sparql.parser import SparqlTextRewriter
from triplewire.broker.sparql.tree import Expression, FunctionCall, Term, Variable

from .operands import format_membership, is_variable_text

_MIN_SEARCHED_ENTRIES, _MAX_LEAF_ENTRIES = 256, 32
# The entries whose value is evident from their text. Escapes and relative parts of IRIs are left to Oxigraph.
_ENTRY_PATTERN = re.compile(
    r"<(?!.*[/:]\.)(?P<iri>[A-Za-z][A-Za-z0-9+.-]*:[^\\]*)>"
    r"""|(?P<quote>["'])(?P<string>[^"'\\]*)(?P=quote)"""
    r"|(?P<integer>[0-9]{1,18})"
)


def rewrite_long_in_list(expression: Expression, rewriter: SparqlTextRewriter) -> bool:
    """Make IN and NOT IN find a variable's value among many IRIs, strings or integers in logarithmic time.

    Return whether the expression is such a list.
    """
    match expression:
        case FunctionCall("IN" | "NOT IN" as name, [Variable() as operand, *entries]):
            # Another workaround may have replaced the variable with an expression, which must not be copied.
            if len(entries) >= _MIN_SEARCHED_ENTRIES and is_variable_text(variable := rewriter.text_of(operand)):
                condition = " || ".join(_format_alternatives(variable, entries, rewriter))
                rewriter.replace_expression(expression, condition if name == "IN" else f"! ( {condition} )")
                return True
    return False


def _format_alternatives(variable: str, entries: Sequence[Expression], rewriter: SparqlTextRewriter) -> list[str]:
    texts_by_type: dict[str, dict[str | int, str]] = {}
    other_texts = []
    for entry in entries:
        text = rewriter.text_of(entry)
        is_known = isinstance(entry, Term) and entry.constant.placeholder_index is None
        if is_known and (match := _ENTRY_PATTERN.fullmatch(text)) and (kind := match.lastgroup):
            texts_by_type.setdefault(kind, {})[int(text) if kind == "integer" else match[kind]] = text
        else:
            other_texts.append(text)
    alternatives = [
        _format_search(variable, "{}" if kind == "integer" else "STR( {} )", [texts[key] for key in sorted(texts)])
        for kind, texts in texts_by_type.items()
    ]
    return [*alternatives, format_membership(variable, other_texts)] if other_texts else alternatives


def _format_search(variable: str, key_template: str, sorted_texts: Sequence[str]) -> str:
    if len(sorted_texts) <= _MAX_LEAF_ENTRIES:
        return format_membership(variable, sorted_texts)
    middle = len(sorted_texts) // 2
    is_lower = f"{key_template.format(variable)} < {key_template.format(sorted_texts[middle])}"
    lower = _format_search(variable, key_template, sorted_texts[:middle])
    upper = _format_search(variable, key_template, sorted_texts[middle:])
    return f"IF( COALESCE( {is_lower} , false ) , {lower} , {upper} )"
