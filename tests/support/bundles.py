"""Bundles of updates, as a client of one's own would send them."""

from __future__ import annotations

import httpx

from .waiting import TIMEOUT_S

COUNTER = "SELECT ?n { ?s <urn:count> ?n }"


def count_up(name):
    """Return an update that adds one to a counter, so that the dataset shows how often it was applied."""
    return (
        f"DELETE {{ <urn:{name}> <urn:count> ?n }} INSERT {{ <urn:{name}> <urn:count> ?next }} "
        f"WHERE {{ OPTIONAL {{ <urn:{name}> <urn:count> ?n }} BIND(COALESCE(?n, 0) + 1 AS ?next) }}"
    )


def post_bundle(url, name, texts, *, first_number=1, http=httpx, **options):
    """Send updates with the keys `name:NUMBER`, and return their outcomes."""
    updates = [{"update": text, "idempotency-key": f"{name}:{n}"} for n, text in enumerate(texts, first_number)]
    response = http.post(url, params={"receipt": "true"}, json={"updates": updates}, timeout=TIMEOUT_S, **options)
    return response.raise_for_status().json()["outcomes"]


def post_keyless_bundle(url, texts):
    """Send updates without keys, and return their outcomes."""
    updates = [{"update": text} for text in texts]
    response = httpx.post(url, params={"receipt": "true"}, json={"updates": updates}, timeout=TIMEOUT_S)
    return response.raise_for_status().json()["outcomes"]


def send_all(url, name, texts, **options):
    """Send bundles like `post_bundle` until each update has an outcome."""
    outcomes = []
    while len(outcomes) < len(texts):
        outcomes += post_bundle(url, name, texts[len(outcomes) :], first_number=len(outcomes) + 1, **options)
    return outcomes


def summarize(outcomes):
    """Return the status of each error, and for each other outcome the number of added quads."""
    return [outcome["status_code"] if "error" in outcome else outcome["receipt"]["added"] for outcome in outcomes]
