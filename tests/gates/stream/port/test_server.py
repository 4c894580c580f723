"""Tests for the stream port's endpoints, over real sockets."""

from __future__ import annotations

import asyncio
import gzip
import json
import ssl

import pytest
from support.certificates import LocalAuthority
from support.loop_control import advance_loop_clock
from support.waiting import until

from triplewire.broker.errors import Unauthorized
from triplewire.broker.rights import Access, Rights, Scope
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import encode_event
from triplewire.gates.origins import OriginPolicy
from triplewire.gates.stream.port import server
from triplewire.gates.stream.port.connections import bind_sockets

from ..serving import Client, item, on_uvloop, serving

DEFLATE = "Accept-Encoding: deflate;q=1, identity;q=0.5"


async def test_consumer_receives_published_batch_as_one_chunk():
    async with serving() as port:
        consumer = await port.follow()
        assert consumer.headers["content-type"] == "application/ztreamy-stream"
        assert consumer.headers["transfer-encoding"] == "chunked"
        assert consumer.headers["cache-control"] == "no-store"
        assert consumer.headers["vary"] == "Accept, Accept-Encoding, Origin"
        assert consumer.headers["x-accel-buffering"] == "no"
        assert consumer.headers["access-control-allow-origin"] == "*"
        assert "content-encoding" not in consumer.headers
        assert await port.post([item(1), item(2)]) == 200
        text = await consumer.chunk()
        first, second = EventReader().feed(text)
        assert (first.event_id, second.event_id) == ("1", "2")
        assert first.aggregator_ids == (port.stream.source_id,)
        assert text == encode_event(first) + encode_event(second)


@pytest.mark.parametrize(
    ("path", "accept_encoding", "deflated"),
    [
        ("/events/stream", "", False),
        ("/events/stream", "deflate;q=1, identity;q=0.5", True),
        ("/events/stream", "gzip, deflate, br", True),
        ("/events/stream", "identity", False),
        ("/events/stream", "gzip", False),
        ("/events/stream", "*", True),
        ("/events/stream", "deflate;q=0", False),
        ("/events/stream", "deflate;q=0.12345, identity;q=1", False),
        ("/events/stream", "deflate;q=x", False),
        ("/events/compressed", "identity", True),
        ("/events/compressed", "", True),
        ("/events/priority", "deflate", False),
    ],
)
async def test_compression_is_chosen_by_endpoint_and_accept_encoding(path, accept_encoding, deflated):
    async with serving() as port:
        consumer = await port.follow(path, f"Accept-Encoding: {accept_encoding}")
        assert (consumer.headers.get("content-encoding") == "deflate") is deflated
        await port.publish(1, 2)
        assert await consumer.ids(2) == ["1", "2"]


@pytest.mark.slow
@on_uvloop
async def test_compressed_consumers_joining_at_any_time_decode_all_events():
    async with serving() as port:
        consumers, expected = [], []
        for number in range(60):
            if number % 3 == 0:
                seen = f"?last-seen={number - 2}" if number > 2 and number % 2 else ""
                consumers.append(await port.follow(f"/events/compressed{seen}"))
                expected.append([str(n) for n in range(number - 1 if seen else number, 60)])
            await port.publish(number, body=b"%d " % number * 400)
            await until(lambda: port.stream.last_sent_event_number == port.stream.history.last_event_number)
        for consumer, ids in zip(consumers, expected, strict=True):
            assert await consumer.ids(len(ids)) == ids
            assert consumer.nothing_more()


@pytest.mark.parametrize("access", ["stream", "compressed", "priority"])
async def test_reconnecting_consumer_gets_missed_events_then_live_events(access):
    async with serving({"window_s": 60, "max_window_s": 60}) as port:
        await port.publish(1, 2, 3)
        await until(lambda: port.stream.last_sent_event_number)
        await port.publish(4)  # waits in the window
        back = await port.follow(f"/events/{access}?last-seen=2")
        lost = await port.follow(f"/events/{access}?last-seen=never-heard-of")
        newest = await port.follow(f"/events/{access}?past-events-limit=1")
        await port.publish(5)
        await advance_loop_clock(60)
        assert await back.ids(3) == ["3", "4", "5"]
        assert await lost.ids(5) == ["1", "2", "3", "4", "5"]
        newest_ids = await newest.ids(2 if access == "priority" else 3)
        assert newest_ids == ["3", "4", "5"][-len(newest_ids) :]
        assert await port.post([item(6)]) == 200
        await advance_loop_clock(60)
        for consumer in (back, lost, newest):
            assert await consumer.ids(1) == ["6"]
            assert consumer.nothing_more()


async def test_consumer_resuming_from_an_event_in_the_unsent_batch_gets_only_later_events():
    async with serving({"window_s": 60, "max_window_s": 60}) as port:
        await port.publish(1)
        await until(lambda: port.stream.last_sent_event_number)
        await port.publish(2, 3)
        consumer = await port.follow("/events/stream?last-seen=2")
        compressed = await port.follow("/events/compressed?last-seen=2")
        await advance_loop_clock(60)
        assert await consumer.ids(1) == ["3"]
        await port.publish(4)
        await advance_loop_clock(60)
        assert await consumer.ids(1) == ["4"]
        assert await compressed.ids(2) == ["3", "4"]


async def test_priority_endpoint_has_no_batching_delay():
    async with serving({"window_s": 600, "max_window_s": 600}) as port:
        await port.publish(1)
        await until(lambda: port.stream.last_sent_event_number)
        relay = await port.follow("/events/priority")
        await port.publish(2)
        assert await relay.ids(1) == ["2"]
        assert port.stream.last_sent_event_number == 1


async def test_line_delimited_json_has_the_same_events_plain_and_compressed():
    async with serving() as port:
        plain = await port.follow("/events/stream", "Accept: application/x-ldjson")
        compressed = await port.follow("/events/compressed", "Accept: application/x-ldjson")
        assert compressed.headers["content-type"] == "application/x-ldjson"
        await port.publish(1, 2)
        text = await plain.text()
        assert await compressed.text() == text
        assert text.endswith(b"\r\n")
        assert [json.loads(line)["Event-Id"] for line in text.splitlines()] == ["1", "2"]


async def test_server_sent_events_resume_from_last_event_id():
    async with serving() as port:
        await port.publish(1, 2)
        page = await port.follow("/events/stream?last-seen=0", "Accept: text/event-stream", "Last-Event-ID: 1", DEFLATE)
        assert page.headers["content-type"] == "text/event-stream"
        assert "content-encoding" not in page.headers
        first, second = (await page.text()).decode().split("\n")[:2]
        assert first == "id: 2"
        assert json.loads(second.removeprefix("data: "))["Body"] == "<a> <b> <c> ."


@on_uvloop
async def test_http_1_0_response_is_not_chunked():
    async with serving() as port:
        plain = await port.follow(version="1.0")
        compressed = await port.follow("/events/compressed", version="1.0")
        assert "transfer-encoding" not in plain.headers
        assert plain.headers["connection"] == "close"
        await port.publish(1)
        wire = encode_event(port.stream.history.entries_after_event_number(0).entries[0].event)
        assert await plain.reader.readexactly(len(wire)) == wire
        assert await compressed.reader.readexactly(2) == b"\x78\x9c"


async def test_long_poll_returns_available_events_or_waits_for_next_batch():
    async with serving() as port:
        client = await port.connect()
        await client.ask("GET", "/events/long-polling")
        await until(lambda: port.server._consumers)
        await port.publish(1, 2)
        assert await client.head() == 200
        assert [each.event_id for each in EventReader().feed(await client.body())] == ["1", "2"]
        await client.ask("GET", "/events/long-polling?last-seen=1", "Accept: application/json, */*")
        assert await client.head() == 200
        assert [each["Event-Id"] for each in json.loads(await client.body())] == ["2"]
        await client.ask("GET", "/events/long-polling?last-seen=1", "Accept-Encoding: gzip")
        await client.head()
        assert b"Event-Id: 2" in gzip.decompress(await client.body())
        await until(lambda: not port.server._consumers)


async def test_long_poll_pages_through_large_history(monkeypatch):
    monkeypatch.setattr(server, "_MAX_EVENTS_PER_POLL", 2)
    async with serving() as port:
        await port.publish(1, 2, 3, 4, 5)
        client, last, received = await port.connect(), "unknown", []
        for _ in range(3):
            await client.ask("GET", f"/events/long-polling?last-seen={last}")
            assert await client.head() == 200
            received.append([each.event_id for each in EventReader().feed(await client.body())])
            last = received[-1][-1]
        assert received == [["1", "2"], ["3", "4"], ["5"]]
        await client.ask("GET", "/events/long-polling?past-events-limit=3")
        await client.head()
        assert [each.event_id for each in EventReader().feed(await client.body())] == ["3", "4", "5"]


async def test_non_blocking_long_poll_without_events_returns_an_empty_response():
    async with serving() as port:
        client = await port.connect()
        path = "/events/long-polling?past-events-limit=5&non-blocking=1"
        await client.ask("GET", path, "Accept: application/json")
        await client.head()
        assert await client.body() == b"[]"
        await client.ask("GET", path)
        await client.head()
        assert client.headers["content-length"] == "0"


@pytest.mark.slow
async def test_long_poll_times_out_with_empty_response():
    async with serving(gate={"poll_s": 0.01}) as port:
        client = await port.connect()
        await client.ask("GET", "/events/long-polling")
        assert await client.head() == 200
        assert client.headers["content-length"] == "0"


@on_uvloop
async def test_disconnected_clients_are_removed_while_stream_is_idle():
    async with serving() as port:
        for path in ("stream", "compressed", "priority"):
            await port.follow(f"/events/{path}")
        poll = await port.connect()
        await poll.ask("GET", "/events/long-polling")
        await until(lambda: len(port.server._consumers) == 3)
        for client in port.clients:
            await client.close()
        await until(lambda: not port.server._consumers and not port.server.consumer_count)
        assert not port.server._connections


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("GET", "/", 404),
        ("GET", "/events", 404),
        ("GET", "/events/", 404),
        ("GET", "/events/next", 404),
        ("GET", "/events/short-lived", 404),
        ("GET", "/other/stream", 404),
        ("POST", "/other/publish", 404),
        ("GET", "/events/stream?past-events-limit=-1", 404),
        ("GET", "/events/stream?past-events-limit=many", 404),
        ("GET", "/events/long-polling?past-events-limit=x", 404),
        ("POST", "/events/stream", 405),
        ("DELETE", "/events/publish", 405),
        ("GET", "/events/publish", 405),
        ("GET", "/events/publish-cont", 405),
        ("POST", "/events/publish", 400),
    ],
)
async def test_invalid_path_or_method_gets_error_and_keeps_connection(method, path, status):
    async with serving() as port:
        client = await port.request(method, path)
        assert client.status == status
        error = await client.error()
        assert (error["status_code"], client.headers["access-control-allow-origin"]) == (status, "*")
        assert ("allow" in client.headers) is (status == 405)
        await client.ask("GET", "/events/stream")
        assert await client.head() == 200


async def test_head_returns_headers_and_options_allows_cors():
    async with serving() as port:
        client = await port.request("HEAD", "/events/compressed")
        assert client.headers["content-encoding"] == "deflate"
        await client.ask("OPTIONS", "/events/publish", "Access-Control-Request-Method: POST")
        assert await client.head() == 200
        assert client.headers["access-control-allow-origin"] == "*"
        assert "POST" in client.headers["access-control-allow-methods"]
        assert "content-type" in client.headers["access-control-allow-headers"].lower()


@pytest.mark.parametrize(
    ("method", "path", "status", "vary"),
    [
        ("GET", "/events/stream", 200, "Accept, Accept-Encoding, Origin"),
        ("GET", "/events/long-polling?past-events-limit=1", 200, "Accept, Accept-Encoding, Origin"),
        ("GET", "/streams", 200, "Accept, Origin"),
        ("OPTIONS", "/events/publish", 200, "Origin"),
        ("GET", "/missing/stream", 404, "Origin"),
    ],
)
async def test_responses_and_refusals_vary_by_origin(method, path, status, vary):
    policy = OriginPolicy(frozenset(), allows_local_pages=True, known_hostnames=frozenset())
    async with serving(origin_policy=policy, render_stream_list=lambda *_: (b"{}", "application/json")) as port:
        assert await port.post([item(1)]) == 200
        for headers in ((), ("Origin: http://localhost:3000",)):
            allowed = await port.request(method, path, *headers)
            assert (allowed.status, allowed.headers["vary"]) == (status, vary)
        refused = await port.request(method, path, "Origin: http://page.example")
        assert (refused.status, refused.headers["vary"]) == (403, "Origin")
        assert (await refused.error())["error"] == "origin_not_allowed"


async def test_consumer_over_limit_gets_503_with_retry_after():
    """Ztreamy's clients never reconnect after a 4xx."""
    async with serving(gate={"consumers": 1}) as port:
        await port.follow()
        client = await port.request("GET", "/events/stream")
        assert client.status == 503
        assert client.headers["retry-after"] == "1"
        await port.clients[0].close()
        await until(lambda: not port.server.consumer_count)
        await port.follow()


async def test_connection_over_socket_limit_gets_503():
    async with serving(limits={"sockets": 1}) as port:
        await port.connect()
        client = await port.connect()
        assert await client.head() == 503


async def test_idle_connections_time_out_but_streaming_consumers_stay_connected():
    async with serving(gate={"header_timeout_s": 40, "keep_alive_s": 40}) as port:
        silent = await port.connect()
        idle = await port.request("GET", "/")
        await idle.body()
        consumer = await port.follow()
        await advance_loop_clock(41)
        for client in (silent, idle):
            with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
                await asyncio.wait_for(client.reader.readexactly(1), 30)
        await port.publish(1)
        assert await consumer.ids(1) == ["1"]


@on_uvloop
async def test_server_shutdown_ends_responses_cleanly():
    async with serving() as port:
        plain, compressed = await port.follow(), await port.follow("/events/compressed")
        poll = await port.connect()
        await poll.ask("GET", "/events/long-polling")
        await until(lambda: len(port.server._consumers) == 2)
        await port.server.close()
        for consumer in (plain, compressed):
            assert await consumer.chunk() == b""
            assert await consumer.reader.read() == b""
        assert await poll.head() == 200
        assert port.server.consumer_count == 0


async def test_closing_stream_ends_its_consumers():
    async with serving() as port:
        consumer = await port.follow()
        await port.publish(1)
        port.stream.close()
        assert await consumer.ids(1) == ["1"]
        assert await consumer.chunk() == b""
        assert (await port.request("GET", "/events/stream")).status == 404


ACCESS_BY_TOKEN = {
    "all": Access("ann"),
    "other": Access("bob", rights=Rights(consumable_streams=frozenset({"x"}), publishable_streams=frozenset({"x"}))),
    "query": Access("cyd", scopes=frozenset({Scope.QUERY})),
}


class FixedTokenAuthority:
    """An authority that knows three tokens."""

    def get_cached_token_access(self, token):
        return None

    async def verify_token(self, token):
        if token not in ACCESS_BY_TOKEN:
            raise Unauthorized("no token")
        return ACCESS_BY_TOKEN[token]

    def add_permission_change_listener(self, changed):
        return lambda: None


@pytest.mark.parametrize(("token", "status"), [("all", 200), ("other", 403), ("query", 403), ("wrong", 401), ("", 401)])
async def test_stream_request_gets_401_without_a_valid_token_and_403_without_scope_or_rights(token, status):
    async with serving(authority=FixedTokenAuthority()) as port:
        header = f"Authorization: Bearer {token}" if token else "X-No: token"
        for path in ("stream", "priority", "long-polling?non-blocking=1"):
            assert (await port.request("GET", f"/events/{path}", header)).status == status
        media_type = "application/ztreamy-event"
        assert await port.post([item(1)], "/events/publish", media_type, header) == status
        missing = await port.request("GET", "/none/stream", header)
        assert missing.status == (404 if status == 200 else status)


@pytest.mark.slow
@on_uvloop
async def test_fast_and_slow_tls_consumers_receive_all_events(tmp_path):
    authority = LocalAuthority(tmp_path)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(authority.certificate, authority.key)
    async with serving({"history_bytes": 1 << 30}, gate={"unread_bytes": 100_000}) as port:
        numbers = await port.server.start(sockets=bind_sockets("127.0.0.1", 0), tls=context)

        async def connect():
            client = Client(
                *await asyncio.open_connection("127.0.0.1", numbers[0], ssl=authority.context(), limit=1 << 20)
            )
            port.clients.append(client)
            return client

        consumers = []
        for path in ("stream", "compressed"):
            consumers.append(await connect())
            await consumers[-1].ask("GET", f"/events/{path}")
            assert await consumers[-1].head() == 200
        plain = await port.follow()
        slow = await connect()
        await slow.ask("GET", "/events/stream")
        await slow.head()
        slow.writer.transport.pause_reading()
        ids = [str(number) for number in range(150)]
        reading = [asyncio.create_task(consumer.ids(150)) for consumer in (*consumers, plain)]
        for event_id in ids:
            await port.publish(event_id, body=bytes(100_000))
            await until(lambda: port.stream.last_sent_event_number == port.stream.history.last_event_number)
        assert await asyncio.gather(*reading) == [ids, ids, ids]
        slow.writer.transport.resume_reading()
        assert await slow.ids(150) == ids
        stranger = await connect()
        stranger.writer.write(b"nonsense\r\n\r\n")
        assert await stranger.head() == 400
