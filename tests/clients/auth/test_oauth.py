"""Tests of the OAuth flows, stepped by hand."""

import base64
import json
import math

import pytest

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused, ConnectionLost
from triplewire.clients.auth import oauth
from triplewire.clients.protocol.flows import HttpReply, HttpRequestAction, SleepAction
from triplewire.clients.settings import ClientSettings

URL = "https://broker:8443/oauth/token"
SECRET = oauth.ClientSecret("the:id", "s3cret")
SETTINGS = ClientSettings()


def reply(status, document):
    return HttpReply(status, {"content-type": "application/json"}, json.dumps(document).encode())


def finish(flow, response):
    with pytest.raises(StopIteration) as end:
        flow.send(response)
    return end.value.value


def first_call(flow):
    call = next(flow)
    assert isinstance(call, HttpRequestAction)
    return call


def decode_basic_auth(call):
    scheme, _, value = call.headers["authorization"].partition(" ")
    assert scheme == "Basic"
    return base64.b64decode(value).decode()


def test_registration_posts_identity_as_json_and_returns_client_id_and_secret():
    flow = oauth.register_client("https://broker/oauth/register", "Ann", SETTINGS)

    call = first_call(flow)

    assert call.headers == {"content-type": "application/json", "accept": "application/json"}
    assert json.loads(call.body) == {"register": {"client_identity": "Ann", "grant_types": ["client_credentials"]}}
    response = reply(201, {"credentials": {"client_id": "a", "client_secret": "b", "signature": {"kty": "RSA"}}})
    assert finish(flow, response) == oauth.ClientSecret("a", "b")


def test_refused_registration_names_identity_url_and_reason():
    flow = oauth.register_client("https://broker/oauth/register", "Ann", SETTINGS)
    next(flow)

    with pytest.raises(BrokerRefused, match=r"'Ann' can't register at https://broker.*no such") as raised:
        flow.send(reply(401, {"error": "not_authorized_identity", "error_description": "no such"}))

    assert (raised.value.code, raised.value.status) == ("not_authorized_identity", 401)


def test_default_token_request_has_basic_auth_json_headers_and_no_body():
    call = first_call(oauth.request_sepa_token(URL, SECRET, SETTINGS))

    assert (call.method, call.url, call.body) == ("POST", URL, b"")
    assert call.headers["content-type"] == call.headers["accept"] == "application/json"
    assert decode_basic_auth(call) == "the:id:s3cret"


@pytest.mark.parametrize(
    "body",
    [
        {"token": {"access_token": "abc", "token_type": "bearer", "expires_in": 5}},
        {"access_token": "abc", "token_type": "Bearer", "expires_in": 5},
        {"access_token": "abc", "expires_in": "5", "token": "foreign"},
    ],
)
@pytest.mark.parametrize("status", [200, 201])
def test_flat_and_nested_token_responses_both_give_token_and_lifetime(body, status):
    flow = oauth.request_sepa_token(URL, SECRET, SETTINGS)
    next(flow)

    assert finish(flow, reply(status, body)) == oauth.TokenGrant("abc", 5)


def test_token_without_expires_in_has_infinite_lifetime():
    """RFC 6749, 5.1 only recommends expires_in."""
    flow = oauth.request_sepa_token(URL, SECRET, SETTINGS)
    next(flow)

    assert finish(flow, reply(200, {"access_token": "abc"})).expires_in_s == math.inf


def test_standard_token_request_is_a_form_with_encoded_credentials():
    """RFC 6749, 4.4.2 and 2.3.1."""
    flow = oauth.request_oauth2_token(URL, oauth.ClientSecret("the:id", "a b%"), SETTINGS, "query update")

    call = first_call(flow)

    assert call.headers["content-type"] == "application/x-www-form-urlencoded"
    assert call.body == b"grant_type=client_credentials&scope=query+update"
    assert decode_basic_auth(call) == "the%3Aid:a+b%25"
    assert finish(flow, reply(200, {"access_token": "abc", "expires_in": 60})) == oauth.TokenGrant("abc", 60)


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"s3cret",
        b"[]",
        b"{}",
        b'{"access_token":5}',
        b'{"access_token":"a\\nb"}',
        b'{"token":{}}',
        b'{"access_token":"a","expires_in":"soon"}',
        b'{"access_token":"a","expires_in":[]}',
        b"[" * 100_000,
    ],
)
def test_invalid_token_response_raises_without_quoting_body(body):
    """The body may contain a token."""
    flow = oauth.request_sepa_token(URL, SECRET, SETTINGS)
    next(flow)

    with pytest.raises(BrokerMisbehaved, match="https://broker:8443/oauth/token") as raised:
        flow.send(HttpReply(200, {}, body))

    assert "s3cret" not in str(raised.value)


def test_unreachable_token_endpoint_is_retried_with_doubling_delays():
    flow = oauth.request_sepa_token(URL, SECRET, ClientSettings(retries=3))
    call, waits = first_call(flow), []
    for _ in range(3):
        wait = flow.throw(ConnectionLost("away"))
        assert isinstance(wait, SleepAction)
        waits.append(wait.seconds)
        assert next(flow) == call

    with pytest.raises(ConnectionLost, match="away"):
        flow.throw(ConnectionLost("away"))
    assert waits == [0.5, 1, 2]


def test_busy_token_endpoint_is_retried_after_retry_after():
    flow = oauth.request_sepa_token(URL, SECRET, SETTINGS)
    call = first_call(flow)

    assert flow.send(HttpReply(429, {"retry-after": "7"})) == SleepAction(7)
    assert next(flow) == call


def test_revocation_request_has_token_and_type_hint():
    """RFC 7009, 2.1."""
    flow = oauth.revoke_token("https://broker/oauth/revoke", SECRET, "abc", SETTINGS)

    assert first_call(flow).body == b"token=abc&token_type_hint=access_token"
    assert finish(flow, HttpReply(200)) is None


@pytest.mark.parametrize("issuer", ["https://idp/realms/one", "https://idp/realms/one/"])
def test_discovery_tries_openid_metadata_then_rfc_8414(issuer):
    flow = oauth.discover_provider_endpoints(issuer, SETTINGS)
    document = {
        "issuer": "https://idp/realms/one",
        "token_endpoint": "https://idp/t",
        "revocation_endpoint": "https://idp/r",
    }

    assert first_call(flow).url == "https://idp/realms/one/.well-known/openid-configuration"
    second = flow.send(HttpReply(404))
    assert second.url == "https://idp/.well-known/oauth-authorization-server/realms/one"
    assert finish(flow, reply(200, document)) == oauth.IdentityProviderEndpoints("https://idp/t", "https://idp/r")


@pytest.mark.parametrize(
    "document",
    [
        {"token_endpoint": "https://idp/t"},
        {"issuer": "https://evil", "token_endpoint": "https://idp/t"},
        {"issuer": "https://idp"},
        {"issuer": "https://idp", "token_endpoint": "file:///etc/passwd"},
    ],
)
def test_metadata_with_wrong_issuer_or_invalid_endpoint_is_rejected(document):
    """RFC 8414, 3.3."""
    flow = oauth.discover_provider_endpoints("https://idp", SETTINGS)
    next(flow)

    with pytest.raises(BrokerMisbehaved, match="metadata of https://idp"):
        flow.send(reply(200, document))


def test_reprs_hide_secret_and_token():
    call = first_call(oauth.request_sepa_token(URL, SECRET, SETTINGS))
    granted = oauth.TokenGrant("t0ken", 5)
    response = reply(200, {"access_token": "t0ken"})

    reprs = repr((call, SECRET, granted, response))

    assert "s3cret" not in reprs
    assert "t0ken" not in reprs
    assert call.headers["authorization"].split()[1] not in reprs
