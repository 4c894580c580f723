"""JSON-LD's linked contexts in the Graph Store and in LOAD come only from `sparql.load_hosts`."""

from __future__ import annotations

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import httpx
import pytest
from support.stub_endpoint import StubEndpoint
from support.waiting import wait_until

from triplewire.broker.outbound.documents import MAX_CONTEXTS

JSON_LD = "application/ld+json"
CONTEXT = (200, JSON_LD, '{"@context": {"@vocab": "urn:v:"}}')


@pytest.fixture(scope="module")
def servers(broker_with):
    """Two servers whose ports are allowed and one whose port is not, and a client of the broker."""
    with closing(StubEndpoint()) as first, closing(StubEndpoint()) as second, closing(StubEndpoint()) as forbidden:
        hosts = ",".join(server.url.removeprefix("http://") for server in (first, second))
        with httpx.Client(base_url=broker_with(f"sparql.load_hosts={hosts}").http, timeout=30) as http:
            yield first, second, forbidden, http


@pytest.fixture(autouse=True)
def _reset_servers(servers):
    for server in servers[:3]:
        server.answer = CONTEXT
        server.headers = {}
        server.asked.clear()
    yield
    assert not servers[2].asked


def upload(http, context):
    body = json.dumps({"@context": context, "@id": "urn:s", "name": "x"})
    return http.put("/rdf-graph-store?default", content=body, headers={"Content-Type": JSON_LD})


def read_triples(http):
    return http.get("/rdf-graph-store?default", headers={"Accept": "application/n-triples"}).text


def test_upload_and_load_read_contexts_from_allowed_hosts(servers):
    first, second, forbidden, http = servers
    assert upload(http, f"{first.url}/context").is_success
    assert read_triples(http) == '<urn:s> <urn:v:name> "x" .\n'
    for context, is_allowed in ((first.url, True), (forbidden.url, False)):
        second.answer = (200, JSON_LD, json.dumps({"@context": context, "@id": "urn:s", "size": "y"}))
        assert http.post("/update", data={"update": f"CLEAR ALL; LOAD <{second.url}/doc>"}).is_success == is_allowed
        assert read_triples(http) == '<urn:s> <urn:v:size> "y" .\n'


def test_other_hosts_and_local_files_are_refused_however_they_are_reached(servers, tmp_path):
    first, _, forbidden, http = servers
    (tmp_path / "context").write_text(CONTEXT[2])
    for url in (forbidden.url, (tmp_path / "context").as_uri()):
        first.answer = (200, JSON_LD, json.dumps({"@context": {"@import": url}}))
        responses = [upload(http, url), upload(http, first.url)]
        first.answer = (200, "text/html", "")
        first.headers = {"Link": f'<{url}>; rel="alternate"; type="{JSON_LD}"'}
        responses.append(upload(http, first.url))
        for response in responses:
            assert response.status_code == 400
            assert "sparql.load_hosts" in response.text
        first.answer = (302, "text/html", "")
        first.headers = {"Location": url}
        assert upload(http, first.url).status_code == 400


def test_html_page_leads_to_its_alternate_in_json_ld(servers):
    first, second, _, http = servers
    first.answer = (200, "text/html", "<html>")
    first.headers = {"Link": f'<{second.url}/context>; rel="alternate"; type="{JSON_LD}"'}
    assert upload(http, first.url).is_success


def test_number_of_downloads_is_limited(servers):
    first, *_, http = servers
    assert upload(http, [f"{first.url}/{number}" for number in range(MAX_CONTEXTS + 1)]).status_code == 400
    assert len(first.asked) == MAX_CONTEXTS


def test_uploads_that_wait_for_a_context_do_not_hold_up_others(servers):
    first, second, _, http = servers
    release = threading.Event()
    first.answer = lambda _: release.wait(30) and CONTEXT
    with ThreadPoolExecutor(8) as pool:
        waiting = [pool.submit(upload, http, first.url) for _ in range(8)]
        try:
            wait_until(lambda: len(first.asked) == len(waiting))
            assert upload(http, second.url).is_success
            assert not any(future.done() for future in waiting)
        finally:
            release.set()
