"""Who the client is behind proxies, and that nobody can say so who is not trusted."""

from __future__ import annotations

import httpx
import pytest
from support.raw import Raw
from support.running import RunningBroker

from triplewire.gates.http.forwarded import Forwarded

HERE, THERE = "10.0.0.1", "10.0.0.2"


async def told(peer, *headers):
    """What the application sees: the client's address, the scheme and the host."""
    seen = {}

    async def application(scope, _receive, _send):
        seen.update(scope)

    scope = {"client": (peer, 5), "scheme": "http", "headers": [(b"host", b"inner"), *headers]}
    await Forwarded(application, ["10.0.0.0/24", "::1"])(scope, None, None)
    host = dict(seen["headers"])[b"host"].decode()
    return seen["client"][0], seen["scheme"], host


@pytest.mark.parametrize(
    ("peer", "headers", "expected"),
    [
        (HERE, [], (HERE, "http", "inner")),
        (HERE, [(b"x-forwarded-for", b"1.2.3.4")], ("1.2.3.4", "http", "inner")),
        (
            HERE,
            [
                (b"x-forwarded-for", b"1.2.3.4"),
                (b"x-forwarded-proto", b"https"),
                (b"x-forwarded-host", b"a.org"),
            ],
            ("1.2.3.4", "https", "a.org"),
        ),
        (HERE, [(b"x-forwarded-for", b"6.6.6.6, 1.2.3.4, 10.0.0.2")], ("1.2.3.4", "http", "inner")),
        ("1.2.3.4", [(b"x-forwarded-for", b"6.6.6.6")], ("1.2.3.4", "http", "inner")),
        (
            "::1",
            [(b"forwarded", b'for="[2001:db8::1]:47";proto=https;host="a.org:8443"')],
            ("2001:db8::1", "https", "a.org:8443"),
        ),
        (
            HERE,
            [(b"forwarded", b"for=6.6.6.6;host=evil, for=1.2.3.4;proto=https;host=a.org")],
            ("1.2.3.4", "https", "a.org"),
        ),
        (HERE, [(b"forwarded", b"for=_hidden;proto=https")], (HERE, "https", "inner")),
        (HERE, [(b"x-forwarded-for", b"1.2.3.4:555")], ("1.2.3.4", "http", "inner")),
        (HERE, [(b"x-forwarded-for", b'";,=')], (HERE, "http", "inner")),
    ],
)
async def test_what_is_believed(peer, headers, expected):
    """From the last hop on, up to the first address that is not trusted."""
    assert await told(peer, *headers) == expected


def test_one_client_behind_a_proxy_does_not_shut_out_the_others():
    """Each has requests of its own."""
    broker = RunningBroker.start(
        "--set=http.trusted_proxies=127.0.0.1",
        "--set=limits.address_requests_s=0.001",
        "--set=limits.address_burst=3",
        "--set=stream.url=https://example.org/streams",
    )
    try:

        def ask(address):
            headers = {"X-Forwarded-For": address}
            return httpx.get(
                f"{broker.http}/query", params={"query": "ASK {}"}, headers=headers, timeout=30
            ).status_code

        assert [ask("1.2.3.4") for _ in range(4)] == [200, 200, 200, 429]
        assert ask("1.2.3.5") == 200
        with Raw(broker.http) as raw:  # behind a head that is known, too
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
        (HERE, b"/a/", "/a"),
        (HERE, b"/a/b-1", "/a/b-1"),
        ("1.2.3.4", b"/a", None),
        (HERE, b"//evil.example", None),
        (HERE, b"/a b", None),
        (HERE, b"a", None),
    ],
)
async def test_the_path_that_a_proxy_took_away(peer, prefix, expected):
    """It is a path, and nothing that makes another host of a URL."""
    seen = {}

    async def application(scope, _receive, _send):
        seen.update(scope)

    scope = {"client": (peer, 5), "scheme": "http", "headers": [(b"x-forwarded-prefix", prefix)]}
    await Forwarded(application, ["10.0.0.0/24"])(scope, None, None)
    assert seen.get("root_path") == expected
