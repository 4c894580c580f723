"""Webhook bodies from templates."""

from __future__ import annotations

import base64
import hmac
import json
from urllib.parse import parse_qs
from xml.etree import ElementTree as ET

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.waiting import until

from triplewire.broker.errors import ConfigError
from triplewire.broker.model import Update
from triplewire.gates.connectors.body import WebhookBodyTemplate

JSON = "application/json"
QUERY = "SELECT ?room ?t { ?room <urn:t> ?t }"


def render(template, content_type, value, datatype=None):
    term = {"type": "literal", "value": value, "datatype": f"http://www.w3.org/2001/XMLSchema#{datatype}"}
    return WebhookBodyTemplate("outputs.a.body", template, content_type).render({"v": term}).decode()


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
