"""How long a reload delays updates in the building tutorial, beside the time for which a restart stops them."""

from __future__ import annotations

import threading
import time
from contextlib import ExitStack, closing
from itertools import count
from statistics import median

import httpx
import pytest
from bench.measured_broker import EXECUTABLE
from click.testing import CliRunner
from support.applications import Mosquitto
from support.benchmarks import BenchmarkTable
from support.building import copy_soda_hall_files, read_tutorial_file
from support.running import RunningBroker, free_port

from triplewire.clients.commands.reload import reload

ROUNDS = 5
PREPARATION = """
    INSERT { ?setpoint ex:value 22 . ?sensor ex:value 21 ; ex:time ?now } WHERE {
        { ?setpoint a brick:Zone_Air_Temperature_Setpoint } UNION { ?sensor a brick:Zone_Air_Temperature_Sensor }
        BIND(NOW() AS ?now) }"""
SENSOR = "soda_hall:temp_sensor_hvac_zone_C180"
# For each edit: the text to replace, and its replacement, which differs in each round.
EDITS = {
    "nothing": ("[inference]", "[inference] # {}"),
    "the alarm rule": ("?value > ?limit", "?value > ?limit + 0.{}"),
    "the input": ('newest_by = "time"', 'newest_by = "time"\nmax_lag_s = 2{}'),
    "the output": ('"too warm: ', '"too warm ({}): '),
    "the shapes": ('["shapes.ttl"]', '["shapes.ttl"]\nmax_results = 100{}'),
    "the rules": ('["rdfs-plus"]', '["rdfs-plus"]\nmax_triples = 100000{}'),
}


def time_reload(broker, http):
    """Reload while one client sends updates. Return the seconds of the command, and the longest of an update."""
    waits, done = [], threading.Event()

    def send_updates():
        for number in count():
            update = f"DELETE WHERE {{ {SENSOR} ex:value ?old }} ; INSERT DATA {{ {SENSOR} ex:value 20.{number} }}"
            started_at = time.perf_counter()
            http.post("/update", data={"update": update}).raise_for_status()
            waits.append(time.perf_counter() - started_at)
            if done.wait(0.002):
                return

    sender = threading.Thread(target=send_updates)
    sender.start()
    started_at = time.perf_counter()
    result = CliRunner().invoke(reload, ["--url", broker.http])
    duration_s = time.perf_counter() - started_at
    time.sleep(0.2)  # a new rule's subscription may still be loading
    done.set()
    sender.join()
    assert result.exit_code == 0, result.output
    return duration_s, max(waits)


@pytest.mark.timeout(900)
def test_reports_the_delay_of_updates_during_reloads_and_a_restart(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    table = BenchmarkTable("Changing the tutorial's settings", "edit", "command ms", "slowest update ms", "at worst")
    arguments = ["--config", "broker.toml", "--data", "data"]
    with ExitStack() as stack:
        mosquitto = Mosquitto(tmp_path)
        stack.callback(mosquitto.stop)
        settings = read_tutorial_file("broker.toml")
        settings = settings.replace(":1883", f":{mosquitto.port}").replace(":5000", f":{free_port()}")
        (tmp_path / "broker.toml").write_text(settings, encoding="utf-8")
        (tmp_path / "shapes.ttl").write_text(read_tutorial_file("shapes.ttl"), encoding="utf-8")
        broker = RunningBroker.start(*arguments, memory=False, executable=EXECUTABLE)
        stack.callback(lambda: broker.stop())  # noqa: PLW0108 - the variable changes below
        http = stack.enter_context(closing(httpx.Client(base_url=broker.http, timeout=300)))
        for path in copy_soda_hall_files(tmp_path):
            turtle = {"Content-Type": "text/turtle"}
            http.post("/rdf-graph-store?default", content=path.read_bytes(), headers=turtle).raise_for_status()
        http.post("/update", data={"update": PREPARATION}).raise_for_status()
        time_reload(broker, http)  # the first one imports the web framework
        for name, (old, new) in EDITS.items():
            assert settings.count(old) == 1
            times = []
            for number in range(1, ROUNDS + 1):
                edited = settings.replace(old, new.format(number))
                (tmp_path / "broker.toml").write_text(edited, encoding="utf-8")
                time.sleep(0.2)
                times.append(time_reload(broker, http))
            settings = edited
            durations, waits = zip(*times, strict=True)
            table.add(name, median(durations) * 1000, median(waits) * 1000, max(waits) * 1000)
        started_at = time.perf_counter()
        broker.stop()
        broker = RunningBroker.start(*arguments, memory=False, executable=EXECUTABLE)
        restart_ms = (time.perf_counter() - started_at) * 1000
        table.add("a restart", restart_ms, restart_ms, None)
        table.print()
