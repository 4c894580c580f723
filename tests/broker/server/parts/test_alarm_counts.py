"""The numbers of watched, pending and open keys: their values, who may read them, and how often they are counted."""

from __future__ import annotations

import asyncio
from unittest.mock import MagicMock

import pytest
from pyoxigraph import DefaultGraph
from support.following import update
from support.reloading import write_settings
from support.secured import SecuredBroker
from support.waiting import wait_until

from triplewire.broker.server.parts import alarm_counts
from triplewire.broker.server.parts.alarm_counts import AlarmCounts, PacedCount

RULE = {"query": "SELECT * { ?s <urn:t> ?t }", "key": "s", "when": "?t > 30"}
FIELDS = {"watched", "pending", "open", "warning"}


@pytest.mark.slow
def test_health_counts_keys_and_warns_of_a_rule_that_watches_nothing(reloadable):
    rules = {"now": RULE, "later": RULE | {"for": "1h"}, "typo": RULE | {"query": "SELECT * { ?s <urn:tt> ?t }"}}
    broker = reloadable()
    update(broker, "INSERT DATA { :a <urn:t> 31, 32 . :b <urn:t> 20 }")

    def read_counts():
        return {
            name: (entry.get("watched"), entry.get("pending"), entry.get("open"), bool(entry.get("warning")))
            for name, entry in broker.health()["alarms"]["of"].items()
        }

    broker.reload(alarms=rules)
    wait_until(lambda: read_counts() == {"now": (2, 0, 1, False), "later": (2, 1, 0, False), "typo": (0, 0, 0, True)})
    assert broker.health()["status"] == "ok"
    broker.reload(alarms=rules | {"typo": RULE})
    wait_until(lambda: read_counts()["typo"] == (2, 0, 1, False))


@pytest.mark.slow
def test_counts_need_the_rights_to_their_graphs(tmp_path):
    permissions = """
        [clients]
        tenant = {scopes = ["query"], read = ["urn:east"]}
        operator = {scopes = ["admin"], read = ["urn:east"]}"""
    own = RULE | {"query": "SELECT * FROM <urn:east> { ?s <urn:t> ?t }", "graph": "urn:east"}
    rules = {"own": own, "shared": RULE | {"graph": "urn:east"}, "hidden": RULE}
    write_settings(tmp_path / "broker.toml", {"alarms": rules})
    with SecuredBroker(tmp_path, permissions=permissions, config=tmp_path / "broker.toml") as site:

        def read(path, client):
            return site.http.get(path, headers=site.headers(client)).json()

        def list_fields(entries):
            return {name: FIELDS.intersection(entry) for name, entry in entries.items()}

        expected = {"own": FIELDS, "shared": {"pending", "open"}}
        wait_until(lambda: list_fields(read("/alarms", "tenant")["rules"]) == expected)
        assert list_fields(read("/health", "operator")["alarms"]["of"]) == expected | {"hidden": set()}


async def test_polls_share_a_count_and_do_not_wait_for_a_blocked_one(monkeypatch):
    monkeypatch.setattr("triplewire.broker.server.parts.alarm_counts._MAX_WAIT_S", 0.01)
    now = run_count = 0
    is_unblocked = asyncio.Event()

    async def count():
        nonlocal now, run_count
        run_count += 1
        await is_unblocked.wait()
        now += 1
        return {"run": run_count}

    paced = PacedCount(count, lambda _: 300, lambda: now)
    is_unblocked.set()
    assert await asyncio.gather(paced.read(), paced.read()) == [{"run": 1}] * 2
    now += 90
    assert await paced.read() == {"run": 1}
    is_unblocked.clear()
    now += 20
    assert await paced.read() == {"run": 1}
    now += 300
    assert await paced.read() == {}
    is_unblocked.set()
    assert await paced.read() == {"run": 2}
    now += 300
    assert await paced.read() == {"run": 3}


async def test_only_a_rule_without_keys_is_soon_counted_again_after_a_slow_count(monkeypatch):
    key_counts = {"empty": 0, "large": 5}

    async def evaluate(_scheduler, rule_name):
        return f"?n {key_counts[rule_name]}"

    async def read_watched():
        return {name: fields.get("watched") for name, fields in (await counts.report(MagicMock())).items()}

    monkeypatch.setattr(alarm_counts, "evaluate_keys_query", evaluate)
    monkeypatch.setattr(alarm_counts, "_REUSE_TO_WORK_RATIO", 1e12)
    monkeypatch.setattr(alarm_counts, "_MAX_ALARMS_REUSE_S", 0.05)
    rules = {name: MagicMock(key_count_query=name, graph=DefaultGraph()) for name in key_counts}
    counts = AlarmCounts(rules, MagicMock())
    assert await read_watched() == key_counts
    key_counts.update(empty=1, large=6)
    async with asyncio.timeout(10):
        while True:
            if await read_watched() == {"empty": 1, "large": 5}:
                break
            await asyncio.sleep(0.01)
