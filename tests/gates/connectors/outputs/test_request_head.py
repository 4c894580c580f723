"""Placeholders in the URL and the headers of a webhook."""

from __future__ import annotations

import base64
import hmac
import json
import posixpath
from urllib.parse import parse_qs, unquote

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.waiting import until
from support.webhooks import accumulate_notifications

from triplewire.broker.config import Config, build_section
from triplewire.broker.errors import ConfigError
from triplewire.broker.model import Update
from triplewire.broker.server.settings.checking import check_settings
from triplewire.gates.connectors.outputs.placeholders import TemplateParser
from triplewire.gates.connectors.outputs.request_head import HeaderTemplate, UnusableValueError, UrlTemplate

QUERY = "SELECT ?v (COALESCE() AS ?unbound) { ?s <urn:v> ?v }"
PARSER = TemplateParser("outputs.a", query_variables={"v", "w"})
TEXTS = st.text() | st.lists(st.sampled_from([*"./\\?#@:&=; \r\n%", "..", "%2e", "%2F"])).map("".join)


async def change(engine, operation, *values):
    objects = ", ".join(json.dumps(value) for value in values)
    await engine.scheduler.submit(Update(f"{operation} DATA {{ <urn:s> <urn:v> {objects} }}"))


def row_of(**values):
    return {name: {"type": "literal", "value": value} for name, value in values.items()}


def targets_at(receiver):
    return [request.target for request in receiver.came]


@given(TEXTS, TEXTS)
def test_no_value_changes_the_host_or_leaves_its_place_in_the_url(v, w):
    template = UrlTemplate("url", "https://a.example:8/rooms/$v$w/x?v=$v&b=1", PARSER)
    try:
        url = template.render(row_of(v=v, w=w))
    except UnusableValueError:
        assert "." in v + w or ";" in v + w or not (v + w).strip("/\\")
        return
    assert (url.scheme, url.netloc, url.userinfo, url.fragment) == ("https", b"a.example:8", b"", "")
    path, _, query = url.raw_path.decode().partition("?")
    assert [unquote(segment) for segment in path.split("/")] == ["", "rooms", v + w, "x"]
    assert parse_qs(query, keep_blank_values=True) == {"v": [v], "b": ["1"]}
    # A proxy may decode the path before it resolves the dots.
    resolved = posixpath.normpath(unquote(path).replace("\\", "/"))
    assert resolved.startswith("/rooms/")
    assert resolved != "/rooms/x"


@given(TEXTS)
def test_any_value_in_a_header_is_printable_ascii_and_can_be_decoded(text):
    value = HeaderTemplate("headers.A", "A", 'a="$v"', PARSER).render(row_of(v=text))
    assert value.isascii()
    assert value.isprintable()
    assert value.count('"') == 2
    assert unquote(value) == f'a="{text}"'


@pytest.mark.parametrize(("segment", "value"), [(".$v", "."), ("%2e$v", "."), ("%$v", "2e"), ("$v;a=1", "..")])
def test_value_cannot_complete_a_dot_segment(segment, value):
    with pytest.raises(UnusableValueError):
        UrlTemplate("url", f"https://a.example/rooms/{segment}", PARSER).render(row_of(v=value))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("value", "in_url", "in_header"),
    [
        ("Küche 1", "K%C3%BCche%201", "K%C3%BCche 1"),
        ("a/b?c=1&d#e", "a%2Fb%3Fc%3D1%26d%23e", "a/b?c=1&d#e"),
        ("@b.example", "%40b.example", "@b.example"),
        ("%2e%2e", "%252e%252e", "%252e%252e"),
        ("a\r\nX-Added: 1", "a%0D%0AX-Added%3A%201", "a%0D%0AX-Added: 1"),
        (" $v ", "%20%24v%20", "$v"),
    ],
)
async def test_value_is_escaped_for_the_path_the_query_and_a_header(
    connector, engine, receiver, *, value, in_url, in_header
):
    await change(engine, "INSERT", value)
    settings = {"url": f"{receiver.url}/$v?v=${{v}}&u=$unbound&$$top=1", "headers": {"Title": "$v", "U": "$unbound"}}
    async with connector("outputs", query=QUERY, body="{}", **settings) as health:
        await until(lambda: health()["sent"])
    (request,) = receiver.came
    assert request.target == f"/hook/{in_url}?v={in_url}&u=&$top=1"
    assert (request.headers["title"], request.headers["u"]) == (in_header, "")
    assert request.headers["host"] == f"127.0.0.1:{receiver.port}"
    assert "x-added" not in request.headers


async def test_filters_work_in_the_url_and_in_headers(connector, engine, receiver):
    await engine.scheduler.submit(Update("INSERT DATA { <http://a.example/b#C180> <urn:v> '2026-12-28T06:51:39Z' }"))
    settings = {"url": receiver.url + "/${s|localname}", "headers": {"Title": "Since ${v|localtime}"}}
    async with connector("outputs", query="SELECT * { ?s <urn:v> ?v }", zone="Europe/Berlin", **settings) as health:
        await until(lambda: health()["sent"])
    (request,) = receiver.came
    assert (request.target, request.headers["title"]) == ("/hook/C180", "Since 2026-12-28 07:51:39 CET")


async def test_without_a_body_each_row_is_a_signed_notification_and_a_retry_is_the_same(
    connector, engine, receiver, tmp_path
):
    key = b"k" * 32
    (tmp_path / "secret").write_bytes(base64.b64encode(key))
    receiver.answer = lambda number: 200 if number else 503
    async with connector("outputs", url=f"{receiver.url}/$v", query=QUERY, secret=str(tmp_path / "secret")) as health:
        await change(engine, "INSERT", "a", "b")
        await until(lambda: health()["sent"] == 2)
        await change(engine, "DELETE", "a")
        await until(lambda: health()["sent"] == 3)
    assert (sorted(targets_at(receiver)[:2]), targets_at(receiver)[2:]) == (["/hook/a", "/hook/b"], ["/hook/a"])
    notifications = [request.notification for request in receiver.came]
    assert [notification.sequence for notification in notifications] == [0, 1, 2]
    assert [row[0].value for row in accumulate_notifications(notifications)] == ["b"]
    failed, retried, *_ = receiver.attempts
    assert (failed.id, failed.target, failed.body) == (retried.id, retried.target, retried.body)
    for request in receiver.came:
        signature = hmac.digest(
            key, f"{request.id}.{request.headers['webhook-timestamp']}.".encode() + request.body, "sha256"
        )
        assert request.headers["webhook-signature"] == f"v1,{base64.b64encode(signature).decode()}"


async def test_placeholders_apply_to_events_that_were_queued_without_them(connector, engine, receiver):
    receiver.answer = lambda _: 503
    async with connector("outputs", url=receiver.url, query=QUERY) as health:
        await until(lambda: health()["waiting"] == 1)  # the empty initial results
        await change(engine, "INSERT", "a", "b", "c")
        await until(lambda: health()["waiting"] == 2)
    receiver.answer = lambda _: 200
    async with connector("outputs", url=f"{receiver.url}/$v", query=QUERY) as health:
        await until(lambda: not health()["waiting"])
    assert sorted(targets_at(receiver)) == ["/hook/a", "/hook/b", "/hook/c"]


@pytest.mark.parametrize(
    ("suffix", "headers", "values"),
    [
        ("/$v/x", {}, ["..", ".", "", "../admin", "a/../..", "..\\admin", "..;a", "/", "x" * 70_000]),
        ("", {"Title": "$v"}, ["ü" * 2000]),
    ],
    ids=["url", "header"],
)
async def test_row_with_an_unusable_value_is_set_aside_without_a_request(
    connector, engine, receiver, tmp_path, *, suffix, headers, values
):
    await change(engine, "INSERT", *values)
    async with connector("outputs", url=receiver.url + suffix, headers=headers, query=QUERY, rejections=99) as health:
        await until(lambda: health()["set_aside"] == len(values))
        await change(engine, "INSERT", "next")
        await until(lambda: health()["sent"] == 1)
    assert receiver.tries == 1
    records = map(json.loads, (tmp_path / "outputs" / "a.set-aside.jsonl").read_text().splitlines())
    rows = [row for record in records for row in record["data"]["notification"]["addedResults"]["results"]["bindings"]]
    assert sorted(row["v"]["value"] for row in rows) == sorted(values)


@pytest.mark.slow
@pytest.mark.parametrize("status", [404, 410, 414])
async def test_refused_url_of_one_row_does_not_stop_the_other_rows(connector, engine, receiver, status):
    receiver.check = lambda body: status if b"unknown" in body else None
    await change(engine, "INSERT", "unknown")
    async with connector("outputs", url=f"{receiver.url}/$v", query=QUERY, rejections=2, not_found_s=0.01) as health:
        await until(lambda: health()["set_aside"] == 1)
        await change(engine, "INSERT", "known")
        await until(lambda: health()["sent"] == 1)
    assert [request.target for request in receiver.attempts] == ["/hook/unknown", "/hook/unknown", "/hook/known"]


async def test_dollar_signs_without_a_placeholder_are_sent_as_they_are(connector, engine, receiver, caplog):
    await change(engine, "INSERT", "a", "b")
    url = receiver.url.replace("//", "//me:pa$$w$v@") + "/$batch?$filter=a$$&b=$"
    async with connector("outputs", url=url, query=QUERY, headers={"Token": "$2a$10$hidden$$"}) as health:
        await until(lambda: health()["sent"])
    (request,) = receiver.came
    assert (request.target, request.headers["token"]) == ("/hook/$batch?$filter=a$$&b=$", "$2a$10$hidden$$")
    assert base64.b64decode(request.headers["authorization"].removeprefix("Basic ")) == b"me:pa$$w$v"
    output = {"url": url, "query": QUERY, "headers": {"Token": "$2a$10$hidden$$"}}
    check_settings(build_section(Config, {"outputs": {"a": output}}))
    assert "outputs.a.url" in caplog.text
    assert "outputs.a.headers.Token" in caplog.text
    assert "hidden" not in caplog.text


@pytest.mark.parametrize(
    "url",
    [
        "http://$v/hook",
        "http://${v}.localhost:{port}/hook",
        "http://127.0.0.1:$v/hook",
        "http://127.0.0.1:{port}$v",
        "http://${v}@127.0.0.1:{port}/hook",
        "http://127.0.0.1:{port}/hook#$v",
        "http://127.0.0.1:{port}/$v/$hidden",
        "http://127.0.0.1:{port}/$v/$",
        "http://127.0.0.1:{port}/${v:localname}",
        "http://127.0.0.1:{port}/${v",
        "http://me:hidden/hook",
    ],
)
async def test_invalid_url_template_stops_the_start(connector, receiver, url):
    with pytest.raises(ConfigError, match=r"^outputs\.a\.url") as raised:
        async with connector("outputs", url=url.replace("{port}", str(receiver.port)), query=QUERY):
            pass
    assert "hidden" not in str(raised.value)


async def test_placeholder_in_the_host_header_stops_the_start(connector, receiver):
    with pytest.raises(ConfigError, match=r"^outputs\.a\.headers\.HOST"):
        async with connector("outputs", url=receiver.url, query=QUERY, headers={"HOST": "$v"}):
            pass
