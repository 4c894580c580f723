"""The options that give `query`, `update` and `subscribe` their SPARQL: as text, a file, or by a name."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import IO, Any, TypeAlias, TypeVar

import click
from click.core import ParameterSource

from triplewire.broker.model import Query, Update
from triplewire.clients.application import CommonClientOptions, JsapRequestBuilder, OperationWithEndpoint, build_call
from triplewire.clients.protocol.addresses import EndpointUrls

from .bound_terms import bind_terms
from .common import CredentialAndTlsOptions, apply_click_options, read_sparql, sparql_arguments
from .graph_options import GraphResolver

C = TypeVar("C", bound="Callable[..., object]")
_Values: TypeAlias = Mapping[str, str | list[str]]


@dataclass(frozen=True, slots=True)
class SparqlText:
    """SPARQL from the command line or from a file, to be sent to the broker at `--url`."""

    text: str

    def build_query(self, url: str) -> OperationWithEndpoint[Query]:
        """Return the query and its endpoint."""
        return OperationWithEndpoint(Query(self.text), EndpointUrls.from_url(url).query)

    def build_update(self, url: str) -> OperationWithEndpoint[Update]:
        """Return the update and its endpoint."""
        return OperationWithEndpoint(Update(self.text), EndpointUrls.from_url(url).update)

    def build_subscription(self, url: str) -> OperationWithEndpoint[Query]:
        """Return the query and the URL to subscribe at."""
        return OperationWithEndpoint(Query(self.text), url)

    def locate_queries(self, url: str) -> str:
        """Return the endpoint at which the same broker answers other queries."""
        return EndpointUrls.from_url(url).query

    def resolve_client_options(self, url: str, access: CredentialAndTlsOptions) -> CommonClientOptions:
        """Return the client's settings and token source. Tokens come from the broker at the HTTP `url`."""
        return {
            "settings": access.build_settings(),
            "authorization": access.create_token_source(url),
        }


@dataclass(frozen=True, slots=True)
class ProfileEntry:
    """A named query or update of a JSAP profile, with values for its forced bindings.

    The methods are those of `SparqlText`. Their `url` replaces the profile's address only if the user gave it.
    They raise `ProfileError` if the name is unknown, or a value is missing or invalid.
    """

    builder: JsapRequestBuilder
    name: str
    values: _Values
    is_url_given: bool

    def build_query(self, url: str) -> OperationWithEndpoint[Query]:
        """Return the query and its endpoint."""
        request = self.builder.build_query(self.name, self.values)
        return replace(request, url=EndpointUrls.from_url(url).query) if self.is_url_given else request

    def build_update(self, url: str) -> OperationWithEndpoint[Update]:
        """Return the update and its endpoint."""
        request = self.builder.build_update(self.name, self.values)
        return replace(request, url=EndpointUrls.from_url(url).update) if self.is_url_given else request

    def build_subscription(self, url: str) -> OperationWithEndpoint[Query]:
        """Return the query and the URL to subscribe at."""
        request = self.builder.build_subscription(self.name, self.values)
        return replace(request, url=url) if self.is_url_given else request

    def locate_queries(self, url: str) -> str:
        """Return the endpoint at which the same broker answers other queries."""
        return EndpointUrls.from_url(url).query if self.is_url_given else self.builder.build_query("ASK {}", {}).url

    def resolve_client_options(self, url: str, access: CredentialAndTlsOptions) -> CommonClientOptions:
        """Return the client's settings and token source. The command line takes precedence over the profile."""
        settings = access.build_settings(self.builder.resolve_settings(None))
        if self.is_url_given and not self.builder.profile.oauth.enable:
            authorization = access.create_token_source(url)
        else:
            authorization = self.builder.resolve_authorization(
                access.create_static_token_source(), access.client_id, settings
            )
        return {"settings": settings, "authorization": authorization}


@dataclass(frozen=True, slots=True)
class BrokerUpdate:
    """A named update of the broker at `--url`, with its values. The methods are those of `SparqlText`."""

    name: str
    values: _Values

    def build_update(self, url: str) -> OperationWithEndpoint[Update]:
        """Return the call and its endpoint."""
        return OperationWithEndpoint(build_call(self.name, self.values), EndpointUrls.from_url(url).update)

    def resolve_client_options(self, url: str, access: CredentialAndTlsOptions) -> CommonClientOptions:
        """Return the client's settings and token source."""
        return SparqlText("").resolve_client_options(url, access)


def operation_options(kind: str) -> Callable[[C], C]:
    """Return a decorator that adds the SPARQL argument, `-f`, `--jsap`, `--id` and `--bind`.

    The command receives them as `source`, a `SparqlText` or a `ProfileEntry`. `kind` is "query" or "update". An
    update can also be a `BrokerUpdate`, from `--run`.
    """
    is_update = kind == "update"
    run_option = click.option("--run", metavar="NAME", help="Run this named update of the broker's settings.")
    options = (
        sparql_arguments,
        click.option(
            "--jsap",
            "profile",
            type=click.Path(exists=True, dir_okay=False),
            help=f"Take the {kind} from this application profile. --url overrides the profile's address.",
        ),
        click.option("--id", "name", metavar="NAME", help=f"With --jsap: the name of the {kind}."),
        *([run_option] if is_update else []),
        click.option(
            "--bind",
            "values",
            metavar="VAR=VALUE",
            multiple=True,
            callback=_parse_bindings,
            help="The value of a variable. Repeat it for several. VAR[]=VALUE adds a value to a list. "
            f"Without --jsap{' or --run' * is_update}, VALUE is an IRI, a prefixed name, a number, true, false, or "
            "any text between double quotes, which needs no escapes and may be followed by @language or ^^datatype.",
        ),
    )

    def decorate(command: C) -> C:
        @functools.wraps(command)
        def with_source(
            *,
            sparql: str | None,
            file: IO[bytes] | None,
            profile: str | None,
            name: str | None,
            values: _Values,
            run: str | None = None,
            **other_options: Any,
        ) -> object:
            if run is not None:
                if any(each is not None for each in (sparql, file, profile, name)):
                    raise click.UsageError("with --run, give values with --bind, and neither SPARQL nor --jsap")
                return command(source=BrokerUpdate(run, values), **other_options)
            if profile is None:
                if name is not None:
                    raise click.UsageError("--id needs --jsap")
                text = read_sparql(sparql, file)
                return command(source=SparqlText(bind_terms(text, values) if values else text), **other_options)
            if name is None or sparql is not None or file is not None:
                raise click.UsageError(f"with --jsap, name the {kind} with --id, and give no SPARQL")
            is_url_given = click.get_current_context().get_parameter_source("url") is not ParameterSource.DEFAULT
            entry = ProfileEntry(JsapRequestBuilder(profile), name, values, is_url_given)
            return command(source=entry, **other_options)

        decorated: C = apply_click_options(options, with_source)
        return decorated

    return decorate


def override_query_dataset(
    query: Query, default_graphs: tuple[str, ...], named_graphs: tuple[str, ...], resolver: GraphResolver
) -> Query:
    """Replace the query's dataset with that of `--default-graph` and `--named-graph`, if either was given."""
    if not default_graphs and not named_graphs:
        return query
    return replace(
        query, default_graphs=resolver.resolve_all(default_graphs), named_graphs=resolver.resolve_all(named_graphs)
    )


def _parse_bindings(_: click.Context, __: click.Parameter, arguments: tuple[str, ...]) -> _Values:
    bindings: dict[str, str] = {}
    lists: dict[str, list[str]] = {}
    for text in arguments:
        name, equals, value = text.partition("=")
        if not equals:
            raise click.BadParameter(f"{text!r} is not VAR=VALUE")
        name = name.lstrip("?$")
        if name.endswith("[]"):
            lists.setdefault(name.removesuffix("[]"), []).append(value)
        else:
            bindings[name] = value
    if both := bindings.keys() & lists.keys():
        raise click.BadParameter(f"{min(both)} is given both as one value and as a list")
    return {**bindings, **lists}
