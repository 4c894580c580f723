"""A profile's operations as something to send: by id, or as a SPARQL text with the profile's prefixes and addresses."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from os import PathLike
from pathlib import Path
from typing import Generic, TypeAlias, TypedDict, TypeVar

from triplewire.broker.errors import ProfileError
from triplewire.broker.model import Query, Update
from triplewire.clients.auth.credentials import CredentialsFile
from triplewire.clients.protocol.addresses import Addresses
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.flows import Method
from triplewire.jsap.entries import Entry, entry
from triplewire.jsap.forced_bindings import check_names
from triplewire.jsap.joined import joined
from triplewire.jsap.profile import Profile

from .client_credentials import ClientCredentials
from .settings import ClientSettings

Values: TypeAlias = Mapping[str, object]

logger = logging.getLogger("triplewire.clients")

Operation = TypeVar("Operation", Query, Update)


@dataclass(frozen=True, slots=True)
class Addressed(Generic[Operation]):
    """An operation, where it goes, and how; the method means nothing to a subscription."""

    operation: Operation
    url: str
    method: Method = Method.POST


class ClientOptions(TypedDict):
    """The keyword arguments that `SparqlClient`, `Subscriber` and `Producer` have in common."""

    settings: ClientSettings
    authorization: Authorization | None


class Application:
    """What a profile offers.  Values force bindings; for a text, a string is a literal, an IRI a NamedNode."""

    def __init__(self, profile: Profile | str | PathLike[str]) -> None:
        self.profile = profile if isinstance(profile, Profile) else Profile.load(Path(profile))

    def query(self, name: str, values: Values) -> Addressed[Query]:
        """The query to ask; raises ProfileError."""
        profile = self._with_query(name, values)
        endpoint = profile.query_endpoint(name)
        return Addressed(profile.query(name, values), endpoint.url, Method(endpoint.method))

    def update(self, name: str, values: Values) -> Addressed[Update]:
        """The update to make; raises ProfileError."""
        profile = self._with_update(name, values)
        endpoint = profile.update_endpoint(name)
        return Addressed(profile.update(name, values), endpoint.url, Method(endpoint.method))

    def updates(self, name: str, rows: Iterable[Values]) -> Addressed[Update]:
        """One update that does what those with each of the `rows` would, in their order; raises ProfileError."""
        each = [self.update(name, values) for values in rows]
        if not each:
            raise ProfileError(name, "there are no rows of values")
        return as_one(each)

    def subscription(self, name: str, values: Values) -> Addressed[Query]:
        """The query to follow; raises ProfileError."""
        profile = self._with_query(name, values)
        return Addressed(profile.query(name, values), profile.subscribe_url(name))

    def client_options(
        self, settings: ClientSettings | None, authorization: Authorization | None, identity: str | None
    ) -> ClientOptions:
        """Return a client's settings and token source: those given, or else those that the profile describes."""
        settings = self.settings(settings)
        return {"settings": settings, "authorization": self.authorization(authorization, identity, settings)}

    def settings(self, given: ClientSettings | None) -> ClientSettings:
        """The settings as given, or the defaults with the profile's own wishes to reconnect and to trust anybody."""
        if given is not None:
            return given
        trusting = self.profile.oauth.enable and self.profile.oauth.trust_all
        if trusting:
            logger.warning(
                "! oauth.trustall: any certificate is believed, so whoever is on the way can read all"
            )
        return ClientSettings(reconnect=self.profile.reconnect, verify=not trusting)

    def authorization(
        self, given: Authorization | None, identity: str | None, settings: ClientSettings
    ) -> Authorization | None:
        """What was given, or the tokens that the profile's `oauth` says how to get.

        Without an identity it is the one that this user has registered there, where it is the only one.  Without `oauth`,
        an identity is used that this user has registered at the broker.

        Raises:
            ProfileError: OAuth is enabled, and the profile does not say where tokens come from.
        """
        oauth = self.profile.oauth
        if given is not None or (identity is None and not oauth.enable):
            return given
        if not oauth.enable:
            return self._registered(identity or "", settings)
        if not oauth.token:
            raise ProfileError("oauth", "enabled, but there is no URL to get tokens from")
        if identity is None:
            known = CredentialsFile().identities(oauth.token)
            if len(known) != 1:
                logger.warning("! oauth is enabled, and no identity is given: no token will be sent")
                return None
            identity = known[0]
        # Keycloak's way to register is none of a client that should not be able to make clients.
        sepa = oauth.provider != "keycloak"
        return ClientCredentials(
            identity, oauth.register if sepa else None, oauth.token, form=not sepa, settings=settings
        )

    def _registered(self, identity: str, settings: ClientSettings) -> Authorization | None:
        """Its tokens at the broker, where it is known there; an open broker takes none."""
        urls = (
            *map(self.profile.query_url, self.profile.queries),
            *map(self.profile.update_url, self.profile.updates),
        )
        at = Addresses.of(urls[0]) if urls else None
        if at is None or identity not in CredentialsFile().identities(at.token):
            logger.warning(
                "! identity %r is not used: the profile's oauth is not enabled, and it is not registered at %s",
                identity,
                "any broker" if at is None else at.token,
            )
            return None
        return ClientCredentials(identity, at.register, at.token, settings=settings)

    def _with_query(self, name: str, values: Values) -> Profile:
        if name in self.profile.queries or not _is_sparql(name):
            return self.profile
        return replace(self.profile, queries={name: _entry(name, values)})

    def _with_update(self, name: str, values: Values) -> Profile:
        if name in self.profile.updates or not _is_sparql(name):
            return self.profile
        return replace(self.profile, updates={name: _entry(name, values)})


def as_one(updates: Sequence[Addressed[Update]]) -> Addressed[Update]:
    """Updates that go to the same place, at least one, as one request."""
    first = updates[0]
    text = joined(each.operation.sparql for each in updates)
    return replace(first, operation=replace(first.operation, sparql=text))


def _is_sparql(name: str) -> bool:
    """Whether it is a text rather than an id; the shortest texts (`CLEAR ALL`) still have a blank in them."""
    return "{" in name or len(name.split()) > 1


def _entry(sparql: str, values: Values) -> Entry:
    check_names(sparql, values)
    return entry("text", {"sparql": sparql, "forcedBindings": {name: {} for name in values}}, "text")
