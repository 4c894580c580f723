"""sepy, sepa-js and our client get the same notifications in SEPA's chat application."""

from __future__ import annotations

import json
from pathlib import Path
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any

import pytest
from foreign.driver_process import DriverProcess
from foreign.installs import HERE, environment, node_packages, python_packages
from foreign.test_sepy import SEPY
from support.requirements import JSAP_DATA, program

from triplewire.clients import GenericClient
from triplewire.jsap import Profile

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = [pytest.mark.interop, pytest.mark.needs_data("jsap"), pytest.mark.timeout(300)]
TIMEOUT_S = 60


def in_brackets(bindings: dict[str, str]) -> dict[str, str]:
    """Wrap URNs in angle brackets, because sepy mistakes an IRI without a host for a prefixed name."""
    return {name: f"<{value}>" if value.startswith("urn:") else value for name, value in bindings.items()}


class SepyClient:
    """SEPA's client for Python."""

    def __init__(self, profile: dict[str, Any]) -> None:
        python = python_packages("sepy", *SEPY)
        driver = Path(__file__).with_name("sepy_driver.py")
        self._client = DriverProcess([str(python), "-W", "ignore", str(driver)], environment())
        self._client.do("open", jsap=profile)
        self.close = self._client.close

    def update(self, entry: str, **bindings: str) -> None:
        self._client.do("update", entry=entry, bindings=in_brackets(bindings))

    def watch(self, entry: str, **bindings: str) -> None:
        self._client.do("subscribe", name=entry, entry=entry, alias=entry, bindings=in_brackets(bindings))

    def next_delta(self, entry: str) -> Any:
        notification_source = self._client.event(entry, "results")
        return rows(notification_source["added"]), rows(notification_source["removed"])


class SepaJsClient:
    """SEPA's client for JavaScript."""

    def __init__(self, profile: dict[str, Any]) -> None:
        env = environment(NODE_PATH=str(node_packages("sepa-js")))
        self._client = DriverProcess([program("node"), str(HERE / "js" / "sepa_driver.cjs")], env)
        self._client.do("profile", jsap=profile)
        self.close = self._client.close

    def update(self, entry: str, **bindings: str) -> None:
        self._client.do("produce", id=entry, bindings=bindings)

    def watch(self, entry: str, **bindings: str) -> None:
        self._client.do("consume", name=entry, id=entry, bindings=bindings)

    def next_delta(self, entry: str) -> Any:
        notification_source = self._client.event(entry, "notification")
        return tuple(
            rows(notification_source[side]["results"]["bindings"]) for side in ("addedResults", "removedResults")
        )


class TriplewireClient:
    """The client of this package."""

    def __init__(self, profile: dict[str, Any]) -> None:
        self._client = GenericClient(Profile.of(profile))
        self._queues: dict[str, SimpleQueue[Any]] = {}
        self.close = self._client.close

    def update(self, entry: str, **bindings: str) -> None:
        self._client.update(entry, bindings)

    def watch(self, entry: str, **bindings: str) -> None:
        notification_source = self._queues[entry] = SimpleQueue()

        def changed(notification: Any) -> None:
            change = notification.delta
            sides = (
                [dict(zip(change.vars, row, strict=True)) for row in side] for side in (change.added, change.removed)
            )
            notification_source.put(
                tuple(frozenset((name, term.value) for row in side for name, term in row.items()) for side in sides)
            )

        def first(rows_found: Any) -> None:
            notification_source.put(
                (
                    frozenset((name, term.value) for row in rows_found for name, term in row.items()),
                    frozenset(),
                )
            )

        self._client.subscribe(entry, bindings, on_notification=changed, on_first_results=first)

    def next_delta(self, entry: str) -> Any:
        return self._queues[entry].get(timeout=TIMEOUT_S)


def rows(bindings: list[dict[str, Any]]) -> frozenset[tuple[str, str]]:
    return frozenset((name, term["value"]) for row in bindings for name, term in row.items())


@pytest.fixture
def room(jsap: dict[str, Any]) -> Iterator[list[Any]]:
    """One client of each kind."""
    profile = json.loads((JSAP_DATA / "chat.jsap").read_text(encoding="utf-8")) | jsap
    clients = [kind(profile) for kind in (SepyClient, SepaJsClient, TriplewireClient)]
    yield clients
    for client in clients:
        client.close()


def next_common_delta(room: list[Any], entry: str) -> Any:
    """Assert that all clients get the same next delta, and return it."""
    first, *others = [client.next_delta(entry) for client in room]
    assert others == [first, first], entry
    return first


def test_sepy_sepa_js_and_triplewire_clients_get_the_same_chat_notifications(room: list[Any]) -> None:
    empty_delta = (frozenset(), frozenset())
    users = {}
    for client in room:
        client.watch("USERS")
    assert next_common_delta(room, "USERS") == empty_delta
    for name, client in zip(("Ann", "Bob", "Cyd"), room, strict=True):
        client.update("REGISTER_USER", userName=name)
        client.update("REGISTER_USER", userName=name)
        added, removed = next_common_delta(room, "USERS")
        rows_found = dict(added)
        assert (rows_found["userName"], removed) == (name, frozenset())
        users[name] = rows_found["user"]
    for client in room:
        client.watch("SENT", receiver=users["Bob"])
        client.watch("RECEIVED", sender=users["Ann"])
    assert next_common_delta(room, "SENT") == next_common_delta(room, "RECEIVED") == empty_delta
    for sender, text in zip(room, ("ciao", "გამარჯობა", "it's «me»"), strict=True):
        sender.update("SEND", text=text, sender=users["Ann"], receiver=users["Bob"])
        sent = dict(next_common_delta(room, "SENT")[0])
        assert (sent["text"], sent["name"]) == (text, "Ann")
        sender.update("SET_RECEIVED", sender=users["Ann"], receiver=users["Bob"], sentTime=sent["time"])
        received = dict(next_common_delta(room, "RECEIVED")[0])
        assert received["message"] == sent["message"]
        sender.update("REMOVE", sender=users["Ann"], time=received["time"])
        assert dict(next_common_delta(room, "SENT")[1])["message"] == sent["message"]
        assert dict(next_common_delta(room, "RECEIVED")[1])["message"] == sent["message"]
