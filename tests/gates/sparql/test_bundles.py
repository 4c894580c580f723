"""Several updates in one request."""

from __future__ import annotations

import httpx
import pytest
from support.bundles import post_bundle, summarize
from support.following import rows
from support.secured import SecuredBroker
from support.subscriber import Subscriber, values

from triplewire.broker.model import Update
from triplewire.broker.wire.bundles import MAX_BUNDLE_BYTES, MAX_BUNDLE_UPDATES, decode_bundle, encode_bundle

REFUSED = {"update": "INSERT DATA { <urn:s> <urn:refused> 1 }"}


def insert(name, number=1):
    return f"INSERT DATA {{ [] <urn:{name}> {number} }}"


def test_graphs_survive_the_encoding_of_a_bundle():
    updates = [Update("a", ("urn:g",), idempotency_key="1"), Update("b", (), ("urn:h",), idempotency_key="2")]
    assert list(map(dict, decode_bundle(encode_bundle(updates).decode()))) == [
        {"update": "a", "idempotency-key": "1", "using-graph-uri": "urn:g"},
        {"update": "b", "idempotency-key": "2", "using-named-graph-uri": "urn:h"},
    ]


@pytest.mark.parametrize("path", ["update", "sparql"])
def test_each_update_has_its_own_outcome_and_notification(broker, path):
    with Subscriber(broker.ws) as subscriber:
        subscriber.subscribe(f"SELECT ?n {{ ?s <urn:{path}> ?n }}")
        assert summarize(post_bundle(f"{broker.http}/{path}", path, [insert(path, n) for n in "123"])) == [1, 1, 1]
        assert [values(subscriber.notification()["addedResults"]) for _ in "123"] == [[{"n": n}] for n in "123"]


def test_nothing_overtakes_a_refused_update_whose_outcome_was_lost(broker):
    url, texts = f"{broker.http}/update", [insert("kept"), "nonsense", insert("kept")]
    assert summarize(post_bundle(url, "lost", texts)) == summarize(post_bundle(url, "lost", texts)) == [1, 400]
    assert summarize(post_bundle(url, "lost", texts[2:], first_number=3)) == [1]
    assert len(rows(broker, "SELECT ?s { ?s <urn:kept> 1 }")) == 2


def test_update_of_a_bundle_can_be_retried_alone(sparql, broker):
    sparql.update("INSERT DATA { GRAPH <urn:g> { <urn:s> <urn:source> 1 } }")
    form = {"update": "INSERT { [] <urn:copy> ?o } WHERE { ?s <urn:source> ?o }", "using-graph-uri": ["urn:g"]}
    url = f"{broker.http}/update?receipt=true"
    response = httpx.post(url, json={"updates": [form | {"idempotency-key": '"alone"'}]}, timeout=30)
    assert summarize(response.json()["outcomes"]) == [1]
    assert httpx.post(url, data=form, headers={"Idempotency-Key": "alone"}, timeout=30).json()["replayed"]


@pytest.mark.parametrize(
    ("updates", "status"),
    [
        ([], 400),
        ("text", 400),
        ([REFUSED] * (MAX_BUNDLE_UPDATES + 1), 400),
        *(([REFUSED, entry], 400) for entry in [{}, "text", {"update": 1}, {"update": ["a", "b"]}]),
        ([REFUSED, REFUSED | {"idempotency-key": ""}], 400),
        ([REFUSED, {"update": " " * MAX_BUNDLE_BYTES}], 413),
    ],
)
def test_invalid_bundle_changes_nothing(broker, updates, status):
    assert httpx.post(f"{broker.http}/update", json={"updates": updates}, timeout=30).status_code == status
    assert rows(broker, "SELECT ?s { ?s <urn:refused> 1 }") == []


@pytest.mark.parametrize(
    ("parameters", "body", "status"),
    [
        ("", "CLEAR ALL", 415),
        ("", '{"update": "CLEAR ALL"}', 415),
        ("", '{"updates": [{"update": "#\\ud800"}]}', 400),
        ("idempotency-key=k", '{"updates": [{"update": ""}]}', 400),
        ("using-graph-uri=urn:g", '{"updates": [{"update": ""}]}', 400),
    ],
)
def test_other_json_requests_are_refused(broker, parameters, body, status):
    headers = {"Content-Type": "application/json"}
    response = httpx.post(f"{broker.http}/update?{parameters}", content=body, headers=headers, timeout=30)
    assert response.status_code == status


@pytest.mark.slow
def test_rights_and_quotas_apply_to_each_update(tmp_path):
    texts = [f"INSERT DATA {{ GRAPH <{graph}> {{ [] <p> 1 }} }}" for graph in ("g", "hidden")]
    with SecuredBroker(tmp_path, "limits.client_requests_per_s=0.001", "limits.client_burst=5") as secured:
        options = {"http": secured.http, "headers": secured.headers("some")}
        assert summarize(post_bundle("/update", "a", [*texts, "CLEAR DEFAULT", *texts], **options)) == [1, 0, 403]
        assert summarize(post_bundle("/update", "b", texts * 2, **options)) == [1, 0, 429]
        for path in ("/update", "/sparql"):
            response = secured.http.post(path, json={"updates": [REFUSED]}, headers=secured.headers("reader"))
            assert response.status_code == 403
