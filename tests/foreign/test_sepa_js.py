"""Compatibility with the unmodified @arces-wot/sepa-js, SEPA's JavaScript client."""

from __future__ import annotations

import copy
import json
import socket
from typing import TYPE_CHECKING, Any

import pytest
from foreign.driver_process import DriverError, DriverProcess
from foreign.installs import HERE, environment, node_packages
from support.requirements import JSAP_DATA, program

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

HELLO = "SELECT ?said WHERE { <js> <says> ?said }"

PROFILE = {
    "namespaces": {"exp": "http://www.w3.org/example#"},
    "updates": {
        "plain": {"sparql": "INSERT DATA { <js> <is> 'plain' }"},
        "switch": {
            "sparql": "DELETE { ?lamp exp:is ?was } INSERT { ?lamp exp:is ?state } "
            "WHERE { OPTIONAL { ?lamp exp:is ?was } }",
            "forcedBindings": {
                "lamp": {"type": "uri", "value": "exp:lamp1"},
                "state": {"type": "literal", "value": "off"},
            },
        },
        "forget": {"sparql": "DELETE WHERE { ?s ?p ?o }"},
    },
    "queries": {
        "everything": {"sparql": "SELECT * WHERE { ?s ?p ?o }"},
        "state": {
            "sparql": "SELECT ?state WHERE { ?lamp exp:is ?state.}",
            "forcedBindings": {"lamp": {"type": "uri", "value": "exp:lamp1"}},
        },
    },
}


@pytest.fixture(scope="module")
def modules() -> Path:
    """The folder with sepa-js and what it depends on."""
    return node_packages("sepa-js")


@pytest.fixture
def sepa(modules: Path, jsap: dict[str, Any]) -> Iterator[DriverProcess]:
    """A sepa-js client of the running broker, whose default graph has been cleared."""
    command = [program("node"), str(HERE / "js" / "sepa_driver.cjs")]
    client = DriverProcess(command, environment(NODE_PATH=str(modules)))
    client.do("open", jsap=jsap)
    client.do("update", sparql="CLEAR ALL")
    yield client
    client.close()


@pytest.fixture
def unreachable_jsap(jsap: dict[str, Any]) -> dict[str, Any]:
    """JSAP with ports on which nothing listens."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    elsewhere = copy.deepcopy(jsap)
    elsewhere["sparql11protocol"]["port"] = port
    elsewhere["sparql11seprotocol"]["availableProtocols"]["ws"]["port"] = port
    return elsewhere


def values(result: dict[str, Any], variable: str) -> list[str]:
    return [row[variable]["value"] for row in result["results"]["bindings"]]


# The core API.


def test_query_returns_json_results(sepa: DriverProcess) -> None:
    results = sepa.do("query", sparql=HELLO + " LIMIT 1")
    assert results["head"]["vars"] == ["said"]
    assert results["results"]["bindings"] == []


def test_update_returns_status_200(sepa: DriverProcess) -> None:
    assert sepa.do("update", sparql="INSERT DATA { <js> <says> 'hello' }") == {
        "status": 200,
        "statusText": "OK",
    }


def test_relative_iris_resolve_the_same_in_updates_queries_and_subscriptions(sepa: DriverProcess) -> None:
    sepa.do("update", sparql="INSERT DATA { <hello> <from> 'js' }")
    results = sepa.do("query", sparql="select * where { ?s ?p 'js' }")
    assert results["head"]["vars"] == ["s", "p"]
    assert values(results, "s")[0].endswith("/hello")
    assert values(sepa.do("query", sparql="select ?o where { <hello> <from> ?o }"), "o") == ["js"]
    sepa.do("subscribe", name="relative", sparql="select ?o where { <hello> <from> ?o }")
    assert values(sepa.event("relative", "added"), "o") == ["js"]


def test_subscription_starts_with_sequence_zero(sepa: DriverProcess) -> None:
    alias = sepa.do("subscribe", name="first", sparql=HELLO)
    first = sepa.event("first", "subscribed")
    assert first == sepa.event("first", "notification")
    assert (first["sequence"], first["alias"]) == (0, alias)
    assert first["spuid"].startswith("sepa://subscription/")
    for side in ("addedResults", "removedResults"):
        assert first[side] == {"head": {"vars": ["said"]}, "results": {"bindings": []}}


def test_notification_with_a_warning_is_accepted(sepa: DriverProcess) -> None:
    sepa.do("update", sparql="INSERT DATA { <js> <says> 'hello' }")
    sepa.do("subscribe", name="warned", sparql="SELECT ?said { <js> <says> ?said { FILTER(!BOUND(?said)) } }")
    first = sepa.event("warned", "notification")
    assert first["warning"]
    assert values(first["addedResults"], "said") == ["hello"]


def test_only_updates_that_change_results_are_notified(sepa: DriverProcess) -> None:
    sepa.do("subscribe", name="hello", sparql=HELLO)
    assert sepa.event("hello", "notification")["sequence"] == 0
    sepa.do("update", sparql="INSERT DATA { <js> <says> 'hello' }")
    added = sepa.event("hello", "notification")
    assert (added["sequence"], values(added["addedResults"], "said")) == (1, ["hello"])
    sepa.do("update", sparql="INSERT DATA { <js> <says> 'hello' }")
    sepa.do("update", sparql="DELETE DATA { <js> <says> 'hello' }")
    removed = sepa.event("hello", "notification")
    assert (removed["sequence"], values(removed["removedResults"], "said")) == (2, ["hello"])
    assert values(removed["addedResults"], "said") == []


def test_unsubscribe_ends_the_subscription_and_closes_the_socket(
    sepa: DriverProcess, health: Callable[[str, int], None]
) -> None:
    sepa.do("subscribe", name="hello", sparql=HELLO)
    spuid = sepa.event("hello", "subscribed")["spuid"]
    health("subscriptions", 1)
    sepa.do("unsubscribe", name="hello")
    assert sepa.event("hello", "unsubscribed")["unsubscribed"]["spuid"] == spuid
    health("subscriptions", 0)
    health("sockets", 0)


def test_malformed_subscribe_emits_an_error_with_its_alias(sepa: DriverProcess) -> None:
    """sepa-js matches an error to its subscription only by the alias."""
    alias = sepa.do("subscribe", name="bad", sparql="SELECTED ?x WHERE { ?x ?y ?z }", alias="mine")
    error = sepa.event("bad", "error")
    assert error["alias"] == alias == "mine"
    assert error["status_code"] == 400
    assert isinstance(error["error"], str)
    assert error["error_description"]
    assert sepa.seen("bad", "notification") == 0


def test_malformed_subscribe_does_not_affect_others_on_the_socket(sepa: DriverProcess) -> None:
    sepa.do("subscribe", name="good", sparql=HELLO)
    sepa.event("good", "subscribed")
    sepa.do("subscribe", name="bad", sparql="SELECT ?x WHERE {", alias="bad")
    sepa.event("bad", "error")
    sepa.do("kill", name="bad")
    sepa.do("update", sparql="INSERT DATA { <js> <says> 'still here' }")
    sepa.event("good", "notification")
    assert values(sepa.event("good", "notification")["addedResults"], "said") == ["still here"]
    assert sepa.seen("good", "error") == 0


def test_two_subscriptions_on_one_socket_are_notified_and_unsubscribed_independently(
    sepa: DriverProcess, health: Callable[[str, int], None]
) -> None:
    for name in ("one", "two"):
        sepa.do("subscribe", name=name, sparql=f"SELECT ?o WHERE {{ <{name}> <is> ?o }}")
    ids = {sepa.event(name, "subscribed")["spuid"] for name in ("one", "two")}
    assert len(ids) == 2
    health("subscriptions", 2)
    health("sockets", 1)

    sepa.do("update", sparql="INSERT DATA { <one> <is> 'first' }")
    sepa.do("update", sparql="INSERT DATA { <two> <is> 'second' }")
    for name, value in (("one", "first"), ("two", "second")):
        assert sepa.event(name, "notification")["sequence"] == 0
        received = sepa.event(name, "notification")
        assert (received["sequence"], values(received["addedResults"], "o")) == (1, [value])

    sepa.do("unsubscribe", name="one")
    sepa.event("one", "unsubscribed")
    health("subscriptions", 1)
    sepa.do("update", sparql="DELETE WHERE { ?s <is> ?o }")
    assert values(sepa.event("two", "notification")["removedResults"], "o") == ["second"]
    assert sepa.seen("one", "notification") == 0
    sepa.do("unsubscribe", name="two")
    sepa.event("two", "unsubscribed")
    health("sockets", 0)


@pytest.mark.parametrize("verb", ["query", "update"])
def test_malformed_sparql_rejects_the_promise(sepa: DriverProcess, verb: str) -> None:
    with pytest.raises(DriverError, match="400") as caught:
        sepa.do(verb, sparql="this is { not SPARQL")
    assert '"status_code":400' in caught.value.message
    assert sepa.do("query", sparql=HELLO)["results"]["bindings"] == []


def test_default_client_queries_updates_and_subscribes_with_a_configuration_per_call(
    sepa: DriverProcess, jsap: dict[str, Any]
) -> None:
    sepa.do("subscribe_at", name="hello", sparql=HELLO, config=jsap)
    sepa.event("hello", "subscribed")
    assert sepa.do("update_at", sparql="INSERT DATA { <js> <says> 'hello' }", config=jsap)["status"] == 200
    assert values(sepa.do("query_at", sparql=HELLO, config=jsap), "said") == ["hello"]
    sepa.event("hello", "notification")
    assert values(sepa.event("hello", "notification")["addedResults"], "said") == ["hello"]
    sepa.do("unsubscribe", name="hello")
    sepa.event("hello", "unsubscribed")


def test_query_to_unreachable_broker_rejects_the_promise(sepa: DriverProcess, unreachable_jsap: dict[str, Any]) -> None:
    with pytest.raises(DriverError, match="ECONNREFUSED"):
        sepa.do("query_at", sparql=HELLO, config=unreachable_jsap)
    assert sepa.do("query", sparql=HELLO)["head"]["vars"] == ["said"]


def test_subscription_to_unreachable_broker_gets_no_notification(
    sepa: DriverProcess, unreachable_jsap: dict[str, Any]
) -> None:
    sepa.do("subscribe_at", name="lost", sparql=HELLO, config=unreachable_jsap)
    assert sepa.do("query", sparql=HELLO)["head"]["vars"] == ["said"]
    assert sepa.seen("lost", "notification") == 0


# Jsap: an application's updates and queries by name.


@pytest.fixture
def application(sepa: DriverProcess, jsap: dict[str, Any]) -> DriverProcess:
    """The client with a profile loaded."""
    names = sepa.do("profile", jsap=jsap | copy.deepcopy(PROFILE))
    assert names == {"producers": ["plain", "switch", "forget"], "consumers": ["everything", "state"]}
    return sepa


def test_running_a_named_jsap_update_inserts_its_triple(application: DriverProcess) -> None:
    assert application.do("produce", id="plain")["status"] == 200
    assert values(application.do("query", sparql="SELECT ?o { <js> <is> ?o }"), "o") == ["plain"]


def test_jsap_update_without_bindings_uses_the_default_values(application: DriverProcess) -> None:
    assert application.do("produce", id="switch")["status"] == 200
    assert values(application.do("ask", id="state"), "state") == ["off"]


def test_bindings_passed_to_a_jsap_update_override_the_default_values(application: DriverProcess) -> None:
    assert application.do("produce", id="switch", bindings={"lamp": "exp:lamp2", "state": "on"})["status"] == 200
    assert values(application.do("ask", id="state", bindings={"lamp": "exp:lamp2"}), "state") == ["on"]


def test_relative_iri_binding_resolves_the_same_in_update_and_query(application: DriverProcess) -> None:
    application.do("produce", id="switch", bindings={"lamp": "js", "state": "dim"})
    assert values(application.do("ask", id="state", bindings={"lamp": "js"}), "state") == ["dim"]


def test_array_binding_selects_rows_for_each_value(application: DriverProcess) -> None:
    for lamp, state in (("exp:lamp1", "on"), ("exp:lamp2", "off"), ("exp:lamp3", "dim")):
        application.do("produce", id="switch", bindings={"lamp": lamp, "state": state})
    results = application.do("ask", id="state", bindings={"lamp": ["exp:lamp1", "exp:lamp2"]})
    assert sorted(values(results, "state")) == ["off", "on"]


def test_subscription_to_a_named_jsap_query_gets_the_initial_results(application: DriverProcess) -> None:
    application.do("produce", id="plain")
    application.do("consume", name="all", id="everything", bindings={})
    first = application.event("all", "notification")
    assert (first["sequence"], values(first["addedResults"], "o")) == (0, ["plain"])
    assert first["addedResults"]["head"]["vars"] == ["s", "p", "o"]


def test_jsap_subscription_without_bindings_uses_the_default_values(application: DriverProcess) -> None:
    application.do("produce", id="switch")
    application.do("consume", name="lamp", id="state", bindings={})
    first = application.event("lamp", "notification")
    assert (first["sequence"], values(first["addedResults"], "state")) == (0, ["off"])


def test_bindings_passed_to_a_jsap_subscription_override_the_default_values(
    application: DriverProcess,
) -> None:
    application.do("produce", id="switch")
    application.do("consume", name="lamp", id="state", bindings={"lamp": "exp:lamp2"})
    first = application.event("lamp", "notification")
    assert (first["sequence"], values(first["addedResults"], "state")) == (0, [])


def test_jsap_subscription_is_notified_of_a_change_by_a_jsap_update(application: DriverProcess) -> None:
    assert application.do("call", id="forget")["status"] == 200
    application.do("consume", name="lamp", id="state", bindings={})
    assert application.event("lamp", "notification")["sequence"] == 0
    application.do("produce", id="switch", bindings={"state": "on"})
    second = application.event("lamp", "notification")
    assert (second["sequence"], values(second["addedResults"], "state")) == (1, ["on"])
    application.do("unsubscribe", name="lamp")
    application.event("lamp", "unsubscribed")


@pytest.mark.needs_data("jsap")
def test_registering_a_user_twice_with_the_sepa_chat_jsap_adds_the_user_once(
    sepa: DriverProcess, jsap: dict[str, Any]
) -> None:
    chat = json.loads((JSAP_DATA / "chat.jsap").read_text(encoding="utf-8"))
    sepa.do("profile", jsap=chat | jsap)
    sepa.do("consume", name="users", id="USERS", bindings={})
    assert values(sepa.event("users", "notification")["addedResults"], "userName") == []
    for name in ("Ann", "Ann", "Bob"):
        sepa.do("produce", id="REGISTER_USER", bindings={"userName": name})
    received = [values(sepa.event("users", "notification")["addedResults"], "userName") for _ in range(2)]
    assert received == [["Ann"], ["Bob"]]
