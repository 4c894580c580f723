"""The proxy configurations of docs/run/proxies.md neither lose nor delay messages."""

from __future__ import annotations

import os
import re
import ssl
import subprocess
import threading
import time
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote

import httpx
import pytest
from foreign.installs import conda_program, environment
from support.book_blocks import parse_fenced_blocks
from support.certificates import LocalAuthority
from support.requirements import program
from support.running import RunningBroker, free_port
from support.waiting import wait_until

from triplewire.clients import ClientSettings, Subscriber
from triplewire.clients.streams import (
    ContinuousPublisher,
    Item,
    StreamConsumer,
    StreamPublisher,
    StreamSettings,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]
PAGE = Path(__file__).parents[2] / "docs" / "run" / "proxies.md"
# nginx gives up after 60 s, HAProxy after 50 s.
SILENCE_S = float(os.environ.get("TRIPLEWIRE_TEST_SILENCE_S", "65"))
_NGINX = """daemon off; pid pid; error_log stderr; worker_processes 1;
events {{ worker_connections 200; }}
http {{ access_log off; client_body_temp_path t1; proxy_temp_path t2; fastcgi_temp_path t3; uwsgi_temp_path t4;
scgi_temp_path t5;
{} }}"""
_CADDY = "{{\n admin off\n auto_https disable_redirects\n skip_install_trust\n grace_period 1s\n}}\n{}"


@dataclass(frozen=True)
class ProxyKind:
    """Description of a proxy: its documented files, the edits for local ports, and its command line."""

    files: tuple[str, ...]
    changes: tuple[tuple[str, str], ...]
    command: tuple[str, ...]
    around: str = "{}"
    below: tuple[str, str] = ("", "")  # where to insert the documented lines for a path prefix
    tls: bool = False


KINDS = {
    "nginx": ProxyKind(
        ("nginx.conf",),
        (("listen 80;", "listen 127.0.0.1:PORT;"),),
        ("-p", ".", "-c", "nginx.conf", "-e", "stderr"),
        _NGINX,
        ("listen 127", "{0}; {1};\n  "),
    ),
    "haproxy": ProxyKind(
        ("haproxy.cfg",),
        (("bind :80", "bind 127.0.0.1:PORT"),),
        ("-db", "-f", "haproxy.cfg"),
        below=("http-request set-header X-Forwarded-Proto", "{0}\n  {1}\n  "),
    ),
    "caddy": ProxyKind(
        ("Caddyfile",),
        (("example.org {", "https://localhost:PORT {\n  bind 127.0.0.1\n  tls server.pem server.key"),),
        ("run", "--config", "Caddyfile", "--adapter", "caddyfile"),
        _CADDY,
        ("bind 127", "{0}\n  {1}\n  "),
        tls=True,
    ),
    "traefik": ProxyKind(
        ("traefik.yaml", "routes.yaml"),
        (('":443"', '"127.0.0.1:PORT"'),),
        ("--configfile=traefik.yaml",),
        tls=True,
    ),
}


class ProxiedBroker:
    """Restartable broker behind a proxy, optionally under a path prefix."""

    def __init__(self, name: str, folder: Path, below: str = "") -> None:
        self.http, self.streams, self.port = free_port(), free_port(), free_port()
        self.kind = KINDS[name]
        # A missing program ends the test, so look for it before the broker starts.
        command = [conda_program(name) if name == "traefik" else program(name), *self.kind.command]
        self.trust = str(LocalAuthority(folder).ca) if self.kind.tls else None
        self.verify: Any = ssl.create_default_context(cafile=self.trust) if self.trust else True
        scheme = "https" if self.trust else "http"
        self.url = f"{scheme}://localhost:{self.port}{below}"
        self.folder, self.below = folder, below
        self.start()
        page = PAGE.read_text(encoding="utf-8")
        for file in self.kind.files:
            (text,) = [block.text for block in parse_fenced_blocks(page) if block.title == file]
            (folder / file).write_text(self._adapt_config(name, text, page))
        with (folder / "proxy.log").open("wb") as log:
            options = environment(HOME=str(folder), XDG_DATA_HOME=str(folder), XDG_CONFIG_HOME=str(folder))
            self.proxy = subprocess.Popen(command, cwd=folder, env=options, stdout=log, stderr=log)
        self.wait()

    def _adapt_config(self, name: str, text: str, page: str) -> str:
        for documented, local in self.kind.changes:
            assert documented in text or len(self.kind.files) > 1
            text = text.replace(documented, local.replace("PORT", str(self.port)))
        if self.below and name == "traefik":
            text = text.replace("PathPrefix(`/", f"PathPrefix(`{self.below}/").replace(
                '/`)", service: broker', '`)", service: broker'
            )
            text = text.replace(", service:", ", middlewares: [below], service:")
            middlewares = f"    below: {{stripPrefix: {{prefixes: [{self.below}]}}}}\n  services:"
            text = text.replace("  services:", middlewares)
        elif self.below:
            (row,) = [line for line in page.splitlines() if line.lower().startswith(f"| {name} |")]
            lines = [line.rstrip(";") for line in re.findall(r"`([^`]*)`", row)]
            place, added = self.kind.below
            text = text.replace(place, added.format(*lines) + place, 1)
        ports = {"127.0.0.1:8000": f"127.0.0.1:{self.http}", "127.0.0.1:8001": f"127.0.0.1:{self.streams}"}
        for documented, local in ports.items():
            text = text.replace(documented, local)
        return self.kind.around.format(text)

    def start(self) -> None:
        (settings,) = [block.text for block in parse_fenced_blocks(PAGE.read_text()) if block.title == "broker.toml"]
        settings = settings.replace('= "https://example.org"', f'= "{self.url}"')
        (self.folder / "broker.toml").write_text(settings)
        options = (
            f"--http-port={self.http}",
            f"--stream-port={self.streams}",
            f"--data={self.folder / 'data'}",
            f"--config={self.folder / 'broker.toml'}",
            "--set=streams.events.keep=true",
        )
        self.broker = RunningBroker.start(*options, memory=False)

    def wait(self) -> None:
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline:
            with suppress(httpx.HTTPError):
                if self.get("/health").is_success:
                    return
            time.sleep(0.1)
        raise RuntimeError((self.folder / "proxy.log").read_text())

    def get(self, path: str, **more: Any) -> httpx.Response:
        return httpx.get(f"{self.url}{path}", verify=self.verify, **more)

    def publish(self, number: int) -> None:
        """Publish a number both as an event and as a triple."""
        with StreamPublisher(f"{self.url}/events", settings=StreamSettings(ca_file=self.trust)) as publisher:
            publisher.publish(Item(f"e{number}", "source", "text/plain", b"x"))
        update = {"update": f"INSERT DATA {{ <urn:a> <urn:p> 'e{number}' }}"}
        assert httpx.post(f"{self.url}/update", data=update, verify=self.verify).status_code == 200

    def close(self) -> None:
        self.proxy.terminate()
        self.proxy.wait(30)  # some proxies drain their connections first
        self.broker.stop()


@pytest.fixture(params=sorted(KINDS))
def site(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ProxiedBroker]:
    proxied = ProxiedBroker(request.param, tmp_path)
    yield proxied
    proxied.close()


class Receivers:
    """Four clients with different transports. Each records the IDs that it receives."""

    def __init__(self, site: ProxiedBroker) -> None:
        self.received: dict[str, list[str]] = {"consumer": [], "subscriber": [], "poll": [], "events": []}
        self.ready: set[str] = set()
        self.ended = threading.Event()
        self._site = site
        self._consumer = StreamConsumer(
            f"{site.url}/events", settings=StreamSettings(backoff_longest_s=1, ca_file=site.trust)
        )
        self._subscriber = Subscriber(
            f"ws{site.url.removeprefix('http')}/subscribe", settings=ClientSettings(ca_file=site.trust)
        )
        self._threads = [threading.Thread(target=work, daemon=True) for work in (self._consume, self._poll, self._read)]

    def start_receiving(self) -> None:
        def added(rows: Any) -> None:
            self.received["subscriber"] += [row["o"].value for row in rows]

        self._subscriber.subscribe("SELECT ?o { <urn:a> <urn:p> ?o }", on_added=added)
        for thread in self._threads:
            thread.start()
        wait_until(lambda: self._consumer.last_seen is not None and len(self.ready) == 2)

    def wait_for(self, event_id: str) -> None:
        """Wait until all four clients have received the event."""
        wait_until(lambda: all(event_id in ids for ids in self.received.values()), 60, lambda: self.received)

    def close(self) -> None:
        self.ended.set()
        self._consumer.close()
        self._subscriber.close()

    def _consume(self) -> None:
        for item in self._consumer:
            self.received["consumer"].append(item.event_id)

    def _retry(self, request_once: Callable[[], None]) -> None:
        while not self.ended.is_set():
            try:
                request_once()
            except httpx.HTTPError:
                time.sleep(0.2)

    def _poll(self) -> None:
        url, seen = f"{self._site.url}/events/long-polling", ""
        seen = unquote(
            httpx.get(url, params={"non-blocking": "1"}, verify=self._site.verify).headers["Triplewire-Position"]
        )
        self.ready.add("poll")

        def request_once() -> None:
            nonlocal seen
            headers = {"Accept": "application/json"}
            params = {"last-seen": seen}
            response = httpx.get(url, params=params, headers=headers, timeout=120, verify=self._site.verify)
            response.raise_for_status()
            for item in response.json():
                seen = item["Event-Id"]
                self.received["poll"].append(seen)

        self._retry(request_once)

    def _read(self) -> None:
        """Read server-sent events and reconnect, as a browser's EventSource does."""
        seen = ""

        def request_once() -> None:
            nonlocal seen
            headers = {"Accept": "text/event-stream"} | ({"Last-Event-ID": seen} if seen else {})
            url = f"{self._site.url}/events/stream"
            with httpx.stream("GET", url, headers=headers, timeout=120, verify=self._site.verify) as response:
                response.raise_for_status()
                for line in response.iter_lines():
                    if line.startswith("id: "):
                        seen = line.removeprefix("id: ")
                        self.ready.add("events")
                    elif line.startswith("data: "):
                        self.received["events"].append(seen)

        self._retry(request_once)


@contextmanager
def open_receivers(site: ProxiedBroker) -> Iterator[Receivers]:
    receivers = Receivers(site)
    receivers.start_receiving()
    try:
        yield receivers
    finally:
        receivers.close()


def test_no_event_is_lost_or_repeated_across_idle_time_and_broker_restart(site: ProxiedBroker) -> None:
    """The idle time exceeds the proxy's timeout."""
    with open_receivers(site) as receivers:
        time.sleep(SILENCE_S)
        site.publish(1)
        assert site.broker.stop() == 0
        wait_until(lambda: site.get("/health").is_server_error)  # the proxy has noticed
        site.start()
        site.wait()
        site.publish(2)
        receivers.wait_for("e2")
        site.publish(3)  # a duplicate would arrive before this
        receivers.wait_for("e3")
        assert receivers.received == {transport: ["e1", "e2", "e3"] for transport in receivers.received}


def test_proxy_passes_on_published_events_while_the_streaming_request_is_still_open(
    site: ProxiedBroker,
) -> None:
    received: list[str] = []
    settings = StreamSettings(ca_file=site.trust, post_s=600)  # the request outlasts the test
    with StreamConsumer(f"{site.url}/events", settings=settings) as consumer:

        def listen() -> None:
            received.extend(item.event_id for item in consumer)

        threading.Thread(target=listen, daemon=True).start()
        wait_until(lambda: consumer.last_seen is not None)
        with ContinuousPublisher(f"{site.url}/events", settings=settings) as publisher:
            # Each item arrives while the request is still open.
            publisher.publish(Item("small", "source", "text/plain", b"x"))
            wait_until(lambda: received == ["small"])
            publisher.publish(Item("large", "source", "text/plain", b"x" * 2_000_000))
            wait_until(lambda: received == ["small", "large"])


@pytest.mark.parametrize("name", sorted(KINDS))
def test_links_and_redirects_of_the_broker_include_the_path_prefix_of_the_proxy(name: str, tmp_path: Path) -> None:
    site = ProxiedBroker(name, tmp_path, "/triplewire")
    try:
        for page in (site.get("/"), site.get("")):
            (module,) = re.findall(r'<script type="module" src="([^"]+)">', page.text)
            assert httpx.get(page.url.join(module), verify=site.verify).is_success
        redirect = site.get("/health/")
        assert (redirect.status_code, redirect.headers["location"]) == (307, f"{site.url}/health")
        description = site.get("/query", headers={"Accept": "application/n-triples"}).text
        assert f"<{site.url}/query>" in description
        turtle = {"Content-Type": "text/turtle"}
        created = httpx.post(
            f"{site.url}/rdf-graph-store", content="<> a <urn:T> .", headers=turtle, verify=site.verify
        )
        assert created.headers["location"].startswith(f"{site.url}/rdf-graph-store/")
        assert f"<{created.headers['location']}>" in httpx.get(created.headers["location"], verify=site.verify).text
        assert f"{site.url}/events/stream" in site.get("/streams", headers={"Accept": "application/ld+json"}).text
        assert site.get("/openapi.json").json()["servers"] == [{"url": "/triplewire"}]
        with open_receivers(site) as receivers:
            site.publish(1)
            receivers.wait_for("e1")
            assert receivers.received == {transport: ["e1"] for transport in receivers.received}
    finally:
        site.close()
