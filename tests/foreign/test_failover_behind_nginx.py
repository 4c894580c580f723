"""The Python and JavaScript clients keep reading through nginx while one of two brokers restarts."""

from __future__ import annotations

import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from support.node_client import run_in_node
from support.pages import chromium
from support.requirements import program
from support.running import RunningBroker, free_port, is_listening
from support.waiting import wait_until

from triplewire.clients import connect

pytestmark = pytest.mark.interop
QUERY = "SELECT (1 AS ?x) {}"
# nginx itself must not hide a failure by trying the other broker.
NGINX = """daemon off; master_process off; pid pid; error_log error.log; events {{}}
http {{ client_body_temp_path t1; proxy_temp_path t2; fastcgi_temp_path t3; uwsgi_temp_path t4; scgi_temp_path t5;
  log_format short "$server_port $status"; access_log access.log short; proxy_next_upstream off;
  upstream first {{ server 127.0.0.1:{first}; }}
  upstream second {{ server 127.0.0.1:{second}; }}
  upstream both {{ server 127.0.0.1:{first} max_fails=0; server 127.0.0.1:{second} max_fails=0; }}
  {servers}
}}"""
SERVER = "server {{ listen 127.0.0.1:{}; location / {{ proxy_pass http://{}; proxy_set_header Host $http_host; }} }}"
READ_IN_NODE = """
  const { existsSync } = await import("node:fs");
  const broker = new Triplewire(url);
  while (!existsSync(endMarker)) {
    assert.deepEqual(await broker.query(query), [{ x: 1 }]);
    await new Promise(resolve => setTimeout(resolve, 10));
  }
"""


class Site:
    """Two brokers behind nginx. Each client gets its own port there, so that the log tells the clients apart."""

    def __init__(self, folder, stack, **upstreams_by_client):
        self._folder = folder
        self._ports = {client: free_port() for client in upstreams_by_client}
        self._first_port, second_port = free_port(), free_port()
        self.start_first()
        stack.callback(lambda: self.first.alive and self.first.stop())
        stack.callback(RunningBroker.start(f"--http-port={second_port}").stop)
        servers = "\n".join(SERVER.format(self._ports[client], name) for client, name in upstreams_by_client.items())
        (folder / "nginx.conf").write_text(NGINX.format(first=self._first_port, second=second_port, servers=servers))
        nginx = stack.enter_context(
            subprocess.Popen([program("nginx"), "-p", folder, "-c", "nginx.conf", "-e", "stderr"])
        )
        stack.callback(nginx.terminate)
        wait_until(lambda: all(map(is_listening, self._ports.values())))

    def start_first(self):
        self.first = RunningBroker.start(f"--http-port={self._first_port}", "--set=http.allowed_origins=*")

    def url(self, client):
        return f"http://127.0.0.1:{self._ports[client]}"

    def count(self, client, status):
        return (self._folder / "access.log").read_text().splitlines().count(f"{self._ports[client]} {status}")

    def wait_for_more(self, status, *clients):
        """Wait until each client has received further responses with this status."""
        before = {client: self.count(client, status) for client in clients}
        wait_until(lambda: all(self.count(client, status) > before[client] + 1 for client in clients))


def test_both_clients_keep_reading_while_one_of_two_brokers_restarts(tmp_path):
    end_marker = tmp_path / "end"

    def read_in_python(urls):
        with connect(urls) as app:
            while not end_marker.exists():
                assert app.query(QUERY) == [{"x": 1}]

    with ExitStack() as stack:
        site = Site(tmp_path, stack, listed="first", spare="second", python="both", node="both", alone="first")
        pool = stack.enter_context(ThreadPoolExecutor(4))
        stack.callback(end_marker.touch)
        readers = [
            pool.submit(read_in_python, f"{site.url('listed')},{site.url('spare')}"),
            pool.submit(read_in_python, site.url("python")),
            *(
                pool.submit(run_in_node, READ_IN_NODE, url=site.url(client), query=QUERY, endMarker=str(end_marker))
                for client in ("node", "alone")
            ),
        ]
        site.wait_for_more(200, "listed", "python", "node", "alone")
        site.first.stop()
        site.wait_for_more(502, "python", "node", "alone")
        site.wait_for_more(200, "spare", "python", "node")
        site.start_first()
        site.wait_for_more(200, "spare", "python", "node", "alone")
        end_marker.touch()
        for reader in readers:
            reader.result()


def test_page_of_another_origin_keeps_reading_although_the_browser_hides_the_proxys_error(tmp_path):
    with ExitStack() as stack:
        site = Site(tmp_path, stack, page="first", origin="second")
        page = stack.enter_context(chromium()).new_page()
        page.goto(f"{site.url('origin')}/health")
        create_client = "async url => { globalThis.broker = new (await import('/triplewire.js')).Triplewire(url); }"
        page.evaluate(create_client, site.url("page"))
        assert page.evaluate("query => broker.query(query)", QUERY) == [{"x": 1}]
        site.first.stop()
        page.evaluate("query => { globalThis.rows = broker.query(query); }", QUERY)
        wait_until(lambda: site.count("page", 502) > 3)
        site.start_first()
        assert page.evaluate("rows") == [{"x": 1}]
