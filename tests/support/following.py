"""Helpers that query and update a leader broker and its followers."""

from __future__ import annotations

import httpx

from .waiting import TIMEOUT_S, wait_until

PREFIX = "PREFIX : <http://example.org/> "


def update(broker, text, **parameters):
    response = httpx.post(
        f"{broker.http}/update",
        params=parameters,
        content=(PREFIX + text).encode(),
        headers={"Content-Type": "application/sparql-update"},
        timeout=TIMEOUT_S,
    )
    response.raise_for_status()
    return response


def rows(broker, text):
    response = httpx.post(
        f"{broker.http}/query", data={"query": PREFIX + text}, headers={"Accept": "text/csv"}, timeout=TIMEOUT_S
    )
    response.raise_for_status()
    return sorted(response.text.split("\r\n")[1:-1])


def dataset(broker):
    """Return a broker's dataset with the default graph's inferred triples marked, and blank node labels preserved."""
    inferred = "GRAPH <urn:triplewire:inferred> { ?s ?p ?o } BIND(<urn:triplewire:inferred> AS ?g)"
    patterns = "{ ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } UNION { GRAPH ?g {} }"
    response = httpx.post(
        f"{broker.http}/query",
        data={"query": f"SELECT * {{ {patterns} UNION {{ {inferred} }} }}"},
        headers={"Accept": "text/tab-separated-values"},
        timeout=TIMEOUT_S,
    )
    response.raise_for_status()
    return sorted(response.text.splitlines())


def following(broker):
    return httpx.get(f"{broker.http}/health", timeout=TIMEOUT_S).json()["following"]


def journal(broker):
    return httpx.get(f"{broker.http}/health", timeout=TIMEOUT_S).json()["journal"]


def wait_until_caught_up(leader, follower, within_s=TIMEOUT_S):
    """Wait until the follower has reached the leader's latest journal record."""
    wait_until(
        lambda: following(follower)["sequence"] >= journal(leader)["last_sequence"],
        within_s,
        lambda: f"the follower has {following(follower)}, and the leader {journal(leader)}",
    )
