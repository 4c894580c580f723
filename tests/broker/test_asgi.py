"""The broker as an ASGI application: mounted under uvicorn, and used from its own process."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os

import httpx
import pytest
from support.mounted import mounted_broker
from support.running import free_port, is_listening
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect as connect_websocket

from triplewire.broker.asgi import create_app
from triplewire.broker.errors import BrokerRefused, ClientError, StoreError
from triplewire.clients import connect

VALUES = "SELECT ?o { <urn:s> <urn:p> ?o }"
INSERT = "INSERT DATA { <urn:s> <urn:p> ?o }"
FOREIGN = "https://elsewhere.example"


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    settings = {"TRIPLEWIRE_HTTP__ALLOWED_ORIGINS": "local", "TRIPLEWIRE_LIMITS__MESSAGE_BYTES": "10000"}
    with mounted_broker(tmp_path_factory.mktemp("host"), environment=os.environ | settings) as url:
        yield url


@pytest.fixture
def http(url):
    with httpx.Client(base_url=url) as client:
        client.post("/update", data={"update": "DROP ALL"}).raise_for_status()
        yield client


def open_websocket(url, **options):
    return connect_websocket(f"ws{url.removeprefix('http')}/subscribe", **options)


async def get(app, url, **headers):
    """Call the application directly. The URL only sets the scope's scheme and server address."""
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app)) as client:
        return await client.get(url, headers=headers)


def check_blocking_connection(connecting):
    with connecting as connection:
        changes = connection.follow(VALUES)
        assert not next(changes).added
        connection.update(INSERT, o=1)
        assert [row.o for row in next(changes).added] == [1]
        assert [row.o for row in connection.query(f"{VALUES} ORDER BY ?o")] == [1]


@pytest.mark.usefixtures("http")
def test_python_client_works_below_the_mount_path(url):
    check_blocking_connection(connect(f"{url}/"))


def test_graph_names_and_page_links_include_the_mount_path_once(url, http):
    http.put("/rdf-graph-store/a%20b", content="<urn:s> <urn:p> 1 .", headers={"Content-Type": "text/turtle"})
    with connect(f"{url}/") as connection:
        (row,) = connection.query("SELECT (STR(?g) AS ?name) { GRAPH ?g {} }")
    assert row.name == f"{url}/rdf-graph-store/a%20b"
    assert 'src="/tw/page/' in http.get("/").text


def test_subscribers_get_changes_until_an_administrator_disconnects_them(url, http):
    with (
        open_websocket(url) as websocket,
        http.stream("GET", "/subscribe", params={"query": VALUES}, headers={"Accept": "text/event-stream"}) as response,
    ):
        events = (line for line in response.iter_lines() if line.startswith("data:"))
        next(events)
        http.post("/update", data={"update": INSERT.replace("?o", "'news'")})
        assert "news" in next(events)
        for connection in http.get("/connections").json()["connections"]:
            http.delete(f"/connections/{connection['id']}")
        with pytest.raises(httpx.RemoteProtocolError):
            next(events)
        with pytest.raises(ConnectionClosed):
            websocket.recv(30)
        assert websocket.close_code == 4009


def test_websocket_message_over_the_limit_closes_the_connection(url):
    with open_websocket(url) as websocket:
        websocket.send("é" * 5001)
        with pytest.raises(ConnectionClosed):
            websocket.recv(30)
        assert websocket.close_code == 1009


def test_foreign_origins_and_hosts_are_refused(url, http):
    assert http.get("/health", headers={"Origin": FOREIGN}).status_code == 403
    assert http.get("/health", headers={"Host": "elsewhere.example"}).status_code == 403
    with pytest.raises(InvalidStatus) as refusal, open_websocket(url, origin=FOREIGN):
        pass
    assert json.loads(refusal.value.response.body)["error"] == "origin_not_allowed"


async def test_host_application_needs_no_token_but_other_clients_do(tmp_path):
    app = create_app(security__enabled=True, security__directory=tmp_path, security__algorithm="ES256")
    async with app.lifespan(), app.connect() as connection:
        changes = connection.follow(VALUES)
        await anext(changes)
        await connection.update(INSERT, o=1)
        assert [row.o for row in (await anext(changes)).added] == [1]
        await changes.aclose()
        with pytest.raises(BrokerRefused):
            await connection.query("SELECT * { ?s }")
        assert (await get(app, "http://127.0.0.1/query?query=ASK{}")).status_code == 401
        assert "security.tokens_without_tls" in (await get(app, "http://192.0.2.1/query")).text


async def test_blocking_connection_works_in_a_thread_and_is_refused_on_the_event_loop():
    app = create_app(paths__query="/elsewhere")
    async with app.lifespan():
        await asyncio.to_thread(check_blocking_connection, app.connect())
        with pytest.raises(ClientError), app.connect():
            pass


async def test_subscriptions_and_requests_fail_when_the_broker_has_stopped():
    app = create_app()
    async with contextlib.AsyncExitStack() as stack:
        async with app.lifespan():
            connection = await stack.enter_async_context(app.connect())
            changes = connection.follow(VALUES)
            await anext(changes)
        async with asyncio.timeout(30):
            with pytest.raises(ClientError):
                await anext(changes)
            with pytest.raises(ClientError):
                await connection.update(INSERT, o=1)
    assert (await get(app, "http://127.0.0.1/health")).status_code == 503


@pytest.mark.slow
async def test_second_broker_on_a_data_directory_starts_only_after_the_first_has_stopped(tmp_path):
    settings = tmp_path / "broker.toml"
    settings.write_text(f'store.data = "{tmp_path}/data"')
    first, second = create_app(str(settings)), create_app(settings)
    async with first.lifespan(), first.connect() as connection:
        await connection.update(INSERT, o=1)
        received, sent = asyncio.Queue(), asyncio.Queue()
        received.put_nowait({"type": "lifespan.startup"})
        with pytest.raises(StoreError, match="worker"):
            await second({"type": "lifespan"}, received.get, sent.put)
        assert sent.get_nowait()["type"] == "lifespan.startup.failed"
    async with second.lifespan(), second.connect() as connection:
        assert len(await connection.query(VALUES)) == 1


@pytest.mark.slow
@pytest.mark.parametrize(("is_open", "status"), [(False, 403), (True, 200)])
async def test_network_address_needs_open_to_network(is_open, status):
    app = create_app(security__open_to_network=is_open)
    async with app.lifespan():
        assert (await get(app, "http://192.0.2.1/query?query=ASK{}")).status_code == status


@pytest.mark.parametrize(("authorize", "status"), [(None, 403), (lambda _: True, 200)])
async def test_other_sites_are_refused_unless_the_application_has_logins(authorize, status):
    app = create_app(authorize=authorize, security__open_to_network=True)
    page = {"Origin": "https://elsewhere.example"}
    rebound_page = {"Host": "rebound.example", "Accept-Language": "en"}
    async with app.lifespan(), httpx.AsyncClient(transport=httpx.ASGITransport(app)) as client:
        for headers in (page, rebound_page):
            assert (await client.get("http://192.0.2.1/query?query=ASK{}", headers=headers)).status_code == status


@pytest.mark.parametrize("is_open", [False, True])
async def test_stream_port_opens_only_on_request(is_open):
    port = free_port()
    app = create_app(open_stream_port=is_open, stream__port=port)
    async with app.lifespan():
        assert is_listening(port) == is_open
        for accept in ("application/json", "text/turtle"):
            assert (await get(app, "http://127.0.0.1/streams", accept=accept)).status_code == 200


@pytest.mark.slow
async def test_profile_uses_the_mounted_broker_instead_of_its_own_host(tmp_path):
    profile = tmp_path / "app.jsap"
    profile.write_text(json.dumps({"host": "localhost", "queries": {"VALUES": {"sparql": VALUES}}}))
    app = create_app()
    async with app.lifespan(), app.connect(profile) as connection:
        connection.send(INSERT, o=1)
        await connection.flush()
        assert [row.o for row in await connection.query("VALUES")] == [1]
