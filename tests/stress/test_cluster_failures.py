"""Three brokers on Kafka behave as one while they are stopped, killed and reloaded in a random order.

The brokers have logins with short tokens, a trigger, an output, an input and two histories. Thirty clients replace
values, and one more posts readings. A reload switches between two versions of the settings, which differ in the input
and in both histories. None, some or all of the brokers use the disk engine.

`TRIPLEWIRE_SEED` chooses another order.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import secrets
import threading
import time
from datetime import datetime
from itertools import count
from random import Random

import httpx
import pytest
from support.cluster_clients import log_in, register
from support.disk_copies import list_disk_options
from support.reloading import write_settings
from support.running import RunningBroker, free_port
from support.value_histories import HTTP, parse_rows
from support.waiting import wait_until
from support.webhooks import WebhookServer

from triplewire.broker.wire.reload import RELOAD_URL_PATH
from triplewire.clients import connect
from triplewire.clients.client_credentials import create_broker_credentials

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

SEED = int(os.environ.get("TRIPLEWIRE_SEED", "1"))
CLIENT_COUNT = 30
TOKEN_S = 10
ACTIONS = ["stop", "kill", "reload", "reload"] * 3
ENGINES = {"memory": ["memory"] * 3, "disk": ["disk"] * 3, "mixed": ["disk", "memory", "disk"]}

PERMISSIONS = """
[clients.operator]
scopes = ["query", "update", "admin"]
read = ["*"]
write = ["*"]
[clients.app]
scopes = ["query", "update"]
read = ["*"]
write = ["*"]
"""


def build_sections(version, webhook_url):
    reading = f"<urn:reading:{version}>"
    update = f"""DELETE {{ <urn:sensor> ?p ?o }} INSERT {{ <urn:sensor> {reading} ?v ; <urn:at> ?at }}
        WHERE {{ OPTIONAL {{ <urn:sensor> ?p ?o }} }}"""
    values = f"SELECT ?s ?v {{ ?s <urn:value> ?v FILTER(?s != <urn:client:{version}>) }}"
    readings = f"SELECT * {{ ?s {reading} ?v ; <urn:at> ?at }}"
    return {
        "triggers": {"note": {"update": "INSERT { <urn:log> <urn:seen> ?v } WHERE { ?s <urn:value> ?v }"}},
        "outputs": {"hook": {"url": webhook_url, "query": "SELECT ?v { ?s <urn:value> ?v }"}},
        "inputs": {"sensor": {"receive": True, "update": update, "bindings": {"v": "v", "at": "$time"}}},
        "history": {
            "values": {"query": values, "key": "s", "value": "v"},
            "readings": {"query": readings, "key": "s", "value": "v", "time": "at"},
        },
    }


class Node:
    """One broker, which keeps its port and its files across restarts."""

    def __init__(self, folder, settings, engine):
        folder.mkdir()
        port = free_port()
        self.http = f"http://127.0.0.1:{port}"
        self.version = 0
        self.settings_path = folder / "broker.toml"
        self.running = None
        own_settings = f"http.port={port}", f"store.history_directory={folder}/histories"
        self._arguments = [f"--config={self.settings_path}", *(f"--set={each}" for each in (*settings, *own_settings))]
        self._engine_options = (
            [*list_disk_options(folder / "data"), "--set=store.flush_s=2"] if engine == "disk" else []
        )

    def start(self):
        self.running = RunningBroker.start(*self._arguments, *self._engine_options, memory=False)


class Cluster:
    """The three brokers, with their operator and the receiver of their output."""

    def __init__(self, kafka, folder, engines):
        (folder / "permissions.toml").write_text(PERMISSIONS)
        (folder / "cluster.key").write_text(secrets.token_hex(32))
        settings = [
            *(f"journal.kafka={kafka.address}", f"journal.topic=failures-{time.time_ns()}", "log.level=WARNING"),
            *("security.enabled=true", "security.issuer=https://brokers.example", f"security.token_s={TOKEN_S}"),
            *(f"security.permissions={folder}/permissions.toml", f"security.cluster_key={folder}/cluster.key"),
        ]
        self.nodes = [Node(folder / name, settings, engine) for name, engine in zip("abc", engines, strict=True)]
        self.webhook = WebhookServer().start()
        self._delivered_values, self._read_request_count = set(), 0
        self._operator, self._token, self._token_time = None, None, 0.0

    def start(self):
        for node in self.nodes:
            self.write_settings(node)
            node.start()
        self._operator = register(self.nodes[0], "operator")

    def close(self):
        for node in self.nodes:
            if node.running is not None and node.running.alive:
                print(node.http, node.running.log[-4000:])  # pytest shows this if the test has failed
                node.running.kill()
        self.webhook.stop()

    def write_settings(self, node):
        write_settings(node.settings_path, build_sections(node.version, self.webhook.url))

    def request(self, node, method, path, headers=(), **options):
        if time.monotonic() > self._token_time + TOKEN_S / 4:
            self._token, self._token_time = log_in(node, self._operator), time.monotonic()
        return HTTP.request(method, node.http + path, headers=self._token | dict(headers), **options)

    def reload(self, node):
        self.write_settings(node)
        report = self.request(node, "POST", RELOAD_URL_PATH).json()
        assert report["result"] == "applied", report

    def find_writer(self):
        """Wait until all running brokers name the same running writer, and return that node."""
        nodes = [node for node in self.nodes if node.running.alive]

        def find():
            urls = {self.request(node, "GET", "/health").json()["following"]["leader"] for node in nodes}
            return next((node for node in nodes if urls == {node.http}), None)

        return wait_until(find)

    def list_delivered_values(self):
        for request in self.webhook.came[self._read_request_count :]:
            rows = json.loads(request.body)["notification"]["addedResults"]["results"]["bindings"]
            self._delivered_values.update(int(row["v"]["value"]) for row in rows)
            self._read_request_count += 1
        return set(self._delivered_values)

    def list_triggered_values(self, node):
        query = {"query": "SELECT ?v { <urn:log> <urn:seen> ?v }"}
        response = self.request(node, "GET", "/query", {"Accept": "text/csv"}, params=query)
        return {int(value) for (value,) in parse_rows(response)}

    def read_history(self, node, name):
        """Return a history's points and its missing periods, once the broker has all records."""
        self.request(node, "POST", "/update", data={"update": "INSERT DATA {}"}).raise_for_status()
        response = self.request(node, "GET", f"/history/{name}", {"Accept": "text/csv"})
        return parse_rows(response), response.headers.get("Triplewire-Missing")


class Clients:
    """The writing clients, in threads of their own. Each update has a value that no other has."""

    def __init__(self, cluster, credentials_path, rng):
        self.sent_values, self.acknowledged_values, self.readings, self.errors = set(), set(), [], []
        self._cluster = cluster
        self._update_counts = [0] * CLIENT_COUNT
        self._values = count()
        self.is_paused = False
        self._is_done = threading.Event()
        urls = ",".join(node.http for node in cluster.nodes)
        self._credentials = create_broker_credentials("app", urls, None, credentials_path)
        self._rngs = [Random(rng.random()) for _ in range(CLIENT_COUNT + 1)]
        self._threads = [threading.Thread(target=run, daemon=True) for run in (self._run_writers, self._post_readings)]

    def start(self):
        for thread in self._threads:
            thread.start()

    def stop(self):
        self._is_done.set()
        for thread in self._threads:
            thread.join(120)

    def wait_for_progress(self):
        """Wait until every client has had two more updates acknowledged, so that it has sent one after this call."""
        earlier_counts = [*self._update_counts, len(self.readings)]

        def has_progressed():
            assert not self.errors
            counts = [*self._update_counts, len(self.readings)]
            return all(now >= before + 2 for now, before in zip(counts, earlier_counts, strict=True))

        wait_until(has_progressed, 180)

    def _run_writers(self):
        async def run_all():
            await asyncio.gather(*map(run, range(CLIENT_COUNT)))

        async def run(number):
            try:
                await self._write_values(number)
            except Exception as error:  # noqa: BLE001 - the test's thread reports it
                self.errors.append(error)

        asyncio.run(run_all())

    async def _write_values(self, number):
        rng, subject = self._rngs[number], f"<urn:client:{number % 3}>"  # shared, so that a value is soon replaced
        urls = ",".join(node.http for node in rng.sample(self._cluster.nodes, 3))
        async with connect(urls, authorization=self._credentials) as connection:
            while not self._is_done.is_set():
                value = next(self._values)
                self.sent_values.add(value)
                await connection.update(
                    f"DELETE WHERE {{ {subject} <urn:value> ?v }} ; INSERT DATA {{ {subject} <urn:value> {value} }}"
                )
                self.acknowledged_values.add(value)
                self._update_counts[number] += 1
                await asyncio.sleep(rng.uniform(0.3, 1.5))
                while self.is_paused and not self._is_done.is_set():
                    await asyncio.sleep(rng.uniform(0.1, 0.5))

    def _post_readings(self):
        while not self._is_done.wait(0.2):
            node, number = self._rngs[-1].choice(self._cluster.nodes), len(self.readings)
            key = {"Idempotency-Key": f"reading:{number + 1}"}
            with contextlib.suppress(httpx.HTTPError):
                if self._cluster.request(node, "POST", "/inputs/sensor", key, json={"v": number}).is_success:
                    self.readings.append(number)


class Scenario:
    """The steps of one run, each of which checks the trigger and the output."""

    def __init__(self, cluster, clients):
        self._cluster = cluster
        self._clients = clients
        self._excused_at_output = set()

    def take_step(self, action, node):
        cluster = self._cluster
        self._clients.wait_for_progress()
        writer = cluster.find_writer()
        print(action, node.http, "writer" if node is writer else "replica", flush=True)
        node.version = 1 - node.version
        if action == "reload":
            cluster.reload(node)
        else:
            self._restart(node, action, is_writer=node is writer)
        self._clients.wait_for_progress()
        self.check_trigger_and_output()

    def _restart(self, node, action, *, is_writer):
        cluster, clients = self._cluster, self._clients
        delivered_values = cluster.list_delivered_values()
        if action == "stop":
            assert node.running.stop(60) == 0
        else:
            node.running.kill()
        if is_writer and action == "kill":  # what its output had not queued becomes one net change
            self._excused_at_output |= set(clients.sent_values) - delivered_values
        clients.wait_for_progress()
        cluster.write_settings(node)
        node.start()

    def check_trigger_and_output(self):
        cluster, values = self._cluster, set(self._clients.acknowledged_values)
        assert not values - cluster.list_triggered_values(cluster.find_writer())

        def list_undelivered():
            return sorted(values - self._excused_at_output - cluster.list_delivered_values())

        self._clients.is_paused = True  # on a busy machine, the output would never catch up
        wait_until(lambda: not list_undelivered(), 300, list_undelivered)
        self._clients.is_paused = False

    def check_histories(self):
        cluster = self._cluster
        for name in "values", "readings":
            histories = [cluster.read_history(node, name) for node in cluster.nodes]
            periods = [period for _, header in histories for period in parse_periods(header)]
            known_points = [[row for row in rows if not is_within(row[1], periods)] for rows, _ in histories]
            print(name, [(len(rows), header) for rows, header in histories])
            assert known_points[0]
            assert known_points == [known_points[0]] * 3
        for rows, header in histories:
            assert header or {int(value) for *_, value in rows} >= set(self._clients.readings)


def parse_periods(header):
    return [period.strip().split("/") for period in header.split(",")] if header else []


def is_within(time_text, periods):
    def is_before(earlier, later):
        return ".." in (earlier, later) or datetime.fromisoformat(earlier) <= datetime.fromisoformat(later)

    return any(is_before(start, time_text) and is_before(time_text, end) for start, end in periods)


def run_scenario(kafka, folder, engines):
    rng = Random(SEED)
    with contextlib.closing(Cluster(kafka, folder, engines)) as cluster:
        cluster.start()
        clients = Clients(cluster, folder / "credentials.json", rng)
        scenario = Scenario(cluster, clients)
        clients.start()
        try:
            clients.wait_for_progress()
            for action in rng.sample(ACTIONS, len(ACTIONS)):
                is_at_writer = rng.random() < (0.4 if action == "reload" else 0.7)
                writer = cluster.find_writer()
                replica = rng.choice([node for node in cluster.nodes if node is not writer])
                scenario.take_step(action, writer if is_at_writer else replica)
        finally:
            clients.stop()
        assert not clients.errors
        scenario.check_trigger_and_output()
        scenario.check_histories()
        for node in cluster.nodes:
            node.version = 0
            cluster.reload(node)
        wait_until(
            lambda: all(cluster.request(node, "GET", "/health").json()["status"] == "ok" for node in cluster.nodes)
        )
        print(len(clients.acknowledged_values), "updates,", len(clients.readings), "readings")


@pytest.mark.parametrize("engines", ENGINES)
def test_cluster_survives_stops_kills_and_reloads(kafka, tmp_path, engines):
    run_scenario(kafka, tmp_path, ENGINES[engines])
