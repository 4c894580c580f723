"""Endpoint fixtures for the W3C tests."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from w3c.endpoints import Engine, Gate

if TYPE_CHECKING:
    from collections.abc import Iterator


@pytest.fixture(scope="module")
def gate(broker) -> Iterator[Gate]:
    """Keep-alive connection to the broker's SPARQL endpoint."""
    gate = Gate(broker.http)
    yield gate
    gate.close()


@pytest.fixture(scope="session")
def engine() -> Engine:
    """Oxigraph as a library, without the broker."""
    return Engine()
