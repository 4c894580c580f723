"""The output of `triplewire connectors list`."""

from __future__ import annotations

import json

import httpx
import pytest
from support.numbered_readings import list_set_aside
from support.running import RunningBroker

SETTINGS = """
[inputs.levels]
receive = true
accept_refused = true
update = "INSERT { <urn:gauge> <urn:level> ?level } WHERE {}"
types = {level = "xsd:decimal"}
"""


@pytest.fixture
def broker(tmp_path):
    (tmp_path / "broker.toml").write_text(SETTINGS)
    running = RunningBroker.start(f"--config={tmp_path}/broker.toml", f"--data={tmp_path}/data", memory=False)
    yield running
    running.kill()


def test_long_body_is_shortened_only_on_a_terminal(broker, monkeypatch):
    bodies = ['{"level": "dry"}', json.dumps({"level": "dry", "rest": "x" * 100_000})]
    for body in bodies:
        httpx.post(f"{broker.http}/inputs/levels", content=body, timeout=60).raise_for_status()
    assert [message["body"] for message in list_set_aside(broker, "levels")] == bodies

    monkeypatch.setattr("triplewire.clients.commands.connectors.is_terminal", lambda: True)
    short, long = list_set_aside(broker, "levels")
    assert short["body"] == bodies[0]
    assert long["body"].startswith(bodies[1][:50])
    assert len(json.dumps(long)) < 1000
