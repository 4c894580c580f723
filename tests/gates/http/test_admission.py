"""A mounted broker whose host application decides who gets in."""

from __future__ import annotations

import json
from contextlib import asynccontextmanager, contextmanager

import httpx
import pytest
from starlette.responses import Response
from support.mounted import mounted_broker
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect as connect_websocket

from triplewire.broker.asgi import Grant, create_app
from triplewire.broker.errors import ConfigError

HOST = """
from fastapi import FastAPI, HTTPException
from triplewire.broker.asgi import Grant, create_app

GRANTS = {
    "ann": Grant("ann", read="*", write="*"),
    "bea": Grant("bea", read="*", write="*"),
    "bob": Grant("bob", read=["urn:open"], append=["urn:open"]),
    "root": Grant("root", read="*", write="*", admin=True),
    "device": True,
}

async def authorize(connection):
    user = connection.cookies.get("user")
    if user == "expired":
        raise HTTPException(401, "log in again", {"WWW-Authenticate": "Basic"})
    return GRANTS.get(user)

broker = create_app(
    authorize=authorize,
    http__allowed_origins=["*", "https://app.example"],
    limits__client_subscriptions=3,
    security__enabled=%s,
    security__directory="security",
    security__algorithm="ES256",
)
app = FastAPI(lifespan=broker.lifespan)
app.mount("/tw", broker)
"""
VALUES = "SELECT ?o { GRAPH ?g { ?s ?p ?o } }"
DATA = "INSERT DATA { GRAPH <urn:open> { <urn:s> <urn:p> 'open' } GRAPH <urn:secret> { <urn:s> <urn:p> 'secret' } }"
FOREIGN = "https://elsewhere.example"


@pytest.fixture(scope="module", params=[False, True], ids=["without tokens", "with tokens"])
def has_tokens(request):
    return request.param


@pytest.fixture(scope="module")
def http(has_tokens, tmp_path_factory):
    with (
        mounted_broker(tmp_path_factory.mktemp("host"), source=HOST % has_tokens) as url,
        httpx.Client(base_url=url) as client,
    ):
        client.post("/update", data={"update": DATA}, headers=login("ann")).raise_for_status()
        yield client


def login(user):
    return {"Cookie": f"user={user}"} if user else {}


def open_websocket(http, headers):
    return connect_websocket(f"ws{str(http.base_url).removeprefix('http')}subscribe", additional_headers=headers)


def subscribe(websocket, **members):
    websocket.send(json.dumps({"subscribe": {"sparql": VALUES, **members}}))
    return websocket.recv(30)


@contextmanager
def open_events(http, headers):
    headers = headers | {"Accept": "text/event-stream"}
    with http.stream("GET", "/subscribe", params={"query": VALUES}, headers=headers) as response:
        yield response


def read_over_each_protocol(http, headers):
    """Return the status and the first text that a query, server-sent events and a WebSocket deliver."""
    response = http.get("/query", params={"query": VALUES}, headers=headers)
    results = [(response.status_code, response.text)]
    with open_events(http, headers) as response:
        results.append((response.status_code, next(line for line in response.iter_lines() if "{" in line)))
    try:
        with open_websocket(http, headers) as websocket:
            message = subscribe(websocket)
        results.append((json.loads(message).get("status_code", 200), message))
    except InvalidStatus as refusal:
        results.append((refusal.response.status_code, refusal.response.body.decode()))
    return results


@pytest.mark.slow
@pytest.mark.parametrize(("user", "status"), [("", 403), ("stranger", 403), ("expired", 401)])
def test_no_protocol_delivers_a_row_without_the_login(http, user, status):
    for actual_status, text in read_over_each_protocol(http, login(user)):
        assert (actual_status, json.loads(text)["error"]) == (status, "not_admitted")


@pytest.mark.parametrize("path", ["/", "/health", "/rdf-graph-store", "/secure/query", "/streams", "/nowhere"])
def test_every_path_needs_the_login_and_a_refusal_has_the_headers_of_the_host(http, path):
    response = http.get(path, headers=login("expired"))
    assert (response.status_code, response.headers["www-authenticate"]) == (401, "Basic")


@pytest.mark.parametrize("user", ["ann", "bob"])
def test_every_protocol_delivers_only_the_granted_graphs(http, user):
    for status, text in read_over_each_protocol(http, login(user) | {"Authorization": "Bearer of the host"}):
        assert (status, '"open"' in text, '"secret"' in text) == (200, True, user == "ann")


def test_writes_and_administration_need_their_rights(http):
    for update, status in [("INSERT DATA { GRAPH <urn:open> { <urn:s> <urn:p> 1 } }", 200), ("DROP ALL", 403)]:
        assert http.post("/update", data={"update": update}, headers=login("bob")).status_code == status
    assert [http.get("/metrics", headers=login(user)).status_code for user in ("ann", "root")] == [403, 200]


def test_true_leaves_the_decision_to_the_token_if_the_broker_requires_one(http, has_tokens):
    statuses = [status for status, _ in read_over_each_protocol(http, login("device"))]
    assert statuses == [401 if has_tokens else 200] * 3


def test_each_user_has_its_own_idempotency_keys(http):
    responses = [
        http.post("/update", data={"update": DATA}, headers=login(user) | {"Idempotency-Key": "k"})
        for user in ("ann", "bea", "ann")
    ]
    assert ["idempotent-replayed" in response.headers for response in responses] == [False, False, True]


def test_only_its_owner_resumes_a_subscription(http):
    def read_first_event_id(headers):
        with open_events(http, headers) as response:
            return next(response.iter_lines()).removeprefix("id: ")

    event_id = read_first_event_id(login("ann"))
    spuid = event_id.partition("#")[0]
    assert not read_first_event_id(login("bea") | {"Last-Event-ID": event_id}).startswith(spuid)
    assert read_first_event_id(login("ann") | {"Last-Event-ID": event_id}).startswith(spuid)


def test_each_user_has_its_own_quota(http):
    with open_websocket(http, login("root")) as first, open_websocket(http, login("root")) as second:
        assert all("notification" in subscribe(first) for _ in range(3))
        assert json.loads(subscribe(second))["error"] == "too_many_requests"
        assert [status for status, _ in read_over_each_protocol(http, login("bea"))] == [200] * 3


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Origin": FOREIGN}, 403),
        ({"Origin": "null"}, 403),
        ({"Origin": "http://127.0.0.1:1", "Sec-Fetch-Site": "same-site"}, 403),
        ({"Origin": "https://app.example"}, 200),
        ({"Origin": "https://proxy.example", "Sec-Fetch-Site": "same-origin"}, 200),
    ],
)
def test_only_own_and_listed_pages_may_use_the_cookie(http, headers, status):
    assert [actual for actual, _ in read_over_each_protocol(http, login("ann") | headers)] == [status] * 3


def test_preflight_needs_no_login(http):
    assert http.options("/query").status_code == 403
    preflight = {"Origin": FOREIGN, "Access-Control-Request-Method": "POST"}
    assert http.options("/query", headers=preflight).status_code == 204


@asynccontextmanager
async def call_directly(app):
    """Yield a client whose requests reach the application without a socket, as if from the network."""
    async with (
        app.lifespan(),
        httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://192.0.2.1") as http,
    ):
        yield http


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("authorize", [lambda _: 1 / 0, lambda _: Response(status_code=401), lambda _: "ann"])
async def test_faulty_function_admits_nobody_but_the_host_itself(authorize, caplog):
    app = create_app(authorize=authorize)
    async with call_directly(app) as http, app.connect() as connection:
        response = await http.get("/query?query=ASK{}")
        assert (response.status_code, "division" in response.text) == (500, False)
        assert any(record.exc_info for record in caplog.records)
        await connection.update(DATA)
        assert len(await connection.query(VALUES)) == 2


async def test_plain_function_replaces_open_to_network_and_basic_login_is_treated_as_a_cookie(caplog):
    async with call_directly(create_app(authorize=lambda _: Grant("ann", read="default"))) as http:
        assert (await http.get("/query?query=ASK{}", auth=("ann", "secret"))).status_code == 200
        assert "http.allowed_origins" not in caplog.text
        response = await http.get("/query?query=ASK{}", auth=("ann", "secret"), headers={"Origin": FOREIGN})
        assert response.json()["error"] == "origin_not_allowed"


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("headers", "status"),
    [({"Cookie": "a=b"}, 403), ({"Authorization": "Bearer t"}, 200), ({"Authorization": "Basic dDp0"}, 200)],
)
async def test_without_a_function_a_foreign_page_may_send_authorization_but_no_cookie(headers, status):
    async with call_directly(create_app(security__open_to_network=True, http__allowed_origins=["*"])) as http:
        response = await http.get("/query?query=ASK{}", headers=headers | {"Origin": FOREIGN})
    assert response.status_code == status
    assert response.headers.get("access-control-allow-origin") == ("*" if status == 200 else None)
    assert "Origin" in response.headers["vary"]


def test_stream_port_needs_tokens():
    with pytest.raises(ConfigError, match=r"security\.enabled"):
        create_app(authorize=lambda _: None, open_stream_port=True)


@pytest.mark.parametrize("arguments", [{"user": ""}, {"user": 7}, {"user": "a\n"}, {"user": "a", "read": ["rooms"]}])
def test_grant_refuses_invalid_names(arguments):
    with pytest.raises(ValueError, match=r"user|read"):
        Grant(**arguments)
