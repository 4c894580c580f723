"""The cost of inference in a named graph, compared with the default graph, and with many small graphs."""

from __future__ import annotations

import time
from functools import partial
from statistics import median

import pytest
from pyoxigraph import RdfFormat, parse, serialize
from support.automation import PREFIXES, AutomatedBroker
from support.benchmarks import BenchmarkTable
from support.building import SODA, find_soda_hall_files

from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite

pytestmark = pytest.mark.timeout(900)

SPARQL = {"prefixes": PREFIXES | {"b": SODA, "brick": "https://brickschema.org/schema/Brick#"}}
INFERENCE = {"rules": ["rdfs-plus"], "graphs": [f"{SODA}*"]}
SENSOR = "b:new%(n)d a brick:Zone_Air_Temperature_Sensor . b:box%(n)d brick:hasPoint b:new%(n)d"
READING = "DELETE {{ {old} }} INSERT {{ {new} }} WHERE {{ OPTIONAL {{ {old} }} }}"
MAX_RATIO = 1.5
ROUND_COUNT = 7
UPDATES_PER_ROUND = 50


def measure_ms(action, *arguments):
    started_at = time.process_time()
    action(*arguments)
    return (time.process_time() - started_at) * 1000


def read_file(path, graph):
    triples = serialize(parse(path=path), format=RdfFormat.N_TRIPLES).decode()
    return GraphStoreWrite(GraphStoreOperation.MERGE, graph, triples)


def build_updates(block):
    """Return templates of updates by title. `block` has `{}` for the triples."""
    templates = {"add a sensor": f"INSERT DATA {{ {block.format(SENSOR)} }}"}
    for title, predicate in (("replace a reading", "b:value"), ("the same, with a superproperty", "brick:value")):
        old, new = (block.format(f"b:new0 {predicate} {value}") for value in ("?old", "%(n)d"))
        templates[title] = READING.format(old=old, new=new)
    return templates | {"remove a sensor": f"DELETE DATA {{ {block.format(SENSOR)} }}"}


def run_round(broker, template, round_number):
    for number in range(round_number * UPDATES_PER_ROUND, (round_number + 1) * UPDATES_PER_ROUND):
        broker.update(template % {"n": number})


def test_update_of_a_named_graph_costs_little_more_than_one_of_the_default_graph():
    schema, building = find_soda_hall_files()
    table = BenchmarkTable("CPU ms in the core", "update", "default graph", "named graph", "ratio")
    with (
        AutomatedBroker(sparql=SPARQL, inference={"rules": ["rdfs-plus"]}) as default,
        AutomatedBroker(sparql=SPARQL, inference=INFERENCE) as named,
    ):
        for broker in (default, named):
            broker.execute(read_file(schema, None))
        costs = {
            "load the building": [
                measure_ms(broker.execute, read_file(building, graph))
                for broker, graph in ((default, None), (named, f"{SODA}building"))
            ]
        }
        templates = {default: build_updates("{}"), named: build_updates("GRAPH b:building {{ {} }}")}
        for title in templates[default]:
            rounds = [
                [measure_ms(run_round, broker, templates[broker][title], number) for broker in templates]
                for number in range(ROUND_COUNT)
            ]
            costs[title] = [median(samples) / UPDATES_PER_ROUND for samples in zip(*rounds, strict=True)]
    for title, (default_ms, named_ms) in costs.items():
        table.add(title, default_ms, named_ms, named_ms / default_ms)
    table.print()
    assert all(named_ms <= MAX_RATIO * default_ms for default_ms, named_ms in costs.values())


def test_cost_of_the_default_graph_with_many_small_graphs():
    table = BenchmarkTable("CPU ms in the core", "graphs", "reading", "class without instances", "class for all")
    for graph_count in (0, 1000):
        with AutomatedBroker(sparql=SPARQL, inference=INFERENCE) as broker:
            broker.update("INSERT DATA { :C rdfs:subClassOf :D }")
            for graph in range(graph_count):
                instances = " ".join(f":s{graph}x{number} a :C ." for number in range(10))
                broker.update(f"INSERT DATA {{ GRAPH b:g{graph} {{ {instances} }} }}")
            replace_readings = partial(run_round, broker, build_updates("{}")["replace a reading"])
            table.add(
                graph_count,
                median(measure_ms(replace_readings, number) for number in range(ROUND_COUNT)) / UPDATES_PER_ROUND,
                measure_ms(broker.update, "INSERT DATA { :X rdfs:subClassOf :Y }"),
                measure_ms(broker.update, "INSERT DATA { :D rdfs:subClassOf :E }"),
            )
    table.print()
