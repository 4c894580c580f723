"""The FastAPI routes of the HTTP port: the page's HTML, health and subscriptions."""

from __future__ import annotations

import contextlib
import re

import pytest

from triplewire.gates.web.app import _build_page_security_policy


def test_html_has_the_endpoint_paths_and_no_external_urls(sparql):
    response = sparql.http.get("/")

    assert response.status_code == 200
    assert response.headers["content-type"] == "text/html; charset=utf-8"
    assert 'data-subscribe="/subscribe"' in response.text
    assert 'data-token="/oauth/token"' in response.text
    assert "__" not in response.text
    assert "//" not in response.text


def test_html_page_revalidates_with_304_and_the_same_content_security_policy(sparql):
    response = sparql.http.get("/")

    assert response.headers["cache-control"] == "no-cache"
    revalidation = sparql.http.get("/", headers={"If-None-Match": response.headers["etag"]})
    assert revalidation.status_code == 304
    assert revalidation.headers["content-security-policy"] == response.headers["content-security-policy"]


def test_content_security_policy_allows_only_own_origin_and_the_event_stream_port(sparql):
    policy = dict(part.split(" ", 1) for part in sparql.http.get("/").headers["content-security-policy"].split("; "))
    directory = sparql.http.get("/streams", headers={"Accept": "application/ld+json"}).json()
    (events_url,) = [
        distribution["dcat:accessURL"]
        for distribution in directory["dcat:dataset"][0]["dcat:distribution"]
        if distribution["dcat:mediaType"] == "text/event-stream"
    ]

    assert policy["default-src"] == "'none'"
    assert policy["script-src"] == policy["style-src"] == "'self'"
    assert policy["connect-src"] == f"'self' {events_url.partition('/events')[0]}"
    assert not any("unsafe" in value for value in policy.values())


@pytest.mark.parametrize("host", ["[::1]", "a b", "x;script-src *", "-", "x" * 300, "a:1 http://b"])
def test_unsafe_host_header_is_left_out_of_the_content_security_policy(host):
    assert "connect-src 'self'; base-uri" in _build_page_security_policy(f"http://{host}:8001")
    assert "connect-src 'self' https://localhost:8444; base-uri" in _build_page_security_policy(
        "https://localhost:8444"
    )


def test_health_reports_counters_and_accepts_head(sparql):
    health = sparql.health()

    assert health["status"] == "ok"
    assert {
        "uptime_s",
        "subscriptions",
        "units",
        "sockets",
        "waiting",
        "reading",
        "updates",
        "queries",
    } <= set(health)
    assert sparql.http.head("/health").status_code == 200
    assert sparql.http.head("/").status_code == 200


def test_subscriptions_whose_queries_differ_only_in_constants_are_listed_as_one_entry(sparql):
    texts = [f"SELECT ?s {{ ?s <urn:listed:p> <urn:listed:{number}> }}" for number in range(3)]
    lines = []
    with contextlib.ExitStack() as stack:
        for text in texts:
            stream = stack.enter_context(
                sparql.http.stream("GET", "/subscribe", params={"query": text}, headers={"Accept": "text/event-stream"})
            )
            lines.append(stream.iter_lines())  # dropping the iterator would close the stream
            assert next(lines[-1])
        subscriptions = sparql.http.get("/subscriptions").json()["subscriptions"]
    (subscription,) = [entry for entry in subscriptions if "urn:listed" in entry["query"]]
    assert subscription["query"] in texts
    assert subscription["evaluation"]
    assert subscription["queries"] == 3


def test_health_counts_updates_queries_and_failures(sparql):
    before = sparql.health()
    sparql.update("INSERT DATA {}")
    sparql.query("ASK {}")
    sparql.post_update("nonsense")
    after = sparql.health()

    assert after["updates"] == before["updates"] + 1
    assert after["queries"] == before["queries"] + 1
    assert after["failed"] == before["failed"] + 1


def test_openapi_document_includes_the_fastapi_routes(sparql):
    document = sparql.http.get("/openapi.json").json()

    assert document["info"]["title"] == "Triplewire"
    assert "/health" in document["paths"]


@pytest.mark.slow
def test_page_preloads_its_javascript_modules_except_the_world_map_data(sparql):
    modules = re.findall(r'<link rel="modulepreload" href="([^"]+)">', sparql.http.get("/").text)

    assert len(modules) > 50
    assert not any("land" in path for path in modules)
    assert {sparql.http.head(path).status_code for path in modules} == {200}
