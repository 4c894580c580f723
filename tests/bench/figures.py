"""Print the figures of the manual, and those of further features. `make figures` runs this.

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
    "realistic": ("test_realistic_load.py", "cpu_time", {}),
    "reconnection": ("test_reconnection.py", "small or whole", {}),
    "five-million": ("test_reconnection.py", "compaction or disk-small", {"BENCH_TRIPLES": "5000000"}),
    "drasi": ("test_similar_queries.py", "", {}),
    "tpch": ("test_tpch.py", "", {}),
    "large": ("test_large_dataset.py", "", {}),
    "joins": ("test_joins.py", "", {}),
    "readings": ("test_readings.py", "", {}),
    "input-on-kafka": ("test_input_on_kafka.py", "", {}),
    "tutorial": ("test_tutorial_reading.py", "", {}),
    "site": ("test_site.py", "", {}),
    "reload": ("test_reload.py", "", {}),
    "many-rules": ("test_many_rules.py", "", {}),
    "latency": ("test_round_trip.py", "latency and 0", {}),
    "rates": ("test_round_trip.py", "rates and memory", {"RUNS": "1"}),
    "durable": ("test_durable_updates.py", "", {}),
    "clients": ("test_clients.py", "", {}),
    "networks": ("test_client_networks.py", "round_trips or silent", {}),
    "subscriptions": ("test_standing_queries.py", "SENT or few or shapes", {"STANDING": "100000"}),
    "fan-out": ("test_subscriber_cost.py", "", {}),
    "own-graphs": ("test_own_graphs.py", "", {}),
    "inference": ("test_building.py", "soda_hall and memory", {}),
    "roll-up": ("test_roll_up.py", "", {}),
    "recursion": ("test_recursive_rules.py", "", {}),
    "owl": ("test_owl_rl.py", "", {}),
    "reachability": ("test_reachability.py", "", {}),
    "spellings": ("test_spellings.py", "", {}),
    "retention": ("test_building.py", "expire", {}),
    "history": ("test_value_history.py", "", {}),
    "history-groups": ("test_history_groups.py", "", {}),
    "meters": ("test_meter_reads.py", "(total- or yield) and not idle", {}),
    "backfill": ("test_backfill.py", "", {}),
    "import-undo": ("test_import_undo.py", "", {}),
    "validation": ("test_validation.py", "", {}),
    "sizing": ("test_sizing.py", "", {}),
    "disk": ("test_realistic_load.py", "disk_engine", {"BENCH_ROUNDS": "3"}),
    "load": ("test_load_cost.py", "", {}),
    "refresh": ("test_refresh.py", "", {}),
    "import": ("test_historic_mapping.py", "morph", {"BENCH_ROWS": "100000"}),
    "import-cost": ("test_import_cost.py", "", {}),
    "import-joins": ("test_import_joins.py", "", {}),
    "map": ("test_page_frames.py", "map", {}),
    "streams": ("test_stream_fanout.py", "consumer_count", {"MODES": "plain,window", "PEERS": "triplewire,mosquitto"}),
    "filters": ("test_stream_filters.py", "", {}),
    "endpoint": ("test_remote.py", "routed", {"REMOTE_UPDATES": "150"}),
    "fuseki": ("test_remote.py", "fuseki", {}),
    "chat": ("test_chat_latency.py", "two_users and memory", {}),
    "crowd": (
        "test_stream_fanout.py",
        "consumer_count",
        {"CONSUMERS": "40000", "MODES": "deflate", "PEERS": "triplewire"},
    ),
    "compression": ("test_compression_levels.py", "", {}),
    "relays": ("test_overlay_simulation.py", "region_aware or fail", {}),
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
