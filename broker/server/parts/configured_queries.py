"""The check of the query that feeds an output or a stream, before the broker subscribes to it."""

from __future__ import annotations

import logging

from triplewire.broker.config import Config, OutputConfig, StreamConfig
from triplewire.broker.errors import InvalidSetting, MalformedRequest, RequestError, SparqlSyntaxError
from triplewire.broker.model import Query
from triplewire.broker.sparql.guard import check_query_limits, reject_jena_extensions
from triplewire.broker.sparql.network_access import restrict_remote_access
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.texts import is_update, query_form
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.sparql.validation import check_syntax
from triplewire.broker.update.validation import parse_absolute_iri

log = logging.getLogger("triplewire.broker.app")


def check_configured_query(path: str, query: Query, section: OutputConfig | StreamConfig, config: Config) -> None:
    """Raise `InvalidSetting` if the broker would refuse to subscribe to the query of the section `path`."""
    try:
        check_query_limits(query.sparql, config.limits)
        if config.store.query_endpoint:
            _check_query_for_remote_store(path, query.sparql, config)
        else:
            _check_query_for_embedded_store(query.sparql, config)
    except RequestError as error:
        reason, line = error.description, 1
        if isinstance(error, SparqlSyntaxError):
            reason, line = error.reason or reason, error.line or 1
        if section.jsap:
            raise InvalidSetting(f"{path}.id", f"{section.id} in {section.jsap}: {reason}") from error
        raise InvalidSetting(f"{path}.query", reason, line) from error
    for setting, graphs in (("default_graphs", query.default_graphs), ("named_graphs", query.named_graphs)):
        for graph in graphs:
            try:
                parse_absolute_iri(graph)
            except MalformedRequest as error:
                raise InvalidSetting(
                    f"{path}.{setting}", f"{error}; write it in full, or declare its prefix"
                ) from error


def _check_query_for_embedded_store(sparql: str, config: Config) -> None:
    prologue = Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes)
    reject_jena_extensions(sparql)
    check_syntax(sparql, prologue, update=False)
    restrict_remote_access(translate_query_for_oxigraph(sparql, prologue).build_text(), config.sparql)


def _check_query_for_remote_store(path: str, sparql: str, config: Config) -> None:
    """Refuse what the broker would not send. A remote store may have a dialect and prefixes of its own."""
    if query_form(sparql) is None:
        hint = "; this is an update" if is_update(sparql) else ""
        raise MalformedRequest(f"write a SELECT, ASK, CONSTRUCT or DESCRIBE query{hint}")
    restrict_remote_access(sparql, config.sparql)
    try:
        check_syntax(sparql, Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes), update=False)
    except RequestError as error:
        log.warning("%s: the query is not standard SPARQL, so the remote store may refuse it: %s", path, error)
