"""Tests of the tracker's HTTP routes, in this process."""

from __future__ import annotations

import asyncio
import json
import time
from contextlib import asynccontextmanager
from dataclasses import replace

import httpx
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import Literal, NamedNode
from support.any_json import any_json
from support.examples import examples
from support.simulated_nodes import KEY, make_node_status, publisher_statuses

from triplewire.broker.config import Config
from triplewire.broker.config.overlay import TrackerConfig
from triplewire.broker.errors import Forbidden, Unauthorized
from triplewire.broker.rights import UNRESTRICTED_ACCESS, Access, Rights, Scope
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.gates.quotas import Quotas
from triplewire.gates.relay.protocol.signed_batches import derive_chain_id
from triplewire.gates.relay.protocol.statuses import (
    NodeStreamStatus,
    TrackerInstructions,
    TrackerMessageLimits,
)
from triplewire.gates.relay.protocol.tickets import TrackerSigningKey, TrustedTrackerKeys, decode_base64url
from triplewire.gates.relay.tracker.access import TrackerAccessControl
from triplewire.gates.relay.tracker.app import TrackerApp
from triplewire.gates.relay.tracker.registry import StreamRegistry
from triplewire.gates.relay.tracker.state import TrackerState

SETTINGS = TrackerConfig(collect_s=0.0, improve_s=0.0, statuses_per_s=1000.0, status_bytes=4096)


class NameAuthority:
    """An authority whose tokens are simply the names of three clients with different rights."""

    def __init__(self):
        self.accesses = {
            "ann": Access("ann", frozenset({Scope.SUBSCRIBE, Scope.PUBLISH})),
            "bob": Access("bob", frozenset({Scope.SUBSCRIBE}), Rights(consumable_streams=frozenset({"S"}))),
            "root": Access("root", frozenset({Scope.ADMIN, Scope.SUBSCRIBE})),
        }
        self.notify_permissions_changed = []

    def get_cached_token_access(self, _):
        return None

    async def verify_token(self, token):
        if token not in self.accesses:
            raise Unauthorized("the token is not good", www_authenticate_challenge='Bearer error="invalid_token"')
        return self.accesses[token]

    def revalidate_access(self, access):
        return self.accesses.get(access.client_id)

    def add_permission_change_listener(self, changed):
        self.notify_permissions_changed.append(changed)
        return lambda: self.notify_permissions_changed.remove(changed)


class Clock:
    now = 1000.0

    def __call__(self):
        return self.now


class TrackerHarness:
    """A tracker application with an HTTP client and a manual clock."""

    def __init__(self, authority=None, limits=None, **settings):
        config = replace(Config(), tracker=replace(SETTINGS, **settings), limits=limits or Config().limits)
        self.clock = Clock()
        self.key = TrackerSigningKey.load_or_create(None)
        self.registry = registry = StreamRegistry(config.tracker, config.paths)
        access = TrackerAccessControl(authority or AllowAllAuthority(), registry)
        self.quotas = Quotas(config.limits)
        self.tracking = TrackerState(config.tracker, self.key, now=self.clock.now, policy=access, seed=1)
        self.tracker = TrackerApp(
            config,
            self.tracking,
            signing_key=self.key,
            access_control=access,
            registry=registry,
            quotas=self.quotas,
            clock=self.clock,
        )
        self.http = httpx.AsyncClient(
            transport=httpx.ASGITransport(self.tracker.app, raise_app_exceptions=False), base_url="http://t"
        )

    async def put(self, status, token=None, **more):
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        return await self.http.put(f"/nodes/{status.node}", content=status.encode(), headers=headers, **more)

    async def get(self, path, token=None, **more):
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        return await self.http.get(path, headers=headers, **more)

    async def crowd(self, count, **more):
        for number in range(count):
            answer = await self.put(make_node_status(f"n{number}", region=f"r{number % 2}", **more))
            assert answer.status_code == 200, answer.text


@asynccontextmanager
async def running_harness(authority=None, limits=None, **settings):
    harness = TrackerHarness(authority, limits, **settings)
    async with harness.http:
        yield harness


def assert_error(response, status, code):
    """Check that a response is an error in SEPA's format, and return its description."""
    assert response.status_code == status, response.text
    body = response.json()
    assert set(body) == {"error", "status_code", "error_description"}
    assert (body["error"], body["status_code"]) == (code, status)
    return body["error_description"]


async def test_node_status_put_returns_its_neighbors_and_tickets_with_cache_control_no_store():
    async with running_harness() as tracker:
        await tracker.crowd(5)
        answer = await tracker.put(make_node_status("n0", number=2))
        assert answer.headers["content-type"].startswith("application/json")
        assert answer.headers["cache-control"] == "no-store"
        instructions = TrackerInstructions.parse(answer.content, TrackerMessageLimits())
        assert instructions.heartbeat_s == SETTINGS.heartbeat_s
        assert {neighbour.node for neighbour in instructions.streams["S"].neighbours} == {
            "n1",
            "n2",
            "n3",
            "n4",
        }
        keys = TrustedTrackerKeys()
        keys.add_tracker_keys((await tracker.get("/keys")).content, "http://t")
        ticket = keys.verify_link_ticket(instructions.streams["S"].neighbours[0].ticket, time.time())
        assert "n0" in ticket.node_id_pair


@pytest.mark.parametrize(
    ("node", "body", "expected_error"),
    [
        ("n", b"", "the body is not JSON"),
        ("n", b"{", "the body is not JSON"),
        ("n", b"{}", "instance: is required"),
        ("n", b"[1]", "the body: expected a JSON object"),
        ("a b", b"{}", "node ID"),
    ],
)
async def test_invalid_status_is_refused_with_400_and_registers_nothing(node, body, expected_error):
    async with running_harness() as tracker:
        answer = await tracker.http.put(f"/nodes/{node}", content=body)
        assert expected_error in assert_error(answer, 400, "bad_request")
        assert tracker.tracking.collect_metrics()["nodes"] == 0


STATUS_FIELDS = (
    "instance",
    "number",
    "region",
    "links_at",
    "streams_at",
    "capacity",
    "carries",
    "streams",
    "more",
)


@settings(max_examples=examples(60), suppress_health_check=[HealthCheck.function_scoped_fixture], deadline=None)
@given(member=st.sampled_from(STATUS_FIELDS), value=any_json())
def test_any_json_in_a_status_field_gives_200_or_400(member, value):

    async def check():
        async with running_harness() as tracker:
            document = json.loads(make_node_status("n").encode())
            document[member] = value
            answer = await tracker.http.put("/nodes/n", content=json.dumps(document).encode())
            if answer.status_code != 200:
                assert_error(answer, 400, "bad_request" if answer.json()["error"] != "too_complex" else "too_complex")

    asyncio.run(check())


@settings(max_examples=examples(40), deadline=None)
@given(body=st.binary(max_size=200))
def test_arbitrary_bytes_as_a_status_give_400(body):

    async def check():
        async with running_harness() as tracker:
            assert_error(await tracker.http.put("/nodes/n", content=body), 400, "bad_request")

    asyncio.run(check())


async def test_oversized_or_compressed_status_is_refused():
    async with running_harness() as tracker:
        answer = await tracker.http.put("/nodes/n", content=b" " * 5000)
        assert "tracker.status_bytes" in assert_error(answer, 413, "too_large")
        answer = await tracker.http.put("/nodes/n", content=b"x", headers={"Content-Encoding": "gzip"})
        assert_error(answer, 415, "unsupported_media_type")


async def test_too_frequent_statuses_give_429_for_that_node_only():
    async with running_harness(statuses_per_s=2.0) as tracker:
        for _ in range(2):
            assert (await tracker.put(make_node_status("a"))).status_code == 200
        answer = await tracker.put(make_node_status("a"))
        assert_error(answer, 429, "too_many_requests")
        assert answer.headers["retry-after"] == "1"
        assert (await tracker.put(make_node_status("b"))).status_code == 200
        tracker.clock.now += 1
        assert (await tracker.put(make_node_status("a"))).status_code == 200


@asynccontextmanager
async def client_at_another_address(tracker):
    """Provide an in-process client of the same tracker whose requests carry another source address."""
    transport = httpx.ASGITransport(tracker.tracker.app, client=("192.0.2.1", 1))
    async with httpx.AsyncClient(transport=transport, base_url="http://t") as http:
        yield http


async def test_requests_from_another_address_do_not_use_up_a_nodes_rate_limit():
    async with running_harness(statuses_per_s=2.0) as tracker, client_at_another_address(tracker) as stranger:
        assert (await tracker.put(make_node_status("a"))).status_code == 200
        for code in (400, 400, 429, 429):
            assert (await stranger.put("/nodes/a", content=b"rubbish")).status_code == code
        for code in (409, 409, 429, 429):
            answer = await stranger.get("/nodes/a/instructions?instance=x")
            assert answer.status_code == code
        assert (await tracker.put(make_node_status("a"))).status_code == 200
        assert_error(await tracker.get("/nodes/a/instructions?instance=x"), 409, "node_in_use")


async def test_status_with_many_streams_or_key_proofs_uses_up_more_of_the_rate_limit():
    async with running_harness(statuses_per_s=10.0, status_bytes=262_144) as tracker:
        named = make_node_status("n", carries=tuple(f"s{number}" for number in range(1000)), streams={})
        assert (await tracker.put(named)).status_code == 200
        assert_error(await tracker.put(named), 429, "too_many_requests")
        streams = publisher_statuses("x", *(f"s{number}" for number in range(90)))  # another node's proofs
        for code in (200, 429):
            assert (await tracker.put(make_node_status("p", streams=streams))).status_code == code
        assert tracker.tracking.counters.proofs == 90
        tracker.clock.now += 2.5
        for _ in range(5):
            assert (await tracker.put(make_node_status("p", streams=streams))).status_code == 200
        assert tracker.tracking.counters.proofs == 90
        assert tracker.tracking.counters.unproven == 540


async def test_tracker_neither_refuses_nor_admits_nodes_until_it_has_read_the_registry():
    settings = {"registry": "http://127.0.0.1:1", "unregistered": "refuse"}
    async with running_harness(**settings) as tracker:
        status = make_node_status("a", streams=publisher_statuses("a", "news", "other"))
        for _ in range(2):
            answer = await tracker.put(status)
            assert answer.json()["streams"] == {}
            tracker.clock.now += 20
            tracker.tracking.run_periodic_work(tracker.clock.now)
        described, identifier = NamedNode("urn:s"), NamedNode("http://purl.org/dc/terms/identifier")
        may = NamedNode("urn:triplewire:mayPublish")
        triples = [(described, identifier, Literal("news")), (described, may, Literal("*"))]
        assert await tracker.registry._replace_entries_from_triples(triples)
        tracker.tracking.reauthorize_nodes(tracker.clock.now)
        for _ in range(20):
            tracker.clock.now += 0.5
            tracker.tracking.run_periodic_work(tracker.clock.now)
            instructions_by_stream = (await tracker.put(status)).json()["streams"]
        assert "registry" in instructions_by_stream["other"]["refused"]
        assert instructions_by_stream["news"]["refused"] == ""
        assert instructions_by_stream["news"]["certificate"]


async def test_second_process_with_the_same_node_id_gets_409():
    async with running_harness() as tracker:
        assert (await tracker.put(make_node_status("a", "1"))).status_code == 200
        assert_error(await tracker.put(make_node_status("a", "2")), 409, "node_in_use")
        assert_error(await tracker.http.delete("/nodes/a", params={"instance": "2"}), 409, "node_in_use")
        assert (await tracker.http.delete("/nodes/a", params={"instance": "1"})).status_code == 204
        assert (await tracker.put(make_node_status("a", "2"))).status_code == 200
        # Only the node itself knows its instance.
        assert_error(await tracker.http.delete("/nodes/a"), 400, "bad_request")
        for _ in range(2):
            assert (await tracker.http.delete("/nodes/a", params={"instance": "2"})).status_code == 204
        assert tracker.tracking.collect_metrics()["nodes"] == 0


async def test_instructions_endpoint_refuses_unregistered_nodes_and_wrong_instance_ids():
    async with running_harness() as tracker:
        assert_error(await tracker.get("/nodes/a/instructions?instance=1"), 404, "not_found")
        await tracker.put(make_node_status("a", "1"))
        assert_error(await tracker.get("/nodes/a/instructions?instance=2"), 409, "node_in_use")
        assert_error(await tracker.get("/nodes/a/instructions"), 400, "bad_request")
        tracker.tracker.close()
        assert_error(await tracker.get("/nodes/a/instructions?instance=1"), 503, "shutting_down")


async def test_origin_route_returns_the_publishing_node_with_a_ticket():
    async with running_harness() as tracker:
        await tracker.put(make_node_status("p", streams=publisher_statuses("p", "S")))
        await tracker.put(make_node_status("q"))
        found = (
            await tracker.get(
                f"/nodes/q/origin?stream=S&chain={derive_chain_id('S', 'p', decode_base64url(KEY)).hex()}"
            )
        ).json()
        assert (found["node"], found["links_at"]) == ("p", "ws://p.example:8002/links")
        assert found["ticket"].count(".") == 2
        assert_error(await tracker.get("/nodes/q/origin?stream=S&chain=00"), 404, "not_found")
        assert_error(await tracker.get("/nodes/x/origin?stream=S&chain=00"), 403, "forbidden")
        assert_error(await tracker.get("/nodes/q/origin?stream=S"), 400, "bad_request")


async def test_consumer_is_redirected_with_its_query_parameters():
    async with running_harness() as tracker:
        assert_retry_later(await tracker.get("/consume/S/stream"))
        await tracker.put(make_node_status("a", region="eu"))
        await tracker.put(make_node_status("b", region="us"))
        for way in ("stream", "compressed", "priority", "long-polling"):
            answer = await tracker.get(f"/consume/S/{way}?region=us&last-seen=x%26y&last-seen=z")
            assert answer.status_code == 307
            assert answer.headers["location"] == f"http://b.example:8001/S/{way}?last-seen=x%26y&last-seen=z"
            assert answer.headers["cache-control"] == "no-store"
            assert answer.headers["triplewire-node"] == "b"
        answer = await tracker.http.head("/consume/S/stream?avoid=b&avoid=c&region=us")
        assert (answer.status_code, answer.headers["location"]) == (307, "http://a.example:8001/S/stream")
        assert_retry_later(await tracker.get("/consume/S/stream?avoid=a&avoid=b"))
        assert tracker.tracker.collect_metrics()["refused"] == {"no_node": 2}
        assert_error(await tracker.get("/consume/S/publish"), 404, "not_found")
        assert_error(await tracker.get("/consume/a b/stream"), 400, "bad_request")
        many = "&".join(f"avoid=n{number}" for number in range(40))
        assert_error(await tracker.get(f"/consume/S/stream?{many}"), 400, "bad_request")


@pytest.mark.slow
async def test_one_client_cannot_make_nodes_look_full_by_requesting_redirects():
    async with running_harness() as tracker, client_at_another_address(tracker) as attacker:
        await tracker.crowd(4, capacity=200)
        nodes = [tracker.tracking.nodes.get(f"n{number}") for number in range(4)]
        for _ in range(50):
            await attacker.head("/consume/S/stream?avoid=n0")
        assert not any(node.redirect_count_since_last_status for node in nodes)
        for _ in range(10):
            for _ in range(50):
                answer = await attacker.get("/consume/S/stream?avoid=n0")
                assert answer.status_code == 307
            tracker.clock.now += 1
        assert 100 <= sum(node.redirect_count_since_last_status for node in nodes) <= 100 + 10 * 5
        await tracker.get("/consume/S/stream?avoid=n1&avoid=n2&avoid=n3")
        assert nodes[0].redirect_count_since_last_status == 1


def assert_retry_later(response):
    """Check for a 503 without a body, which every kind of consumer retries and none parses as events."""
    assert (response.status_code, response.headers["retry-after"], response.content) == (503, "1", b"")


async def test_rate_limited_consumer_gets_503_instead_of_429():
    limits = replace(Config().limits, address_requests_per_s=1.0, address_burst=2)
    async with running_harness(limits=limits) as tracker:
        await tracker.put(make_node_status("a"))
        assert (await tracker.get("/consume/S/stream")).status_code == 307
        assert_retry_later(await tracker.get("/consume/S/stream"))
        assert_retry_later(await tracker.http.head("/consume/S/stream"))
        assert_error(await tracker.get("/streams"), 429, "too_many_requests")
        assert tracker.tracker.collect_metrics()["refused"] == {"too_many_requests": 3}


async def test_internal_error_for_a_consumer_has_no_body(monkeypatch):
    async with running_harness() as tracker:
        monkeypatch.setattr(tracker.tracking.consumer_redirector, "choose_node", lambda *_, **__: 1 / 0)
        answer = await tracker.get("/consume/S/stream")
        assert (answer.status_code, answer.content) == (500, b"")


async def test_topology_and_streams_endpoints_list_the_nodes_and_links_of_each_stream():
    async with running_harness() as tracker:
        assert (await tracker.get("/streams")).json() == {"streams": []}
        await tracker.crowd(3)
        await tracker.put(make_node_status("n0", streams={"S": NodeStreamStatus(consumers=7), "T": NodeStreamStatus()}))
        one = (await tracker.get("/topology/S")).json()
        assert {name: set(node["neighbours"]) for name, node in one["nodes"].items()} == {
            "n0": {"n1", "n2"},
            "n1": {"n0", "n2"},
            "n2": {"n0", "n1"},
        }
        assert one["nodes"]["n0"]["consumers"] == 7
        everything = (await tracker.get("/topology")).json()
        assert everything["epoch"] == one["epoch"] == tracker.tracking.epoch
        assert everything["streams"]["S"] == one
        assert set(everything["streams"]) == {"S", "T"}
        listed = (await tracker.get("/streams")).json()["streams"]
        assert [(stream["stream"], stream["nodes"]) for stream in listed] == [("S", 3), ("T", 1)]
        assert_error(await tracker.get("/topology/U"), 404, "not_found")
        assert_error(await tracker.get("/topology/a b"), 400, "bad_request")
        assert (await tracker.http.head("/topology/S")).status_code == 200


async def test_topology_and_latency_endpoints_flag_that_node_reports_are_still_being_collected():
    async with running_harness(collect_s=4.0) as tracker:
        await tracker.crowd(3)
        one = (await tracker.get("/topology/S")).json()
        assert one["collecting"] is True
        assert not any(node["neighbours"] for node in one["nodes"].values())
        figures = (await tracker.get("/latency?stream=S")).json()
        assert (figures["collecting"], figures["pairs"]) == (True, 0)
        tracker.clock.now += 5
        tracker.tracking.run_periodic_work(tracker.clock.now)
        assert (await tracker.get("/topology/S")).json()["collecting"] is False
        figures = (await tracker.get("/latency?stream=S")).json()
        assert (figures["collecting"], figures["pairs"]) == (False, 6)


async def test_stream_that_ends_while_a_request_authenticates_is_omitted_from_the_listing():
    tokens = NameAuthority()
    async with running_harness(tokens) as tracker:
        access = tokens.verify_token
        for path, streams in (
            ("/streams", lambda body: [one["stream"] for one in body["streams"]]),
            ("/topology", lambda body: list(body["streams"])),
        ):
            await tracker.put(make_node_status("a", streams={"S": NodeStreamStatus(), "T": NodeStreamStatus()}), "ann")

            async def ends(token):
                await tracker.put(make_node_status("a", streams={"T": NodeStreamStatus()}), "ann")
                return await access(token)

            tokens.verify_token = lambda token: ends(token) if token == "root" else access(token)
            answer = await tracker.get(path, "root")
            assert streams(answer.json()) == ["T"]


async def test_topology_is_cached_for_one_second():
    async with running_harness() as tracker:
        await tracker.crowd(2)
        assert len((await tracker.get("/topology/S")).json()["nodes"]) == 2
        await tracker.crowd(3)
        assert len((await tracker.get("/topology/S")).json()["nodes"]) == 2
        tracker.clock.now += 1
        assert len((await tracker.get("/topology/S")).json()["nodes"]) == 3


async def test_latency_route_gives_statistics_delays_and_paths():
    async with running_harness() as tracker:
        await tracker.crowd(12)
        figures = (await tracker.get("/latency?stream=S")).json()
        assert figures["pairs"] == 12 * 11
        assert 0 < figures["mean_ms"] <= figures["p99_ms"] <= figures["most_ms"]
        one = (await tracker.get("/latency?stream=S&from=n0")).json()
        assert set(one["delay_ms"]) == {f"n{number}" for number in range(12)}
        assert one["delay_ms"]["n0"] == 0
        found = (await tracker.get("/latency?stream=S&from=n0&to=n7")).json()
        assert (found["path"][0], found["path"][-1]) == ("n0", "n7")
        assert found["delay_ms"] == one["delay_ms"]["n7"]
        assert (await tracker.put(make_node_status("n0"))).json()["streams"]["S"]["p99_ms"] == round(
            figures["p99_ms"], 3
        )
        assert_error(await tracker.get("/latency"), 400, "bad_request")
        assert_error(await tracker.get("/latency?stream=S&to=n7"), 400, "bad_request")
        assert_error(await tracker.get("/latency?stream=T"), 404, "not_found")
        assert_error(await tracker.get("/latency?stream=S&from=x"), 404, "not_found")
        assert_error(await tracker.get("/latency?stream=S&from=n0&to=x"), 404, "not_found")


async def test_health_and_metrics_show_everything_without_security():
    async with running_harness() as tracker:
        await tracker.crowd(3)
        await tracker.get("/consume/S/stream")
        await tracker.get("/topology/U")
        health = (await tracker.get("/health")).json()
        assert (health["status"], health["nodes"], health["links"], health["sent"]) == ("ok", 3, 3, 1)
        assert health["refused"] == {"not_found": 1}
        page = await tracker.get("/metrics")
        assert page.headers["content-type"].startswith("text/plain")
        lines = page.text.splitlines()
        assert "triplewire_tracker_nodes 3.0" in lines
        assert "triplewire_tracker_redirects_total 1.0" in lines
        assert 'triplewire_tracker_refused_total{code="not_found"} 1.0' in lines


@pytest.mark.parametrize(
    ("method", "path", "status", "code"),
    [
        ("GET", "/nothing", 404, "not_found"),
        ("POST", "/nodes/a", 405, "method_not_allowed"),
        ("GET", "/nodes/a", 405, "method_not_allowed"),
        ("PUT", "/nodes/a/b", 404, "not_found"),
        ("DELETE", "/topology", 405, "method_not_allowed"),
        ("GET", "/docs", 404, "not_found"),
    ],
)
async def test_unknown_path_or_method_gives_an_error_in_sepa_format(method, path, status, code):
    async with running_harness() as tracker:
        answer = await tracker.http.request(method, path)
        assert_error(answer, status, code)
        assert status != 405 or answer.headers["allow"]


async def test_internal_error_is_logged_but_not_revealed(caplog):
    async with running_harness() as tracker:
        tracker.tracking.overlay_manager.list_streams = lambda: 1 / 0
        assert assert_error(await tracker.get("/streams"), 500, "internal_error") == "internal error"
    assert "ZeroDivisionError" in caplog.text


async def test_cors_allows_any_origin():
    async with running_harness() as tracker:
        await tracker.crowd(1)
        answer = await tracker.http.get("/consume/S/stream", headers={"Origin": "http://page.example"})
        assert answer.headers["access-control-allow-origin"] == "*"
        asked = {
            "Origin": "http://page.example",
            "Access-Control-Request-Method": "GET",
            "Access-Control-Request-Headers": "Authorization",
        }
        answer = await tracker.http.options("/topology", headers=asked)
        assert answer.status_code == 200
        assert "authorization" in answer.headers["access-control-allow-headers"].lower()


# With security enabled.


async def test_only_keys_and_basic_health_are_served_without_a_token():
    async with running_harness(NameAuthority()) as tracker:
        for path in (
            "/streams",
            "/topology",
            "/topology/S",
            "/latency?stream=S",
            "/consume/S/stream",
            "/metrics",
        ):
            answer = await tracker.get(path)
            assert_error(answer, 401, "invalid_grant")
            assert answer.headers["www-authenticate"].startswith("Bearer")
        assert_error(await tracker.put(make_node_status("a")), 401, "invalid_grant")
        assert_error(await tracker.http.delete("/nodes/a"), 401, "invalid_grant")
        assert_error(await tracker.get("/nodes/a/instructions?instance=i"), 401, "invalid_grant")
        assert_error(await tracker.get("/health", "nobody"), 401, "invalid_grant")
        assert (await tracker.get("/health")).json() == {"status": "ok"}
        assert (await tracker.get("/health", "ann")).json() == {"status": "ok"}
        assert (await tracker.get("/health", "root")).json()["nodes"] == 0
        assert (await tracker.get("/keys")).status_code == 200


async def test_another_client_cannot_act_for_a_live_node():
    async with running_harness(NameAuthority()) as tracker:
        assert (await tracker.put(make_node_status("a"), "ann")).status_code == 200
        assert_error(await tracker.put(make_node_status("a"), "bob"), 403, "forbidden")
        assert_error(await tracker.get("/nodes/a/instructions?instance=i", "bob"), 403, "forbidden")
        headers = {"Authorization": "Bearer bob"}
        assert_error(await tracker.http.delete("/nodes/a", headers=headers), 403, "forbidden")
        assert tracker.tracking.nodes.get("a").client_access.client_id == "ann"


async def test_clients_see_only_the_streams_that_they_may_consume():
    both = {"S": NodeStreamStatus(), "T": NodeStreamStatus()}
    async with running_harness(NameAuthority()) as tracker:
        await tracker.put(make_node_status("a", streams=both), "ann")
        for token, visible in (("bob", {"S"}), ("ann", {"S", "T"}), ("root", {"S", "T"})):
            listed = (await tracker.get("/streams", token)).json()["streams"]
            assert {stream["stream"] for stream in listed} == visible
            assert set((await tracker.get("/topology", token)).json()["streams"]) == visible
        for path in ("/topology/T", "/latency?stream=T", "/consume/T/stream"):
            assert_error(await tracker.get(path, "bob"), 403, "forbidden")
        assert_error(await tracker.get("/metrics", "bob"), 403, "insufficient_scope")
        assert (await tracker.get("/metrics", "root")).status_code == 200


async def test_client_without_publish_rights_gets_no_certificate():
    async with running_harness(NameAuthority()) as tracker:
        document = (await tracker.put(make_node_status("a", streams=publisher_statuses("a", "S", "T")), "bob")).json()[
            "streams"
        ]
        assert document["S"]["certificate"] == ""
        assert "may not follow" in document["T"]["refused"]
        document = (await tracker.put(make_node_status("b", streams=publisher_statuses("b", "S")), "ann")).json()
        assert document["streams"]["S"]["certificate"]


async def test_revoked_right_removes_the_node_from_the_overlay_at_once():
    tokens = NameAuthority()
    async with running_harness(tokens) as tracker, tracker.tracker.run_background_tasks():
        await tracker.put(make_node_status("a"), "ann")
        await tracker.put(make_node_status("b"), "bob")
        assert set(tracker.tracking.describe_topology("S")["nodes"]) == {"a", "b"}
        tokens.accesses["bob"] = replace(tokens.accesses["bob"], rights=Rights(consumable_streams=frozenset()))
        for changed in tokens.notify_permissions_changed:
            changed()
        assert set(tracker.tracking.describe_topology("S")["nodes"]) == {"a"}
        with pytest.raises(Forbidden):
            TrackerAccessControl.check_can_read_stream("S", tokens.accesses["bob"])
    assert tokens.notify_permissions_changed == []


async def test_slow_status_upload_cannot_take_over_another_clients_node():
    async with running_harness(NameAuthority()) as tracker:
        begun, go_on = asyncio.Event(), asyncio.Event()

        async def body():
            begun.set()
            await go_on.wait()
            yield make_node_status("a", "bobs").encode()

        headers = {"Authorization": "Bearer bob"}
        late = asyncio.create_task(tracker.http.put("/nodes/a", content=body(), headers=headers))
        await begun.wait()
        assert (await tracker.put(make_node_status("a", "anns"), "ann")).status_code == 200
        tracker.tracking.nodes.close_instruction_stream(
            tracker.tracking.nodes.open_instruction_stream("a", "anns"), tracker.clock.now
        )
        go_on.set()
        assert_error(await late, 403, "forbidden")
        assert tracker.tracking.nodes.get("a").client_access.client_id == "ann"


async def test_publisher_lookups_do_not_use_up_a_nodes_status_rate_limit():
    async with running_harness(statuses_per_s=2.0) as tracker:
        assert (await tracker.put(make_node_status("a"))).status_code == 200
        for _ in range(10):
            answer = await tracker.get("/nodes/a/origin?stream=S&chain=00")
        assert_error(answer, 429, "too_many_requests")
        assert (await tracker.put(make_node_status("a"))).status_code == 200


async def test_status_body_counts_against_the_memory_and_client_quotas():
    async with running_harness() as tracker:
        reserved_sizes, received = [], []
        app = tracker.tracker.app

        async def holding(scope, receive, send):
            scope["extensions"] = {"triplewire.hold": reserved_sizes.append}
            await app(scope, receive, send)

        tracker.quotas.count_received_bytes = lambda *what: received.append(what)
        status = make_node_status("a").encode()
        async with httpx.AsyncClient(transport=httpx.ASGITransport(holding), base_url="http://t") as http:
            assert (await http.put("/nodes/a", content=status)).status_code == 200
        assert sum(reserved_sizes) == len(status)
        assert received == [("", "127.0.0.1", len(status))]


async def test_stream_endpoint_gives_400_for_an_invalid_name_and_429_over_the_rate_limit():
    limits = replace(Config().limits, address_requests_per_s=1.0, address_burst=3)
    async with running_harness(limits=limits) as tracker:
        assert (await tracker.get("/streams/S")).json()["registered"] is False
        assert_error(await tracker.get("/streams/a b"), 400, "bad_request")
        assert (await tracker.get("/streams/S")).status_code == 200
        assert_error(await tracker.get("/streams/S"), 429, "too_many_requests")


@pytest.mark.slow
async def test_topology_lists_a_thousand_streams_also_after_the_cache_expires():
    async with running_harness(streams=2000) as tracker:
        for number in range(1000):
            tracker.tracking.handle_node_status(
                make_node_status(f"n{number}", streams={f"S{number}": NodeStreamStatus()}),
                UNRESTRICTED_ACCESS,
                tracker.clock.now,
            )
        assert len((await tracker.get("/topology")).json()["streams"]) == 1000
        tracker.clock.now += 1
        assert len((await tracker.get("/topology")).json()["streams"]) == 1000
