"""Tests for the list of streams."""

from __future__ import annotations

import json

import pytest
from pyoxigraph import Literal, NamedNode, RdfFormat, Store
from support.stepped import SteppedLoop, item, stream_of

from triplewire.broker.rights import UNRESTRICTED_ACCESS, Access, Rights
from triplewire.gates.stream.directory import StreamListRenderer
from triplewire.gates.stream.replay.buffer import ReplayBuffer

BASE = "http://localhost:8001"
DCAT = "http://www.w3.org/ns/dcat#"


@pytest.fixture
def loop():
    return SteppedLoop()


def feeds_of(loop, *names, **settings):
    config = stream_of(loop, **settings).config
    return {
        name: stream_of(loop, history=ReplayBuffer(name, config, loop.wall), source_id=f"id-{name}", **settings)
        for name in names
    }


def catalogue(feeds, loop, access=UNRESTRICTED_ACCESS, accept="application/ld+json"):
    body, media_type = StreamListRenderer(feeds, loop.wall).render(BASE, accept, access)
    assert media_type == "application/ld+json"
    return json.loads(body)


def test_list_of_streams_is_a_dcat_catalog_in_json_ld(loop):
    feeds = feeds_of(loop, "events", title="What happens")
    feeds["events"].accept_events([item(f"e{number}", source_id=f"s{number % 2}") for number in range(6)], "us")
    store = Store()
    body, _ = StreamListRenderer(feeds, loop.wall).render(BASE, "*/*", UNRESTRICTED_ACCESS)
    store.load(body, format=RdfFormat.JSON_LD)
    dataset = NamedNode(f"{BASE}/events")

    def objects_of(predicate):
        return {quad.object for quad in store.quads_for_pattern(dataset, NamedNode(predicate), None)}

    assert NamedNode(f"{DCAT}Dataset") in objects_of("http://www.w3.org/1999/02/22-rdf-syntax-ns#type")
    assert objects_of("http://purl.org/dc/terms/title") == {Literal("What happens")}
    assert objects_of("http://purl.org/dc/terms/identifier") == {Literal("id-events")}
    assert objects_of("urn:triplewire:publish") == {NamedNode(f"{BASE}/events/publish")}
    ways = {
        str(row["u"].value)
        for row in store.query(f"SELECT ?u {{ <{BASE}/events> <{DCAT}distribution>/<{DCAT}accessURL> ?u }}")
    }
    over_http = {f"{BASE}/events/{way}" for way in ("stream", "compressed", "long-polling", "priority")}
    assert ways == {*over_http, f"{BASE}/events/stream".replace("http://", "ws://")}
    sensors = store.query(
        "SELECT ?i { ?d <http://www.w3.org/ns/sosa/madeBySensor>/<http://purl.org/dc/terms/identifier> ?i }"
    )
    assert {row["i"].value for row in sensors} == {"s0", "s1"}


def test_list_of_streams_reports_event_rate_and_event_sources_from_recent_history(loop):
    feeds = feeds_of(loop, "events")
    stream, directory = feeds["events"], StreamListRenderer(feeds, loop.wall)

    def describe_stream():
        return json.loads(directory.render(BASE, "", UNRESTRICTED_ACCESS)[0])["dcat:dataset"][0]

    assert describe_stream()["tw:itemsPerSecond"] == 0
    stream.accept_events([item(f"e{number}", source_id=f"s{number}") for number in range(120)], "us")
    assert describe_stream()["tw:itemsPerSecond"] == 0, "the summary is cached briefly"
    loop.advance(2)
    assert describe_stream()["tw:itemsPerSecond"] == 2
    assert (len(describe_stream()["sosa:madeBySensor"]), describe_stream()["tw:sensorsNotListed"]) == (
        100,
        20,
    )
    assert describe_stream()["sosa:madeBySensor"][0]["dct:identifier"] == "s119"
    assert describe_stream()["dct:temporal"]["dcat:endDate"] == "2026-01-01T00:00:00Z"
    loop.advance(61)
    assert describe_stream()["tw:itemsPerSecond"] == 0


def test_list_of_streams_names_only_the_sources_of_the_newest_events(loop):
    feeds = feeds_of(loop, "events", history_items=10_000)
    items = [item(f"e{number}", source_id="old" if number < 1000 else "new") for number in range(6000)]
    feeds["events"].accept_events(items, "us")
    (described,) = catalogue(feeds, loop)["dcat:dataset"]
    assert (described["tw:itemsKept"], described["tw:itemsPerSecond"]) == (6000, 100)
    assert [each["dct:identifier"] for each in described["sosa:madeBySensor"]] == ["new"]


def test_replicated_stream_is_listed_with_a_link_to_each_relay_discovery_server(loop):
    feeds = feeds_of(loop, "a.b", overlay=True) | feeds_of(loop, "c")
    trackers = ("http://t.example:8003", "https://u.example/")
    body, _ = StreamListRenderer(feeds, loop.wall, trackers).render(BASE, "", UNRESTRICTED_ACCESS)
    shown, other = json.loads(body)["dcat:dataset"]
    assert shown["tw:tracker"] == [
        {"@id": "http://t.example:8003/#a.b"},
        {"@id": "https://u.example/#a.b"},
    ]
    assert "tw:tracker" not in other
    assert all("tw:tracker" not in each for each in catalogue(feeds, loop)["dcat:dataset"])


def test_directory_lists_only_readable_streams(loop):
    feeds = feeds_of(loop, "a", "b")
    some = Access("x", rights=Rights(consumable_streams=frozenset({"b"})))
    assert [each["@id"] for each in catalogue(feeds, loop, some)["dcat:dataset"]] == [f"{BASE}/b"]
    assert catalogue(feeds, loop, Access("x", rights=Rights(consumable_streams=frozenset())))["dcat:dataset"] == []


def test_directory_reflects_added_and_removed_streams(loop):
    feeds = feeds_of(loop, "a")
    directory = StreamListRenderer(feeds, loop.wall)
    directory.render(BASE, "", UNRESTRICTED_ACCESS)
    feeds |= feeds_of(loop, "b")
    del feeds["a"]
    (only,) = json.loads(directory.render(BASE, "", UNRESTRICTED_ACCESS)[0])["dcat:dataset"]
    assert only["@id"] == f"{BASE}/b"
    assert set(directory._stream_summary_cache) == {"b"}


@pytest.mark.parametrize(
    ("accept", "html"),
    [
        ("text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8", True),
        ("application/ld+json, text/html;q=0.5", False),
        ("application/json", False),
        ("*/*", False),
        ("", False),
    ],
)
def test_accept_header_selects_html_for_browsers(loop, accept, html):
    _, media_type = StreamListRenderer(feeds_of(loop, "a"), loop.wall).render(BASE, accept, UNRESTRICTED_ACCESS)
    assert media_type.startswith("text/html") is html


def test_html_page_escapes_titles_and_source_ids(loop):
    feeds = feeds_of(loop, "a", title="<script>alert(1)</script>")
    feeds["a"].accept_events([item("e1", source_id="<img src=x onerror=alert(2)>")], "us")
    page = StreamListRenderer(feeds, loop.wall).render(BASE, "text/html", UNRESTRICTED_ACCESS)[0].decode()
    assert "<script" not in page
    assert "<img" not in page
    assert "&lt;script&gt;alert(1)&lt;/script&gt;" in page
    assert "default-src 'none'" in page
