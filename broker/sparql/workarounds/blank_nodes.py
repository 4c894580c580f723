"""The workaround for `BNODE(text)`, for which Oxigraph returns the node whose label is the text.

The node must differ from those of the dataset and of all other solutions, and be the same for equal texts within one
solution (SPARQL 1.1 Query, 17.4.2.9). So the label becomes a hash of the text and of a random *seed*:

    BNODE(?text)         BNODE(MD5(CONCAT(seed, MD5(?text))))

The seed is `STRUUID()`. If several calls see the same solution, they share a variable that is bound to it. Those are
the calls in consecutive BINDs, and the calls in the columns of one SELECT.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby

from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, unused_variable_names
from triplewire.broker.sparql.tree import (
    AGGREGATES,
    Bind,
    Expression,
    Filter,
    FunctionCall,
    GroupGraphPattern,
    Select,
    TreeNode,
)

_NEW_SEED = "STRUUID( )"
# Oxigraph computes equal aggregates once. The sample of an empty group has no value.
_SEED_OF_GROUP = f"COALESCE( SAMPLE ( {_NEW_SEED} ) , {_NEW_SEED} )"


class BlankNodeRewriter:
    """A rewriter of the calls of `BNODE(text)` in one query."""

    def __init__(self, parsed: ParsedSparql[Select], rewriter: SparqlTextRewriter) -> None:
        self._rewriter = rewriter
        self._new_names = unused_variable_names("triplewire_seed", parsed.variable_names())
        self._seeds_by_call: dict[Expression, str] = {}
        self._seed_binds_by_where_offset: dict[int, str] = {}

    def bind_shared_seeds(self, node: TreeNode) -> None:
        """If a node is a group or a SELECT, bind the seeds that its calls share. Call this before `rewrite_call`."""
        if isinstance(node, GroupGraphPattern):
            elements = [
                (element, offset)
                for element, offset in zip(node.elements, node.element_start_offsets, strict=False)
                if not isinstance(element, Filter)
            ]
            for _, items in groupby(elements, lambda item: isinstance(item[0], Bind)):
                binds = [(element, offset) for element, offset in items if isinstance(element, Bind)]
                calls = [call for bind, _ in binds for call in _find_calls(bind.expression)]
                if len(calls) > 1:
                    self._rewriter.insert_before(binds[0][1], self._bind_seed(calls))
        elif isinstance(node, Select):
            calls = [call for column in node.columns if column.expression for call in _find_calls(column.expression)]
            if len(calls) > 1 and node.has_grouping:
                self._seeds_by_call.update(dict.fromkeys(calls, _SEED_OF_GROUP))
            elif len(calls) > 1 and not node.has_trailing_values:  # those would be joined after the seed is bound
                self._seed_binds_by_where_offset[node.where.start_offset] = self._bind_seed(calls)

    def _bind_seed(self, calls: Iterable[Expression]) -> str:
        """Give the calls a new variable as their seed, and return the BIND that sets it."""
        seed = f"?{next(self._new_names)}"
        self._seeds_by_call.update(dict.fromkeys(calls, seed))
        return f"BIND ( {_NEW_SEED} AS {seed} )"

    def bind_seed_of_columns(self, group: GroupGraphPattern) -> None:
        """If a group is the WHERE clause of columns that share a seed, bind it after the group's other rewrites."""
        if bind := self._seed_binds_by_where_offset.get(group.start_offset):
            self._rewriter.enclose_content(group, "{", f"}} {bind}")

    def rewrite_call(self, expression: Expression) -> None:
        """If an expression is `BNODE(text)`, make its label depend on the solution."""
        match expression:
            case FunctionCall("BNODE", [text]):
                seed = self._seeds_by_call.get(expression, _NEW_SEED)
                # Like BNODE, MD5 accepts only a string without a language.
                label = f"MD5( CONCAT( {seed} , MD5( {self._rewriter.text_of(text)} ) ) )"
                self._rewriter.replace_expression(expression, f"BNODE( {label} )")


def _find_calls(expression: Expression) -> Iterator[Expression]:
    """Yield the calls of `BNODE(text)` outside aggregates, whose arguments see other solutions."""
    match expression:
        case FunctionCall(name) if name in AGGREGATES:
            return
        case FunctionCall("BNODE", [_]):
            yield expression
    for child in expression.children:
        yield from _find_calls(child)
