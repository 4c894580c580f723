"""CPU time with all integers as `xsd:int`, beside the same data with plain integers.

`TRIPLEWIRE_BENCH_BASELINE` adds another installation, which gets the plain data.
"""

from __future__ import annotations

import re
from contextlib import ExitStack, closing

import pytest
from bench.measured_broker import MeasuredBroker, list_executables
from bench.test_import_cost import measure_command
from bench.test_realistic_load import measure_in_turns
from bench.test_tpch import measure_size
from support.benchmarks import BenchmarkTable
from support.tpch import PROLOGUE
from support.tpch.data import Wholesaler, format_triples

ORDER_COUNT, ROUND_COUNT = 10_000, 3
INTEGER_OBJECT = re.compile(r"(:\w+ )(-?[0-9]+)(?= ?[;}]| \.|\.\s|$)")

pytestmark = pytest.mark.timeout(3600)


def retype(text):
    return INTEGER_OBJECT.sub(r'\1"\2"^^<http://www.w3.org/2001/XMLSchema#int>', text)


class RetypingBroker(MeasuredBroker):
    def update(self, text):
        super().update(retype(text))

    def load_turtle(self, document):
        super().load_turtle(retype(document.decode()).encode())


class RoundingBroker(MeasuredBroker):
    """A broker that gets the building's readings, which are decimals, as integers of the datatype in its name."""

    def update(self, text):
        text = re.sub(r"(:\w+ [0-9]+)\.([0-9])\b", r"\1", text)
        super().update(retype(text) if self.name == "xsd:int" else text)


def test_realistic_load():
    with closing(RoundingBroker("xsd:int")) as retyped, closing(RoundingBroker("xsd:integer")) as plain:
        measure_in_turns([retyped, plain])
        assert retyped.count_strategies() == plain.count_strategies()


def test_tpch_questions():
    table = BenchmarkTable("CPU time in ms", "", "order alone", "with 22 questions", "evaluating again")
    variants = [(RetypingBroker, "xsd:int", list_executables()["current"])]
    variants += [(MeasuredBroker, *installation) for installation in list_executables().items()]
    costs = {name: [] for _, name, _ in variants}
    for _ in range(ROUND_COUNT):
        with ExitStack() as stack:
            for broker_class, name, executable in variants:
                broker = stack.enter_context(closing(broker_class(name, executable)))
                costs[name].append(measure_size(broker, ORDER_COUNT)[1:])
    for name, rounds in costs.items():
        table.add(name, *map(min, zip(*rounds, strict=True)))
    table.print()


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_load(engine, tmp_path):
    document = PROLOGUE + "".join(format_triples(Wholesaler(ORDER_COUNT).tables))
    (tmp_path / "plain.ttl").write_text(document)
    (tmp_path / "int.ttl").write_text(retype(document))
    variants = [("xsd:int", list_executables()["current"], "int.ttl")]
    variants += [(*installation, "plain.ttl") for installation in list_executables().items()]
    costs = {name: [] for name, _, _ in variants}
    for number in range(ROUND_COUNT):
        for index, (name, executable, file) in enumerate(variants):
            arguments = ["load", file, f"--data=data{number}{index}", f"--engine={engine}"]
            costs[name].append(measure_command(tmp_path, executable, *arguments))
    table = BenchmarkTable(f"Loading the TPC-H data for the {engine} engine", "", "CPU seconds")
    for name, seconds in costs.items():
        table.add(name, min(seconds))
    table.print()
