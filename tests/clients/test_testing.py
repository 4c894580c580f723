"""The fixture that comes with the package."""

from __future__ import annotations

import json

import pytest

from triplewire.clients import Subscriber
from triplewire.clients.testing import _triplewire, embedded_broker  # noqa: F401 - installed, pytest finds it itself

pytest_plugins = ["pytester"]
PROFILE = {
    "host": "example.org",
    "sparql11protocol": {"protocol": "https", "port": 443, "query": {"path": "/q"}, "update": {"path": "/u"}},
    "sparql11seprotocol": {"protocol": "wss", "availableProtocols": {"wss": {"port": 443, "path": "/s"}}},
    "updates": {
        "SET": {"sparql": "INSERT DATA { <urn:a> <urn:n> ?n }", "forcedBindings": {"n": {"type": "literal"}}}
    },
    "queries": {"ALL": {"sparql": "SELECT ?n { ?s <urn:n> ?n }", "host": "elsewhere.example.org"}},
}
OWN = """
import pytest

@pytest.mark.parametrize("n", range(2))
def test_own(triplewire, n):
    with triplewire.connect("own.jsap") as app:
        changes = app.follow("ALL")
        assert next(changes).rows == []
        app.update("SET", n=n)
        assert next(changes).added == [{"n": n}]
"""


@pytest.mark.parametrize("n", range(2))
def test_a_profile_leads_to_the_tests_own_broker(triplewire, tmp_path, n):
    """Whatever hosts it names, and it is empty each time."""
    path = tmp_path / "own.jsap"
    path.write_text(json.dumps(PROFILE))
    with triplewire.connect(path) as app:
        changes = app.follow("ALL")
        assert next(changes).rows == []
        app.update("SET", n=n)
        assert next(changes).added == [{"n": n}]


@pytest.mark.slow
def test_pytest_finds_the_fixture(pytester):
    """In a process of its own, as it is for users."""
    pytester.makefile(".jsap", own=json.dumps(PROFILE))
    pytester.makepyfile(OWN)
    pytester.runpytest_subprocess("-p", "triplewire.clients.testing", "-p", "no:triplewire").assert_outcomes(
        passed=2
    )


async def test_the_embedded_broker_serves_every_client():
    with embedded_broker(limits__sockets=5) as broker, Subscriber(broker.subscribe_url) as subscriber:
        assert subscriber.subscribe("ASK {}").answer
        async with broker.connect() as app:
            assert (await app.query("ASK {}"))[0].boolean


def test_a_setting_that_is_none_is_told():
    """As `serve` tells it."""
    with (
        pytest.raises(Exception, match=r"limits\.socket is not a setting"),
        embedded_broker(limits__socket=5),
    ):
        pass
