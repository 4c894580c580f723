"""Fixtures for the tests of relays and trackers."""

from __future__ import annotations

import pytest
from support.simulated_time import simulate_time


@pytest.fixture
async def simulated_time():
    """Run the test's event loop on a simulated clock, and provide that clock."""
    with simulate_time() as clock:
        yield clock
