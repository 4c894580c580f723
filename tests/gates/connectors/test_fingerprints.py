"""Which connectors of two brokers count as the same."""

from __future__ import annotations

import socket

import pytest

from triplewire.broker.config.connectors import InputConfig, QuantityConfig
from triplewire.gates.connectors.fingerprints import compute_fingerprints
from triplewire.gates.connectors.names import ConnectorName


def fingerprints(name="a", url="mqtt://server/t", update="CLEAR ALL", **more):
    return set(compute_fingerprints(ConnectorName("inputs", name), InputConfig(url=url, update=update, **more)))


@pytest.mark.parametrize(
    ("difference", "is_same"),
    [
        ({"name": "b"}, True),
        ({"update": "CLEAR DEFAULT"}, True),
        ({"url": "mqtt://follower@server/t"}, True),
        ({"url": "mqtt://server/u"}, False),
        ({"name": "b", "update": "CLEAR DEFAULT"}, False),
    ],
)
def test_connectors_are_the_same_if_they_share_the_url_and_the_name_or_the_work(difference, is_same):
    assert bool(fingerprints() & fingerprints(**difference)) == is_same


@pytest.mark.parametrize(
    ("url", "is_same"),
    [("mqtt://server/t", True), ("mqtt://localhost:1883/t", False), ("mqtt://server/$share/brokers/t", False)],
)
def test_local_server_and_shared_subscription_differ_between_machines(monkeypatch, url, is_same):
    here = fingerprints(url=url)
    monkeypatch.setattr(socket, "gethostname", lambda: "another machine")
    assert bool(here & fingerprints(url=url)) == is_same


@pytest.mark.parametrize(("quantity", "is_same"), [("t", True), ("h", False)])
def test_work_of_the_short_form_is_its_quantities(quantity, is_same):
    first = fingerprints("a", update="", sensor="id", values={"t": QuantityConfig()})
    second = fingerprints("b", update="", sensor="id", values={quantity: QuantityConfig()})
    assert bool(first & second) == is_same
