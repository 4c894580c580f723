"""Slow, silent, stopped, disconnected or numerous clients leak no resources and do not disturb other clients."""

from __future__ import annotations

import asyncio
import json
import select
import signal
import socket
import subprocess
import sys
import time
from typing import TYPE_CHECKING

import pytest
from stress.peers import (
    BrokerProcess,
    Listener,
    Publisher,
    close_all,
    connect_socket,
    event_request,
    fold,
    handshake,
    open_listeners,
    raise_open_file_limit,
    read_until,
    reset,
    subscribe_frame,
    text_frame,
)
from support.waiting import until

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from support.running import RunningBroker

pytestmark = pytest.mark.slow

QUERY = "SELECT ?v WHERE { <urn:watched> <urn:v> ?v }"


def sizes(small: int, large: int) -> pytest.MarkDecorator:
    """Run a test with a small `count`, and in `make soak` with a large one."""
    return pytest.mark.parametrize("count", [small, pytest.param(large, marks=pytest.mark.soak)])


def build_update(value: str) -> str:
    """Build an update that replaces the value that QUERY selects."""
    return (
        f"DELETE {{ ?s <urn:v> ?old }} INSERT {{ ?s <urn:v> '{value}' }} "
        "WHERE { BIND(<urn:watched> AS ?s) OPTIONAL { ?s <urn:v> ?old } }"
    )


def websocket_url_on_http_port(broker: RunningBroker) -> str:
    """Return the WebSocket URL on the broker's HTTP port."""
    return f"{broker.http.replace('http', 'ws', 1)}/subscribe"


async def run_in_threads(count: int, work: Callable[[], None], *, at_once: int = 20) -> None:
    """Call a blocking function `count` times in threads."""
    semaphore = asyncio.Semaphore(at_once)

    async def one() -> None:
        async with semaphore:
            await asyncio.to_thread(work)

    await asyncio.gather(*(one() for _ in range(count)))


# Clients that do not read


def is_readable(sock: socket.socket) -> bool:
    """Check whether data or EOF has arrived. Unlike `select()`, this works for any descriptor number."""
    waiting = select.poll()
    waiting.register(sock, select.POLLIN)
    return bool(waiting.poll(0))


async def test_stalled_readers_are_disconnected_in_bounded_memory_and_others_miss_nothing(
    start: Callable[..., RunningBroker],
) -> None:
    broker = start("limits.send_queue_bytes=1000000", "limits.send_s=3")
    broker_process = BrokerProcess(broker)
    async with Publisher(broker) as publisher:
        listeners = await open_listeners(broker.ws, 10)
        for listener in listeners:
            await listener.subscribe(QUERY)
        stalled = []
        for url, opening in [
            (broker.ws, True),
            (websocket_url_on_http_port(broker), True),
            (broker.http, False),
        ] * 5:
            sock = connect_socket(url, receive_buffer=4096)
            if opening:
                sock.sendall(handshake(url))
                read_until(sock, b"\r\n\r\n")
                sock.sendall(subscribe_frame(QUERY))
            else:
                sock.sendall(event_request(broker.http, QUERY))
            stalled.append(sock)
        await publisher.wait_for_health(subscriptions=25, sockets=25)

        before, max_growth = broker_process.rss, 0
        text = "x" * 20_000
        for n in range(400):  # 8 MB per client: more than the kernel buffers and send queue hold
            await publisher.update(build_update(f"{n} {text}"))
            await listeners[0].wait_for_notifications(n + 2)
            max_growth = max(max_growth, broker_process.rss - before)
        await asyncio.gather(*(listener.wait_for_notifications(401) for listener in listeners))
        now = await publisher.rows(QUERY)
        assert all(list(fold(listener.notifications).values()) == [now] for listener in listeners)
        await publisher.wait_for_health(subscriptions=10, sockets=10)
        # 15 send queues of 1 MB, a message in each transport, and temporary memory for encoding.
        assert max_growth < 80_000_000
        for sock in stalled:
            sock.close()
        await close_all(listeners)
        await publisher.wait_for_health(subscriptions=0, sockets=0)


@pytest.fixture
def start_subscriber_process() -> Iterator[Callable[[str], subprocess.Popen[str]]]:
    """Function that starts a subscriber in a separate process, so that SIGSTOP can freeze it."""
    program = """if True:
        import sys
        from websockets.sync.client import connect
        with connect(sys.argv[1], ping_interval=None, proxy=None) as socket:
            socket.send(sys.argv[2])
            for message in socket:
                print("heard", flush=True)
    """
    started: list[subprocess.Popen[str]] = []

    def starter(url: str) -> subprocess.Popen[str]:
        subscribe = json.dumps({"subscribe": {"sparql": QUERY}})
        process = subprocess.Popen(
            [sys.executable, "-P", "-c", program, url, subscribe],
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
        )
        started.append(process)
        assert process.stdout is not None
        assert process.stdout.readline() == "heard\n"
        return process

    yield starter
    for process in started:
        process.send_signal(signal.SIGCONT)
        process.kill()
        process.wait()
        assert process.stdout is not None
        process.stdout.close()


async def test_suspended_client_process_is_disconnected_after_the_ping_timeout(
    start: Callable[..., RunningBroker], start_subscriber_process: Callable[[str], subprocess.Popen[str]]
) -> None:
    """A stopped process keeps its connection but answers no ping. Both ports drop it."""
    broker = start("websocket.ping_interval_s=1", "websocket.ping_timeout_s=2", "websocket.close_timeout_s=1")
    broker_process = BrokerProcess(broker)
    async with Publisher(broker) as publisher:
        await publisher.health()
        before = broker_process.descriptors
        for url in (broker.ws, websocket_url_on_http_port(broker)):
            process = await asyncio.to_thread(start_subscriber_process, url)
            process.send_signal(signal.SIGSTOP)
        await publisher.wait_for_health(subscriptions=0, sockets=0)
        await broker_process.wait_for_descriptors(before)


async def test_idle_subscribers_stay_connected_and_get_the_next_notification(
    start: Callable[..., RunningBroker],
) -> None:
    broker = start(
        "websocket.ping_interval_s=0.2",
        "http.event_ping_s=0.2",
        "http.keep_alive_s=3",
        "http.header_timeout_s=3",
        "http.body_timeout_s=3",
        "websocket.open_timeout_s=3",
    )
    async with Publisher(broker) as publisher:
        listeners = [await Listener.open(url) for url in (broker.ws, websocket_url_on_http_port(broker))]
        for listener in listeners:
            await listener.subscribe(QUERY)
        with connect_socket(broker.http) as stream:
            stream.sendall(event_request(broker.http, QUERY))
            await asyncio.to_thread(read_until, stream, b'"sequence":0')
            comments = b""
            while comments.count(b"\n\n") < 20:  # four seconds, longer than each timeout
                comments += await asyncio.to_thread(read_until, stream, b"\n")
            await until(lambda: all(listener.connection.pings >= 20 for listener in listeners))
            await publisher.wait_for_health(subscriptions=3, sockets=3)
            await publisher.update(build_update("at last"))
            await asyncio.to_thread(read_until, stream, b'"sequence":1')
        for listener in listeners:
            await listener.wait_for_notifications(2)
        await close_all(listeners)
        await publisher.wait_for_health(subscriptions=0, sockets=0)


# Clients that vanish


async def test_connection_reset_in_the_middle_of_a_message_affects_only_that_client(
    start: Callable[..., RunningBroker],
) -> None:
    broker = start()
    broker_process = BrokerProcess(broker)
    async with Publisher(broker) as publisher, await Listener.open(broker.ws) as healthy:
        await healthy.subscribe(QUERY)
        await publisher.health()
        before = broker_process.descriptors
        for url in (broker.ws, websocket_url_on_http_port(broker)):
            sending = connect_socket(url)
            sending.sendall(handshake(url))
            read_until(sending, b"\r\n\r\n")
            sending.sendall(text_frame("x" * 100_000)[:5_000])
            receiving = connect_socket(url, receive_buffer=4096)
            receiving.sendall(handshake(url))
            read_until(receiving, b"\r\n\r\n")
            receiving.sendall(subscribe_frame(QUERY))
            read_until(receiving, b'"sequence":0')
            await publisher.wait_for_health(subscriptions=2, sockets=3)
            await publisher.update(build_update("x" * 3_000_000))
            assert len(await asyncio.to_thread(receiving.recv, 1000)) > 0
            reset(sending)
            reset(receiving)
            await publisher.wait_for_health(subscriptions=1, sockets=1)
            await publisher.update(build_update("y"))
        with connect_socket(broker.http) as posting:
            posting.sendall(b"POST /update HTTP/1.1\r\nHost: x\r\nContent-Type: application/sparql-update\r\n")
            posting.sendall(b"Content-Length: 1000\r\n\r\nINSERT DATA {")
            reset(posting)
        await healthy.wait_for_notifications(5)
        await broker_process.wait_for_descriptors(before)


async def test_resubscribing_after_connection_resets_during_updates_gives_the_current_results(
    start: Callable[..., RunningBroker],
) -> None:
    broker = start()
    ended = False

    async def keep_writing(publisher: Publisher, name: str) -> int:
        n = 0
        while not ended:
            n += 1
            await publisher.update(f"INSERT DATA {{ <urn:{name}> <urn:n> {n} }}")
        return n

    async with Publisher(broker) as publisher:
        writing = [asyncio.create_task(keep_writing(publisher, name)) for name in ("a", "b")]
        for _ in range(20):
            listener = await Listener.open(broker.ws)
            await listener.subscribe("SELECT ?s ?n WHERE { ?s <urn:n> ?n }")
            await until(lambda received=listener.notifications: len(received) > 10)
            fold(listener.notifications)
            listener.connection.transport.abort()
        listener = await Listener.open(broker.ws)
        await listener.subscribe("SELECT ?s ?n WHERE { ?s <urn:n> ?n }")
        ended = True
        written = sum([await task for task in writing])
        await until(lambda: [rows.total() for rows in fold(listener.notifications).values()] == [written])
        assert list(fold(listener.notifications).values()) == [
            await publisher.rows("SELECT ?s ?n WHERE { ?s <urn:n> ?n }")
        ]
        await listener.close()
        await publisher.wait_for_health(subscriptions=0, sockets=0)


@sizes(400, 5000)
async def test_short_lived_clients_leak_no_resources(start: Callable[..., RunningBroker], count: int) -> None:
    broker = start()
    broker_process = BrokerProcess(broker)
    counter = iter(range(10_000_000))

    def come_and_go() -> None:
        n = next(counter)
        url = (broker.ws, websocket_url_on_http_port(broker))[n % 2]
        with connect_socket(url) as sock:
            sock.sendall(handshake(url))
            read_until(sock, b"\r\n\r\n")
            sock.sendall(subscribe_frame(QUERY))
            read_until(sock, b'"sequence":0')
            if n % 3 == 0:
                sock.sendall(b"\x88\x82\0\0\0\0\x03\xe8")  # a close frame with 1000
                while sock.recv(1024):
                    pass
            elif n % 3 == 1:
                reset(sock)

    async with Publisher(broker) as publisher, await Listener.open(broker.ws) as healthy:
        await healthy.subscribe(QUERY)
        await publisher.health()
        before = broker_process.descriptors
        memory = broker_process.rss
        for number in range(10):
            await run_in_threads(count // 10, come_and_go)
            await publisher.update(build_update(str(number)))
        await publisher.wait_for_health(subscriptions=1, sockets=1)
        await broker_process.wait_for_descriptors(before)
        await healthy.wait_for_notifications(11)
        assert broker_process.rss - memory < 50_000_000


@sizes(2000, 10_000)
async def test_connections_reset_at_any_stage_leak_no_resources(
    start: Callable[..., RunningBroker], count: int
) -> None:
    broker = start()
    broker_process = BrokerProcess(broker)
    event = event_request(broker.http, QUERY)
    ends = [
        (broker.ws, b""),
        (broker.ws, handshake(broker.ws)[:40]),
        (broker.ws, handshake(broker.ws)),
        (broker.ws, handshake(broker.ws) + subscribe_frame(QUERY)),
        (broker.http, event[:30]),
        (broker.http, event),
        (
            websocket_url_on_http_port(broker),
            handshake(websocket_url_on_http_port(broker)) + subscribe_frame(QUERY),
        ),
        (broker.http, b"GET /query?query=ASK%7B%7D HTTP/1.1\r\nHost: x\r\n\r\n"),
    ]

    def hang_up() -> None:
        for url, data in ends * 5:
            sock = connect_socket(url)
            if data:
                sock.sendall(data)
            reset(sock)

    async with Publisher(broker) as publisher, await Listener.open(broker.ws) as healthy:
        await healthy.subscribe(QUERY)
        await publisher.health()
        before, memory = broker_process.descriptors, broker_process.rss
        await run_in_threads(count // (5 * len(ends)), hang_up, at_once=8)
        await publisher.update(build_update("still there"))
        await healthy.wait_for_notifications(2)
        await publisher.wait_for_health(subscriptions=1, sockets=1)
        await broker_process.wait_for_descriptors(before)
        assert broker_process.rss - memory < 50_000_000


@sizes(1000, 5000)
async def test_silent_connections_are_closed_after_the_header_timeout(
    start: Callable[..., RunningBroker], count: int
) -> None:
    raise_open_file_limit(count + 1000)
    broker = start("http.header_timeout_s=3", "websocket.open_timeout_s=3", "websocket.close_timeout_s=1")
    broker_process = BrokerProcess(broker)
    async with Publisher(broker) as publisher, await Listener.open(broker.ws) as healthy:
        await healthy.subscribe(QUERY)
        await publisher.health()
        before = broker_process.descriptors
        silent = [connect_socket(url) for _ in range(count // 2) for url in (broker.http, broker.ws)]
        await publisher.update(build_update("meanwhile"))
        await healthy.wait_for_notifications(2)
        await until(lambda: all(map(is_readable, silent)))
        await broker_process.wait_for_descriptors(before)
        for sock in silent:
            sock.close()
        await publisher.wait_for_health(subscriptions=1, sockets=1)


def test_trickling_headers_do_not_extend_the_header_timeout(start: Callable[..., RunningBroker]) -> None:
    broker = start("http.header_timeout_s=1")
    request = b"GET /query?query=ASK%7B%7D HTTP/1.1\r\nHost: localhost\r\nX-Slow: " + b"x" * 600

    def trickle(sock: socket.socket) -> None:
        for byte in request:  # for more than 30 s
            sock.sendall(bytes([byte]))
            time.sleep(0.05)

    with connect_socket(broker.http) as sock, pytest.raises(ConnectionError):
        trickle(sock)


async def test_half_closed_connections_and_incomplete_requests_are_closed(
    start: Callable[..., RunningBroker],
) -> None:
    broker = start(
        "http.header_timeout_s=1",
        "http.body_timeout_s=1",
        "http.keep_alive_s=1",
        "http.event_ping_s=1",
        "websocket.open_timeout_s=1",
        "websocket.close_timeout_s=1",
        "websocket.ping_interval_s=1",
        "websocket.ping_timeout_s=1",
    )
    broker_process = BrokerProcess(broker)
    query = b"GET /query?query=ASK%7B%7D HTTP/1.1\r\nHost: x\r\n\r\n"
    half = b"POST /query HTTP/1.1\r\nHost: x\r\nContent-Type: application/sparql-query\r\nContent-Length: 99\r\n\r\nASK"
    # URL, bytes to send, and whether to shut down the writing side afterwards
    cases = [
        (broker.http, b"", True),
        (broker.http, query[:20], True),
        (broker.http, query, True),
        (broker.http, query, False),
        (broker.http, half, False),
        (broker.http, half, True),
        (broker.ws, b"", True),
        (broker.ws, handshake(broker.ws), True),
        (broker.ws, handshake(broker.ws)[:50], False),
        (broker.ws, handshake(broker.ws) + subscribe_frame(QUERY), True),
        (broker.ws, handshake(broker.ws) + subscribe_frame(QUERY), False),
        (websocket_url_on_http_port(broker), handshake(websocket_url_on_http_port(broker)), True),
        (websocket_url_on_http_port(broker), handshake(websocket_url_on_http_port(broker)), False),
    ]
    async with Publisher(broker) as publisher:
        before = broker_process.descriptors
        sockets = []
        for url, data, closed in cases * 5:
            sock = connect_socket(url)
            sock.sendall(data)
            if closed:
                sock.shutdown(socket.SHUT_WR)
            sockets.append(sock)
        # A half-closed client may go on reading its event stream, so only a ping shows that it has left.
        with connect_socket(broker.http) as sock:
            sock.sendall(event_request(broker.http, QUERY), socket.MSG_MORE)
            sock.shutdown(socket.SHUT_WR)
            sock.recv(65536)
        await broker_process.wait_for_descriptors(before)
        await publisher.wait_for_health(subscriptions=0, sockets=0)
        assert broker_process.waiting_to_close == 0
        for sock in sockets:
            sock.close()


# Many clients


@sizes(125, 500)
async def test_updates_notify_only_the_affected_subscriptions_among_thousands_on_many_sockets(
    start: Callable[..., RunningBroker], count: int
) -> None:
    raise_open_file_limit(1500)
    broker = start()
    sockets, private, shared = count, 10, 10

    def private_query(socket_number: int, n: int) -> str:
        return f"SELECT ?v WHERE {{ <urn:mine:{socket_number}:{n}> <urn:v> ?v }}"

    async with Publisher(broker) as publisher:
        listeners = await open_listeners(broker.ws, sockets)
        for number, listener in enumerate(listeners):
            for n in range(private):
                await listener.send(private_query(number, n), f"mine:{n}")
            for n in range(shared):
                await listener.send(f"SELECT ?v WHERE {{ <urn:ours:{n}> <urn:v> ?v }}", f"ours:{n}")
        await asyncio.gather(*(listener.wait_for_notifications(private + shared) for listener in listeners))
        await publisher.wait_for_health(subscriptions=sockets * (private + shared), sockets=sockets)

        await publisher.update("INSERT DATA { <urn:mine:123:7> <urn:v> 'for one' }")
        await listeners[123].wait_for_notifications(private + shared + 1)
        received = listeners[123].notifications[-1]
        assert received["sequence"] == 1
        assert [row["v"]["value"] for row in received["addedResults"]["results"]["bindings"]] == ["for one"]

        triples = [f"<urn:mine:{number}:{n}> <urn:v> 'all'" for number in range(sockets) for n in range(private)]
        triples += [f"<urn:ours:{n}> <urn:v> 'all'" for n in range(shared)]
        await publisher.update(f"INSERT DATA {{ {' . '.join(triples)} }}")
        expected = [2 * (private + shared) + (number == 123) for number in range(sockets)]
        await asyncio.gather(
            *(one.wait_for_notifications(count) for one, count in zip(listeners, expected, strict=True))
        )
        for number, listener in enumerate(listeners):
            row_counts = [sum(rows.values()) for rows in fold(listener.notifications).values()]
            assert sorted(row_counts) == [1] * (private + shared - (number == 123)) + [2] * (number == 123)
        await close_all(listeners)
        await publisher.wait_for_health(subscriptions=0, sockets=0)


def test_connection_over_the_socket_limit_is_refused_until_others_close(
    start: Callable[..., RunningBroker],
) -> None:
    broker = start("limits.sockets=20", "websocket.close_timeout_s=1")
    opened = []
    for _ in range(20):
        sock = connect_socket(broker.ws)
        sock.sendall(handshake(broker.ws))
        read_until(sock, b"\r\n\r\n")
        opened.append(sock)
    with connect_socket(broker.ws) as late:
        late.sendall(handshake(broker.ws))
        data = b""
        while chunk := late.recv(4096):
            data += chunk
        # Closed with 1013, try again later, or refused in HTTP.
        assert b"\x03\xf5" in data or b" 503 " in data
    for sock in opened:
        sock.close()
    deadline = time.monotonic() + 30
    while True:
        try:
            with connect_socket(broker.ws) as again:
                again.sendall(handshake(broker.ws) + subscribe_frame(QUERY))
                read_until(again, b'"sequence":0')
            break
        except (OSError, AssertionError):
            assert time.monotonic() < deadline
            time.sleep(0.1)
