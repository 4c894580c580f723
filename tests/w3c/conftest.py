"""Endpoint fixtures for the W3C tests."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from w3c.endpoints import BareEngine, HttpEndpoint

if TYPE_CHECKING:
    from collections.abc import Iterator


@pytest.fixture(scope="module")
def gate(broker) -> Iterator[HttpEndpoint]:
    """Keep-alive connection to the broker's SPARQL endpoint."""
    gate = HttpEndpoint(broker.http)
    yield gate
    gate.close()


@pytest.fixture(scope="session")
def engine() -> BareEngine:
    """Oxigraph as a library, without the broker."""
    return BareEngine()
