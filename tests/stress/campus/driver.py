"""The clients of the endurance run, and their checks of the broker's results."""

from __future__ import annotations

import json
import random
import select
import time
from collections import Counter, defaultdict
from typing import Any

from support.running import RunningBroker
from support.waiting import wait_until

from .connections import HttpConnection, Row, SubscriberConnection, Subscription, list_rows
from .workload import ALARM_THRESHOLD, CampusWorkload, format_initial_data

_VISITOR_COUNT, _SUBSCRIPTIONS_PER_VISITOR = 8, 10
_SENDER_COUNT, _UPDATES_PER_SENDER_AND_ROUND, _QUERIES_PER_ROUND = 16, 24, 12
# Retention and NOW() change results between a notification and a query, so a comparison is repeated. It must end
# well before the observations expire, or a wrong result could disappear with them.
_COMPARISON_TIMEOUT_S = 10


class CampusDriver:
    """Concurrent senders of updates, a client that queries, one subscriber that stays, and several that come and go.

    Attributes:
        request_count: The updates, queries, subscribes and unsubscribes that the broker has answered.
        comparison_count: How many subscriptions have been found equal to a fresh query.
        latencies_s: The latencies of each kind of request. The caller may clear them.
    """

    def __init__(self, broker: RunningBroker, rng: random.Random) -> None:
        self.request_count = self.comparison_count = 0
        self.latencies_s: defaultdict[str, list[float]] = defaultdict(list)
        self._random = rng
        self._websocket_url = broker.ws
        self._http = HttpConnection(broker.http)
        self._closed_notification_count = 0
        if not self._read_values():
            self._send("update", format_initial_data())
        self._wait_for_triggers()  # a run that was killed may have left work for them
        self._workload = CampusWorkload(rng, self._read_values(), self._count_openings())
        self._resident = self._connect(self._workload.make_one_subscription_of_each_kind())
        self._visitors = [self._connect_visitor() for _ in range(_VISITOR_COUNT)]
        self._senders = [HttpConnection(broker.http) for _ in range(_SENDER_COUNT)]

    def close(self) -> None:
        for connection in (self._http, *self._senders, *self._subscribers):
            connection.close()

    @property
    def notification_count(self) -> int:
        return self._closed_notification_count + sum(each.notification_count for each in self._subscribers)

    @property
    def _subscribers(self) -> list[SubscriberConnection]:
        return [self._resident, *self._visitors]

    def read_health(self) -> dict[str, Any]:
        return json.loads(self._http.get("/health"))

    def run_round(self) -> None:
        """Send about 800 requests, and replace one subscription or, rarely, one subscriber."""
        for _ in range(_UPDATES_PER_SENDER_AND_ROUND):
            self._send_concurrent_updates()
            self._read_back_values()
        for _ in range(_QUERIES_PER_ROUND):
            self._send("query", self._workload.make_query())
        while readable := select.select(self._subscribers, [], [], 0)[0]:
            for subscriber in readable:
                subscriber.receive()
        visitor = self._random.choice(self._visitors)
        if self._random.random() < 0.02:
            self._visitors.remove(visitor)
            self._closed_notification_count += visitor.notification_count
            visitor.close()
            self._visitors.append(self._connect_visitor())
        else:
            spuid = self._random.choice(list(visitor.subscriptions))
            self._compare(visitor, visitor.subscriptions[spuid])
            visitor.unsubscribe(spuid)
            self.request_count += 1
            self._subscribe(visitor, self._workload.make_subscription())

    def check_subscriptions(self) -> None:
        """Assert that every subscription has the results of a fresh query."""
        for subscriber in self._subscribers:
            for subscription in subscriber.subscriptions.values():
                self._compare(subscriber, subscription)

    def check_dataset(self) -> None:
        """Assert that the updates, the triggers and retention have left what the workload expects."""
        self._wait_for_triggers()
        values = self._workload.values
        assert self._read_values() == values
        assert self._count_openings() == self._workload.opening_count
        alarms = [_parse_sensor(sensor) for sensor, _ in self._select("SELECT ?s ?a { ?s ex:openAlarm ?a }")]
        assert sorted(alarms) == sorted(sensor for sensor, value in values.items() if value > ALARM_THRESHOLD)
        assert not self._select("SELECT ?o { ?o sosa:madeBySensor ?s FILTER NOT EXISTS { ?o sosa:resultTime ?t } }")
        assert not self._select("SELECT ?a { ?a a ex:Event FILTER NOT EXISTS { ?a a ex:Alarm } }")
        overdue = 'SELECT ?o { ?o sosa:resultTime|ex:clearedAt ?t FILTER(?t < NOW() - "PT35S"^^xsd:duration) }'
        wait_until(lambda: not self._select(overdue), message="retention has left expired subjects")

    def _compare(self, subscriber: SubscriberConnection, subscription: Subscription) -> None:
        fresh_rows: Counter[Row] = Counter()

        def is_equal() -> bool:
            nonlocal fresh_rows
            fresh_rows = self._evaluate(subscription.query)
            subscriber.catch_up()
            return subscription.rows == fresh_rows

        wait_until(
            is_equal,
            _COMPARISON_TIMEOUT_S,
            lambda: (
                f"{subscription.query} lacks {fresh_rows - subscription.rows}, "
                f"and has the surplus {subscription.rows - fresh_rows}"
            ),
        )
        self.comparison_count += 1

    def _evaluate(self, query: str) -> Counter[Row]:
        """Return a query's results, in the form that notifications have."""
        if query.startswith("CONSTRUCT"):
            lines = self._send("query", query).decode()
            query = f"SELECT * {{ VALUES (?subject ?predicate ?object) {{ {_format_values_rows(lines)} }} }}"
        results = json.loads(self._send("query", query))
        if "boolean" in results:
            return self._evaluate(f"SELECT ({json.dumps(results['boolean'])} AS ?boolean) {{}}")
        return Counter(list_rows(results))

    def _wait_for_triggers(self) -> None:
        wait_until(lambda: not any(each["waiting"] for each in self.read_health()["triggers"]["of"].values()))

    def _read_values(self) -> dict[int, int]:
        rows = self._select("SELECT ?s ?v { ?s ex:value ?v }")
        values = {_parse_sensor(sensor): int(value) for sensor, value in rows}
        assert len(values) == len(rows), "a sensor has two values"
        return values

    def _count_openings(self) -> int:
        return sum(int(count) for (count,) in self._select("SELECT ?n { ?door ex:count ?n }"))

    def _select(self, query: str) -> list[list[str]]:
        results = json.loads(self._send("query", query))
        return [[row[name]["value"] for name in results["head"]["vars"]] for row in results["results"]["bindings"]]

    def _connect_visitor(self) -> SubscriberConnection:
        return self._connect([self._workload.make_subscription() for _ in range(_SUBSCRIPTIONS_PER_VISITOR)])

    def _connect(self, queries: list[str]) -> SubscriberConnection:
        subscriber = SubscriberConnection(self._websocket_url)
        for query in queries:
            self._subscribe(subscriber, query)
        return subscriber

    def _subscribe(self, subscriber: SubscriberConnection, query: str) -> None:
        started_at = time.perf_counter()
        subscriber.subscribe(query)
        self._record_request("subscribe", started_at)

    def _send(self, operation: str, text: str) -> bytes:
        started_at = time.perf_counter()
        self._http.send(operation, text)
        body = self._http.receive()
        self._record_request(operation, started_at)
        return body

    def _send_concurrent_updates(self) -> None:
        updates = self._workload.make_updates(len(self._senders))
        started_at = time.perf_counter()
        for sender, text in zip(self._senders, updates, strict=True):
            sender.send("update", text)
        for sender in self._senders:
            sender.receive()
            self._record_request("update", started_at)

    def _read_back_values(self) -> None:
        """Assert that a lookup returns each reading that the broker has just acknowledged."""
        for sensor in self._workload.changed_sensors:
            rows = self._select(f"SELECT ?v {{ <http://example.org/s{sensor}> ex:value ?v }}")
            assert rows == [[str(self._workload.values[sensor])]], sensor

    def _record_request(self, kind: str, started_at: float) -> None:
        self.latencies_s[kind].append(time.perf_counter() - started_at)
        self.request_count += 1


def _parse_sensor(iri: str) -> int:
    return int(iri.removeprefix("http://example.org/s"))


def _format_values_rows(n_triples: str) -> str:
    return " ".join(f"({line.removesuffix('.')})" for line in set(n_triples.splitlines()))
