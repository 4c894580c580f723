"""The authorization server of a real broker over TLS, used by a standard OAuth client library."""

from __future__ import annotations

import json
import ssl
import warnings
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from support.running import RunningBroker

from triplewire.clients import cli

from .office import JSON, basic, is_error, registration_of

with warnings.catch_warnings(record=True):  # Authlib warns that it will require another httpx
    from authlib.integrations.httpx_client import OAuth2Client

PERMISSIONS = """
[clients.sensor]
scopes = ["query", "update"]
read = ["*"]
write = ["*"]

[clients.boss]
scopes = ["admin", "query", "update"]
read = ["*"]
write = ["*"]
"""


class RestartableBroker:
    """A broker with security enabled that can be restarted, with methods to create its clients."""

    def __init__(self, folder):
        self.folder = folder
        assert cli.run(["keys", "init", str(folder / "tls")]) == 0
        (folder / "permissions.toml").write_text(PERMISSIONS)
        self.trust = ssl.create_default_context(cafile=folder / "tls" / "ca.pem")
        self.logs = ""
        self.start()

    def start(self):
        settings = {
            "security.enabled": "true",
            "security.directory": self.folder / "security",
            "security.permissions": self.folder / "permissions.toml",
            "security.issuer": "https://localhost:8443",
            "security.attempts_per_minute": 20,
            "tls.certificate": self.folder / "tls" / "server.pem",
            "tls.key": self.folder / "tls" / "server.key",
            "tls.https_port": 0,
            "tls.wss_port": 0,
            "log.level": "DEBUG",
        }
        arguments = [part for name, value in settings.items() for part in ("--set", f"{name}={value}")]
        self.broker = RunningBroker.start(*arguments)
        self.base = self.broker.https.replace("127.0.0.1", "localhost")

    def restart(self):
        self.logs += self.broker.log
        self.broker.kill()
        self.start()

    def http(self, **options):
        return httpx.Client(verify=self.trust, base_url=self.base, **options)

    def register(self, identity):
        with self.http() as http:
            response = http.post("/oauth/register", json=registration_of(identity), headers=JSON)
        assert response.status_code == 201, response.text
        return response.json()["credentials"]["client_secret"]

    def session(self, identity, secret, method="client_secret_basic"):
        return OAuth2Client(
            identity,
            secret,
            token_endpoint_auth_method=method,
            token_endpoint=f"{self.base}/oauth/token",
            revocation_endpoint_auth_method=method,
            grant_type="client_credentials",
            verify=self.trust,
            base_url=self.base,
            timeout=30,
        )


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    secured_broker = RestartableBroker(tmp_path_factory.mktemp("closed"))
    yield secured_broker
    assert secured_broker.broker.stop() == 0


@pytest.fixture(scope="module")
def secrets(secured):
    return {identity: secured.register(identity) for identity in ("sensor", "boss")}


@pytest.mark.slow
@pytest.mark.parametrize("method", ["client_secret_basic", "client_secret_post"])
def test_authlib_can_discover_fetch_use_and_revoke_a_token(secured, secrets, method):
    with secured.session("sensor", secrets["sensor"], method) as session:
        metadata = httpx.get(f"{secured.base}/.well-known/oauth-authorization-server", verify=secured.trust).json()
        assert method in metadata["token_endpoint_auth_methods_supported"]
        token = session.fetch_token(f"{secured.base}/oauth/token", scope="query")
        assert (token["token_type"], token["scope"], token["expires_in"]) == ("bearer", "query", 3600)
        query_response = session.get("/query", params={"query": "ASK {}"})
        assert (query_response.status_code, query_response.json()["boolean"]) == (200, True)
        refused = session.post("/update", data={"update": "INSERT DATA { <a:a> <a:a> 1 }"})
        assert refused.status_code == 403
        response = session.revoke_token(f"{secured.base}/oauth/revoke", token["access_token"])
        assert response.status_code == 200
        assert session.get("/query", params={"query": "ASK {}"}).status_code == 401


@pytest.mark.slow
def test_flood_of_wrong_secrets_is_throttled_while_other_clients_are_served(secured, secrets):
    guesser_transport = httpx.HTTPTransport(verify=secured.trust, local_address="127.0.0.2")
    with (
        secured.http(transport=guesser_transport) as http,
        secured.session("sensor", secrets["sensor"]) as session,
    ):
        session.fetch_token(f"{secured.base}/oauth/token")

        def guess(number):
            headers = JSON | {"Authorization": basic("sensor", f"guess {number}")}
            return http.post("/oauth/token", headers=headers)

        with ThreadPoolExecutor(20) as pool:
            guesses = pool.map(guess, range(200))
            for _ in range(20):
                assert session.get("/query", params={"query": "ASK {}"}).status_code == 200
            responses = list(guesses)
        assert {response.status_code for response in responses} == {400, 429}
        assert sum(response.status_code == 400 for response in responses) <= 22
        assert all("retry-after" in response.headers for response in responses if response.status_code == 429)
        assert session.fetch_token(f"{secured.base}/oauth/token")["expires_in"] == 3600


def test_openapi_document_lists_the_oauth_paths(secured, secrets):
    with secured.session("boss", secrets["boss"]) as session:
        session.fetch_token(f"{secured.base}/oauth/token")
        response = session.get("/openapi.json")
    assert response.status_code == 200
    assert {"/oauth/token", "/oauth/register", "/oauth/revoke"} <= json.loads(response.content)["paths"].keys()


@pytest.mark.slow
def test_revoked_tokens_stay_revoked_and_others_stay_valid_after_the_broker_is_killed(secured, secrets):
    boss, sensor = secrets["boss"], secrets["sensor"]
    headers = {}
    with secured.http() as http:
        for name, secret in (("boss", boss), ("sensor", sensor)):
            response = http.post("/oauth/token", headers=JSON | {"Authorization": basic(name, secret)})
            headers[name] = {"Authorization": f"Bearer {response.json()['token']['access_token']}"}
        assert http.get("/query", params={"query": "ASK {}"}, headers=headers["sensor"]).status_code == 200
        assert http.delete("/oauth/clients/sensor", headers=headers["boss"]).status_code == 204
        assert http.get("/query", params={"query": "ASK {}"}, headers=headers["sensor"]).status_code == 401
    secured.restart()
    with secured.http() as http:
        assert http.get("/query", params={"query": "ASK {}"}, headers=headers["sensor"]).status_code == 401
        response = http.post("/oauth/token", headers=JSON | {"Authorization": basic("sensor", sensor)})
        assert is_error(response, 400, "unauthorized_client")
        response = http.get("/oauth/clients", headers=headers["boss"])
        assert response.status_code == 200
        assert [client["client_id"] for client in response.json()["clients"]] == ["boss", "sensor"]
        assert http.get("/oauth/clients").status_code == 401
        response = http.post("/oauth/token", headers=JSON | {"Authorization": basic("boss", boss)})
        assert response.status_code == 201
    assert_secrets_are_hidden(secured, boss, sensor, *(header["Authorization"][7:] for header in headers.values()))


def assert_secrets_are_hidden(secured, *secrets):
    """Assert that neither the debug log nor the client database contains any of the secrets."""
    log = secured.logs + secured.broker.log
    assert "client 'sensor' registered" in log
    stored = b"".join(path.read_bytes() for path in (secured.folder / "security").glob("clients.db*"))
    assert b"$argon2id$v=19$m=19456,t=2,p=1$" in stored
    for secret in secrets:
        assert secret not in log
        assert secret.rpartition(".")[2] not in log
        assert secret.encode() not in stored


@pytest.mark.parametrize("origins", ["auto", "*"])
def test_only_programs_and_own_or_listed_pages_can_register(tmp_path, origins):
    (tmp_path / "permissions.toml").write_text("".join(f'[clients.c{n}]\nscopes = ["admin"]\n' for n in range(3)))
    settings = [
        f"--set=security.permissions={tmp_path / 'permissions.toml'}",
        "--secure",
        f"--data={tmp_path / 'data'}",
    ]
    target = RunningBroker.start(
        *settings, f"--allow-origin={origins}", "--allow-origin=https://a.example", memory=False
    )
    rebound_host = target.http.replace("http://127.0.0.1", "rebound.example")
    foreign_pages = [
        {"Origin": "https://elsewhere.example", "Sec-Fetch-Site": "cross-site"},
        {"Origin": "null"},
        {"Origin": "http://localhost:5173"},
        {"Origin": f"http://{rebound_host}", "Host": rebound_host},
        {"Origin": f"http://{rebound_host}", "Host": rebound_host, "Sec-Fetch-Site": "same-origin"},
    ]

    def register(name, headers, path="register"):
        document = {"register": {"client_identity": name, "grant_types": ["client_credentials"]}}
        return httpx.post(f"{target.http}/oauth/{path}", json=document, headers=headers)

    try:
        for headers in foreign_pages:
            for path in ("register", "token"):
                response = register("c0", headers, path)
                assert (response.status_code, response.json()["error"]) == (403, "origin_not_allowed")
        for number, headers in enumerate([{}, {"Origin": "https://a.example"}, {"Origin": target.http}]):
            assert register(f"c{number}", headers).status_code == 201
    finally:
        target.stop()
