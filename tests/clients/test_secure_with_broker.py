"""Tests of the clients against a real broker with authentication and TLS."""

import json
import re
import threading
import time
from urllib.parse import urlsplit

import pytest
from support.following import following
from support.identity_provider import CLIENT, OPEN_PERMISSIONS, SECRET, RunningProvider
from support.running import RunningBroker
from support.waiting import until, wait_until

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.broker.server.commands.keys import keys
from triplewire.clients import (
    AsyncConsumer,
    AsyncProducer,
    ClientCredentials,
    ClientSettings,
    Consumer,
    Producer,
    SparqlClient,
    Subscriber,
    cli,
)
from triplewire.clients.protocol.addresses import EndpointUrls

PERMISSIONS = """
[clients.SEPATest]
scopes = ["query", "update", "subscribe"]
read = ["*"]
write = ["*"]

[clients.Ann]
scopes = ["query", "update", "subscribe"]
read = ["*"]
write = ["*"]

[clients.Reader]
scopes = ["query"]
read = ["*"]

[clients.follower]
scopes = ["query", "update", "admin"]
read = ["*"]
write = ["*"]
"""
TEST_IDENTITY = "SEPATest"


@pytest.fixture(scope="module")
def tls(tmp_path_factory):
    """Provide a folder with a local certificate authority and a server certificate."""
    folder = tmp_path_factory.mktemp("tls")
    keys.main(["init", str(folder / "keys")], standalone_mode=False)
    return folder / "keys"


@pytest.fixture(scope="module")
def start(tls, tmp_path_factory):
    """Provide a function that starts secure brokers, which are stopped afterwards."""
    brokers = []

    def start(*arguments, **options):
        folder = tmp_path_factory.mktemp("broker")
        (folder / "permissions.toml").write_text(PERMISSIONS)
        settings = {
            "security.enabled": "true",
            "security.test_identity": "true",
            "security.reregistration": "true",
            "security.directory": folder / "security",
            "security.permissions": folder / "permissions.toml",
            "tls.certificate": tls / "server.pem",
            "tls.key": tls / "server.key",
            "tls.https_port": 0,
            "tls.wss_port": 0,
            "log.level": "DEBUG",
        }
        overrides = [f"--set={name}={value}" for name, value in settings.items()]
        brokers.append(RunningBroker.start(*overrides, *arguments, **options))
        return brokers[-1]

    yield start
    for broker in brokers:
        if broker.alive:
            broker.stop()


@pytest.fixture(scope="module")
def broker(start):
    return start()


@pytest.fixture
def settings(tls):
    return ClientSettings(ca_file=str(tls / "ca.pem"), retries=1, backoff_first_s=0.01, backoff_longest_s=0.2)


@pytest.fixture
def credentials(broker, settings):
    """Provide a factory of credentials. Each test has its own credentials file."""

    def make(identity=TEST_IDENTITY):
        addresses = EndpointUrls.from_url(broker.https)
        return ClientCredentials(identity, addresses.oauth_register, addresses.oauth_token, settings=settings)

    return make


@pytest.fixture
def profile(broker, tmp_path):
    """Provide a profile with OAuth enabled."""
    https, wss = urlsplit(broker.https), urlsplit(broker.wss)
    document = {
        "host": https.hostname,
        "oauth": {
            "enable": True,
            "register": f"{broker.https}/oauth/register",
            "tokenRequest": f"{broker.https}/oauth/token",
        },
        "sparql11protocol": {
            "protocol": "https",
            "port": https.port,
            "query": {"path": "/secure/query", "method": "POST"},
            "update": {"path": "/secure/update", "method": "POST"},
        },
        "sparql11seprotocol": {
            "protocol": "wss",
            "availableProtocols": {"wss": {"port": wss.port, "path": "/secure/subscribe"}},
        },
        "namespaces": {"ex": "http://example.org/"},
        "updates": {
            "SET": {
                "sparql": "DELETE { ?s ex:v ?o } INSERT { ?s ex:v ?n } WHERE { OPTIONAL { ?s ex:v ?o } }",
                "forcedBindings": {
                    "s": {"type": "uri"},
                    "n": {"type": "literal", "datatype": "xsd:integer"},
                },
            }
        },
        "queries": {"GET": {"sparql": "SELECT ?v { ?s ex:v ?v }", "forcedBindings": {"s": {"type": "uri"}}}},
    }
    path = tmp_path / "secure.jsap"
    path.write_text(json.dumps(document))
    return path


def numbers(rows):
    return [int(row["v"].value) for row in rows]


@pytest.mark.slow
def test_token_renewal_during_updates_loses_and_repeats_no_notification(broker, profile, settings):
    """The test identity's tokens last five seconds."""
    added, removed, first, errors = [], [], [], []
    with (
        Producer(profile, "SET", settings=settings, identity=TEST_IDENTITY) as producer,
        Consumer(
            profile,
            "GET",
            settings=settings,
            identity=TEST_IDENTITY,
            on_first_results=lambda rows: first.append(numbers(rows)),
            on_added=lambda rows: added.extend(numbers(rows)),
            on_removed=lambda rows: removed.extend(numbers(rows)),
            on_error=errors.append,
        ) as consumer,
    ):
        producer.update(s="ex:slow", n=0)
        live = consumer.subscribe(s="ex:slow")
        spuid, count, end = live.spuid, 0, time.monotonic() + 6
        is_last = False
        while not is_last:
            is_last = time.monotonic() > end
            count += 1
            producer.update(s="ex:slow", n=count)
            # One change at a time: if a stalled machine lets the token lapse, pending changes are merged.
            wait_until(lambda count=count: count in added)

    assert (first, errors) == ([[0]], [])
    assert added == list(range(1, count + 1))
    assert removed == list(range(count))
    assert live.spuid == spuid
    assert broker.log.count("< ") and "renew" in broker.log


@pytest.mark.slow
async def test_async_clients_keep_updating_and_receiving_changes_beyond_the_token_lifetime(profile, settings):
    added = []
    async with (
        AsyncProducer(profile, "SET", settings=settings, identity=TEST_IDENTITY) as producer,
        AsyncConsumer(
            profile,
            "GET",
            settings=settings,
            identity=TEST_IDENTITY,
            on_added=lambda rows: added.extend(numbers(rows)),
        ) as consumer,
    ):
        await producer.update(s="ex:tasks", n=0)
        await consumer.subscribe(s="ex:tasks")
        count, end = 0, time.monotonic() + 6
        while time.monotonic() < end:
            count += 1
            await producer.update(s="ex:tasks", n=count)
            await until(lambda count=count: count in added)
        await producer.update(s="ex:tasks", n=-1)
        await until(lambda: -1 in added)

    assert added == [*range(1, count + 1), -1]


@pytest.mark.slow
def test_changes_missed_while_token_was_expired_arrive_merged_after_its_renewal(credentials, settings, broker):
    updater_credentials, subscriber_credentials = credentials("Ann"), credentials()
    server_is_down = threading.Event()
    fetch_token = subscriber_credentials._fetch_token

    def fetch_unless_down(refused):
        if server_is_down.is_set():
            raise ConnectionLost("the token server is away")
        return (yield from fetch_token(refused))

    subscriber_credentials._fetch_token = fetch_unless_down
    recorded = []
    with (
        SparqlClient(broker.https, settings=settings, authorization=updater_credentials) as client,
        Subscriber(broker.wss, settings=settings, authorization=subscriber_credentials) as subscriber,
    ):
        live = subscriber.subscribe(
            "SELECT ?v { <a:missed> <a:v> ?v }",
            on_first_results=lambda rows: recorded.append(("first", numbers(rows))),
            on_added=lambda rows: recorded.append(("added", numbers(rows))),
            on_removed=lambda rows: recorded.append(("removed", numbers(rows))),
            on_error=lambda error: recorded.append(("error", error)),
        )
        spuid = live.spuid
        client.update("INSERT DATA { <a:missed> <a:v> 1 }")
        server_is_down.set()
        time.sleep(6)
        client.update("INSERT DATA { <a:missed> <a:v> 2, 3 }")
        client.update("DELETE DATA { <a:missed> <a:v> 1, 3 }")
        assert recorded == [("first", []), ("added", [1])]
        server_is_down.clear()
        wait_until(lambda: len(recorded) == 4)

    assert recorded[2:] == [("removed", [1]), ("added", [2])]
    assert live.spuid == spuid


@pytest.mark.slow
def test_untrusted_certificate_is_rejected_unless_verification_is_off(broker, tls):
    with (
        SparqlClient(broker.https, authorization=lambda: "token") as client,
        pytest.raises(ConnectionLost, match="CERT"),
    ):
        client.query("ASK {}")
    with pytest.raises(ConnectionLost, match="CERT"):
        Subscriber(broker.wss).open()
    with (
        SparqlClient(broker.https, settings=ClientSettings(verify=False)) as client,
        pytest.raises(BrokerRefused) as raised,
    ):
        client.query("ASK {}")
    assert raised.value.status == 401


def test_forbidden_operation_raises_403_without_fetching_new_token(credentials, settings, broker):
    reader = credentials("Reader")
    with SparqlClient(broker.https, settings=settings, authorization=reader) as client:
        assert client.ask("ASK {}")
        token = reader.known().text
        with pytest.raises(BrokerRefused) as raised:
            client.update("INSERT DATA { <a:a> <a:b> 1 }")
        assert raised.value.status == 403
        with Subscriber(broker.wss, settings=settings, authorization=reader) as subscriber:
            with pytest.raises(BrokerRefused) as raised:
                subscriber.subscribe("SELECT * { ?s ?p ?o }")
            assert raised.value.status == 403
    assert reader.known().text == token


def test_subscribe_raises_if_identity_may_not_register(credentials, settings, broker):
    stranger = credentials("Stranger")
    with (
        Subscriber(broker.wss, settings=settings, authorization=stranger) as subscriber,
        pytest.raises(BrokerRefused, match="'Stranger' can't register"),
    ):
        subscriber.subscribe("SELECT * { ?s ?p ?o }")


@pytest.mark.slow
def test_register_login_and_logout_commands_grant_and_revoke_access_without_leaking_token(
    broker, tls, capsys, configuration
):
    common = ["--url", broker.https, "--ca", str(tls / "ca.pem"), "--identity", "Ann"]

    assert cli.run(["register", *common]) == 0
    assert cli.run(["login", *common]) == 0
    output = capsys.readouterr()
    assert (output.out, "as client Ann" in output.err) == ("", True)
    assert re.search(r"\(\d+ s\)", output.err)
    assert cli.run(["login", *common, "--show"]) == 0
    token = capsys.readouterr().out.strip()
    assert token.count(".") == 2
    assert cli.run(["update", *common, "INSERT DATA { <a:cli> <a:v> 1 }"]) == 0
    assert cli.run(["query", *common, "SELECT ?v { <a:cli> <a:v> ?v }"]) == 0
    assert "1" in capsys.readouterr().out
    anonymous = common[:4]
    assert cli.run(["query", *anonymous, "--token", token, "ASK {}"]) == 0
    assert cli.run(["query", *anonymous, "ASK {}"]) == 1
    assert cli.run(["logout", *common]) == 0
    assert cli.run(["query", *anonymous, "--token", token, "ASK {}"]) == 1
    assert cli.run(["logout", *common, "--forget"]) == 0
    file = configuration / "triplewire" / "credentials.json"
    assert (file.stat().st_mode & 0o777, json.loads(file.read_text())) == (0o600, {})
    final_output = capsys.readouterr()
    assert token not in final_output.out + final_output.err


def test_commands_read_token_from_file_or_environment(  # noqa: PLR0917
    broker, credentials, tls, tmp_path, monkeypatch, capsys
):
    file = tmp_path / "token"
    file.write_text(credentials("Ann").token().text + "\n")
    monkeypatch.setenv("TRIPLEWIRE_CA", str(tls / "ca.pem"))
    monkeypatch.setenv("TRIPLEWIRE_URL", broker.https)

    query = "SELECT ?v { <a:nothing> <a:v> ?v }"
    assert cli.run(["query", "--token-file", str(file), query]) == 0
    assert cli.run(["subscribe", "--count", "0", "--token-file", str(file), query]) == 0
    monkeypatch.setenv("TRIPLEWIRE_TOKEN", file.read_text().strip())
    assert cli.run(["query", query]) == 0
    assert cli.run(["query", "--token-file", str(file), query]) == 2


@pytest.mark.slow
def test_broker_debug_log_contains_no_tokens(broker, credentials, settings):
    token = credentials("Ann").token().text
    with SparqlClient(broker.https, settings=settings, authorization=lambda: token) as client:
        client.query("ASK {}")

    assert token not in broker.log
    assert not re.search(r"eyJ[\w-]{20,}\.", broker.log)


@pytest.mark.slow
def test_tokens_are_fetched_from_external_identity_provider():
    provider = RunningProvider.start()
    broker = RunningBroker.start(
        "--set=security.enabled=true", f"--set=security.provider={provider.issuer}", f"--set={OPEN_PERMISSIONS}"
    )
    try:
        app = ClientCredentials(CLIENT, issuer=provider.issuer, client_secret=SECRET)
        recorded = []
        with (
            SparqlClient(broker.http, authorization=app) as client,
            Subscriber(broker.ws, authorization=app) as subscriber,
        ):
            subscriber.subscribe("SELECT ?v { <a:p> <a:v> ?v }", on_added=lambda rows: recorded.append(numbers(rows)))
            client.update("INSERT DATA { <a:p> <a:v> 1 }")
            wait_until(lambda: recorded == [[1]])
        wrong = ClientCredentials(CLIENT, issuer=provider.issuer, client_secret="wrong")
        with pytest.raises(BrokerRefused, match="no token for 'app'") as raised:
            wrong.token()
        assert raised.value.code == "invalid_client"
    finally:
        broker.stop()
        provider.stop()


@pytest.mark.slow
def test_replica_of_a_secured_broker_fails_with_401_unless_given_an_identity(start, settings, tls, tmp_path):
    leader = start("--data", str(tmp_path / "data"), memory=False)
    options = ["--follow", leader.https, f"--set=follow.ca={tls / 'ca.pem'}"]
    file = f"--set=follow.credentials={tmp_path / 'credentials.json'}"
    with pytest.raises(RuntimeError, match="401"):
        RunningBroker.start(*options, memory=False)

    follower = RunningBroker.start(*options, file, "--set=follow.identity=follower", memory=False)
    try:
        with SparqlClient(follower.http) as client:
            client.update("INSERT DATA { <a:f> <a:v> 1 }")
            assert client.ask("ASK { <a:f> <a:v> 1 }")
        assert following(follower)["connected"]
        assert not re.search(r"eyJ[\w-]{20,}\.", follower.log)
    finally:
        follower.stop()
