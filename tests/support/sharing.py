"""Brokers that share a dataset through Kafka, and clients that increment counters while the writer changes."""

from __future__ import annotations

import signal
import threading
import time
from collections import Counter

import httpx

from triplewire.clients.settings import ClientSettings
from triplewire.clients.subscriber import Subscriber

from .following import PREFIX, following
from .running import RunningBroker

COUNT = "DELETE {{ :{0} :n ?o }} INSERT {{ :{0} :n ?m }} WHERE {{ :{0} :n ?o BIND(?o + 1 AS ?m) }}"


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

    def start(self, count=1, port=0):
        for _ in range(count):
            place = f"--set=http.port={port}"
            self.brokers.append(RunningBroker.start(*self.settings, place, memory=False))
        return self.brokers[-1]

    def writer(self, within_s=120.0, but=None):
        """Wait until the brokers report a writer, and return that broker."""
        until = time.monotonic() + within_s
        while time.monotonic() < until:
            for broker in [broker for broker in self.brokers if broker is not but]:
                try:
                    url = following(broker)["leader"]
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
                broker.stop(60)


class CountingClient(threading.Thread):
    """Client that increments a counter, retrying each update at any broker until one acknowledges it."""

    def __init__(self, sharing, name, rng, done):
        super().__init__(daemon=True)
        self.sharing, self.called, self.rng, self.done = sharing, name, rng, done
        self.made = 0
        self.waits = []  # seconds, from the first attempt to the answer
        self.refused = Counter()

    def run(self):
        with httpx.Client(timeout=30) as http:
            while not (self.done.is_set() or self.sharing.is_over):
                began = time.monotonic()
                self.update(http)
                self.made += 1
                self.waits.append(time.monotonic() - began)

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


class FailoverSubscription:
    """Accumulated results of a subscription that starts at the first broker and can fail over to the others."""

    def __init__(self, brokers, query):
        self.rows = Counter()
        settings = ClientSettings(timeout_s=30, ping_interval_s=1, ping_timeout_s=30, backoff_longest_s=1)
        self.subscriber_id = Subscriber(",".join(broker.http for broker in brokers), settings=settings)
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
