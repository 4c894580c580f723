"""The endurance run: one broker serves readings, queries and changing subscribers, with triggers and retention.

It runs with a data directory, once for each engine. Sixteen clients send readings and read each one back, so half of
the requests are updates. Each subscription is compared with a fresh query when it leaves, at intervals, and at the end.
The table of memory, disk and latency is saved in `build/endurance`. These variables control a run:

- TRIPLEWIRE_ENDURANCE_REQUESTS is the number of requests, 50,000 by default. From a million on, the run also fails if
  the memory in its last quarter exceeds 1.15 times that in its second.
- TRIPLEWIRE_ENDURANCE_DATA is a folder that keeps each engine's data directory, so that the next run continues on it.
- TRIPLEWIRE_SOAK_SEED is the seed of the requests, which each run prints. Observations follow the clock, so no run
  repeats another exactly.
"""

from __future__ import annotations

import os
import random
import re
import sysconfig
from contextlib import closing
from pathlib import Path

import pytest
from stress.campus.driver import CampusDriver
from stress.campus.report import EnduranceReport
from support.running import RunningBroker
from support.waiting import wait_until

REQUEST_COUNT = int(os.environ.get("TRIPLEWIRE_ENDURANCE_REQUESTS", "50000"))
DATA_DIRECTORY = os.environ.get("TRIPLEWIRE_ENDURANCE_DATA")
SEED = int(os.environ.get("TRIPLEWIRE_SOAK_SEED", "0")) or random.randrange(1, 1 << 30)
SETTINGS_PATH = Path(__file__).parent / "campus" / "broker.toml"
REPORT_DIRECTORY = Path(__file__).parents[2] / "build" / "endurance"
MIN_ROW_COUNT, MAX_REQUESTS_PER_ROW = 10, 100_000
MAX_MEMORY_GROWTH = 1.15
# In a shorter run, the bounded caches are still filling during the second quarter.
MIN_REQUESTS_TO_JUDGE_MEMORY = 1_000_000


def run_campus(engine: str, data_directory: Path, request_count: int, report_path: Path, seed: int) -> float:
    """Start a broker, send requests, check the results, and stop the broker. Return the growth of its memory."""
    broker = RunningBroker.start(
        *("--config", str(SETTINGS_PATH), "--data", str(data_directory), f"--set=store.engine={engine}"),
        memory=False,
        executable=str(Path(sysconfig.get_path("scripts"), "triplewire")),
    )
    try:
        print(f"\n{engine} engine, seed {seed}, process {broker.process.pid}, log {broker.log_path}")
        with closing(CampusDriver(broker, random.Random(seed))) as driver, report_path.open("w") as file:
            report = EnduranceReport(driver, broker.process.pid, data_directory, file)
            row_count = max(MIN_ROW_COUNT, request_count // MAX_REQUESTS_PER_ROW)
            for row in range(1, row_count + 1):
                run_interval(driver, report, request_count * row // row_count)
                assert "Traceback" not in broker.log
                # On a busy machine, /health rightly reports that updates have waited for a trigger's start.
                assert not re.search(r" ERROR (?!triplewire\.broker\.health )", broker.log)
                wait_until(lambda: driver.read_health()["status"] == "ok")
            growth = report.compute_memory_growth()
            report.write_line(
                f"Seed {seed}: {driver.comparison_count:,} subscriptions equaled a fresh query. "
                f"Memory in the last quarter was {growth:.2f} times that in the second."
            )
    finally:
        print(broker.log[-5000:])
        status = broker.stop()
    assert status == 0
    return growth


def run_interval(driver: CampusDriver, report: EnduranceReport, final_request_count: int) -> None:
    """Send requests until their total reaches a count, report them, and check all results."""
    while True:
        driver.run_round()
        report.sample_memory()
        if driver.request_count >= final_request_count:
            break
    report.add_row()
    driver.check_subscriptions()
    driver.check_dataset()


@pytest.mark.soak
@pytest.mark.timeout(0)  # each request has a timeout
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_long_run_stays_right_and_level(tmp_path, engine):
    data_directory = Path(DATA_DIRECTORY or tmp_path) / engine
    REPORT_DIRECTORY.mkdir(parents=True, exist_ok=True)

    growth = run_campus(engine, data_directory, REQUEST_COUNT, REPORT_DIRECTORY / f"{engine}.txt", SEED)

    if REQUEST_COUNT >= MIN_REQUESTS_TO_JUDGE_MEMORY:
        assert growth <= MAX_MEMORY_GROWTH


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_second_run_continues_on_the_same_data_directory(tmp_path, engine):
    for seed in (1, 2):
        run_campus(engine, tmp_path / "data", 3000, tmp_path / "report.txt", seed)
