"""Pagers of real brokers: rejected pages, and what the recipes for people on call must not send."""

from __future__ import annotations

import json

import pytest
from support.following import update
from support.guide import read_settings
from support.waiting import wait_until
from support.webhooks import WebhookServer

pytestmark = pytest.mark.slow

TOO_WARM = "ex:reading [ ex:property ex:temperature ; ex:value 45 ]"


@pytest.fixture
def pager():
    server = WebhookServer().start()
    yield server
    server.stop()


@pytest.fixture
def settings(pager):
    recipes = read_settings("use/on-call.md")
    output = recipes["outputs"]["pager"] | {"url": pager.url, "rejections": 1}
    return {"sparql": recipes["sparql"], "alarms": recipes["alarms"], "outputs": {"pager": output}}


def list_pages(pager):
    return [json.loads(request.body)["text"] for request in pager.came]


@pytest.mark.quick
def test_rejected_page_is_a_problem_until_a_reload_delivers_it(reloadable, settings, pager):
    pager.check = lambda body: 400 if b"cellar" in body else None
    broker = reloadable(**settings)
    update(broker, f"INSERT DATA {{ sensor:cellar {TOO_WARM} }}")
    wait_until(lambda: pager.attempts)
    update(broker, f"INSERT DATA {{ sensor:roof {TOO_WARM} }}")
    wait_until(lambda: broker.health()["outputs"]["sent"])
    assert "outputs" in broker.health()["problems"]
    pager.check = lambda _: None
    assert broker.reload(**settings)["resumed"] == ["outputs.pager"]
    wait_until(lambda: broker.health()["status"] == "ok")
    assert list_pages(pager) == ["too_warm: roof", "too_warm: cellar"]


def test_rejected_page_survives_a_kill_and_uses_the_corrected_template(reloadable, settings, pager, tmp_path):
    pager.check = lambda body: None if b"text" in body else 400
    faulty = {"outputs": {"pager": settings["outputs"]["pager"] | {"body": "{}"}}}
    broker = reloadable("--data", tmp_path / "data", **settings | faulty)
    update(broker, f"INSERT DATA {{ sensor:cellar {TOO_WARM} }}")
    wait_until(lambda: broker.health()["outputs"]["set_aside"])
    broker.running.kill()
    broker.write(**settings)
    broker.start()
    wait_until(lambda: list_pages(pager) == ["too_warm: cellar"] and broker.health()["status"] == "ok")


def test_mute_prevents_a_new_alarm_and_clears_no_open_one(reloadable, settings, pager):
    broker = reloadable(**settings)
    update(broker, f"INSERT DATA {{ sensor:open {TOO_WARM} }}")
    wait_until(lambda: pager.came)
    mute = 'ex:mutedUntil "2200-01-01T00:00:00Z"^^xsd:dateTime'
    update(broker, f"INSERT DATA {{ sensor:open {mute} . sensor:muted {mute} ; {TOO_WARM} }}")
    update(broker, f"INSERT DATA {{ sensor:marker {TOO_WARM} }}")
    wait_until(lambda: len(pager.came) > 1)
    assert list_pages(pager) == ["too_warm: open", "too_warm: marker"]
