"""Print the figures of the manual. `make figures` runs this.

Each benchmark runs in a process of its own, one after the other. Arguments select benchmarks by name.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

FOLDER = Path(__file__).parent
# For each name: the file, pytest's -k expression, and the TRIPLEWIRE_* variables that differ from their defaults.
BENCHMARKS = {
    "site": ("test_site.py", "", {}),
    "readings": ("test_readings.py", "", {}),
    "clients": ("test_clients.py", "psycopg or bare_library", {}),
    "realistic": ("test_realistic_load.py", "cpu_time", {}),
    "tpch": ("test_tpch.py", "", {}),
    "latency": ("test_round_trip.py", "latency and 0", {}),
    "recursion": ("test_recursive_rules.py", "switching or restart", {}),
    "roll-up": ("test_roll_up.py", "", {}),
    "shacl-rules": ("test_shacl_rules.py", "", {}),
    "owl": ("test_owl_rl.py", "", {}),
    "sizing": ("test_sizing.py", "", {}),
    "large": ("test_large_dataset.py", "", {}),
    "history": ("test_value_history.py", "reading", {}),
    "import-undo": ("test_import_undo.py", "", {}),
    "drasi": ("test_similar_queries.py", "", {}),
    "rates": ("test_round_trip.py", "rates and memory", {"RUNS": "1"}),
    "fan-out": ("test_subscriber_cost.py", "nchan", {}),
    "streams": ("test_stream_fanout.py", "consumer_count", {"MODES": "plain", "PEERS": "triplewire,mosquitto"}),
    "backfill": ("test_backfill.py", "", {"POINTS": "1000000"}),
    "chat": ("test_chat_latency.py", "two_users and memory", {}),
    "crowd": (
        "test_stream_fanout.py",
        "consumer_count",
        {"CONSUMERS": "40000", "MODES": "deflate", "PEERS": "triplewire"},
    ),
    "compression": ("test_compression_levels.py", "", {}),
}


def run_benchmark(name):
    """Run one benchmark, and return whether it passed."""
    file, selection, variables = BENCHMARKS[name]
    print(f"\n===== {name} =====", flush=True)
    command = [sys.executable, "-m", "pytest", "-s", "-q", "--timeout=3600", str(FOLDER / file), "-k", selection]
    environment = {f"TRIPLEWIRE_{key}": value for key, value in variables.items()} | dict(os.environ)
    return subprocess.run(command, env=environment, check=False).returncode == 0


def main(names):
    if unknown := [name for name in names if name not in BENCHMARKS]:
        sys.exit(f"unknown benchmarks: {', '.join(unknown)}; choose from {', '.join(BENCHMARKS)}")
    if failed := [name for name in names or BENCHMARKS if not run_benchmark(name)]:
        sys.exit(f"failed benchmarks: {', '.join(failed)}")


if __name__ == "__main__":
    main(sys.argv[1:])
