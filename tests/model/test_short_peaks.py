"""Each short peak raises its alarm and runs its trigger once, whatever happens to the broker meanwhile.

A sender raises some sensors above their limits in one update, and lowers them in the next. It never pauses, so its
updates arrive during each start, reload and takeover. Some peaks have more sensors than the triggers can handle within
a request. The model only counts the acknowledged peaks of each sensor.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from random import Random

import httpx
import pytest
from click.testing import CliRunner
from support.following import PREFIX, rows
from support.reloading import write_settings
from support.running import RunningBroker, free_port
from support.sharing import SharedDatasetCluster
from support.stores import EX
from support.waiting import wait_until

from triplewire.clients.commands.reload import reload

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

SENSORS = [f"s{number}" for number in range(300)]
ROWS = "?sensor :value ?value ; :limit ?limit"
# With the first, no query fits into the core's budget. With the second, only the initial results do not.
SLOW_TO_EVALUATE = {"scheduler": {"evaluation_s": 1e-7}, "limits": {"state_rows_per_query": 1}}
SLOW_TO_START = {"scheduler": {"evaluation_s": 1e-3}}


def build_settings(version, slowness):
    """Return settings with the same meaning for each version. The trigger is renamed and edited in turns."""
    condition = f"?value > ?limit && ?value != {1000 + (version + 1) // 2}"
    ticket = f"INSERT {{ [] :ticketFor ?sensor }} WHERE {{ {ROWS} FILTER({condition}) }}"
    return slowness | {
        "sparql": {"prefixes": {"": EX}},
        "triggers": {f"ticket{version // 2}": {"update": ticket}},
        "alarms": {"high": {"query": f"SELECT * {{ {ROWS} }}", "key": "sensor", "when": condition}},
    }


class SingleBroker:
    """A broker that starts again on the same port."""

    def __init__(self, settings_path, directory):
        self._arguments = ["--config", str(settings_path), "--data", str(directory), f"--set=http.port={free_port()}"]
        self.brokers = [RunningBroker.start(*self._arguments, memory=False)]

    def writer(self):
        return self.brokers[0]

    def replace_writer(self):
        self.writer().kill()
        self.brokers[0] = RunningBroker.start(*self._arguments, memory=False)

    def stop(self):
        print(self.writer().log[-4000:])  # pytest shows this if the test has failed
        self.writer().kill()


class BrokersOnKafka(SharedDatasetCluster):
    def __init__(self, settings_path, kafka):
        super().__init__(kafka)
        self.settings += ["--config", str(settings_path)]
        self.start(2)

    def replace_writer(self):
        self.kill(self.writer())


class PeakSender:
    """A client that repeats each update, with its idempotency key, until some broker acknowledges it."""

    def __init__(self, site, http):
        self.peaks = Counter()
        self.peak_count = 0
        self.must_stop = threading.Event()
        self._site = site
        self._http = http
        self._numbers = count(1)

    def send(self, text):
        headers = {"Content-Type": "application/sparql-update", "Idempotency-Key": f"peaks:{next(self._numbers)}"}
        deadline = time.monotonic() + 180
        while time.monotonic() < deadline:
            with contextlib.suppress(httpx.TransportError):
                response = self._http.post(
                    f"{self._site.brokers[0].http}/update", content=PREFIX + text, headers=headers
                )
                if response.is_success:
                    return
                assert response.status_code in {502, 503, 504}, response.text
            time.sleep(0.01)
        raise AssertionError("no broker takes the update")

    def run(self, rng):
        while not self.must_stop.is_set():
            sensors = rng.sample(SENSORS, 250 if self.peak_count % 6 == 1 else 2)
            for old, new in ((1, 9), (9, 1)):
                old_values, new_values = (
                    " ".join(f":{each} :value {value} ." for each in sensors) for value in (old, new)
                )
                self.send(f"DELETE DATA {{ {old_values} }} ; INSERT DATA {{ {new_values} }}")
            self.peaks.update(sensors)
            self.peak_count += 1


def count_by_sensor(broker, pattern):
    return Counter(row.removeprefix(EX) for row in rows(broker, f"SELECT ?sensor {{ {pattern} }}"))


def check_peaks(site, steps, change_settings):
    with httpx.Client(timeout=90) as http, ThreadPoolExecutor(1) as pool:
        sender = PeakSender(site, http)
        sender.send(f"INSERT DATA {{ {' '.join(f':{sensor} :value 1 ; :limit 5 .' for sensor in SENSORS)} }}")
        sending = pool.submit(sender.run, Random(0))

        def wait_for_peaks():
            target = sender.peak_count + 2
            wait_until(lambda: sender.peak_count >= target or sending.done(), 240)

        try:
            for version, step in enumerate(steps, 1):
                wait_for_peaks()
                change_settings(version)
                if step == "kill":
                    site.replace_writer()
                else:
                    result = CliRunner().invoke(reload, ["--url", site.writer().http])
                    assert result.exit_code == 0, result.output
            wait_for_peaks()
        finally:
            sender.must_stop.set()
        sending.result()
        sender.send("INSERT DATA { :test :has :ended }")  # this waits for the runs of the last update
    writer = site.writer()
    assert count_by_sensor(writer, "?ticket :ticketFor ?sensor") == sender.peaks
    assert (
        count_by_sensor(writer, "?alarm <urn:triplewire:about> ?sensor ; <urn:triplewire:raisedAt> ?at") == sender.peaks
    )
    assert not count_by_sensor(writer, "?sensor <urn:triplewire:openAlarm> ?alarm")


@pytest.mark.parametrize("slowness", [SLOW_TO_START, SLOW_TO_EVALUATE], ids=["start", "evaluation"])
def test_peaks_during_starts_and_reloads(slowness, tmp_path):
    path = tmp_path / "broker.toml"

    def change_settings(version):
        write_settings(path, build_settings(version, slowness))

    change_settings(0)
    site = SingleBroker(path, tmp_path / "data")
    try:
        check_peaks(site, ["reload", "reload", "kill"], change_settings)
    finally:
        site.stop()


def test_peaks_during_a_takeover(kafka, tmp_path):
    path = tmp_path / "broker.toml"
    write_settings(path, build_settings(0, SLOW_TO_EVALUATE))
    site = BrokersOnKafka(path, kafka)
    try:
        check_peaks(site, ["kill"], lambda _: None)
    finally:
        site.stop()
