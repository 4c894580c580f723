"""A signal or a newer reload cancels the inference of a reload or a start, which has no time limit."""

from __future__ import annotations

import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.following import journal
from support.reloading import ReloadableBroker
from support.value_histories import update
from support.waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.slow

# The second rule has 10^12 combinations to test, so it ends only if it is canceled.
RULES = """CONSTRUCT { ?a a :Node } WHERE { ?a :number ?n }
CONSTRUCT { ?a a :Odd } WHERE {
  ?a :number ?k . ?b :number ?l . ?c :number ?m . ?d :number ?n FILTER(?k + ?l + ?m + ?n < 0)
}
"""


@pytest.fixture(params=["memory", "disk"])
def broker(request, tmp_path):
    """A broker whose file has got the endless rule since its start."""
    broker = ReloadableBroker(
        tmp_path / "broker.toml", "--data", tmp_path / "data", f"--set=store.engine={request.param}"
    )
    update(broker, f"INSERT DATA {{ {' . '.join(f':n{number} :number {number}' for number in range(1000))} }}")
    (tmp_path / "endless.rq").write_text(RULES)
    broker.write(inference={"rules": [str(tmp_path / "endless.rq")]})
    yield broker
    if broker.running.alive:
        broker.running.kill()


def wait_for_endless_rule(broker):
    wait_until(lambda: "endless.rq, line 2" in broker.health().get("computing", ""))


@pytest.mark.parametrize("by_signal", [False, True])
def test_newer_reload_cancels_the_inference(broker, by_signal):
    with ThreadPoolExecutor(1) as pool:
        first = pool.submit(broker.run_command)
        wait_for_endless_rule(broker)
        broker.write(inference={"rules": ["rdfs-plus"]})
        if by_signal:
            broker.running.process.send_signal(signal.SIGHUP)
        else:
            command = [sys.executable, "-P", "-m", "triplewire.clients", "reload", "--url", broker.http]
            subprocess.run(command, check=True, timeout=TIMEOUT_S)
        assert first.result(TIMEOUT_S).exit_code == 1
    wait_until(lambda: broker.health()["last_reload"]["result"] == "applied")
    update(broker, "INSERT DATA { :lamp :level 1 }")
    health = broker.health()
    assert (health["status"], health["inference"]["triples"], journal(broker)["last_sequence"]) == ("ok", 0, 2)
    assert "computing" not in health


def test_signal_cancels_the_inference_of_a_reload(broker):
    broker.running.process.send_signal(signal.SIGHUP)
    wait_for_endless_rule(broker)
    broker.running.stop()
    assert broker.running.process.returncode == 0


@pytest.mark.parametrize("signal_number", [signal.SIGTERM, signal.SIGINT])
def test_signal_cancels_the_inference_of_a_start(broker, tmp_path, signal_number):
    broker.running.stop()
    command = [sys.executable, "-P", "-m", "triplewire.clients", "serve", "--config", broker.path]
    command += ["--http-port=0", "--ws-port=0", "--stream-port=0"]
    with subprocess.Popen([*command, "--data", tmp_path / "data"], stderr=subprocess.PIPE, text=True) as process:
        try:
            assert any("inferring" in line for line in process.stderr)
            process.send_signal(signal_number)
            assert process.wait(TIMEOUT_S) == 0
        finally:
            process.kill()
    broker.write()
    broker.start()
    assert broker.health()["dataset"]["quads"] == 1000


def test_stuck_broker_names_the_rule(broker, tmp_path):
    broker.running.stop()
    settings = {"scheduler": {"timeout_s": 1.0}}
    broker.write(**settings)
    broker.start()
    broker.write(**settings, inference={"rules": [str(tmp_path / "endless.rq")]})
    broker.running.process.send_signal(signal.SIGHUP)
    wait_until(lambda: "endless.rq, line 2" in broker.health()["problems"].get("core", {}).get("reason", ""))
