"""Client registration and the OAuth 2.0 client credentials grant, as flows without I/O.

There are two ways to request a token. SEPA's way uses Basic authentication, JSON headers and no body; the
response has status 201 and the token either in the field `token` or at the top level. Other providers expect
the form of RFC 6749, 4.4. Their endpoints are discovered from the issuer's URL (OpenID Connect Discovery 1.0,
RFC 8414).
"""

from __future__ import annotations

import base64
import json
import math
from dataclasses import dataclass, field, replace
from typing import Any
from urllib.parse import quote_plus, urlencode, urlsplit

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused, ConnectionLost
from triplewire.broker.wire.address_proof import ADDRESS_KEY_HEADER
from triplewire.clients.protocol.failures import classify_failure
from triplewire.clients.protocol.flows import (
    HttpFlow,
    HttpReply,
    HttpRequestAction,
    SleepAction,
    create_retry_backoff,
    parse_error_response,
    retry_delay_s,
)
from triplewire.clients.settings import ClientSettings

_JSON_HEADERS = {"content-type": "application/json", "accept": "application/json"}
_FORM_HEADERS = {"content-type": "application/x-www-form-urlencoded", "accept": "application/json"}


@dataclass(frozen=True, slots=True)
class ClientSecret:
    """A client ID and the secret that authenticates it. A broker issues them together with its address key."""

    client_id: str
    secret: str = field(repr=False)
    address_key: str | None = field(default=None, compare=False)


@dataclass(frozen=True, slots=True)
class TokenGrant:
    """An issued access token and its lifetime, which is infinite if the server does not state it.

    A broker adds its address key.
    """

    token: str = field(repr=False)
    expires_in_s: float = math.inf
    address_key: str | None = None


@dataclass(frozen=True, slots=True)
class IdentityProviderEndpoints:
    """The token and revocation endpoints of an identity provider."""

    token_url: str
    revoke_url: str | None = None


def register_client(
    url: str, identity: str, settings: ClientSettings, initial_token: str | None = None
) -> HttpFlow[ClientSecret]:
    """Register the client name `identity` at a broker, and return the client ID and secret that the broker issues.

    This uses the protocol of SEPA (SPARQL Event Processing Architecture). Most brokers allow it once for each name.
    `initial_token` authorizes the registration (RFC 7591, 3).

    Raises:
        BrokerRefused: The identity is not authorized, or is already registered.
        BrokerMisbehaved: The response contains no credentials.
    """
    body = {"register": {"client_identity": identity, "grant_types": ["client_credentials"]}}
    headers = _JSON_HEADERS | ({} if initial_token is None else {"authorization": f"Bearer {initial_token}"})
    call = HttpRequestAction("POST", url, (), headers, json.dumps(body).encode())
    reply = yield from request_with_retries(call, settings, f"{identity!r} can't register at {url}")
    document = _parse_json_object(reply, url)
    credentials = document.get("credentials", document)
    if isinstance(credentials, dict):
        client_id = credentials.get("client_id")
        secret = credentials.get("client_secret")
        if isinstance(client_id, str) and isinstance(secret, str):
            return ClientSecret(client_id, secret, reply.headers.get(ADDRESS_KEY_HEADER))
    raise BrokerMisbehaved(f"the registration response from {url} has no client_id and client_secret")


def request_sepa_token(url: str, secret: ClientSecret, settings: ClientSettings) -> HttpFlow[TokenGrant]:
    """Request an access token with Basic authentication and no body, as SEPA brokers expect.

    Raises `BrokerRefused`, `BrokerMisbehaved` or `ConnectionLost`.
    """
    headers = {**_JSON_HEADERS, "authorization": _basic_auth_header(secret.client_id, secret.secret)}
    call = HttpRequestAction("POST", url, (), headers)
    reply = yield from request_with_retries(call, settings, _describe_token_refusal(url, secret))
    return _parse_token_response(reply, url)


def request_oauth2_token(
    url: str, secret: ClientSecret, settings: ClientSettings, scope: str | None = None, audience: str | None = None
) -> HttpFlow[TokenGrant]:
    """Request a token as in RFC 6749, 4.4.2. Raises `BrokerRefused`, `BrokerMisbehaved` or `ConnectionLost`."""
    fields = {"grant_type": "client_credentials", "scope": scope, "audience": audience}
    form = {name: value for name, value in fields.items() if value is not None}
    call = _build_form_post_request(url, secret, form)
    reply = yield from request_with_retries(call, settings, _describe_token_refusal(url, secret))
    return _parse_token_response(reply, url)


def revoke_token(url: str, secret: ClientSecret, access_token: str, settings: ClientSettings) -> HttpFlow[None]:
    """Revoke a token (RFC 7009, 2.1). Raises `BrokerRefused` or `ConnectionLost`."""
    form = {"token": access_token, "token_type_hint": "access_token"}
    call = _build_form_post_request(url, secret, form)
    yield from request_with_retries(call, settings, f"{url} does not revoke a token of {secret.client_id!r}")


def discover_provider_endpoints(issuer: str, settings: ClientSettings) -> HttpFlow[IdentityProviderEndpoints]:
    """Find the endpoints of an identity provider in its metadata.

    Raises:
        BrokerRefused: The issuer publishes no metadata.
        BrokerMisbehaved: The metadata belongs to another issuer, or has no token endpoint.
    """
    try:
        document = yield from _fetch_provider_metadata(_openid_metadata_url(issuer), settings)
    except BrokerRefused:
        document = yield from _fetch_provider_metadata(_oauth_metadata_url(issuer), settings)
    if str(document.get("issuer", "")).rstrip("/") != issuer.rstrip("/"):
        raise BrokerMisbehaved(f"the OAuth metadata of {issuer} names a different issuer")  # RFC 8414, 3.3
    url = document.get("token_endpoint")
    revoke_url = document.get("revocation_endpoint")
    if not isinstance(url, str) or urlsplit(url).scheme not in {"http", "https"}:
        raise BrokerMisbehaved(f"the OAuth metadata of {issuer} has no token_endpoint")
    return IdentityProviderEndpoints(url, revoke_url if isinstance(revoke_url, str) else None)


def _openid_metadata_url(issuer: str) -> str:
    return f"{issuer.rstrip('/')}/.well-known/openid-configuration"  # OpenID Connect Discovery 1.0, 4


def _oauth_metadata_url(issuer: str) -> str:
    parts = urlsplit(issuer)
    path = parts.path.rstrip("/")
    return f"{parts.scheme}://{parts.netloc}/.well-known/oauth-authorization-server{path}"  # RFC 8414, 3


def _fetch_provider_metadata(url: str, settings: ClientSettings) -> HttpFlow[dict[str, Any]]:
    call = HttpRequestAction("GET", url, (), {"accept": "application/json"}, is_safe_to_retry=True)
    reply = yield from request_with_retries(call, settings, f"no metadata at {url}")
    return _parse_json_object(reply, url)


def _build_form_post_request(url: str, secret: ClientSecret, form: dict[str, str]) -> HttpRequestAction:
    # RFC 6749, 2.3.1: the ID and the secret are form-encoded before they are joined.
    basic = _basic_auth_header(quote_plus(secret.client_id), quote_plus(secret.secret))
    return HttpRequestAction("POST", url, (), {**_FORM_HEADERS, "authorization": basic}, urlencode(form).encode())


def _basic_auth_header(name: str, secret: str) -> str:
    return "Basic " + base64.b64encode(f"{name}:{secret}".encode()).decode()


def _describe_token_refusal(url: str, secret: ClientSecret) -> str:
    return f"no token for {secret.client_id!r} from {url}"


def _parse_token_response(reply: HttpReply, url: str) -> TokenGrant:
    document = _parse_json_object(reply, url)
    nested = document.get("token")
    body = nested if isinstance(nested, dict) else document
    access_token = body.get("access_token")
    expires_in = body.get("expires_in")
    if not isinstance(access_token, str) or not access_token.isascii() or not access_token.isprintable():
        raise BrokerMisbehaved(f"the response from {url} has no access_token")
    try:
        lifetime_s = math.inf if expires_in is None else float(expires_in)
    except (TypeError, ValueError) as error:
        raise BrokerMisbehaved(f"the response from {url} has an expires_in that is not a number") from error
    if math.isnan(lifetime_s):
        lifetime_s = math.inf
    return TokenGrant(access_token, lifetime_s, reply.headers.get(ADDRESS_KEY_HEADER))


def _parse_json_object(reply: HttpReply, url: str) -> dict[str, Any]:
    try:
        document = json.loads(reply.body)
    except (ValueError, RecursionError) as error:
        # Omit the cause: a JSON error holds the whole text, which may contain a token.
        raise BrokerMisbehaved(f"the response from {url} is not JSON: {type(error).__name__}") from None
    if not isinstance(document, dict):
        raise BrokerMisbehaved(f"the response from {url} is not a JSON object")
    return document


def request_with_retries(call: HttpRequestAction, settings: ClientSettings, error_context: str) -> HttpFlow[HttpReply]:
    """Send a request, and return its successful response. Retry while the server is unreachable or busy."""
    retries = 0
    backoff = create_retry_backoff(settings)
    call = replace(call, response_timeout_s=settings.timeout_s)  # it may be shorter than the driver's
    while True:
        try:
            reply: HttpReply = yield call
        except ConnectionLost:
            if retries >= settings.retries:
                raise
            yield SleepAction(backoff.next_delay_s())
        else:
            if 200 <= reply.status < 300:
                return reply
            refusal = parse_error_response(reply)
            kind = classify_failure(refusal)
            if not (kind.is_deferral or kind.is_unreachable) or retries >= settings.retries:
                raise BrokerRefused(refusal.code, refusal.status, f"{error_context}: {refusal.description}")
            yield SleepAction(retry_delay_s(reply, backoff.next_delay_s(), settings))
        retries += 1
