"""Tests of `triplewire tracker` as a separate process, over real sockets."""

from __future__ import annotations

import asyncio
import json
import re
import subprocess
import sys
from contextlib import asynccontextmanager

import httpx
import pytest
from support import preloaded
from support.certificates import LocalAuthority
from support.running_tracker import RunningTracker
from support.simulated_nodes import make_node_status

from triplewire.gates.relay.protocol.statuses import TrackerInstructions, TrackerMessageLimits

pytestmark = pytest.mark.slow

NO_GRACE_PERIOD = ("--set", "tracker.collect_s=0")


@pytest.fixture(scope="module")
def running():
    """Provide one tracker process for all tests of this module."""
    process = RunningTracker.start(*NO_GRACE_PERIOD, "--set", "tracker.silent_s=600", "--set", "tracker.gone_s=0.3")
    yield process
    assert process.stop() == 0


@pytest.fixture
def tracker(running):
    """Provide the shared tracker, and remove the test's nodes afterwards."""
    yield running
    with httpx.Client(base_url=running.http) as http:
        for node in "ab":
            url = f"/nodes/{node}?instance="
            assert 204 in {http.delete(url + instance).status_code for instance in ("i", "another")}


@asynccontextmanager
async def client(at):
    async with httpx.AsyncClient(base_url=at) as http:
        yield http


async def put(http, status):
    answer = await http.put(f"/nodes/{status.node}", content=status.encode())
    assert answer.status_code == 200, answer.text
    return TrackerInstructions.parse(answer.content, TrackerMessageLimits())


async def put_when_id_is_free(http, status):
    """Send a status once the tracker has noticed that the node's previous process is gone."""
    async with asyncio.timeout(30):
        while (await http.put(f"/nodes/{status.node}", content=status.encode())).status_code in {409, 429}:
            await asyncio.sleep(0.2)
    return await put(http, status)


@asynccontextmanager
async def instruction_events(http, node, instance="i"):
    """Open a node's instruction stream, and provide an iterator over its instructions."""
    async with http.stream("GET", f"/nodes/{node}/instructions", params={"instance": instance}) as response:
        assert response.status_code == 200
        assert response.headers["content-type"].startswith("text/event-stream")

        async def events():
            async for line in response.aiter_lines():
                if line.startswith("data: "):
                    yield TrackerInstructions.parse(line.removeprefix("data: "), TrackerMessageLimits())

        yield events()


async def test_neighbor_changes_are_pushed_to_a_node_as_server_sent_events(tracker):
    async with client(tracker.http) as http:
        await put(http, make_node_status("a"))
        async with instruction_events(http, "a") as events:
            async with asyncio.timeout(30):
                assert (await anext(events)).streams["S"].neighbours == ()
                await put(http, make_node_status("b"))
                (neighbour,) = (await anext(events)).streams["S"].neighbours
            assert (neighbour.node, neighbour.links_at) == ("b", "ws://b.example:8002/links")


async def test_node_is_removed_soon_after_its_sse_connection_to_the_tracker_closes(tracker):
    async with client(tracker.http) as http:
        await put(http, make_node_status("a"))
        await put(http, make_node_status("b"))
        async with client(tracker.http) as other, instruction_events(other, "b") as events:
            await anext(events)
            answer = await http.put("/nodes/b", content=make_node_status("b", "another").encode())
            assert answer.json()["error"] == "node_in_use"
        instructions = await put_when_id_is_free(http, make_node_status("b", "another"))
        assert [neighbour.node for neighbour in instructions.streams["S"].neighbours] == ["a"]
        async with client(tracker.http) as other, instruction_events(other, "b", "another") as events:
            await anext(events)
        async with asyncio.timeout(30), instruction_events(http, "a") as events:
            async for instructions in events:  # The tracker notices that "b" is gone, and notifies "a".
                if not instructions.streams["S"].neighbours:
                    break


async def test_malformed_and_oversized_requests_do_not_stop_the_tracker(tracker):
    host, port = tracker.http.removeprefix("http://").split(":")
    for request in (b"nonsense\r\n\r\n", b"PUT /nodes/a HTTP/1.1\r\nHost: t\r\nContent-Length: x\r\n\r\n"):
        reader, writer = await asyncio.open_connection(host, int(port))
        writer.write(request)
        async with asyncio.timeout(30):
            answer = await reader.read()
        assert b" 400 " in answer.split(b"\r\n", 1)[0]
        assert json.loads(answer.split(b"\r\n\r\n", 1)[1])["status_code"] == 400
        writer.close()
        await writer.wait_closed()
    async with client(tracker.http) as http:
        answer = await http.put("/nodes/a", content=b" " * 300_000)
        assert (answer.status_code, answer.json()["error"]) == (413, "too_large")
        assert (await http.get("/health")).json()["status"] == "ok"


async def test_tracker_shutdown_ends_open_sse_connections_and_exits_with_zero():
    running = RunningTracker.start(*NO_GRACE_PERIOD)
    async with client(running.http) as http:
        await put(http, make_node_status("a"))
        async with instruction_events(http, "a") as events:
            await anext(events)
            stopping = asyncio.create_task(asyncio.to_thread(running.stop))
            async with asyncio.timeout(30):
                async for _ in events:
                    pass
            assert await stopping == 0


async def test_signing_key_survives_a_tracker_restart_with_a_data_directory(tmp_path):
    keys = []
    for _ in range(2):
        running = RunningTracker.start("--data", str(tmp_path))
        try:
            async with client(running.http) as http:
                keys.append((await http.get("/keys")).json())
            assert f"key        in {tmp_path}" in running.lines
        finally:
            assert running.stop() == 0
    assert keys[0] == keys[1]


def test_tracker_with_a_certificate_serves_only_https(tmp_path):
    authority = LocalAuthority(tmp_path)
    certificate = ["--set", f"tls.certificate={authority.certificate}", "--set", f"tls.key={authority.key}"]
    process = preloaded.Popen(
        [sys.executable, "-P", "-m", "triplewire.clients", "tracker", "--port", "0", *certificate],
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        text=True,
    )
    try:
        lines = []
        while not lines or lines[-1] != "ready\n":
            lines.append(process.stdout.readline())
            assert lines[-1], "it ended"
        url = re.search(r"https://\S+", "".join(lines)).group()
        assert httpx.get(f"{url}health", verify=authority.context()).status_code == 200
        with pytest.raises(httpx.HTTPError):
            httpx.get(f"http{url.removeprefix('https')}health")
    finally:
        process.terminate()
        assert process.wait(30) == 0
        process.stdout.close()
