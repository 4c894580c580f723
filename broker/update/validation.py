"""Checks that a request must pass before a parser or Oxigraph sees it."""

from __future__ import annotations

import re

from pyoxigraph import NamedNode

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import MalformedRequest
from triplewire.broker.model import Update
from triplewire.broker.sparql.guard import check_update_limits, reject_jena_extensions
from triplewire.broker.sparql.prologue import Prologue

_ABSOLUTE_IRI = re.compile(r'[A-Za-z][A-Za-z0-9+.-]*:[^<>"{}|^`\\\x00-\x20]*')


def validate_update(sparql: str, update: Update, limits: LimitsConfig, prologue: Prologue | None = None) -> None:
    """Reject an update that is too complex, uses Jena's extensions, or has an invalid graph in its parameters.

    `sparql` is the text to check, and `update` is the request, which gives the graphs for USING. The shared
    `prologue` has the default prefixes.

    Raises:
        RequestError: The text is too complex or uses Jena's extensions, or a graph name is invalid.
    """
    check_update_limits(sparql, limits, prologue)
    for graph in update.using_graphs:
        parse_graph_parameter("using-graph-uri", graph)
    for graph in update.using_named_graphs:
        parse_graph_parameter("using-named-graph-uri", graph)
    reject_jena_extensions(sparql)


def parse_graph_parameter(parameter: str, iri: str) -> NamedNode:
    """Convert a value of a parameter such as `default-graph-uri` like `parse_absolute_iri`, naming it in the error."""
    try:
        return parse_absolute_iri(iri)
    except MalformedRequest as error:
        raise MalformedRequest(f"{parameter}: {error}") from error


def parse_absolute_iri(iri: str) -> NamedNode:
    """Convert an IRI that a client sent into a term.

    Raises:
        MalformedRequest: The text is not an absolute IRI.
    """
    if _ABSOLUTE_IRI.fullmatch(iri) is None:
        raise MalformedRequest(f"{iri!r:.200} is not an absolute IRI")
    try:
        return NamedNode(iri)
    except ValueError as error:
        raise MalformedRequest(f"{iri!r:.200} is not an absolute IRI: {error}") from error
