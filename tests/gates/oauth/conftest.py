"""Fixtures that build authorization servers from real components."""

from __future__ import annotations

import pytest

from .office import Office, opened


@pytest.fixture
async def office(tmp_path):
    async with opened(tmp_path) as office:
        yield office


@pytest.fixture
async def offices(tmp_path):
    """A function that replaces the current server by one with other settings, on the same directory."""
    servers = []

    def make(**settings):
        for earlier in servers:
            earlier.close()
        servers.clear()
        servers.append(Office(tmp_path, settings))
        return servers[0]

    yield make
    for office in servers:
        office.close()
