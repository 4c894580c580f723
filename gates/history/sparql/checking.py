"""The check of a query in the settings that may read histories. It needs no data."""

from __future__ import annotations

from triplewire.broker.config import Config
from triplewire.broker.sparql.guard import check_query_limits, reject_jena_extensions
from triplewire.broker.sparql.network_access import restrict_remote_access
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.sparql.validation import check_syntax

from .clauses import split_query


def check_query(sparql: str, config: Config) -> None:
    """Check a query against the settings.

    Raises:
        RequestError: The broker would refuse the query.
    """
    defaults = Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes)
    check_query_limits(sparql, config.limits)
    reject_jena_extensions(sparql)
    check_syntax(sparql, defaults, update=False)
    parts = split_query(sparql, defaults)
    restrict_remote_access(translate_query_for_oxigraph(parts.sparql, defaults).build_text(), config.sparql)
    for clause in parts.clauses:
        clause.check_name([name for name, section in config.history.items() if section.is_enabled])
        if key := config.history[clause.name].key:  # the history's own check reports a missing key
            clause.build_selection([variable.removeprefix("?") for variable in key])
