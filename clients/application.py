"""Builds requests from an application profile, given the name of an operation or its SPARQL text."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache, partial
from os import PathLike
from pathlib import Path
from typing import Generic, TypeAlias, TypedDict, TypeVar

from triplewire.broker.errors import ProfileError
from triplewire.broker.model import NamedCall, Query, Update
from triplewire.clients.auth.credentials import CredentialsFile
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.flows import Method
from triplewire.jsap.call_values import encode_call_values
from triplewire.jsap.entries import Entry, read_query_or_update
from triplewire.jsap.forced_bindings import check_variable_names
from triplewire.jsap.iri_positions import convert_strings_to_iris
from triplewire.jsap.join_updates import join_update_texts
from triplewire.jsap.profile import Profile

from .client_credentials import ClientCredentials, create_broker_credentials
from .prefixed_values import refuse_prefixed_values
from .settings import ClientSettings

VariableValues: TypeAlias = Mapping[str, object]

logger = logging.getLogger("triplewire.clients")

_MAX_CACHED_OPERATIONS = 256
_MAX_CACHED_TEXT_CHARS = 20_000

QueryOrUpdateT = TypeVar("QueryOrUpdateT", Query, Update)


@dataclass(frozen=True, slots=True)
class OperationWithEndpoint(Generic[QueryOrUpdateT]):
    """A query or update with the URL and the HTTP method to send it with. Subscriptions ignore the method."""

    operation: QueryOrUpdateT
    url: str
    http_method: Method = Method.POST


class CommonClientOptions(TypedDict):
    """The keyword arguments that `SparqlClient`, `Subscriber` and `Producer` have in common."""

    settings: ClientSettings
    authorization: Authorization | None


class JsapRequestBuilder:
    """A builder of requests, settings and token sources from an application profile.

    An operation is given by its name in the profile, or as SPARQL text, which gets the profile's prefixes and
    URLs. Values replace the forced bindings. A plain string becomes an IRI where a literal could never match.
    """

    def __init__(self, profile: Profile | str | PathLike[str]) -> None:
        self.profile = profile if isinstance(profile, Profile) else Profile.load(Path(profile))
        # A program repeats its operations with other values, and finding an entry's endpoint is slow.
        self._find_query = lru_cache(_MAX_CACHED_OPERATIONS)(partial(_find_query, self.profile))
        self._find_update = lru_cache(_MAX_CACHED_OPERATIONS)(partial(_find_update, self.profile))

    def build_query(self, name: str, values: VariableValues) -> OperationWithEndpoint[Query]:
        """Return the query `name` with `values` in place of its variables, and its endpoint. Raises `ProfileError`."""
        find = self._find_query if len(name) <= _MAX_CACHED_TEXT_CHARS else self._find_query.__wrapped__
        profile, url, method = find(name, tuple(values))
        return OperationWithEndpoint(self._bind_values(profile.query, profile.queries[name], name, values), url, method)

    def build_update(self, name: str, values: VariableValues) -> OperationWithEndpoint[Update]:
        """Return the update `name` with `values` in place of its variables, and its endpoint. Raises `ProfileError`."""
        find = self._find_update if len(name) <= _MAX_CACHED_TEXT_CHARS else self._find_update.__wrapped__
        profile, url, method = find(name, tuple(values))
        update = self._bind_values(profile.update, profile.updates[name], name, values)
        return OperationWithEndpoint(update, url, method)

    def bind_query(self, name: str, values: VariableValues) -> Query:
        """Return the query of `build_query` for one of the profile's names. The profile needs no host for that."""
        return self._bind_values(self.profile.query, self.profile.queries[name], name, values)

    def bind_update(self, name: str, values: VariableValues) -> Update:
        """Return the update of `build_update` for one of the profile's names. The profile needs no host for that."""
        return self._bind_values(self.profile.update, self.profile.updates[name], name, values)

    def build_call(self, name: str, values: VariableValues) -> OperationWithEndpoint[Update]:
        """Return the request to run the broker's update `name` with `values`. Raises `ProfileError`."""
        key = name if name in self.profile.updates else "INSERT DATA {}"  # any text has the default endpoint
        _, url, _ = self._find_update(key, ())
        return OperationWithEndpoint(build_call(name, values), url)

    def build_bulk_update(self, name: str, rows: Iterable[VariableValues]) -> OperationWithEndpoint[Update]:
        """Return one request that runs the update `name` once for each row of variable values, in order.

        Raises `ProfileError` if there are no rows or a value is invalid.
        """
        updates = [self.build_update(name, values) for values in rows]
        if not updates:
            raise ProfileError(name, "expected at least one row of values")
        return combine_updates(updates)

    def build_subscription(self, name: str, values: VariableValues) -> OperationWithEndpoint[Query]:
        """Return the query `name` with `values` in place of its variables, and the WebSocket URL to subscribe at.

        Raises `ProfileError` if the name is unknown, or a value is missing or invalid.
        """
        profile = _include_query(self.profile, name, tuple(values))
        url = profile.subscribe_url(name)
        return OperationWithEndpoint(self._bind_values(profile.query, profile.queries[name], name, values), url)

    def resolve_client_options(
        self, settings: ClientSettings | None, authorization: Authorization | None, identity: str | None
    ) -> CommonClientOptions:
        """Return a client's settings and token source: those given, or else those of the application profile."""
        settings = self.resolve_settings(settings)
        return {
            "settings": settings,
            "authorization": self.resolve_authorization(authorization, identity, settings),
        }

    def resolve_settings(self, settings: ClientSettings | None) -> ClientSettings:
        """Return `settings` if given, or else defaults with the application profile's `reconnect` and `trustall`."""
        if settings is not None:
            return settings
        trusts_any_certificate = self.profile.oauth.enable and self.profile.oauth.trust_all
        if trusts_any_certificate:
            logger.warning(
                "oauth.trustall disables certificate verification: anyone on the network path can read the traffic"
            )
        return ClientSettings(reconnect=self.profile.reconnect, verify=not trusts_any_certificate)

    def resolve_authorization(
        self, authorization: Authorization | None, identity: str | None, settings: ClientSettings
    ) -> Authorization | None:
        """Return `authorization` if given, or else the token source that the profile's `oauth` section describes.

        If no identity is given and the user has registered exactly one at the token URL, that identity is
        used. If OAuth is disabled in the profile, an identity is used only if the user has registered it at
        the broker.

        Raises:
            ProfileError: OAuth is enabled, but the profile has no token URL.
        """
        oauth = self.profile.oauth
        if authorization is not None or (identity is None and not oauth.enable):
            return authorization
        if not oauth.enable:
            return self._find_registered_credentials(identity or "", settings)
        if not oauth.token:
            raise ProfileError("oauth", "enabled, but no token URL is set")
        if identity is None:
            identities = CredentialsFile().identities(oauth.token)
            if len(identities) != 1:
                logger.warning("oauth is enabled, but no identity is given: no token will be sent")
                return None
            identity = identities[0]
        # Registering at Keycloak needs the right to create clients, which an ordinary client should not have.
        uses_sepa_protocol = oauth.provider != "keycloak"
        return ClientCredentials(
            identity,
            oauth.register if uses_sepa_protocol else None,
            oauth.token,
            form=not uses_sepa_protocol,
            settings=settings,
        )

    def _find_registered_credentials(self, identity: str, settings: ClientSettings) -> Authorization | None:
        """Return the credentials stored for `identity` at the profile's broker, or log a warning and return None."""
        urls = (
            *map(self.profile.query_url, self.profile.queries),
            *map(self.profile.update_url, self.profile.updates),
        )
        credentials = create_broker_credentials(identity, urls[0], settings) if urls else None
        if credentials is None or not credentials.is_registered():
            logger.warning(
                "ignoring identity %r: the profile does not enable oauth, and the identity is not registered at %s",
                identity,
                "any broker" if credentials is None else credentials.at,
            )
            return None
        return credentials

    def _bind_values(
        self, build: Callable[[str, VariableValues], QueryOrUpdateT], entry: Entry, name: str, values: VariableValues
    ) -> QueryOrUpdateT:
        namespaces = self.profile.namespaces
        operation = build(name, convert_strings_to_iris(entry.sparql, entry.forced_bindings, values, namespaces))
        refuse_prefixed_values(entry.sparql, operation.sparql, namespaces)
        return operation


def _find_query(profile: Profile, name: str, variable_names: tuple[str, ...]) -> tuple[Profile, str, Method]:
    """Return a profile that has the query, with the query's URL and method."""
    profile = _include_query(profile, name, variable_names)
    endpoint = profile.query_endpoint(name)
    return profile, endpoint.url, Method(endpoint.method)


def _find_update(profile: Profile, name: str, variable_names: tuple[str, ...]) -> tuple[Profile, str, Method]:
    """Return a profile that has the update, with the update's URL and method."""
    if name not in profile.updates and _is_sparql_text(name):
        profile = replace(profile, updates={name: _create_jsap_entry_for_sparql(name, variable_names)})
    endpoint = profile.update_endpoint(name)
    return profile, endpoint.url, Method(endpoint.method)


def _include_query(profile: Profile, name: str, variable_names: tuple[str, ...]) -> Profile:
    if name in profile.queries or not _is_sparql_text(name):
        return profile
    return replace(profile, queries={name: _create_jsap_entry_for_sparql(name, variable_names)})


def build_call(name: str, values: VariableValues) -> Update:
    """Return what a client sends to run the broker's update `name`. Raise `ProfileError` for an invalid value."""
    return Update("", call=NamedCall(name, encode_call_values(values)))


def combine_updates(updates: Sequence[OperationWithEndpoint[Update]]) -> OperationWithEndpoint[Update]:
    """Combine one or more updates for the same endpoint into a single request."""
    first = updates[0]
    text = join_update_texts(update.operation.sparql for update in updates)
    return replace(first, operation=replace(first.operation, sparql=text))


def _is_sparql_text(name: str) -> bool:
    """Return whether a string is SPARQL text rather than an operation's name: it has a `{` or several words."""
    return "{" in name or len(name.split()) > 1


def _create_jsap_entry_for_sparql(sparql: str, variable_names: tuple[str, ...]) -> Entry:
    check_variable_names(sparql, variable_names)
    bindings: dict[str, object] = {name: {} for name in variable_names}
    return read_query_or_update("text", {"sparql": sparql, "forcedBindings": bindings}, "")
