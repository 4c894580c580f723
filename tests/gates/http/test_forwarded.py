"""The client's address and URL behind reverse proxies, which only trusted addresses may report."""

from __future__ import annotations

import httpx
import pytest
from support.raw import RawHttpConnection
from support.running import RunningBroker

from triplewire.gates.http.forwarded import ProxyHeadersMiddleware

PROXY, OTHER_PROXY = "10.0.0.1", "10.0.0.2"


async def apply_proxy_headers(peer, *headers):
    """Return the client address, scheme and host that the application sees for a request from `peer`."""
    seen_scope = {}

    async def application(scope, _receive, _send):
        seen_scope.update(scope)

    scope = {"client": (peer, 5), "scheme": "http", "headers": [(b"host", b"inner"), *headers]}
    await ProxyHeadersMiddleware(application, ["10.0.0.0/24", "::1"])(scope, None, None)
    host = dict(seen_scope["headers"])[b"host"].decode()
    return seen_scope["client"][0], seen_scope["scheme"], host


@pytest.mark.parametrize(
    ("peer", "headers", "expected"),
    [
        (PROXY, [], (PROXY, "http", "inner")),
        (PROXY, [(b"x-forwarded-for", b"1.2.3.4")], ("1.2.3.4", "http", "inner")),
        (
            PROXY,
            [
                (b"x-forwarded-for", b"1.2.3.4"),
                (b"x-forwarded-proto", b"https"),
                (b"x-forwarded-host", b"a.org"),
            ],
            ("1.2.3.4", "https", "a.org"),
        ),
        (PROXY, [(b"x-forwarded-for", b"6.6.6.6, 1.2.3.4, 10.0.0.2")], ("1.2.3.4", "http", "inner")),
        ("1.2.3.4", [(b"x-forwarded-for", b"6.6.6.6")], ("1.2.3.4", "http", "inner")),
        (
            "::1",
            [(b"forwarded", b'for="[2001:db8::1]:47";proto=https;host="a.org:8443"')],
            ("2001:db8::1", "https", "a.org:8443"),
        ),
        (
            PROXY,
            [(b"forwarded", b"for=6.6.6.6;host=evil, for=1.2.3.4;proto=https;host=a.org")],
            ("1.2.3.4", "https", "a.org"),
        ),
        (PROXY, [(b"forwarded", b"for=6.6.6.6"), (b"x-forwarded-for", b"1.2.3.4")], (PROXY, "http", "inner")),
        (
            PROXY,
            [(b"forwarded", b"for=1.2.3.4;proto=https"), (b"x-forwarded-for", b"6.6.6.6, 1.2.3.4")],
            ("1.2.3.4", "https", "inner"),
        ),
        (PROXY, [(b"forwarded", b"for=_hidden;proto=https")], (PROXY, "https", "inner")),
        (PROXY, [(b"x-forwarded-for", b"1.2.3.4:555")], ("1.2.3.4", "http", "inner")),
        (PROXY, [(b"x-forwarded-for", b'";,=')], (PROXY, "http", "inner")),
    ],
)
async def test_forwarded_headers_are_believed_only_as_far_as_trusted_proxies_added_them(peer, headers, expected):
    assert await apply_proxy_headers(peer, *headers) == expected


def test_clients_behind_one_proxy_have_separate_rate_limits():
    broker = RunningBroker.start(
        "--set=http.trusted_proxies=127.0.0.1",
        "--set=limits.address_requests_per_s=0.001",
        "--set=limits.address_burst=3",
        "--set=stream.url=https://example.org/streams",
    )
    try:

        def get_query_status(address):
            headers = {"X-Forwarded-For": address}
            return httpx.get(
                f"{broker.http}/query", params={"query": "ASK {}"}, headers=headers, timeout=30
            ).status_code

        assert [get_query_status("1.2.3.4") for _ in range(4)] == [200, 200, 200, 429]
        assert get_query_status("1.2.3.5") == 200
        with RawHttpConnection(broker.http) as raw:  # also for cached heads on the fast path
            statuses = []
            for address in ("1.2.3.6",) * 4 + ("1.2.3.7",):
                head = f"X-Forwarded-For: {address}\r\nContent-Type: application/sparql-update\r\nContent-Length: 14"
                raw.send(f"POST /update HTTP/1.1\r\nHost: x\r\n{head}\r\n\r\nINSERT DATA {{}}")
                statuses.append(raw.response()[0])
        assert statuses == [200, 200, 200, 429, 200]
        headers = {"Accept": "application/ld+json"}
        assert (
            httpx.get(f"{broker.streams}/streams", headers=headers, timeout=30).json()["@id"]
            == "https://example.org/streams/streams"
        )
    finally:
        broker.stop()


@pytest.mark.parametrize(
    ("peer", "prefix", "expected"),
    [
        (PROXY, b"/a/", "/a"),
        (PROXY, b"/a/b-1", "/a/b-1"),
        ("1.2.3.4", b"/a", None),
        (PROXY, b"//evil.example", None),
        (PROXY, b"/a b", None),
        (PROXY, b"a", None),
    ],
)
async def test_forwarded_prefix_is_accepted_only_as_a_plain_path_from_a_trusted_proxy(peer, prefix, expected):
    seen = {}

    async def application(scope, _receive, _send):
        seen.update(scope)

    scope = {"client": (peer, 5), "scheme": "http", "headers": [(b"x-forwarded-prefix", prefix)]}
    await ProxyHeadersMiddleware(application, ["10.0.0.0/24"])(scope, None, None)
    assert seen.get("root_path") == expected
