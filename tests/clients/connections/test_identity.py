"""Tests of the `identity` argument against a secure broker."""

import pytest
from support.running import RunningBroker

from triplewire.broker.errors import BrokerRefused
from triplewire.broker.server.commands.keys import keys
from triplewire.clients import ClientCredentials, ClientSettings, SparqlClient
from triplewire.clients.client_credentials import resolve_authorization
from triplewire.clients.notebook import Live, query
from triplewire.clients.protocol.addresses import EndpointUrls

PERMISSIONS = """
[clients.Ann]
scopes = ["query", "update", "subscribe"]
read = ["*"]
write = ["*"]

[clients.Reader]
scopes = ["query"]
read = ["*"]
"""


@pytest.fixture(scope="module")
def secure(tmp_path_factory):
    """Provide a broker with authentication and TLS, and client settings that trust its certificate."""
    folder = tmp_path_factory.mktemp("secure")
    keys.main(["init", str(folder / "tls")], standalone_mode=False)
    (folder / "permissions.toml").write_text(PERMISSIONS)
    settings = {
        "security.enabled": "true",
        "security.reregistration": "true",
        "security.directory": folder / "security",
        "security.permissions": folder / "permissions.toml",
        "tls.certificate": folder / "tls" / "server.pem",
        "tls.key": folder / "tls" / "server.key",
        "tls.https_port": 0,
        "tls.wss_port": 0,
    }
    running = RunningBroker.start(*(f"--set={name}={value}" for name, value in settings.items()))
    yield running, ClientSettings(ca_file=str(folder / "tls" / "ca.pem"), timeout_s=30, retries=1)
    assert running.stop() == 0


@pytest.fixture
def registered(secure):
    """Provide a function that registers an identity and stores its credentials in the default file."""
    broker, settings = secure
    addresses = EndpointUrls.from_url(broker.https)

    def register(identity):
        ClientCredentials(identity, addresses.oauth_register, addresses.oauth_token, settings=settings).register()
        return identity

    return register


@pytest.mark.slow
def test_registered_identity_can_query_and_subscribe(secure, registered):
    broker, settings = secure
    ann = registered("Ann")
    select = "SELECT ?o { <urn:s> <urn:p> ?o }"
    with (
        Live(broker.https, select, identity=ann, settings=settings) as live,
        SparqlClient(
            broker.https,
            authorization=resolve_authorization(broker.https, ann, None, settings),
            settings=settings,
        ) as client,
    ):
        client.update("INSERT DATA { <urn:s> <urn:p> 1 }")
        assert live.wait(timeout_s=30)["o"].tolist() == [1]

    assert query(broker.https, select, identity=ann, settings=settings)["o"].tolist() == [1]


def test_missing_scope_gives_403_and_missing_identity_401(secure, registered):
    broker, settings = secure
    reader = registered("Reader")

    with pytest.raises(BrokerRefused) as refused:
        Live(broker.https, "ASK {}", identity=reader, settings=settings)
    assert refused.value.status == 403
    with pytest.raises(BrokerRefused) as unknown:
        query(broker.https, "ASK {}", settings=settings)
    assert unknown.value.status == 401


def test_identity_together_with_authorization_or_with_non_http_url_raises_value_error():
    with pytest.raises(ValueError, match="exclude each other"):
        resolve_authorization("http://localhost:8000", "Ann", lambda: "token", None)
    with pytest.raises(ValueError, match="http"):
        resolve_authorization("ws://localhost:9000/subscribe", "Ann", None, None)
    assert resolve_authorization("ws://localhost:9000/subscribe", None, None, None) is None
