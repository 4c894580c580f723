"""Tests of `python -m triplewire.conf.overlay`, the example relay network."""

from __future__ import annotations

import asyncio
import re
import signal
import subprocess
import sys

import httpx
import pytest
from support import preloaded

from triplewire.conf.overlay.__main__ import EventArrivalRecorder, ExampleRelayNetwork, run_example

pytestmark = pytest.mark.slow

PROGRAM = (sys.executable, "-P", "-m", "triplewire.conf.overlay", "--port", "0")


def test_example_network_delivers_each_published_event_to_all_sixteen_relays():
    with preloaded.Popen(PROGRAM, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            lines = [process.stdout.readline() for _ in range(4)]
            url = re.fullmatch(r"tracker +(http://\S+/)   \(the picture\)\n", lines[0])
            assert url is not None, (lines, process.poll())
            assert lines[1].startswith("relays     16; published at relay-01, which is http://127.0.0.1:")
            for number, line in enumerate(lines[2:], 1):
                assert re.fullmatch(rf"item {number} +at half of the relays after .* ms, at all after .*\n", line)
            nodes = httpx.get(f"{url.group(1)}topology/news").json()["nodes"]
            assert {len(node["neighbours"]) for node in nodes.values()} == {4}
            assert "<html" in httpx.get(url.group(1)).text
        finally:
            process.send_signal(signal.SIGINT)
            _, errors = process.communicate(timeout=30)
    assert (process.returncode, errors) == (0, "")


async def test_example_network_exits_with_0_after_publishing_the_given_number_of_events(capsys):
    for relays in (1, 3):
        assert await run_example(ExampleRelayNetwork(relays, 2, 0), items=2, pause_s=0.0) == 0
        lines = capsys.readouterr().out.splitlines()
        assert [line.split(" ")[0] for line in lines] == ["tracker", "relays", "item", "item"]


async def test_example_network_exits_with_1_if_an_event_does_not_reach_all_relays(capsys, monkeypatch):

    async def never(*_):
        await asyncio.sleep(0)
        raise TimeoutError

    monkeypatch.setattr(EventArrivalRecorder, "wait_until_event_reaches_relays", never)
    assert await run_example(ExampleRelayNetwork(2, 2, 0), items=2, pause_s=0.0) == 1
    assert "of 2 relays only" in capsys.readouterr().out


async def test_waiting_for_an_event_that_reaches_no_relay_times_out(monkeypatch):
    monkeypatch.setattr("triplewire.conf.overlay.__main__.DELIVERY_TIMEOUT_S", 0.01)
    with pytest.raises(TimeoutError):
        await EventArrivalRecorder().wait_until_event_reaches_relays("e1", 1)
