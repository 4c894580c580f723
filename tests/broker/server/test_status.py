"""Tests that /health and /metrics answer although a part of the broker cannot report."""

from __future__ import annotations

import httpx
import pytest

from triplewire.broker.config import load
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.server.app import serve_broker

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("method", ["health", "health_problems"])
async def test_part_that_raises_is_a_problem_until_it_reports_again(monkeypatch, caplog, method):
    is_broken = True
    report = getattr(Dataset, method)
    monkeypatch.setattr(Dataset, method, lambda self: 1 / 0 if is_broken else report(self))
    config = load(overrides=["http.port=0", "websocket.port=0", "stream.port=0"])
    async with serve_broker(config) as server, httpx.AsyncClient(base_url=f"http://{server.addresses.http}") as http:
        health = (await http.get("/health", timeout=60)).raise_for_status().json()
        assert (health["status"], list(health["problems"]), health["updates"]) == ("degraded", ["monitoring"], 0)
        assert 'triplewire_problem{part="monitoring"} 1.0' in (await http.get("/metrics", timeout=60)).text
        is_broken = False
        assert (await http.get("/health", timeout=60)).json()["status"] == "ok"
    assert sum(bool(record.exc_info) for record in caplog.records) == 1
