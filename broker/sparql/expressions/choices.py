"""Functions with which Oxigraph's SAMPLE and GROUP_CONCAT do not depend on the order of a group's solutions.

Only subscriptions call them (`spu/dataflow/aligned_queries.py`). An aggregate takes a single value, so the query writes
each solution as a text, and GROUP_CONCAT collects those. The functions then take that text apart.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from typing import Any, TypeAlias

from pyoxigraph import Literal, NamedNode, QueryResultsFormat, QuerySolutions, parse_query_results

from triplewire.broker.model import Term

SORTED_JOIN_FUNCTION = NamedNode("urn:x-triplewire:sorted-join")
FORMAT_SOLUTION_FUNCTION = NamedNode("urn:x-triplewire:format-solution")
PICK_SAMPLE_FUNCTION = NamedNode("urn:x-triplewire:pick-sample")
UNBOUND_ARGUMENT = NamedNode("urn:x-triplewire:unbound")

BoundColumns: TypeAlias = tuple[int, ...]  # the positions of the sampled values that a solution binds


def assign_sample_columns(candidates: Collection[BoundColumns]) -> Iterator[tuple[BoundColumns, list[int]]]:
    """Yield each kind of solution that provides a group's samples, with the columns that it provides.

    A solution that binds all columns provides them all. Otherwise the one that binds most goes first, and others fill
    the rest, because a SAMPLE is unbound only if no solution binds its value.
    """
    missing = {column for columns in candidates for column in columns}
    while missing:
        best = min(candidates, key=lambda columns: (-len(missing.intersection(columns)), columns))
        yield best, [column for column in best if column in missing]
        missing.difference_update(best)


def _format_solution(*terms: Term) -> Literal:
    """Write terms as a line of tab-separated values."""
    return Literal("\t".join(["" if term == UNBOUND_ARGUMENT else str(term) for term in terms]))


def _pick_sample(lines: Literal, column: Literal) -> Term | None:
    """Return the sample for one column, from the lines of a group's solutions."""
    position = int(column.value)
    least_solutions: dict[BoundColumns, list[str]] = {}
    for line in lines.value.split("\n"):
        cells = line.split("\t")
        bound = tuple([at for at, cell in enumerate(cells) if cell])
        least_solutions[bound] = min(cells, least_solutions.get(bound, cells))
    for bound, provided in assign_sample_columns(least_solutions):
        if position in provided:
            return _parse_term(least_solutions[bound][position])
    return None


def _parse_term(text: str) -> Term:
    is_triple = not text.startswith('"') and " " in text  # `str` leaves out the brackets of a triple term
    solutions = parse_query_results(f"?x\n<<( {text} )>>\n" if is_triple else f"?x\n{text}\n", QueryResultsFormat.TSV)
    assert isinstance(solutions, QuerySolutions), "the text has a variable"
    term: Term = next(solutions)[0]
    return term


def _join_sorted(text: Literal, row_marker: Literal, cell_marker: Literal, separator: Literal) -> Literal:
    """Split a text into rows and cells, sort the rows, and join their last cells."""
    rows = sorted(row.split(cell_marker.value) for row in text.value.split(row_marker.value))
    return Literal(separator.value.join([row[-1] for row in rows]))


CHOICE_FUNCTIONS: dict[NamedNode, Callable[..., Any]] = {
    FORMAT_SOLUTION_FUNCTION: _format_solution,
    PICK_SAMPLE_FUNCTION: _pick_sample,
    SORTED_JOIN_FUNCTION: _join_sorted,
}
