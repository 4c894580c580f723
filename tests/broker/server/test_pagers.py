"""Pagers of real brokers: rejected pages, kills within uploads, and what the manual's recipes must not send."""

from __future__ import annotations

import contextlib
import json
import random
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from support.following import rows, update
from support.guide import read_settings
from support.packed_readings import build_reading
from support.reloading import write_settings
from support.sharing import SharedDatasetCluster
from support.waiting import wait_until
from support.webhooks import WebhookServer

pytestmark = pytest.mark.slow

TOO_WARM = "ex:reading [ ex:property ex:temperature ; ex:value 45 ]"
ALARMS_PER_UPLOAD = 17  # of each sensor
UPLOADED = {"temperature": {"path": "value"}}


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


def test_saving_a_sensor_sends_nothing(reloadable, settings, pager):
    through_link = {"query": "SELECT * { ?sensor tw:openAlarm ?alarm . ?alarm tw:rule ?rule }"}
    settings["outputs"]["through_link"] = settings["outputs"]["pager"] | through_link
    broker = reloadable(**settings)
    update(broker, f"INSERT DATA {{ sensor:cellar {TOO_WARM} }}")
    wait_until(lambda: len(pager.came) == 2)
    update(broker, f"DELETE WHERE {{ sensor:cellar ?p ?o }} ; INSERT DATA {{ sensor:cellar {TOO_WARM} }}")
    update(broker, f"INSERT DATA {{ sensor:marker {TOO_WARM} }}")
    wait_until(lambda: list_pages(pager).count("too_warm: marker") == 2)
    assert list_pages(pager) == ["too_warm: cellar"] * 2 + ["too_warm: marker"] * 2


@pytest.fixture
def upload_settings(settings):
    """The settings of a site with uploads, a pager for each way to find alarms, and one that is always behind."""
    bodies = {"body": '["page", "$sensor", "$alarm"]', "body_removed": '["all-clear", "$sensor", "$alarm"]'}
    output = settings["outputs"]["pager"] | bodies
    through_link = {"url": f"{output['url']}/link", "query": "SELECT * { ?sensor tw:openAlarm ?alarm }"}
    behind = {"url": f"{output['url']}/behind", "waiting_bytes": 1}
    return settings | {
        "inputs": {"posts": {"receive": True, "each": "$body", "sensor": "id", "time": "time", "values": UPLOADED}},
        "outputs": {"pager": output, "through_link": output | through_link, "behind": output | behind},
    }


def check_pages_across_kills(broker, pager, kill_and_replace, kill_count):
    """Upload short alarms of two sensors, and kill the broker within each upload."""
    rng = random.Random(0)
    alarm_count = 2 * ALARMS_PER_UPLOAD * kill_count

    def post(readings):
        httpx.post(f"{broker.http}/inputs/posts", json=readings).raise_for_status()

    def list_alarms():
        return rows(broker, "SELECT ?alarm { ?alarm tw:about ?sensor }")

    with ThreadPoolExecutor(1) as sender:
        for number in range(kill_count):
            first = ALARMS_PER_UPLOAD * number
            minutes = range(2 * first, 2 * (first + ALARMS_PER_UPLOAD))
            readings = [build_reading(name, minute, 20 if minute % 2 else 45) for minute in minutes for name in "ab"]
            upload = sender.submit(post, readings)
            count = 2 * first + rng.randint(1, ALARMS_PER_UPLOAD)
            wait_until(lambda count=count: len(list_alarms()) >= count)
            broker = kill_and_replace()
            with contextlib.suppress(httpx.HTTPError):
                upload.result()
            post(readings)
    alarms = list_alarms()
    assert len(alarms) == alarm_count
    # After a kill, an output repeats its last message with the same ID.
    wait_until(lambda: len({request.id for request in pager.came}) >= 6 * alarm_count)
    requests = {request.id: request for request in pager.came}.values()
    for target in ("/hook", "/hook/link", "/hook/behind"):
        messages = [json.loads(request.body) for request in requests if request.target == target]
        messages.sort(key=lambda message: message[1])
        assert [kind for kind, _, _ in messages] == ["page", "all-clear"] * alarm_count
        assert [alarm for _, _, alarm in messages[::2]] == [alarm for _, _, alarm in messages[1::2]]
        assert sorted(alarm for _, _, alarm in messages[::2]) == sorted(alarms)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("kill_count", [3, 30])
def test_kills_within_uploads_lose_no_page(reloadable, upload_settings, pager, tmp_path, kill_count):
    broker = reloadable("--data", tmp_path / "data", **upload_settings)

    def restart():
        broker.running.kill()
        broker.start()
        return broker

    check_pages_across_kills(broker, pager, restart, kill_count)


@pytest.mark.timeout(300)
def test_takeovers_within_uploads_lose_no_page(kafka, upload_settings, pager, tmp_path):
    write_settings(tmp_path / "broker.toml", upload_settings)
    cluster = SharedDatasetCluster(kafka)
    cluster.settings += ["--config", str(tmp_path / "broker.toml")]

    def take_over():
        cluster.kill(cluster.writer())
        return cluster.writer()

    try:
        cluster.start(3)
        check_pages_across_kills(cluster.writer(), pager, take_over, kill_count=2)
    finally:
        cluster.stop()
