"""The content of /explain/patterns and /explain/removals, which depends on a request's text and never on the data."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from triplewire.broker.config import Config
from triplewire.broker.errors import MalformedRequest, QueryTooComplex
from triplewire.broker.model import Query, Update
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.sparql.outline import outline_query
from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.update.general_planner import apply_using_graph_parameters
from triplewire.broker.update.operations import parse_operations
from triplewire.broker.update.preview import Caveat, preview_removals
from triplewire.broker.update.validation import validate_update

MAX_TEXT_CHARS = 200_000


def explain_patterns(config: Config, query: Query) -> dict[str, Any]:
    """Return the outline of a query as a JSON object.

    Raises:
        BrokerError: The query is invalid, too long or too complex.
    """
    _check_length(query.sparql)
    check_query_limits(query.sparql, config.limits)
    return asdict(outline_query(parse_query(query.sparql, Prologue(config.sparql.base_iri, config.sparql.prefixes))))


def explain_removals(config: Config, update: Update) -> dict[str, Any]:
    """Return a JSON object with the queries for what an update would remove.

    Raises:
        BrokerError: The update is invalid, too long or too complex.
    """
    _check_length(update.sparql)
    validate_update(update.sparql, update, config.limits)
    try:
        operations = parse_operations(update.sparql, config.sparql.prefixes, config.sparql.base_iri)
    except SyntaxError as error:
        raise MalformedRequest(f"the update has an invalid term: {error.msg}") from error
    preview = preview_removals([apply_using_graph_parameters(operation, update) for operation in operations])
    if preview is None:
        return {"can_remove": False}
    conditions = {
        Caveat.RIGHTS: update.rights.readable_graphs is not None,
        Caveat.INFERENCE: bool(config.inference.rules),
        Caveat.DEFAULT_GRAPH: config.sparql.union_default_graph or bool(config.store.query_endpoint),
    }
    caveats = [*preview.caveats, *(caveat for caveat, applies in conditions.items() if applies)]
    return {"can_remove": True, **asdict(preview), "caveats": caveats}


def _check_length(sparql: str) -> None:
    if len(sparql) > MAX_TEXT_CHARS:
        raise QueryTooComplex(f"a text of more than {MAX_TEXT_CHARS:,} characters cannot be analyzed")
