"""Tests of the pytest fixture `triplewire` and of `embedded_broker`."""

from __future__ import annotations

import json

import pytest

from triplewire.clients import Subscriber
from triplewire.clients.testing import _embedded_broker_fixture, embedded_broker  # noqa: F401 - found as a plugin once installed

pytest_plugins = ["pytester"]
PROFILE = {
    "host": "example.org",
    "sparql11protocol": {"protocol": "https", "port": 443, "query": {"path": "/q"}, "update": {"path": "/u"}},
    "sparql11seprotocol": {"protocol": "wss", "availableProtocols": {"wss": {"port": 443, "path": "/s"}}},
    "updates": {"SET": {"sparql": "INSERT DATA { <urn:a> <urn:n> ?n }", "forcedBindings": {"n": {"type": "literal"}}}},
    "queries": {"ALL": {"sparql": "SELECT ?n { ?s <urn:n> ?n }", "host": "elsewhere.example.org"}},
}
USER_TEST_MODULE = """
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
def test_pytest_fixture_connects_a_profile_to_an_empty_embedded_broker_instead_of_its_host(triplewire, tmp_path, n):
    path = tmp_path / "own.jsap"
    path.write_text(json.dumps(PROFILE))
    with triplewire.connect(path) as app:
        changes = app.follow("ALL")
        assert next(changes).rows == []
        app.update("SET", n=n)
        assert next(changes).added == [{"n": n}]


@pytest.mark.slow
def test_pytest_plugin_provides_the_triplewire_fixture_to_tests_of_another_project(pytester):
    pytester.makefile(".jsap", own=json.dumps(PROFILE))
    pytester.makepyfile(USER_TEST_MODULE)
    pytester.runpytest_subprocess("-p", "triplewire.clients.testing", "-p", "no:triplewire").assert_outcomes(passed=2)


async def test_embedded_broker_serves_blocking_and_async_clients():
    with embedded_broker(limits__sockets=5) as broker, Subscriber(broker.subscribe_url) as subscriber:
        assert subscriber.subscribe("ASK {}").answer
        async with broker.connect() as app:
            assert (await app.query("ASK {}"))[0].boolean


def test_unknown_broker_setting_raises():
    with (
        pytest.raises(Exception, match=r"limits\.socket\b"),
        embedded_broker(limits__socket=5),
    ):
        pass
