"""The workarounds for `IN` with an empty list, for COUNT and for GROUP_CONCAT."""

from __future__ import annotations

from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql.parser import SparqlTextRewriter
from triplewire.broker.sparql.tree import (
    Expression,
    FunctionCall,
    Minus,
    PredicatePath,
    Select,
    TreeNode,
    TriplesBlock,
    Variable,
    variables_in_scope,
    walk,
)

from .copies import OperandCopier

COUNT_DISTINCT_AGGREGATE = NamedNode("urn:x-triplewire:count-distinct")
SOLUTION_KEY_FUNCTION = NamedNode("urn:x-triplewire:solution-key")

_FAILURE = NamedNode("urn:x-triplewire:failure")
_COUNT_TEMPLATE = "COUNT( IF( ISIRI( {0} ) , 1 , 1 ) )"
_VALUE_OR_FAILURE_TEMPLATE = f"COALESCE( {{0}} , {_FAILURE} )"


def rewrite_empty_in_list(expression: Expression, rewriter: SparqlTextRewriter) -> None:
    """Make `x IN ()` false and `x NOT IN ()` true (SPARQL 1.1 Query, 17.4.1.9).

    Oxigraph gives an error unless x has a boolean value.
    """
    match expression:
        case FunctionCall("IN" | "NOT IN" as name, [operand]):
            # The operand stays, because an aggregate in it makes the query group its solutions.
            constant = "false &&" if name == "IN" else "true ||"
            rewriter.replace_expression(expression, f"{constant} {rewriter.text_of(operand)}")


def rewrite_count(expression: Expression, copier: OperandCopier) -> None:
    """Make COUNT skip the solutions for which its expression fails (SPARQL 1.1 Query, 18.5.1.2).

    Oxigraph gives no count at all then, unless the expression only chooses among variables and constants.
    """
    match expression:
        case FunctionCall("COUNT", [argument], distinct) if not isinstance(argument, Variable):
            if not distinct:
                copier.rewrite(expression, _COUNT_TEMPLATE, [argument])
                return
            # All failures count as one further value, which is then subtracted.
            copier.rewrite(
                expression,
                f"COUNT( DISTINCT {_VALUE_OR_FAILURE_TEMPLATE} ) - IF( COUNT( * ) > {_COUNT_TEMPLATE} , 1 , 0 )",
                [argument],
                without_copies=f"{COUNT_DISTINCT_AGGREGATE} ( {_VALUE_OR_FAILURE_TEMPLATE} )",
            )


class DistinctCounter:
    """The state of `COUNT_DISTINCT_AGGREGATE` for one group. Oxigraph calls the methods."""

    def __init__(self) -> None:
        self._values: set[object] = set()

    def accumulate(self, value: object) -> None:
        """Add the value of a solution."""
        self._values.add(value)

    def finish(self) -> Literal:
        """Return the number of distinct values, without the failures."""
        return Literal(len(self._values) - (_FAILURE in self._values))


def rewrite_count_of_solutions(node: TreeNode, rewriter: SparqlTextRewriter) -> None:
    """If a node is a SELECT, make its `COUNT(DISTINCT *)` compare only the variables in scope.

    Oxigraph also compares the blank nodes of patterns and the inner nodes of paths. A sub-SELECT could hide those, but
    would also cut the pattern off from an enclosing `GRAPH ?g`. So the count is that of a key for each solution.
    """
    if not isinstance(node, Select):
        return
    parts = (part for expression in node.expressions_outside_where for part in expression.subexpressions())
    calls = (part for part in parts if isinstance(part, FunctionCall))
    counts = [call for call in calls if call.name == "COUNT" and call.distinct and not call.arguments]
    if not counts or not any(map(_may_hide_variables, walk(node.written_where))):
        return
    names = sorted(name for name in variables_in_scope(node.written_where) if not name.startswith("_:"))
    values = " , ".join(_VALUE_OR_FAILURE_TEMPLATE.format(f"?{name}") for name in names)
    key = values if len(names) == 1 else f"{SOLUTION_KEY_FUNCTION} ( {values} )"
    for count in counts:
        rewriter.replace_expression(count, f"COUNT( DISTINCT {key} )")


def _may_hide_variables(node: TreeNode) -> bool:
    """Check whether Oxigraph or the translation may add variables of its own for a node."""
    if isinstance(node, TriplesBlock):
        has_path = not all(isinstance(path, PredicatePath) for _, path, _ in node.triple_patterns)
        return has_path or any(name.startswith("_:") for name in variables_in_scope(node))
    return isinstance(node, Minus) or (isinstance(node, FunctionCall) and node.name == "BNODE")


def compute_solution_key(*terms: object) -> Literal:
    """Return a literal that is the same only for the same terms. This is `SOLUTION_KEY_FUNCTION`."""
    return Literal("\n".join(map(str, terms)))  # N-Triples escapes the line breaks in a term


def rewrite_group_concat(expression: Expression, copier: OperandCopier) -> None:
    """Make GROUP_CONCAT join the texts of its values into a string without a language (SPARQL 1.1 Query, 18.5.1.7).

    Oxigraph keeps a language tag that all values share, and gives an error for IRIs and numbers.
    """
    match expression:
        case FunctionCall("GROUP_CONCAT", [argument], distinct):
            if distinct:
                # CONCAT keeps the language, in which alone two values may differ.
                copier.rewrite(argument, "COALESCE( CONCAT( {0} ) , STR( {0} ) )", [argument])
                copier.rewrite(expression, "STR( {0} )", [expression])
            else:
                copier.rewrite(argument, "STR( {0} )", [argument])
