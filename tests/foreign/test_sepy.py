"""Compatibility with the unmodified sepy, SEPA's Python client."""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
from foreign.driver_process import DriverError, DriverProcess
from foreign.installs import environment, python_packages
from support.requirements import JSAP_DATA

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

SEPY = ("sepy==0.43.2.1", "requests", "setuptools<81", "websocket-client", "PyYAML")
PREFIX = "http://sensors.example/"
PREFIXES = [f"PREFIX ex: <{PREFIX}>"]

PROFILE = {
    "namespaces": {"ex": PREFIX, "xsd": "http://www.w3.org/2001/XMLSchema#"},
    "updates": {
        "MEASURE": {
            "sparql": "DELETE { ?sensor ex:value ?old } INSERT { ?sensor ex:value ?new } "
            "WHERE { OPTIONAL { ?sensor ex:value ?old } }",
            "forcedBindings": {
                "sensor": {"type": "uri", "value": ""},
                "new": {"type": "literal", "datatype": "xsd:decimal", "value": ""},
            },
        },
        "NAME": {
            "sparql": "INSERT DATA { ?sensor ex:name ?label }",
            "forcedBindings": {
                "sensor": {"type": "uri", "value": "ex:unknown"},
                "label": {"type": "literal", "value": ""},
            },
        },
    },
    "queries": {
        "VALUES_OF": {
            "sparql": "SELECT ?v WHERE { ?sensor ex:value ?v }",
            "forcedBindings": {"sensor": {"type": "uri", "value": ""}},
        },
        "NAMES": {"sparql": "SELECT ?s ?n WHERE { ?s ex:name ?n }"},
    },
}


@pytest.fixture(scope="module")
def python() -> Path:
    """Provide Python with sepy, which needs an undeclared `requests`, and `pkg_resources` from setuptools < 81."""
    return python_packages("sepy", *SEPY)


@pytest.fixture
def sepy(python: Path, jsap: dict[str, Any]) -> Iterator[DriverProcess]:
    """A sepy client of the running broker, whose default graph has been cleared."""
    client = DriverProcess(
        [str(python), "-W", "ignore", str(Path(__file__).with_name("sepy_driver.py"))], environment()
    )
    client.do("open", jsap=jsap | PROFILE)
    client.do("clear")
    yield client
    client.close()


def uri(name: str) -> dict[str, str]:
    return {"type": "uri", "value": PREFIX + name}


def literal(text: str) -> dict[str, str]:
    return {"type": "literal", "value": text}


def decimal(text: str) -> dict[str, str]:
    return literal(text) | {"datatype": "http://www.w3.org/2001/XMLSchema#decimal"}


def next_delta(client: DriverProcess, name: str) -> tuple[list[Any], list[Any]]:
    received = client.event(name, "results")
    return received["added"], received["removed"]


def test_query_all_returns_inserted_triples(sepy: DriverProcess) -> None:
    sepy.do("sparql_update", sparql=f"INSERT DATA {{ <{PREFIX}lamp> <{PREFIX}is> 'on' }}")
    response = sepy.do("query_all")
    assert response["head"]["vars"] == ["a", "b", "c"]
    assert response["results"]["bindings"] == [{"a": uri("lamp"), "b": uri("is"), "c": literal("on")}]


def test_results_can_be_rendered_as_a_table(sepy: DriverProcess) -> None:
    sepy.do(
        "sparql_update",
        sparql=f"INSERT DATA {{ <{PREFIX}a> <{PREFIX}is> 'on' . <{PREFIX}b> <{PREFIX}is> 'off' }}",
    )
    table = sepy.do("table", results=sepy.do("query_all"), prefixes=PREFIXES)
    cells = [[cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines() if "|" in line]
    assert cells[0] == ["a", "b", "c"]
    assert sorted(cells[1:]) == [
        ["(uri) ex:a", "(uri) ex:is", "(literal) on"],
        ["(uri) ex:b", "(uri) ex:is", "(literal) off"],
    ]
    assert table.endswith("2 result(s)")


def test_clear_empties_the_default_graph(sepy: DriverProcess) -> None:
    sepy.do("sparql_update", sparql=f"INSERT DATA {{ <{PREFIX}lamp> <{PREFIX}is> 'on' }}")
    sepy.do("clear")
    assert sepy.do("query_all")["results"]["bindings"] == []


def test_named_jsap_update_and_query_substitute_the_given_variable_values(sepy: DriverProcess) -> None:
    sepy.do("update", entry="MEASURE", bindings={"sensor": PREFIX + "s1", "new": "20.50"})
    response = sepy.do("query", entry="VALUES_OF", bindings={"sensor": PREFIX + "s1"})
    assert response["results"]["bindings"] == [{"v": decimal("20.5")}]


def test_omitted_binding_uses_its_default_value_with_the_prefix_expanded(sepy: DriverProcess) -> None:
    sepy.do("update", entry="NAME", bindings={"label": "nobody"})
    assert sepy.do("query", entry="NAMES", bindings={})["results"]["bindings"] == [
        {"s": uri("unknown"), "n": literal("nobody")}
    ]


def test_missing_required_binding_raises_and_writes_nothing(sepy: DriverProcess) -> None:
    with pytest.raises(DriverError) as caught:
        sepy.do("update", entry="MEASURE", bindings={"sensor": PREFIX + "s1"})
    assert caught.value.kind == "KeyError"
    assert sepy.do("query_all")["results"]["bindings"] == []


def test_non_ascii_text_round_trips(sepy: DriverProcess) -> None:
    sepy.do("sparql_update", sparql=f"INSERT DATA {{ <{PREFIX}x> <{PREFIX}says> 'გამარჯობა 🛰' }}")
    assert sepy.do("query_all")["results"]["bindings"][0]["c"] == literal("გამარჯობა 🛰")


def test_ask_returns_a_boolean(sepy: DriverProcess) -> None:
    response = sepy.do("sparql_query", sparql=f"ASK {{ <{PREFIX}x> ?p ?o }}")
    assert response["boolean"] is False
    assert "error" not in response


def test_subscription_gets_initial_results_then_each_change(
    sepy: DriverProcess, health: Callable[[str, int], None]
) -> None:
    sepy.do("update", entry="MEASURE", bindings={"sensor": PREFIX + "s1", "new": "1"})
    spuid = sepy.do("subscribe", name="s1", entry="VALUES_OF", alias="first", bindings={"sensor": PREFIX + "s1"})
    assert spuid.startswith("sepa://subscription/")
    assert sepy.do("subscriptions") == [spuid]
    assert next_delta(sepy, "s1") == ([{"v": decimal("1")}], [])

    sepy.do("update", entry="MEASURE", bindings={"sensor": PREFIX + "s1", "new": "2"})
    assert next_delta(sepy, "s1") == ([{"v": decimal("2")}], [{"v": decimal("1")}])

    sepy.do("update", entry="MEASURE", bindings={"sensor": PREFIX + "s2", "new": "7"})
    sepy.do("sparql_update", sparql=f"DELETE WHERE {{ <{PREFIX}s1> ?p ?o }}")
    assert next_delta(sepy, "s1") == ([], [{"v": decimal("2")}])

    sepy.do("unsubscribe", spuid=spuid)
    health("subscriptions", 0)
    health("sockets", 0)
    sepy.do("update", entry="MEASURE", bindings={"sensor": PREFIX + "s1", "new": "3"})
    assert sepy.seen("s1", "results") == 0


def test_notification_with_a_warning_is_accepted(sepy: DriverProcess) -> None:
    sepy.do("sparql_update", sparql=f"INSERT DATA {{ <{PREFIX}lamp> <{PREFIX}is> 'on' }}")
    sepy.do("sparql_subscribe", name="warned", sparql="SELECT ?o WHERE { ?s ?p ?o { FILTER(!BOUND(?o)) } }", alias=None)
    assert next_delta(sepy, "warned") == ([{"o": literal("on")}], [])


def test_each_subscription_handler_gets_only_the_rows_of_its_own_query(
    sepy: DriverProcess, health: Callable[[str, int], None]
) -> None:
    ids = [
        sepy.do("subscribe", name=name, entry="VALUES_OF", alias=None, bindings={"sensor": PREFIX + name})
        for name in ("s1", "s2")
    ]
    health("sockets", 2)
    assert [next_delta(sepy, name) for name in ("s1", "s2")] == [([], []), ([], [])]
    for name, value in (("s1", "1"), ("s2", "2")):
        sepy.do("update", entry="MEASURE", bindings={"sensor": PREFIX + name, "new": value})
    assert next_delta(sepy, "s1") == ([{"v": decimal("1")}], [])
    assert next_delta(sepy, "s2") == ([{"v": decimal("2")}], [])
    for spuid in ids:
        sepy.do("unsubscribe", spuid=spuid)
    health("subscriptions", 0)


def test_subscription_with_default_graph_uri_as_a_single_string_sees_only_that_graph(
    sepy: DriverProcess,
) -> None:
    graph = PREFIX + "graph"
    spuid = sepy.do(
        "sparql_subscribe",
        name="graph",
        sparql="SELECT ?o WHERE { ?s ?p ?o }",
        alias="g",
        default_graph=graph,
    )
    assert next_delta(sepy, "graph") == ([], [])
    sepy.do("sparql_update", sparql=f"INSERT DATA {{ <{PREFIX}x> <{PREFIX}is> 'elsewhere' }}")
    sepy.do("sparql_update", sparql=f"INSERT DATA {{ GRAPH <{graph}> {{ <{PREFIX}x> <{PREFIX}is> 'here' }} }}")
    assert next_delta(sepy, "graph") == ([{"o": literal("here")}], [])
    sepy.do("unsubscribe", spuid=spuid)
    sepy.do("sparql_update", sparql=f"DROP GRAPH <{graph}>")


def test_malformed_update_raises_with_the_error_body(sepy: DriverProcess) -> None:
    with pytest.raises(DriverError) as caught:
        sepy.do("sparql_update", sparql="INSERT DATA { <a> <b> }")
    assert caught.value.kind == "ValueError"
    error = json.loads(caught.value.message)
    assert error["status_code"] == 400
    assert set(error) >= {"error", "status_code", "error_description"}
    assert sepy.do("query_all")["results"]["bindings"] == []


def test_malformed_query_raises_with_the_status(sepy: DriverProcess) -> None:
    with pytest.raises(DriverError, match="400") as caught:
        sepy.do("sparql_query", sparql="SELECT WHERE { ?s ?p")
    assert caught.value.kind == "ValueError"
    assert sepy.do("query_all")["results"]["bindings"] == []


def test_jsap_generated_by_sepy_can_update_and_subscribe_at_the_broker(
    sepy: DriverProcess, jsap: dict[str, Any]
) -> None:
    sparql11 = {key: jsap["sparql11protocol"][key] for key in ("protocol", "port", "query", "update")}
    profile = sepy.do(
        "open_generated",
        host=jsap["host"],
        sparql11=sparql11,
        sparql11se=jsap["sparql11seprotocol"],
        queries={"ALL": {"sparql": "SELECT ?s ?o WHERE { ?s ex:is ?o }"}},
        updates={"SWITCH": {"sparql": "INSERT DATA { ex:lamp ex:is 'on' }"}},
        namespaces={"ex": PREFIX},
    )
    assert str(sparql11["port"]) in profile
    sepy.do("update", entry="SWITCH", bindings={})
    spuid = sepy.do("subscribe", name="all", entry="ALL", alias="all", bindings={})
    assert next_delta(sepy, "all") == ([{"s": uri("lamp"), "o": literal("on")}], [])
    sepy.do("unsubscribe", spuid=spuid)


@pytest.mark.needs_data("jsap")
def test_registering_a_user_twice_with_the_sepa_chat_jsap_adds_the_user_once(
    sepy: DriverProcess, jsap: dict[str, Any]
) -> None:
    profile = json.loads((JSAP_DATA / "chat.jsap").read_text(encoding="utf-8"))
    sepy.do("open", jsap=profile | jsap)
    spuid = sepy.do("subscribe", name="users", entry="USERS", alias="users", bindings={})
    assert next_delta(sepy, "users") == ([], [])
    for name in ("Ann", "Ann", "Bob"):
        sepy.do("update", entry="REGISTER_USER", bindings={"userName": name})
    received = [next_delta(sepy, "users")[0] for _ in range(2)]
    assert [[row["userName"]["value"] for row in rows] for rows in received] == [["Ann"], ["Bob"]]
    sepy.do("unsubscribe", spuid=spuid)
