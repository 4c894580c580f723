"""Query results from notifications, HTTP responses and pyoxigraph, as multisets that can be compared."""

from __future__ import annotations

import json
from collections import Counter

import pyoxigraph as ox
from support.subscriber import fold

_FLOAT_TYPES = {ox.NamedNode(f"http://www.w3.org/2001/XMLSchema#{name}") for name in ("float", "double")}
_TRIPLE_COLUMNS = ("subject", "predicate", "object")


def count_rows(results) -> Counter:
    """Return pyoxigraph's solutions or triples as a multiset of rows."""
    if isinstance(results, ox.QuerySolutions):
        columns = [variable.value for variable in results.variables]
    else:
        columns, results = _TRIPLE_COLUMNS, set(results)
    return Counter(
        tuple(sorted((name, _format_term(row[index])) for index, name in enumerate(columns) if row[index] is not None))
        for row in results
    )


def count_response_rows(body: bytes) -> Counter:
    """Return the rows of a response in JSON or N-Triples."""
    if body.startswith(b"{"):
        return count_rows(ox.parse_query_results(body, ox.QueryResultsFormat.JSON))
    return count_rows(ox.parse(body, ox.RdfFormat.N_TRIPLES))


def count_notified_rows(messages: list[dict]) -> Counter:
    """Return the rows that a subscription's initial results and changes add up to."""
    assert all("notification" in message for message in messages), messages[-1]
    notifications = [message["notification"] for message in messages]
    head, rows = (
        json.dumps(notifications[0]["addedResults"]["head"]),
        ",".join(fold(notifications).elements()),
    )
    return count_response_rows(f'{{"head":{head},"results":{{"bindings":[{rows}]}}}}'.encode())


def _format_term(term) -> str:
    if isinstance(term, ox.Literal) and term.datatype in _FLOAT_TYPES:
        # The last digits of a sum depend on the order of the additions.
        return f"{float(term.value):.10g}^^{term.datatype}"
    return str(term)
