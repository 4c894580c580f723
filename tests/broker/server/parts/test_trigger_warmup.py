"""A reload subscribes its new rules between the updates of clients, and no update passes unjudged meanwhile."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from support.following import rows


def rule(number, limit=30):
    query = f"SELECT * {{ ?r :property :q{number} ; :value ?v }}"
    return {"query": query, "key": "r", "when": f"?v > {limit}"}


def set_value(http, value):
    update = f"DELETE WHERE {{ :a :value ?old }} ; INSERT DATA {{ :a :property :q0 ; :value {value} }}"
    http.post("/update", data={"update": update}).raise_for_status()


@pytest.mark.slow
def test_updates_continue_and_each_peak_is_judged_while_rules_are_edited_and_added(reloadable):
    broker = reloadable(alarms={"r0": rule(0)})
    subscriptions_per_rule = broker.health()["subscriptions"]
    alarms = {f"r{number}": rule(number, 40) for number in range(10)}
    peak_count = 0
    subscription_counts = set()
    with httpx.Client(base_url=broker.http) as http, ThreadPoolExecutor(1) as pool:
        reload = pool.submit(broker.reload, alarms=alarms)
        while not reload.done():
            for value in (50, 20):
                set_value(http, value)
                subscription_counts.add(broker.health()["subscriptions"])
            peak_count += 1
        reload.result()
    assert len(subscription_counts) > 4  # updates were answered at many stages of the work
    assert len(rows(broker, "SELECT ?alarm { ?alarm <urn:triplewire:clearedAt> ?at }")) == peak_count
    health = broker.health()
    assert (health["status"], health["subscriptions"]) == ("ok", len(alarms) * subscriptions_per_rule)
