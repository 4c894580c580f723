"""Benchmarks of transitive paths in their natural spellings: as queries, for many subscribers, and in a history.

The brokers have the default settings. All figures are processor times.
"""

from __future__ import annotations

import json
from collections import defaultdict
from random import Random
from statistics import median

import pytest
from bench.test_recursive_rules import measure, start
from support.networks import CONTENT_RULES, CUSTOMERS, FROM_SOURCE, LINK_RULES, PROLOGUE, Grid, write_packages

pytestmark = pytest.mark.timeout(1800)

SPELLINGS = {
    "MINUS": "MINUS { % }",
    "NOT EXISTS": "FILTER NOT EXISTS { % }",
    "BIND": "BIND(EXISTS { % } AS ?on) FILTER(!?on)",
    "OPTIONAL": "OPTIONAL { % BIND(true AS ?on) } FILTER(!BOUND(?on))",
}
ROOTS = {"a constant": ":grid :link* ?node", "a pattern": FROM_SOURCE, "the far end": "?node ^:link* :grid"}


def load_grid(broker, area_count):
    grid = Grid(area_count)
    grid.open_switches.add(Grid.ONE_LATERAL)
    roots = "".join(f":grid :link :{node} ." for _, node in grid.list_equipment("Source"))
    broker.load_turtle((PROLOGUE + grid.write_turtle() + roots).encode())


def measure_query(broker, query):
    broker.query(query)
    return median(measure(broker, broker.query, query) for _ in range(3))


def test_query(tmp_path):
    with start(tmp_path, LINK_RULES) as broker:
        load_grid(broker, 10)
        for label, pattern in ROOTS.items():
            costs_ms = {}
            for name, spelling in SPELLINGS.items():
                query = f"{PROLOGUE}SELECT ?customer {{ {CUSTOMERS} {spelling.replace('%', pattern)} }}"
                assert len(json.loads(broker.query(query))["results"]["bindings"]) == 100
                costs_ms[name] = measure_query(broker, query)
            costs = (f"{name} {cost:.0f} ms ({cost / costs_ms['MINUS']:.2f})" for name, cost in costs_ms.items())
            print(f"\nfrom {label}: {', '.join(costs)}", end="")


def test_history(tmp_path):
    query = f"{PROLOGUE}SELECT ?customer ?on {{ {CUSTOMERS} BIND(EXISTS {{ {FROM_SOURCE} }} AS ?on) }}"
    # The links are asserted, because the time for their inference at each start varies by more than the history adds.
    grid = Grid(10)
    links = "".join(f":{node} :link :{other} ." for node, other, is_open in grid.list_links() if not is_open)
    with start(tmp_path, "") as broker:
        broker.load_turtle((PROLOGUE + grid.write_turtle() + links).encode())
        query_ms = measure_query(broker, query)
    link = ":{} :link :{}".format(*grid.equipment[Grid.ONE_CUSTOMER][1])
    updates = [f"{PROLOGUE}{verb} DATA {{ {link} }}" for verb in ("DELETE", "INSERT")]
    settings = {"query": query, "key": "customer", "value": "on"}
    samples_ms = defaultdict(list)
    for number in range(3):
        history = [f"--set=history.power{number}.{name}={value}" for name, value in settings.items()]
        with start(tmp_path, "") as broker:
            plain_ms = broker.read_cpu_ms_when_idle()
        for label in ("added to its first start", "added to a later start"):
            with start(tmp_path, "", None, *history) as broker:
                samples_ms[label].append(broker.read_cpu_ms_when_idle() - plain_ms)
                for name, update in zip(("the first changed link", "the second"), updates, strict=True):
                    samples_ms[name].append(measure(broker, broker.update, update))
    print(f"\nthe history's query: {query_ms:,.0f} ms")
    for label, costs_ms in samples_ms.items():
        print(f"{label}: {median(costs_ms):,.1f} ms ({median(costs_ms) / query_ms:.2f})")


def list_changes(turtle):
    """Return an advisory for one image, one for about 50, and a dependency of a popular package."""
    users, rng = defaultdict(list), Random(3)
    for subject, _, object_, _ in map(str.split, turtle.splitlines()):
        users[object_].append(subject)

    def count_images(package):
        names, seen = [package], {package}
        for name in names:
            names += set(users[name]) - seen
            seen.update(users[name])
        return sum(name.startswith(":image") for name in names)

    counts = {f":p{number}": count_images(f":p{number}") for number in rng.sample(range(400, 20_000), 300)}
    changes = {}
    for wanted in (1, 50):
        package = min(counts, key=lambda package: abs(counts[package] - wanted))
        changes[f"an advisory for {counts[package]}"] = f":new :affects {package} .", ("INSERT", "DELETE")
    dependency = min(line for line in turtle.splitlines() if line.startswith(":p40 "))
    return changes | {"a dependency": (dependency, ("DELETE", "INSERT"))}


def test_teams(tmp_path_factory):
    turtle, rng = write_packages(), Random(4)
    changes = list_changes(turtle)
    turtle += "".join(f":image{number} :team :team{number % 200} ." for number in range(500))
    turtle += "".join(f":advisory{number} :affects :p{rng.randrange(2000, 60_000)} ." for number in range(200))
    rule_costs_ms = {}
    for label, rules, link in (("rules", CONTENT_RULES, ":contains"), ("path", "", ":installs/:dependsOn*")):
        with start(tmp_path_factory.mktemp(label), rules) as broker, broker.connect_subscriber() as subscriber:
            broker.load_turtle((PROLOGUE + turtle).encode())
            where = f"?image :team :team# ; {link} ?package . ?advisory :affects ?package"
            query = f"{PROLOGUE}SELECT DISTINCT ?image ?advisory {{ {where} }}"
            start_ms = sum(measure(broker, subscriber.subscribe, query.replace("#", str(team))) for team in range(200))
            print(f"\n{label}: 200 subscriptions start in {start_ms:,.0f} ms")
            for name, (triple, verbs) in changes.items():
                updates = [f"{PROLOGUE}{verb} DATA {{ {triple} }}" for verb in verbs]
                costs_ms = [measure(broker, broker.update, update) for update in updates * 5]
                for verb, own_costs_ms in zip(verbs, (costs_ms[::2], costs_ms[1::2]), strict=True):
                    cost_ms = median(own_costs_ms)
                    ratio = cost_ms / rule_costs_ms.setdefault((name, verb), cost_ms)
                    print(f"  {verb} {name}: {cost_ms:.1f} ms ({ratio:.2f}), at first {own_costs_ms[0]:.1f} ms")
            assert "beside" not in broker.count_strategies()
