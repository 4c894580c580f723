"""Tests for WebSocket consumers: the messages they receive, the input they may send, and the close codes."""

from __future__ import annotations

import asyncio
import json
import ssl
import time
import tracemalloc
from contextlib import AsyncExitStack, suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.certificates import LocalAuthority
from support.examples import examples
from support.loop_control import run_ready_tasks
from support.waiting import until
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.frames import Frame, Opcode

from triplewire.broker.rights import Access
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import encode_event
from triplewire.gates.stream.fanout import consumers
from triplewire.gates.stream.port.connections import bind_sockets

from ..serving import Client, item, on_uvloop, serving
from .test_token_expiry import FakeAuthority

NATIVE_SUBPROTOCOL = "ztreamy-stream"


def connect_websocket(port, path="/events/stream", scheme="ws", number=None, **more):
    """Connect a consumer with the websockets library."""
    more = {
        "compression": None,
        "ping_interval": None,
        "proxy": None,
        "max_size": 1 << 20,
        "open_timeout": 30,
    } | more
    return connect(f"{scheme}://127.0.0.1:{number or port.number}{path}", **more)


async def receive_events(consumer, count):
    """Receive exactly `count` events from binary messages."""
    reader, results = EventReader(), []
    while len(results) < count:
        results += reader.feed(await asyncio.wait_for(consumer.recv(), 30))
    assert len(results) == count
    return results


async def wait_for_close(consumer):
    """Discard messages until the connection closes, and return its close code and reason."""
    with suppress(ConnectionClosed):
        async with asyncio.timeout(30):
            async for _ in consumer:
                pass
    return consumer.close_code, consumer.close_reason


async def raw_websocket(port, path="/events/stream"):
    """Complete a handshake, and return a client that does not read frames by itself."""
    client = await port.connect()
    await client.ask(
        "GET",
        path,
        "Connection: Upgrade",
        "Upgrade: websocket",
        "Sec-WebSocket-Version: 13",
        "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
    )
    assert await client.head() == 101
    return client


async def test_websocket_delivers_json_text_by_default_and_binary_with_the_ztreamy_subprotocol():
    async with serving() as port:
        await port.publish("before")
        async with (
            connect_websocket(port, "/events/stream?last-seen=x") as pages,
            connect_websocket(port, subprotocols=[NATIVE_SUBPROTOCOL]) as reads,
        ):
            assert (pages.subprotocol, reads.subprotocol) == (None, NATIVE_SUBPROTOCOL)
            assert json.loads(await pages.recv())["Event-Id"] == "before"
            await port.publish(1, 2)
            lines = (await pages.recv()).splitlines()
            assert [json.loads(line)["Event-Id"] for line in lines] == ["1", "2"]
            assert [each.event_id for each in await receive_events(reads, 2)] == ["1", "2"]
        await until(lambda: not port.server.consumer_count)


async def test_priority_websocket_has_no_batching_delay():
    async with (
        serving({"window_s": 600.0, "max_window_s": 600.0}) as port,
        connect_websocket(port, "/events/priority?access_token=unused", subprotocols=[NATIVE_SUBPROTOCOL]) as now,
        connect_websocket(port) as later,
    ):
        await port.publish("first")  # starts the window
        await later.recv()
        await port.publish("a")
        results = await receive_events(now, 2)
        assert [each.event_id for each in results] == ["first", "a"]
        assert port.stream.last_sent_event_number == 1, "the second event is still in the window"


bodies = st.lists(st.binary(max_size=3000), min_size=1, max_size=6)
steps = st.lists(st.tuples(st.sampled_from(["publish", "leave", "come"]), bodies), min_size=1, max_size=12)


@settings(deadline=None, max_examples=examples(25))
@given(steps)
def test_websocket_and_http_consumers_receive_the_same_events(steps):

    async def both():
        async with serving(gate={"unread_bytes": 4096}) as port, AsyncExitStack() as stack:
            number, seen = 0, []
            chunked = await port.follow("/events/stream?last-seen=none")
            socket = await stack.enter_async_context(connect_websocket(port, subprotocols=[NATIVE_SUBPROTOCOL]))
            there = True
            expected = []
            for step, contents in steps:
                if step == "publish":
                    new = [item(f"e{number + place}", body) for place, body in enumerate(contents)]
                    number += len(new)
                    await port.stream.publish(new, "")
                    expected += await chunked.items(len(new))
                elif step == "leave" and there:
                    seen += await receive_events(socket, len(expected) - len(seen))
                    await socket.close()
                    there = False
                elif step == "come" and not there:
                    last = seen[-1].event_id if seen else "none"
                    path = f"/events/stream?last-seen={last}"
                    socket = await stack.enter_async_context(
                        connect_websocket(port, path, subprotocols=[NATIVE_SUBPROTOCOL])
                    )
                    there = True
            if there:
                seen += await receive_events(socket, len(expected) - len(seen))
                assert seen == expected
            assert seen == expected[: len(seen)]

    asyncio.run(both())


@pytest.mark.parametrize(
    ("message", "code"),
    [
        ("hello", 1003),
        (b"hello", 1003),
        ("x" * 2000, 1009),
        ("x" * 20_000, 1008),
    ],
)
async def test_data_frame_from_consumer_closes_connection(message, code):
    async with serving() as port, connect_websocket(port) as consumer:
        await consumer.send(message)
        assert (await wait_for_close(consumer))[0] == code
        await until(lambda: not port.server.consumer_count)


async def test_ping_gets_pong_and_close_is_echoed():
    async with serving() as port:
        async with connect_websocket(port) as consumer:
            for _ in range(3):
                await asyncio.wait_for(await consumer.ping(), 30)
            await port.publish(1)
            assert await consumer.recv()
            await consumer.close(1000, "enough")
            assert consumer.close_code == 1000
        client = await raw_websocket(port)
        for byte in Frame(Opcode.PING, b"slow").serialize(mask=True):
            client.writer.write(bytes([byte]))
            await run_ready_tasks()
        assert await asyncio.wait_for(client.reader.readexactly(6), 30) == Frame(Opcode.PONG, b"slow").serialize(
            mask=False
        )
        await until(lambda: port.server.consumer_count == 1)
        await client.close()
        await until(lambda: not port.server.consumer_count)


@pytest.mark.parametrize(
    "data", [b"\x81\x05hello", b"\xff" * 20, b"\x89\xfe\x01\x00" + b"x" * 300, b"GET / HTTP/1.1\r\n\r\n"]
)
async def test_invalid_frame_closes_with_1002(data):
    async with serving() as port:
        client = await raw_websocket(port)
        client.writer.write(data)
        frame = await asyncio.wait_for(client.reader.read(), 30)
        assert frame[0] == 0x88
        assert int.from_bytes(frame[2:4]) == 1002
        await client.close()
        await until(lambda: not port.server.consumer_count)


@on_uvloop
async def test_ping_flood_closes_with_1008():
    async with serving(gate={"unread_bytes": 1000}) as port:
        client = await raw_websocket(port)
        client.writer.transport.pause_reading()
        ping = Frame(Opcode.PING, b"x" * 125).serialize(mask=True)
        for _ in range(50):
            client.writer.write(ping)
        await client.writer.drain()
        await port.publish(1)
        await run_ready_tasks()
        assert port.server.consumer_count == 1
        for _ in range(100):
            client.writer.write(ping)
        client.writer.transport.resume_reading()
        everything = await asyncio.wait_for(client.reader.read(), 30)
        close = everything.rindex(b"\x88")
        assert int.from_bytes(everything[close + 2 : close + 4]) == 1008


async def test_no_data_follows_close_frame():
    judge = FakeAuthority(good=Access("client"))
    async with serving(authority=judge) as port:
        client = await raw_websocket(port, "/events/stream?access_token=good")
        await until(lambda: port.server.consumer_count == 1)
        del judge.good["good"]
        judge.notify_permissions_changed()
        frame = await asyncio.wait_for(client.reader.readexactly(2), 30)
        assert frame[0] == 0x88
        await asyncio.wait_for(client.reader.readexactly(frame[1]), 30)
        for number in range(5):
            await port.publish(number)
            await run_ready_tasks()
        client.writer.write(Frame(Opcode.CLOSE, b"\x03\xf0").serialize(mask=True))
        assert await asyncio.wait_for(client.reader.read(), 30) == b""


async def test_stream_end_and_shutdown_close_with_1001(monkeypatch):
    async with (
        serving() as port,
        connect_websocket(port, subprotocols=[NATIVE_SUBPROTOCOL]) as one,
        connect_websocket(port, "/events/priority") as other,
    ):
        await port.publish(1)
        assert len(await receive_events(one, 1)) == 1
        port.stream.close()
        assert (await wait_for_close(one))[0] == 1001
        assert (await wait_for_close(other))[0] == 1001
    async with serving() as port, connect_websocket(port) as one:
        ends = asyncio.create_task(wait_for_close(one))
        # The grace period is not waited out once the client has answered.
        monkeypatch.setattr("triplewire.gates.stream.port.server._SHUTDOWN_GRACE_S", 3600)
        await asyncio.wait_for(port.server.close(), 30)
        assert (await ends)[0] == 1001


@pytest.mark.slow
async def test_expired_or_revoked_token_closes_with_1008():
    soon = Access("client", expires_at=time.time() + 0.2)
    judge = FakeAuthority(good=Access("client"), soon=soon)
    async with (
        serving(authority=judge) as port,
        connect_websocket(port, "/events/stream?access_token=good") as one,
        connect_websocket(port, additional_headers={"Authorization": "Bearer soon"}) as other,
    ):
        await port.publish(1)
        assert await one.recv()
        assert (await wait_for_close(other))[0] == 1008
        del judge.good["good"]
        judge.notify_permissions_changed()
        assert (await wait_for_close(one))[0] == 1008


@pytest.mark.parametrize(
    ("path", "headers", "status"),
    [
        ("/events/stream", {}, 401),
        ("/events/stream?access_token=bad", {}, 401),
        ("/events/stream?access_token=", {}, 401),
        ("/events/stream?access_token=good", {"Authorization": "Bearer good"}, 401),
        ("/nothing/stream?access_token=good", {}, 404),
        ("/events/compressed?access_token=good", {}, 400),
        ("/events/stream?past-events-limit=x&access_token=good", {}, 404),
    ],
)
async def test_refused_handshake_gets_http_error_and_closes(path, headers, status):
    async with serving(authority=FakeAuthority(good=Access("client"))) as port:
        with pytest.raises(InvalidStatus) as refused:
            async with connect_websocket(port, path, additional_headers=headers):
                pass
        assert refused.value.response.status_code == status
        await until(lambda: not len(port.server._connections))


async def test_url_token_works_only_for_websocket_and_is_not_logged(caplog):
    async with serving(authority=FakeAuthority(good=Access("client"))) as port:
        assert (await port.request("GET", "/events/stream?access_token=good")).status == 401
        with caplog.at_level("DEBUG"):
            async with connect_websocket(port, "/events/stream?access_token=good"):
                pass
            with pytest.raises(InvalidStatus):
                await connect_websocket(port, "/events/stream?access_token=bad")
        # The websockets client in this test logs everything that it sends.
        ours = [record.getMessage() for record in caplog.records if record.name.startswith("triplewire")]
        assert any("401" in line for line in ours)
        assert not any("access_token" in line for line in ours)


async def test_handshake_over_consumer_limit_gets_503():
    async with serving(gate={"consumers": 1}) as port, connect_websocket(port):
        with pytest.raises(InvalidStatus) as refused:
            await connect_websocket(port)
        assert refused.value.response.status_code == 503
        assert refused.value.response.headers["Retry-After"] == "1"


@on_uvloop
@pytest.mark.parametrize("reads_again", [True, False])
async def test_slow_websocket_is_closed_with_1013_if_the_policy_for_unread_data_is_close(monkeypatch, reads_again):
    monkeypatch.setattr(consumers, "_WEBSOCKET_CLOSE_TIMEOUT_S", 3600 if reads_again else 0.05)
    async with serving(gate={"unread": "close", "unread_bytes": 1000}) as port:
        client = await raw_websocket(port)
        client.writer.transport.pause_reading()
        await until(lambda: port.server.consumer_count == 1)
        for number in range(120):
            await port.publish(number, body=b"x" * 100_000)
            await asyncio.sleep(0)
        if reads_again:
            client.writer.transport.resume_reading()
            received = b""
            while b"\x88" not in received[-130:] or b"x" * 8 in received[received.rindex(b"\x88") :]:
                chunk = await asyncio.wait_for(client.reader.read(1 << 20), 30)
                assert chunk
                received += chunk
            close = received.rindex(b"\x88")
            assert int.from_bytes(received[close + 2 : close + 4]) == 1013
            await client.close()
        await until(lambda: not port.server.consumer_count)


@on_uvloop
async def test_slow_websocket_consumer_catches_up_from_history():
    async with serving({"history_items": 1000}, gate={"unread_bytes": 1000}) as port:
        async with connect_websocket(port, "/events/stream", subprotocols=[NATIVE_SUBPROTOCOL], max_queue=1) as slow:
            await until(lambda: port.server.consumer_count == 1)
            slow.transport.pause_reading()
            for number in range(150):
                await port.publish(number, body=b"x" * 100_000)
                await asyncio.sleep(0)
            slow.transport.resume_reading()
            results = await receive_events(slow, 150)
        assert [each.event_id for each in results] == [str(number) for number in range(150)]


async def test_heartbeat_is_an_unsolicited_pong():
    async with serving() as port:
        client = await raw_websocket(port)
        await until(lambda: port.server.consumer_count == 1)
        port.stream._send_heartbeat()
        assert await asyncio.wait_for(client.reader.readexactly(2), 30) == b"\x8a\x00"
        await port.publish(1)
        assert (await asyncio.wait_for(client.reader.readexactly(1), 30)) == b"\x81"
        assert port.server.consumer_count == 1


async def test_websocket_consumer_gets_events_pongs_and_the_close_code_over_tls(tmp_path):
    authority = LocalAuthority(tmp_path)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(authority.certificate, authority.key)
    async with serving() as port:
        (number,) = await port.server.start(sockets=bind_sockets("127.0.0.1", 0), tls=context)
        async with connect_websocket(port, scheme="wss", number=number, ssl=authority.context()) as consumer:
            await port.publish(1)
            assert json.loads(await consumer.recv())["Event-Id"] == "1"
            await asyncio.wait_for(await consumer.ping(), 30)
            port.stream.close()
            assert (await wait_for_close(consumer))[0] == 1001


async def test_frames_before_handshake_response_get_400():
    """RFC 6455, 4.1 requires the client to wait."""
    async with serving() as port:
        client = await port.connect()
        head = (
            b"GET /events/stream HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
            b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        )
        client.writer.write(head + b"\x81\x80\x00\x00\x00\x00")
        assert await client.head() == 400
        assert "handshake" in (await client.error())["error_description"]


async def test_websocket_handshake_pipelined_after_a_post_succeeds():
    async with serving() as port:
        client = await port.connect()
        body = encode_event(item(1))
        await client.ask("POST", "/events/publish", "Content-Type: application/ztreamy-event", body=body)
        upgrade = ("Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13")
        await client.ask("GET", "/events/stream?last-seen=x", *upgrade, "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==")
        assert [await client.head(), await client.head()] == [200, 101]
        assert (await asyncio.wait_for(client.reader.readexactly(1), 30)) == b"\x81"
        poster = await port.request(
            "POST", "/events/publish", "Content-Type: application/ztreamy-event", *upgrade, body=body
        )
        assert poster.status == 200


@pytest.mark.slow
@on_uvloop
async def test_websocket_consumer_uses_at_most_4_kb():
    count = 300
    async with serving() as port:
        warm = [await raw_websocket(port) for _ in range(20)]
        await until(lambda: port.server.consumer_count == len(warm))
        sockets = [Client(*await asyncio.open_connection("127.0.0.1", port.number)) for _ in range(count)]
        port.clients += sockets
        tracemalloc.start()
        try:
            before = _server_memory()
            for client in sockets:
                await client.ask(
                    "GET",
                    "/events/stream",
                    "Connection: Upgrade",
                    "Upgrade: websocket",
                    "Sec-WebSocket-Version: 13",
                    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
                )
            await until(lambda: port.server.consumer_count == count + len(warm))
            for client in sockets:
                client.writer.write(Frame(Opcode.PONG, b"").serialize(mask=True))
            await run_ready_tasks()
            each = (_server_memory() - before) / count
        finally:
            tracemalloc.stop()
        assert 0 < each <= 4096


def _server_memory():
    """Return the bytes allocated by the stream gate and the websockets library, excluding the test's clients."""
    parts = [tracemalloc.Filter(True, pattern) for pattern in ("*/gates/stream/*", "*/websockets/*")]
    parts.append(tracemalloc.Filter(False, "*/tests/*"))
    return sum(each.size for each in tracemalloc.take_snapshot().filter_traces(parts).statistics("filename"))
