"""Sends the same requests to a broker and to Jena, and records where the results differ."""

from __future__ import annotations

import json
import time
import tomllib
from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import httpx
from foreign.driver_process import DriverError
from oracle.building import PROLOGUE, draw_dataset
from oracle.jena import Jena, Undetermined
from oracle.operations import Query, draw_query, draw_select, draw_update
from oracle.results import Results, describe_difference, parse_results
from support.running import RunningBroker
from support.subscriber import AccumulatedResults, Subscriber

TOLERANCES = tomllib.loads((Path(__file__).parent / "tolerances.toml").read_text(encoding="utf-8"))
ALL_QUADS = Query("SELECT * { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }")
BACKGROUND_TIMEOUT_S = 30
QUERIES_PER_SCENARIO = 26
SUBSCRIPTIONS_PER_SCENARIO = 8
UPDATES_PER_SCENARIO = 6
CASES_PER_SCENARIO = QUERIES_PER_SCENARIO + SUBSCRIPTIONS_PER_SCENARIO + UPDATES_PER_SCENARIO


class Refused(Exception):
    """The broker answered a valid request with an error."""


@dataclass
class _Subscription:
    query: Query
    variables: list[str]
    accumulated: AccumulatedResults = field(default_factory=AccumulatedResults)

    def read_results(self) -> Results:
        bindings = [json.loads(row) for row in self.accumulated.rows.elements()]
        return parse_results(json.dumps({"head": {"vars": self.variables}, "results": {"bindings": bindings}}))


class Comparison:
    """A broker and Jena with the same dataset.

    Attributes:
        differences: A description of each difference so far.
        counts: How often a `query`, an `update` and a `subscription` were compared, and how often one was
            `undetermined`. Each comparison counts in `results`, and in `results with rows` unless they were empty.
    """

    def __init__(self, broker: RunningBroker, jena: Jena, tolerances: Collection[str] = TOLERANCES) -> None:
        self.differences: list[str] = []
        self.counts: Counter[str] = Counter()
        self._jena = jena
        self._tolerances = tolerances
        self._http = httpx.Client(base_url=broker.http)
        self._subscriber = Subscriber(broker.ws)
        self._subscriptions: dict[str, _Subscription] = {}

    def close(self) -> None:
        """Close the connections to the broker."""
        self._subscriber.close()
        self._http.close()

    def load(self, quads: str) -> None:
        """End all subscriptions, and replace the dataset."""
        for spuid in list(self._subscriptions):
            self._unsubscribe(spuid)
        self._jena.reset(self._tolerances)
        self._jena.update(f"INSERT DATA {{ {quads} }}")
        self._post("update", f"DROP ALL ; INSERT DATA {{ {quads} }}")

    def query(self, query: Query) -> None:
        """Compare the results of a query."""
        self._count("query", self._compare(query.text, query, lambda: self._fetch(query)))

    def subscribe(self, query: Query) -> None:
        """Compare the initial results of a subscription. Each later update compares its results again."""
        reply = self._subscriber.exchange({"subscribe": {"sparql": PROLOGUE + query.text}})
        if "notification" not in reply:
            self.differences.append(f"subscription to {query.text}\nrefused: {reply}")
            return
        initial = reply["notification"]
        # Notifications have no order.
        subscription = _Subscription(Query(query.text), initial["addedResults"]["head"]["vars"])
        subscription.accumulated.hear(initial)
        self._subscriptions[initial["spuid"]] = subscription
        self._count("subscription", self._compare_subscription(initial["spuid"], "its start"))

    def update(self, text: str, triggered: str = "") -> bool:
        """Compare the dataset and the subscriptions after an update, and return whether the datasets are still equal.

        Jena also applies `triggered`, which stands for the broker's triggers.
        """

        def apply_in_broker() -> Results:
            self._post("update", text)
            return self._fetch(ALL_QUADS)

        try:
            self._jena.update(f"{text} ; {triggered}")
        except Undetermined:
            self._count("update", None)
            return False
        is_equal = self._compare(text, ALL_QUADS, apply_in_broker)
        self._count("update", is_equal)
        self._receive_notifications()
        if is_equal:
            for spuid in list(self._subscriptions):
                self._compare_subscription(spuid, text)
        return bool(is_equal)

    def run_scenario(self, seed: int) -> None:
        """Draw a dataset, and compare queries, subscriptions and updates on it."""
        random = Random(seed)
        self.load(draw_dataset(random))
        for _ in range(QUERIES_PER_SCENARIO):
            self.query(draw_query(random))
        for _ in range(SUBSCRIPTIONS_PER_SCENARIO):
            self.subscribe(draw_select(random))
        for _ in range(UPDATES_PER_SCENARIO):
            if not self.update(draw_update(random)):
                break

    def _compare(self, title: str, query: Query, fetch: Callable[[], Results]) -> bool | None:
        """Return whether `fetch` gives Jena's results for a query, or None if the standard allows several results."""
        try:
            expected = self._jena.query(query.text)
            self.counts["results"] += 1
            self.counts["results with rows"] += bool(expected.rows)
            difference = describe_difference(fetch(), expected, self._tolerances, is_ordered=query.is_ordered)
        except Undetermined:
            return None
        except (Refused, DriverError) as error:
            difference = repr(error)
        if difference:
            self.differences.append(f"{title}\n{difference}")
        return not difference

    def _compare_subscription(self, spuid: str, moment: str) -> bool | None:
        subscription = self._subscriptions[spuid]
        title = f"subscription to {subscription.query.text}\nafter {moment}"
        is_equal = self._compare(title, subscription.query, subscription.read_results)
        deadline = time.monotonic() + BACKGROUND_TIMEOUT_S
        while is_equal is False and self._evaluates_in_background() and time.monotonic() < deadline:
            self.differences.pop()
            self._receive_notifications()
            is_equal = self._compare(title, subscription.query, subscription.read_results)
        if is_equal is False:
            self._unsubscribe(spuid)  # or else each update would report the difference again
        return is_equal

    def _evaluates_in_background(self) -> bool:
        """Return whether some subscription's results are so large that its notifications can come after a response."""
        return any(
            kind["followed"] == "beside" and kind["subscriptions"] for kind in self._http.get("/health").json()["kinds"]
        )

    def _receive_notifications(self) -> None:
        for message in self._subscriber.all_so_far():
            self._accumulate(message)

    def _accumulate(self, message: dict) -> None:
        assert "notification" in message, message
        self._subscriptions[message["notification"]["spuid"]].accumulated.hear(message["notification"])

    def _count(self, operation: str, is_equal: bool | None) -> None:
        self.counts["undetermined" if is_equal is None else operation] += 1

    def _unsubscribe(self, spuid: str) -> None:
        self._subscriber.say({"unsubscribe": {"spuid": spuid}})
        while "unsubscribed" not in (message := self._subscriber.hear()):
            self._accumulate(message)
        del self._subscriptions[spuid]

    def _fetch(self, query: Query) -> Results:
        return parse_results(self._post("query", query.text))

    def _post(self, operation: str, text: str) -> str:
        accept = "application/n-triples" if text.startswith("CONSTRUCT") else "application/json"
        headers = {"Content-Type": f"application/sparql-{operation}", "Accept": accept}
        response = self._http.post(f"/{operation}", content=PROLOGUE + text, headers=headers)
        if not response.is_success:
            raise Refused(response.text)
        return response.text
