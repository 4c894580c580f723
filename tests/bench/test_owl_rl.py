"""Benchmark of the first start with `owl-rl` on a million triples, beside the library reasonable and a restart.

Install reasonable first, with `pip install reasonable`. All figures are processor times, and include the loading.
"""

from __future__ import annotations

import json
import subprocess
import sys
from contextlib import closing

import pytest
from bench.measured_broker import EXECUTABLE, MeasuredBroker
from bench.workloads.universities import DEPARTMENTS_FOR_MILLION_TRIPLES, write_universities

pytestmark = pytest.mark.timeout(1800)

REASONABLE_PROGRAM = """
import sys, time, reasonable
reasoner = reasonable.PyReasoner()
reasoner.load_file(sys.argv[1])
triples = reasoner.reason()
print(time.process_time())
"""


def test_first_inference(tmp_path):
    pytest.importorskip("reasonable")
    path, data = tmp_path / "universities.ttl", f"--data={tmp_path / 'data'}"
    path.write_text(write_universities(DEPARTMENTS_FOR_MILLION_TRIPLES))
    subprocess.run([EXECUTABLE, "load", path, data], check=True)
    reasonable_s = float(subprocess.check_output([sys.executable, "-c", REASONABLE_PROGRAM, path]))
    print(f"\nreasonable: {reasonable_s:.1f} s")
    rules = "--set=inference.rules=owl-rl"
    for label, settings in (("without rules", []), ("first inference", [rules]), ("restart", [rules])):
        with closing(MeasuredBroker("current", EXECUTABLE, [data, *settings])) as broker:
            start_s = broker.read_cpu_ms_when_idle() / 1000
            count = json.loads(broker.get("/health")).get("inference", {}).get("triples", 0)
            print(
                f"{label}: {start_s:.1f} s, {start_s / reasonable_s:.2f} times reasonable's, {count:,} inferred "
                f"triples, at most {broker.read_peak_mb():,.0f} MB in the main process"
            )
