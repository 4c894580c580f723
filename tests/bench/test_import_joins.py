"""CPU time of an import whose join has ten keys, beside that of one with unique keys. Only Spark imports joins.

`TRIPLEWIRE_BENCH_BASELINE` may name the `triplewire` script of another installation, which is then measured with unique
keys in the same run.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path
from statistics import median

import pytest
from bench.test_historic_mapping import measure_import
from support.joined_readings import SENSOR_COUNT, write_joined_readings

ROW_COUNT = 100_000
ROUNDS = int(os.environ.get("TRIPLEWIRE_BENCH_ROUNDS", "3"))


@pytest.mark.timeout(3600)
def test_reports_cost_of_a_join_with_repeated_keys(tmp_path):
    program = Path(sys.executable).with_name("triplewire")
    cases = {"unique keys": (program, ROW_COUNT), "ten keys": (program, SENSOR_COUNT)}
    if baseline := os.environ.get("TRIPLEWIRE_BENCH_BASELINE"):
        cases["baseline, unique keys"] = (baseline, ROW_COUNT)
    seconds = {name: [] for name in cases}
    for _ in range(ROUNDS):
        for name, (executable, key_count) in cases.items():
            mapping = write_joined_readings(tmp_path, ROW_COUNT, key_count)
            seconds[name].append(measure_import(executable, mapping, tmp_path))
    medians = {name: median(times) for name, times in seconds.items()}
    print()
    for name, cpu_s in medians.items():
        print(f"{ROW_COUNT:,} rows, {name}: {cpu_s:.1f} CPU seconds")
    print(f"ten keys : unique keys {medians['ten keys'] / medians['unique keys']:.2f}")
    if baseline:
        print(f"unique keys : baseline {medians['unique keys'] / medians['baseline, unique keys']:.2f}")
