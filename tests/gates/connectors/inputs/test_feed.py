"""Inputs that poll a URL, against a feed server on loopback."""

from __future__ import annotations

import asyncio
import base64
import gzip
import itertools
import json
import logging
import random
import ssl
import time
from pathlib import Path

import pytest
from support.certificates import LocalAuthority
from support.feeds import FeedServer, build_feed_settings, encode_readings, read_health, serve
from support.waiting import until

from triplewire.broker.config import Config, build_section
from triplewire.broker.config.checks import check_config
from triplewire.broker.config.toml import as_toml
from triplewire.broker.errors import ConfigError
from triplewire.broker.server.settings.checking import check_settings
from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS

SECRET = "s3cr3t/of+the-feed"
KEY = "key-in-the-query"


@pytest.fixture
def secret_file(tmp_path):
    (tmp_path / "secret").write_text(f"{SECRET}\n")
    return str(tmp_path / "secret")


@pytest.mark.slow
@pytest.mark.parametrize("has_etag", [True, False])
async def test_document_is_applied_once_for_each_change(poll, feed, readings, has_etag):
    feed.has_etag = has_etag
    async with poll() as connectors:
        for numbers in (1, 2), (3,), (1, 2):
            await serve(feed, encode_readings(*numbers))
        assert ("if-none-match" in feed.requests[-1].headers) == has_etag
        assert not read_health(connectors)["trouble"]
    async with poll():
        await until(feed.has_more_requests())
    assert await readings() == [1, 1, 2, 2, 3]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
async def test_restarts_and_failures_neither_lose_nor_repeat_a_document(poll, feed, readings, seed):
    rng = random.Random(seed)
    documents = [encode_readings(0), encode_readings(1), b'{"error": 1}', b"{", b"<html>down</html>"]
    expected = [0]
    feed.document = documents[0]
    for _ in range(3):
        async with poll(every_s=0.001) as connectors:
            await until(feed.has_more_requests())
            for number in rng.choices(range(len(documents)), k=6):
                await serve(feed, documents[number])
                if number < 2 and number != expected[-1]:
                    expected.append(number)
                assert await readings() == sorted(expected)
                assert bool(read_health(connectors)["trouble"]) == (number >= 2)
                assert read_health(connectors)["set_aside"] <= 2


async def test_discarding_a_refused_document_does_not_repeat_the_current_one(poll, feed, readings):
    async with poll() as connectors:
        for document in encode_readings(1), b"{", encode_readings(1):
            await serve(feed, document)
        assert await connectors.get_retrier("a").discard(ALL_NUMBERS) == 1
    async with poll():
        await until(feed.has_more_requests())
    assert await readings() == [1]


@pytest.mark.parametrize(("date", "is_conditional"), [("10:00:01", True), ("10:00:00", False)])
async def test_last_modified_is_used_unless_it_is_the_second_of_the_response(poll, feed, date, is_conditional):
    headers = {"last-modified": "Tue, 01 Dec 2026 10:00:00 GMT", "date": f"Tue, 01 Dec 2026 {date} GMT"}
    feed.respond = lambda _: (200, headers, encode_readings(1))
    async with poll():
        await until(feed.has_more_requests())
    assert ("if-modified-since" in feed.requests[-1].headers) == is_conditional


@pytest.mark.slow
@pytest.mark.parametrize("mistake", [{"each": "reading"}, {"elements": 1}, {"bindings": {"n": "m", "at": "$time"}}])
async def test_refused_document_is_applied_once_after_a_correction(poll, feed, readings, mistake):
    feed.document = encode_readings(1, 2)
    for _ in range(2):
        async with poll(**mistake) as connectors:
            await until(feed.has_more_requests())
            assert read_health(connectors)["trouble"]
            assert read_health(connectors)["set_aside"] == 1
    async with poll() as connectors:
        await connectors.get_retrier("a").retry_page(ALL_NUMBERS)  # before the first poll
        await until(feed.has_more_requests())
        assert not read_health(connectors)["trouble"]
        assert read_health(connectors)["set_aside"] == 0
    assert await readings() == [1, 2]


async def test_another_url_or_name_does_not_repeat_the_document(run_connectors, poll, feed, readings):
    async with poll():
        await serve(feed, encode_readings(1))
    async with poll(f"{feed.url}2?key={KEY}", every_s=0.03):
        await until(feed.has_more_requests())
    async with run_connectors(inputs={"b": build_feed_settings(f"{feed.url}2")}) as connectors:
        assert not connectors.status().report["inputs"]["of"]
        assert "state_name" in connectors.status().problems["inputs"]
    async with run_connectors(inputs={"b": build_feed_settings(f"{feed.url}2", state_name="a")}):
        await until(feed.has_more_requests())
    assert await readings() == [1]


def _drip():
    for _ in range(100):
        time.sleep(0.05)
        yield b" "
    yield encode_readings(9)


_GZIP = {"content-encoding": "gzip"}
_FAILURES = {
    "status": (lambda: (500, {}, encode_readings(9)), "500"),
    "unconditional 304": (lambda: (304, {}, b""), "304"),
    "dripping": (lambda: (200, {}, _drip()), "timeout_s"),
    "endless": (lambda: (200, {}, itertools.repeat(b" " * 65536, 1000)), "document_bytes"),
    "huge when decompressed": (lambda: (200, _GZIP, gzip.compress(b" " * 10**6)), "document_bytes"),
    "cut off": (lambda: (200, {"content-length": "999"}, encode_readings(9)), "127.0.0.1"),
    "cut off gzip": (lambda: (200, _GZIP, gzip.compress(encode_readings(9))[:-4]), "gzip"),
    "html": (lambda: (200, {}, b"\n<!DOCTYPE html><p>%d" % time.time_ns()), "HTML"),
    "redirect loop": (lambda: (302, {"location": "/feed"}, b""), "redirects"),
    "redirect to a file": (lambda: (302, {"location": "file:///nothing"}, b""), "127.0.0.1"),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", _FAILURES)
async def test_failed_poll_is_reported_and_retried(poll, feed, readings, name):
    respond, cause = _FAILURES[name]
    feed.respond = lambda _: respond()
    async with poll(timeout_s=0.3 if name == "dripping" else 30, document_bytes=100_000) as connectors:
        await until(lambda: cause in connectors.status().problems["inputs"])
        feed.respond = lambda _: (200, _GZIP, gzip.compress(encode_readings(1)))
        await until(lambda: read_health(connectors)["taken"] and not read_health(connectors)["trouble"])
        assert read_health(connectors)["set_aside"] == 0
    assert await readings() == [1]


async def test_retry_after_suspends_polling(run_connectors, feed):
    feed.respond = lambda _: (429, {"retry-after": "3600"}, b"")
    with FeedServer() as other:
        inputs = {"a": build_feed_settings(feed.url), "b": build_feed_settings(other.url)}
        async with run_connectors(inputs=inputs) as connectors:
            await until(lambda: read_health(connectors)["trouble"])
            await until(other.has_more_requests(10))
    assert len(feed.requests) == 1


@pytest.mark.parametrize(
    ("user", "settings", "name", "value"),
    [
        ("", {}, "authorization", f"Bearer {SECRET}"),
        ("", {"secret_header": "X-API-Key"}, "x-api-key", SECRET),
        ("me@", {}, "authorization", f"Basic {base64.b64encode(f'me:{SECRET}'.encode()).decode()}"),
    ],
)
async def test_secret_follows_only_redirects_within_the_origin(  # noqa: PLR0917
    poll, feed, readings, secret_file, user, settings, name, value
):
    with FeedServer() as other:
        other.document = encode_readings(1)
        targets = {"/feed": "/moved", "/moved": other.url}
        feed.respond = lambda request: (307, {"location": targets[request.target], "set-cookie": "a=b"}, b"")
        url = feed.url.replace("//", f"//{user}")
        async with poll(url, secret=secret_file, headers={"X-Client": "mine"}, **settings):
            await until(other.has_more_requests())
    assert {(request.headers[name], request.headers["x-client"]) for request in feed.requests} == {(value, "mine")}
    assert not any({name, "x-client", "cookie"} & request.headers.keys() for request in other.requests)
    assert await readings() == [1]


@pytest.mark.parametrize(("query", "target"), [("key=abc", "?key=abc"), (f"key={KEY}", f"/{KEY}")])
async def test_redirect_that_takes_a_key_to_another_origin_is_refused(poll, feed, query, target):
    with FeedServer() as other:
        feed.respond = lambda _: (301, {"location": other.url + target}, b"")
        async with poll(f"{feed.url}?{query}") as connectors:
            await until(lambda: "redirect" in read_health(connectors)["trouble"])
        assert not other.requests


@pytest.mark.slow
async def test_secrets_that_the_feed_repeats_are_not_recorded(poll, feed, secret_file, caplog, tmp_path):
    caplog.set_level(logging.INFO)
    url = f"{feed.url.replace('//', '//me:password-in-url@')}?key={KEY}"
    settings = {"secret": secret_file, "secret_header": "X-Key", "headers": {"X-Token": "token-in-header"}}
    echo = f"{KEY} {SECRET} password-in-url token-in-header"
    responses = [
        (403, {}, echo.encode()),
        (200, {"content-encoding": echo}, b""),
        (302, {"location": f"http://[{echo}"}, b""),
        (200, {}, encode_readings(echo=echo)),
        (200, {}, encode_readings(KEY, echo=echo).replace(b"/", b"\\/")),
    ]
    records = []
    async with poll(url, **settings) as connectors:
        for response in responses:
            feed.respond = lambda _, response=response: response
            await until(feed.has_more_requests())
            records.append(json.dumps(connectors.status().report))
        assert read_health(connectors)["set_aside"] == read_health(connectors)["unchanged"] == 1
    records += [path.read_bytes().decode("latin-1") for path in (tmp_path / "data").rglob("*.*")]
    config = build_section(Config, {"inputs": {"a": build_feed_settings(url, **settings)}})
    text = "".join([*records, caplog.text, as_toml(config, Config())])
    assert not [secret for secret in (KEY, "of+the-feed", "password-in-url", "token-in-header") if secret in text]


async def test_renewed_secret_is_sent_and_not_recorded(poll, feed, secret_file, caplog, tmp_path):
    caplog.set_level(logging.INFO)
    renewed = "the-renewed-token"
    tokens = []

    def respond(request):
        tokens.append(token := request.headers["authorization"].removeprefix("Bearer "))
        return 200, {}, encode_readings(token, echo=token)

    feed.respond = respond
    async with poll(feed.url, secret=secret_file) as connectors:
        await until(lambda: SECRET in tokens)
        await asyncio.to_thread(Path(secret_file).write_text, f"{renewed}\n")
        await until(lambda: renewed in tokens)
        for damage in (lambda path: path.write_text(""), Path.unlink):
            damage(Path(secret_file))
            await until(feed.has_more_requests())
            assert tokens[-1] == renewed
        assert read_health(connectors)["set_aside"] == 2
    files = [path.read_bytes().decode("latin-1") for path in (tmp_path / "data").rglob("*.*")]
    assert renewed not in "".join([*files, caplog.text])


async def test_reason_has_no_part_of_a_long_key(poll, feed):
    feed.document = encode_readings(KEY * 100)
    async with poll(f"{feed.url}?key={KEY * 100}") as connectors:
        await until(lambda: read_health(connectors)["set_aside"])
        assert KEY not in json.dumps(connectors.status().report)


async def test_retry_of_a_masked_document_stores_its_values_as_text(poll, feed, engine):
    text = 'Amsterdam" } ; DROP ALL ; #'
    settings = {"update": "INSERT DATA { [] <urn:text> ?n }", "bindings": {}, "types": {"n": "xsd:string"}}
    url = f"{feed.url}?city=Amsterdam"
    async with poll(url, each="reading", **settings):
        await serve(feed, encode_readings(text))
    feed.respond = lambda _: (204, {}, b"")
    async with poll(f"{feed.url}?city=Rotterdam", **settings) as connectors:
        assert (await connectors.get_retrier("a").retry_page(ALL_NUMBERS)).applied == 0
    async with poll(url, **settings) as connectors:
        assert (await connectors.get_retrier("a").retry_page(ALL_NUMBERS)).applied == 1
    assert [value.value for (value,) in await engine.whole("SELECT ?n { ?s <urn:text> ?n }")] == [text]


async def test_https_needs_the_certificate_authority_and_is_never_left(poll, feed, readings, tmp_path):
    authority = LocalAuthority(tmp_path)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    await asyncio.to_thread(context.load_cert_chain, authority.certificate, authority.key)
    with FeedServer(context) as secure:
        async with poll(secure.url) as connectors:
            await until(lambda: read_health(connectors)["trouble"])
        assert not secure.requests
        async with poll(secure.url, ca=str(authority.ca)) as connectors:
            await serve(secure, encode_readings(1))
            secure.respond = lambda _: (302, {"location": feed.url}, b"")
            await until(lambda: "TLS" in read_health(connectors)["trouble"])
    assert not feed.requests
    assert await readings() == [1]


@pytest.mark.parametrize(
    ("settings", "cause"),
    [
        ({"every_s": 0}, "every_s"),
        ({"before": "CLEAR"}, "before"),
        ({"before": "# nothing"}, "before"),
        ({"before": "CLEAR GRAPH no:g"}, "before"),
        ({"batch": 2}, "batch"),
        ({"receive": True}, "url"),
        ({"url": "mqtt://127.0.0.1/a"}, "every_s"),
        ({"url": f"http://127.0.0.1:port/?key={KEY}"}, "url"),
        ({"url": f"http://127.0.0.1:99999/?key={KEY}"}, "url"),
        ({"secret_header": "X-Key"}, "secret"),
        ({"secret_header": f"X-Key: {KEY}"}, "secret_header"),
        ({"secret": "/nonexistent/secret"}, "secret"),
        ({"headers": {"If-None-Match": "*"}}, "headers"),
        ({"bindings": {"n": "$topic.1", "at": "$time"}}, "topic"),
    ],
)
def test_invalid_settings_are_refused(settings, cause):
    config = build_section(Config, {"inputs": {"a": build_feed_settings("http://127.0.0.1/feed") | settings}})
    with pytest.raises(ConfigError, match=cause) as error:
        check_config(config) or check_settings(config)
    assert KEY not in str(error.value)
