import pytest


@pytest.fixture(autouse=True)
def _unlimited_time_for_triggers(monkeypatch):
    monkeypatch.setattr("triplewire.broker.automation.runner._MAX_TRIGGER_CPU_S", 1000)
