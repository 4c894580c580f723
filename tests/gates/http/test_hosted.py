"""Long responses and event streams under ASGI servers other than the broker's own."""

from __future__ import annotations

import asyncio

import httpx
import pytest
from support.mounted import mounted_broker
from support.waiting import wait_until

from triplewire.broker.asgi import create_app

TRIPLE_COUNT = 20_000
TRIPLES = "".join(f"<urn:s{number}> <urn:p> {number} .\n" for number in range(TRIPLE_COUNT))
SORTED = "SELECT * { ?s ?p ?o } ORDER BY ?o"


async def test_request_waits_for_the_disconnect_only_once():
    app = create_app()
    receive_count = 0
    has_event = asyncio.Event()

    async def receive():
        nonlocal receive_count
        receive_count += 1
        await has_event.wait()
        return {"type": "http.disconnect"}

    async def send(event):
        if event.get("body"):
            has_event.set()

    headers = [(b"accept", b"text/event-stream")]
    scope = {"type": "http", "method": "GET", "path": "/subscribe", "query_string": b"query=ASK{}", "headers": headers}
    async with app.lifespan():
        await app(scope, receive, send)
    assert (has_event.is_set(), receive_count) == (True, 1)


@pytest.mark.slow
@pytest.mark.parametrize("server_name", ["uvicorn", "gunicorn", "granian"])
def test_long_responses_and_event_streams_arrive_whole(server_name, tmp_path):
    with mounted_broker(tmp_path, server_name=server_name) as url, httpx.Client(base_url=url) as http:
        http.put("/rdf-graph-store?default", content=TRIPLES, headers={"Content-Type": "text/turtle"})
        for _ in range(12):
            for method, options in [("GET", {"params": {"query": SORTED}}), ("POST", {"data": {"query": SORTED}})]:
                results = http.request(method, "/query", **options).json()
                assert len(results["results"]["bindings"]) == TRIPLE_COUNT
            assert http.get("/rdf-graph-store").text.count("\n") == TRIPLE_COUNT
        for number in range(8):
            query = {"query": f"SELECT ?o {{ <urn:news{number}> ?p ?o }}"}
            with http.stream("GET", "/subscribe", params=query, headers={"Accept": "text/event-stream"}) as response:
                events = (line for line in response.iter_lines() if line.startswith("data:"))
                next(events)
                http.post("/update", data={"update": f"INSERT DATA {{ <urn:news{number}> <urn:p> 'news' }}"})
                assert "news" in next(events)
        wait_until(lambda: not http.get("/connections").json()["connections"])
