"""Mosquitto process, and profiles that point the example applications at a test's brokers."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shutil
import socket
import subprocess
import time
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import aiomqtt

from triplewire.conf.command_line import build_broker_address_overrides, build_jsap_endpoint_settings
from triplewire.jsap import Profile

from .running import free_port
from .waiting import TIMEOUT_S

CONF = Path(__file__).parents[2] / "conf"
CHAT, MONITORING = CONF / "chat" / "chat.jsap", CONF / "monitoring" / "monitoring.jsap"

MOSQUITTO = shutil.which("mosquitto", path=f"{os.environ.get('PATH', '')}:/usr/sbin:/usr/local/sbin")


_SEEN = {
    "host": "localhost",
    "queries": {},
    "updates": {
        "SEEN": {
            "sparql": "DELETE { ?room <urn:seen> ?n } INSERT { ?room <urn:seen> ?next } "
            "WHERE { OPTIONAL { ?room <urn:seen> ?n } BIND(COALESCE(?n, 0) + ?by AS ?next) }",
            "forcedBindings": {"room": {"type": "uri"}, "by": {"type": "literal", "datatype": "xsd:integer"}},
        }
    },
}


def write_counter_profile(folder: Path) -> Path:
    """Write a profile whose SEEN update adds `by` to the counter of `room`, so that a duplicate update is visible."""
    path = folder / "seen.jsap"
    path.write_text(json.dumps(_SEEN), encoding="utf-8")
    return path


class Mosquitto:
    """Mosquitto process on a free port. Sessions are saved to disk and survive a restart."""

    def __init__(self, folder: Path, *settings: str, port: int = 0) -> None:
        self.port = port or free_port()
        self._config = folder / "mosquitto.conf"
        self.log = folder / "mosquitto.log"
        lines = [
            *(f"listener {self.port} 127.0.0.1", "allow_anonymous true", "max_queued_messages 0"),
            *(
                "persistence true",
                f"persistence_location {folder}/",
                f"log_dest file {self.log}",
                "log_type all",
            ),
            *(["user root"] if os.geteuid() == 0 else []),
            *settings,
        ]
        self._config.write_text("\n".join(lines) + "\n", encoding="utf-8")
        self.start()

    def start(self) -> None:
        self._process = subprocess.Popen(
            [str(MOSQUITTO), "-c", str(self._config)], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            try:
                socket.create_connection(("127.0.0.1", self.port), timeout=1).close()
            except OSError:
                assert self._process.poll() is None, "mosquitto ended"
                assert time.monotonic() < deadline, "mosquitto does not listen"
                time.sleep(0.02)
            else:
                return

    def stop(self) -> None:
        """Stop Mosquitto with SIGTERM, which saves its sessions."""
        for _ in range(600):
            self._process.terminate()
            # Mosquitto misses a signal that arrives just before it starts to wait, until the next event, such as
            # another signal.
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(0.05)
                return
        self._process.kill()
        raise AssertionError("mosquitto does not end")

    @asynccontextmanager
    async def publisher(self, tls=None):
        """Yield an async `publish(topic, payload)` function that returns once Mosquitto has the message (QoS 1)."""
        async with aiomqtt.Client("127.0.0.1", self.port, tls_context=tls) as client:
            client.pending_calls_threshold = 1000  # avoids a warning about many pending calls

            async def publish(topic: str, payload: str | bytes, qos: int = 1, *, retain: bool = False) -> None:
                await client.publish(topic, payload, qos, retain)

            yield publish


def chat_profile(broker, **more) -> Profile:
    """Load the chat profile with the address of a test broker."""
    return Profile.load(CHAT, overrides={**build_broker_address_overrides(broker.http, broker.ws), **more})


def monitoring_profile(broker, mqtt_port: int = 1, store_url: str = "http://127.0.0.1:1/update", **more) -> Profile:
    """Load the monitoring profile with the addresses of the test's brokers."""
    members = {
        **build_broker_address_overrides(broker.http, broker.ws),
        "extended.mqtt": {"host": "127.0.0.1", "port": mqtt_port},
        "updates.STORE_OBSERVATION.sparql11protocol": build_jsap_endpoint_settings(store_url, "update"),
    }
    return Profile.load(MONITORING, overrides={**members, **more})


@asynccontextmanager
async def run_service(work):
    """Run a service in the background during the block; an error in the service fails the test."""
    task = asyncio.create_task(work)
    try:
        yield task
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


async def poll_until_equal(question, expected, timeout_s: float = TIMEOUT_S) -> None:
    """Call an async function repeatedly until it returns the expected value."""
    deadline = time.monotonic() + timeout_s
    answer = await question()
    while answer != expected and time.monotonic() < deadline:
        await asyncio.sleep(0.01)
        answer = await question()
    assert answer == expected, "it did not come about in time"
