"""The fast path for parsing large query results, with Oxigraph's parser.

The general path is `parse_results`, which also accepts the invalid terms of other stores, and words the errors.
"""

from __future__ import annotations

from pyoxigraph import QueryResultsFormat, QuerySolutions, parse_query_results

from triplewire.broker.model import Bindings

_MIN_BYTES = 1000
# Oxigraph reads triple terms recursively, so a deep one would crash the process. JSON can also escape the names.
_SIGNS_OF_TRIPLES = b'"subject"', b'"predicate"', b'"object"', b"\\u006", b"\\u007"


def parse_results_natively(body: bytes) -> Bindings | None:
    """Parse the Results JSON of a SELECT. Return None if the general path has to do that."""
    if len(body) < _MIN_BYTES or not body.startswith(b'{"head":{"vars":["'):
        return None
    if any(sign in body for sign in _SIGNS_OF_TRIPLES):
        return None
    try:
        solutions = parse_query_results(body, QueryResultsFormat.JSON)
        if not isinstance(solutions, QuerySolutions):
            return None
        variables = tuple(variable.value for variable in solutions.variables)
        return Bindings(variables, tuple(map(tuple, solutions)))
    except (SyntaxError, ValueError, MemoryError):  # a term can be longer than the parser's buffer
        return None
