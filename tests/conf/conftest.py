"""Fixtures that point the monitoring profile at the test's brokers and stores."""

from __future__ import annotations

import pytest
from support.applications import monitoring_profile
from support.monitoring import FORMATS, MAPPINGS, clear_stores


@pytest.fixture
async def profile_for(broker, oxigraph, mosquitto):
    """Empty all stores, and provide a factory for monitoring profiles with the test formats and mappings."""
    await clear_stores(broker.http, oxigraph.url)
    more = {"extended.formats": FORMATS, "extended.semantic-mappings": MAPPINGS}
    return lambda **members: monitoring_profile(broker, mosquitto.port, oxigraph.update, **(more | members))
