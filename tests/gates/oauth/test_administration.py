"""The administration of clients and keys, which needs the admin scope."""

from __future__ import annotations

import json

import pytest

from triplewire.broker.errors import Unauthorized
from triplewire.broker.rights import Access, Scope

from .office import is_error

ADMIN_ROUTES = [
    ("GET", "/oauth/clients"),
    ("DELETE", "/oauth/clients/sensor"),
    ("POST", "/oauth/jwks/rotate"),
]


@pytest.mark.parametrize(
    ("method", "path"), [*ADMIN_ROUTES, *((method, f"/secure{path}") for method, path in ADMIN_ROUTES)]
)
async def test_admin_route_without_a_token_gets_401_and_changes_nothing(office, method, path):
    await office.register("sensor")
    async with office.http() as http:
        response = await http.request(method, path)
    assert is_error(response, 401, "invalid_request")
    assert response.headers["www-authenticate"] == 'Bearer realm="triplewire"'
    assert office.clients.find_active_client("sensor") is not None
    assert len(office.keys.jwks()["keys"]) == 1


@pytest.mark.parametrize(("method", "path"), ADMIN_ROUTES)
async def test_admin_route_without_the_admin_scope_gets_403_and_changes_nothing(office, method, path):
    headers = await office.bearer("sensor")
    async with office.http() as http:
        assert is_error(await http.request(method, path, headers=headers), 403, "insufficient_scope")
    assert office.clients.find_active_client("sensor") is not None


@pytest.mark.parametrize("access", [None, "", True, object(), Access("sensor", frozenset())])
async def test_admin_route_gets_401_or_403_if_the_attached_access_rights_are_invalid_or_empty(office, access):

    async def application(scope, receive, send):
        scope["triplewire.access"] = access
        await office.application(scope, receive, send)

    async with office.http() as http:
        http._transport.app = application
        assert (await http.get("/oauth/clients")).status_code in {401, 403}


async def test_client_list_has_ids_and_times_but_no_secrets(office):
    headers = await office.bearer("boss")
    await office.register("sensor")
    await office.register("reader")
    await office.server.revoke_client("reader", readmit=False)
    response = await office.get("/oauth/clients", headers=headers)
    assert response.status_code == 200
    assert response.headers["cache-control"] == "no-store"
    document = response.json()
    assert document["next"] is None
    assert [client["client_id"] for client in document["clients"]] == ["boss", "reader", "sensor"]
    boss, reader, _ = document["clients"]
    assert set(boss) == {"client_id", "identity", "registered_at", "revoked_at"}
    assert boss["registered_at"].endswith("Z") and boss["revoked_at"] is None
    assert reader["revoked_at"].endswith("Z")
    assert "argon2" not in response.text


async def test_client_list_is_paginated(office, monkeypatch):
    monkeypatch.setattr("triplewire.gates.oauth.routes._CLIENTS_PER_PAGE", 2)
    headers = await office.bearer("boss")
    for identity in ("sensor", "reader", "idle"):
        await office.register(identity)
    client_ids, after = [], ""
    while after is not None:
        page = (await office.get("/oauth/clients", headers=headers, params={"after": after})).json()
        client_ids += [client["client_id"] for client in page["clients"]]
        after = page["next"]
    assert client_ids == ["boss", "idle", "reader", "sensor"]


async def test_revoked_client_loses_its_tokens_and_cannot_log_in_or_register(office, caplog):
    caplog.set_level("INFO")
    headers = await office.bearer("boss")
    secret = await office.register("sensor")
    token = (await office.token("sensor", secret)).json()["access_token"]
    assert (await office.guarded.verify_token(token)).client_id == "sensor"
    response = await office.delete("/oauth/clients/sensor", headers=headers)
    assert (response.status_code, response.content) == (204, b"")
    assert office.guarded.get_cached_token_access(token) is None
    with pytest.raises(Unauthorized, match="revoked"):
        await office.guarded.verify_token(token)
    assert is_error(await office.token("sensor", secret), 400, "unauthorized_client")
    assert is_error(await office.form_token("sensor", secret), 401, "invalid_client")
    response = await office.post(
        "/oauth/register",
        json={"register": {"client_identity": "sensor", "grant_types": ["client_credentials"]}},
    )
    assert is_error(response, 401, "not_authorized_identity")
    assert "'boss' requested the revocation" in caplog.text


async def test_readmitted_client_can_register_again_but_old_tokens_stay_invalid(office):
    headers = await office.bearer("boss")
    sensor = await office.bearer("sensor")
    response = await office.delete("/oauth/clients/sensor", headers=headers, params={"readmit": "true"})
    assert response.status_code == 204
    with pytest.raises(Unauthorized):
        await office.guarded.verify_token(sensor["Authorization"].removeprefix("Bearer "))
    assert (await office.token("sensor", await office.register("sensor"))).status_code == 201


@pytest.mark.parametrize("identity", ["http://example.org/a?b=c#d", "a b", "ü/%2F", "'; DROP TABLE clients; --"])
async def test_client_with_special_characters_in_its_id_can_be_revoked(offices, identity):
    office = offices(registration="open")
    headers = await office.bearer("boss")
    await office.register(identity)
    async with office.http() as http:
        path = "".join(f"%{byte:02X}" for byte in identity.encode())
        response = await http.delete(f"/oauth/clients/{path}", headers=headers)
    assert response.status_code == 204
    assert office.clients.find_active_client(identity) is None
    assert office.clients.find_active_client("boss") is not None


async def test_revoking_an_unknown_client_gets_404(office):
    headers = await office.bearer("boss")
    assert is_error(await office.delete("/oauth/clients/nobody", headers=headers), 404, "not_found")


async def test_revoking_by_jti_keeps_the_clients_other_tokens(office):
    headers = await office.bearer("boss")
    secret = await office.register("sensor")
    revoked, other = [(await office.token("sensor", secret)).json()["access_token"] for _ in range(2)]
    jti = office.tokens.verify(revoked).jti
    response = await office.delete("/oauth/clients/sensor", headers=headers, params={"jti": jti})
    assert response.status_code == 204
    with pytest.raises(Unauthorized, match="revoked"):
        await office.guarded.verify_token(revoked)
    assert (await office.guarded.verify_token(other)).client_id == "sensor"


@pytest.mark.parametrize("jti", ["", "a\nb", "x" * 257])
async def test_invalid_jti_gets_400_and_keeps_the_client(office, jti):
    headers = await office.bearer("boss")
    await office.register("sensor")
    response = await office.delete("/oauth/clients/sensor", headers=headers, params={"jti": jti})
    assert is_error(response, 400, "bad_request")
    assert office.clients.find_active_client("sensor") is not None


async def test_key_rotation_switches_the_signing_key_and_older_tokens_stay_valid(office):
    headers = await office.bearer("boss")
    response = await office.post("/oauth/jwks/rotate", headers=headers)
    assert response.status_code == 201
    published = (await office.get("/oauth/jwks")).json()["keys"]
    assert published[0]["kid"] == response.json()["kid"] == office.keys.current_signing_key.kid
    assert len(published) == 2
    assert (await office.get("/oauth/clients", headers=headers)).status_code == 200


async def test_too_many_key_rotations_get_429(office):
    headers = await office.bearer("boss")
    responses = [await office.post("/oauth/jwks/rotate", headers=headers) for _ in range(17)]
    assert is_error(responses[-1], 429, "too_many_requests")
    assert json.loads(responses[0].content)["kid"] in {key["kid"] for key in office.keys.jwks()["keys"]}


async def test_former_administrator_cannot_use_an_old_token(office):
    headers = await office.bearer("boss")
    path = office.folder / "permissions.toml"
    path.write_text(path.read_text().replace('["admin", "query"]', '["query"]'))
    assert office.guarded.reload_permissions()
    assert Scope.ADMIN not in office.permissions.get_client_scopes_and_rights("boss")[0]
    assert is_error(await office.get("/oauth/clients", headers=headers), 403, "insufficient_scope")
