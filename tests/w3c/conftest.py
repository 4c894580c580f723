"""Endpoint fixtures for the W3C tests."""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING

import pytest
from support.mounted import mounted_broker

from w3c.endpoints import BareEngine, HttpEndpoint

if TYPE_CHECKING:
    from collections.abc import Iterator


@pytest.fixture(scope="module")
def gate(broker) -> Iterator[HttpEndpoint]:
    """Keep-alive connection to the broker's SPARQL endpoint."""
    gate = HttpEndpoint(broker.http)
    yield gate
    gate.close()


@pytest.fixture(scope="module", params=["standalone", pytest.param("mounted", marks=pytest.mark.slow)])
def endpoint(request, tmp_path_factory) -> Iterator[HttpEndpoint]:
    """Connection to `triplewire serve`, and to a broker that is mounted in a FastAPI application."""
    if request.param == "standalone":
        yield request.getfixturevalue("gate")
        return
    with mounted_broker(tmp_path_factory.mktemp("host")) as url, closing(HttpEndpoint(url)) as mounted:
        yield mounted


@pytest.fixture(scope="session")
def engine() -> BareEngine:
    """Oxigraph as a library, without the broker."""
    return BareEngine()
