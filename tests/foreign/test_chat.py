"""SEPA's chat, its profile as SEPA has it but for the ports: sepy, sepa-js and our client in one room hear the same."""

from __future__ import annotations

import json
from pathlib import Path
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any

import pytest
from foreign.foreigner import Foreigner
from foreign.installs import HERE, environment, node_packages, python_packages
from foreign.test_sepy import SEPY
from support.requirements import JSAP_DATA, program

from triplewire.clients import GenericClient
from triplewire.jsap import Profile

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = [pytest.mark.interop, pytest.mark.needs_data("jsap"), pytest.mark.timeout(300)]
PATIENCE_S = 60


def in_brackets(bindings: dict[str, str]) -> dict[str, str]:
    """It takes an IRI without a host for a prefixed name, and leaves one in brackets as it is."""
    return {name: f"<{value}>" if value.startswith("urn:") else value for name, value in bindings.items()}


class Sepy:
    """SEPA's client for Python."""

    def __init__(self, profile: dict[str, Any]) -> None:
        python = python_packages("sepy", *SEPY)
        driver = Path(__file__).with_name("sepy_driver.py")
        self._client = Foreigner([str(python), "-W", "ignore", str(driver)], environment())
        self._client.do("open", jsap=profile)
        self.close = self._client.close

    def update(self, entry: str, **bindings: str) -> None:
        self._client.do("update", entry=entry, bindings=in_brackets(bindings))

    def follow(self, entry: str, **bindings: str) -> None:
        self._client.do("subscribe", name=entry, entry=entry, alias=entry, bindings=in_brackets(bindings))

    def heard(self, entry: str) -> Any:
        told = self._client.event(entry, "results")
        return rows(told["added"]), rows(told["removed"])


class SepaJs:
    """SEPA's client for JavaScript."""

    def __init__(self, profile: dict[str, Any]) -> None:
        places = environment(NODE_PATH=str(node_packages("sepa-js")))
        self._client = Foreigner([program("node"), str(HERE / "js" / "sepa_driver.cjs")], places)
        self._client.do("profile", jsap=profile)
        self.close = self._client.close

    def update(self, entry: str, **bindings: str) -> None:
        self._client.do("produce", id=entry, bindings=bindings)

    def follow(self, entry: str, **bindings: str) -> None:
        self._client.do("consume", name=entry, id=entry, bindings=bindings)

    def heard(self, entry: str) -> Any:
        told = self._client.event(entry, "notification")
        return tuple(rows(told[side]["results"]["bindings"]) for side in ("addedResults", "removedResults"))


class Ours:
    """The client of this package."""

    def __init__(self, profile: dict[str, Any]) -> None:
        self._client = GenericClient(Profile.of(profile))
        self._told: dict[str, SimpleQueue[Any]] = {}
        self.close = self._client.close

    def update(self, entry: str, **bindings: str) -> None:
        self._client.update(entry, bindings)

    def follow(self, entry: str, **bindings: str) -> None:
        told = self._told[entry] = SimpleQueue()

        def changed(notification: Any) -> None:
            change = notification.delta
            sides = (
                [dict(zip(change.vars, row, strict=True)) for row in side]
                for side in (change.added, change.removed)
            )
            told.put(
                tuple(
                    frozenset((name, term.value) for row in side for name, term in row.items())
                    for side in sides
                )
            )

        def first(found: Any) -> None:
            told.put(
                (frozenset((name, term.value) for row in found for name, term in row.items()), frozenset())
            )

        self._client.subscribe(entry, bindings, on_notification=changed, on_first_results=first)

    def heard(self, entry: str) -> Any:
        return self._told[entry].get(timeout=PATIENCE_S)


def rows(bindings: list[dict[str, Any]]) -> frozenset[tuple[str, str]]:
    return frozenset((name, term["value"]) for row in bindings for name, term in row.items())


@pytest.fixture
def room(jsap: dict[str, Any]) -> Iterator[list[Any]]:
    """One client of each kind."""
    profile = json.loads((JSAP_DATA / "chat.jsap").read_text(encoding="utf-8")) | jsap
    clients = [kind(profile) for kind in (Sepy, SepaJs, Ours)]
    yield clients
    for client in clients:
        client.close()


def all_heard(room: list[Any], entry: str) -> Any:
    """What each heard next, which must be the same."""
    first, *others = [client.heard(entry) for client in room]
    assert others == [first, first], entry
    return first


def test_all_hear_the_same(room: list[Any]) -> None:
    """Users register, write to each other, receive, and remove what was received; each by another client."""
    nothing = (frozenset(), frozenset())
    users = {}
    for client in room:
        client.follow("USERS")
    assert all_heard(room, "USERS") == nothing
    for name, client in zip(("Ann", "Bob", "Cyd"), room, strict=True):
        client.update("REGISTER_USER", userName=name)
        client.update("REGISTER_USER", userName=name)
        added, removed = all_heard(room, "USERS")
        found = dict(added)
        assert (found["userName"], removed) == (name, frozenset())
        users[name] = found["user"]
    for client in room:
        client.follow("SENT", receiver=users["Bob"])
        client.follow("RECEIVED", sender=users["Ann"])
    assert all_heard(room, "SENT") == all_heard(room, "RECEIVED") == nothing
    for sender, text in zip(room, ("ciao", "გამარჯობა", "it's «me»"), strict=True):
        sender.update("SEND", text=text, sender=users["Ann"], receiver=users["Bob"])
        sent = dict(all_heard(room, "SENT")[0])
        assert (sent["text"], sent["name"]) == (text, "Ann")
        sender.update("SET_RECEIVED", sender=users["Ann"], receiver=users["Bob"], sentTime=sent["time"])
        received = dict(all_heard(room, "RECEIVED")[0])
        assert received["message"] == sent["message"]
        sender.update("REMOVE", sender=users["Ann"], time=received["time"])
        assert dict(all_heard(room, "SENT")[1])["message"] == sent["message"]
        assert dict(all_heard(room, "RECEIVED")[1])["message"] == sent["message"]
