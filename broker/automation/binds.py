"""The BINDs at the end of a trigger's WHERE clause, and their evaluation for given solutions."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence
from itertools import takewhile
from typing import Any

from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql import placeholders, tree
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, unused_variable_names
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.update.plan import Solution, evaluate_select_query

_GET_VALUE_FUNCTION = NamedNode(f"{placeholders.IRI_NAMESPACE}solution-value")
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

    def __init__(self, parsed: ParsedSparql[object], binds: list[tree.Bind], declaration: str, base_iri: str) -> None:
        self.outputs = [bind.variable for bind in binds]
        self._declaration = declaration
        self._base_iri = base_iri
        self._row_variable = next(unused_variable_names("row", parsed.variable_names()))
        inputs = {name for bind in binds for name in bind.expression.variables}
        self._inputs = sorted(inputs.difference(self.outputs))
        rewriter = SparqlTextRewriter(parsed)
        text = " ".join(cut_bind(parsed, rewriter, bind) for bind in binds)
        self._translation = translate_query_for_oxigraph(f"ASK {{ {text} }}", Prologue.get_cached())

    def extend_solutions(self, solutions: Sequence[Solution], now_ns: int) -> Sequence[Solution]:
        """Return the solutions with the values of the BINDs, for which NOW() is `now_ns`."""
        if not self.outputs:
            return solutions
        binds = self._translation.build_text(now_ns).partition("{")[2]

        # The values reach Oxigraph through a function, since text cannot name blank nodes.
        def get_value(number: Literal, name: Literal) -> Any:
            return solutions[int(number.value)].get(name.value)

        row = f"?{self._row_variable}"
        numbers = " ".join(map(str, range(len(solutions))))
        inputs = " ".join(f'BIND({_GET_VALUE_FUNCTION}({row}, "{name}") AS ?{name})' for name in self._inputs)
        columns = " ".join(f"?{name}" for name in self.outputs)
        options: Mapping[str, Any] = {"base_iri": self._base_iri, "custom_functions": {_GET_VALUE_FUNCTION: get_value}}
        query = f"{self._declaration} SELECT {row} {columns} {{ VALUES {row} {{ {numbers} }} {inputs} {binds}"
        rows: Any = evaluate_select_query(OxigraphStore(), query, options)
        values_by_number = {int(number.value): dict(zip(self.outputs, values, strict=True)) for number, *values in rows}
        return [{**solution, **values_by_number[number]} for number, solution in enumerate(solutions)]
