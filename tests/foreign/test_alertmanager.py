"""Prometheus's Alertmanager follows an alarm through the output that the manual recommends."""

from __future__ import annotations

import json
import subprocess
import tomllib
from contextlib import contextmanager

import httpx
import pytest
from support.guide import read_blocks, read_settings
from support.reloading import ReloadableBroker
from support.requirements import program
from support.running import free_port
from support.waiting import wait_until
from support.webhooks import WebhookServer

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]
PAGE = "use/on-call.md"


class Alertmanager:
    """An Alertmanager on loopback, without a cluster, that notifies one webhook."""

    def __init__(self, folder, webhook_url):
        self._folder = folder
        self._address = f"127.0.0.1:{free_port()}"
        self.url = f"http://{self._address}/api/v2/alerts"
        settings = {
            "global": {"resolve_timeout": "2s"},
            "route": {"receiver": "pager", "group_by": ["..."], "group_wait": "1s", "group_interval": "1s"},
            "receivers": [{"name": "pager", "webhook_configs": [{"url": webhook_url}]}],
        }
        (folder / "alertmanager.yml").write_text(json.dumps(settings))

    @contextmanager
    def running(self):
        command = [
            program("prometheus-alertmanager"),
            "--config.file=alertmanager.yml",
            "--storage.path=alertmanager",
            "--cluster.listen-address=",
            f"--web.listen-address={self._address}",
        ]
        with subprocess.Popen(command, cwd=self._folder) as process:
            try:
                wait_until(lambda: self.list_sensors() is not None)
                yield
            finally:
                process.terminate()

    def list_sensors(self):
        """Return the sensors of the open alerts, or None if Alertmanager is not listening."""
        try:
            return [alert["labels"]["sensor"] for alert in httpx.get(self.url, timeout=30).json()]
        except httpx.ConnectError:
            return None


def list_notifications(pager, sensor):
    messages = [json.loads(request.body) for request in pager.came]
    return [message["status"] for message in messages if message["commonLabels"]["sensor"] == sensor]


def post_temperature(broker, value):
    httpx.post(f"{broker.http}/inputs/posts", json={"id": "cellar", "temperature": value}).raise_for_status()


@pytest.fixture
def pager():
    server = WebhookServer().start()
    yield server
    server.stop()


@pytest.fixture
def alertmanager(tmp_path, pager):
    return Alertmanager(tmp_path, pager.url)


@pytest.fixture
def broker(alertmanager, tmp_path):
    """A broker with the manual's recipe, whose minutes are seconds."""
    (recipe,) = (block.text for block in read_blocks(PAGE) if "[outputs.alertmanager]" in block.text)
    settings = read_settings(PAGE) | tomllib.loads(recipe.replace("PT6M", "PT6S"))
    output = settings["outputs"]["alertmanager"]
    output["url"] = alertmanager.url
    output["repeat_s"] /= 60
    settings["inputs"]["uploads"] = settings["inputs"]["posts"] | {"each": "$body", "time": "time"}
    broker = ReloadableBroker(tmp_path / "broker.toml", "--data", tmp_path / "data", **settings)
    yield broker
    broker.running.kill()


def test_each_short_alarm_of_an_upload_fires_and_is_resolved(broker, alertmanager, pager):
    def count_alarms(status):
        messages = [json.loads(request.body) for request in pager.came]
        return len({message["commonLabels"]["alarm"] for message in messages if message["status"] == status})

    with alertmanager.running():
        for sensor in ("cellar", "roof"):
            readings = [
                {"id": sensor, "time": f"2024-05-01T0{hour}:00:00Z", "temperature": 20 if hour % 2 else 45}
                for hour in range(10)
            ]
            httpx.post(f"{broker.http}/inputs/uploads", json=readings, timeout=30).raise_for_status()
        wait_until(lambda: count_alarms("resolved") == 10)
    assert count_alarms("firing") == 10


def test_alarm_stays_open_over_restarts_of_both_programs_until_it_clears(broker, alertmanager, pager):
    with alertmanager.running():
        post_temperature(broker, 45)
        wait_until(lambda: list_notifications(pager, "cellar"))
        broker.running.kill()
        # A later alert without an end expires, which shows that `resolve_timeout` has passed.
        httpx.post(alertmanager.url, json=[{"labels": {"sensor": "marker"}}], timeout=30).raise_for_status()
        wait_until(lambda: "marker" not in alertmanager.list_sensors())
        assert alertmanager.list_sensors() == ["cellar"]
        broker.start()
        wait_until(lambda: broker.health()["outputs"]["sent"])

    with alertmanager.running():
        wait_until(lambda: alertmanager.list_sensors() == ["cellar"])
        assert "resolved" not in list_notifications(pager, "cellar")
        post_temperature(broker, 20)
        wait_until(lambda: "resolved" in list_notifications(pager, "cellar"))
        assert alertmanager.list_sensors() == []
