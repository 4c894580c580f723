"""The load patterns of SEPA's stress tests, with their exact notification counts. Docstrings name the SEPA test."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import TYPE_CHECKING

import pytest
from stress.peers import Listener, Publisher, close_all, fold, open_listeners
from support.waiting import until

if TYPE_CHECKING:
    from collections.abc import Callable

    from support.running import RunningBroker

pytestmark = pytest.mark.slow

N = 10
GRAPH = "<http://stress.example/graph>"
ALL_QUERY = f"SELECT * WHERE {{ GRAPH {GRAPH} {{ ?x ?y ?z }} }}"
VAIMEE = f'SELECT * WHERE {{ GRAPH {GRAPH} {{ ?x ?y "ვაიმეე" }} }}'


def query_for(name: str) -> str:
    """Build the query that selects the values of one producer."""
    return f"SELECT * WHERE {{ GRAPH {GRAPH} {{ <urn:{name}> <urn:p> ?random }} }}"


def update_for(name: str) -> str:
    """Build an update that replaces a producer's value with a random IRI."""
    return (
        f"DELETE {{ GRAPH {GRAPH} {{ <urn:{name}> <urn:p> ?o }} }} WHERE {{ GRAPH {GRAPH} "
        f"{{ <urn:{name}> <urn:p> ?o }} }} ;"
        f" INSERT {{ GRAPH {GRAPH} {{ <urn:{name}> <urn:p> ?new }} }} "
        "WHERE { BIND(IRI(CONCAT('urn:random:', STRUUID())) AS ?new) }"
    )


async def open_subscribed_listeners(url: str, queries: list[str]) -> list[Listener]:
    """Open one socket for each query, and subscribe concurrently."""
    listeners = await open_listeners(url, len(queries))
    await asyncio.gather(*(listener.subscribe(query) for listener, query in zip(listeners, queries, strict=True)))
    return listeners


async def publish(publisher: Publisher, update: str, times: int) -> None:
    """Send an update `times` times in sequence."""
    for _ in range(times):
        await publisher.update(update)


def subscribe_url(broker: RunningBroker, port: str) -> str:
    """Return the subscribe URL on the WebSocket port or the HTTP port."""
    return broker.ws if port == "ws" else f"{broker.http.replace('http', 'ws', 1)}/subscribe"


@pytest.mark.parametrize("port", ["ws", "http"])
async def test_concurrent_subscriptions_each_get_initial_results_once(
    start: Callable[..., RunningBroker], port: str
) -> None:
    """Subscribe3xN."""
    broker = start()
    async with Publisher(broker) as publisher:
        listeners = await open_subscribed_listeners(
            subscribe_url(broker, port), [ALL_QUERY, query_for("a"), query_for("b")] * N
        )
        await publisher.wait_for_health(subscriptions=3 * N, sockets=3 * N)
        assert [len(listener.notifications) for listener in listeners] == [1] * (3 * N)
        assert len({listener.notifications[0]["spuid"] for listener in listeners}) == 3 * N
        await close_all(listeners)
        await publisher.wait_for_health(subscriptions=0, sockets=0)


@pytest.mark.parametrize("port", ["ws", "http"])
async def test_every_subscriber_is_notified_of_every_update(start: Callable[..., RunningBroker], port: str) -> None:
    """NotifyNxN."""
    broker = start()
    async with Publisher(broker) as publisher:
        listeners = await open_subscribed_listeners(subscribe_url(broker, port), [query_for("a")] * N)
        await asyncio.gather(*(publish(publisher, update_for("a"), N) for _ in range(N)))
        await asyncio.gather(*(listener.wait_for_notifications(1 + N * N) for listener in listeners))
        assert sum(len(listener.notifications) for listener in listeners) == N + N**3
        current_rows = await publisher.rows(query_for("a"))
        assert [list(fold(listener.notifications).values()) for listener in listeners] == [[current_rows]] * N
        await close_all(listeners)


async def test_malformed_updates_cause_no_notifications(start: Callable[..., RunningBroker]) -> None:
    """NotifyNx2N with malformed updates."""
    broker = start()
    malformed = f"DELETE {{ GRAPH {GRAPH} {{ ?x ?y }} }} WHERE {{ GRAPH {GRAPH} {{ ?y ?z }} }}"

    async def publish_malformed(publisher: Publisher) -> list[int]:
        return [await publisher.post(malformed) for _ in range(N)]

    async with Publisher(broker) as publisher:
        listeners = await open_subscribed_listeners(broker.ws, [query_for("a")] * N)
        refused = asyncio.gather(*(publish_malformed(publisher) for _ in range(N)))
        await asyncio.gather(*(publish(publisher, update_for("a"), N) for _ in range(N)))
        assert await refused == [[400] * N] * N
        await asyncio.gather(*(listener.wait_for_notifications(1 + N * N) for listener in listeners))
        assert sum(len(listener.notifications) for listener in listeners) == N + N**3
        await close_all(listeners)


async def test_subscribers_are_notified_only_of_matching_updates(start: Callable[..., RunningBroker]) -> None:
    """Notify3Nx2N."""
    broker = start()
    async with Publisher(broker) as publisher:
        listeners = await open_subscribed_listeners(
            broker.ws, [ALL_QUERY] * N + [query_for("a")] * N + [query_for("b")] * N
        )
        await asyncio.gather(*(publish(publisher, update_for(name), N) for name in ("a", "b") for _ in range(N)))
        expected = [1 + 2 * N * N] * N + [1 + N * N] * (2 * N)
        await asyncio.gather(
            *(one.wait_for_notifications(count) for one, count in zip(listeners, expected, strict=True))
        )
        assert sum(len(listener.notifications) for listener in listeners) == 4 * N**3 + 3 * N
        for listener, query in zip(
            listeners, [ALL_QUERY] * N + [query_for("a")] * N + [query_for("b")] * N, strict=True
        ):
            assert list(fold(listener.notifications).values()) == [await publisher.rows(query)]
        await close_all(listeners)


async def test_megabyte_of_initial_results_arrives_as_one_message(
    start: Callable[..., RunningBroker],
) -> None:
    """hugeX100."""
    broker = start()
    huge = f"SELECT * WHERE {{ GRAPH {GRAPH} {{ ?x <urn:huge> ?z }} }}"
    lorem = ("Lorem ipsum dolor sit amet, consectetuer adipiscing elit. " * 160)[:9000]
    async with Publisher(broker) as publisher:
        before = await Listener.open(broker.ws)
        await before.subscribe(huge)
        for n in range(100):
            await publisher.update(f"INSERT {{ GRAPH {GRAPH} {{ _:s <urn:huge> '{n:03}{lorem}' }} }} WHERE {{}}")
        await before.wait_for_notifications(101)
        async with await Listener.open(broker.ws) as after:
            first = await after.subscribe(huge)
            rows = first["addedResults"]["results"]["bindings"]
            assert Counter(row["z"]["value"] for row in rows) == Counter(f"{n:03}{lorem}" for n in range(100))
            assert after.largest_message_size > 900_000
            assert len(after.notifications) == 1
            assert list(fold(after.notifications).values()) == list(fold(before.notifications).values())
        await before.close()


@pytest.mark.slow
async def test_subscribing_during_updates_misses_no_change(start: Callable[..., RunningBroker]) -> None:
    broker = start()

    async def come_and_go(listener: Listener) -> None:
        first = await listener.subscribe(ALL_QUERY, "first")
        await listener.unsubscribe(first["spuid"])
        count = sum(received["spuid"] == first["spuid"] for received in listener.notifications)
        await listener.subscribe(ALL_QUERY, "second")
        assert sum(received["spuid"] == first["spuid"] for received in listener.notifications) == count

    async with Publisher(broker) as publisher:
        listeners = await open_listeners(broker.ws, 40)
        racing = [publish(publisher, update_for(f"race{n}"), 50) for n in range(10)]
        await asyncio.gather(*racing, *(come_and_go(listener) for listener in listeners))
        await publisher.wait_for_health(subscriptions=40, sockets=40)
        await publisher.update(update_for("last"))
        current_rows = await publisher.rows(ALL_QUERY)
        assert sum(current_rows.values()) == 11
        for listener in listeners:
            spuid = next(received["spuid"] for received in listener.notifications if received.get("alias") == "second")
            await until(lambda received=listener.notifications, spuid=spuid: fold(received)[spuid] == current_rows)
            assert len(fold(listener.notifications)) == 2
        await close_all(listeners)
        await publisher.wait_for_health(subscriptions=0, sockets=0)


async def test_thousand_updates_give_thousand_notifications_in_order(
    start: Callable[..., RunningBroker],
) -> None:
    """produceX1000."""
    broker = start()
    async with Publisher(broker) as publisher, await Listener.open(broker.ws) as listener:
        await listener.subscribe("SELECT ?n WHERE { <urn:counter> <urn:is> ?n }")
        for n in range(1000):
            await publisher.update(
                f"DELETE {{ ?c <urn:is> ?old }} INSERT {{ ?c <urn:is> {n} }} "
                "WHERE { BIND(<urn:counter> AS ?c) OPTIONAL { ?c <urn:is> ?old } }"
            )
        await listener.wait_for_notifications(1001)
        values = [
            received["addedResults"]["results"]["bindings"][0]["n"]["value"] for received in listener.notifications[1:]
        ]
        assert values == [str(n) for n in range(1000)]
        (results,) = fold(listener.notifications).values()
        assert results.total() == 1


async def test_deleting_and_inserting_the_same_triple_causes_no_notification(
    start: Callable[..., RunningBroker],
) -> None:
    """VAIMEE."""
    broker = start()
    update = (
        f"DELETE {{ GRAPH {GRAPH} {{ <urn:SV> <urn:PV> ?o }} }} WHERE {{ GRAPH {GRAPH} {{ <urn:SV> <urn:PV> ?o }} }} ; "
        f'INSERT DATA {{ GRAPH {GRAPH} {{ <urn:SV> <urn:PV> "ვაიმეე" }} }}'
    )
    async with Publisher(broker) as publisher, await Listener.open(broker.ws) as listener:
        await publisher.update(update)
        await publisher.update(f"DELETE {{ GRAPH {GRAPH} {{ ?x ?y ?z }} }} WHERE {{ GRAPH {GRAPH} {{ ?x ?y ?z }} }}")
        first = await listener.subscribe(VAIMEE)
        assert first["addedResults"]["results"]["bindings"] == []
        await publisher.update(update)
        await listener.wait_for_notifications(2)
        received = listener.notifications[1]
        assert [row["x"]["value"] for row in received["addedResults"]["results"]["bindings"]] == ["urn:SV"]
        assert received["removedResults"]["results"]["bindings"] == []
        for _ in range(10):
            await publisher.update(update)
        await publisher.update(f'INSERT DATA {{ GRAPH {GRAPH} {{ <urn:other> <urn:PV> "ვაიმეე" }} }}')
        await listener.wait_for_notifications(3)
        assert listener.notifications[2]["sequence"] == 2


async def test_subscriber_sees_every_concurrent_increment(start: Callable[..., RunningBroker]) -> None:
    broker = start()
    add_one = "DELETE { ?c <urn:n> ?n } INSERT { ?c <urn:n> ?more } WHERE { ?c <urn:n> ?n BIND(?n + 1 AS ?more) }"
    async with Publisher(broker) as publisher, await Listener.open(broker.ws) as listener:
        await publisher.update("INSERT DATA { <urn:c> <urn:n> 0 }")
        await listener.subscribe("SELECT ?n WHERE { <urn:c> <urn:n> ?n }")
        await asyncio.gather(*(publish(publisher, add_one, 25) for _ in range(8)))
        await listener.wait_for_notifications(201)
        values = [
            received["addedResults"]["results"]["bindings"][0]["n"]["value"] for received in listener.notifications
        ]
        assert values == [str(n) for n in range(201)]


async def test_concurrent_clear_graph_and_insert_data_requests_do_not_deadlock(
    start: Callable[..., RunningBroker],
) -> None:
    broker = start()
    fill = " . ".join(f"<urn:s{n}> <urn:p> {n}" for n in range(50))
    async with Publisher(broker) as publisher, await Listener.open(broker.ws) as listener:
        await listener.subscribe(ALL_QUERY)
        clearing = [publish(publisher, f"CLEAR SILENT GRAPH {GRAPH}", 20) for _ in range(8)]
        filling = [publish(publisher, f"INSERT DATA {{ GRAPH {GRAPH} {{ {fill} }} }}", 20) for _ in range(8)]
        await asyncio.gather(*clearing, *filling)
        current_rows = await publisher.rows(ALL_QUERY)
        await until(lambda: list(fold(listener.notifications).values()) == [current_rows])
        assert current_rows.total() in {0, 50}
