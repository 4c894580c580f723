"""How many messages of a burst with QoS 1 an input applies, through a Mosquitto with default settings.

Set TRIPLEWIRE to the program of another installation in order to measure that one.
"""

from __future__ import annotations

import os
import subprocess
import sysconfig
import time
from contextlib import contextmanager, suppress
from pathlib import Path

import httpx
import paho.mqtt.client as paho
import pytest
from support.applications import MOSQUITTO, write_counter_profile
from support.running import free_port

PROGRAM = os.environ.get("TRIPLEWIRE") or str(Path(sysconfig.get_path("scripts")) / "triplewire")
QUIET_S = 5  # without progress for this time, the remaining messages count as lost


@contextmanager
def process(*command):
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as running:
        try:
            yield
        finally:
            running.terminate()


def publish(port, count, *, retain=False):
    """Publish messages as fast as possible, and wait until Mosquitto has acknowledged all of them."""
    client = paho.Client(paho.CallbackAPIVersion.VERSION2)
    client.max_inflight_messages_set(0)
    client.connect("127.0.0.1", port)
    client.loop_start()
    messages = [
        client.publish(f"rooms/{number % 100}", f'{{"room": "urn:{number % 100}", "by": 1}}', 1, retain)
        for number in range(count)
    ]
    for message in messages:
        message.wait_for_publish(60)
        assert message.is_published()
    client.disconnect()
    client.loop_stop()


def wait_for_messages(http, count, quiet_s):
    """Return the number of taken messages, and when the last one was seen."""
    taken, changed_at = 0, time.monotonic()
    while taken < count and time.monotonic() - changed_at < quiet_s:
        time.sleep(0.05)
        with suppress(httpx.ConnectError):
            if (now_taken := http.get("/health").json()["inputs"]["taken"]) > taken:
                taken, changed_at = now_taken, time.monotonic()
    return taken, changed_at


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("count", "settings"),
    [
        pytest.param(5000, (), id="default"),
        pytest.param(50_000, (), id="tenfold"),
        pytest.param(5000, ("journal.fsync=always",), id="fsync"),
        pytest.param(5000, ("journal.fsync=always", "inputs.a.batch=20"), id="fsync-batch"),
        pytest.param(5000, ("inputs.a.mqtt_version=3.1.1",), id="mqtt311"),
    ],
)
def test_reports_how_many_messages_of_an_mqtt_burst_are_applied_and_how_fast(tmp_path, count, settings):
    mqtt_port, http_port = free_port(), free_port()
    settings += (
        f"inputs.a.url=mqtt://127.0.0.1:{mqtt_port}/rooms/+",
        f"inputs.a.jsap={write_counter_profile(tmp_path)}",
        "inputs.a.id=SEEN",
    )
    options = [f"--data={tmp_path}/data", f"--http-port={http_port}", "--ws-port=0", "--stream-port=0"]
    with (
        process(MOSQUITTO, "-p", str(mqtt_port)),
        process(PROGRAM, "serve", *options, *(f"--set={setting}" for setting in settings)),
        httpx.Client(base_url=f"http://127.0.0.1:{http_port}", timeout=60) as http,
    ):
        time.sleep(1)
        publish(mqtt_port, 1, retain=True)  # it arrives once the input has subscribed
        assert wait_for_messages(http, 1, 60)[0] == 1
        started_at = time.monotonic()
        publish(mqtt_port, count)
        published_s = time.monotonic() - started_at
        _, finished_at = wait_for_messages(http, count + 1, QUIET_S)
        response = http.post("/query", data={"query": "SELECT (SUM(?n) AS ?sum) { ?room <urn:seen> ?n }"})
    applied = int(response.json()["results"]["bindings"][0]["sum"]["value"]) - 1
    print(
        f"\n{count:,} published in {published_s:.1f} s, {applied:,} applied in {finished_at - started_at:.1f} s"
        f" (load average {os.getloadavg()[0]:.1f})"
    )
