"""Tests of links between two nodes in this process, over real sockets."""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from functools import partial

import httpx
import pytest
from support.certificates import LocalAuthority
from support.overlay import ImpairedLink
from support.waiting import until
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed, InvalidStatus

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import Forbidden, ProtocolError, Unauthorized
from triplewire.gates.relay.chains.counts import RelayNodeCounters
from triplewire.gates.relay.node import link, links
from triplewire.gates.relay.node.links import NODE_ID_HEADER, WEBSOCKET_SUBPROTOCOL, LinkManager
from triplewire.gates.relay.protocol.messages import LeaveStreamMessage, ResendRequest, encode_message
from triplewire.gates.relay.protocol.statuses import NeighborContact

pytestmark = pytest.mark.usefixtures("simulated_time")

VALID_TICKET = "a.good.ticket"


class RecordingHandler:
    """A link handler with its own link manager, which records what happens."""

    def __init__(self, name: str, **options):
        settings = {"port": 0, **options.pop("settings", {})}
        self.name = name
        self.counters = RelayNodeCounters()
        self.targets: dict[str, NeighborContact] = {}
        self.got: list[tuple[str, bytes]] = []
        self.ended: list[str] = []
        self.missed: list[str] = []
        self.links = LinkManager(name, RelayConfig(**settings), self, self.counters, **options)
        self.scheme = "wss" if options.get("server_tls") else "ws"

    @property
    def at(self):
        return f"{self.scheme}://127.0.0.1:{self.links.port}/links"

    def reach(self, other, ticket=VALID_TICKET):
        self.targets[other.name] = NeighborContact(other.name, other.at, ticket)
        self.links.dial(other.name)

    async def authorize_incoming_link(self, _peer, ticket):
        if ticket != VALID_TICKET:
            raise Unauthorized("the ticket is not good")

    def get_peer_url_and_ticket(self, peer):
        return self.targets.get(peer)

    def on_link_opened(self, link):
        pass

    def on_frame(self, link, message):
        if message == b"wrong":
            raise ProtocolError("that is no message")
        self.got.append((link.peer_id, message))

    def on_link_closed(self, link):
        self.ended.append(link.peer_id)

    def on_dial_failed(self, peer):
        self.missed.append(peer)


class LinkedPair:
    """Two handlers, of which `a` has dialed `b`."""

    def __init__(self, **options):
        self.a, self.b = RecordingHandler("a", **options), RecordingHandler("b", **options)

    async def __aenter__(self):
        await self.a.links.listen()
        await self.b.links.listen()
        self.a.reach(self.b)
        await until(lambda: self.a.links.get("b") and self.b.links.get("a"))
        return self

    async def __aexit__(self, *_):
        await asyncio.gather(self.a.links.close(), self.b.links.close())


@pytest.fixture
async def pair():
    async with LinkedPair() as both:
        yield both


async def test_messages_arrive_in_order_in_both_directions_and_in_few_frames(pair):
    sent = [encode_message(ResendRequest(bytes(8), number, number)) for number in range(1, 500)]
    for message in sent:
        pair.a.links.get("b").send_control_message(message)
        pair.b.links.get("a").send_batch(message)
    await until(lambda: sum(len(data) for _, data in pair.a.got) == sum(map(len, sent)))
    await until(lambda: sum(len(data) for _, data in pair.b.got) == sum(map(len, sent)))
    assert b"".join(data for _, data in pair.b.got) == b"".join(sent)
    assert b"".join(data for _, data in pair.a.got) == b"".join(sent)
    assert len(pair.b.got) < 10
    assert pair.a.counters.control_out == pair.b.counters.data_out == len(sent)


async def test_simultaneous_connections_keep_the_one_opened_by_the_node_with_the_smaller_id(pair):
    pair.b.reach(pair.a)
    for _ in range(3):
        pair.b.links.dial("a")
        await asyncio.sleep(0.05)
    assert pair.a.links.get("b").is_outgoing
    assert not pair.b.links.get("a").is_outgoing
    pair.a.links.get("b").send_control_message(b"still there")
    await until(lambda: ("a", b"still there") in pair.b.got)


async def test_lost_link_is_reopened_only_while_its_peer_is_still_a_connection_target(pair):
    old = pair.b.links.get("a")
    old.abort()
    await until(lambda: pair.b.links.get("a") not in {None, old} and pair.a.counters.links_opened == 2)
    assert "a" in pair.b.ended and "b" in pair.a.ended
    pair.a.targets.clear()
    pair.b.links.get("a").abort()
    await until(lambda: len(pair.a.links) == 0)
    assert pair.a.counters.links_opened == 2


async def test_round_trips_are_measured_at_both_ends(pair):
    await until(lambda: pair.a.links.get("b").rtt_ms > 0 and pair.b.links.get("a").rtt_ms > 0)


@pytest.mark.parametrize(
    "headers",
    [
        {},
        {NODE_ID_HEADER: "a"},
        {"Authorization": f"Bearer {VALID_TICKET}"},
        {NODE_ID_HEADER: "a", "Authorization": "Bearer bad"},
        {NODE_ID_HEADER: "a", "Authorization": f"Basic {VALID_TICKET}"},
    ],
)
async def test_link_without_a_valid_ticket_is_refused_with_401(pair, headers):
    before = pair.b.counters.links_refused
    with pytest.raises(InvalidStatus) as refused:
        await connect(pair.b.at, additional_headers=headers, subprotocols=[WEBSOCKET_SUBPROTOCOL])
    response = refused.value.response
    assert response.status_code == 401
    assert response.headers["WWW-Authenticate"].startswith("Bearer")
    assert b'"status_code": 401' in response.body
    assert pair.b.counters.links_refused == before + 1


async def test_excess_links_get_429_and_the_oldest_unauthenticated_connections_are_aborted():
    async with LinkedPair(settings={"links": 1}) as pair:
        headers = {NODE_ID_HEADER: "c", "Authorization": f"Bearer {VALID_TICKET}"}
        with pytest.raises(InvalidStatus) as refused:
            await connect(pair.b.at, additional_headers=headers, subprotocols=[WEBSOCKET_SUBPROTOCOL])
        assert refused.value.response.status_code == 429
        assert refused.value.response.headers["Retry-After"]
        strangers = [await asyncio.open_connection("127.0.0.1", pair.b.links.port) for _ in range(120)]
        await until(lambda: len(pair.b.links._unauthenticated_connections) == 100)
        assert await strangers[0][0].read() == b""  # The oldest connections were aborted.
        pair.a.links.get("b").send_control_message(b"still there")
        await until(lambda: pair.b.got)
        for _, stranger in strangers:
            stranger.close()
            with suppress(ConnectionError):
                await stranger.wait_closed()


async def test_connection_that_never_finishes_its_request_is_closed(pair):
    reader, writer = await asyncio.open_connection("127.0.0.1", pair.b.links.port)
    writer.write(b"GET /links HTTP/1.1\r\nHost: x\r\n")
    with suppress(ConnectionError):
        await asyncio.wait_for(reader.read(), 30)
    writer.close()
    await until(lambda: not pair.b.links._unauthenticated_connections)


@pytest.mark.parametrize("frame", [b"wrong", "text", 20_000_000])
async def test_invalid_frame_closes_only_its_own_link(pair, frame):
    headers = {NODE_ID_HEADER: "c", "Authorization": f"Bearer {VALID_TICKET}"}
    async with connect(
        pair.b.at, additional_headers=headers, subprotocols=[WEBSOCKET_SUBPROTOCOL], max_size=None
    ) as stranger:
        if isinstance(frame, int):  # Send only the header of a masked binary frame of that length.
            stranger.transport.write(b"\x82\xff" + frame.to_bytes(8) + bytes(4))
        else:
            await stranger.send(frame)
        with pytest.raises(ConnectionClosed):
            await stranger.recv()
        assert stranger.close_code in {1002, 1009}
    pair.a.links.get("b").send_control_message(b"still there")
    await until(lambda: ("a", b"still there") in pair.b.got)


async def test_data_sent_before_authorization_finishes_aborts_the_connection(pair):
    port = pair.b.links.port
    head = (
        f"GET /links HTTP/1.1\r\nHost: x\r\n{NODE_ID_HEADER}: c\r\nAuthorization: Bearer {VALID_TICKET}\r\nConnection: "
        "Upgrade\r\n"
    )
    head += f"Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: {WEBSOCKET_SUBPROTOCOL}\r\n"
    head += "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
    slow = asyncio.Event()

    async def admit(_peer, _ticket):
        await slow.wait()

    pair.b.authorize_incoming_link = admit
    for sent in (b"\x82\x85\0\0\0\0hello", b"\x82\xff" + (10_000_000).to_bytes(8) + bytes(2_000_000)):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(head.encode() + sent)
        with suppress(ConnectionError):
            assert await asyncio.wait_for(reader.read(), 3) == b""
        writer.close()
        with suppress(ConnectionError):
            await writer.wait_closed()
    slow.set()
    pair.a.links.get("b").send_control_message(b"still there")
    await until(lambda: ("a", b"still there") in pair.b.got)


@pytest.mark.slow
async def test_pongs_to_a_peer_that_does_not_read_are_bounded(pair):
    headers = {NODE_ID_HEADER: "c", "Authorization": f"Bearer {VALID_TICKET}"}
    async with connect(pair.b.at, additional_headers=headers, subprotocols=[WEBSOCKET_SUBPROTOCOL]) as stranger:
        await until(lambda: pair.b.links.get("c"))
        link = pair.b.links.get("c")
        stranger.transport.pause_reading()
        ping = b"\x89\xfd\0\0\0\0" + bytes(125)
        for _ in range(100_000):
            stranger.transport.write(ping * 100)
            await asyncio.sleep(0)
            if pair.b.links.get("c") is not link:
                break
            assert link._connection.transport.get_write_buffer_size() < 50_000_000
        await until(lambda: pair.b.links.get("c") is None)
        stranger.transport.abort()


async def test_slow_peer_loses_the_oldest_batches_but_no_control_message():
    async with LinkedPair(settings={"link_bytes": 300_000}) as pair:
        link = pair.a.links.get("b")
        reading = pair.b.links.get("a")._connection.transport
        reading.pause_reading()
        parcel = b"\x01" + os.urandom(99_999)
        for number in range(300):
            link.send_batch(parcel + bytes((number % 256,)))
            await asyncio.sleep(0)
            assert link.queued_bytes <= 400_000
        link.send_control_message(encode_message(LeaveStreamMessage("news")))
        assert pair.a.counters.dropped > 100
        reading.resume_reading()
        await until(lambda: any(encode_message(LeaveStreamMessage("news")) in data for _, data in pair.b.got))
        assert pair.b.got[-1][1].endswith(bytes((299 % 256,)) + encode_message(LeaveStreamMessage("news")))


async def test_link_to_a_silent_peer_is_aborted():
    pair = LinkedPair(settings={"ping_s": 0.1, "silent_s": 0.4})
    pair.b = RecordingHandler("b", settings={"ping_s": 100, "silent_s": 100})
    async with pair:
        pair.a.targets.clear()
        pair.b.links.get("a")._connection.transport.pause_reading()
        await until(lambda: "b" in pair.a.ended, 2)
        assert pair.a.counters.links_lost == 1


async def test_messages_sent_right_after_the_handshake_are_not_lost(pair, monkeypatch):
    monkeypatch.setattr(links, "_MIN_UPTIME_FOR_BACKOFF_RESET_S", 0.0)  # These links are short-lived.
    for number in range(20):
        pair.a.targets.clear()
        pair.b.links.get("a").abort()
        await until(lambda: len(pair.a.links) == len(pair.b.links) == 0)
        hello, hi = b"hello %d" % number, b"hi %d" % number
        pair.a.on_link_opened = partial(lambda text, link: link.send_control_message(text), hello)
        pair.b.on_link_opened = partial(lambda text, link: link.send_control_message(text), hi)
        pair.a.reach(pair.b)
        await until(partial(pair.b.got.__contains__, ("a", hello)))
        await until(partial(pair.a.got.__contains__, ("b", hi)))


async def test_dialing_a_peer_right_after_the_previous_attempt_ended_opens_a_link():
    a, b = RecordingHandler("a"), RecordingHandler("b")
    await b.links.listen()
    a.links.dial("b")
    asyncio.get_running_loop().call_soon(a.reach, b)  # runs in the iteration after the first task ends
    await until(lambda: a.links.get("b") and b.links.get("a"))
    await asyncio.gather(a.links.close(), b.links.close())


async def test_close_does_not_wait_for_unreachable_peers(monkeypatch):
    monkeypatch.setattr(links, "_FIRST_REDIAL_DELAY_S", 60.0)
    a, b = RecordingHandler("a"), RecordingHandler("b")
    await a.links.listen()
    for peer in ("b", "c"):
        a.targets[peer] = NeighborContact(peer, "ws://127.0.0.1:9/links", VALID_TICKET)
        a.links.dial(peer)
    await until(lambda: sorted(a.missed) == ["b", "c"])
    b.reach(a)
    await until(lambda: a.links.get("b") and b.links.get("a"))
    b.targets.clear()
    async with asyncio.timeout(3):
        await a.links.close()
    await until(lambda: b.ended == ["a"])
    assert b.counters.links_lost == 0
    await b.links.close()


async def test_process_stall_does_not_move_the_last_received_time_into_the_future(simulated_time):
    """Otherwise the peer's silence would be noticed too late."""
    async with LinkedPair(settings={"ping_s": 0.05, "silent_s": 0.5}) as pair:
        pair.a.targets.clear()
        connection = pair.a.links.get("b")._connection
        for _ in range(3):
            pair.b.links.get("a").send_control_message(b"hello")
            pair.b.links.get("a").flush()
            simulated_time.now += 0.4
            for _ in range(5):
                await asyncio.sleep(0)
                assert connection.last_received_at <= connection.loop.time()


async def test_slow_authorization_of_a_link_does_not_trigger_its_idle_timeout():
    async with LinkedPair(settings={"ping_s": 0.1, "silent_s": 0.4}) as pair:
        slow = asyncio.Event()

        async def admit(_peer, _ticket):
            await slow.wait()

        pair.b.authorize_incoming_link = admit
        c = RecordingHandler("c", settings={"ping_s": 100, "silent_s": 100})
        await c.links.listen()
        c.reach(pair.b)
        await until(lambda: pair.b.links._unauthenticated_connections)
        await asyncio.sleep(0.6)
        slow.set()
        await until(lambda: pair.b.links.get("c") and c.links.get("b"))
        await asyncio.sleep(0.2)
        assert (c.counters.links_opened, pair.b.counters.links_lost) == (1, 0)
        await c.links.close()


async def test_unreachable_peer_is_reported_and_retried():
    a, b = RecordingHandler("a"), RecordingHandler("b")
    await b.links.listen()
    port = b.links.port
    await b.links.close()
    a.targets["b"] = NeighborContact("b", f"ws://127.0.0.1:{port}/links", VALID_TICKET)
    a.links.dial("b")
    await until(lambda: len(a.missed) >= 2)
    b = RecordingHandler("b", settings={"port": port})
    await b.links.listen()
    await until(lambda: a.links.get("b"))
    await asyncio.gather(a.links.close(), b.links.close())
    assert b.ended == ["a"]


async def test_tls_link_needs_a_trusted_certificate(tmp_path):
    authority = LocalAuthority(tmp_path)
    import ssl

    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(authority.certificate, authority.key)
    async with LinkedPair(server_tls=server, client_tls=authority.context()) as pair:
        pair.a.links.get("b").send_control_message(b"hello")
        await until(lambda: pair.b.got == [("a", b"hello")])
        c = RecordingHandler("c", server_tls=server, client_tls=ssl.create_default_context())
        await c.links.listen()
        c.reach(pair.b)
        await until(lambda: c.missed)
        assert pair.b.links.get("c") is None
        c.targets.clear()
        await c.links.close()


async def test_peer_link_port_also_answers_plain_http_health_and_metrics_requests():

    async def open_page(authorization):
        return "text/plain", f"for {authorization}".encode()

    async def closed_page(authorization):
        raise Forbidden("not for you")

    end = RecordingHandler("a", pages={"/health": open_page, "/metrics": closed_page})
    await end.links.listen()
    base = f"http://127.0.0.1:{end.links.port}"
    async with httpx.AsyncClient() as http:
        found = await http.get(f"{base}/health", headers={"Authorization": "Bearer x"})
        assert (found.status_code, found.text) == (200, "for Bearer x")
        assert found.headers["Content-Type"] == "text/plain"
        refused = await http.get(f"{base}/metrics")
        assert (refused.status_code, refused.json()["error"]) == (403, "forbidden")
        assert (await http.get(f"{base}/else")).status_code == 404
        assert (await http.get(f"{base}/links")).status_code == 426
    await end.links.close()


async def test_link_that_closes_at_once_is_redialed_with_backoff(pair):
    pair.b.on_link_opened = lambda link: link.cut()
    pair.b.links.get("a").abort()
    await asyncio.sleep(1.5)
    assert 2 < pair.a.counters.links_opened < 8


async def test_link_with_simulated_jitter_delivers_messages_in_order():

    class JitteryNetwork:
        def __init__(self):
            self.delays = [0.03, 0.0, 0.02, 0.001, 0.0]
            self.sent = 0

        def hold_s(self, _peer):
            self.sent += 1
            return self.delays[self.sent % len(self.delays)]

        def loses(self, _peer):
            return self.sent % 7 == 0

    async with LinkedPair(create_link=partial(ImpairedLink, JitteryNetwork())) as pair:
        for number in range(50):
            pair.a.links.get("b").send_control_message(b"%02d" % number)
        await until(lambda: b"".join(data for _, data in pair.b.got).endswith(b"49"))
        assert b"".join(data for _, data in pair.b.got) == b"".join(b"%02d" % number for number in range(50))
        assert pair.a.links.get("b").rtt_ms >= 0


async def test_close_sends_everything_queued_first(pair):
    for number in range(1000):
        pair.a.links.get("b").send_batch(b"%04d" % number)
    await pair.a.links.close()
    await until(lambda: len(pair.b.links) == 0)
    assert b"".join(data for _, data in pair.b.got).endswith(b"0999")
    assert pair.b.counters.links_lost == 0


@pytest.mark.parametrize("leaving", ["a", "b"])
async def test_close_waits_for_a_peer_that_reads_slowly(pair, leaving):
    """Publishers have already been told that the queued events were sent."""
    here, there = (pair.a, pair.b) if leaving == "a" else (pair.b, pair.a)
    transport = there.links.get(leaving)._connection.transport
    transport.pause_reading()
    for number in range(200):
        here.links.get(there.name).send_batch(b"%04d" % number + bytes(40_000))
    ending = asyncio.create_task(here.links.close())
    await asyncio.sleep(0.5)
    transport.resume_reading()
    await ending
    await until(lambda: len(there.links) == 0)
    assert sum(len(data) for _, data in there.got) == 200 * 40_004
    assert (here.counters.links_lost, there.counters.links_lost) == (0, 0)


async def test_close_times_out_if_the_peer_does_not_read(pair, monkeypatch):
    monkeypatch.setattr(link, "SEND_QUEUE_DRAIN_TIMEOUT_S", 0.2)
    pair.b.links.get("a")._connection.transport.pause_reading()
    pair.a.links.get("b").send_batch(bytes(4_000_000))
    _, writer = await asyncio.open_connection("127.0.0.1", pair.a.links.port)
    async with asyncio.timeout(3):
        await pair.a.links.close()
    writer.close()


async def test_unexpected_error_while_opening_a_link_is_retried(monkeypatch):
    monkeypatch.setattr(links, "_FIRST_REDIAL_DELAY_S", 0.01)
    a, b = RecordingHandler("a"), RecordingHandler("b")
    tries, opened = [], a.links._connect

    async def connect_failing_once(target):
        tries.append(target)
        if len(tries) == 1:
            raise RuntimeError("a bug")
        return await opened(target)

    def fails_once(_):
        if len(tries) == 2:
            raise KeyError("another")

    a.links._connect, a.on_link_opened = connect_failing_once, fails_once
    await a.links.listen()
    await b.links.listen()
    a.reach(b)
    await until(lambda: len(tries) == 3 and a.links.get("b") is not None and b.links.get("a") is not None)
    assert (a.missed, a.ended) == (["b"], ["b"])
    await asyncio.gather(a.links.close(), b.links.close())
