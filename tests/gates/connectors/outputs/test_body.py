"""Webhook bodies from templates."""

from __future__ import annotations

import base64
import hmac
import json
import re
import time
import tomllib
from pathlib import Path
from urllib.parse import parse_qs
from xml.etree import ElementTree as ET

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.waiting import until

from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.errors import ConfigError
from triplewire.broker.model import Update
from triplewire.gates.connectors.outputs.body import WebhookBodyTemplate
from triplewire.gates.connectors.outputs.placeholders import TemplateParser

JSON = "application/json"
QUERY = "SELECT ?room ?t { ?room <urn:t> ?t }"


def render(template, content_type, value, datatype=None):
    term = {"type": "literal", "value": value, "datatype": f"http://www.w3.org/2001/XMLSchema#{datatype}"}
    config = OutputConfig(content_type=content_type)
    return WebhookBodyTemplate("body", template, config, TemplateParser("outputs.a")).render({"v": term}).decode()


@given(st.text())
def test_any_text_stays_text(text):
    body = render(r'{"a": "\"$v\\", "b": ${v}, "c": "$$v$unbound", "d": $unbound}', JSON, text)
    assert json.loads(body) == {"a": f'"{text}\\', "b": text, "c": "$v", "d": None}
    form = render("a=$v&b=1", "application/x-www-form-urlencoded", text)
    assert parse_qs(form, keep_blank_values=True) == {"a": [text], "b": ["1"]}
    assert len(ET.fromstring(render("<a b='$v'>$v</a>", "text/xml; charset=utf-8", text))) == 0
    assert render("$v", "text/plain", text) == text


@pytest.mark.parametrize(
    ("value", "datatype", "expected"),
    [
        ("+021", "integer", 21),
        (".5", "decimal", 0.5),
        ("1.0E3", "double", 1000),
        ("NaN", "double", "NaN"),
        ('1, "x": 2', "integer", '1, "x": 2'),
        ("1", "boolean", True),
        ("21", "string", "21"),
    ],
)
def test_placeholder_outside_a_json_string_renders_as_a_number_boolean_or_quoted_string(value, datatype, expected):
    assert json.loads(render("[$v]", JSON, value, datatype)) == [expected]


@pytest.mark.parametrize(
    "settings",
    [
        {"body": '{"text": "$room}'},
        {"body": r'{"text": "\$room"}'},
        {"body": '{"text": "5 $"}'},
        {"body_removed": '{"text": "$rom"}'},
        {"body": "$room", "content_type": "application/yaml"},
        {"body": "$room", "content_type": "text/plain; charset=klingon"},
        {"body": "$room", "content_type": "text/plain; charset=hex"},
        {"body": '"${room|upper}"'},
        {"body": '"${t|localtime}"', "zone": "Mars/Olympus"},
        {"body": '"$room"', "escape": "discord"},
        {"escape": "slack"},
    ],
)
async def test_invalid_webhook_body_template_raises_config_error_at_startup(connector, receiver, settings):
    with pytest.raises(ConfigError, match=r"^outputs\.a"):
        async with connector("outputs", url=receiver.url, query=QUERY, **settings):
            pass


async def test_templated_webhook_sends_one_signed_request_per_result_row(connector, engine, receiver, tmp_path):
    key = b"k" * 32
    (tmp_path / "secret").write_bytes(base64.b64encode(key))
    settings = {
        "body": '{"text": "$room is at $t"}',
        "body_removed": '{"resolved": $room}',
        "headers": {"Authorization": "Bearer x"},
        "secret": str(tmp_path / "secret"),
    }
    async with connector("outputs", url=receiver.url, query=QUERY, **settings) as health:
        await engine.scheduler.submit(Update("INSERT DATA { <urn:a> <urn:t> 31 . <urn:b> <urn:t> 32 }"))
        await until(lambda: health()["sent"] == 2)
        await engine.scheduler.submit(Update("DELETE DATA { <urn:a> <urn:t> 31 }"))
        await until(lambda: health()["sent"] == 3)
    *added, removed = (json.loads(request.body) for request in receiver.came)
    assert sorted(body["text"] for body in added) == ["urn:a is at 31", "urn:b is at 32"]
    assert removed == {"resolved": "urn:a"}
    request = receiver.came[0]
    content = f"{request.id}.{request.headers['webhook-timestamp']}.".encode() + request.body
    assert request.headers["webhook-signature"][3:] == base64.b64encode(hmac.digest(key, content, "sha256")).decode()
    assert (request.headers["authorization"], request.headers["content-type"]) == ("Bearer x", JSON)


async def test_template_applies_to_events_that_were_queued_without_it(connector, engine, receiver):
    receiver.answer = lambda _: 400
    await engine.scheduler.submit(Update("INSERT DATA { <urn:a> <urn:t> 31, 32, 33 }"))
    async with connector("outputs", url=receiver.url, query=QUERY, rejections=0) as health:
        await until(lambda: health()["trouble"])
    receiver.answer = lambda _: 200
    async with connector("outputs", url=receiver.url, query=QUERY, body="$t", content_type="text/plain") as health:
        await until(lambda: not health()["waiting"])
    assert sorted(request.body for request in receiver.came) == [b"31", b"32", b"33"]


async def post_value(connector, engine, receiver, term, **settings):
    """Return the body of the request that an output sends for one value of ?t."""
    await engine.scheduler.submit(Update(f"INSERT DATA {{ <urn:a> <urn:t> {term} }}"))
    async with connector("outputs", url=receiver.url, query=QUERY, **settings) as health:
        await until(lambda: health()["sent"])
    (request,) = receiver.came
    return request.body


@pytest.mark.parametrize(
    ("escape", "expected"), [("slack", '&lt;!channel&gt; "R&amp;D"'), ("", '<!channel> "R&D"')], ids=["slack", "none"]
)
async def test_slack_escaping_applies_to_values_and_not_to_the_template(connector, engine, receiver, escape, expected):
    template = '{"text": "<!here> $t", "value": $t}'
    body = await post_value(connector, engine, receiver, """'<!channel> "R&D"'""", body=template, escape=escape)
    assert json.loads(body) == {"text": f"<!here> {expected}", "value": expected}


@pytest.mark.parametrize(
    ("content_type", "template", "expected"),
    [
        ("text/plain", "ü $t", "ü 21° €".encode()),
        ("text/plain; charset=iso-8859-1", "ü $t", b"\xfc 21\xb0 ?"),
        ('text/plain; Charset="windows-1252"', "ü $t", b"\xfc 21\xb0 \x80"),
        ("text/xml; charset=iso-8859-1", "<a>$t</a>", b"<a>21\xb0 &#8364;</a>"),
        ("application/json; charset=us-ascii", '"ü $t"', rb'"\u00fc 21\u00b0 \u20ac"'),
        ("application/x-www-form-urlencoded; charset=iso-8859-15", "t=$t", b"t=21%B0+%A4"),
    ],
)
async def test_body_is_encoded_in_the_declared_charset(
    connector, engine, receiver, *, content_type, template, expected
):
    assert (
        await post_value(connector, engine, receiver, "'21° €'", body=template, content_type=content_type) == expected
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("term", "expected"),
    [
        ("<https://example.org/building_example#room_C180>", "room_C180"),
        ("<https://example.org/rooms/K%C3%BCche%201/>", "Küche 1"),
        ("<https://example.org/devices/aa:bb:cc>", "aa:bb:cc"),
        ("<https://example.org/%FF>", "%FF"),
        ("<urn:building:oven>", "oven"),
        ("'km/h'", "km/h"),
        ("21", 21),
    ],
)
async def test_localname_gives_the_last_part_of_an_iri(connector, engine, receiver, term, expected):
    assert json.loads(await post_value(connector, engine, receiver, term, body="${t|localname}")) == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("value", "zone", "expected"),
    [
        ("2026-12-28T06:51:39.322368276Z", "Europe/Berlin", "2026-12-28 07:51:39 CET"),
        ("2026-07-01T23:30:00Z", "Europe/Berlin", "2026-07-02 01:30:00 CEST"),
        ("2026-12-28T06:51:39+05:30", "America/Los_Angeles", "2026-12-27 17:21:39 PST"),
        ("2026-12-28T06:51:39", "Europe/Berlin", "2026-12-28 06:51:39"),
        ("9999-12-31T23:59:59Z", "Europe/Berlin", "9999-12-31T23:59:59Z"),
        ("20261228", "Europe/Berlin", "20261228"),
    ],
)
async def test_localtime_gives_the_time_in_the_zone(connector, engine, receiver, *, value, zone, expected):
    term = f"'{value}'^^<http://www.w3.org/2001/XMLSchema#dateTime>"
    assert json.loads(await post_value(connector, engine, receiver, term, body="${t|localtime}", zone=zone)) == expected


async def test_localtime_uses_the_system_zone_by_default(connector, engine, receiver, monkeypatch):
    try:
        with monkeypatch.context() as patch:
            patch.setenv("TZ", "JST-9")
            time.tzset()
            body = await post_value(connector, engine, receiver, "'2026-12-28T06:51:39Z'", body="${t|localtime}")
    finally:
        time.tzset()
    assert json.loads(body) == "2026-12-28 15:51:39 JST"


async def test_chat_example_of_the_manual_gives_no_false_all_clear(connector, engine, receiver):
    page = (Path(__file__).parents[4] / "docs/use/outputs.md").read_text(encoding="utf-8")
    settings = tomllib.loads(re.search(r"\[outputs\.chat\][^`]*", page)[0])["outputs"]["chat"]
    settings |= {"url": receiver.url, "query": f"PREFIX ex: <urn:> {settings['query']}"}
    reading = "<urn:reading> [ <urn:property> <urn:temperature> ; <urn:value> {} ]".format
    async with connector("outputs", **settings) as health:
        await engine.scheduler.submit(Update(f"INSERT DATA {{ <urn:oven> {reading(32)} ; {reading(33)} }}"))
        await until(lambda: health()["sent"])
        await engine.scheduler.submit(Update("DELETE WHERE { ?reading <urn:value> 32 }"))
        await engine.scheduler.submit(Update(f"INSERT DATA {{ <urn:stove> {reading(40)} }}"))
        await engine.scheduler.submit(Update("DELETE WHERE { ?reading <urn:value> 33 }"))
        await until(lambda: health()["sent"] >= 3)
    texts = [json.loads(request.body)["text"] for request in receiver.came]
    assert texts == ["oven is too hot", "stove is too hot", "oven is back to normal"]
