"""Tests of one login at several addresses, and of the addresses that must not get it.

A real broker has a follower. An HTTP relay to that broker stands for a second broker of its cluster, which can be taken
down, or else for an impostor, which repeats all that the broker says about itself.
"""

import json
import threading
from http.server import BaseHTTPRequestHandler
from urllib.parse import quote

import httpx
import pytest
from support.quiet_server import QuietServer
from support.running import RunningBroker, free_port
from support.secured import PERMISSIONS, SecuredBroker

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.clients import ClientCredentials, ClientSettings, SparqlClient
from triplewire.clients.auth.credentials import CredentialsFile, default_credentials_path
from triplewire.clients.cli import EXIT_USAGE, run
from triplewire.clients.client_credentials import create_broker_credentials

SETTINGS = ClientSettings(retries=0)
PUBLIC_URL = "https://brokers.example/rdf"
FOLLOWER_PERMISSIONS = '[clients.follower]\nscopes = ["update", "admin"]\nread = ["*"]\nwrite = ["*"]\n'


class Relay:
    """A server that passes requests on to a broker, and records their Authorization headers."""

    def __init__(self, broker_url):
        self.authorizations = []
        self.rewrite_path = lambda path: path
        self.refuses_registration = False
        relay = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                relay.authorizations += self.headers.get_all("authorization", [])
                body = self.rfile.read(int(self.headers.get("content-length", 0)))
                headers = {name: value for name, value in self.headers.items() if name.lower() != "host"}
                if relay.refuses_registration and self.path.endswith("/register"):
                    response = httpx.Response(401, json={"error": "not_authorized_identity"})
                else:
                    url = broker_url + relay.rewrite_path(self.path)
                    response = client.request(self.command, url, content=body, headers=headers)
                self.send_response(response.status_code)
                for name, value in response.headers.items():
                    if name.startswith(("triplewire", "content-type")):
                        self.send_header(name, value)
                self.end_headers()
                self.wfile.write(response.content)

            do_POST = do_GET  # noqa: N815 - the name that http.server calls

            def log_message(self, *_):
                pass

        client = self._client = httpx.Client(verify=False)
        self._server = QuietServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, args=(0.01,), daemon=True).start()

    def stop(self):
        self._server.shutdown()
        self._server.server_close()
        self._client.close()


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    folder = tmp_path_factory.mktemp("leader")
    url = f"http://127.0.0.1:{free_port()}"
    settings = [
        f"http.port={url.rpartition(':')[2]}",
        f"security.issuer={url}",
        f"journal.url={PUBLIC_URL}",
        f"store.data={folder}/data",
        "security.reregistration=true",
        "security.attempts_per_minute=1000",
    ]
    with SecuredBroker(folder, *settings, permissions=PERMISSIONS + FOLLOWER_PERMISSIONS) as broker:
        yield broker


@pytest.fixture(scope="module")
def broker(secured):
    return secured.running.http


@pytest.fixture(scope="module")
def follower(secured, broker, tmp_path_factory):
    settings = [
        "follow.identity=follower",
        f"follow.credentials={tmp_path_factory.mktemp('follower')}/credentials.json",
        "security.enabled=true",
        f"security.provider={broker}",
        f"security.permissions={secured.permissions}",
    ]
    running = RunningBroker.start("--follow", broker, *(f"--set={setting}" for setting in settings), memory=False)
    yield running.http
    assert running.stop() == 0


@pytest.fixture
def relay(broker):
    server = Relay(broker)
    yield server
    server.stop()


def log_in(url, identity="admin"):
    """Return credentials as a new process has them."""
    return create_broker_credentials(identity, url, SETTINGS)


def fetch_new_token(credentials):
    return credentials.token(refused=credentials.token().text).text


def ask(url, token):
    with SparqlClient(url, authorization=lambda: token) as client:
        return client.ask("ASK {}")


def list_homes(identity="admin"):
    return list(CredentialsFile().read_all(identity))


def remove_address_key():
    """Leave the credentials file as the versions up to 0.5.0 write it."""
    document = json.loads(default_credentials_path().read_text())
    for entries in document.values():
        del entries["admin"]["address_key"]
    default_credentials_path().write_text(json.dumps(document))


@pytest.mark.slow
def test_other_broker_issues_tokens_while_the_first_is_down(broker, relay):
    log_in(relay.url).register()
    relay.stop()

    assert ask(broker, fetch_new_token(log_in(broker)))
    assert list_homes() == [f"{relay.url}/oauth/token"]
    assert CredentialsFile().identities(f"{broker}/oauth/token") == ["admin"]


def test_running_client_renews_its_token_at_the_next_listed_broker(broker, relay):
    credentials = log_in(f"{relay.url},{broker}")
    first = credentials.token().text
    relay.stop()

    assert ask(broker, credentials.token(refused=first).text)
    assert credentials.token().text != first
    assert list_homes() == [f"{relay.url}/oauth/token"]


def test_client_registers_at_the_first_broker_that_is_up(broker, relay):
    relay.stop()

    assert ask(broker, log_in(f"{relay.url},{broker}").token().text)
    assert list_homes() == [f"{broker}/oauth/token"]


def test_all_brokers_down_is_a_lost_connection(relay):
    log_in(relay.url).register()
    relay.stop()

    for url in f"{relay.url},http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}":
        with pytest.raises(ConnectionLost):
            log_in(url).token()


def test_revocation_is_reported_although_another_broker_is_down(secured, broker, relay):
    log_in(relay.url, "nobody").register()
    relay.stop()
    secured.http.delete("/oauth/clients/nobody", headers=secured.owner_headers()).raise_for_status()

    with pytest.raises(BrokerRefused) as refusal:
        log_in(f"{relay.url},{broker}", "nobody").token()
    assert refusal.value.code == "unauthorized_client"


def test_secret_that_was_replaced_at_another_broker_gives_way_to_the_new_one(broker, relay):
    log_in(broker).register()
    log_in(relay.url).register()

    assert ask(broker, log_in(broker).token().text)
    assert list_homes() == [f"{relay.url}/oauth/token"]


def test_login_of_an_earlier_version_gets_the_key_from_its_broker(broker, relay):
    log_in(relay.url).register()
    remove_address_key()

    assert ask(broker, log_in(broker).token().text)
    assert list_homes() == [f"{relay.url}/oauth/token"]


def test_login_of_an_earlier_version_gets_the_key_with_its_next_token(broker, relay):
    log_in(relay.url).register()
    remove_address_key()
    log_in(relay.url).token()
    relay.stop()

    assert log_in(broker).is_registered()


def test_user_can_vouch_for_a_broker_once(broker, relay):
    log_in(relay.url).register()
    remove_address_key()
    relay.stop()
    assert not log_in(broker).is_registered()

    assert run(["login", "--url", f"{relay.url},{broker}", "--identity", "admin"]) == 0

    assert ask(broker, fetch_new_token(log_in(broker)))
    assert list_homes() == [f"{relay.url}/oauth/token"]


@pytest.mark.slow
@pytest.mark.parametrize("has_key", [True, False])
@pytest.mark.parametrize("asks_for_address_of_broker", [True, False])
def test_impostor_that_claims_the_issuer_gets_neither_secret_nor_token(
    broker, relay, has_key, asks_for_address_of_broker
):
    log_in(broker).token()
    if not has_key:
        remove_address_key()
    relay.refuses_registration = True
    if asks_for_address_of_broker:
        relay.rewrite_path = lambda path: path.replace(quote(relay.url, safe=""), quote(broker, safe=""))
    assert httpx.get(f"{relay.url}/.well-known/oauth-authorization-server").json()["issuer"] == broker

    with pytest.raises(BrokerRefused, match=f"login --url {broker},{relay.url} "):
        log_in(relay.url).token()
    for command in ["reload"], ["status"], ["query", "ASK {}"], ["subscribe", "ASK {}"], ["logout"]:
        run([*command, "--url", relay.url, "--identity", "admin"])

    assert relay.authorizations == []
    assert fetch_new_token(log_in(broker))


def test_broker_signs_only_its_own_addresses(secured, broker):
    def is_signed(url, via=broker, **headers):
        response = secured.http.get(f"{via}/oauth/address", params={"url": url, "nonce": "1"}, headers=headers)
        return bool(response.raise_for_status().json())

    https = secured.running.https
    assert all(map(is_signed, [broker, broker.replace("127.0.0.1", "localhost"), f"{PUBLIC_URL}/"]))
    assert is_signed(https, via=https)
    assert is_signed("https://BROKERS.example:443/rdf", forwarded="for=192.0.2.1")
    assert not is_signed(broker, forwarded="for=192.0.2.1")  # that client has a loopback interface of its own
    others = ["", "http://[", "http://127.0.0.1:1", f"{broker}/other", "https://brokers.example", https]
    assert not any(
        map(is_signed, [*others, broker.replace("//", "//other@"), broker.replace("127.0.0.1", "127.0.0.2")])
    )
    other = broker.replace("127.0.0.1", "other.example")
    assert not is_signed(other, host=other.removeprefix("http://"))


def test_only_an_administrator_gets_a_signature_for_a_follower(secured):
    headers = [{}, secured.headers("reader"), secured.owner_headers()]
    form = {"url": "https://follower.example", "nonce": "1"}
    assert [secured.http.post("/oauth/address", data=form, headers=h).status_code for h in headers] == [401, 403, 200]


@pytest.mark.slow
def test_identity_works_at_a_follower_which_never_gets_the_secret(broker, follower):
    log_in(broker).register()
    urls = []

    class RecordingTransport(httpx.HTTPTransport):
        def handle_request(self, request):
            if request.headers.get("authorization", "").startswith("Basic"):
                urls.append(str(request.url))
            return super().handle_request(request)

    credentials = ClientCredentials("admin", token_url=f"{follower}/oauth/token", transport=RecordingTransport())
    assert ask(follower, credentials.token().text)
    assert urls == [f"{broker}/oauth/token"]
    for command in ["reload"], ["status"], ["update", "INSERT DATA { <urn:s> <urn:p> 1 }"], ["logout"], ["login"]:
        assert run([*command, "--url", follower, "--identity", "admin"]) == 0


def test_follower_refers_a_new_client_to_its_leader(broker, follower):
    with pytest.raises(BrokerRefused, match="leader"):
        log_in(follower).token()

    assert ask(follower, log_in(f"{follower},{broker}").token().text)


def test_follower_cannot_end_a_login_while_its_leader_is_down(follower, relay):
    log_in(relay.url).register()
    relay.stop()

    with pytest.raises(ConnectionLost):
        log_in(f"{relay.url},{follower}").token()


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        ["query", "ASK {}"],
        ["update", "INSERT DATA { <urn:s> <urn:p> 1 }"],
        ["subscribe", "--count", "0", "ASK {}"],
        ["load", "one.nt"],
        ["invitations"],
        ["dashboards", "list"],
        ["register"],
        ["login"],
        ["logout"],
    ],
    ids=lambda command: command[0],
)
def test_command_uses_a_listed_broker_that_is_up(broker, relay, command, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "one.nt").write_text("<urn:s> <urn:p> <urn:o> .")
    log_in(relay.url).token()
    remove_address_key()
    relay.stop()

    assert run([*command, "--url", f"{relay.url},{broker}", "--identity", "admin"]) == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    ["reload", "status", "top", "connectors list readings", "journal republish", "archive write --out archive"],
)
def test_command_for_one_broker_refuses_several_in_one_line(broker, relay, command, capsys):
    assert run([*command.split(), "--url", f"{relay.url},{broker}"]) == EXIT_USAGE
    assert len(capsys.readouterr().err.splitlines()) == 1
