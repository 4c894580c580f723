"""Hundreds of clients lose their connections at the same time, and resume or subscribe again."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import TYPE_CHECKING

import pytest
from stress.peers import Publisher, raise_open_file_limit
from support.waiting import until

from triplewire.clients.async_subscriber import AsyncSubscriber
from triplewire.clients.settings import ClientSettings

if TYPE_CHECKING:
    from collections.abc import Callable

    from support.running import RunningBroker

    from triplewire.broker.model import Notification
    from triplewire.clients.live_query import LiveQuery

pytestmark = pytest.mark.slow

CLIENTS = 300
# The long backoff spreads the reconnections over two seconds.
SETTINGS = ClientSettings(backoff_first_s=0.1, backoff_factor=20, backoff_longest_s=2, timeout_s=90)
VALUES = "SELECT ?s ?v { ?s <urn:v> ?v }"


class RecordingClient:
    """Python subscriber that records its callbacks."""

    def __init__(self, url: str, may_reconnect: asyncio.Event) -> None:
        # The subscriber awaits `on_disconnect` before it connects again.
        self.subscriber = AsyncSubscriber(url, settings=SETTINGS, on_disconnect=lambda _: may_reconnect.wait())
        self.initial_results_count = 0
        self.notifications: list[Notification] = []
        self.live: LiveQuery

    async def subscribe_to_values(self) -> None:
        self.live = await self.subscriber.subscribe(
            VALUES, on_first_results=self._on_initial_results, on_notification=self.notifications.append
        )

    def _on_initial_results(self, _: object) -> None:
        self.initial_results_count += 1

    def abort_connection(self) -> None:
        """Abort the connection without a close frame."""
        socket = self.subscriber._session_runner.socket
        assert socket is not None
        socket._connection.transport.abort()

    @property
    def answer(self) -> Counter[tuple[str, str]]:
        """Current results, as a bag of subjects and values."""
        return Counter((row["s"].value, row["v"].value) for row in self.live.answer)

    @property
    def connected(self) -> bool:
        """Whether the subscription is live."""
        return self.live.state.name == "LIVE"


async def connect_clients(url: str, may_reconnect: asyncio.Event) -> list[RecordingClient]:
    """Create and subscribe CLIENTS clients, at most fifty at a time."""
    clients = [RecordingClient(url, may_reconnect) for _ in range(CLIENTS)]
    semaphore = asyncio.Semaphore(50)

    async def subscribe(client: RecordingClient) -> None:
        async with semaphore:
            await client.subscribe_to_values()

    await asyncio.gather(*(subscribe(client) for client in clients))
    return clients


async def disconnect_and_reconnect_all(broker: RunningBroker, *, resumed: bool) -> list[RecordingClient]:
    """Disconnect all clients, change the results, and check each client's notifications after it reconnects."""
    async with Publisher(broker) as publisher:
        await publisher.update("INSERT DATA { <urn:kept> <urn:v> 0 . <urn:gone> <urn:v> 1 }")
        may_reconnect = asyncio.Event()
        clients = await connect_clients(broker.ws, may_reconnect)
        await publisher.update("INSERT DATA { <urn:more> <urn:v> 2 }")
        await until(lambda: all(len(client.notifications) == 1 for client in clients))
        spuids = [client.live.spuid for client in clients]

        for client in clients:
            client.abort_connection()
        await publisher.wait_for_health(subscriptions=0, sockets=0, away=CLIENTS if resumed else 0)
        for number in range(20):
            await publisher.update(
                f"DELETE {{ <urn:new> <urn:v> ?o }} INSERT {{ <urn:new> <urn:v> {number} }} "
                "WHERE { OPTIONAL { <urn:new> <urn:v> ?o } }"
            )
        await publisher.update("DELETE DATA { <urn:gone> <urn:v> 1 }")
        may_reconnect.set()
        await until(lambda: all(len(f.notifications) == 2 and f.connected for f in clients))

        assert [client.live.spuid == spuid for client, spuid in zip(clients, spuids, strict=True)] == [
            resumed
        ] * CLIENTS
        assert {client.live.sequence for client in clients} == {2 if resumed else 0}
        for client in clients:
            delta = client.notifications[1].delta
            changes = [
                Counter({row[0].value: times for row, times in side.items()}) for side in (delta.added, delta.removed)
            ]
            assert changes == [Counter(["urn:new"]), Counter(["urn:gone"])]
        await publisher.wait_for_health(subscriptions=CLIENTS, away=0, sockets=CLIENTS)

        await publisher.update("INSERT DATA { <urn:last> <urn:v> 3 }")
        await until(lambda: all(len(client.notifications) == 3 for client in clients))
        expected = {("urn:kept", "0"), ("urn:more", "2"), ("urn:new", "19"), ("urn:last", "3")}
        assert all(client.answer == Counter(expected) for client in clients)
        assert {client.live.sequence for client in clients} == {3 if resumed else 1}
        assert {client.initial_results_count for client in clients} == {1}
        await asyncio.gather(*(client.subscriber.close() for client in clients))
        await publisher.wait_for_health(subscriptions=0, away=0, sockets=0)
    return clients


async def test_clients_that_resume_in_time_get_one_notification_with_the_missed_changes(
    start: Callable[..., RunningBroker],
) -> None:
    raise_open_file_limit(3000)
    broker = start("limits.resume_s=600", "websocket.open_timeout_s=90")
    clients = await disconnect_and_reconnect_all(broker, resumed=True)
    assert {client.notifications[1].sequence for client in clients} == {2}


async def test_clients_that_resume_too_late_resubscribe_and_report_the_missed_changes(
    start: Callable[..., RunningBroker],
) -> None:
    raise_open_file_limit(3000)
    broker = start("limits.resume_s=0.2", "websocket.open_timeout_s=90")
    clients = await disconnect_and_reconnect_all(broker, resumed=False)
    assert {client.notifications[1].sequence for client in clients} == {0}
