"""Queries, subscriptions, alarms and histories agree with a plain search on who is cut off, also after a kill."""

from __future__ import annotations

import csv
from collections import Counter
from contextlib import contextmanager
from random import Random

import httpx
import pytest
from support.following import PREFIX, rows, update
from support.networks import CUSTOMERS, FROM_SOURCE, LINK_RULES, WITHOUT_POWER_BY_PATH, Grid
from support.reloading import write_settings
from support.running import RunningBroker
from support.stores import EX
from support.subscriber import Subscriber
from support.waiting import wait_until

from .reachability import CUSTOMERS as MODEL_CUSTOMERS
from .reachability import FORMS, Network, Question

pytestmark = pytest.mark.slow

OPEN_ALARMS = "SELECT ?customer { ?alarm tw:about ?customer FILTER NOT EXISTS { ?alarm tw:clearedAt ?time } }"


@contextmanager
def run_broker(folder, **sections):
    write_settings(folder / "broker.toml", {"sparql": {"prefixes": {"": EX, "tw": "urn:triplewire:"}}, **sections})
    broker = RunningBroker.start("--config", str(folder / "broker.toml"), "--data", str(folder / "data"), memory=False)
    try:
        yield broker
    finally:
        broker.kill()


def shorten(results):
    names = results["head"]["vars"]
    return Counter(
        tuple(row[name]["value"].removeprefix(EX) if name in row else None for name in names)
        for row in results["results"]["bindings"]
    )


def read_alarms(broker, model):
    """Return the open alarms of the present customers. A key without a row keeps its alarm."""
    customers = {(name,) for name, _ in model.list_nodes_of("is", "Customer")}
    return {(row.removeprefix(EX),) for row in rows(broker, OPEN_ALARMS)} & customers


def read_history(broker):
    response = httpx.get(f"{broker.http}/history/off", params={"last": 1}, headers={"Accept": "text/csv"})
    _, *points = csv.reader(response.raise_for_status().text.splitlines())
    return {(customer.removeprefix(EX),) for customer, _, _, value in points if value == "true"}


def check_updates(broker, model, questions, off):
    with Subscriber(broker.ws) as subscriber:
        received = {}
        for question in questions:
            first = subscriber.subscribe(PREFIX + question.text)
            received[first["spuid"]] = question, shorten(first["addedResults"])
        for _ in range(15):
            update(broker, model.draw_update())
            for message in subscriber.all_so_far():
                notification = message["notification"]
                own_rows = received[notification["spuid"]][1]
                own_rows.update(shorten(notification["addedResults"]))
                own_rows.subtract(shorten(notification["removedResults"]))
            for question, own_rows in received.values():
                assert own_rows == question.answer(model), question.text
            expected = off.answer(model).keys()
            wait_until(lambda expected=expected: read_alarms(broker, model) == expected == read_history(broker))


@pytest.mark.parametrize("seed", range(8))
def test_all_features_agree_with_a_search_across_restarts(tmp_path, seed):
    rng = Random(seed)
    model, questions = Network(rng), [Question.draw(rng)._replace(form=form) for form in FORMS]
    off = questions[0]
    pattern = off._replace(form="%").text
    alarm = {"query": f"SELECT ?c ?n {{ {MODEL_CUSTOMERS} }}", "key": "c", "when": f"NOT EXISTS {{ {pattern} }}"}
    query = f"SELECT ?c ?n ?off {{ {MODEL_CUSTOMERS} BIND(NOT EXISTS {{ {pattern} }} AS ?off) }}"
    history = {"query": query, "key": ["c", "n"], "value": "off"}
    for _ in range(3):
        with run_broker(tmp_path, alarms={"off": alarm}, history={"off": history}) as broker:
            check_updates(broker, model, questions, off)


def test_each_outage_of_one_update_reaches_the_subscriber_and_raises_its_alarms(tmp_path):
    grid, rng = Grid(1), Random(0)
    (tmp_path / "links.rq").write_text(LINK_RULES)
    alarm = {"query": f"SELECT * {{ {CUSTOMERS} }}", "key": "customer", "when": f"NOT EXISTS {{ {FROM_SOURCE} }}"}
    switches = [name for name, _ in grid.list_equipment("Switch") if name.startswith(("drop", "switch"))]
    with (
        run_broker(tmp_path, inference={"rules": ["links.rq"]}, alarms={"off": alarm}) as broker,
        Subscriber(broker.ws, max_queue=None) as subscriber,
    ):
        update(broker, f"INSERT DATA {{ {grid.write_turtle()} }}")
        assert not shorten(subscriber.subscribe(WITHOUT_POWER_BY_PATH)["addedResults"])
        outages = []
        for switch in [Grid.ONE_LATERAL, *rng.sample(switches, 19)]:
            opening = grid.toggle(switch)
            outages.append(Counter((name,) for name in grid.find_customers_without_power()))
            update(broker, opening)
            update(broker, grid.toggle(switch))
        for outage in outages:
            assert shorten(subscriber.notification()["addedResults"]) == outage
            assert shorten(subscriber.notification()["removedResults"]) == outage
        alarms = Counter((row.removeprefix(EX),) for row in rows(broker, "SELECT ?c { ?alarm tw:about ?c }"))
        assert alarms == sum(outages, Counter())
