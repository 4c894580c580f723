"""Brokers that share a dataset through Kafka, and clients that increment counters while the writer changes."""

from __future__ import annotations

import signal
import threading
import time
from collections import Counter

import httpx

from triplewire.clients.settings import ClientSettings
from triplewire.clients.subscriber import Subscriber

from .bundles import post_bundle
from .disk_copies import list_disk_options
from .following import PREFIX, dataset
from .running import RunningBroker
from .waiting import TIMEOUT_S

COUNT = "DELETE {{ :{0} :n ?o }} INSERT {{ :{0} :n ?m }} WHERE {{ :{0} :n ?o BIND(?o + 1 AS ?m) }}"


def wait_for_same_dataset(brokers, timeout_s=TIMEOUT_S):
    """Wait until all brokers have the same dataset, and return that dataset."""
    deadline = time.monotonic() + timeout_s
    while True:
        first, *others = map(dataset, brokers)
        if all(other == first for other in others):
            return first
        assert time.monotonic() < deadline, (first, others)
        time.sleep(0.1)


def wait_for_updates(clients, count, timeout_s=120.0):
    """Wait until the clients have made `count` more updates."""
    before, deadline = sum(client.made for client in clients), time.monotonic() + timeout_s
    while sum(client.made for client in clients) < before + count:
        assert time.monotonic() < deadline, [client.refused for client in clients]
        time.sleep(0.01)


def send_update(broker, text, headers=None):
    """Send an update, and return the response, whatever its status."""
    return httpx.post(f"{broker.http}/update", data={"update": PREFIX + text}, headers=headers, timeout=TIMEOUT_S)


class SharedDatasetCluster:
    """Group of brokers that share one dataset; `start` adds a broker."""

    def __init__(self, kafka, *settings):
        self.kafka = kafka
        self.topic = f"shared-{time.time_ns()}"
        self.settings = [
            f"--set=journal.kafka={kafka.address}",
            f"--set=journal.topic={self.topic}",
            *(f"--set={setting}" for setting in settings),
        ]
        self.brokers = []
        self.is_over = False
        self.headers = {}  # the Authorization header, if the brokers are secured

    def configure(self, *settings):
        """Add settings for the brokers that start from now on."""
        self.settings += [f"--set={setting}" for setting in settings]

    def health(self, broker):
        return httpx.get(f"{broker.http}/health", headers=self.headers, timeout=TIMEOUT_S).json()

    def start(self, count=1, port=0, data=None, env=None):
        """Start brokers, and return the last one. With the directory `data`, it uses the disk engine."""
        options = [f"--set=http.port={port}", *(list_disk_options(data) if data else ())]
        for _ in range(count):
            self.brokers.append(RunningBroker.start(*self.settings, *options, env=env, memory=False))
        return self.brokers[-1]

    def writer(self, within_s=120.0, but=None):
        """Wait until the brokers report a writer, and return that broker."""
        until = time.monotonic() + within_s
        while time.monotonic() < until:
            for broker in [broker for broker in self.brokers if broker is not but]:
                try:
                    url = self.health(broker)["following"]["leader"]
                except httpx.HTTPError:  # a busy machine
                    continue
                for found in self.brokers:
                    if found.http == url and found is not but:
                        return found
            time.sleep(0.05)
        raise AssertionError("no broker writes")

    def kill(self, broker):
        self.brokers.remove(broker)
        broker.kill()

    def stop(self):
        self.is_over = True
        for broker in self.brokers:
            if broker.alive:
                broker.process.send_signal(signal.SIGCONT)
                print(broker.http, broker.log[-6000:])  # pytest shows this if the test has failed
                broker.stop(60)


class CountingClient(threading.Thread):
    """Client that increments a counter, retrying each update at any broker until one acknowledges it."""

    def __init__(self, sharing, name, rng, done, pause_s=0.0):
        super().__init__(daemon=True)
        self.sharing, self.called, self.rng, self.done = sharing, name, rng, done
        self.pause_s = pause_s
        self.made = 0
        self.waits = []  # seconds, from the first attempt to the answer
        self.refused = Counter()

    def run(self):
        with httpx.Client(timeout=TIMEOUT_S, headers=self.sharing.headers) as http:
            while not (self.done.is_set() or self.sharing.is_over):
                began = time.monotonic()
                self.update(http)
                self.made += 1
                self.waits.append(time.monotonic() - began)
                self.done.wait(self.pause_s)

    def update(self, http):
        headers = {
            "Content-Type": "application/sparql-update",
            "Idempotency-Key": f"{self.called}:{self.made + 1}",
        }
        content = (PREFIX + COUNT.format(self.called)).encode()
        while not self.sharing.is_over:
            broker = self.rng.choice(self.sharing.brokers)
            try:
                response = http.post(f"{broker.http}/update", content=content, headers=headers)
            except httpx.HTTPError as error:
                self.refused[type(error).__name__] += 1
                time.sleep(0.05)
                continue
            if response.status_code == 200:
                return
            self.refused[response.status_code] += 1
            assert response.status_code in {502, 503, 504}, response.text
            time.sleep(0.05)


class BundlingClient(CountingClient):
    """Client that increments its counter in bundles, in which every seventh update fails."""

    def run(self):
        number = 1
        with httpx.Client(headers=self.sharing.headers) as http:
            is_in_doubt = False
            while (is_in_doubt or not self.done.is_set()) and not self.sharing.is_over:
                texts = [PREFIX + COUNT.format(self.called) if n % 7 else "wrong" for n in range(number, number + 10)]
                url = f"{self.rng.choice(self.sharing.brokers).http}/update"
                try:
                    outcomes = post_bundle(url, self.called, texts, first_number=number, http=http)
                except httpx.HTTPError:
                    outcomes = [{"status_code": 502}]
                for outcome in outcomes:
                    status = outcome.get("status_code", 200)
                    if status in {502, 503, 504}:
                        is_in_doubt = True
                        time.sleep(0.05)
                        break
                    assert status == (200 if number % 7 else 400), outcome
                    is_in_doubt &= status == 200  # no update after a refused one can have been applied
                    self.made += status == 200
                    number += 1


class FailoverSubscription:
    """Accumulated results of a subscription that starts at the first broker and can fail over to the others."""

    def __init__(self, brokers, query, authorization=None):
        self.rows = Counter()
        settings = ClientSettings(timeout_s=30, ping_interval_s=1, ping_timeout_s=30, backoff_longest_s=1)
        self.subscriber_id = Subscriber(
            ",".join(broker.http for broker in brokers), settings=settings, authorization=authorization
        )
        self.subscriber_id.subscribe(
            PREFIX + query, on_first_results=self.add, on_added=self.add, on_removed=self.remove
        )

    def add(self, rows):
        self.rows.update(map(values, rows))

    def remove(self, rows):
        self.rows.subtract(map(values, rows))

    def close(self):
        self.subscriber_id.close()


def values(row):
    return tuple(term.value for term in row.values())
