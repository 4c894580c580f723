"""Clients that increment a counter with conditional Graph Store requests."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import httpx

from .waiting import TIMEOUT_S

CLIENT_COUNT = 16
_COUNTER = "/rdf-graph-store?graph=urn:counter"


def _read_counter(http):
    response = http.get(_COUNTER, headers={"Accept": "application/n-triples"}).raise_for_status()
    return int(response.text.split('"')[1]), response.headers["etag"]


def _write_counter(http, value, headers):
    response = http.put(
        _COUNTER, content=f"<urn:s> <urn:p> {value} .", headers={"Content-Type": "text/turtle"} | headers
    )
    assert response.status_code in {201, 204, 412}, response.text
    return response.is_success


def assert_no_increment_is_lost(brokers, increments):
    """Let sixteen clients, spread over `brokers`, create one counter and increment it `increments` times each."""

    def run_client(number):
        with httpx.Client(base_url=brokers[number % len(brokers)].http, timeout=TIMEOUT_S, verify=False) as http:
            has_created = _write_counter(http, 0, {"If-None-Match": "*"})
            written = []
            while len(written) < increments:
                if not written and http.head(_COUNTER).status_code == 404:  # this broker is behind
                    continue
                value, tag = _read_counter(http)
                if _write_counter(http, value + 1, {"If-Match": tag}):
                    written.append(value + 1)
            return has_created, written

    with ThreadPoolExecutor(CLIENT_COUNT) as pool:
        outcomes = list(pool.map(run_client, range(CLIENT_COUNT)))
    total = CLIENT_COUNT * increments
    assert sum(has_created for has_created, _ in outcomes) == 1
    assert sorted(value for _, written in outcomes for value in written) == list(range(1, total + 1))
    with httpx.Client(base_url=brokers[0].http, timeout=TIMEOUT_S) as http:
        assert _read_counter(http)[0] == total
