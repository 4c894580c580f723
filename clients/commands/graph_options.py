"""The meaning of the options that name graphs, such as `--graph ex:rooms`. The broker knows the prefixes."""

from __future__ import annotations

from collections.abc import Iterable
from functools import cached_property

import click

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused
from triplewire.broker.values.graph_names import (
    expand_graph_name,
    find_literal_meaning,
    find_prefix,
    has_undeclared_prefix,
)
from triplewire.broker.values.namespaces import STANDARD_PREFIXES
from triplewire.clients.sparql import SparqlClient

from .common import CredentialAndTlsOptions
from .sparql_client import create_client


class GraphResolver:
    """A resolver of graph names to IRIs. It contacts the broker only for a name that can have a prefix.

    If the broker has a graph that is really called `<ex:site>`, the name `ex:site` means that graph, with a warning.
    An invalid name is returned unchanged, so that whatever uses it reports the error.

    Args:
        client: A client of the broker, or None if the command works on files or on a stopped broker's directory.
    """

    def __init__(self, client: SparqlClient | None) -> None:
        self._client = client

    def resolve(self, name: str) -> str:
        """Return the IRI that a name stands for, and print a warning if the user may have meant another."""
        if find_prefix(name) is None:
            return expand_graph_name(name, {})
        iri = expand_graph_name(name, self._prefixes)
        if has_undeclared_prefix(name, self._prefixes):
            reason = "the broker names no such prefix" if self._client else "only a running broker knows its prefixes"
            _warn(f"{name} is taken as the IRI <{name}>, because {reason}; write the IRI in full, or as '<{name}>'")
        elif find_literal_meaning(name, self._prefixes) and self._has_graph(name):
            _warn(
                f"{name} is taken as the IRI <{name}>, because the broker has such a graph; write '<{name}>' or {iri}"
            )
            return name
        return iri

    def resolve_all(self, names: Iterable[str]) -> tuple[str, ...]:
        """Resolve the values of a repeated option."""
        return tuple(map(self.resolve, names))

    @cached_property
    def _prefixes(self) -> dict[str, str]:
        if self._client is None:
            return STANDARD_PREFIXES
        try:
            return self._client.prefixes() or {}
        except (BrokerRefused, BrokerMisbehaved):  # another kind of SPARQL server
            return {}

    def _has_graph(self, iri: str) -> bool:
        if self._client is None:
            return False
        try:
            return self._client.ask(f"ASK {{ GRAPH <{iri}> {{ ?s ?p ?o }} }}")
        except BrokerRefused as error:
            if error.status in {401, 403}:  # a client that may only write
                return False
            raise


def resolve_graph_option(name: str | None, url: str | None, access: CredentialAndTlsOptions) -> str | None:
    """Return the IRI for an option such as `--graph`, or None if it was not given. See `GraphResolver`.

    `url` is None if the command uses no running broker.

    Raises:
        click.BadParameter: The name has a prefix that only a running broker can know.
    """
    if name is None:
        return None
    if url is None and has_undeclared_prefix(name, STANDARD_PREFIXES):
        reason = f"only a running broker knows the prefix of {name}; write the IRI in full, or as '<{name}>'"
        raise click.BadParameter(reason, param_hint="--graph")
    if url is None or find_prefix(name) is None:
        return GraphResolver(None).resolve(name)
    with create_client(url, access) as client:
        return GraphResolver(client).resolve(name)


def _warn(message: str) -> None:
    click.echo(f"warning: {message}", err=True)
