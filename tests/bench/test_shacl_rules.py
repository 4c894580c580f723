"""Benchmark of the SHACL rules of Brick and 223P, beside shifty, which computes everything again after each change.

All figures are processor times. `TRIPLEWIRE_BUILDINGS` lists an ontology and a model, then another two, and so on,
separated like the folders of `PATH`. They must be Turtle or N-Triples, and the broker's time includes writing to disk.
"""

from __future__ import annotations

import os
import time
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from bench.measured_broker import EXECUTABLE, MeasuredBroker
from support.shacl_rules import read_without_imports

pytestmark = pytest.mark.timeout(1800)

PATHS = list(filter(None, os.environ.get("TRIPLEWIRE_BUILDINGS", "").split(os.pathsep)))
BRICK, S223 = "https://brickschema.org/schema/Brick#", "http://data.ashrae.org/standard223#"
CHANGE_COUNT = 100


def write_sensor(number, is_brick):
    sensor, owner = f"<urn:bench:sensor{number}>", "<urn:bench:owner>"
    if is_brick:
        return f"{sensor} a <{BRICK}Zone_Air_Temperature_Sensor> ; <{BRICK}isPointOf> {owner} ."
    value = f"<urn:bench:value{number}>"
    return f"""{sensor} a <{S223}TemperatureSensor> ; <{S223}observes> {value} .
        {value} a <{S223}QuantifiableObservableProperty> . {owner} <{S223}hasProperty> {value} ."""


@pytest.mark.parametrize(("ontology_path", "model_path"), list(zip(PATHS[::2], PATHS[1::2], strict=True)))
def test_load_and_changed_sensor(ontology_path, model_path):
    shifty = pytest.importorskip("shifty")
    ontology, model = read_without_imports(ontology_path), read_without_imports(model_path)
    started_s = time.process_time()
    count = shifty.infer(model, ontology).inferred_count
    shifty_ms = (time.process_time() - started_s) * 1000
    print(f"\n{Path(model_path).name}: shifty infers {count:,} triples in {shifty_ms:,.0f} ms")
    is_brick = f"<{BRICK}Zone_Air_Temperature_Sensor>".encode() in ontology
    with TemporaryDirectory() as folder:
        settings = [f"--data={folder}", f"--set=inference.rules={ontology_path}"]
        with closing(MeasuredBroker("current", EXECUTABLE, settings)) as broker:
            previous_ms = 0.0

            def report(label, repetitions=1):
                nonlocal previous_ms
                total_ms = broker.read_cpu_ms_when_idle()
                step_ms, previous_ms = (total_ms - previous_ms) / repetitions, total_ms
                print(f"{label}: {step_ms:,.1f} ms, {step_ms / shifty_ms:.4f} times shifty's")

            report("start")
            broker.load_turtle(ontology)
            owner_class = f"{BRICK}VAV" if is_brick else f"{S223}Fan"
            broker.update(f"INSERT DATA {{ <urn:bench:owner> a <{owner_class}> }}")
            report("load of the ontology")
            broker.load_turtle(model)
            report("load of the model")
            for operation in "INSERT", "DELETE":
                for number in range(CHANGE_COUNT):
                    broker.update(f"{operation} DATA {{ {write_sensor(number, is_brick)} }}")
                report(f"{operation} of one sensor", CHANGE_COUNT)
