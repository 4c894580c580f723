"""Feeds and posts with broker processes: reloads, kills, authentication, followers and takeovers."""

from __future__ import annotations

import gzip
import random
import time

import httpx
import pytest
from support.feeds import FeedServer, build_feed_settings, build_post_settings, encode_readings
from support.numbered_readings import fetch_readings, format_overrides, list_set_aside, run_connectors_command
from support.secured import SecuredBroker
from support.sharing import SharedDatasetCluster
from support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

SECRET = "0123456789abcdef0123"
SENDER = {"Authorization": f"Bearer {SECRET}"}


@pytest.fixture
def feed():
    with FeedServer() as server:
        yield server


@pytest.fixture
def secret_file(tmp_path):
    (tmp_path / "secret").write_text(f"{SECRET}\n")
    return tmp_path / "secret"


def post(broker, *numbers, headers=SENDER, key=None, name="p"):
    headers = {**headers, **({"Idempotency-Key": key} if key else {})}
    return httpx.post(f"{broker.http}/inputs/{name}", content=encode_readings(*numbers), headers=headers, timeout=90)


def test_reload_applies_an_unchanged_document_only_with_another_update(reloadable, feed):
    feed.document = encode_readings(1, others=[{"n": 2}])
    broker = reloadable(inputs={"f": build_feed_settings(feed.url, each="reading", every_s=3600)})
    wait_until(lambda: "inputs" in broker.health()["problems"])
    broker.reload(inputs={"f": build_feed_settings(feed.url, every_s=3600)})
    assert run_connectors_command(broker, "retry", "f").exit_code == 0
    wait_until(lambda: fetch_readings(broker) == [1] and broker.health()["status"] == "ok")
    broker.reload(inputs={"f": build_feed_settings(feed.url, elements=5)})
    wait_until(feed.has_more_requests())
    assert fetch_readings(broker) == [1]
    broker.reload(inputs={"f": build_feed_settings(feed.url, each="others")})
    wait_until(feed.has_more_requests())
    assert fetch_readings(broker) == [1, 2]
    assert not list_set_aside(broker, "f")


def test_kill_at_any_moment_neither_loses_nor_repeats_the_document(reloadable, feed, tmp_path):
    rng, size = random.Random(0), 100
    broker = reloadable("--data", tmp_path / "data", inputs={"f": build_feed_settings(feed.url)})
    expected = []
    for number in range(6):
        wait_until(feed.has_more_requests())
        assert fetch_readings(broker) == sorted(expected)
        expected += [number % 2] * size
        is_fetched = feed.has_more_requests(1)
        feed.document = encode_readings(*expected[-size:])
        wait_until(is_fetched)
        time.sleep(rng.uniform(0, 0.01 * number))
        broker.running.kill()
        broker.start()
    wait_until(feed.has_more_requests())
    assert fetch_readings(broker) == sorted(expected)


def test_open_broker_checks_posts(reloadable, secret_file):
    inputs = {"p": build_post_settings(secret=str(secret_file)), "open": build_post_settings()}
    broker = reloadable("--set=limits.body_bytes=10000", inputs=inputs)
    url = f"{broker.http}/inputs/p"
    assert post(broker, 1, 2).json().items() >= {"applied": 2, "skipped": 0, "replayed": False}.items()
    assert ["idempotent-replayed" in post(broker, 3, key="k").headers for _ in range(2)] == [False, True]
    for headers in {}, {"Authorization": f"Bearer {SECRET}0"}, {"Authorization": "Bearer"}:
        assert post(broker, 9, headers=headers).status_code == 401
    assert post(broker, 4, headers={}, name="open").status_code == 200
    assert post(broker, 9, headers={"Origin": "https://page.example"}, name="open").status_code == 403
    assert post(broker, 9, name="p/set-aside").status_code == 404
    assert httpx.get(url, headers=SENDER).status_code == 405
    for body, status in (encode_readings(5), 200), (encode_readings(9) + b" " * 10_000, 413):
        headers = {**SENDER, "Content-Encoding": "gzip"}
        assert httpx.post(url, content=gzip.compress(body), headers=headers).status_code == status
    refusal = post(broker, "many")
    assert refusal.status_code == 400
    assert "?n" in refusal.json()["error_description"]
    assert len(list_set_aside(broker, "p")) == 1

    secret_file.write_text("short")
    broker.refuse(inputs=inputs)
    secret_file.write_text(SECRET[::-1])
    broker.reload(inputs=inputs)
    assert post(broker, 9).status_code == 401
    assert post(broker, 6, headers={"Authorization": f"Bearer {SECRET[::-1]}"}).status_code == 200
    assert fetch_readings(broker) == [1, 2, 3, 4, 5, 6]


def test_secret_allows_nothing_but_its_input(tmp_path, secret_file):
    update = "INSERT DATA { GRAPH <urn:other> { [] <urn:n> ?n ; <urn:at> ?at } }"
    inputs = {"p": build_post_settings(secret=secret_file), "open": build_post_settings(update=update)}
    permissions = """
        clients.all = {scopes = ["query", "update"], read = ["*"], write = ["*"]}
        clients.some = {scopes = ["update"], write = ["urn:g"]}
        clients.reader = {scopes = ["query"], read = ["*"]}"""
    with SecuredBroker(tmp_path, *format_overrides("inputs", inputs), permissions=permissions) as broker:

        def send(path, headers):
            return broker.http.post(path, content=encode_readings(1), headers=headers).status_code

        assert send("/inputs/p", SENDER) == send("/inputs/open", broker.headers("all")) == 200
        assert send("/inputs/p", broker.headers("all")) == 401
        assert send("/inputs/open", broker.headers("some")) == send("/inputs/open", broker.headers("reader")) == 403
        others = ["/inputs/open", "/inputs/none", "/update", "/query", "/connectors/inputs/p/set-aside"]
        assert {send(path, SENDER) for path in others} == {401}
        assert SECRET not in broker.running.log


def test_follower_forwards_posts_and_does_not_poll(reloadable, feed, secret_file, tmp_path):
    feed.document = encode_readings(1)
    inputs = {"p": build_post_settings(secret=str(secret_file)), "f": build_feed_settings(feed.url)}
    leader = reloadable("--data", tmp_path / "data", inputs=inputs)
    follower = reloadable(follow={"url": leader.http}, inputs=inputs | {"own": build_post_settings()})
    wait_until(lambda: fetch_readings(follower) == [1])
    assert post(follower, 2, key="k").json()["replayed"] is False
    assert fetch_readings(follower) == [1, 2]
    assert post(leader, 2, key="k").json()["replayed"] is True
    assert post(follower, 9, headers={}).status_code == 401
    assert post(follower, "many").status_code == 400
    assert len(list_set_aside(leader, "p")) == 1
    assert [post(follower, 3, name="own", key="k").json()["replayed"] for _ in range(2)] == [False, True]
    assert [*follower.health()["inputs"]["of"]] == ["own"]
    assert fetch_readings(leader) == [1, 2, 3]


def test_takeover_neither_loses_nor_repeats_documents_and_posts(kafka, feed, secret_file):
    cluster = SharedDatasetCluster(kafka)
    inputs = {"p": build_post_settings(secret=secret_file), "f": build_feed_settings(feed.url)}
    cluster.configure(*format_overrides("inputs", inputs))
    feed.document = encode_readings(1)
    try:
        first = cluster.start()
        assert cluster.writer() is first
        second = cluster.start()
        wait_until(lambda: fetch_readings(second) == [1])
        assert not cluster.health(second)["inputs"]["of"]
        assert post(second, 2, key="k").status_code == post(second, 3).status_code == 200
        assert fetch_readings(second) == [1, 2, 3]
        assert post(second, "many").status_code == 400
        feed.document = encode_readings(*range(200_000))  # too many elements, and more than a Kafka record holds
        wait_until(feed.has_more_requests())
        feed.document = encode_readings(1)
        wait_until(feed.has_more_requests())
        cluster.kill(first)
        assert post(second, 4).json()["replayed"] is False
        assert post(second, 2, key="k").json()["replayed"] is True
        wait_until(feed.has_more_requests())
        assert fetch_readings(second) == [1, 2, 3, 4]
        assert len(list_set_aside(second, "p")) == len(list_set_aside(second, "f")) == 1
        feed.document = encode_readings(5)
        wait_until(feed.has_more_requests())
        assert fetch_readings(second) == [1, 2, 3, 4, 5]
    finally:
        cluster.stop()


def test_post_over_the_size_limit_is_counted_and_not_stored(reloadable):
    broker = reloadable(inputs={"p": build_post_settings()})
    body = gzip.compress(b'{"readings":[%b{}]}' % (b'{"n":21.5},' * 5_000_000), compresslevel=1)
    response = httpx.post(f"{broker.http}/inputs/p", content=body, headers={"Content-Encoding": "gzip"}, timeout=90)
    assert response.status_code == 413
    health = broker.health()["inputs"]["of"]["p"]
    assert (health["refused"], health["set_aside"]) == (1, 0)
    assert "inputs.p.document_bytes" in health["last_refusal"]
