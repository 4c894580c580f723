"""Two extensions from Apache Jena: `+` for strings, and the functions `afn:localname` and `afn:namespace`.

A sum is a concatenation only if the text shows that an operand is a string. In the standard, such a sum never has a
value, so no other result changes, and sums of numbers cost no more. As in Jena, each operand must be a string without
a language tag, which STRDT checks:

    "a" + ?x      CONCAT(STRDT("a", xsd:string), STRDT(?x, xsd:string))

A third extension, the name of a column in HAVING, is in `columns`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import TypeGuard

from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql.tree import BinaryOperationChain, Expression, FunctionCall, Term, TermKind, TreeNode
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xml_names import NAME_CHARACTERS, NAME_START_CHARACTERS

from .copies import OperandCopier

XSD_STRING = NamedNode(f"{XSD}string")
_LOCAL_NAME_FUNCTION = NamedNode("urn:x-triplewire:local-name")
_NAMESPACE_FUNCTION = NamedNode("urn:x-triplewire:namespace")
FUNCTIONS_BY_JENA_IRI = {
    f"<http://{host}/ARQ/function#{name}>": function
    for host in ("jena.apache.org", "jena.hpl.hp.com")
    for name, function in (("localname", _LOCAL_NAME_FUNCTION), ("namespace", _NAMESPACE_FUNCTION))
}
_STRING_FUNCTIONS = frozenset(
    {
        *("STR", "CONCAT", "GROUP_CONCAT", "SUBSTR", "UCASE", "LCASE", "STRBEFORE", "STRAFTER", "REPLACE", "LANG"),
        *("ENCODE_FOR_URI", "STRUUID", "TZ", "MD5", "SHA1", "SHA256", "SHA384", "SHA512", str(XSD_STRING)),
        *FUNCTIONS_BY_JENA_IRI,
    }
)
_NAME_CHARACTERS_PATTERN = f"[{NAME_CHARACTERS}]*"
_NAME_START_PATTERN = f"[{NAME_START_CHARACTERS}]"


def find_concatenated_operands(expression: Expression) -> list[Expression]:
    """Return the operands of a sum of strings, however they are bracketed. For other expressions, return none."""
    return _list_summands(expression) if _is_addition(expression) and _is_string(expression) else []


class JenaExtensionRewriter:
    """A rewriter of the extensions among `nodes`, which must be in the order of `tree.walk`.

    Attributes:
        string_sums: The sums of strings and the sums that are their operands, which no other rewriter may change.
    """

    def __init__(self, nodes: Sequence[TreeNode], copier: OperandCopier) -> None:
        self._copier = copier
        self._operands_by_outermost_sum: dict[Expression, list[Expression]] = {}
        self.string_sums: set[Expression] = set()
        for node in reversed(nodes):
            if not _is_addition(node):
                continue
            if node not in self.string_sums:
                if not (operands := find_concatenated_operands(node)):
                    continue
                self._operands_by_outermost_sum[node] = operands
            self.string_sums.update([node, *filter(_is_addition, node.operands)])

    def rewrite(self, expression: Expression) -> None:
        """If an expression adds strings or calls one of Jena's functions, rewrite it for Oxigraph."""
        if operands := self._operands_by_outermost_sum.get(expression):
            arguments = " , ".join(f"STRDT( {{{index}}} , {XSD_STRING} )" for index in range(len(operands)))
            self._copier.rewrite(expression, f"CONCAT( {arguments} )", operands)
        match expression:
            case FunctionCall(name, [argument]) if name in FUNCTIONS_BY_JENA_IRI:
                self._copier.rewrite(expression, f"{FUNCTIONS_BY_JENA_IRI[name]} ( {{0}} )", [argument])


def _is_addition(expression: TreeNode) -> TypeGuard[BinaryOperationChain]:
    return isinstance(expression, BinaryOperationChain) and set(expression.operators) == {"+"}


def _list_summands(expression: Expression) -> list[Expression]:
    summands, pending = [], [expression]
    while pending:
        part = pending.pop()
        if _is_addition(part):
            pending.extend(reversed(part.operands))
        else:
            summands.append(part)
    return summands


def _list_value_sources(expression: Expression) -> Sequence[Expression]:
    """Return the summands of a sum, or the arguments of a function that returns one of them."""
    match expression:
        case FunctionCall("IF", [_, *choices]) | FunctionCall("COALESCE" | "MIN" | "MAX" | "SAMPLE", [*choices]):
            return choices
    return _list_summands(expression) if _is_addition(expression) else ()


def _is_string(expression: Expression) -> bool:
    """Check whether an expression is certain to give a string or an error. It may be nested too deeply to recurse."""
    parts = [(expression, _list_value_sources(expression))]
    for _, sources in parts:
        parts.extend((source, _list_value_sources(source)) for source in sources)
    strings: set[Expression] = set()
    for part, sources in reversed(parts):
        if _is_addition(part):
            # The W3C's test `plus-2-corrected` requires that `STR(?a) + STR(?b)` has no value.
            is_exempt = all(isinstance(source, FunctionCall) and source.name == "STR" for source in sources)
            is_string = not is_exempt and not strings.isdisjoint(sources)
        elif sources:
            is_string = strings.issuperset(sources)
        elif isinstance(part, Term):
            suffix = part.constant.language_or_datatype_suffix
            is_string = part.constant.kind is TermKind.STRING and suffix in {"", f"^^{XSD_STRING}"}
        else:
            is_string = isinstance(part, FunctionCall) and part.name in _STRING_FUNCTIONS
        if is_string:
            strings.add(part)
    return expression in strings


def _find_local_name(iri: str) -> int:
    """Return the offset of the longest XML name at the end of an IRI, or the IRI's length if there is no such name."""
    name_characters = re.match(_NAME_CHARACTERS_PATTERN, iri[::-1])
    assert name_characters is not None, "the pattern matches the empty string"
    start = len(iri) - name_characters.end()
    if iri[start - 1] == "%":  # Jena does not split an escape
        start += 2
    elif iri[:start] == "mailto:":  # nor does it leave this scheme alone
        start += 1
    first_letter = re.search(_NAME_START_PATTERN, iri[start:])
    return len(iri) if first_letter is None else start + first_letter.start()


def _compute_local_name(term: object) -> Literal | None:
    return Literal(term.value[_find_local_name(term.value) :]) if isinstance(term, NamedNode) else None


def _compute_namespace(term: object) -> Literal | None:
    return Literal(term.value[: _find_local_name(term.value)]) if isinstance(term, NamedNode) else None


JENA_FUNCTIONS: dict[NamedNode, Callable[[object], Literal | None]] = {
    _LOCAL_NAME_FUNCTION: _compute_local_name,
    _NAMESPACE_FUNCTION: _compute_namespace,
}
