"""A check whether Oxigraph accepts a query, without evaluating the query.

Even an empty store would not make an evaluation safe, because a product of VALUES blocks can run for hours. But
Oxigraph parses, optimizes and compiles a query before it looks at the substitutions of variables. So a substitution of
an unknown variable stops it after all its checks, and before the first solution.
"""

from __future__ import annotations

import secrets

from pyoxigraph import Literal, Variable

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import RequestError
from triplewire.broker.readers.engine_errors import translate_query_errors
from triplewire.broker.readers.query import ValidatedQuery
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

# Oxigraph's optimizer cannot be stopped. Within these limits, it takes a few hundredths of a second at most.
_QUICK_CHECK_LIMITS = LimitsConfig(query_chars=32_768, joins=32, operators=100)
_UNKNOWN_VARIABLE = Variable(f"v{secrets.token_hex(8)}")
_EMPTY_STORE = OxigraphStore()


def try_check_query(query: ValidatedQuery) -> bool:
    """Return True if Oxigraph accepts a query, or False if the query is too complex for a quick check.

    Raises:
        RequestError: Oxigraph refuses the query.
    """
    try:
        check_query_limits(query.text, _QUICK_CHECK_LIMITS)
    except RequestError:
        return False
    options = query.with_substitutions({_UNKNOWN_VARIABLE: Literal("")}).build_oxigraph_options()
    with translate_query_errors(query):
        try:
            run_translated_query(_EMPTY_STORE, query.text, options)
        except RuntimeError as error:
            if _UNKNOWN_VARIABLE.value not in str(error):
                raise
    return True
