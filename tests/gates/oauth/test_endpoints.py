"""The register, token and revoke endpoints, in the styles of SEPA and of the RFCs, with their errors."""

from __future__ import annotations

import asyncio
import base64
import json

import jwt
import pytest

from triplewire.broker.errors import Unauthorized
from triplewire.broker.rights import Scope

from .office import ISSUER, JSON, basic, is_error, registration_of

SENSOR = registration_of("sensor")


async def register(office, document, **headers):
    content = document if isinstance(document, str | bytes) else json.dumps(document)
    return await office.post("/oauth/register", content=content, headers=JSON | headers)


# Registration


@pytest.mark.parametrize(
    "body",
    [
        json.dumps(SENSOR),
        json.dumps(json.dumps(SENSOR)),  # sepa-js
        "\ufeff" + json.dumps(SENSOR),
        json.dumps(SENSOR | {"httpsAgent": {"options": {"deep": [[[{}]]]}}, "other": None}),
        json.dumps(registration_of("sensor", grant_types=["authorization_code", "client_credentials"])),
        json.dumps(registration_of("sensor", name="ignored", alias=None)),
    ],
)
async def test_allowlisted_client_registers_and_gets_credentials_and_the_public_key(office, body):
    response = await register(office, body)
    assert response.status_code == 201
    assert response.headers["cache-control"] == "no-store"
    credentials = response.json()["credentials"]
    assert set(credentials) == {"client_id", "client_secret", "signature"}
    assert credentials["client_id"] == "sensor"
    assert len(credentials["client_secret"]) == 43
    assert credentials["signature"] == office.keys.public_jwk_for_registration()
    assert (await office.token("sensor", credentials["client_secret"])).status_code == 201


@pytest.mark.parametrize("path", ["/oauth/register", "/secure/oauth/register", "/oauth/token"])
async def test_registration_is_accepted_on_the_register_and_token_paths(office, path):
    """sepy uses the token path if its first call is a query."""
    response = await office.post(path, json=SENSOR, headers=JSON)
    assert response.status_code == 201
    assert "client_secret" in response.json()["credentials"]


async def test_registering_a_disallowed_or_an_already_registered_client_gets_the_same_401(office):
    await office.register("sensor")
    responses = [await register(office, registration_of(identity)) for identity in ("sensor", "stranger")]
    assert all(is_error(response, 401, "not_authorized_identity") for response in responses)
    assert responses[0].json() == responses[1].json()


async def test_second_registration_is_rejected_and_keeps_the_first_secret(office):
    secret = await office.register("sensor")
    assert is_error(await register(office, SENSOR), 401, "not_authorized_identity")
    assert (await office.token("sensor", secret)).status_code == 201


async def test_reregistration_replaces_the_secret_if_the_policy_allows_it(offices):
    office = offices(reregistration=True)
    first = await office.register("sensor")
    assert (await office.token("sensor", first)).status_code == 201
    second = await office.register("sensor")
    assert is_error(await office.token("sensor", first), 400, "unauthorized_client")
    assert (await office.token("sensor", second)).status_code == 201


async def test_exactly_one_of_concurrent_registrations_succeeds(office):
    responses = await asyncio.gather(*(register(office, SENSOR) for _ in range(10)))
    won = [response for response in responses if response.status_code == 201]
    assert len(won) == 1
    assert all(is_error(lost, 401, "not_authorized_identity") for lost in responses if lost not in won)
    secret = won[0].json()["credentials"]["client_secret"]
    assert (await office.token("sensor", secret)).status_code == 201


@pytest.mark.parametrize(
    ("document", "code"),
    [
        (registration_of("sensor", grant_types=["password"]), "invalid_grant"),
        (registration_of("sensor", grant_types=[]), "invalid_grant"),
        (registration_of("sensor", grant_types="client_credentials"), "invalid_grant"),
        (registration_of("sensor", grant_types=None), "invalid_grant"),
        ({"register": {"client_identity": "sensor"}}, "invalid_grant"),
        ({"register": {"grant_types": ["client_credentials"]}}, "invalid_client_metadata"),
        (registration_of(None), "invalid_client_metadata"),
        (registration_of(7), "invalid_client_metadata"),
        (registration_of(["sensor"]), "invalid_client_metadata"),
        (registration_of(""), "invalid_client_metadata"),
        (registration_of("a\0b"), "invalid_client_metadata"),
        (registration_of("\ud800"), "invalid_client_metadata"),
        (registration_of("x" * 257), "invalid_client_metadata"),
        (registration_of("x" * 60_000), "invalid_client_metadata"),
        ({"register": "sensor"}, "invalid_client_metadata"),
        ({"register": None}, "invalid_client_metadata"),
        ({}, "invalid_client_metadata"),
        ([], "invalid_client_metadata"),
        ("", "invalid_client_metadata"),
        ('""', "invalid_client_metadata"),
        ("null", "invalid_client_metadata"),
        ("{", "invalid_client_metadata"),
        (b"\xff\xfe", "invalid_client_metadata"),
        ("[" * 60_000, "invalid_client_metadata"),
        (json.dumps("[" * 50_000), "invalid_client_metadata"),
        ("1" * 60_000, "invalid_client_metadata"),
        (json.dumps(json.dumps(json.dumps(SENSOR))), "invalid_client_metadata"),
    ],
)
async def test_invalid_registration_gets_400_with_invalid_grant_or_invalid_client_metadata(office, document, code):
    assert is_error(await register(office, document), 400, code)


async def test_oversized_body_gets_413(office):
    assert is_error(await register(office, " " * 65_537), 413, "too_large")
    assert is_error(await office.post("/oauth/token", content="x" * 65_537, headers=JSON), 413, "too_large")


@pytest.mark.parametrize(
    "identity", ["'; DROP TABLE clients; --", "Größe 1", "a:b:c", "αισθητήρας", "x" * 256, "a+b%41", "100% +"]
)
async def test_identity_with_special_characters_can_log_in(offices, identity):
    office = offices(registration="open")
    secret = await office.register(identity)
    for response in (await office.token(identity, secret), await office.form_token(identity, secret)):
        assert response.status_code in {200, 201}
        claims = jwt.decode(response.json()["access_token"], options={"verify_signature": False})
        assert claims["client_id"] == claims["sub"] == identity


async def test_registered_clients_survive_a_restart(offices):
    secret = await offices().register("sensor")
    office = offices()
    assert (await office.token("sensor", secret)).status_code == 201
    assert is_error(await register(office, SENSOR), 401, "not_authorized_identity")


async def test_sepa_test_identity_gets_short_lived_tokens_without_the_admin_scope(offices):
    office = offices(test_identity=True, registration="closed")
    for _ in range(3):
        assert await office.register("SEPATest") == "SEPATest"
    response = await office.token("SEPATest", "SEPATest")
    assert response.json()["expires_in"] == 5
    claims = office.tokens.verify(response.json()["access_token"])
    assert Scope.ADMIN not in claims.scopes
    assert claims.expires_at - claims.issued_at == pytest.approx(5)
    assert is_error(await office.token("SEPATest", "sepatest"), 400, "unauthorized_client")
    assert office.clients.list_clients() == []


async def test_sepatest_client_id_is_treated_like_any_other_unless_test_identity_is_enabled(offices):
    await offices(test_identity=True).register("SEPATest")
    office = offices()
    assert is_error(await register(office, registration_of("SEPATest")), 401, "not_authorized_identity")
    assert is_error(await office.token("SEPATest", "SEPATest"), 400, "unauthorized_client")
    office = offices(registration="open")
    assert await office.register("SEPATest") != "SEPATest"
    assert is_error(await office.token("SEPATest", "SEPATest"), 400, "unauthorized_client")


# Tokens in SEPA's style


@pytest.mark.quick_cases(7)
@pytest.mark.parametrize("path", ["/oauth/token", "/secure/oauth/token", "/oauth/register"])
@pytest.mark.parametrize("body", ["", '""', "null", "{}", '{"grant_type": 1}', "[" * 10_000, "nonsense"])
async def test_json_token_request_with_valid_basic_credentials_gets_201_regardless_of_its_body(office, path, body):
    secret = await office.register("sensor")
    headers = JSON | {"Authorization": basic("sensor", secret)}
    response = await office.post(path, headers=headers, content=body)
    assert response.status_code == 201
    assert response.headers["cache-control"] == "no-store"
    document = response.json()
    wrapped = document.pop("token")
    assert wrapped == document
    assert set(document) == {"access_token", "token_type", "expires_in", "scope"}
    assert document["token_type"] == "bearer"
    assert document["expires_in"] == 3600
    assert document["scope"] == "query subscribe update"
    claims = office.tokens.verify(document["access_token"])
    assert (claims.client_id, claims.issuer) == ("sensor", ISSUER)
    assert claims.scopes == {Scope.QUERY, Scope.UPDATE, Scope.SUBSCRIBE}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("authorization", "status", "code"),
    [
        (None, 401, "unauthorized_client"),
        ("", 401, "unauthorized_client"),
        ("Bearer x", 401, "unauthorized_client"),
        ("Basic", 401, "invalid_client"),
        ("Basic ", 401, "invalid_client"),
        ("Basic !!!!", 401, "invalid_request"),
        ("Basic abc", 401, "invalid_request"),
        ("Basic /////w==", 401, "invalid_request"),
        ("Basic " + base64.b64encode(b"sensor").decode(), 401, "invalid_client"),
        (basic("nobody", "secret"), 400, "unauthorized_client"),
        (basic("sensor", "wrong"), 400, "unauthorized_client"),
        (basic("sensor", ""), 400, "unauthorized_client"),
        (basic("", ""), 400, "unauthorized_client"),
        (basic("sensor\0", "\0"), 400, "unauthorized_client"),
        (basic("' OR 1=1 --", "' OR 1=1 --"), 400, "unauthorized_client"),
        (basic("x" * 20_000, "y" * 20_000), 400, "unauthorized_client"),
    ],
)
async def test_json_token_request_with_bad_credentials_gets_400_or_401_with_an_oauth_error_code(
    office, authorization, status, code
):
    await office.register("sensor")
    headers = JSON | ({} if authorization is None else {"Authorization": authorization})
    assert is_error(await office.post("/oauth/token", headers=headers, content='""'), status, code)


@pytest.mark.parametrize("scheme", ["basic", "BASIC", "Basic  "])
async def test_basic_scheme_is_case_insensitive(office, scheme):
    secret = await office.register("sensor")
    credentials = base64.b64encode(f"sensor:{secret}".encode()).decode()
    headers = JSON | {"Authorization": f"{scheme} {credentials}"}
    assert (await office.post("/oauth/token", headers=headers)).status_code == 201


@pytest.mark.parametrize(
    "headers",
    [
        {"Content-Type": "application/json; charset=utf-8", "Accept": "application/json; charset=utf-8"},
        {"Content-Type": "Application/JSON", "Accept": "*/*"},
        {"Content-Type": "application/json", "Accept": "application/json, text/plain, */*"},
        {"Content-Type": "text/json", "Accept": "application/sparql-results+json"},
        {"Content-Type": "application/vnd.api+json", "Accept": "application/*;q=0.5"},
        {"Accept": ""},
        {},
    ],
)
async def test_token_request_may_use_any_json_media_type_wildcard_accept_or_neither_header(office, headers):
    secret = await office.register("sensor")
    headers |= {"Authorization": basic("sensor", secret)}
    assert (await office.post("/oauth/token", headers=headers)).status_code == 201


@pytest.mark.parametrize("path", ["/oauth/token", "/oauth/register"])
@pytest.mark.parametrize(
    ("headers", "code"),
    [
        ({"Content-Type": "text/plain"}, "content_type_error"),
        ({"Content-Type": "application/sparql-query"}, "content_type_error"),
        ({"Content-Type": "multipart/form-data; boundary=x"}, "content_type_error"),
        ({"Accept": "text/html"}, "accept_error"),
        ({"Accept": "application/xml, text/turtle;q=0.9"}, "accept_error"),
    ],
)
async def test_non_json_content_type_or_accept_gets_400(office, path, headers, code):
    assert is_error(await office.post(path, headers=JSON | headers, content=json.dumps(SENSOR)), 400, code)


# Tokens according to RFC 6749


async def test_form_token_request_gets_200_with_the_requested_and_permitted_scopes(office):
    secret = await office.register("sensor")
    response = await office.form_token("sensor", secret)
    assert response.status_code == 200
    assert response.headers["cache-control"] == "no-store"
    assert response.json()["scope"] == "query subscribe update"
    form = {"grant_type": "client_credentials", "client_id": "sensor", "client_secret": secret}
    response = await office.post("/oauth/token", data=form | {"scope": "query update"})
    assert response.status_code == 200
    assert response.json()["scope"] == response.json()["token"]["scope"] == "query update"
    assert office.tokens.verify(response.json()["access_token"]).scopes == {Scope.QUERY, Scope.UPDATE}
    response = await office.form_token("sensor", secret, client_id="sensor", scope="query admin")
    assert response.json()["scope"] == "query"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fields", "status", "code"),
    [
        ({}, 400, "invalid_request"),
        ({"grant_type": ""}, 400, "invalid_request"),
        ({"grant_type": "password"}, 400, "unsupported_grant_type"),
        ({"grant_type": ["client_credentials", "client_credentials"]}, 400, "invalid_request"),
        ({"grant_type": "client_credentials", "scope": "everything"}, 400, "invalid_scope"),
        ({"grant_type": "client_credentials", "scope": "query  update"}, 400, "invalid_scope"),
        ({"grant_type": "client_credentials", "scope": "QUERY"}, 400, "invalid_scope"),
        ({"grant_type": "client_credentials", "scope": "publish admin"}, 400, "invalid_scope"),
        ({"grant_type": "client_credentials", "scope": ["query", "update"]}, 400, "invalid_request"),
        ({"grant_type": "client_credentials", "client_secret": "also here"}, 400, "invalid_request"),
        ({"grant_type": "client_credentials", "client_id": "other"}, 400, "invalid_request"),
    ],
)
async def test_invalid_form_token_request_gets_the_error_codes_of_rfc_6749(office, fields, status, code):
    headers = {"Authorization": basic("sensor", await office.register("sensor"))}
    response = await office.post("/oauth/token", data=fields, headers=headers | {"Content-Type": FORM})
    assert is_error(response, status, code)


FORM = "application/x-www-form-urlencoded"


@pytest.mark.quick_cases(10)
@pytest.mark.parametrize(
    ("authorization", "fields"),
    [
        (None, {}),
        (None, {"client_id": "sensor"}),
        (None, {"client_id": "sensor", "client_secret": "wrong"}),
        (None, {"client_id": "sensor", "client_secret": ""}),
        (None, {"client_id": "nobody", "client_secret": "wrong"}),
        ("Bearer x", {}),
        ("Basic !!!", {}),
        ("Basic " + base64.b64encode(b"sensor").decode(), {}),
        (basic("sensor", "wrong"), {}),
        (basic("nobody", "wrong"), {}),
    ],
)
@pytest.mark.parametrize("path", ["/oauth/token", "/oauth/revoke"])
async def test_missing_or_wrong_credentials_get_401_with_a_basic_challenge(office, path, authorization, fields):
    await office.register("sensor")
    headers = {} if authorization is None or authorization.startswith("Bearer") else {"Authorization": authorization}
    form = {"grant_type": "client_credentials", "token": "x"} | fields
    response = await office.post(path, data=form, headers=headers)
    assert is_error(response, 401, "invalid_client")
    assert response.headers["www-authenticate"].startswith("Basic ")


async def test_credentials_are_tried_literally_before_percent_decoding(offices):
    """RFC 6749, 2.3.1 percent-encodes credentials, but SEPA's clients do not."""
    office = offices(registration="open")
    plain, encoded = await office.register("a b:c"), await office.register("d%20e")
    assert (await office.form_token("a+b%3Ac", plain)).status_code == 200
    assert (await office.form_token("a%20b%3Ac", plain)).status_code == 200
    assert (await office.form_token("d%20e", encoded)).status_code == 200
    assert (await office.form_token("d%2520e", encoded)).status_code == 200
    assert is_error(await office.form_token("d+e", encoded), 401, "invalid_client")


@pytest.mark.parametrize("content", [b"grant_type=%ff", b"\xff", b"&".join([b"a=b"] * 2000)])
async def test_malformed_form_gets_invalid_request(office, content):
    response = await office.post("/oauth/token", content=content, headers={"Content-Type": FORM})
    assert is_error(response, 400, "invalid_request")


async def test_registration_as_a_form_is_rejected(office):
    response = await office.post("/oauth/register", data={"client_identity": "sensor"})
    assert is_error(response, 400, "content_type_error")


async def test_client_without_scopes_gets_no_token(office):
    secret = await office.register("idle")
    assert is_error(await office.token("idle", secret), 400, "invalid_scope")
    assert is_error(await office.form_token("idle", secret), 400, "invalid_scope")


async def test_only_the_holder_of_the_secret_learns_which_section_the_permissions_lack(office):
    secret = await office.register("idle")
    refusal = (await office.token("idle", secret)).text
    assert "idle" in refusal
    assert "[clients." in refusal
    assert "[clients." not in (await office.token("idle", "wrong")).text


# Token requests while the previous token is still valid


async def test_each_token_request_gets_a_new_token_by_default(office):
    secret = await office.register("sensor")
    tokens = {(await office.token("sensor", secret)).json()["access_token"] for _ in range(2)}
    assert len(tokens) == 2
    assert len({office.tokens.verify(token).jti for token in tokens}) == 2


async def test_token_reuse_policy_returns_the_same_token_until_scopes_change_or_it_is_revoked(offices):
    office = offices(token_while_valid="same")
    secret = await office.register("sensor")
    first = (await office.token("sensor", secret)).json()
    second = (await office.form_token("sensor", secret)).json()
    assert second["access_token"] == first["access_token"]
    assert first["expires_in"] - 5 < second["expires_in"] <= first["expires_in"]
    other = (await office.form_token("sensor", secret, scope="query")).json()
    assert other["access_token"] != first["access_token"]
    headers = {"Authorization": basic("sensor", secret)}
    form = {"token": other["access_token"]}
    assert (await office.post("/oauth/revoke", data=form, headers=headers)).status_code == 200
    third = (await office.form_token("sensor", secret, scope="query")).json()
    assert third["access_token"] != other["access_token"]


async def test_client_with_a_valid_token_is_denied_a_second_one_under_the_refuse_policy(offices):
    """SEPA's paper specifies this behavior."""
    office = offices(token_while_valid="refuse")
    sensor, reader = await office.register("sensor"), await office.register("reader")
    assert (await office.token("sensor", sensor)).status_code == 201
    assert is_error(await office.token("sensor", sensor), 400, "invalid_grant")
    assert is_error(await office.form_token("sensor", sensor), 400, "invalid_grant")
    assert (await office.token("reader", reader)).status_code == 201


# Revocation


async def revoke(office, client_id, secret, **fields):
    headers = {"Authorization": basic(client_id, secret)}
    return await office.post("/oauth/revoke", data=fields, headers=headers)


async def test_client_revokes_one_token_and_listeners_are_notified(office):
    secret = await office.register("sensor")
    revoked, other = [(await office.token("sensor", secret)).json()["access_token"] for _ in range(2)]
    listener_calls = []
    office.guarded.add_permission_change_listener(lambda: listener_calls.append(1))
    assert (await office.guarded.verify_token(revoked)).client_id == "sensor"
    response = await revoke(office, "sensor", secret, token=revoked, token_type_hint="access_token")
    assert response.status_code == 200
    assert listener_calls == [1]
    assert office.guarded.get_cached_token_access(revoked) is None
    with pytest.raises(Unauthorized, match="revoked"):
        await office.guarded.verify_token(revoked)
    assert (await office.guarded.verify_token(other)).client_id == "sensor"
    assert (await revoke(office, "sensor", secret, token=revoked)).status_code == 200


@pytest.mark.parametrize("token", ["x", "a.b.c", "\0", "x" * 50_000, "ü"])
async def test_revoking_an_unknown_token_succeeds(office, token):
    """RFC 7009, 2.2."""
    assert (await revoke(office, "sensor", await office.register("sensor"), token=token)).status_code == 200


async def test_client_cannot_revoke_the_token_of_another_client(office):
    sensor, reader = await office.register("sensor"), await office.register("reader")
    token = (await office.token("sensor", sensor)).json()["access_token"]
    assert is_error(await revoke(office, "reader", reader, token=token), 400, "invalid_grant")
    assert (await office.guarded.verify_token(token)).client_id == "sensor"


async def test_revocation_without_a_token_field_gets_invalid_request(office):
    secret = await office.register("sensor")
    assert is_error(await revoke(office, "sensor", secret), 400, "invalid_request")
    response = await office.post("/oauth/revoke", json={"token": "x"})
    assert is_error(response, 400, "invalid_request")


async def test_revocation_survives_a_restart(offices):
    office = offices()
    secret = await office.register("sensor")
    token = (await office.token("sensor", secret)).json()["access_token"]
    await revoke(office, "sensor", secret, token=token)
    with pytest.raises(Unauthorized, match="revoked"):
        await offices().guarded.verify_token(token)


@pytest.mark.parametrize(
    ("address", "headers", "status"),
    [
        ("127.0.0.1", {}, 201),
        ("::1", {}, 201),
        ("192.0.2.1", {}, 401),
        ("not an address", {}, 401),
        ("127.0.0.1", {"X-Forwarded-For": "127.0.0.1"}, 401),
        ("127.0.0.1", {"Forwarded": "for=192.0.2.1"}, 401),
        ("127.0.0.1", {"Via": "1.1 proxy"}, 401),
    ],
)
async def test_administrator_can_register_only_directly_from_this_machine(office, address, headers, status):
    registration = registration_of("boss")
    response = await office.post("/oauth/register", json=registration, headers=JSON | headers, address=address)
    assert response.status_code == status
