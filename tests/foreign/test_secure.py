"""SEPA's unmodified clients in secure mode over TLS. Tokens of SEPA's test identity expire after five seconds."""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import pytest
from foreign.driver_process import DriverError, DriverProcess
from foreign.installs import HERE, environment, node_packages, python_packages
from support.requirements import program
from support.secured import SecuredBroker

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

IDENTITY = "SEPATest"
TOKEN_EXPIRY_S = 5.2
QUERY = "SELECT ?o WHERE { <a> <p> ?o }"


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecuredBroker]:
    with SecuredBroker(
        tmp_path_factory.mktemp("secured"),
        "security.test_identity=true",
        "security.registration=closed",
        permissions=None,
    ) as secured:
        yield secured


@pytest.fixture(scope="module")
def jsap(broker: SecuredBroker) -> dict[str, Any]:
    """JSAP for the secure broker. It uses an IP address, because `localhost` can resolve to two."""
    https, wss = urlsplit(broker.running.https), urlsplit(broker.running.wss)
    base = f"https://127.0.0.1:{https.port}"
    endpoint = {"port": wss.port, "path": "/secure/subscribe"}
    return {
        "host": "127.0.0.1",
        "oauth": {
            "enable": True,
            "register": f"{base}/oauth/register",
            "tokenRequest": f"{base}/oauth/token",
        },
        "sparql11protocol": {
            "protocol": "https",
            "port": https.port,
            "query": {"path": "/secure/query", "method": "POST", "format": "JSON"},
            "update": {"path": "/secure/update", "method": "POST", "format": "JSON"},
        },
        "sparql11seprotocol": {"protocol": "wss", "availableProtocols": {"wss": endpoint}},
        "options": {},
        "namespaces": {},
        "updates": {},
        "queries": {},
    }


def values(result: dict[str, Any]) -> list[str]:
    return sorted(row["o"]["value"] for row in result["results"]["bindings"])


def notifications_until_x(js: DriverProcess, name: str) -> list[dict[str, Any]]:
    """Collect a subscription's notifications, up to the first that adds the value "x"."""
    notifications = [js.event(name, "notification")]
    while values(notifications[-1]["addedResults"]) != ["x"]:
        notifications.append(js.event(name, "notification"))
    return notifications


def clear_dataset(client: DriverProcess) -> DriverProcess:
    client.do("update", sparql="CLEAR ALL")
    return client


# sepa-js


@pytest.fixture
def unregistered(broker: SecuredBroker) -> Iterator[DriverProcess]:
    """sepa-js client that trusts the broker's certificate authority."""
    env = environment(NODE_PATH=str(node_packages("sepa-js")), NODE_EXTRA_CA_CERTS=str(broker.authority.ca))
    client = DriverProcess([program("node"), str(HERE / "js" / "secure_driver.cjs")], env)
    yield client
    client.close()


@pytest.fixture
def js(unregistered: DriverProcess, jsap: dict[str, Any]) -> DriverProcess:
    """sepa-js client that has logged in."""
    unregistered.do("open", id=IDENTITY, secret=IDENTITY, config=jsap)
    unregistered.do("login")
    return clear_dataset(unregistered)


def test_sepa_js_registers_logs_in_updates_and_queries(unregistered: DriverProcess, jsap: dict[str, Any]) -> None:
    """Its registration body is JSON-encoded twice."""
    assert unregistered.do("register", identity=IDENTITY, config=jsap) == IDENTITY
    assert unregistered.do("login") == 5
    clear_dataset(unregistered)
    assert unregistered.do("update", sparql="INSERT DATA { <a> <p> 'x' }")["status"] == 200
    assert values(unregistered.do("query", sparql=QUERY)) == ["x"]


def test_sepa_js_cannot_register_an_unknown_identity(unregistered: DriverProcess, jsap: dict[str, Any]) -> None:
    with pytest.raises(DriverError, match="401"):
        unregistered.do("register", identity="a stranger", config=jsap)


def test_sepa_js_is_notified_of_updates(js: DriverProcess) -> None:
    js.do("subscribe", name="one", sparql=QUERY)
    assert js.event("one", "subscribed")["sequence"] == 0
    js.do("update", sparql="INSERT DATA { <a> <p> 'x' }")
    assert js.event("one", "notification")["sequence"] == 0
    assert values(js.event("one", "notification")["addedResults"]) == ["x"]
    js.do("unsubscribe", name="one")
    assert "unsubscribed" in js.event("one", "unsubscribed")


def test_sepa_js_renews_an_expired_token_for_queries_and_updates(js: DriverProcess) -> None:
    for number in range(2):
        time.sleep(TOKEN_EXPIRY_S)
        assert js.do("update", sparql=f"INSERT DATA {{ <a> <p> '{number}' }}")["status"] == 200
        time.sleep(TOKEN_EXPIRY_S)
        assert len(values(js.do("query", sparql=QUERY))) == number + 1


def test_sepa_js_renews_an_expired_token_to_subscribe(js: DriverProcess) -> None:
    time.sleep(TOKEN_EXPIRY_S)
    js.do("subscribe", name="late", sparql=QUERY, alias="late")
    assert js.event("late", "subscribed")["alias"] == "late"


def test_sepa_js_resubscribes_when_its_token_expires(js: DriverProcess) -> None:
    """With one subscription, sepa-js reconnects and then calls its handlers twice, which is its own defect."""
    js.do("subscribe", name="one", sparql=QUERY, alias="one")
    js.event("one", "subscribed")
    js.event("one", "subscribed")
    js.do("update", sparql="INSERT DATA { <a> <p> 'x' }")
    first, *earlier, last = notifications_until_x(js, "one")
    assert last["spuid"] != first["spuid"]
    assert all(
        (notification["sequence"], values(notification["addedResults"])) == (0, [])
        for notification in (first, *earlier)
    )


def test_sepa_js_renews_two_subscriptions_on_the_same_socket_when_its_token_expires(
    js: DriverProcess, broker: SecuredBroker
) -> None:
    opened = broker.running.log.count("opened from")
    for name in ("one", "two"):
        js.do("subscribe", name=name, sparql=QUERY, alias=name)
        js.event(name, "subscribed")
    for name in ("one", "two"):
        assert js.event(name, "subscribed")["alias"] == name
    js.do("update", sparql="INSERT DATA { <a> <p> 'x' }")
    for name in ("one", "two"):
        assert [notification["sequence"] for notification in notifications_until_x(js, name)] == [0, 0, 1]
    assert broker.running.log.count("opened from") == opened + 1


def test_sepa_js_renews_an_expired_token_to_unsubscribe(js: DriverProcess) -> None:
    js.do("subscribe", name="one", sparql=QUERY)
    js.event("one", "subscribed")
    time.sleep(TOKEN_EXPIRY_S - 0.5)
    js.do("unsubscribe", name="one")
    assert "unsubscribed" in js.event("one", "unsubscribed")


# sepy


@pytest.fixture
def sepy(jsap: dict[str, Any]) -> Iterator[DriverProcess]:
    python = python_packages("sepy", "sepy==0.43.2.1", "requests", "setuptools<81", "websocket-client", "PyYAML")
    driver = Path(__file__).with_name("sepy_driver.py")
    client = DriverProcess([str(python), "-W", "ignore", str(driver)], environment())
    client.do("open", jsap=jsap, client_id=IDENTITY)
    yield client
    client.close()


def test_sepy_registers_and_logs_in_on_its_first_update(sepy: DriverProcess) -> None:
    sepy.do("sparql_update", sparql="CLEAR ALL")
    sepy.do("sparql_update", sparql="INSERT DATA { <a> <p> 'x' }")

    assert values(sepy.do("sparql_query", sparql=QUERY)) == ["x"]


def test_sepy_is_authenticated_when_its_first_request_is_a_query(sepy: DriverProcess) -> None:
    """sepy then swaps the registration and token URLs, so each must accept the other's request."""
    assert sepy.do("sparql_query", sparql="SELECT ?o { <nobody> <p> ?o }")["results"]["bindings"] == []


def test_sepy_is_notified_of_updates(sepy: DriverProcess) -> None:
    """sepy puts its token next to the subscribe object, but inside the unsubscribe object."""
    sepy.do("sparql_update", sparql="CLEAR ALL")
    spuid = sepy.do("sparql_subscribe", name="one", sparql=QUERY, alias="one")
    assert sepy.event("one", "results") == {"added": [], "removed": []}
    sepy.do("sparql_update", sparql="INSERT DATA { <a> <p> 'x' }")
    assert [row["o"]["value"] for row in sepy.event("one", "results")["added"]] == ["x"]
    sepy.do("unsubscribe", spuid=spuid)


def test_sepy_raises_once_on_an_expired_token_and_then_renews_it(sepy: DriverProcess) -> None:
    sepy.do("sparql_update", sparql="CLEAR ALL")
    time.sleep(TOKEN_EXPIRY_S)
    with pytest.raises(DriverError, match="TokenExpired"):
        sepy.do("sparql_update", sparql="INSERT DATA { <a> <p> 'x' }")
    sepy.do("sparql_update", sparql="INSERT DATA { <a> <p> 'x' }")

    assert values(sepy.do("sparql_query", sparql=QUERY)) == ["x"]
