"""Tests of the chat example with a real broker."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest
from pyoxigraph import NamedNode
from support.applications import chat_profile, poll_until_equal
from support.waiting import until

from triplewire.clients import AsyncConsumer, AsyncProducer, AsyncSparqlClient, ConnectionLost
from triplewire.conf.chat.all_to_all import ChatMessageCounts, CountingListener, run_all_to_all_benchmark
from triplewire.conf.chat.client import ChatClient
from triplewire.conf.chat.messages import ChatListener, ChatMessage

EVERYTHING = "SELECT * { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }"
CHAT_GRAPH = "http://example.org/chat"


class RecordingListener(ChatListener):
    """Listener that appends one client's events to a log shared by all clients."""

    def __init__(self, who: str, book: list[tuple[str, str]]) -> None:
        self.who = who
        self.book = book
        self.texts: list[str] = []
        self.errors: list[Exception] = []
        self.events = 0

    def on_message(self, message: ChatMessage) -> None:
        self.texts.append(message.text)
        self.book.append((self.who, "received"))

    def on_receipt_seen_by_sender(self, message: NamedNode) -> None:
        self.book.append((self.who, "knows that the sender knows"))

    def on_message_delivered(self, message: NamedNode) -> None:
        self.book.append((self.who, "delivered"))

    def on_message_deleted(self, message: NamedNode) -> None:
        self.book.append((self.who, "removed"))

    def on_broker_notification(self) -> None:
        self.events += 1

    def on_error(self, error) -> None:
        self.errors.append(error)


async def stored(broker) -> int:
    async with AsyncSparqlClient(broker.http) as client:
        return len(await client.select(EVERYTHING))


async def test_chat_message_is_received_then_confirmed_to_sender_then_removed_from_store(fresh_broker):
    """See figure 8 of the paper."""
    book: list[tuple[str, str]] = []
    anna_hears, bob_hears = RecordingListener("Anna", book), RecordingListener("Bob", book)
    profile = chat_profile(fresh_broker)
    async with ChatClient(profile, "Anna", anna_hears) as anna, ChatClient(profile, "Bob", bob_hears) as bob:
        before = await stored(fresh_broker)
        await anna.send_message(bob.user_iri, "Ciao!")
        await until(lambda: len(book) == 4)
        assert book[:2] == [("Bob", "received"), ("Anna", "delivered")]
        # The last two notifications come from one update, on two connections.
        assert set(book[2:]) == {("Bob", "knows that the sender knows"), ("Anna", "removed")}
        assert (bob_hears.texts, anna_hears.texts) == (["Ciao!"], [])
        assert (anna_hears.events, bob_hears.events) == (2, 2)
        assert await stored(fresh_broker) == before == 4  # two users, each with a type and a name
        await anna.leave()
        await bob.leave()
    assert await stored(fresh_broker) == 0
    assert not anna_hears.errors + bob_hears.errors


async def test_sent_chat_message_is_stored_with_its_properties_and_deleted_once_received(broker):
    profile = chat_profile(broker)
    async with ChatClient(profile, "Carl") as carl, ChatClient(profile, "Dora") as dora:
        await dora._message_receiver.close()  # so that nobody answers
        await carl.send_message(dora.user_iri, "Hallo")
        async with (
            AsyncSparqlClient(broker.http) as sparql,
            AsyncProducer(profile, "SET_RECEIVED") as received,
        ):
            question = f"SELECT ?m ?p {{ GRAPH <{CHAT_GRAPH}> {{ ?m a <http://schema.org/Message> ; ?p ?o }} }}"
            rows = await sparql.select(question)
            names = sorted(row["p"].value.rpartition("/")[2] for row in rows)
            assert names == ["22-rdf-syntax-ns#type", "dateSent", "sender", "text", "toRecipient"]
            await received.update(message=rows[0]["m"])
            # Carl's remover hears of it and takes the message away.
            await poll_until_equal(lambda: sparql.select(question), [])
        await carl.leave()
        await dora.leave()


@pytest.mark.slow
async def test_identical_concurrent_messages_are_all_delivered(broker):
    profile, book = chat_profile(broker), []
    hears = RecordingListener("Bob", book)
    async with (
        ChatClient(profile, "Anna", RecordingListener("Anna", book)) as anna,
        ChatClient(profile, "Bob", hears) as bob,
    ):
        await asyncio.gather(*(anna.send_message(bob.user_iri, "now") for _ in range(20)))
        await until(lambda: len(book) == 80)
        assert hears.texts == ["now"] * 20
        await anna.leave()
        await bob.leave()
    assert await stored(broker) == 0


async def test_three_chat_messages_inserted_by_one_update_are_each_received_and_removed(broker):
    profile, book = chat_profile(broker), []
    async with (
        ChatClient(profile, "Anna", RecordingListener("Anna", book)) as anna,
        ChatClient(profile, "Bob", RecordingListener("Bob", book)) as bob,
    ):
        send = f"""PREFIX schema: <http://schema.org/>
            INSERT {{ GRAPH <{CHAT_GRAPH}> {{ ?m a schema:Message ; schema:text ?t ; schema:sender {anna.user_iri} ;
                schema:toRecipient {bob.user_iri} ; schema:dateSent ?now }} }}
            WHERE {{ VALUES ?t {{ "one" "two" "three" }} BIND(UUID() AS ?m) BIND(NOW() AS ?now) }}"""
        async with AsyncSparqlClient(broker.http) as sparql:
            await sparql.update(send)
        await until(lambda: len(book) == 12)
        assert book.count(("Bob", "received")) == book.count(("Anna", "removed")) == 3
        await anna.leave()
        await bob.leave()


async def test_offline_user_receives_messages_after_rejoining(broker):
    profile, book = chat_profile(broker), []
    async with ChatClient(profile, "Bob") as bob:
        address = bob.user_iri
    async with ChatClient(profile, "Anna", RecordingListener("Anna", book)) as anna:
        await anna.send_message(address, "Are you there?")
        await anna.send_message(address, "Well, later")
        hears = RecordingListener("Bob", book)
        async with ChatClient(profile, "Bob", hears) as bob:
            assert bob.user_iri == address
            await until(lambda: len(book) == 8)
            assert sorted(hears.texts) == ["Are you there?", "Well, later"]
            await bob.leave()
        await anna.leave()
    assert await stored(broker) == 0


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    "text", ['"quotes"', "back\\slash", "'''", "line\nline", "?sender", "} DROP ALL #", "გამარჯობა", ""]
)
async def test_message_text_arrives_unchanged(broker, text):
    profile, book = chat_profile(broker), []
    hears = RecordingListener("Bob", book)
    async with (
        ChatClient(profile, 'An"na } #', RecordingListener("Anna", book)) as anna,
        ChatClient(profile, "Bob", hears) as bob,
    ):
        await anna.send_message(bob.user_iri, text)
        await until(lambda: len(book) == 4)
        assert hears.texts == [text]
        await anna.leave()
        await bob.leave()


async def test_message_to_unregistered_user_is_not_sent(broker):
    profile = chat_profile(broker)
    async with ChatClient(profile, "Anna") as anna:
        before = await stored(broker)
        await anna.send_message(NamedNode("http://example.org/chat/user/Nobody"), "Hello?")
        assert await stored(broker) == before
        await anna.leave()


async def test_message_received_on_two_devices_yields_one_receipt(broker):
    profile, book = chat_profile(broker), []
    first, second = RecordingListener("Bob", book), RecordingListener("Bob's telephone", book)
    heard = []
    async with (
        ChatClient(profile, "Anna", RecordingListener("Anna", book)) as anna,
        ChatClient(profile, "Bob", first) as bob,
        ChatClient(profile, "Bob", second),
        AsyncConsumer(profile, "RECEIVED", on_notification=heard.append) as consumer,
    ):
        await consumer.subscribe(sender=anna.user_iri)
        await anna.send_message(bob.user_iri, "Ciao!")
        await until(lambda: len(book) == 6 and len(heard) == 2)
        assert book.count(("Anna", "delivered")) == 1
        await anna.leave()
        await bob.leave()


async def test_joining_chat_fails_when_broker_is_unreachable(broker, quick):
    profile = chat_profile(broker, **{"sparql11protocol.port": 1})
    with pytest.raises(ConnectionLost):
        await ChatClient(profile, "Anna", settings=replace(quick, timeout_s=0.2)).__aenter__()


@pytest.mark.slow
@pytest.mark.parametrize("messages", [2, pytest.param(10, marks=pytest.mark.soak)])
async def test_all_messages_between_ten_clients_are_delivered(fresh_broker, messages):
    totals = await run_all_to_all_benchmark(chat_profile(fresh_broker), 10, messages)
    count = 10 * 9 * messages
    assert totals == ChatMessageCounts(
        sent=count, received=count, delivered=count, removed=count, known=count, events=4 * count
    )
    assert await stored(fresh_broker) == 0


@pytest.mark.slow
async def test_chat_benchmark_totals_fall_short_if_the_update_that_removes_messages_is_broken(
    fresh_broker, quick, monkeypatch
):
    profile = chat_profile(fresh_broker, **{"updates.REMOVE.sparql": "DELETE DATA { <urn:a> <urn:b> ?message }"})
    comes_to = CountingListener.wait_until_totals_satisfy

    async def comes_to_after_delivery(tally, condition, patience_s):
        await until(lambda: tally.totals.received == tally.totals.delivered == 4)
        return await comes_to(tally, condition, patience_s)

    monkeypatch.setattr(CountingListener, "wait_until_totals_satisfy", comes_to_after_delivery)
    totals = await run_all_to_all_benchmark(profile, 2, 2, idle_timeout_s=0.1, settings=quick)
    assert (totals.sent, totals.received, totals.delivered) == (4, 4, 4)
    assert (totals.removed, totals.known) == (0, 0)
    assert not totals.matches_expected_counts(4)
