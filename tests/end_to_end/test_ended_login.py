"""Both clients fail their live queries when a host application no longer admits the user."""

from __future__ import annotations

import asyncio
from urllib.parse import urlsplit

import httpx
import pytest
from support.cutting_proxy import CuttingProxy
from support.mounted import mounted_broker
from support.node_client import run_in_node
from support.waiting import until

from triplewire.clients import BrokerRefused, connect

pytestmark = pytest.mark.slow

HOST = """
from fastapi import FastAPI, HTTPException
from triplewire.broker.asgi import Grant, create_app

state = {"status": 200, "refusals": 0}

async def authorize(connection):
    if state["status"] == 200:
        return Grant("ann", read="*", write="*")
    state["refusals"] += 1
    if state["status"] == 503 and state["refusals"] > 8:
        state["status"] = 403
    if state["status"] != 403:
        raise HTTPException(state["status"])

broker = create_app(authorize=authorize)
app = FastAPI(lifespan=broker.lifespan)
app.mount("/tw", broker)

@app.get("/status/{status}")
async def set_status(status: int):
    state.update(status=status, refusals=0)
"""
QUERY = "SELECT ?o { ?s ?p ?o }"
# The host's own outage passes, and is followed by a refusal.
EXPECTED_STATUSES = {401: 401, 403: 403, 503: 403}


@pytest.fixture(scope="module", params=["uvicorn", "gunicorn"])
def host(request, tmp_path_factory):
    with mounted_broker(tmp_path_factory.mktemp("host"), source=HOST, server_name=request.param) as url:
        yield url.removesuffix("/tw")


@pytest.fixture(autouse=True)
def _admit_user(host):
    httpx.get(f"{host}/status/200")
    httpx.post(f"{host}/tw/update", data={"update": "INSERT DATA { <urn:s> <urn:p> 1 }"}).raise_for_status()


@pytest.mark.parametrize("status", EXPECTED_STATUSES)
async def test_python_fails_and_clears_its_rows(host, status, quick):
    async with (
        CuttingProxy(lambda _: urlsplit(host).port) as proxy,
        connect(f"{proxy.url}/tw/", settings=quick) as app,
        app.live(QUERY) as live,
    ):
        assert live.rows == [{"o": 1}]
        await asyncio.to_thread(httpx.get, f"{host}/status/{status}", timeout=30)
        proxy.cut()
        await until(lambda: live.status == "failed")
        assert (live.rows, live.error.code, live.error.status) == ([], "not_admitted", EXPECTED_STATUSES[status])
        with pytest.raises(BrokerRefused):
            await anext(app.follow(QUERY))


@pytest.mark.parametrize("status", EXPECTED_STATUSES)
def test_javascript_fails_and_clears_its_rows_until_the_next_login(host, status):
    source = """
      let socket;
      class Observed extends WebSocket { constructor(address) { super(address); socket = this; } }
      const broker = new Triplewire(`${host}/tw`, { WebSocket: Observed });
      const live = broker.live(query);
      live.subscribe(() => {});
      await until(() => live.getSnapshot().rows.length === 1);
      await fetch(`${host}/status/${status}`);
      socket.close(4000);
      await until(() => live.getSnapshot().status === "failed");
      const { rows, error } = live.getSnapshot();
      assert.deepEqual([rows, error.code, error.status], [[], "not_admitted", expected]);
      await fetch(`${host}/status/200`);
      broker.refreshToken();
      await until(() => live.getSnapshot().rows.length === 1);
      broker.close();
    """
    run_in_node(source, host=host, query=QUERY, status=status, expected=EXPECTED_STATUSES[status])
