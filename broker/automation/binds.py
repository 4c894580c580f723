"""The BINDs at the end of a trigger's WHERE clause, and their evaluation for given solutions."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from itertools import takewhile

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.expressions.rows import RowEvaluator
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter
from triplewire.broker.update.plan import Solution

_DEFERRED_FUNCTIONS = tree.VOLATILE_FUNCTIONS | {"NOW"}


def find_changing_binds(where: tree.GroupGraphPattern, changing_variables: Iterable[str] = ()) -> list[tree.Bind]:
    """Return the BINDs after the last pattern whose values differ between evaluations, or depend on these variables."""
    tail = list(takewhile(lambda element: isinstance(element, tree.Bind | tree.Filter), reversed(where.elements)))
    names = set(changing_variables)
    binds: list[tree.Bind] = []
    for element in reversed(tail):
        if (
            isinstance(element, tree.Bind)
            and not element.expression.exists_patterns
            and (element.expression.called_function_names & _DEFERRED_FUNCTIONS or element.expression.variables & names)
        ):
            binds.append(element)
            names.add(element.variable)
    return binds


def cut_bind(parsed: ParsedSparql[object], rewriter: SparqlTextRewriter, bind: tree.Bind) -> str:
    """Remove the tokens `BIND ( expression AS ?variable )` and the optional dot after them, and return their text."""
    offsets = parsed.token_start_offsets
    start = offsets[bisect_left(offsets, bind.expression.start_offset) - 2]
    end = offsets[bisect_left(offsets, bind.expression.end_offset) + 3]
    text = rewriter.text_between(start, end)
    rewriter.replace(start, end + 1 if parsed.text[end] == "." else end, "")
    return text


class BindEvaluator:
    """Some BINDs of a parsed update, which can be evaluated without its patterns.

    Attributes:
        outputs: The variables that the BINDs assign.
    """

    def __init__(self, parsed: ParsedSparql[object], binds: list[tree.Bind], base_declaration: str) -> None:
        self.outputs = [bind.variable for bind in binds]
        self._inputs = sorted({name for bind in binds for name in bind.expression.variables}.difference(self.outputs))
        rewriter = SparqlTextRewriter(parsed)
        text = " ".join(cut_bind(parsed, rewriter, bind) for bind in binds)
        self._evaluator = RowEvaluator(text, self._inputs, self.outputs, base_declaration)

    def extend_solutions(self, solutions: Sequence[Solution], now_ns: int) -> Sequence[Solution]:
        """Return the solutions with the values of the BINDs, for which NOW() is `now_ns`."""
        if not self.outputs:
            return solutions
        rows = self._evaluator.evaluate([tuple(map(solution.get, self._inputs)) for solution in solutions], now_ns)
        pairs = zip(solutions, rows, strict=True)
        return [{**solution, **dict(zip(self.outputs, row, strict=True))} for solution, row in pairs]
