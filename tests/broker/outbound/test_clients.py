"""All kinds of clients follow the same rules. Only the test's proxy resolves the name `server.test`."""

import asyncio
import ssl
import sys
from base64 import b64encode
from functools import partial

import httpx
import pytest
from support.certificates import LocalAuthority
from support.feeds import FeedServer
from support.forward_proxy import ForwardProxy
from websockets.asyncio.server import serve
from websockets.exceptions import InvalidStatus

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.outbound.http import create_async_http_client, create_http_client
from triplewire.broker.outbound.requests_session import create_requests_session
from triplewire.broker.outbound.websocket import open_websocket
from triplewire.broker.runtime.tls import client_context
from triplewire.clients.streams.chunked_post import ChunkedPost
from triplewire.clients.streams.settings import StreamSettings

FAILURES = (httpx.ConnectError, OSError, ConnectionLost)


async def use_blocking_client(url, ca_file):
    with create_http_client(ca_file=ca_file, timeout=30) as client:
        return (await asyncio.to_thread(client.get, url)).status_code


async def use_async_client(url, ca_file):
    async with create_async_http_client(ca_file=ca_file, timeout=30) as client:
        return (await client.get(url)).status_code


async def use_requests(url, ca_file):
    with create_requests_session() as session:
        return (await asyncio.to_thread(session.get, url, verify=ca_file or True)).status_code


async def use_chunked_post(url, ca_file):
    post = await ChunkedPost.open(url, {}, StreamSettings(ca_file=ca_file))
    try:
        return (await post.finish(30)).status
    finally:
        await post.close()


async def use_websocket(url, ca_file):
    with pytest.raises(InvalidStatus) as refusal:
        await open_websocket(url.replace("http", "ws", 1), partial(client_context, ca_file))
    return refusal.value.response.status_code


OWN_CLIENTS = [use_blocking_client, use_async_client, use_chunked_post, use_websocket]


async def send_no_content(reader, writer):
    if b"chunked" in await reader.readuntil(b"\r\n\r\n"):
        await reader.readuntil(b"\r\n\r\n")
    writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
    writer.transport.abort()


@pytest.fixture
def proxy(monkeypatch):
    with ForwardProxy() as proxy:
        monkeypatch.setenv("all_proxy", f"http://ann:hunter2@{proxy.address}")
        yield proxy


@pytest.mark.slow
@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("use", [*OWN_CLIENTS, use_requests])
async def test_only_other_hosts_are_reached_through_the_proxy(proxy, tmp_path, use, scheme):
    authority = LocalAuthority(tmp_path)
    authority.certify(other_hosts=["server.test"])
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(authority.certificate, authority.key)
    async with await asyncio.start_server(
        send_no_content, "127.0.0.1", 0, ssl=tls if scheme == "https" else None
    ) as server:
        port = server.sockets[0].getsockname()[1]
        for host in ("127.0.0.1", "server.test"):
            assert await use(f"{scheme}://{host}:{port}/", str(authority.ca)) == 204
    (head,) = proxy.heads
    assert "server.test" in head.splitlines()[0]
    assert b64encode(b"ann:hunter2").decode() in head


@pytest.mark.parametrize("proxy_scheme", ["http", "socks5", "gopher"])
@pytest.mark.parametrize("use", OWN_CLIENTS)
async def test_failure_names_the_variable_but_not_the_password(proxy, monkeypatch, use, proxy_scheme):
    monkeypatch.setitem(sys.modules, "socksio", None)
    monkeypatch.setenv("all_proxy", f"{proxy_scheme}://ann:hunter2@{proxy.address}")
    proxy.refusal = 407
    with pytest.raises(FAILURES, match="all_proxy") as failure:
        await use("https://server.test/", None)
    assert "hunter2" not in str(failure.value)


def test_http_redirect_to_loopback_leaves_the_proxy_and_needs_no_authorities(proxy, monkeypatch):
    monkeypatch.setattr("triplewire.broker.outbound.http.client_context", None)
    with FeedServer() as feed, create_http_client(timeout=30) as client:
        feed.respond = lambda request: (302, {"location": feed.url}, b"") if "test" in request.headers["host"] else None
        url = feed.url.replace("127.0.0.1", "server.test")
        assert client.get(url).status_code == 302
        assert client.get(url, follow_redirects=True).status_code == 200
    assert (len(proxy.heads), len(feed.requests)) == (2, 3)


async def test_websocket_redirect_to_loopback_leaves_the_proxy_and_drops_the_token(proxy):
    tokens = []

    def redirect(connection, request):
        tokens.append(request.headers.get("Authorization"))
        if "server.test" not in request.headers["Host"]:
            return None
        response = connection.respond(302, "")
        response.headers["Location"] = f"ws://127.0.0.1:{port}/"
        return response

    async with serve(lambda connection: connection.send("hello"), "127.0.0.1", 0, process_request=redirect) as server:
        port = server.sockets[0].getsockname()[1]
        async with await open_websocket(f"ws://server.test:{port}/", pytest.fail, {"Authorization": "a"}) as connection:
            assert await connection.recv() == "hello"
    assert tokens == ["a", None]
    assert len(proxy.heads) == 1
