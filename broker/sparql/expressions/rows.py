"""The evaluation of expressions by Oxigraph over rows that are in memory, without reading the dataset."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from itertools import chain

from pyoxigraph import BlankNode, Literal, NamedNode, Quad

from triplewire.broker.model import Row, Term
from triplewire.broker.sparql import placeholders
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.parser import SparqlTextRewriter, parse_query
from triplewire.broker.sparql.tree import Expression, walk
from triplewire.broker.sparql.workarounds.blank_nodes import BlankNodeRewriter

from .evaluation import run_translated_query
from .rewriting import ExpressionRewriter, fill_in_now, replace_now

_EMPTY_STORE = OxigraphStore()
_ROW_NUMBERS = [Literal(number) for number in range(1000)]  # of one query
_HAS_VALUE = NamedNode("urn:value")


class RowEvaluator:
    """Some BINDs without EXISTS, as a function from rows of inputs to rows of outputs.

    An evaluation runs on the calling thread, and cannot be interrupted.

    Args:
        binds: The BINDs, with full IRIs.
        inputs: The variables that the rows bind.
        outputs: The variables to return.
        base_declaration: The BASE declaration for `IRI()`.
    """

    def __init__(self, binds: str, inputs: Sequence[str], outputs: Sequence[str], base_declaration: str = "") -> None:
        row = "?" + "_".join(["row", *inputs, *outputs])  # longer than any other name
        columns = " ".join(f"?{name}" for name in outputs)
        head, _, body = _translate(f"{base_declaration} SELECT {row} {columns} {{ {binds} }}").partition("{")
        # The terms reach Oxigraph through a function for each column, because a text cannot name a blank node.
        self._column_functions = [NamedNode(f"{placeholders.IRI_NAMESPACE}column-{at}") for at in range(len(inputs))]
        pairs = zip(self._column_functions, inputs, strict=True)
        self._head = f"{head} {{ VALUES {row}"
        self._body = " ".join([*(f"BIND({function}({row}) AS ?{name})" for function, name in pairs), body])

    def evaluate(self, rows: Sequence[Sequence[Term | None]], now_ns: int = 0) -> list[Row]:
        """Return the outputs for each row, with `now_ns` as NOW(). The errors are those of `run_translated_query`."""
        body = fill_in_now(self._body, now_ns)
        results: list[Row] = []
        for start in range(0, len(rows), len(_ROW_NUMBERS)):
            batch = rows[start : start + len(_ROW_NUMBERS)]
            getters = [dict(zip(_ROW_NUMBERS, column, strict=False)).get for column in zip(*batch, strict=True)]
            functions = dict(zip(self._column_functions, getters, strict=True))
            text = f"{self._head} {{ {' '.join(map(str, range(len(batch))))} }} {body}"
            options = {"custom_functions": functions, "outer_terms": chain.from_iterable(batch)}
            outputs = {number: tuple(terms) for number, *terms in _select(_EMPTY_STORE, text, options)}
            results += [outputs[number] for number in _ROW_NUMBERS[: len(batch)]]
        return results


def aggregate_values(function: str, values: Iterable[Term]) -> Term | None:
    """Return an aggregate such as "SUM" of some values, or None if that is an error."""
    store = OxigraphStore()
    store.extend(Quad(BlankNode(), _HAS_VALUE, value) for value in values)
    result: Term | None = next(_select(store, _translate_aggregate(function), {}))[0]
    return result


@cache
def _translate_aggregate(function: str) -> str:
    return _translate(f"SELECT ({function}(?value) AS ?result) {{ ?row {_HAS_VALUE} ?value }}")


def _translate(sparql: str) -> str:
    """Translate the expressions of a query whose patterns need no workaround."""
    parsed = parse_query(sparql)
    rewriter = SparqlTextRewriter(parsed)
    replace_now(parsed.syntax_tree, rewriter)
    nodes = list(walk(parsed.syntax_tree))
    blank_nodes = BlankNodeRewriter(parsed, rewriter)
    blank_nodes.bind_shared_seeds(parsed.syntax_tree.where)
    expressions = ExpressionRewriter(parsed, nodes, rewriter, blank_nodes)
    for node in nodes:
        if isinstance(node, Expression):
            expressions.rewrite(node)
    return rewriter.text()


def _select(store: OxigraphStore, text: str, options: Mapping[str, object]) -> Solutions:
    solutions = run_translated_query(store, text, options)
    assert isinstance(solutions, Solutions), "the query is a SELECT"
    return solutions
