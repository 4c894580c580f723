"""The public documents of the authorization server: its metadata and its keys."""

from __future__ import annotations

import httpx
import jwt
import pytest
from support.running import RunningBroker, free_port

from triplewire.broker.config import PathsConfig
from triplewire.gates.oauth.routes import build_metadata_document

from .office import ISSUER, Office


@pytest.mark.parametrize("path", ["/.well-known/oauth-authorization-server", "/.well-known/openid-configuration"])
async def test_metadata_urls_are_based_on_the_issuer_and_not_the_host_header(office, path):
    async with office.http() as http:
        response = await http.get(path, headers={"Host": "evil.example", "X-Forwarded-Host": "evil.example"})
    assert response.status_code == 200
    assert "max-age" in response.headers["cache-control"]
    metadata = response.json()
    assert metadata["issuer"] == ISSUER
    assert metadata["token_endpoint"] == f"{ISSUER}/oauth/token"
    assert metadata["revocation_endpoint"] == f"{ISSUER}/oauth/revoke"
    assert metadata["jwks_uri"] == f"{ISSUER}/oauth/jwks"
    assert metadata["grant_types_supported"] == ["client_credentials"]
    assert metadata["token_endpoint_auth_methods_supported"] == ["client_secret_basic", "client_secret_post"]
    assert metadata["scopes_supported"] == ["admin", "publish", "query", "subscribe", "update"]
    assert "evil" not in response.text


@pytest.mark.parametrize("method", ["client_secret_basic", "client_secret_post"])
async def test_every_advertised_endpoint_accepts_the_request_of_its_standard(office, method):
    metadata = (await office.get("/.well-known/oauth-authorization-server")).json()
    paths = {name: url.removeprefix(ISSUER) for name, url in metadata.items() if name.endswith(("_endpoint", "_uri"))}
    assert paths.keys() == {"token_endpoint", "revocation_endpoint", "jwks_uri"}
    secret = await office.register("sensor")
    auth = ("sensor", secret) if method == "client_secret_basic" else None
    login = {} if auth else {"client_id": "sensor", "client_secret": secret}

    # RFC 6749, 3.2: empty and unknown parameters are ignored.
    form = {"grant_type": "client_credentials", "scope": "", "audience": "any"}
    token = (await office.post(paths["token_endpoint"], data=form | login, auth=auth)).json()["access_token"]

    keys = jwt.PyJWKSet.from_dict((await office.get(paths["jwks_uri"])).json())
    key = keys[jwt.get_unverified_header(token)["kid"]]
    assert jwt.decode(token, key, ["ES256"], audience="triplewire")["sub"] == "sensor"

    # RFC 7009, 2.1 and 2.2: neither a wrong hint nor an invalid token is an error.
    for revoked_token in (token, "unknown"):
        form = {"token": revoked_token, "token_type_hint": "refresh_token"}
        assert (await office.post(paths["revocation_endpoint"], data=form | login, auth=auth)).status_code == 200


async def test_metadata_of_an_issuer_with_a_path_is_at_both_standard_locations(tmp_path):
    """RFC 8414, 3.1 puts the well-known segment before the issuer's path, and OpenID puts it after."""
    office = Office(tmp_path, issuer="https://example.org/broker/")
    try:
        for path in (
            "/.well-known/oauth-authorization-server",
            "/.well-known/oauth-authorization-server/broker",
            "/broker/.well-known/openid-configuration",
        ):
            metadata = (await office.get(path)).json()
            assert metadata["issuer"] == "https://example.org/broker/"
            assert metadata["token_endpoint"] == "https://example.org/broker/oauth/token"
    finally:
        office.close()


@pytest.mark.slow
def test_broker_without_a_certificate_advertises_its_http_port(tmp_path):
    port = free_port()
    broker = RunningBroker.start("--secure", f"--data={tmp_path}", f"--http-port={port}", memory=False)
    try:
        metadata = httpx.get(f"{broker.http}/.well-known/oauth-authorization-server").json()
        assert metadata["jwks_uri"] == f"http://localhost:{port}/oauth/jwks"
    finally:
        broker.stop()


def test_metadata_uses_the_configured_paths():
    metadata = build_metadata_document(PathsConfig(token="/t", keys="/k"), ISSUER)
    assert (metadata["token_endpoint"], metadata["jwks_uri"]) == (f"{ISSUER}/t", f"{ISSUER}/k")


@pytest.mark.parametrize("algorithm", ["RS256", "ES256"])
async def test_published_keys_verify_tokens_and_contain_no_private_parts(offices, algorithm):
    office = offices(algorithm=algorithm)
    token = (await office.bearer("sensor"))["Authorization"].removeprefix("Bearer ")
    response = await office.get("/oauth/jwks")
    assert "max-age" in response.headers["cache-control"]
    private = {"d", "p", "q", "dp", "dq", "qi", "k"}
    assert not any(private & key.keys() for key in response.json()["keys"])
    key = jwt.PyJWKSet.from_dict(response.json())[jwt.get_unverified_header(token)["kid"]]
    claims = jwt.decode(token, key, algorithms=[algorithm], audience="triplewire", issuer=ISSUER)
    assert claims["client_id"] == "sensor"


async def test_head_request_for_public_keys_or_server_metadata_gets_200(office):
    async with office.http() as http:
        for path in ("/oauth/jwks", "/.well-known/oauth-authorization-server"):
            response = await http.head(path)
            assert response.status_code == 200
