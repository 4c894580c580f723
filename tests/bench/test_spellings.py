"""Benchmark of equivalent spellings: what each costs as a query, as a subscription's start, and for small updates.

The data is a generated railway with its depots and vehicles. The broker has the default settings, and all figures are
processor times. Each is printed with its ratio to the cheapest spelling of the same question.
"""

from __future__ import annotations

import json
from collections import Counter
from contextlib import closing
from random import Random

import pytest
from bench.measured_broker import MeasuredBroker

pytestmark = pytest.mark.timeout(1800)

PROLOGUE = "PREFIX : <urn:rail:> "
# Each question has a frame, the spellings that replace its `%`, and triples that updates remove and restore.
QUESTIONS = {
    "signals without power": (
        "SELECT ?signal { ?signal :protects ?track ; :area :area7 % }",
        [
            "FILTER NOT EXISTS { ?feeder a :Feeder ; :at/:next* ?track }",
            "FILTER NOT EXISTS { ?track ^:next*/^:at ?f . ?f a :Feeder FILTER NOT EXISTS { ?f :off true } }",
            "MINUS { { ?feeder a :Feeder } UNION { ?feeder a :Battery } ?feeder :at/:next* ?track }",
            "OPTIONAL { ?feeder :voltage ?volts ; :at/:next* ?track FILTER(?volts > 0) } FILTER(!BOUND(?feeder))",
        ],
        [":track3 :next :track4", ":track9000 :next :track9001", ":feeder0 :at :track0", ":signal7 :area :area7"],
    ),
    "worn parts of my fleet": (
        "SELECT DISTINCT ?part { % ?part :wear ?wear FILTER(?wear > 90) }",
        [
            "?vehicle :depot :depot5 . ?part :partOf+ ?vehicle .",
            "?part :partOf+/:depot ?depot FILTER(?depot = :depot5)",
            "?part :partOf+ ?vehicle { SELECT DISTINCT ?vehicle { ?vehicle :depot|:lentTo :depot5 } }",
            "FILTER EXISTS { ?part :partOf+/:depot :depot5 }",
            "{ ?part :partOf ?v } UNION { ?part :partOf/:partOf ?v } UNION { ?part :partOf/:partOf/:partOf ?v } "
            "?v :depot :depot5 .",
        ],
        [":vehicle5 :depot :depot5", ":part5_0 :partOf :vehicle5", ":part6_0 :partOf :vehicle6"],
    ),
    "vehicles of a driver in the company": (
        "SELECT ?vehicle { ?vehicle :driver :driver3 % }",
        [
            "; :depot/:within* :company",
            "; :depot/:within/:within :company",
            "FILTER EXISTS { :company ^(:depot|:within)+ ?vehicle }",
            "; :depot ?depot . ?depot :within+ ?top FILTER(?top = :company)",
        ],
        [":region0 :within :company", ":depot0 :within :region0", ":vehicle3 :driver :driver3"],
    ),
    "faults behind a junction": (
        "SELECT DISTINCT ?track { % }",
        [
            ":track10 :next+ ?track . ?track :fault ?fault",
            "?start :name 'T10' ; :next+ ?track . ?track :fault ?fault",
            "?track :fault ?fault FILTER EXISTS { ?track ^:next+/:name 'T10' }",
        ],
        [":track40 :next :track41", ":track500 :fault 'ice'"],
    ),
}


def list_triples():
    rng = Random(1)
    for number in range(12_000):
        yield f":track{number} :next :track{number + 1} ; :name 'T{number}'"
        yield f":signal{number} :protects :track{number} ; :area :area{number % 600}"
        if number % 5 == 0:
            yield f":track{number} :next :track{max(0, number + rng.randrange(-40, 40))}"
        if number % 40 == 0:
            yield f":feeder{number} a :Feeder ; :at :track{number} ; :voltage 15000"
        if number % 500 == 0:
            yield f":track{number} :fault 'ice'"
    for number in range(4000):
        yield f":vehicle{number} :depot :depot{number % 200} ; :driver :driver{number % 800}"
        for part in range(12):
            whole = f":vehicle{number}" if part < 2 else f":part{number}_{(part - 2) // 3}"
            yield f":part{number}_{part} :partOf {whole} ; :wear {rng.randrange(100)}"
    yield from (f":depot{number} :within :region{number % 4}" for number in range(200))
    yield from (f":region{number} :within :company" for number in range(4))


def measure(broker, action, argument):
    before_ms = broker.read_cpu_ms_when_idle()
    action(argument)
    return broker.read_cpu_ms_when_idle() - before_ms


def measure_spelling(broker, query, triples):
    """Return the costs of a query, of its start and of each update. An update's is the mean of its two writes."""
    costs_ms = {"query": min(measure(broker, broker.query, query) for _ in range(2))}
    with broker.connect_subscriber() as subscriber:
        costs_ms["start"] = measure(broker, subscriber.subscribe, query)
        for triple in triples:
            updates = [f"{PROLOGUE}{verb} DATA {{ {triple} }}" for verb in ("DELETE", "INSERT")]
            costs_ms[triple] = sum(measure(broker, broker.update, update) for update in updates) / 2
        return costs_ms, "beside" in broker.count_strategies()


def read_rows(broker, query):
    return Counter(json.dumps(row) for row in json.loads(broker.query(query))["results"]["bindings"])


def test_spellings():
    with closing(MeasuredBroker("current", store_arguments=["--memory"])) as broker:
        broker.load_turtle((PROLOGUE + "".join(f"{triple} .\n" for triple in list_triples())).encode())
        for name, (frame, spellings, triples) in QUESTIONS.items():
            queries = [PROLOGUE + frame.replace("%", spelling) for spelling in spellings]
            assert all(read_rows(broker, query) == read_rows(broker, queries[0]) for query in queries[1:])
            results = [measure_spelling(broker, query, triples) for query in queries]
            print(f"\n{name}; in the background at the end: {sum(has_left for _, has_left in results)}")
            for label in results[0][0]:
                costs_ms = [costs[label] for costs, _ in results]
                ratios = (f"{cost_ms:.1f} ms ({cost_ms / min(costs_ms):.1f})" for cost_ms in costs_ms)
                print(f"  {label}: {', '.join(ratios)}")
