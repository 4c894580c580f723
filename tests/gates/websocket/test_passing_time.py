"""Notifications that result from the passing of time, over real sockets."""

from __future__ import annotations

import pytest
from support.subscriber import Subscriber, values

pytestmark = pytest.mark.slow

DUE = "SELECT ?s { ?s <due> ?t FILTER(?t <= NOW()) }"


def build_due_update(seconds, *names):
    """Return an update that makes the named resources due in `seconds`."""
    triples = " ".join(f"<{name}> <due> ?t ." for name in names)
    return f"INSERT {{ {triples} }} WHERE {{ BIND(NOW() - '-PT{seconds}S'^^xsd:duration AS ?t) }}"


def names(results):
    return sorted(row["s"].rpartition("/")[2] for row in values(results))


def test_rows_that_start_matching_a_now_filter_reach_connected_and_resumed_subscribers_once(subscriber, sparql, url):
    lost = Subscriber(url)
    spuid = lost.subscribe(DUE, resume={})["spuid"]
    subscriber.subscribe(DUE)
    sparql.update(build_due_update(0.3, "a", "b"))
    lost.cut()
    assert names(subscriber.notification()["addedResults"]) == ["a", "b"]
    assert len(sparql.rows(DUE)) == 2, "the notification came before the rows were due"
    with Subscriber(url) as resumed:
        received = resumed.subscribe(DUE, resume={"spuid": spuid, "sequence": 0})
        assert (received["spuid"], received["sequence"], names(received["addedResults"])) == (
            spuid,
            1,
            ["a", "b"],
        )
        assert not [*resumed.all_so_far(), *subscriber.all_so_far()]
